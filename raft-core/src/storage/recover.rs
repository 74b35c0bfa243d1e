//! Validation of a node's durable state at boot (thesis §3.8, §3.6.3).
//!
//! A crash leaves some prefix of the writes on disk. A state that no prefix could produce means
//! that the storage or the driver is faulty. Starting from it could forget a vote or an
//! acknowledgement, so boot fails with an error that names the inconsistency.

use core::fmt;

use crate::{
    log::{EntryKind, skips::decode_skip},
    membership::configuration::Configuration,
    options::{Options, OptionsError},
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    storage::{Boot, HardState},
    types::{Incarnation, LogIndex, LogPosition, NUMBER_MAX, Term},
};

/// The error returned when `Node::boot` rejects its arguments. A crash alone never causes any of
/// these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum BootError {
    /// The options are invalid.
    Options(OptionsError),
    /// The hard state has incarnation 0, which is reserved for "unknown". Incarnations start at 1.
    NoIncarnation,
    /// The hard state has a vote in term 0, in which no election can happen.
    VoteWithoutTerm,
    /// Entries are missing before the start of the log. It must start at index 1, or at most one
    /// above the snapshot.
    MissingPrefix {
        /// The first index of the log.
        first: LogIndex,
    },
    /// The log ends below the snapshot, or has a different term at the snapshot's index.
    SnapshotMismatch {
        /// The position of the snapshot.
        snapshot: LogPosition,
    },
    /// The snapshot's state machine id differs from `Options::machine_id`.
    WrongMachine {
        /// The state machine id in the snapshot.
        found: u64,
    },
    /// The snapshot metadata is invalid: its configuration is empty or lies after its position, its
    /// settings are inconsistent, or its size was never filled in.
    SnapshotMeta {
        /// The position of the snapshot.
        snapshot: LogPosition,
    },
    /// One of the configuration, settings and skip entries passed in `Boot::marks` is not in the
    /// log, is out of order, has the wrong kind, or cannot be decoded. Of the entries that the
    /// snapshot covers, only skip entries are accepted.
    Mark {
        /// The index of the invalid entry.
        index: LogIndex,
    },
    /// `Boot::marks` omits an entry that the hard state lists, so the node could use an outdated
    /// configuration. Pass every entry of the log to [`Boot::from_log`].
    MarkLeftOut {
        /// The index of the omitted entry.
        index: LogIndex,
    },
    /// The state machine is behind the snapshot. This error is never returned; the node emits
    /// [`Output::InstallSnapshot`](crate::Output::InstallSnapshot) instead.
    AppliedBelowSnapshot {
        /// The state machine's applied index.
        applied: LogIndex,
    },
    /// `Boot::terms` does not describe the log from `first` to `last`. It must start at `first`,
    /// increase strictly in both index and term, contain no term 0, and stay within the log.
    TermRuns {
        /// The zero-based position of the invalid element, or 0 if the list is empty although the
        /// log is not.
        run: usize,
    },
    /// The log contains more than `max(Options::term_runs_max, 1024)` distinct terms after the
    /// snapshot.
    TooManyTerms {
        /// The number of distinct terms after the snapshot.
        runs: usize,
    },
    /// The hard state's term is lower than a term in the log or snapshot, so the hard state was
    /// lost or is outdated.
    TermRegression {
        /// The term in the hard state.
        hard_state: Term,
        /// The highest term in the log or snapshot.
        log: Term,
    },
    /// The state machine has applied entries beyond the end of the log.
    AppliedBeyondLog {
        /// The state machine's applied index.
        applied: LogIndex,
        /// The last index of the log.
        last: LogIndex,
    },
    /// The log is not empty, but there is no configuration in a snapshot, in `Boot::configuration`
    /// or in `Boot::marks`. The driver has omitted one of them.
    NoConfiguration,
    /// The term, a log index or the stored duration of the node's promise not to elect another
    /// leader is too large for the node to continue.
    NumberRange,
}

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Options(error) => write!(f, "the options are invalid: {error}"),
            Self::NoIncarnation => {
                f.write_str("the hard state has incarnation 0; incarnations start at 1")
            }
            Self::VoteWithoutTerm => {
                f.write_str("the hard state is corrupt: it holds a vote in term 0")
            }
            Self::MissingPrefix { first } => write!(
                f,
                "the log starts at index {first}, but no snapshot covers the earlier entries; \
                 pass the newest snapshot"
            ),
            Self::SnapshotMismatch { snapshot } => write!(
                f,
                "the log does not continue the snapshot at {snapshot}; select the snapshot with \
                 `choose_snapshot`"
            ),
            Self::WrongMachine { found } => write!(
                f,
                "the snapshot has machine_id {found}, which differs from `Options::machine_id`"
            ),
            Self::SnapshotMeta { snapshot } => write!(
                f,
                "the metadata of the snapshot at {snapshot} is incomplete or inconsistent; \
                 store it with its digest and size"
            ),
            Self::Mark { index } => write!(
                f,
                "the entry at index {index} in `Boot::marks` is out of order, outside the log \
                 or not a valid log marker"
            ),
            Self::MarkLeftOut { index } => write!(
                f,
                "the log marker at index {index} is missing; pass the whole log to \
                 `Boot::from_log`"
            ),
            Self::AppliedBelowSnapshot { applied } => write!(
                f,
                "the state machine has applied index {applied}, which is before the snapshot; \
                 load the snapshot first"
            ),
            Self::TermRuns { run } => write!(
                f,
                "element {run} of `Boot::terms` does not fit the log; terms and indexes must \
                 ascend from its first index to its last"
            ),
            Self::TooManyTerms { runs } => write!(
                f,
                "the log holds {runs} terms, more than term_runs_max allows; raise the limit"
            ),
            Self::TermRegression { hard_state, log } => write!(
                f,
                "the hard state is in term {hard_state}, but the log reaches term {log}; pass \
                 the newest hard state"
            ),
            Self::AppliedBeyondLog { applied, last } => write!(
                f,
                "the state machine has applied index {applied}, but the log ends at {last}; \
                 rebuild it from the newest snapshot"
            ),
            Self::NoConfiguration => f.write_str(
                "the disk has a log or applied entries but no configuration; pass the snapshot \
                 or `Boot::configuration`",
            ),
            Self::NumberRange => f.write_str(
                "the stored term, index or vote promise is out of range; the disk may be \
                 corrupt",
            ),
        }
    }
}

