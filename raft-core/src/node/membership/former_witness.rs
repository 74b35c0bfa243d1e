//! A former witness that votes as a data member before it has the data.
//!
//! Such a node needs a snapshot that covers its stubs, and normally acknowledges nothing until then.
//! That snapshot may wait for a commit: of the stubs themselves, or of a skip if the state machine has
//! failed. If that commit needs the node, each would wait for the other forever.
//!
//! The node therefore also reports how much of the log it has stored. As a last resort, the leader sends
//! it the log and counts that report, as it would count a witness. The report never counts as a copy of
//! the data.

use alloc::vec::Vec;

use crate::{
    input::Changed,
    message::{AppendReply, AppendResult, Message},
    node::Node,
    peer::{Peer, supply::StoredLog},
    types::{LogIndex, NodeId},
};

impl Node {
    /// Tells the `leader` how much of its log this former witness has stored.
    pub(crate) fn report_stored_log(&mut self, leader: NodeId) {
        let round = self.answer.round();
        // Committed entries match every leader's log.
        let stored = self.acknowledged().max(self.applicable());
        let result = AppendResult::StaleTerm;
        let reply = AppendReply { round, result, promise_ns: 0, applied: stored };

        // Protocol level 0 has no field for the index.
        let can_report = self.options.level > 0;
        if !can_report || reply.stored().is_none() {
            return;
        }

        let reply = Message::AppendReply(reply);
        let Some(to) = self.peer(leader).map(|peer| peer.address(&reply)) else { return };
        self.send_to(to, reply);
    }

    /// Handles the report that the former witness `from` has stored the log up to `index`.
    pub(crate) fn on_stored_log(&mut self, from: NodeId, index: LogIndex) {
        let commit = self.commit;
        let now = self.now;
        let is_commit_awaited = self.log.last_index() > self.commit;
        let Some(peer) = self.peer_mut(from) else { return };

        let log = peer.progress.supply.stored_log.get_or_insert_default();
        log.on_report(index, commit, is_commit_awaited, now);

        if self.peer(from).is_some_and(|peer| self.needed_log(peer).is_some()) {
            self.leave_fast_path();
            self.snapshots.recheck_peers();
            self.changed(Changed::PROGRESS);
            self.commit_with_former_witnesses();
        }
    }

    /// Returns whether `peer` is a former witness whose snapshot cannot exist before the next commit.
    pub(crate) fn snapshot_awaits_commit(&self, peer: &Peer) -> bool {
        let supply = &peer.progress.supply;
        let lacks_data =
            peer.needs_snapshot() && supply.stored_log.is_some() && supply.above > LogIndex::ZERO;
        if !lacks_data || peer.progress.sending.is_some() {
            return false;
        }

        let has_snapshot = self.snapshots.newest().is_some_and(|meta| self.suits(peer, meta));
        let awaits_skip = self.skips.any_pending(self.commit);
        !has_snapshot && (self.commit <= supply.above || self.machine.has_failed() || awaits_skip)
    }

    /// Returns the log of `peer` if that is a former witness without which no entry can commit, although
    /// its snapshot waits for a commit.
    fn needed_log(&self, peer: &Peer) -> Option<StoredLog> {
        let log = peer.progress.supply.stored_log?;
        if !peer.seat.is_voter() || !self.snapshot_awaits_commit(peer) {
            return None;
        }

        // A voter whose disk hangs still responds, so only time shows that it is of no help.
        let is_overdue = log.is_overdue(self.commit, self.now, self.default_stall_timeout());
        (self.commit_awaits_snapshot() || is_overdue).then_some(log)
    }

    /// Returns the highest index that may be sent to a former witness. It cannot wait for its own copy.
    fn former_witness_limit(&self) -> LogIndex {
        self.witness_limit_among(|peer| !self.snapshot_awaits_commit(peer))
    }

    /// Advances the commit index, counting the logs of the former witnesses that the group needs.
    fn commit_with_former_witnesses(&mut self) {
        // The peer may have received later entries before this leader knew that it lacks data.
        let limit = self.former_witness_limit();
        let stored = |peer: &Peer| match self.needed_log(peer) {
            Some(log) => log.index().min(limit),
            None => peer.counted_match(),
        };

        if let Some(commit) = self.committable_with(stored) {
            self.set_commit(commit);
        }
    }

    /// Sends the next entries to each former witness that the group needs, one append at a time.
    pub(crate) fn send_log_to_former_witnesses(&mut self, round: u64) {
        let is_due = |log: &StoredLog| log.awaits_entries(self.now);
        let awaits_entries = |peer: &&Peer| {
            !peer.silence.is_silent() && self.needed_log(peer).as_ref().is_some_and(is_due)
        };
        let receivers: Vec<NodeId> =
            self.peers.iter().filter(awaits_entries).map(|peer| peer.id).collect();

        let limit = self.former_witness_limit();
        self.with_peers(|node, peer| {
            if receivers.contains(&peer.id) {
                node.send_log_to(peer, limit, round);
            }
        });
    }

    /// Sends the former witness `peer` the entries that follow its stored log, up to index `last`.
    fn send_log_to(&mut self, peer: &mut Peer, last: LogIndex, round: u64) {
        let Some(log) = peer.progress.supply.stored_log else { return };
        if log.index() < self.log_floor() {
            // The peer needs the compacted entries first, from a snapshot that does not cover its stubs.
            peer.progress.supply.above = LogIndex::ZERO;
            return;
        }

        peer.progress.next = log.index().max(peer.progress.matched).next();
        peer.progress.probing = false;
        self.send_append_to(peer, last, round, false);

        let has_sent_entries = peer.progress.probing;
        if has_sent_entries && let Some(log) = &mut peer.progress.supply.stored_log {
            log.expect_report_by(self.now.plus(self.options.request_timeout()));
        }
    }
}
