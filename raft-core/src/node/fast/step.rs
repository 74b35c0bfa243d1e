//! Handling of inputs on the fast path.
//!
//! An append that extends the log, its reply, a completed write, an applied index and a proposal
//! each update only a few numbers. Each handler first checks that the input is such a simple case.
//! If not, the input goes to the slow path unmodified.

use alloc::boxed::Box;

use bytes::Bytes;

use crate::{
    base::{cached::Cached, optional_instant::OptionalInstant},
    error::Rejected,
    input::{Accepted, Changed, Input, Issued},
    log::{Extent, Run},
    message::{AppendReply, AppendResult, Envelope, Message},
    node::Node,
    peer::progress::ProgressState,
    requests::deferred::DeferredUsage,
    role::state::RoleState,
    storage::write_queue::PersistAck,
    types::{Instant, LogIndex, NUMBER_MAX, NodeId, Role, Term},
};

/// Returns the result of a step that did not modify the log.
const fn accepted(changed: Changed) -> Accepted {
    Accepted { changed, log_from: LogIndex::ZERO, issued: Issued::Nothing }
}

impl Node {
    /// Handles `input` on the fast path if possible, and otherwise on the slow path.
    // Kept small, so that after inlining a caller with a known variant calls its handler directly.
    // The handlers take the variant's fields, because moving a whole `Input` costs more than most
    // of them do.
    #[inline(always)]
    pub(crate) fn step_fast(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        match input {
            Input::Receive(envelope) => self.step_receive(now, envelope),
            Input::Persisted(ack) => {
                // This variant owns nothing, so skip the drop code.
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

    /// Handles a proposal like [`Input::Propose`], without constructing an `Input` on the fast
    /// path.
    #[inline(always)]
    pub(crate) fn step_propose(
        &mut self,
        now: Instant,
        payload: Bytes,
    ) -> Result<Accepted, Rejected> {
        #[cfg(feature = "tap")]
        if crate::node::tap::is_set() {
            return crate::node::tap::step(self, now, Input::Propose(payload));
        }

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

    /// Returns whether an input at time `now` may use the fast path.
    #[inline(always)]
    pub(crate) fn is_fast_at(&self, now: Instant) -> bool {
        self.fast && now >= self.now && self.accepted.changed == Changed::NOTHING
    }

    #[inline(always)]
    const fn set_time(&mut self, now: Instant) {
        self.now = now;
        self.clock_back = false;
    }

    /// Returns whether a tick at `now` is known to precede every deadline.
    #[inline(always)]
    fn is_idle_at(&self, now: Instant) -> bool {
        self.is_fast_at(now) && self.due.known().is_some_and(|due| now < due)
    }

    /// Handles an [`Input::Tick`] when no timer is due.
    #[inline(always)]
    const fn pass_time(&mut self, now: Instant) -> Accepted {
        self.set_time(now);
        accepted(Changed::NOTHING)
    }

    /// Handles [`Input::Persisted`] for the oldest pending write. Returns `None` if the slow path
    /// is needed.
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

    /// Handles [`Input::Applied`]. Returns `None` if the slow path is needed.
    #[inline(always)]
    fn applied_fast(&mut self, now: Instant, upto: LogIndex) -> Option<Accepted> {
        if !self.is_fast_at(now) || upto <= self.machine.applied() || upto > self.machine.emitted()
        {
            return None;
        }

        self.set_time(now);
        self.machine.on_applied(upto);
        if !self.needs_no_settle_after_apply() {
            self.unsettled = true;
        }
        Some(accepted(Changed::APPLIED))
    }

    /// Advances the commit index to what a quorum has stored. Returns whether it advanced.
    #[inline(always)]
    fn commit_fast(&mut self) -> bool {
        let Some(commit) = self.committable() else { return false };
        self.raise_commit(commit);
        true
    }

    /// Returns whether this node is the leader and can append a command of `size` bytes now.
    #[inline(always)]
    fn admits_fast(&mut self, size: u64) -> bool {
        matches!(self.role, RoleState::Leader(_))
            && size <= self.options.entry_bytes_max
            && self.check_append_beyond(size, DeferredUsage::default()).is_ok()
    }

    /// Appends a command that has passed the admission checks.
    #[inline(always)]
    fn propose_fast(&mut self, now: Instant, payload: Bytes) -> Accepted {
        self.set_time(now);
        self.unsettled = true;

        let (log_from, ticket) = self.append_proposal(payload, 0);
        self.accepted = Accepted::default();
        Accepted { changed: Changed::LOG, log_from, issued: Issued::Proposal(ticket) }
    }

    /// Handles an [`Input::Receive`] of an append or append reply from a member with a known
    /// incarnation. Returns the envelope as the error if the slow path is needed.
    #[inline(always)]
    fn receive_fast(
        &mut self,
        now: Instant,
        envelope: Box<Envelope>,
    ) -> Result<Accepted, Box<Envelope>> {
        let Some(peer_index) = self.known_sender(&envelope).filter(|_| self.is_fast_at(now)) else {
            return Err(envelope);
        };

        match &envelope.message {
            Message::AppendEntries(_) => self.append_entries_fast(now, envelope),
            Message::AppendReply(reply) => {
                let Some(accepted) = self.append_reply_fast(now, peer_index, reply) else {
                    return Err(envelope);
                };
                if accepted.changed != Changed::NOTHING
                    && let Some(peer) = self.peers.get_mut(peer_index)
                {
                    peer.spare = Cached(Some(envelope));
                }
                Ok(accepted)
            }
            _ => Err(envelope),
        }
    }

    /// Handles an append from the current leader that starts exactly at the end of the log and
    /// continues its last term. Returns the envelope as the error if the slow path is needed.
    #[inline(always)]
    fn append_entries_fast(
        &mut self,
        now: Instant,
        mut envelope: Box<Envelope>,
    ) -> Result<Accepted, Box<Envelope>> {
        let Message::AppendEntries(append) = &mut envelope.message else { return Err(envelope) };
        let from = envelope.from;
        let last = self.log.last();
        let is_simple = self.leader == Some(from)
            && append.previous == last
            && self.handover.is_void(append.void_transfer)
            && self.answer.is_plain()
            && self.has_promised();
        if !is_simple {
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

        let round = append.round;
        let commit = append.commit;
        let entries = core::mem::take(&mut append.entries);
        self.spare = Cached(Some(envelope));

        self.set_time(now);
        self.on_leader_contact(from, round, commit);
        self.unsettled = true;
        self.due = Cached::at(self.is_only_timer().then_some(self.election.deadline()));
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

        if let Some(commit) = self.follower_commit(commit) {
            self.raise_commit(commit);
            accepted.changed.set(Changed::COMMIT);
        }
        Ok(accepted)
    }

    /// Handles a successful append reply from the peer at `peer_index` in the peer list. Returns
    /// `None` if the slow path is needed.
    #[inline(always)]
    fn append_reply_fast(
        &mut self,
        now: Instant,
        peer_index: usize,
        reply: &AppendReply,
    ) -> Option<Accepted> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let AppendResult::Matched { matched } = reply.result else { return None };
        let peer = self.peers.get_mut(peer_index)?;
        let new_round = reply.round != peer.progress.acked_round;
        let is_simple = matched <= self.log.last_index()
            && (!new_round
                || (peer.progress.acked_round..=leader.rounds.latest()).contains(&reply.round))
            && peer.progress.state == ProgressState::Replicate
            && !peer.silence.is_silent();
        if !is_simple {
            return None;
        }

        let advanced = peer.progress.on_matched(matched);
        peer.report_applied(reply.applied, reply.round);
        peer.replied_at = OptionalInstant::some(now);
        peer.silence.mark_responsive(now);
        let from = peer.id;

        self.set_time(now);
        // An unchanged match index creates no new work.
        self.unsettled |= advanced;
        self.counters.received(Message::APPEND_REPLY);
        if self.options.lease {
            self.on_promise(from, reply);
        }

        let mut accepted = accepted(Changed::NOTHING);
        if advanced {
            accepted.changed = Changed::PROGRESS;
        }
        if self.may_commit(advanced, matched) && self.commit_fast() {
            accepted.changed.set(Changed::COMMIT);
        }
        if new_round {
            self.new_round_fast(from, reply.round);
        }
        Some(accepted)
    }

    /// Handles the first acknowledgement of `round` by a peer, which may postpone the quorum check.
    #[inline(never)]
    fn new_round_fast(&mut self, from: NodeId, round: u64) {
        let RoleState::Leader(leader) = &self.role else { return };
        let contact_until = leader.rounds.quorum_deadline(self.options.quorum_period());

        self.on_round_ack(from, round);
        self.due.on_postponed(contact_until);
    }

    /// Returns whether a completed write that did not advance the commit index creates no work.
    /// That holds for a leader with nothing to write, apply or evict, in a group without witnesses.
    fn needs_no_settle_after_write(&self) -> bool {
        let tail = self.log.tail();
        self.fast
            && self.role() == Role::Leader
            && self.writes.emitted() == self.log.last_index()
            && self.machine.emitted() >= self.applicable()
            && tail.is_within(self.options.tail_entries_max, self.options.tail_bytes_max)
            && self.configuration.parts().witnesses.is_empty()
    }

    /// Returns whether an applied index creates no work: there is nothing more to apply, and no
    /// snapshot that could allow compaction.
    fn needs_no_settle_after_apply(&self) -> bool {
        self.fast
            && self.machine.emitted() >= self.applicable()
            && self.snapshots.newest().is_none()
    }
}
