//! Answers to appends, as the leader takes them.
//!
//! An acknowledgement is cumulative and only ever raises what is known. A refusal moves the search
//! down past everything that cannot match, but never to or below what is already known: such a
//! refusal is an old one. Thesis §3.5.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, Rejected},
    input::Changed,
    log::{Entries, Run},
    message::{AppendReply, AppendResult},
    node::{Node, judge::is_supported},
    peer::{Moment, progress::ProgressState},
    role::state::RoleState,
    storage::{
        DisableReason,
        fetch::{Fetch, FetchFailure, FetchId},
    },
    types::{Instant, LogIndex, LogPosition, NodeId, Role},
};

impl Node {
    /// Takes an answer of our own term.
    pub(crate) fn on_append_reply(
        &mut self,
        from: NodeId,
        reply: AppendReply,
    ) -> Result<(), Rejected> {
        let RoleState::Leader(leader) = &self.role else { return Err(Rejected::Stale) };
        let last = self.log.last_index();
        let sound = match reply.result {
            AppendResult::Matched { matched } => matched <= last,
            AppendResult::Refused { previous, .. } => previous <= last,
            AppendResult::NeedSnapshot => reply.applied <= last,
            // It answers an append of an earlier leadership of ours.
            AppendResult::StaleTerm => return Err(Rejected::Stale),
        };
        if !sound || reply.round > leader.round {
            return Err(Rejected::Malformed);
        }
        match reply.result {
            AppendResult::Matched { matched } => self.on_matched(from, matched),
            AppendResult::Refused { previous, hint } => self.on_refused(from, previous, hint),
            AppendResult::NeedSnapshot => {
                self.on_need_snapshot(from, reply.applied, reply.round);
                // A disk that holds nothing, or is not believed, confirms nothing (seen in WARaft).
                // One that only lacks data knows its term and its votes: it confirms who leads, no
                // more.
                if reply.applied > LogIndex::ZERO {
                    self.on_round_ack(from, reply.round);
                }
                return Ok(());
            }
            AppendResult::StaleTerm => {}
        }
        self.settle_alive_transfers(from, &reply);
        let (now, retry_ns) = (self.now, self.options.snapshot_retry());
        let Some(peer) = self.peer_mut(from) else { return Ok(()) };
        if peer.progress.matched >= peer.counts_from {
            // What it says before it knows its place may be of a time as a witness.
            peer.report_applied(reply.applied, reply.round);
        }
        peer.heard_at = Moment::at(now);
        if peer.answered(now, retry_ns) {
            // What it needs is not to wait for the next heartbeat.
            self.snapshots.supply_due = true;
            self.leave_fast_path();
        }
        self.on_promise(from, &reply);
        self.on_round_ack(from, reply.round);
        Ok(())
    }

    fn on_matched(&mut self, from: NodeId, matched: LogIndex) {
        let floor = self.log_floor();
        let Some(peer) = self.peer_mut(from) else { return };
        let news = peer.progress.on_matched(matched);
        let found = match peer.progress.state {
            ProgressState::Probe => true,
            ProgressState::Replicate => false,
            // The log can go on where the peer is now, whatever became of the snapshot.
            ProgressState::Snapshot => peer.progress.next > floor,
        };
        if found {
            let supplied = peer.progress.state == ProgressState::Snapshot;
            peer.progress.become_replicate();
            if supplied {
                // Another one may be given its snapshot now.
                self.snapshots.supply_due = true;
                self.leave_fast_path();
            }
        }
        if news || found {
            self.changed(Changed::PROGRESS);
        }
        if self.may_commit(news, matched) {
            self.advance_commit();
        }
    }

    /// Whether an answer may raise the commit index: a match that is committed already cannot.
    #[inline(always)]
    pub(crate) fn may_commit(&self, news: bool, matched: LogIndex) -> bool {
        news && matched > self.commit
    }

    fn on_refused(&mut self, from: NodeId, previous: LogIndex, hint: LogPosition) {
        // Below the hint's term in our own log nothing above can match either: skip that too.
        let ours = self.log.last_at_or_below(hint.index, hint.term);
        let Some(peer) = self.peer_mut(from) else { return };
        if previous <= peer.progress.matched {
            return;
        }
        let current = match peer.progress.state {
            // A probe's refusal names the position that was probed; anything else is older.
            ProgressState::Probe => previous == peer.progress.next.prev(),
            ProgressState::Replicate => previous < peer.progress.next,
            // It cannot hold what it is not yet given.
            ProgressState::Snapshot => false,
        };
        if current {
            peer.progress.on_refused();
            peer.progress.become_probe(ours.index.next().min(previous));
            self.changed(Changed::PROGRESS);
        }
    }