impl core::error::Error for BootError {}

/// Returns whether the disk has lost acknowledged entries: the log ends below the disk watermark, or
/// has a different term there. Compacted entries do not count as lost.
pub(crate) fn has_lost_entries(boot: &Boot) -> bool {
    let mark = boot.hard_state.mark;
    mark.index > boot.last || term_at(boot, mark.index).is_some_and(|term| term != mark.term)
}

/// Returns the term at `index`, which must not be beyond the log, if the boot state contains it.
fn term_at(boot: &Boot, index: LogIndex) -> Option<Term> {
    match &boot.snapshot {
        Some(meta) if meta.index() == index => Some(meta.position.term),
        None if index == LogIndex::ZERO => Some(Term::ZERO),
        _ => boot.terms.iter().rev().find(|run| run.first <= index).map(|run| run.term),
    }
}

/// Returns whether the log or snapshot contains `position`.
fn contains_position(boot: &Boot, position: LogPosition) -> bool {
    position.index <= boot.last && term_at(boot, position.index) == Some(position.term)
}

/// Returns the highest index that the applied index, the snapshot or the hard state shows to be
/// committed.
pub(crate) fn committed(boot: &Boot) -> LogIndex {
    let snapshot = boot.snapshot.as_ref().map_or(LogIndex::ZERO, |meta| meta.index());
    let recorded = boot.hard_state.committed;
    let recorded = if contains_position(boot, recorded) { recorded.index } else { LogIndex::ZERO };
    boot.applied.max(snapshot).max(recorded)
}

/// Returns the number of terms in the log that lie entirely within the snapshot.
fn runs_below_snapshot(boot: &Boot) -> usize {
    let Some(meta) = &boot.snapshot else { return 0 };
    if boot.last == meta.index() {
        return boot.terms.len();
    }

    let begun = boot.terms.partition_point(|run| run.first <= meta.index().next());
    begun.saturating_sub(1)
}

