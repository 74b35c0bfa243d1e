//! Checks that a reopened store holds the result of a prefix of its writes that includes all synced
//! writes, and otherwise determines which guarantee was violated.

use raft_core::SnapshotMeta;

use super::{
    super::{Checked, Promise, Violation},
    Held,
    ledger::{Ledger, State},
};

impl Held {
    /// Returns whether the recovered log and snapshot match `state`, allowing for compaction.
    fn has_log_of(&self, state: &State, local_snapshots: &[SnapshotMeta]) -> bool {
        let covered = self.snapshot.as_ref().map(|meta| meta.position).unwrap_or_default();
        let compacted = state.log.len().checked_sub(self.entries.len());
        let is_suffix =
            compacted.is_some_and(|compacted| state.log[compacted..] == self.entries[..]);

        let first = self.entries.first().map_or(state.last().index.next(), |(at, _)| at.index);
        self.has_snapshot_of(state, local_snapshots)
            && is_suffix
            && first <= covered.index.next()
            && covered.index <= state.last().index
    }

    /// Returns whether the recovered snapshot is the one that `state` has published, or a local
    /// snapshot that is at least as new.
    fn has_snapshot_of(&self, state: &State, local_snapshots: &[SnapshotMeta]) -> bool {
        let published = state.published.as_ref();
        let Some(meta) = &self.snapshot else { return published.is_none() };

        let is_recent = published.is_none_or(|published| published.index() <= meta.index());
        let is_known = published == Some(meta) || local_snapshots.contains(meta);
        is_recent && is_known
    }

    /// Summarises the recovered contents for a violation message.
    fn describe(&self) -> String {
        let log = match (self.entries.first(), self.entries.last()) {
            (Some((first, _)), Some((last, _))) => format!("entries {first} to {last}"),
            _ => "no entries".to_owned(),
        };
        let snapshot =
            self.snapshot.as_ref().map(|meta| format!(", a snapshot at {}", meta.position));
        let term = self.hard_state.term;
        let vote =
            self.hard_state.vote.map_or("no vote".to_owned(), |node| format!("a vote for {node}"));
        format!("the store holds {log}{}, term {term} and {vote}", snapshot.unwrap_or_default())
    }
}

/// Returns the index of the expected state in `ledger` that matches the recovered contents `held`.
/// Returns a violation if no state matches, or if a synced write is missing.
pub(super) fn recovered_state(held: &Held, ledger: &Ledger) -> Checked<usize> {
    let violation = |promise, problem: String| {
        let summary = ledger.summary();
        Err(Violation::new(promise, format!("after {summary}, {}: {problem}", held.describe())))
    };

    let matches = |state: &State| {
        held.has_log_of(state, &ledger.local_snapshots) && state.hard == held.hard_state
    };
    let Some(found) = ledger.states.iter().rposition(matches) else {
        let (promise, problem) = diagnose(held, ledger);
        return violation(promise, problem);
    };
    if found >= ledger.synced {
        return Ok(found);
    }

    let recovered = &ledger.states[found];
    let synced = &ledger.states[ledger.synced];
    let promise = if recovered.log == synced.log && recovered.published == synced.published {
        Promise::NewestHardState
    } else {
        Promise::SyncedIsKept
    };
    violation(promise, format!("write {} was synced but is missing", found + 1))
}

/// Returns the violated guarantee and a description, given that no prefix of the writes produces
/// the contents `held`.
fn diagnose(held: &Held, ledger: &Ledger) -> (Promise, String) {
    let states = &ledger.states;
    let written_by = |entry| states.iter().position(|state| state.log.contains(entry));
    let has_hard_state = |state: &State| state.hard == held.hard_state;

    for entry in &held.entries {
        if written_by(entry).is_none() {
            let (at, _) = entry;
            let problem = format!("entry {at} differs from every entry that was written");
            return (Promise::AsWritten, problem);
        }
    }
    let Some(hard_state_write) = states.iter().position(has_hard_state) else {
        return (Promise::AsWritten, "this hard state was never written".to_owned());
    };

    let entry_writes = held.entries.iter().filter_map(written_by);
    let newest_write = entry_writes.fold(ledger.synced.max(hard_state_write), usize::max);
    let expected_log = &states[newest_write].log;
    if let Some((at, _)) = held.entries.iter().find(|entry| !expected_log.contains(entry)) {
        return (Promise::CutStaysCut, format!("entry {at} had been truncated"));
    }

    for ((before, _), (after, _)) in held.entries.iter().zip(held.entries.iter().skip(1)) {
        if after.index != before.index.next() {
            let problem = format!("the log has a gap between entries {before} and {after}");
            return (Promise::WritesInOrder, problem);
        }
    }

    let has_log = |state: &State| held.has_log_of(state, &ledger.local_snapshots);
    match (states.iter().rposition(has_hard_state), states.iter().position(has_log)) {
        (Some(hard), Some(log)) if hard < log => (
            Promise::NewestHardState,
            format!("the log reflects write {log}, but the hard state reflects only write {hard}"),
        ),
        _ => (
            Promise::WritesInOrder,
            "a later write survived although an earlier write was lost".to_owned(),
        ),
    }
}
