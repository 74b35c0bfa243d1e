//! The leader's handling of append replies (thesis §3.5).
//!
//! An acknowledgement is cumulative and can only raise the match index. A rejection lowers the next
//! index past everything that cannot match. A rejection at or below the match index is outdated and
//! is ignored.

use crate::{
    base::optional_instant::OptionalInstant,
    error::Rejected,
    input::Changed,
    message::{AppendReply, AppendResult},
    node::Node,
    peer::progress::ProgressState,
    role::state::RoleState,
    types::{LogIndex, LogPosition, NodeId},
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
        let is_valid = match reply.result {
            AppendResult::Matched { matched } => matched <= last,
            AppendResult::Refused { previous, .. } => previous <= last,
            AppendResult::NeedSnapshot => reply.applied <= last,
            AppendResult::StaleTerm => match reply.stored() {
                Some(stored) => stored <= last,
                // This responds to an append that this node sent in an earlier term.
                None => return Err(Rejected::Stale),
            },
        };
        if !is_valid || reply.round > leader.rounds.latest() {
            return Err(Rejected::Malformed);
        }
        if reply.round < leader.rounds.latest() && self.would_misjudge_disk(from, &reply) {
            return Err(Rejected::Stale);
        }

        match reply.result {
            AppendResult::Matched { matched } => self.on_matched(from, matched),
            AppendResult::Refused { previous, hint } => {
                if let Some(peer) = self.peer_mut(from)
                    && previous <= peer.progress.matched
                {
                    peer.on_denied_ack(reply.round);
                }
                self.on_refused(from, previous, hint);
            }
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
            AppendResult::StaleTerm => {
                self.on_stored_log(from, reply.applied);
                return Ok(());
            }
        }

        self.settle_aborted_transfers(from, &reply);
        let now = self.now;
        let retry_ns = self.options.snapshot_retry();
        let Some(peer) = self.peer_mut(from) else { return Ok(()) };
        if peer.progress.matched >= peer.counts_from {
            // Ignore the applied index until the peer has the configuration that made it a data
            // member, because it may date from its time as a witness.
            peer.report_applied(reply.applied, reply.round);
        }
        peer.replied_at = OptionalInstant::some(now);
        if peer.mark_responsive(now, retry_ns) {
            // The peer is responsive again, so send it any snapshot that it needs without waiting
            // for a heartbeat.
            self.snapshots.recheck_peers();
            self.leave_fast_path();
        }

        self.on_promise(from, &reply);
        self.on_round_ack(from, reply.round);
        Ok(())
    }

    fn on_matched(&mut self, from: NodeId, matched: LogIndex) {
        let floor = self.log_floor();
        let Some(peer) = self.peer_mut(from) else { return };
        let advanced = peer.progress.on_matched(matched);

        let starts_replicating = match peer.progress.state {
            // The reply of a peer in a higher term is a late one, and that peer would reject the entries.
            ProgressState::Probe => !peer.departs_in_higher_term(),
            ProgressState::Replicate => false,
            // Resume replication if the log reaches back to the peer's next index, regardless of
            // the snapshot transfer.
            ProgressState::Snapshot => peer.progress.next > floor,
        };
        if starts_replicating {
            let ends_snapshot = peer.needs_snapshot();
            peer.progress.become_replicate();
            if peer.is_uncounted_while_replicating() {
                self.leave_fast_path();
            }
            if ends_snapshot {
                // A snapshot transfer has ended, so the limit on concurrent transfers may now allow
                // one to another peer.
                self.snapshots.recheck_peers();
                self.leave_fast_path();
            }
        }

        if advanced || starts_replicating {
            self.changed(Changed::PROGRESS);
        }
        if self.may_commit(advanced, matched) {
            self.advance_commit();
        }
    }

    /// Returns whether a reply could advance the commit index, which requires a new match index
    /// above it.
    #[inline(always)]
    pub(crate) fn may_commit(&self, advanced: bool, matched: LogIndex) -> bool {
        advanced && matched > self.commit
    }

    fn on_refused(&mut self, from: NodeId, previous: LogIndex, hint: LogPosition) {
        // Also skip this leader's entries with a higher term than the follower's conflict hint,
        // because they cannot match either.
        let ours = self.log.last_at_or_below(hint.index, hint.term);
        let retry_at = self.now.plus(self.options.snapshot_retry());
        let Some(peer) = self.peer_mut(from) else { return };
        if previous <= peer.progress.matched {
            return;
        }

        peer.progress.detect_installed_snapshot(previous, hint.index);
        peer.progress.cap_backoff_after_loss(hint.index, retry_at);

        let is_current = match peer.progress.state {
            // Only a rejection of the position being probed is current.
            ProgressState::Probe => previous == peer.progress.next.prev(),
            ProgressState::Replicate => previous < peer.progress.next,
            // Rejections are expected until the snapshot has arrived.
            ProgressState::Snapshot => false,
        };
        if is_current {
            peer.progress.on_refused();
            peer.progress.become_probe(ours.index.next().min(previous));
            self.changed(Changed::PROGRESS);
        }
    }
}