/// Treats the log as starting after the snapshot if it has more than `term_runs_max` terms. Storage
/// may keep any number of terms below the snapshot, and the node does not need them.
pub(crate) fn forget_old_terms(options: &Options, boot: &mut Boot) {
    if boot.terms.len() <= options.term_runs_max as usize {
        return;
    }

    let below = runs_below_snapshot(boot);
    let Some(meta) = &boot.snapshot else { return };
    let first = meta.index().next();
    boot.0.first = first;
    boot.0.terms.drain(..below);
    if let Some(run) = boot.0.terms.first_mut() {
        run.first = first;
    }
}

/// Validates the options and the boot state.
pub(crate) fn check_boot(options: &Options, boot: &Boot) -> Result<(), BootError> {
    options.validate().map_err(BootError::Options)?;

    let hard = &boot.hard_state;
    if hard.incarnation == Incarnation::NONE {
        return Err(BootError::NoIncarnation);
    }
    let numbers = [hard.term.0, boot.last.0, hard.promise_ns, hard.mark.index.0];
    if numbers.iter().any(|number| *number > NUMBER_MAX) {
        return Err(BootError::NumberRange);
    }
    if hard.vote.is_some() && hard.term == Term::ZERO {
        return Err(BootError::VoteWithoutTerm);
    }

    let snapshot = boot.snapshot.as_ref().map_or(LogPosition::ZERO, |meta| meta.position);
    if boot.first == LogIndex::ZERO || boot.first > snapshot.index.next() {
        return Err(BootError::MissingPrefix { first: boot.first });
    }
    check_terms(boot)?;
    check_snapshot(options, boot)?;
    check_marks(boot)?;

    let runs = boot.terms.len().saturating_sub(runs_below_snapshot(boot));
    if runs > options.room_for_terms() {
        return Err(BootError::TooManyTerms { runs });
    }
    let log = boot.terms.last().map_or(snapshot.term, |run| run.term.max(snapshot.term));
    if hard.term < log {
        return Err(BootError::TermRegression { hard_state: hard.term, log });
    }
    if boot.applied > boot.last {
        return Err(BootError::AppliedBeyondLog { applied: boot.applied, last: boot.last });
    }

    // A node without a configuration never accepts entries, so it cannot have a log.
    let has_configuration_entry =
        boot.marks.iter().any(|(_, entry)| entry.kind == EntryKind::CONFIGURATION);
    let blank =
        boot.snapshot.is_none() && boot.configuration.is_blank() && !has_configuration_entry;
    if blank && boot.last > LogIndex::ZERO {
        return Err(BootError::NoConfiguration);
    }
    Ok(())
}

/// Checks that the snapshot metadata is valid and that the log connects to it.
fn check_snapshot(options: &Options, boot: &Boot) -> Result<(), BootError> {
    let Some(meta) = &boot.snapshot else { return Ok(()) };
    if meta.machine_id != options.machine_id {
        return Err(BootError::WrongMachine { found: meta.machine_id });
    }

    let snapshot = meta.position;
    if meta.configuration.is_blank()
        || meta.configuration_index > snapshot.index
        || !meta.settings.hold()
        || meta.size_bytes == SnapshotMeta::SIZE_UNKNOWN
    {
        return Err(BootError::SnapshotMeta { snapshot });
    }

    let run_at_snapshot = boot.terms.iter().rev().find(|run| run.first <= snapshot.index);
    let differs = run_at_snapshot.is_some_and(|run| run.term != snapshot.term);
    if boot.last < snapshot.index || differs || (snapshot.index.0 == 0) != (snapshot.term.0 == 0) {
        return Err(BootError::SnapshotMismatch { snapshot });
    }
    Ok(())
}

