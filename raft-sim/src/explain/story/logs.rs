//! Reconstructs the terms in a node's log from a trace.
//!
//! The evidence of a trace has every change of a log. Traces without evidence record only the last
//! position. A follower's new entries are then taken from the appends that it received, and a
//! leader's are from its own term. If neither source applies, the entry's term stays unknown and is
//! left out of explanations.

use std::collections::VecDeque;

use super::words;
use crate::explain::evidence::Terms;

/// The term of each entry, starting at index 1, or [`UNKNOWN_TERM`].
pub(super) type Log = [u64];

/// Stands in for a term that the trace does not show. It is lower than the term of any entry.
const UNKNOWN_TERM: u64 = 0;

/// The index of the first entry in a message, and the terms of its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entries {
    pub(super) first: u64,
    pub(super) terms: Vec<u64>,
}

impl Entries {
    /// Returns the zero-based offset of the first entry in a log.
    fn offset(&self) -> usize {
        usize::try_from(self.first - 1).unwrap_or(0)
    }
}

/// The entries of the messages recently delivered to a node, newest last. Several are kept because
/// some systems queue their inputs.
pub(super) type ReceivedEntries = VecDeque<Entries>;

/// The number of delivered messages remembered per node, enough to cover an input queue.
const RECEIVED_MAX: usize = 64;

/// Records delivered `entries`, evicting the oldest message if necessary.
pub(super) fn record_received(arrived: &mut ReceivedEntries, entries: Entries) {
    if arrived.len() == RECEIVED_MAX {
        arrived.pop_front();
    }
    arrived.push_back(entries);
}

/// Returns entries `first` to `last` of the sender's `log`.
pub(super) fn entries_between(log: &Log, first: u64, last: u64) -> Entries {
    let first = first.max(1);
    let offset = |index: u64| usize::try_from(index).unwrap_or(usize::MAX).min(log.len());
    Entries { first, terms: log.get(offset(first - 1)..offset(last)).unwrap_or_default().to_vec() }
}

/// The maximum length of a log that a trace can build up. The trace may come from a file.
const LENGTH_MAX: usize = 1 << 24;

/// Replaces `log` from index `from` on with entries of the given `terms`.
pub(super) fn replace(log: &mut Vec<u64>, from: u64, terms: &Terms) {
    let length = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    log.resize(length(from.saturating_sub(1)).min(LENGTH_MAX), UNKNOWN_TERM);
    for (term, count) in terms {
        log.resize(log.len().saturating_add(length(*count)).min(LENGTH_MAX), *term);
    }
}

/// Makes `log` start with the entries that a snapshot covers. The later entries stay only if `log`
/// has the snapshot's last entry.
pub(super) fn rebase(log: &mut Vec<u64>, covered: &Terms) {
    let mut base = Vec::new();
    replace(&mut base, 1, covered);

    let (last_term, last) = last_position(&base);
    if term_at(log, last) == last_term {
        base.extend(log.iter().skip(base.len()));
    }
    *log = base;
}

/// Returns the term of the entry at `index`, or [`UNKNOWN_TERM`] if there is no such entry.
pub(super) fn term_at(log: &Log, index: u64) -> u64 {
    let offset = usize::try_from(index).ok().and_then(|index| index.checked_sub(1));
    offset.and_then(|offset| log.get(offset)).copied().unwrap_or(UNKNOWN_TERM)
}

/// Returns the term and index of the last entry.
pub(super) fn last_position(log: &Log) -> (u64, u64) {
    (log.last().copied().unwrap_or(UNKNOWN_TERM), log.len() as u64)
}

/// Returns whether two terms are equal or either is unknown.
const fn may_be_equal(a: u64, b: u64) -> bool {
    a == b || a == UNKNOWN_TERM || b == UNKNOWN_TERM
}

/// Returns the length of the common prefix of two logs, treating unknown terms as matching.
pub(super) fn common_prefix_len(a: &Log, b: &Log) -> usize {
    a.iter().zip(b).take_while(|(a, b)| may_be_equal(**a, **b)).count()
}

