//! Tracking of skip entries, which tell all members to ignore an entry that no state machine can
//! apply.
//!
//! A skip is an ordinary log entry that follows the entry that it targets. Before applying an
//! entry, a node therefore looks ahead in its log for a skip of that entry.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{
    base::{
        cursor::{Cursor, put_u64},
        lazy::Lazy,
    },
    error::ApplyFailure,
    types::LogIndex,
};

/// A skip entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Skip {
    /// The index of the skip entry itself.
    at: LogIndex,
    /// The index of the entry to be skipped.
    target: LogIndex,
    /// The digest that the target must have for the skip to apply.
    digest: u64,
    /// Whether the target was emitted to the state machine as skipped, in this boot or (according to
    /// the driver) in an earlier one. Also set once the state machine is past the skip.
    honoured: bool,
    /// Whether the state machine is past both the target and the skip, so that the skip matters
    /// only to other nodes.
    passed: bool,
}

/// How the skips in the log affect the next entry to apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookahead {
    /// No skip affects any entry up to and including this index.
    ClearUpto(LogIndex),
    /// Applying must wait: a skip of the entry is not committed yet, or an entry that was already
    /// emitted has since been skipped.
    Wait,
    /// A committed skip targets the entry, provided that the entry has this digest.
    Skip(u64),
}

/// The progress of a node, from which follows what the committed skips require of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Execution {
    pub(crate) commit: LogIndex,
    pub(crate) durable: LogIndex,
    pub(crate) applied: LogIndex,
    /// The index up to which entries count as applied without having been executed, as on a witness.
    pub(crate) unexecuted_upto: LogIndex,
    pub(crate) failure: Option<ApplyFailure>,
}

/// A committed skip of an entry that the state machine has already reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissedSkip {
    /// The state machine failed at this entry, and the skip is durable.
    Failed(LogIndex),
    /// The state machine has applied the entry `target`.
    Applied { target: LogIndex, is_durable: bool },
}

impl Skip {
    /// Returns whether the state machine has executed the target instead of skipping it.
    fn was_executed(&self, applied: LogIndex, unexecuted_upto: LogIndex) -> bool {
        !self.honoured && self.target <= applied && self.target > unexecuted_upto
    }
}

/// The skip entries that may still be relevant, in log order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skips {
    known: Lazy<Vec<Skip>>,
}

impl Skips {
    /// Records a skip of `target` that was appended at `at`. A skip must target an earlier entry, so
    /// every node ignores any other.
    pub(crate) fn on_appended(&mut self, at: LogIndex, target: LogIndex, digest: u64) {
        if target < at {
            self.known.push(Skip { at, target, digest, honoured: false, passed: false });
        }
    }

    /// Records at boot a skip entry at `at` that the snapshot covers. The log after `base` may still
    /// hold its target, which must not be sent to a peer.
    pub(crate) fn recover_covered(&mut self, at: LogIndex, payload: &Bytes, base: LogIndex) {
        if let Some((target, digest)) = decode_skip(payload.clone())
            && base < target
            && target < at
        {
            self.known.push(Skip { at, target, digest, honoured: true, passed: true });
        }
    }

    /// Records at boot which decisions to skip an entry the state machine has already obeyed,
    /// judging by its applied index and the driver's `skipped` list.
    pub(crate) fn recover_honoured(&mut self, applied: LogIndex, skipped: &[LogIndex]) {
        for skip in self.known.allocated().into_iter().flatten() {
            // A state machine only gets past a skip entry if it obeyed that skip.
            skip.honoured |= skip.at <= applied || skipped.contains(&skip.target);
        }
    }