/// Checks that the configuration, settings and skip entries passed at boot are ordered, decodable
/// and within the log, and that none listed in the hard state is missing. Only skip entries may be
/// covered by the snapshot.
fn check_marks(boot: &Boot) -> Result<(), BootError> {
    let covered = boot.snapshot.as_ref().map_or(LogIndex::ZERO, |meta| meta.index());
    let mut before = LogIndex::ZERO;
    for (position, entry) in &boot.marks {
        let index = position.index;
        let run = boot.terms.iter().rev().find(|run| run.first <= index);
        let is_in_place = index > before
            && (index > covered || entry.kind == EntryKind::SKIP)
            && index <= boot.last
            && run.is_some_and(|run| run.term == position.term)
            && entry.kind.is_mark();
        let readable = match entry.kind {
            EntryKind::CONFIGURATION => Configuration::decode(entry.payload.clone())
                .is_ok_and(|configuration| !configuration.is_blank()),
            EntryKind::SETTINGS => Settings::of_entry(&entry.payload).is_some(),
            EntryKind::SKIP => decode_skip(entry.payload.clone()).is_some(),
            _ => true,
        };
        if !is_in_place || !readable {
            return Err(BootError::Mark { index });
        }
        before = index;
    }

    // A log that contains the newest configuration, settings or skip entry listed in the hard state
    // also contains the earlier ones.
    let HardState { marker: newest, markers, .. } = &boot.hard_state;
    let given = |index| boot.marks.binary_search_by_key(&index, |(at, _)| at.index).is_ok();
    let is_omitted =
        |index: &LogIndex| *index > covered && *index <= newest.index && !given(*index);
    match markers.iter().chain([&newest.index]).copied().find(is_omitted) {
        Some(index) if contains_position(boot, *newest) => Err(BootError::MarkLeftOut { index }),
        _ => Ok(()),
    }
}

