//! Selection of the snapshot to boot from, and offline inspection of a disk.
//!
//! A disk may have several snapshots, some of them corrupt. The newest intact one is usable if the
//! log continues from it and still contains everything that any newer, corrupt snapshot covered.
//! Anything else would silently lose data. The selection also handles a crash between publishing a
//! snapshot and resetting the log.

use core::fmt;

use super::meta::SnapshotMeta;
use crate::{
    log::EntryKind,
    membership::configuration::Configuration,
    storage::{
        Boot, DisableReason,
        recover::{BootError, has_lost_entries},
    },
    types::{
        ClusterId, GroupId, Incarnation, LogIndex, LogPosition, Membership, NodeId, RecoveryEpoch,
        Term,
    },
};

/// A snapshot found on disk, as input to [`choose_snapshot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundSnapshot<'a> {
    /// The snapshot metadata.
    pub meta: &'a SnapshotMeta,
    /// Whether the metadata and the data passed their integrity checks.
    pub sound: bool,
}

/// The result of [`choose_snapshot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChosenSnapshot {
    /// The position of the chosen snapshot in the `found` slice, or `None` if the log is complete
    /// without one.
    pub at: Option<usize>,
    /// Whether the driver must empty the log so that it continues directly after the snapshot. This
    /// happens if a store that publishes in two steps crashed before resetting the log.
    pub empty_log: bool,
}

/// The error returned when a disk's snapshots and log cannot be combined without losing data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChooseError {
    /// There is a gap between the newest intact snapshot and the start of the log.
    Gap {
        /// The first index of the log.
        first: LogIndex,
        /// The index of the newest intact snapshot, or 0 if there is none.
        below: LogIndex,
    },
    /// The log has a different term at the snapshot's index, so the two do not belong to the same
    /// history.
    Conflict {
        /// The position of the snapshot.
        snapshot: LogPosition,
    },
    /// The newest snapshot is corrupt, and the log does not reach its index.
    Damaged {
        /// The index of the corrupt snapshot.
        newest: LogIndex,
    },
}

impl fmt::Display for ChooseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap { first, below } => write!(
                f,
                "the log starts at index {first}, but the newest valid snapshot ends at \
                 {below}; wipe the disk and add the node with a new incarnation"
            ),
            Self::Conflict { snapshot } => write!(
                f,
                "the log conflicts with the snapshot at {snapshot}; wipe the disk and add the \
                 node with a new incarnation"
            ),
            Self::Damaged { newest } => write!(
                f,
                "the snapshot at {newest} is corrupt and the log does not cover it; wipe the \
                 disk and add the node with a new incarnation"
            ),
        }
    }
}

impl core::error::Error for ChooseError {}

/// Chooses which of the snapshots `found` on a disk to boot from.
///
/// `first` and `last` are the bounds of the log on disk, with `last == first - 1` for an empty log.
/// `term_at` returns the term of each of its entries.
///
/// # Errors
/// Returns a [`ChooseError`] if the disk has lost data, whichever snapshot is used.
pub fn choose_snapshot(
    found: &[FoundSnapshot<'_>],
    first: LogIndex,
    last: LogIndex,
    term_at: impl Fn(LogIndex) -> Option<Term>,
) -> Result<ChosenSnapshot, ChooseError> {
    // The newest snapshot is lost if it is corrupt and the log does not reach its index.
    let lost = found
        .iter()
        .max_by_key(|snapshot| snapshot.meta.index())
        .filter(|newest| !newest.sound && newest.meta.index() > last)
        .map(|newest| newest.meta.index());

    let intact = found.iter().enumerate().filter(|(_, snapshot)| snapshot.sound);
    let chosen = intact.max_by_key(|(_, snapshot)| snapshot.meta.index());
    let covered = chosen.map_or(LogIndex::ZERO, |(_, snapshot)| snapshot.meta.index());

    if first > covered.next() {
        return Err(ChooseError::Gap { first, below: covered });
    }
    if let Some(newest) = lost {
        return Err(ChooseError::Damaged { newest });
    }
    // A log that starts at index 1 needs no snapshot.
    let Some((at, snapshot)) = chosen else {
        return Ok(ChosenSnapshot { at: None, empty_log: false });
    };

    let position = snapshot.meta.position;
    let is_in_log = position.index >= first && position.index <= last;
    if is_in_log && term_at(position.index).is_some_and(|term| term != position.term) {
        return Err(ChooseError::Conflict { snapshot: position });
    }

    Ok(ChosenSnapshot { at: Some(at), empty_log: last < position.index })
}

/// A summary of a node's disk, as returned by [`inspect`]. Operators use it, for example, to find
/// the survivor with the most up-to-date log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Inspection {
    /// The id of the node that owns the disk.
    pub node: NodeId,
    /// The cluster that the disk belongs to.
    pub cluster: ClusterId,
    /// The group that the disk belongs to.
    pub group: GroupId,
    /// The incarnation of the disk.
    pub incarnation: Incarnation,
    /// The node's recovery epoch, which identifies the latest forced recovery from a lost majority
    /// that it knows of.
    pub epoch: RecoveryEpoch,
    /// The node's current term.
    pub term: Term,
    /// The node's vote in that term, if any.
    pub vote: Option<NodeId>,
    /// The first index of the log.
    pub first: LogIndex,
    /// The position of the last log entry, or of the snapshot if no entry follows it. A greater
    /// position means a more up-to-date log.
    pub last: LogPosition,
    /// The index up to which the state machine's effects are durable.
    pub applied: LogIndex,
    /// The position of the snapshot that the node would boot from, if any.
    pub snapshot: Option<LogPosition>,
    /// The newest configuration on the disk, committed or not.
    pub configuration: Configuration,
    /// The log index of that configuration.
    pub configuration_index: LogIndex,
    /// The node's role in that configuration.
    pub membership: Membership,
    /// The reason why the node is disabled, if it is.
    pub disabled: Option<DisableReason>,
    /// Whether the node would be quarantined, because the disk has lost acknowledged data or has an
    /// incarnation that the configuration does not accept.
    pub lost_data: bool,
    /// Whether the log or snapshot lacks payloads, as on a witness, so that no state machine can be
    /// built from this disk.
    pub lacks_data: bool,
}

