//! Compaction: how much of the log is still needed by anybody.
//!
//! Everything a durable snapshot covers and the machine has applied could go at once. Some of it stays
//! on purpose: a window below the snapshot, so that a peer slightly behind is caught up by entries, and
//! at a leader what the slowest member still lacks, up to a bound, so that nobody's absence lets the log
//! grow for ever. Thesis §5, §5.1.

use crate::{
    input::Capacity,
    node::Node,
    options::Options,
    output::Output,
    types::{LogIndex, Role},
};

/// What bounds compaction at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CompactionInputs {
    /// The newest durable snapshot.
    snapshot: LogIndex,
    /// What the machine has applied.
    applied: LogIndex,
    /// End of the log.
    last: LogIndex,
    /// The lowest match over all members, where it is known: at a leader.
    trim: Option<LogIndex>,
    /// From where on the log is kept for peers that are brought up by a snapshot.
    transfers: Option<LogIndex>,
    /// Above this the log below the snapshot has no more bytes than are kept for anybody.
    window: LogIndex,
    /// Above this the whole log has no more bytes than are kept for slow peers.
    bound: LogIndex,
    /// The store or the index of terms is nearly full: nothing is kept for convenience.
    press: bool,
}

/// The highest index that nobody needs, and the highest that could go if no peer were slow.
fn compaction_limits(options: &Options, needs: CompactionInputs) -> (LogIndex, LogIndex) {
    let covered = needs.snapshot.min(needs.applied);
    if needs.press {
        return (covered, covered);
    }
    let window = LogIndex(needs.snapshot.0.saturating_sub(options.snapshot_keep_entries));
    let most = covered.min(window.max(needs.window));
    let Some(trim) = needs.trim else { return (most, most) };
    let mut bound = LogIndex(needs.last.0.saturating_sub(options.retained_entries_max));
    if let Some(from) = needs.transfers {
        bound = bound.min(from);
    }
    let bound = bound.max(needs.bound);
    (most.min(trim.max(bound)), most)
}

impl Node {
    /// Whether the index of terms can take one more. A snapshot is asked for long before it is
    /// full; where that does not help, nothing of another term is appended.
    pub(crate) fn has_room_for_a_term(&self) -> bool {
        self.log.term_runs() < self.options.room_for_terms()
    }

    /// Lets go of what nobody needs. Small gains wait: while a slow peer is all that holds the
    /// rest, each step drops at least an eighth of what could go, so that not every entry the peer
    /// takes is a step of its own, and what is kept for it is over the bound by a seventh at most.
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
            window: sut.sizes.above(sut.sizes.newest(), options.snapshot_keep_bytes),
            bound: sut.sizes.above(sut.handed_out.bytes, options.retained_bytes_max),
            press: self.term_index_needs_snapshot() || self.capacity != Capacity::All,
        };
        let (target, most) = compaction_limits(&self.options, needs);
        // What is skipped is kept for nobody: a restart behind the snapshot knows of no skip below it.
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
        assert_eq!(self.log.base().index, target, "the log stands where it was cut");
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

    /// The slow twin: try every index from the top, and ask everybody in turn.
    fn slow(options: &Options, needs: CompactionInputs) -> LogIndex {
        let fits = |at: u64| {
            let covered = at <= needs.snapshot.0 && at <= needs.applied.0;
            let in_window = at + options.snapshot_keep_entries > needs.snapshot.0 && at > 0;
            let small = options.snapshot_keep_entries == 0 || at <= needs.window.0;
            let peers = needs.trim.is_none_or(|trim| {
                let many = at + options.retained_entries_max <= needs.last.0;
                let behind_transfer = needs.transfers.is_some_and(|from| at > from.0);
                at <= trim.0 || many && !behind_transfer || at <= needs.bound.0
            });
            covered && (needs.press || (!in_window || small) && peers)
        };
        LogIndex((0..=20).rev().find(|at| fits(*at)).unwrap_or(0))
    }

    /// What may go, for every small case.
    #[test]
    fn only_what_nobody_needs_goes() {
        let mut cases = Vec::new();
        for snapshot in 0..8 {
            for applied in [0, 3, 7, 9] {
                for trim in [None, Some(0), Some(3), Some(7), Some(20)] {
                    for transfers in [None, Some(0), Some(2), Some(5)] {
                        for (window, bound) in [(0, 0), (4, 0), (0, 6), (4, 6)] {
                            cases.push(CompactionInputs {
                                snapshot: LogIndex(snapshot),
                                applied: LogIndex(applied),
                                last: LogIndex(9),
                                trim: trim.map(LogIndex),
                                transfers: transfers.map(LogIndex),
                                // No step is above the newest snapshot.
                                window: LogIndex(window.min(snapshot)),
                                bound: LogIndex(bound.min(snapshot)),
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