/// Checks that `Boot::terms` describes exactly the log from `first` to `last`.
fn check_terms(boot: &Boot) -> Result<(), BootError> {
    let mut before: Option<(LogIndex, Term)> = None;
    for (at, run) in boot.terms.iter().enumerate() {
        let fits = match before {
            None => run.first == boot.first && run.term > Term::ZERO,
            Some((first, term)) => run.first > first && run.term > term,
        };
        if !fits || run.first > boot.last {
            return Err(BootError::TermRuns { run: at });
        }
        before = Some((run.first, run.term));
    }

    let empty = boot.last < boot.first;
    if empty != boot.terms.is_empty() {
        return Err(BootError::TermRuns { run: boot.terms.len() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::{Entry, TermRun},
        storage::HardState,
        types::{BootId, ClusterId, GroupId, NodeId},
    };

    // The tests of impossible states guard against the bugs in braft #119 and #132.

    /// Returns a valid state with entries 1 and 2 in term 1, and entries 3 to 5 in term 4.
    fn boot() -> Boot {
        boot_of(None, [1, 1, 4, 4, 4])
    }

    /// Returns the state of a disk in term 4, whose entries have the given `terms`.
    fn boot_of(snapshot: Option<SnapshotMeta>, terms: impl IntoIterator<Item = u64>) -> Boot {
        let mut hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        hard.term = Term(4);
        hard.vote = Some(NodeId(2));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let log = terms.into_iter().zip(1..).map(|(term, n)| (position(term, n), Entry::default()));
        Boot::from_log(BootId(1), 7, hard, voters, snapshot, log)
    }

    /// Validates the state of [`boot`] after `change`.
    fn check_changed(change: fn(&mut Boot)) -> Result<(), BootError> {
        let mut boot = boot();
        change(&mut boot);
        check_boot(&Options::default(), &boot)
    }

    #[test]
    fn a_consistent_state_is_accepted() {
        assert_eq!(check_boot(&Options::default(), &boot()), Ok(()));
        assert_eq!(check_boot(&Options::default(), &with_snapshot()), Ok(()));
    }

    #[test]
    fn incarnation_zero_is_rejected() {
        let result = check_changed(|boot| boot.hard_state.incarnation = Incarnation::NONE);
        assert_eq!(result, Err(BootError::NoIncarnation));
    }

    #[test]
    fn a_vote_in_term_zero_is_rejected() {
        let result = check_changed(|boot| {
            boot.hard_state.term = Term::ZERO;
            boot.terms.clear();
            boot.last = LogIndex::ZERO;
        });
        assert_eq!(result, Err(BootError::VoteWithoutTerm));
    }

    #[test]
    fn a_log_without_a_snapshot_must_start_at_index_one() {
        let result = check_changed(|boot| boot.first = LogIndex(2));
        assert_eq!(result, Err(BootError::MissingPrefix { first: LogIndex(2) }));
    }

    #[test]
    fn the_terms_must_describe_the_whole_log() {
        let invalid = |run| Err(BootError::TermRuns { run });

        assert_eq!(check_changed(|boot| boot.terms.clear()), invalid(0));
        assert_eq!(check_changed(|boot| boot.last = LogIndex::ZERO), invalid(0));
        assert_eq!(check_changed(|boot| boot.last = LogIndex(2)), invalid(1));
        assert_eq!(check_changed(|boot| boot.terms[1].term = Term(1)), invalid(1));
        assert_eq!(check_changed(|boot| boot.terms[0].first = LogIndex(2)), invalid(0));
    }

    #[test]
    fn a_hard_state_older_than_the_log_is_rejected() {
        let regression = Err(BootError::TermRegression { hard_state: Term(3), log: Term(4) });

        assert_eq!(check_changed(|boot| boot.hard_state.term = Term(3)), regression);
        assert_eq!(check_with_snapshot(|boot| boot.hard_state.term = Term(3)), regression);
    }

    #[test]
    fn an_applied_index_beyond_the_log_is_rejected() {
        assert_eq!(
            check_changed(|boot| boot.applied = LogIndex(6)),
            Err(BootError::AppliedBeyondLog { applied: LogIndex(6), last: LogIndex(5) })
        );
    }

    #[test]
    fn a_log_without_a_configuration_is_rejected() {
        let result = check_changed(|boot| boot.configuration = Configuration::default());
        assert_eq!(result, Err(BootError::NoConfiguration));
    }

    #[test]
    fn numbers_that_could_overflow_are_rejected() {
        let out_of_range = Err(BootError::NumberRange);

        assert_eq!(check_changed(|boot| boot.hard_state.term = Term(u64::MAX)), out_of_range);
        assert_eq!(check_changed(|boot| boot.hard_state.promise_ns = u64::MAX), out_of_range);
    }

    #[test]
    fn a_log_may_have_1024_terms_even_if_the_option_is_lower() {
        let options = Options { term_runs_max: 1, ..Options::default() };
        let of_terms = |runs: u64| {
            let mut boot = boot_of(None, 1..=runs);
            boot.hard_state.term = Term(runs);
            check_boot(&options, &boot)
        };

        assert_eq!(of_terms(1_024), Ok(()));
        assert_eq!(of_terms(1_025), Err(BootError::TooManyTerms { runs: 1_025 }));
    }

    #[test]
    fn invalid_options_are_rejected() {
        let options = Options { reads_max: 0, ..Options::default() };
        assert!(matches!(check_boot(&options, &boot()), Err(BootError::Options(_))));
    }

    /// Returns the state of [`boot`] with a snapshot at term 4, index 3, and a log that overlaps
    /// it.
    fn with_snapshot() -> Boot {
        let mut meta = SnapshotMeta::empty(
            position(4, 3),
            boot().configuration.clone(),
            Options::default().settings(),
            0,
        );
        meta.configuration_index = LogIndex(2);
        boot_of(Some(meta), [1, 1, 4, 4, 4])
    }

    /// Validates the state of [`with_snapshot`] after `change`.
    fn check_with_snapshot(change: fn(&mut Boot)) -> Result<(), BootError> {
        let mut boot = with_snapshot();
        change(&mut boot);
        check_boot(&Options::default(), &boot)
    }

    fn meta(boot: &mut Boot) -> &mut SnapshotMeta {
        boot.snapshot.as_mut().unwrap()
    }

    fn position(term: u64, index: u64) -> LogPosition {
        LogPosition::new(Term(term), LogIndex(index))
    }

    /// Returns the state of [`with_snapshot`] without the entries before `first`.
    fn compacted(first: u64) -> Boot {
        let mut boot = with_snapshot();
        boot.first = LogIndex(first);
        boot.terms = alloc::vec![TermRun { first: LogIndex(first), term: Term(4) }];
        boot
    }

    #[test]
    fn the_log_starts_at_most_one_index_after_the_snapshot() {
        let check = |first| check_boot(&Options::default(), &compacted(first));

        assert_eq!(check(3), Ok(()));
        assert_eq!(check(4), Ok(()));
        assert_eq!(check(5), Err(BootError::MissingPrefix { first: LogIndex(5) }));
    }

    #[test]
    fn a_log_that_ends_before_the_snapshot_is_rejected() {
        let result = check_with_snapshot(|boot| boot.last = LogIndex(2));
        assert_eq!(result, Err(BootError::TermRuns { run: 1 }));

        let result = check_with_snapshot(|boot| {
            boot.last = LogIndex(2);
            boot.terms.truncate(1);
        });
        assert_eq!(result, Err(BootError::SnapshotMismatch { snapshot: position(4, 3) }));
    }

    #[test]
    fn a_log_with_another_term_at_the_snapshot_is_rejected() {
        let result = check_with_snapshot(|boot| boot.terms[1].term = Term(3));
        assert_eq!(result, Err(BootError::SnapshotMismatch { snapshot: position(4, 3) }));
    }

    /// A crash between publishing and installing a snapshot leaves this state.
    #[test]
    fn the_state_machine_may_be_behind_the_snapshot() {
        assert_eq!(check_with_snapshot(|boot| boot.applied = LogIndex(2)), Ok(()));
    }

    #[test]
    fn a_snapshot_of_another_state_machine_is_rejected() {
        let result = check_with_snapshot(|boot| meta(boot).machine_id = 6);
        assert_eq!(result, Err(BootError::WrongMachine { found: 6 }));
    }

    #[test]
    fn inconsistent_snapshot_metadata_is_rejected() {
        let result = check_with_snapshot(|boot| meta(boot).position.index = LogIndex::ZERO);
        assert_eq!(result, Err(BootError::SnapshotMeta { snapshot: position(4, 0) }));

        let check = check_with_snapshot;
        let invalid = Err(BootError::SnapshotMeta { snapshot: position(4, 3) });
        assert_eq!(check(|boot| meta(boot).configuration = Configuration::default()), invalid);
        assert_eq!(check(|boot| meta(boot).configuration_index = LogIndex(4)), invalid);
        assert_eq!(check(|boot| meta(boot).settings.heartbeat_ns = 0), invalid);
        // Metadata straight from `TakeSnapshot` has no real size, so it could not be sent to a
        // follower correctly.
        assert_eq!(check(|boot| meta(boot).size_bytes = SnapshotMeta::SIZE_UNKNOWN), invalid);
    }

    fn is_lost(mut boot: Boot, watermark: LogPosition) -> bool {
        boot.hard_state.mark = watermark;
        has_lost_entries(&boot)
    }

    #[test]
    fn entries_are_lost_if_the_log_contradicts_the_watermark() {
        for watermark in [position(0, 0), position(1, 2), position(4, 3), position(4, 5)] {
            assert!(!is_lost(with_snapshot(), watermark), "{watermark}");
        }
        for watermark in [position(4, 6), position(3, 5), position(2, 3), position(2, 2)] {
            assert!(is_lost(with_snapshot(), watermark), "{watermark}");
        }
    }

    #[test]
    fn compacted_entries_cannot_contradict_the_watermark() {
        assert!(!is_lost(compacted(4), position(2, 2)));
        assert!(is_lost(compacted(4), position(2, 3)), "the snapshot contradicts the watermark");
    }

    #[test]
    fn markers_must_be_ordered_above_the_snapshot_and_match_their_terms() {
        let mark = |term, index| {
            let payload = boot().configuration.encode();
            let entry = Entry { kind: EntryKind::CONFIGURATION, payload, ..Entry::default() };
            (position(term, index), entry)
        };
        let validate = |marks: &[(u64, u64)]| {
            let mut boot = with_snapshot();
            boot.marks = marks.iter().map(|(term, index)| mark(*term, *index)).collect();
            check_boot(&Options::default(), &boot)
        };

        assert_eq!(validate(&[(4, 4), (4, 5)]), Ok(()));
        for (marks, index) in [
            (&[(4, 3)][..], 3),
            (&[(4, 5), (4, 4)], 4),
            (&[(4, 4), (4, 4)], 4),
            (&[(4, 6)], 6),
            (&[(3, 4)], 4),
        ] {
            assert_eq!(
                validate(marks),
                Err(BootError::Mark { index: LogIndex(index) }),
                "{marks:?}"
            );
        }
    }
}