/// Updates `log` to end at index `last` in `term`, inferring the terms of new entries where
/// possible.
pub(super) fn infer_up_to(
    log: &mut Vec<u64>,
    term: u64,
    last: u64,
    leads: bool,
    arrived: &ReceivedEntries,
) {
    let length = usize::try_from(last).unwrap_or(0).min(LENGTH_MAX);
    let has_end = |entries: &&Entries| {
        let at = length.checked_sub(entries.offset() + 1);
        at.and_then(|at| entries.terms.get(at)) == Some(&term)
    };

    // A follower has taken its new entries from the newest message that contains the last one.
    if !leads && let Some(entries) = arrived.iter().rev().find(has_end) {
        merge_received(log, entries, length);
    }

    // Only a leader's further entries have a known term.
    log.truncate(length);
    log.resize(length, if leads { term } else { UNKNOWN_TERM });
    if let Some(end) = log.last_mut() {
        *end = term;
    }

    // Terms never decrease along a log, so entries with a higher term than the last were replaced
    // by unknown ones.
    log.iter_mut().filter(|own| **own > term).for_each(|own| *own = UNKNOWN_TERM);
}

/// Copies received `entries` into the first `length` entries of `log`. As in Raft, an entry with
/// another term truncates the log.
fn merge_received(log: &mut Vec<u64>, entries: &Entries, length: usize) {
    let begin = entries.offset();
    if log.len() < begin {
        log.resize(begin, UNKNOWN_TERM);
    }

    for (at, &term) in (begin..length).zip(&entries.terms) {
        match log.get_mut(at) {
            // If only one of the terms is known, it is the higher one.
            Some(own) if may_be_equal(*own, term) => *own = term.max(*own),
            _ => {
                log.truncate(at);
                log.push(term);
            }
        }
    }
}

/// Describes entries `first` to `last` with their terms, for example `entries 3 to 5 of term 2`.
pub(super) fn describe(log: &Log, first: u64, last: u64) -> String {
    let Entries { terms, .. } = entries_between(log, first, last);
    let mut runs = Vec::new();
    let mut begin = first;
    for run in terms.chunk_by(|term, next| term == next) {
        let end = begin + run.len() as u64 - 1;
        runs.push(format!("{} of term {}", words::entries(begin, end), run[0]));
        begin = end + 1;
    }

    let low = terms.first().copied().unwrap_or(UNKNOWN_TERM);
    let high = terms.last().copied().unwrap_or(UNKNOWN_TERM);
    match runs.len() {
        _ if terms.contains(&UNKNOWN_TERM) || begin != last + 1 => words::entries(first, last),
        1..=2 => words::listed(&runs),
        _ => format!("{} of terms {low} to {high}", words::entries(first, last)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends_with(log: &[u64], end: (u64, u64), arrived: &[(u64, &[u64])]) -> Vec<u64> {
        let entries =
            |(first, terms): &(u64, &[u64])| Entries { first: *first, terms: terms.to_vec() };
        let arrived = arrived.iter().map(entries).collect();
        let (term, last) = end;

        let mut log = log.to_vec();
        infer_up_to(&mut log, term, last, false, &arrived);
        log
    }

    #[test]
    fn received_entries_replace_only_a_conflicting_suffix() {
        assert_eq!(ends_with(&[1, 1], (2, 4), &[(3, &[1, 2])]), [1, 1, 1, 2]);
        assert_eq!(ends_with(&[1, 1, 1], (2, 3), &[(2, &[1, 2])]), [1, 1, 2]);
        assert_eq!(ends_with(&[1, 1, 1, 1], (2, 2), &[(2, &[2])]), [1, 2]);
    }

    #[test]
    fn terms_that_the_trace_omits_stay_unknown() {
        assert_eq!(ends_with(&[1], (3, 4), &[]), [1, 0, 0, 3]);
        assert_eq!(ends_with(&[1, 5], (3, 3), &[]), [1, 0, 3]);
        assert_eq!(common_prefix_len(&[1, 0, 3], &[1, 2, 3, 4]), 3);
    }

    #[test]
    fn entries_are_described_with_their_terms() {
        let log = [1, 2, 2, 3, 4, 0, 5];
        assert_eq!(describe(&log, 2, 3), "entries 2 to 3 of term 2");
        assert_eq!(describe(&log, 1, 3), "entry 1 of term 1 and entries 2 to 3 of term 2");
        assert_eq!(describe(&log, 1, 5), "entries 1 to 5 of terms 1 to 4");
        assert_eq!(describe(&log, 5, 7), "entries 5 to 7");
    }
}