    /// Takes entries that were read back for a peer.
    pub(crate) fn on_entries_for_peer(&mut self, peer: NodeId, first: LogIndex, entries: Entries) {
        let Some(peer) = self.peer_mut(peer) else { return };
        // What the peer needs may have moved on since; then the read was for nothing.
        if peer.progress.next == first && peer.progress.state == ProgressState::Replicate {
            peer.progress.fetched = Some(Box::new(entries));
        }
    }

    /// Checks entries that came back under `id` against the term index and hands them on.
    pub(crate) fn on_entries_read(
        &mut self,
        id: FetchId,
        entries: Entries,
    ) -> Result<(), Rejected> {
        let Some((asker, first, last, since)) = self.open_fetch(id) else {
            return Err(Rejected::Stale);
        };
        let usual_ns = self.options.election_max_ns;
        if first < self.log.base().index {
            // A snapshot has taken its place meanwhile: nobody knows any more what stood there.
            self.close_fetch(asker, Fetch::answered(since, self.now, usual_ns));
            return Ok(());
        }
        let fits = entries.first() == Some(first)
            && entries.last().is_some_and(|position| position.index <= last);
        let wrong = entries.runs().iter().find(|run| {
            self.log.term_at(run.first()) != Some(run.term())
                || self.log.term_at(run.last()) != Some(run.term())
        });
        if !fits || wrong.is_some() {
            let index = wrong.map_or(first, Run::first);
            self.halt(HaltReason::ReadMismatch { index });
            return Ok(());
        }
        self.close_fetch(asker, Fetch::answered(since, self.now, usual_ns));
        if let Some(unknown) = entries.iter().find(|e| !is_supported(e, self.options.level)) {
            // A newer version wrote it here, and this one must not go past it.
            let (index, kind) = (unknown.position.index, unknown.entry.kind.0);
            self.disable_for(DisableReason::UnsupportedEntry { index, kind });
            return Ok(());
        }
        self.check_fetched(&entries);
        if self.last_label.is_none()
            && let Some(run) = entries.runs().last()
            && run.last() == self.log.last_index()
        {
            self.set_log_end(run.newest().map(|entry| (entry.stamp, entry.label)));
        }
        match asker {
            Some(peer) => self.on_entries_for_peer(peer, first, entries),
            None => self.on_entries_for_apply(entries),
        }
        // Who was asked to campaign may have won before it knew the label.
        if self.role() == Role::Candidate {
            self.tally_votes();
        }
        Ok(())
    }

    /// The store could not read.
    pub(crate) fn on_entries_failed(
        &mut self,
        id: FetchId,
        failure: FetchFailure,
    ) -> Result<(), Rejected> {
        let Some((asker, ..)) = self.open_fetch(id) else { return Err(Rejected::Stale) };
        match failure {
            FetchFailure::Busy => {
                let later = self.now.plus(self.options.heartbeat_ns);
                self.close_fetch(asker, Fetch::Later(later));
            }
            FetchFailure::Compacted | FetchFailure::Broken => self.halt(HaltReason::ReadBroken),
        }
        Ok(())
    }

    /// Who asked under `id` (`None`: apply), for what and since when, if that is still open.
    fn open_fetch(&self, id: FetchId) -> Option<(Option<NodeId>, LogIndex, LogIndex, Instant)> {
        if id.tag != self.writes.tag() {
            return None;
        }
        let range = |fetch: &Fetch| match fetch {
            Fetch::Open { number, first, last, since, .. } if *number == id.number => {
                Some((*first, *last, *since))
            }
            _ => None,
        };
        if let Some((first, last, since)) = range(&self.machine.fetch) {
            return Some((None, first, last, since));
        }
        self.peers
            .iter()
            .find_map(|peer| range(&peer.progress.fetch).map(|r| (Some(peer.id), r.0, r.1, r.2)))
    }

    fn close_fetch(&mut self, asker: Option<NodeId>, to: Fetch) {
        match asker.map(|peer| self.peer_mut(peer)) {
            None => self.machine.fetch.set(to),
            Some(Some(peer)) => peer.progress.fetch.set(to),
            Some(None) => {}
        }
    }
}