    /// Discards the skips at or above `from` after a log truncation.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        if let Some(known) = self.known.allocated() {
            known.retain(|skip| skip.at < from);
        }
    }

    /// Updates the skips when the snapshot at `index` replaces the state machine. The log starts
    /// after `base`.
    pub(crate) fn on_install(&mut self, index: LogIndex, base: LogIndex) {
        let Some(known) = self.known.allocated() else { return };

        // Keep a skip whose target is still in the log, so that the target is not sent to a peer. Also
        // keep a skip that follows the snapshot, because a snapshot between the target and the skip
        // includes the target's effects.
        known.retain(|skip| skip.target > base || skip.at > index);
        for skip in known.iter_mut().filter(|skip| skip.target <= index) {
            skip.passed = skip.at <= index;
            skip.honoured = skip.passed;
        }
    }

    /// Returns the first committed skip whose target the state machine has failed at or applied.
    pub(crate) fn first_missed(&self, execution: Execution) -> Option<MissedSkip> {
        let Execution { commit, durable, applied, unexecuted_upto, failure } = execution;
        for skip in self.known.iter().filter(|skip| skip.at <= commit && !skip.honoured) {
            let is_durable = skip.at <= durable;
            let is_target = |failure: ApplyFailure| {
                failure.index == skip.target
                    && failure.digest.is_none_or(|digest| digest == skip.digest)
            };
            if failure.is_some_and(is_target) && is_durable {
                return Some(MissedSkip::Failed(skip.target));
            }
            if skip.was_executed(applied, unexecuted_upto) {
                return Some(MissedSkip::Applied { target: skip.target, is_durable });
            }
        }
        None
    }

    /// Returns whether the state machine has executed the target of any skip, committed or not.
    pub(crate) fn any_executed(&self, applied: LogIndex, unexecuted_upto: LogIndex) -> bool {
        self.known.iter().any(|skip| skip.was_executed(applied, unexecuted_upto))
    }

    /// Marks the committed skips that the state machine has passed. They matter only for peers that
    /// might still be sent the target, so those whose target is compacted up to `base` are forgotten.
    pub(crate) fn mark_passed(
        &mut self,
        commit: LogIndex,
        emitted: LogIndex,
        applied: LogIndex,
        base: LogIndex,
    ) {
        let Some(known) = self.known.allocated() else { return };
        for skip in known.iter_mut() {
            let passed = skip.at <= commit && skip.target <= applied && skip.at <= emitted;
            skip.passed |= passed;
            skip.honoured |= passed;
        }
        known.retain(|skip| !skip.passed || skip.target > base);
    }

    /// Returns the index of the skip of the entry at `target` with this `digest`, if there is one.
    pub(crate) fn find(&self, target: LogIndex, digest: u64) -> Option<LogIndex> {
        self.known
            .iter()
            .find(|skip| skip.target == target && skip.digest == digest)
            .map(|skip| skip.at)
    }

    /// Returns the index of the newest skip entry at or below `index`.
    pub(crate) fn newest_upto(&self, index: LogIndex) -> Option<LogIndex> {
        self.known.iter().map(|skip| skip.at).filter(|at| *at <= index).max()
    }

    /// Returns whether any skip is above `commit`.
    pub(crate) fn any_pending(&self, commit: LogIndex) -> bool {
        self.known.iter().any(|skip| skip.at > commit)
    }

    /// Returns whether a skip of the entry at `target` is above `commit`.
    pub(crate) fn is_pending_for(&self, target: LogIndex, commit: LogIndex) -> bool {
        self.known.iter().any(|skip| skip.target == target && skip.at > commit)
    }

    /// Returns the target of the first skip that straddles `index`, if that skip is above `commit`.
    pub(crate) fn uncommitted_across(&self, index: LogIndex, commit: LogIndex) -> Option<LogIndex> {
        self.straddling(index).filter(|skip| skip.at > commit).map(|skip| skip.target)
    }

    /// Returns how the known skips affect the entry at `next` and those after it.
    pub(crate) fn lookahead(&self, next: LogIndex, commit: LogIndex) -> Lookahead {
        // The state machine may be executing an entry that has since been skipped. Wait for the
        // result, which determines whether this replica can continue.
        let is_missed = |skip: &Skip| skip.at <= commit && !skip.honoured && skip.target < next;
        if self.known.iter().any(is_missed) {
            return Lookahead::Wait;
        }

        let targets = self.known.iter().map(|skip| skip.target);
        let Some(target) = targets.filter(|at| *at >= next).min() else {
            return Lookahead::ClearUpto(LogIndex(u64::MAX));
        };
        if target > next {
            return Lookahead::ClearUpto(target.prev());
        }

        match self.known.iter().find(|skip| skip.target == next && skip.at <= commit) {
            Some(skip) => Lookahead::Skip(skip.digest),
            None => Lookahead::Wait,
        }
    }

    /// Returns whether a snapshot past the committed skips must wait for a skip above `commit`.
    ///
    /// Such a snapshot cannot end before `emitted`, and no snapshot ends between an entry and its skip.
    pub(crate) fn blocks_snapshot(&self, emitted: LogIndex, commit: LogIndex) -> bool {
        let committed = self.known.iter().map(|skip| skip.at).filter(|at| *at <= commit);
        let earliest_end = committed.fold(emitted, LogIndex::max);

        self.known.iter().any(|skip| skip.at > commit && skip.target <= earliest_end)
    }

    /// Records that the entry at `target` was emitted as skipped.
    pub(crate) fn honour(&mut self, target: LogIndex) {
        for skip in self.known.iter_mut().filter(|skip| skip.target == target) {
            skip.honoured = true;
        }
    }

    /// Discards the skips of `target` whose digest differs from the entry's `actual` digest,
    /// because they refer to a different entry.
    pub(crate) fn void(&mut self, target: LogIndex, actual: u64) {
        self.known.retain(|skip| skip.target != target || skip.digest == actual);
    }

    /// Returns whether `target <= index < at` holds for any skip, meaning that a log ending at
    /// `index` has the target but not its skip.
    pub(crate) fn straddle(&self, index: LogIndex) -> bool {
        self.straddling(index).is_some()
    }

    /// Returns the first skip that follows `index` although its target does not.
    fn straddling(&self, index: LogIndex) -> Option<&Skip> {
        self.known.iter().find(|skip| skip.target <= index && index < skip.at)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Returns whether this node's state machine is past all known skips.
    pub(crate) fn are_passed(&self) -> bool {
        self.known.iter().all(|skip| skip.passed)
    }

    /// Returns the highest index targeted by a skip at or below `commit`, or 0 if there is none.
    pub(crate) fn decided(&self, commit: LogIndex) -> LogIndex {
        let decided = self.known.iter().filter(|skip| skip.at <= commit);
        decided.map(|skip| skip.target).max().unwrap_or_default()
    }
}

