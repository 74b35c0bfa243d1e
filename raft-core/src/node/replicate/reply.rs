//! The leader's handling of append replies, and of entries read back from disk (thesis §3.5).
//!
//! An acknowledgement is cumulative and can only raise the match index. A rejection lowers the next
//! index past everything that cannot match. A rejection at or below the match index is outdated and
//! is ignored.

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
    /// Handles an append reply of the current term.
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
            // This responds to an append that this node sent in an earlier term.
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
                // A reply from an empty or unrecognized disk must not confirm leadership (a bug
                // seen in WARaft). A node that only lacks data still knows its term and votes, so
                // its reply confirms the round and nothing else.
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
            // Ignore the applied index until the peer has the configuration that made it a data
            // member, because it may date from its time as a witness.
            peer.report_applied(reply.applied, reply.round);
        }
        peer.heard_at = Moment::at(now);
        if peer.answered(now, retry_ns) {
            // The peer is responsive again, so send it any snapshot that it needs without waiting
            // for a heartbeat.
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
            // Resume replication if the log reaches back to the peer's next index, regardless of
            // the snapshot transfer.
            ProgressState::Snapshot => peer.progress.next > floor,
        };
        if found {
            let supplied = peer.progress.state == ProgressState::Snapshot;
            peer.progress.become_replicate();
            if peer.is_uncounted_while_replicating() {
                self.leave_fast_path();
            }
            if supplied {
                // A snapshot transfer has ended, so the limit on concurrent transfers may now allow
                // one to another peer.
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

    /// Returns whether a reply could advance the commit index, which requires a new match index
    /// above it.
    #[inline(always)]
    pub(crate) fn may_commit(&self, news: bool, matched: LogIndex) -> bool {
        news && matched > self.commit
    }

    fn on_refused(&mut self, from: NodeId, previous: LogIndex, hint: LogPosition) {
        // Also skip this leader's entries with a higher term than the follower's conflict hint,
        // because they cannot match either.
        let ours = self.log.last_at_or_below(hint.index, hint.term);
        let Some(peer) = self.peer_mut(from) else { return };
        if previous <= peer.progress.matched {
            return;
        }
        let current = match peer.progress.state {
            // Only a rejection of the position being probed is current.
            ProgressState::Probe => previous == peer.progress.next.prev(),
            ProgressState::Replicate => previous < peer.progress.next,
            // Rejections are expected until the snapshot has arrived.
            ProgressState::Snapshot => false,
        };
        if current {
            peer.progress.on_refused();
            peer.progress.become_probe(ours.index.next().min(previous));
            self.changed(Changed::PROGRESS);
        }
    }

    /// Stores entries that were read back from disk, to be sent to `peer`.
    pub(crate) fn on_entries_for_peer(&mut self, peer: NodeId, first: LogIndex, entries: Entries) {
        let Some(peer) = self.peer_mut(peer) else { return };
        // Discard the entries if the peer's next index has changed since the read was requested.
        if peer.progress.next == first && peer.progress.state == ProgressState::Replicate {
            peer.progress.fetched = Some(Box::new(entries));
        }
    }

    /// Handles the response to the `ReadEntries` request `id`. Halts the node if the entries do not
    /// match the request or the term index.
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
            // The range has been compacted since the request, so the entries can no longer be
            // verified.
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
            // A newer version wrote this entry, and this version must not proceed past it.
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
        // A candidate that skipped the election timeout may have collected its votes while it was
        // still reading its last entry's label from disk.
        if self.role() == Role::Candidate {
            self.tally_votes();
        }
        Ok(())
    }

    /// Handles a failed `ReadEntries` request: retries later if the storage was busy, and otherwise
    /// halts.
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

    /// Looks up the pending read request `id`. Returns the peer that it is for (`None` for the
    /// state machine), its first and last index, and its start time.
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
