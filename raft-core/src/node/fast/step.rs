//! Inputs of plain replication, taken the short way.
//!
//! An append that goes on where the log ends, its answer, a finished write, an applied index and a
//! proposal each move a few numbers. What is in them is judged first; whatever is more than that is
//! given back untouched, and goes the ordinary way.

use alloc::boxed::Box;

use bytes::Bytes;

use crate::{
    base::cached::Cached,
    error::Rejected,
    input::{Accepted, Changed, Input, Issued},
    log::{Extent, Run},
    message::{AppendReply, AppendResult, Envelope, Message},
    node::Node,
    peer::{Moment, progress::ProgressState},
    requests::deferred::DeferredUsage,
    role::state::RoleState,
    storage::write_queue::PersistAck,
    types::{Instant, LogIndex, NUMBER_MAX, Role, Term},
};

/// What a step did that wrote nothing into the log.
const fn accepted(changed: Changed) -> Accepted {
    Accepted { changed, log_from: LogIndex::ZERO, issued: Issued::Nothing }
}

impl Node {
    /// Takes `input` the short way if nothing but replication is under way and it is a plain part of
    /// that, else the ordinary way.
    // Small, so that a caller who knows what it has calls the right function at once. An input is
    // not handed back and forth: moving it costs more than what most of them do.
    #[inline(always)]
    pub(crate) fn step_fast(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        match input {
            Input::Receive(envelope) => self.step_receive(now, envelope),
            Input::Persisted(ack) => {
                // Nothing in it is to be dropped, so nobody need look for it.
                core::mem::forget(input);
                self.step_persisted(now, ack)
            }
            Input::Applied(upto) => {
                core::mem::forget(input);
                self.step_applied(now, upto)
            }
            Input::Tick if self.is_idle_at(now) => {
                core::mem::forget(input);
                Ok(self.pass_time(now))
            }
            other => self.step_slow(now, other),
        }
    }

    fn step_receive(
        &mut self,
        now: Instant,
        envelope: Box<Envelope>,
    ) -> Result<Accepted, Rejected> {
        match self.receive_fast(now, envelope) {
            Ok(accepted) => Ok(accepted),
            Err(envelope) => self.step_slow(now, Input::Receive(envelope)),
        }
    }

    /// [`Input::Propose`], by the function of that name: callers who propose know that they do.
    #[inline(always)]
    pub(crate) fn step_propose(
        &mut self,
        now: Instant,
        payload: Bytes,
    ) -> Result<Accepted, Rejected> {
        if self.is_fast_at(now) && self.admits_fast(payload.len() as u64) {
            Ok(self.propose_fast(now, payload))
        } else {
            self.step_slow(now, Input::Propose(payload))
        }
    }

    fn step_persisted(&mut self, now: Instant, ack: PersistAck) -> Result<Accepted, Rejected> {
        match self.persisted_fast(now, ack) {
            Some(accepted) => Ok(accepted),
            None => self.step_slow(now, Input::Persisted(ack)),
        }
    }

    fn step_applied(&mut self, now: Instant, upto: LogIndex) -> Result<Accepted, Rejected> {
        match self.applied_fast(now, upto) {
            Some(accepted) => Ok(accepted),
            None => self.step_slow(now, Input::Applied(upto)),
        }
    }

    /// Whether an input at `now` may go the short way.
    #[inline(always)]
    pub(crate) fn is_fast_at(&self, now: Instant) -> bool {
        self.fast && now >= self.now && self.accepted.changed == Changed::NOTHING
    }

    #[inline(always)]
    const fn set_time(&mut self, now: Instant) {
        self.now = now;
        self.clock_back = false;
    }

    /// Whether a tick at `now` comes before anything is due.
    #[inline(always)]
    fn is_idle_at(&self, now: Instant) -> bool {
        self.is_fast_at(now) && self.due.known().is_some_and(|due| now < due)
    }

    /// [`Input::Tick`] with nothing due.
    #[inline(always)]
    const fn pass_time(&mut self, now: Instant) -> Accepted {
        self.set_time(now);
        accepted(Changed::NOTHING)
    }

    /// [`Input::Persisted`]: nearly always of the oldest open write.
    #[inline(always)]
    fn persisted_fast(&mut self, now: Instant, ack: PersistAck) -> Option<Accepted> {
        if !self.is_fast_at(now) || !self.writes.finish_oldest(ack) {
            return None;
        }
        self.set_time(now);
        let mut changed = Changed::DURABLE;
        if !matches!(self.role, RoleState::Leader(_)) {
            self.unsettled = true;
        } else if self.commit_fast() {
            changed.set(Changed::COMMIT);
            self.unsettled = true;
        } else if !self.needs_no_settle_after_write() {
            self.unsettled = true;
        }
        Some(accepted(changed))
    }

    /// [`Input::Applied`].
    #[inline(always)]
    fn applied_fast(&mut self, now: Instant, upto: LogIndex) -> Option<Accepted> {
        if !self.is_fast_at(now) || upto <= self.machine.applied || upto > self.machine.handed {
            return None;
        }
        self.set_time(now);
        self.advance_applied(upto);
        if !self.needs_no_settle_after_apply() {
            self.unsettled = true;
        }
        Some(accepted(Changed::APPLIED))
    }

    /// Commits what can be committed by counting.
    #[inline(always)]
    fn commit_fast(&mut self) -> bool {
        let Some(commit) = self.committable() else { return false };
        self.raise_commit(commit);
        true
    }

    /// Whether this node leads and may append a command of `size` bytes now.
    #[inline(always)]
    fn admits_fast(&mut self, size: u64) -> bool {
        matches!(self.role, RoleState::Leader(_))
            && size <= self.options.entry_bytes_max
            && self.check_append_beyond(size, DeferredUsage::default()).is_ok()
    }

