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

/// While a peer limits compaction, a step drops at least the compactable entries divided by this.
const MIN_STEP_DIVISOR: u64 = 8;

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
    lowest_match: Option<LogIndex>,
    /// The index after which the log is needed by peers that are catching up from a snapshot.
    transfers: Option<LogIndex>,
    /// The index after which the log up to the snapshot fits within `snapshot_keep_bytes`.
    window: LogIndex,
    /// The approximate index after which the entries emitted for applying fit `retained_bytes_max`.
    bound: LogIndex,
    /// Like `bound`, for this group's share of `retained_bytes_max`.
    share: LogIndex,
    /// Whether the storage or the term index is nearly full, in which case no optional entries are
    /// kept.
    is_nearly_full: bool,
}

/// How far the log can be compacted.
struct CompactionLimits {
    /// The highest index that can be compacted.
    target: LogIndex,
    /// The highest index that could be compacted if no peer were lagging.
    unconstrained: LogIndex,
}

fn compaction_limits(options: &Options, inputs: CompactionInputs) -> CompactionLimits {
    let covered = inputs.snapshot.min(inputs.applied);
    if inputs.is_nearly_full {
        return CompactionLimits { target: covered, unconstrained: covered };
    }

    let window = LogIndex(inputs.snapshot.0.saturating_sub(options.snapshot_keep_entries));
    let unconstrained = covered.min(window.max(inputs.window));
    let Some(lowest_match) = inputs.lowest_match else {
        return CompactionLimits { target: unconstrained, unconstrained };
    };

    let by_count = LogIndex(inputs.last.0.saturating_sub(options.retained_entries_max));
    let mut bound = by_count.max(inputs.share);
    if let Some(from) = inputs.transfers {
        bound = bound.min(from);
    }
    bound = bound.max(inputs.bound);
    CompactionLimits { target: unconstrained.min(lowest_match.max(bound)), unconstrained }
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
    /// keeps at most a seventh more entries than the retention limits allow.
    #[inline]
    pub(crate) fn compact_if_due(&mut self) {
        if self.snapshots.newest().is_some() {
            self.compact_below_snapshot(LogIndex::ZERO);
        }
    }

    /// Compacts the log, and keeps no window of entries up to `unwanted`.
    #[inline(never)]
    pub(crate) fn compact_below_snapshot(&mut self, unwanted: LogIndex) {
        let base = self.log.base().index;
        if self.snapshots.newest_index().min(self.machine.applied()) <= base {
            return;
        }

        let members = self.peers.iter().filter(|peer| peer.seat.is_member());
        let matched = members.map(|peer| peer.progress.matched);
        let is_leader = self.role() == Role::Leader;
        let snapshots = &self.snapshots;
        let options = &self.options;

        let inputs = CompactionInputs {
            snapshot: snapshots.newest_index(),
            applied: self.machine.applied(),
            last: self.log.last_index(),
            lowest_match: if is_leader {
                Some(matched.min().unwrap_or(LogIndex(u64::MAX)))
            } else {
                None
            },
            transfers: if is_leader { self.retained_for_transfers() } else { None },
            window: snapshots.window_start(options).max(unwanted),
            bound: snapshots.fits_above(options.retained_bytes_max),
            share: snapshots.fits_above(self.retention_share()),
            is_nearly_full: self.term_index_needs_snapshot() || self.capacity != Capacity::All,
        };

        let CompactionLimits { target, unconstrained } = compaction_limits(&self.options, inputs);
        // Always compact skipped entries, because a node that restarts from the snapshot does not
        // know the skips below it.
        let skipped = self.skips.decided(inputs.snapshot.min(inputs.applied));
        let target = target.max(skipped);

        let gain = target.since(base);
        let small = target != unconstrained
            && gain.saturating_mul(MIN_STEP_DIVISOR) < unconstrained.since(base);
        if gain == 0 || (small && target != skipped) {
            return;
        }
        self.compact_to(target);
    }

    pub(crate) fn compact_to(&mut self, target: LogIndex) {
        debug_assert!(
            target <= self.snapshots.newest_index().min(self.machine.applied()),
            "only applied entries that a durable snapshot covers are compacted"
        );
        self.log.compact_to(target);
        self.snapshots.on_compacted(target);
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
    fn reference_limit(options: &Options, inputs: CompactionInputs) -> LogIndex {
        let fits = |at: u64| {
            let covered = at <= inputs.snapshot.0 && at <= inputs.applied.0;
            let in_window = at + options.snapshot_keep_entries > inputs.snapshot.0 && at > 0;
            let small = options.snapshot_keep_entries == 0 || at <= inputs.window.0;
            let peers = inputs.lowest_match.is_none_or(|lowest_match| {
                let many =
                    at + options.retained_entries_max <= inputs.last.0 || at <= inputs.share.0;
                let behind_transfer = inputs.transfers.is_some_and(|from| at > from.0);
                at <= lowest_match.0 || (many && !behind_transfer) || at <= inputs.bound.0
            });
            covered && (inputs.is_nearly_full || ((!in_window || small) && peers))
        };
        LogIndex((0..=20).rev().find(|at| fits(*at)).unwrap_or(0))
    }

    /// Compares the compaction point with the reference implementation for all small cases.
    #[test]
    fn compaction_drops_only_unneeded_entries() {
        let mut cases = Vec::new();
        for snapshot in 0..8 {
            for applied in [0, 3, 7, 9] {
                for lowest_match in [None, Some(0), Some(3), Some(7), Some(20)] {
                    for transfers in [None, Some(0), Some(2), Some(5)] {
                        for (window, bound, share) in
                            [(0, 0, 0), (4, 0, 0), (0, 6, 6), (4, 6, 7), (4, 0, 6)]
                        {
                            cases.push(CompactionInputs {
                                snapshot: LogIndex(snapshot),
                                applied: LogIndex(applied),
                                last: LogIndex(9),
                                lowest_match: lowest_match.map(LogIndex),
                                transfers: transfers.map(LogIndex),
                                // The byte-based limits never lie above the newest snapshot.
                                window: LogIndex(window.min(snapshot)),
                                bound: LogIndex(bound.min(snapshot)),
                                share: LogIndex(share.min(snapshot)),
                                is_nearly_full: false,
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
                for (last, is_nearly_full) in [(9, false), (12, false), (12, true)] {
                    let inputs = CompactionInputs { last: LogIndex(last), is_nearly_full, ..*case };
                    let CompactionLimits { target, unconstrained } =
                        compaction_limits(&options, inputs);
                    assert_eq!(
                        target,
                        reference_limit(&options, inputs),
                        "{keep} {retained} {inputs:?}"
                    );
                    assert!(target <= unconstrained);
                    assert!(unconstrained <= inputs.snapshot.min(inputs.applied));
                }
            }
        }
    }
}
