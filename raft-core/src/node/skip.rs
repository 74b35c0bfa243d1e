//! Skipping of an entry that no state machine can apply.
//!
//! A command that deterministically crashes the state machine crashes it on every node, so the
//! group has to agree to skip it. While its state machine has failed, a node still votes, leads and
//! replicates, but rejects proposals and linearizable reads.
//!
//! When the skip commits, such a node halts with [`HaltReason::SkipDecided`]. The driver rebuilds
//! the state machine from the newest snapshot and boots with `Boot::applied` at that snapshot. A
//! node that had applied the entry does the same, unless its snapshot already includes the entry's
//! effects. That node has diverged, and disables itself.

use bytes::Bytes;

use crate::{
    error::{ApplyFailure, HaltReason, Rejected},
    input::{Changed, Input},
    log::{
        Entry, EntryKind,
        skips::{Execution, MissedSkip, decode_skip, encode_skip},
    },
    node::{Node, lifecycle::operation},
    peer::Peer,
    requests::service::SkipError,
    role::state::RoleState,
    storage::DisableReason,
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

impl Node {
    /// Proposes that the whole group skip the entry at `index`, which this leader's state machine
    /// failed to apply.
    ///
    /// `digest` is the [`Entry::digest`] of the entry that the operator inspected. When the skip is
    /// committed, each node whose state machine failed there halts with `HaltReason::SkipDecided`.
    /// See `docs/embed/procedures.md` for the full procedure.
    ///
    /// # Errors
    /// Returns a [`SkipError`] if, for example, this node is not the leader, its state machine did
    /// not fail at `index`, the digest differs, or another member has applied the entry. Nothing
    /// was appended.
    pub fn skip_entry(
        &mut self,
        now: Instant,
        index: LogIndex,
        digest: u64,
    ) -> Result<OperationTicket, SkipError> {
        self.check_skip(index, digest)?;
        let result = self.step(now, Input::SkipEntry { index, digest });
        operation(result).ok_or(SkipError::Busy)
    }

    /// Returns the entry that the state machine failed to apply, or `None` if it has not failed.
    #[must_use]
    pub fn apply_halted(&self) -> Option<ApplyFailure> {
        self.machine.failure()
    }

    fn check_skip(&self, index: LogIndex, digest: u64) -> Result<(), SkipError> {
        if self.halted.is_some() {
            return Err(SkipError::Halted);
        }
        let RoleState::Leader(_) = &self.role else {
            return Err(SkipError::NotLeader { hint: self.leader_hint() });
        };

        let Some(failure) = self.machine.failure().filter(|failure| failure.index == index) else {
            return Err(SkipError::NotHaltedThere {
                at: self.machine.failure().map(|failure| failure.index),
            });
        };
        if !EntryKind::SKIP.is_known(self.options.level) {
            return Err(SkipError::Level);
        }

        match failure.digest {
            Some(actual) if actual != digest => return Err(SkipError::DigestMismatch { actual }),
            Some(_) => {}
            // The entry is still being read from disk, so its digest is unknown.
            None => return Err(SkipError::Busy),
        }
        if let Some(at) = self.skips.find(index, digest) {
            return Err(SkipError::AlreadyAppended { at });
        }

        // If another member has applied the entry, a client may already have seen its effect.
        let has_applied = |peer: &&Peer| peer.seat.holds_data() && peer.highest_applied() >= index;
        if let Some(peer) = self.peers.iter().find(has_applied) {
            return Err(SkipError::AppliedElsewhere { node: peer.id });
        }

        // A full store does not block a skip, because the skip allows compaction.
        if self.requests.operations.is_full() || self.is_handing_over() {
            return Err(SkipError::Busy);
        }
        Ok(())
    }

    pub(crate) fn on_skip_entry(&mut self, index: LogIndex, digest: u64) -> Result<(), Rejected> {
        self.check_skip(index, digest).map_err(|error| match error {
            SkipError::NotLeader { .. } => self.not_leader(),
            _ => Rejected::SkipRefused,
        })?;

        let payload = encode_skip(index, digest);
        let at = self.append_internal(Entry { kind: EntryKind::SKIP, payload, ..Entry::default() });
        self.begin_until_committed(LogPosition::new(self.hard.term, at));
        Ok(())
    }

    /// Handles the report that the state machine failed at `index` after applying all earlier
    /// entries.
    pub(crate) fn on_apply_failed(&mut self, index: LogIndex) -> Result<(), Rejected> {
        // A snapshot being installed may be at an index that a former witness already counts as
        // applied.
        let is_applied =
            index <= self.machine.applied() && self.snapshots.installing() != Some(index);
        if is_applied || index > self.machine.emitted() {
            return Err(Rejected::AppliedTooFar);
        }

        if let Some(at) = self.snapshots.installing() {
            // A snapshot is about to replace the state machine, so an entry's failure is
            // irrelevant. If the install itself failed, retry it.
            if index == at {
                self.snapshots.on_install_failed();
            }
            return Ok(());
        }
        if self.machine.has_failed() {
            return Err(Rejected::ApplyHalted);
        }

        self.on_applied(index.prev())?;
        let digest = self.log.tail().get(index).map(Entry::digest);
        self.machine.fail(ApplyFailure { index, digest });
        self.changed(Changed::LIFECYCLE);

        self.requests.fail_awaiting_apply(self.log.last_index());
        self.decide_skips();
        Ok(())
    }

    /// Reads the failed entry from disk if its digest is unknown, because a skip must specify that
    /// digest.
    pub(crate) fn fetch_failed(&mut self) {
        let Some(ApplyFailure { index, digest: None }) = self.machine.failure() else { return };
        self.fetch_entry(index);
    }

    /// Returns whether this node, in a group with witnesses, has applied an entry that a skip in
    /// its log targets. It will stop when that skip commits, so it must not become leader.
    pub(crate) fn applied_a_skipped_entry(&self) -> bool {
        let has_witnesses = !self.configuration.parts().witnesses.is_empty();
        has_witnesses && self.skips.any_executed(self.machine.applied(), self.unfilled_stubs())
    }

    /// Records a skip entry that was appended at `index`.
    pub(crate) fn skip_appended(&mut self, index: LogIndex, payload: &Bytes) {
        let Some((target, digest)) = decode_skip(payload.clone()) else {
            self.halt(HaltReason::UnreadableEntry { index });
            return;
        };
        self.skips.on_appended(index, target, digest);
    }

    /// Halts or disables the node if a committed skip targets an entry that its state machine
    /// failed at or has applied.
    ///
    /// Otherwise marks the committed skips that the state machine has passed, and forgets those
    /// whose target has been compacted. Called when the commit, applied or durable index advances,
    /// and when the state machine fails.
    pub(crate) fn decide_skips(&mut self) {
        if self.skips.is_empty() || self.halted.is_some() || self.disabled().is_some() {
            return;
        }

        let commit = self.commit;
        let applied = self.machine.applied();
        let execution = Execution {
            commit,
            durable: self.writes.durable(),
            applied,
            // Entries that a witness counted as applied were never executed, so they cannot have caused
            // divergence. If it becomes a data member, it gets its state from a snapshot.
            unexecuted_upto: self.unfilled_stubs(),
            failure: self.machine.failure(),
        };

        match self.skips.first_missed(execution) {
            Some(MissedSkip::Failed(index)) => self.halt(HaltReason::SkipDecided { index }),
            Some(MissedSkip::Applied { target: index, is_durable }) => {
                if index <= self.snapshots.newest_index() {
                    self.disable_for(DisableReason::SkipAfterApply { index });
                } else if is_durable {
                    // The node learned of the skip only after applying the entry. Rebuilding the
                    // state machine from the snapshot undoes that.
                    self.halt(HaltReason::SkipDecided { index });
                }
            }
            None => self.skips.mark_passed(
                commit,
                self.machine.emitted(),
                applied,
                self.log.base().index,
            ),
        }
    }

    /// Returns the highest index that cannot be sent to peers, because it is compacted, a stub, or
    /// skipped.
    ///
    /// A peer that is not past this index gets a snapshot. Otherwise it could apply a skipped
    /// command before it learns of the skip.
    pub(crate) fn log_floor(&self) -> LogIndex {
        let base = self.log.base().index.max(self.filled_stubs());
        let skipped = self.skips.decided(self.commit);
        if skipped > base && self.can_send_snapshot_past(skipped) { skipped } else { base }
    }

    /// Returns whether a snapshot that covers the skipped entry at `index` exists or can be taken.
    /// If not, a lagging peer is sent the log, including that entry, because the next commit may
    /// need the peer's acknowledgement.
    #[cold]
    fn can_send_snapshot_past(&self, index: LogIndex) -> bool {
        let can_take = !self.machine.has_failed() && !self.is_blocked_by_second_skip();

        can_take || self.snapshots.newest_index() >= index
    }

    /// Returns whether a second, uncommitted skip prevents the snapshot that a committed skip calls
    /// for, and this leader should not wait for the second skip to commit.
    ///
    /// For example, entry 4 skips entry 2 and is committed, so a peer whose log ends at 1 needs a
    /// snapshot. Entry 6 skips entry 5 and is not committed. If this leader has already emitted
    /// entry 5, it can take no snapshot until entry 6 commits, because no snapshot may end between
    /// an entry and its skip. If that commit needs the peer, each waits for the other.
    fn is_blocked_by_second_skip(&self) -> bool {
        // The peer could apply the skipped entry if it got the log, so a new leader first gives the
        // other voters one stall timeout to commit the second skip. That wait puts the peer in the
        // snapshot state, where it may come to depend on the newest snapshot. The leader therefore
        // does not wait if that snapshot ends between an entry and its skip, and so cannot be sent.
        let is_futile = self.is_overdue() || self.skips.straddle(self.snapshots.newest_index());

        is_futile && self.skips.blocks_snapshot(self.machine.emitted(), self.commit)
    }

    /// Returns the commit index to put in an append to `peer` that ends at index `end`.
    ///
    /// A new leader withholds its commit index, by reporting 0, if the append ends between an entry
    /// and its skip. For example, if entry 3 skips the committed entry 2, a peer whose log ends at
    /// 2 would apply that entry on learning of its commit. Reporting 0 undoes no commit, because a
    /// follower never lowers its commit index.
    ///
    /// In the cases below where the index cannot be withheld, the peer may apply the entry. It then
    /// halts or disables itself in [`Self::decide_skips`] when the skip commits.
    pub(crate) fn commit_to_report(&self, peer: &Peer, end: LogIndex) -> LogIndex {
        let RoleState::Leader(leader) = &self.role else { return self.commit };
        if !self.skips.straddle(end) {
            return self.commit;
        }

        // A peer that joined with an empty disk starts to vote once it has an entry of this term
        // and its log reaches the reported commit index (see `update_newcomer`). With 0, it could
        // vote while it lacks committed entries. An append that ends before `opening`, the first
        // entry of this term, cannot cause that.
        let is_safe = end < leader.opening;
        // A removed peer may get no later append, because `on_round_ack` assumes that this one told
        // it of the commit. A member waits for at most one stall timeout, because it may need the
        // commit to reach the skip: a follower whose configuration history or term index is full
        // accepts further entries only after it has applied or compacted earlier ones.
        let can_wait = peer.seat.is_member() && !self.is_overdue();

        if is_safe && can_wait { LogIndex::ZERO } else { self.commit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::Configuration,
        options::Options,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Incarnation, NodeId},
    };

    #[test]
    fn a_skip_must_target_an_earlier_entry() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();

        for (target, recorded) in [(9, false), (5, false), (4, false), (3, true)] {
            node.skip_appended(LogIndex(4), &encode_skip(LogIndex(target), 7));
            assert_eq!((!node.skips.is_empty(), *node.halted), (recorded, None), "{target}");
        }
    }
}
