//! Checks that a reopened store holds the result of a prefix of its writes that includes all synced
//! writes, and otherwise determines which guarantee was violated.

use raft_core::SnapshotMeta;

use super::{
    super::{Checked, Promise, Violation},
    Held,
    ledger::{Ledger, State},
};

impl Held {
    /// Returns whether the recovered log and snapshot match `state`, allowing for compaction. `own`
    /// lists the snapshots that were taken locally.
    fn has_log_of(&self, state: &State, own: &[SnapshotMeta]) -> bool {
        let covered = self.snapshot.as_ref().map(|meta| meta.position).unwrap_or_default();
        let known = match &self.snapshot {
            None => state.published.is_none(),
            Some(meta) => {
                let newer = state.published.as_ref().is_none_or(|it| it.index() <= meta.index());
                newer && (state.published.as_ref() == Some(meta) || own.contains(meta))
            }
        };
        let left = state.log.len().checked_sub(self.entries.len());
        let same = left.is_some_and(|left| state.log[left..] == self.entries[..]);
        let first = self.entries.first().map_or(state.last().index.next(), |(at, _)| at.index);
        known && same && first <= covered.index.next() && covered.index <= state.last().index
    }

    /// Summarises the recovered contents for a violation message.
    fn describe(&self) -> String {
        let (first, last) = (self.entries.first(), self.entries.last());
        let log = match (first, last) {
            (Some((first, _)), Some((last, _))) => format!("entries {first} to {last}"),
            _ => "no entries".to_owned(),
        };
        let snapshot =
            self.snapshot.as_ref().map(|meta| format!(", a snapshot at {}", meta.position));
        let (term, vote) = (self.hard_state.term, self.hard_state.vote);
        let vote = vote.map_or("no vote".to_owned(), |node| format!("a vote for {node}"));
        format!("the store holds {log}{}, term {term} and {vote}", snapshot.unwrap_or_default())
    }
}

/// Returns the index of the expected state in `ledger` that matches the recovered contents `held`.
/// Returns a violation if no state matches, or if a synced write is missing.
pub(super) fn recovered_state(held: &Held, ledger: &Ledger) -> Checked<usize> {
    let (states, synced) = (&ledger.states, ledger.synced);
    let has_log = |state: &State| held.has_log_of(state, &ledger.own);
    let newest = |which: &dyn Fn(&State) -> bool| states.iter().rposition(which);
    let is_whole = |state: &State| has_log(state) && state.hard == held.hard_state;
    let violation = |promise, what: String| {
        let summary = ledger.summary();
        Err(Violation::new(promise, format!("after {summary}, {}: {what}", held.describe())))
    };
    if let Some(found) = newest(&is_whole) {
        if found >= synced {
            return Ok(found);
        }
        let lost = format!("write {} was synced but is missing", found + 1);
        let (old, new) = (&states[found], &states[synced]);
        let only_hard = (&old.log, &old.published) == (&new.log, &new.published);
        let promise = if only_hard { Promise::NewestHardState } else { Promise::SyncedIsKept };
        return violation(promise, lost);
    }

    // No prefix of the writes produces these contents. Determine which guarantee was violated.
    let since = |entry| states.iter().position(|state| state.log.contains(entry));
    for entry in &held.entries {
        if since(entry).is_none() {
            return violation(
                Promise::AsWritten,
                format!("entry {} differs from every entry that was written", entry.0),
            );
        }
    }
    let Some(hard_since) = states.iter().position(|state| state.hard == held.hard_state) else {
        return violation(Promise::AsWritten, "this hard state was never written".to_owned());
    };
    let seen = held.entries.iter().filter_map(since).chain([synced, hard_since]).max();
    let now = &states[seen.unwrap_or(synced)];
    if let Some((at, _)) = held.entries.iter().find(|entry| !now.log.contains(entry)) {
        return violation(Promise::CutStaysCut, format!("entry {at} had been truncated"));
    }
    let mut pairs = held.entries.iter().zip(held.entries.iter().skip(1));
    if let Some(((before, _), (after, _))) =
        pairs.find(|((a, _), (b, _))| b.index != a.index.next())
    {
        return violation(
            Promise::WritesInOrder,
            format!("the log has a gap between entries {before} and {after}"),
        );
    }
    match (newest(&|state| state.hard == held.hard_state), states.iter().position(has_log)) {
        (Some(hard), Some(log)) if hard < log => violation(
            Promise::NewestHardState,
            format!("the log reflects write {log}, but the hard state reflects only write {hard}"),
        ),
        _ => violation(
            Promise::WritesInOrder,
            "a later write survived although an earlier write was lost".to_owned(),
        ),
    }
}