    /// Appends a command that was admitted.
    #[inline(always)]
    fn propose_fast(&mut self, now: Instant, payload: Bytes) -> Accepted {
        self.set_time(now);
        self.unsettled = true;
        let (log_from, ticket) = self.append_proposal(payload, 0);
        self.accepted = Accepted::default();
        Accepted { changed: Changed::LOG, log_from, issued: Issued::Proposal(ticket) }
    }

    /// [`Input::Receive`]: nearly always an append or its answer, from a member whose incarnation is
    /// known.
    #[inline(always)]
    fn receive_fast(
        &mut self,
        now: Instant,
        envelope: Box<Envelope>,
    ) -> Result<Accepted, Box<Envelope>> {
        let Some(at) = self.known_sender(&envelope).filter(|_| self.is_fast_at(now)) else {
            return Err(envelope);
        };
        match &envelope.message {
            Message::AppendEntries(_) => self.follow_fast(now, envelope),
            Message::AppendReply(reply) => {
                let Some(accepted) = self.count_fast(now, at, reply) else { return Err(envelope) };
                if accepted.changed != Changed::NOTHING
                    && let Some(peer) = self.peers.get_mut(at)
                {
                    peer.spare = Cached(Some(envelope));
                }
                Ok(accepted)
            }
            _ => Err(envelope),
        }
    }

    /// Takes an append of our leader that goes on exactly where the log ends, in the same term.
    #[inline(always)]
    fn follow_fast(
        &mut self,
        now: Instant,
        mut envelope: Box<Envelope>,
    ) -> Result<Accepted, Box<Envelope>> {
        let Message::AppendEntries(append) = &mut envelope.message else { return Err(envelope) };
        let (from, last) = (envelope.from, self.log.last());
        let plain = self.leader == Some(from)
            && append.previous == last
            && append.void_transfer <= self.handover.void
            && self.answer.is_plain()
            && self.has_promised();
        if !plain {
            return Err(envelope);
        }
        let extent = append.entries.only().map(Run::extent);
        match (append.entries.only(), extent) {
            (Some(run), Some(Extent { first, last: end, bytes })) => {
                let follows = first == last.index.next()
                    && run.term() == last.term
                    && last.term > Term::ZERO
                    && run.is_plain()
                    && end.0 <= NUMBER_MAX;
                if !follows || !self.tail_has_room(run.len(), bytes) {
                    return Err(envelope);
                }
            }
            _ if append.entries.is_empty() => {}
            _ => return Err(envelope),
        }
        let (round, commit) = (append.round, append.commit);
        let entries = core::mem::take(&mut append.entries);
        self.spare = Cached(Some(envelope));
        self.set_time(now);
        self.on_leader_contact(from, round, commit);
        self.unsettled = true;
        self.due = Cached::at(self.is_only_timer().then_some(self.election.at));
        self.counters.received(Message::APPEND_ENTRIES);
        let mut accepted = accepted(Changed::NOTHING);
        if let Some(extent) = extent
            && let Ok(run) = entries.into_only()
        {
            accepted.changed = Changed::LOG;
            accepted.log_from = extent.first;
            self.verified = extent.last;
            self.append_run(run, extent);
        } else {
            self.verified = self.verified.max(last.index);
        }
        if let Some(commit) = self.learnt_commit(commit) {
            self.raise_commit(commit);
            accepted.changed.set(Changed::COMMIT);
        }
        Ok(accepted)
    }

    /// Takes the answer of the peer at `at` that it holds more, or as much as before.
    #[inline(always)]
    fn count_fast(&mut self, now: Instant, at: usize, reply: &AppendReply) -> Option<Accepted> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let AppendResult::Matched { matched } = reply.result else { return None };
        let peer = self.peers.get_mut(at)?;
        let plain = matched <= self.log.last_index()
            && reply.round <= leader.round
            && peer.progress.state == ProgressState::Replicate
            && !peer.silence.is_silent();
        if !plain {
            return None;
        }
        let new_round = reply.round > peer.progress.acked_round;
        let news = peer.progress.on_matched(matched);
        peer.report_applied(reply.applied, reply.round);
        peer.heard_at = Moment::at(now);
        peer.silence.answered(now);
        let from = peer.id;
        let contact_until = leader.silent_at(self.options.quorum_period());
        self.set_time(now);
        // Who holds no more than before needs nothing.
        self.unsettled |= news;
        self.counters.received(Message::APPEND_REPLY);
        if self.options.lease {
            self.on_promise(from, reply);
        }
        let mut accepted = accepted(Changed::NOTHING);
        if news {
            accepted.changed = Changed::PROGRESS;
        }
        if self.may_commit(news, matched) && self.commit_fast() {
            accepted.changed.set(Changed::COMMIT);
        }
        if new_round {
            self.on_round_ack(from, reply.round);
            self.due.on_postponed(contact_until);
        }
        Some(accepted)
    }

    /// Whether nothing follows from a finished write that raised no commit index: at a leader with
    /// nothing more to write, to apply, to send to witnesses or to let go of.
    fn needs_no_settle_after_write(&self) -> bool {
        let tail = self.log.tail();
        self.fast
            && self.role() == Role::Leader
            && self.writes.handed() == self.log.last_index()
            && self.machine.handed >= self.applicable()
            && tail.is_within(self.options.tail_entries_max, self.options.tail_bytes_max)
            && self.configuration.parts().witnesses.is_empty()
    }

    /// Whether nothing follows from an applied index: there is nothing more to apply, and no
    /// snapshot behind which the log could be cut.
    fn needs_no_settle_after_apply(&self) -> bool {
        self.fast && self.machine.handed >= self.applicable() && self.snapshots.newest.is_none()
    }
}