/// Encodes the payload of a skip entry: the target's index and digest.
pub(crate) fn encode_skip(target: LogIndex, digest: u64) -> Bytes {
    let mut out = Vec::new();
    put_u64(&mut out, target.0);
    put_u64(&mut out, digest);
    Bytes::from(out)
}

/// Decodes the payload of a skip entry, or returns `None` if it is malformed.
pub(crate) fn decode_skip(payload: Bytes) -> Option<(LogIndex, u64)> {
    let mut cursor = Cursor::new(payload);
    let target = LogIndex(cursor.u64().ok()?);
    let digest = cursor.u64().ok()?;
    cursor.is_empty().then_some((target, digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skips_of(list: &[(u64, u64)]) -> Skips {
        let skip = |(at, target): &(u64, u64)| Skip {
            at: LogIndex(*at),
            target: LogIndex(*target),
            digest: 7,
            honoured: false,
            passed: false,
        };
        let mut known: Lazy<Vec<Skip>> = Lazy::default();
        known.set(list.iter().map(skip).collect());
        Skips { known }
    }

    #[test]
    fn a_payload_round_trips_and_other_lengths_are_rejected() {
        let bytes = encode_skip(LogIndex(300), u64::MAX);
        assert_eq!(decode_skip(bytes.clone()), Some((LogIndex(300), u64::MAX)));

        for cut in 0..bytes.len() {
            assert_eq!(decode_skip(bytes.slice(..cut)), None, "cut at {cut}");
        }

        let mut longer = bytes.to_vec();
        longer.push(0);
        assert_eq!(decode_skip(longer.into()), None);
    }

    #[test]
    fn an_uncommitted_skip_blocks_a_snapshot_that_would_contain_its_target() {
        let blocks = |skips: &[(u64, u64)], emitted| {
            skips_of(skips).blocks_snapshot(LogIndex(emitted), LogIndex(8))
        };

        assert!(blocks(&[(6, 3), (9, 4)], 3), "the target precedes the committed skip");
        assert!(blocks(&[(6, 3), (9, 7)], 7), "the target has been emitted");
        assert!(!blocks(&[(6, 3), (9, 7)], 6));
        assert!(!blocks(&[(6, 3), (8, 4)], 3));
    }

    #[test]
    fn the_next_entry_is_applied_held_or_skipped() {
        let mut skips = skips_of(&[(9, 4), (12, 6)]);
        let lookahead =
            |skips: &Skips, next, commit| skips.lookahead(LogIndex(next), LogIndex(commit));
        assert_eq!(lookahead(&skips, 1, 3), Lookahead::ClearUpto(LogIndex(3)));
        assert_eq!(lookahead(&skips, 4, 8), Lookahead::Wait, "not decided yet");
        assert_eq!(lookahead(&skips, 4, 9), Lookahead::Skip(7));
        assert_eq!(lookahead(&skips, 5, 9), Lookahead::Wait, "emitted before the skip was known");

        skips.honour(LogIndex(4));
        assert_eq!(lookahead(&skips, 5, 9), Lookahead::ClearUpto(LogIndex(5)));
        assert_eq!(lookahead(&skips, 6, 11), Lookahead::Wait);

        skips.honour(LogIndex(6));
        assert_eq!(lookahead(&skips, 7, 20), Lookahead::ClearUpto(LogIndex(u64::MAX)));
        assert_eq!(lookahead(&skips_of(&[]), 1, 0), Lookahead::ClearUpto(LogIndex(u64::MAX)));
    }
}
