//! Log compaction (thesis §5, §5.1).
//!
//! Any entry that is applied and covered by a durable snapshot may be dropped. The node
//! nevertheless keeps a window below the snapshot, so that a slightly lagging peer can catch up
//! from the log. A leader also keeps what its slowest member lacks, up to a limit, so that an
//! absent member cannot make the log grow forever.

use crate::{
    input::Capacity,
    node::Node,
    options::Options,
    output::Output,
    types::{LogIndex, Role},
};

/// The inputs to a compaction decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CompactionInputs {
    /// The index of the newest durable snapshot.
    snapshot: LogIndex,
    /// The applied index.
    applied: LogIndex,
    /// The last index of the log.
    last: LogIndex,
    /// The lowest match index of any member. `None` unless this node is the leader.
    trim: Option<LogIndex>,
    /// The index after which the log is needed by peers that are catching up from a snapshot.
    transfers: Option<LogIndex>,
    /// The index after which the log up to the snapshot fits within `snapshot_keep_bytes`.
    window: LogIndex,
    /// The index after which the whole log fits within `retained_bytes_max`.
    bound: LogIndex,
    /// The index after which the whole log fits within this group's share of `retained_bytes_max`.
    share: LogIndex,
    /// Whether the storage or the term index is nearly full, in which case no optional entries are
    /// kept.
    press: bool,
}

/// Returns the highest index that can be compacted, and the highest that could be if no peer were
/// lagging.
fn compaction_limits(options: &Options, needs: CompactionInputs) -> (LogIndex, LogIndex) {
    let covered = needs.snapshot.min(needs.applied);
    if needs.press {
        return (covered, covered);
    }
    let window = LogIndex(needs.snapshot.0.saturating_sub(options.snapshot_keep_entries));
    let most = covered.min(window.max(needs.window));
    let Some(trim) = needs.trim else { return (most, most) };
    let by_count = LogIndex(needs.last.0.saturating_sub(options.retained_entries_max));
    let mut bound = by_count.max(needs.share);
    if let Some(from) = needs.transfers {
        bound = bound.min(from);
    }
    let bound = bound.max(needs.bound);
    (most.min(trim.max(bound)), most)
}

impl Node {
    /// Returns whether the term index has room for another term. A snapshot is requested well
    /// before it fills up. If that frees nothing, entries of new terms are not appended.
    pub(crate) fn has_room_for_a_term(&self) -> bool {
        self.log.term_runs() < self.options.room_for_terms()
    }

    /// Compacts the log as far as allowed, and emits `CompactTo`.
    ///
    /// While a lagging peer is what limits compaction, each step must drop at least an eighth of
    /// the otherwise compactable entries. This avoids a compaction for every acknowledgement, and
    /// exceeds the retention limit by at most a seventh.
    #[inline]
    pub(crate) fn compact_if_due(&mut self) {
        if self.snapshots.newest.is_some() {
            self.compact_behind_newest();
        }
    }

    #[inline(never)]
    fn compact_behind_newest(&mut self) {
        let base = self.log.base().index;
        if self.snapshots.newest_index().min(self.machine.applied) <= base {
            return;
        }
        let matched = |node: &Self| {
            let members = node.peers.iter().filter(|peer| peer.seat.is_member());
            members.map(|peer| peer.progress.matched).min().unwrap_or(LogIndex(u64::MAX))
        };
        let leads = self.role() == Role::Leader;
        let (sut, options) = (&self.snapshots, &self.options);
        let needs = CompactionInputs {
            snapshot: sut.newest_index(),
            applied: self.machine.applied,
            last: self.log.last_index(),
            trim: leads.then(|| matched(self)),
            transfers: leads.then(|| self.needed_behind_transfers()).flatten(),
            window: sut.sizes.above(sut.sizes.newest(), self.kept_bytes_max()),
            bound: sut.sizes.above(sut.handed_out.bytes, options.retained_bytes_max),
            share: sut.sizes.above(sut.handed_out.bytes, self.retention_share()),
            press: self.term_index_needs_snapshot() || self.capacity != Capacity::All,
        };
        let (target, most) = compaction_limits(&self.options, needs);
        // Always compact skipped entries, because a node that restarts from the snapshot does not
        // know the skips below it.
        let skipped = self.skips.decided(needs.snapshot.min(needs.applied));
        let target = target.max(skipped);
        let gain = target.since(base);
        let small = target != most && gain.saturating_mul(8) < most.since(base);
        if gain == 0 || small && target != skipped {
            return;
        }
        debug_assert!(
            target <= needs.snapshot.min(needs.applied),
            "only applied entries that a durable snapshot covers are compacted"
        );
        self.log.compact_to(target);
        self.snapshots.sizes.cut(target);
        assert_eq!(self.log.base().index, target, "the log's base is the compaction target");
        for peer in &mut self.peers {
            peer.progress.on_compacted(target);
        }
        self.outbox.push_back(Output::CompactTo(target));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Reference implementation: tries each index from the top against every constraint.
    fn slow(options: &Options, needs: CompactionInputs) -> LogIndex {
        let fits = |at: u64| {
            let covered = at <= needs.snapshot.0 && at <= needs.applied.0;
            let in_window = at + options.snapshot_keep_entries > needs.snapshot.0 && at > 0;
            let small = options.snapshot_keep_entries == 0 || at <= needs.window.0;
            let peers = needs.trim.is_none_or(|trim| {
                let many = at + options.retained_entries_max <= needs.last.0 || at <= needs.share.0;
                let behind_transfer = needs.transfers.is_some_and(|from| at > from.0);
                at <= trim.0 || many && !behind_transfer || at <= needs.bound.0
            });
            covered && (needs.press || (!in_window || small) && peers)
        };
        LogIndex((0..=20).rev().find(|at| fits(*at)).unwrap_or(0))
    }

    /// Compares the compaction point with the reference implementation for all small cases.
    #[test]
    fn only_what_nobody_needs_goes() {
        let mut cases = Vec::new();
        for snapshot in 0..8 {
            for applied in [0, 3, 7, 9] {
                for trim in [None, Some(0), Some(3), Some(7), Some(20)] {
                    for transfers in [None, Some(0), Some(2), Some(5)] {
                        for (window, bound, share) in
                            [(0, 0, 0), (4, 0, 0), (0, 6, 6), (4, 6, 7), (4, 0, 6)]
                        {
                            cases.push(CompactionInputs {
                                snapshot: LogIndex(snapshot),
                                applied: LogIndex(applied),
                                last: LogIndex(9),
                                trim: trim.map(LogIndex),
                                transfers: transfers.map(LogIndex),
                                // The byte-based limits never lie above the newest snapshot.
                                window: LogIndex(window.min(snapshot)),
                                bound: LogIndex(bound.min(snapshot)),
                                share: LogIndex(share.min(snapshot)),
                                press: false,
                            });
                        }
                    }
                }
            }
        }
        for (keep, retained) in [(0, 0), (0, 5), (2, 5), (9, 3), (1, 100)] {
            let options = Options {
                snapshot_keep_entries: keep,
                retained_entries_max: retained,
                ..Options::default()
            };
            for case in &cases {
                for (last, press) in [(9, false), (12, false), (12, true)] {
                    let needs = CompactionInputs { last: LogIndex(last), press, ..*case };
                    let (target, most) = compaction_limits(&options, needs);
                    assert_eq!(target, slow(&options, needs), "{keep} {retained} {needs:?}");
                    assert!(target <= most && most <= needs.snapshot.min(needs.applied));
                }
            }
        }
    }
}