/// Summarizes the disk described by `boot` without starting a node.
///
/// # Errors
/// Returns [`BootError::Mark`] if a configuration entry cannot be decoded. Other defects are
/// detected only by [`crate::Node::boot`].
pub fn inspect(boot: &Boot) -> Result<Inspection, BootError> {
    let hard = &boot.hard_state;
    let snapshot = boot.snapshot.as_ref().map(|meta| meta.position);
    let below = snapshot.unwrap_or_default();
    let last = match boot.terms.last() {
        Some(run) if boot.last > below.index => LogPosition::new(run.term, boot.last),
        _ => below,
    };

    let (mut configuration_index, mut configuration) = match &boot.snapshot {
        Some(meta) => (meta.configuration_index, meta.configuration.clone()),
        None => (LogIndex::ZERO, boot.configuration.clone()),
    };
    for (position, entry) in &boot.marks {
        if entry.kind == EntryKind::CONFIGURATION {
            configuration = Configuration::decode(entry.payload.clone())
                .map_err(|_| BootError::Mark { index: position.index })?;
            configuration_index = position.index;
        }
    }

    let snapshot_lacks_data = boot.snapshot.as_ref().is_some_and(|meta| meta.lacks_data());
    Ok(Inspection {
        node: hard.node,
        cluster: hard.cluster,
        group: hard.group,
        incarnation: hard.incarnation,
        epoch: hard.epoch,
        term: hard.term,
        vote: hard.vote,
        first: boot.first,
        last,
        applied: boot.applied,
        snapshot,
        membership: configuration.membership(hard.node),
        lost_data: has_lost_entries(boot) || hard.is_excluded_by(&configuration),
        lacks_data: snapshot_lacks_data || boot.stubs > below.index,
        configuration,
        configuration_index,
        disabled: hard.disabled,
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::options::Options;

    fn meta(term: u64, index: u64) -> SnapshotMeta {
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let position = LogPosition::new(Term(term), LogIndex(index));
        SnapshotMeta::empty(position, voters, Options::default().settings(), 0)
    }

    /// Checks the choice among `found` for a log from `first` to `last`. Booting must succeed
    /// exactly if an intact snapshot, or the empty state, together with the log covers the highest
    /// index found anywhere on the disk.
    fn check_choice(found: &[FoundSnapshot<'_>], first: u64, last: u64) {
        let index_of = |snapshot: &FoundSnapshot<'_>| snapshot.meta.index().0;
        let newest_intact = found.iter().filter(|snapshot| snapshot.sound).map(index_of).max();
        let highest = found.iter().map(index_of).fold(last, u64::max);

        // The highest index that the newest intact snapshot and the log can restore.
        let start = newest_intact.unwrap_or(0);
        let reach = if first > start + 1 { None } else { Some(last.max(start)) };

        let got = choose_snapshot(found, LogIndex(first), LogIndex(last), |_| Some(Term(1)));
        let disk: Vec<_> =
            found.iter().map(|snapshot| (index_of(snapshot), snapshot.sound)).collect();
        let case = alloc::format!("{disk:?} {first}..={last}: {got:?}");

        match got {
            Ok(chosen) => {
                assert_eq!(reach, Some(highest), "{case}");
                assert_eq!(chosen.at.map(|at| index_of(&found[at])), newest_intact, "{case}");
                assert_eq!(chosen.empty_log, last < start, "{case}");
            }
            Err(ChooseError::Gap { .. }) => assert_eq!(reach, None, "{case}"),
            Err(ChooseError::Damaged { newest }) => {
                assert!(reach.is_some_and(|reach| reach < highest), "{case}");
                assert_eq!(newest.0, highest, "{case}");
            }
            Err(ChooseError::Conflict { .. }) => panic!("{case}"),
        }
    }

    /// Checks every disk with up to three snapshots. Guards against a bug seen in RaftedValue.
    #[test]
    fn the_chosen_snapshot_loses_no_data_on_the_disk() {
        const ABSENT: u32 = 0;
        const INTACT: u32 = 2;
        let metas = [meta(1, 3), meta(1, 5), meta(1, 8)];

        // Each base-3 digit of `code` makes one snapshot absent, corrupt or intact.
        for code in 0..27_u32 {
            let states = [code % 3, code / 3 % 3, code / 9];
            let found: Vec<_> = states
                .iter()
                .zip(&metas)
                .filter(|(state, _)| **state != ABSENT)
                .map(|(state, meta)| FoundSnapshot { meta, sound: *state == INTACT })
                .collect();

            for first in 1..=10_u64 {
                for last in first - 1..=10 {
                    check_choice(&found, first, last);
                }
            }
        }
    }

    #[test]
    fn a_log_from_another_history_is_rejected() {
        let meta = meta(2, 5);
        let found = [FoundSnapshot { meta: &meta, sound: true }];
        let choose = |term| choose_snapshot(&found, LogIndex(4), LogIndex(7), |_| Some(Term(term)));
        assert_eq!(choose(2), Ok(ChosenSnapshot { at: Some(0), empty_log: false }));
        assert_eq!(choose(1), Err(ChooseError::Conflict { snapshot: meta.position }));
    }
}
