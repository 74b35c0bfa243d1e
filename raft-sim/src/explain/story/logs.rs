//! Reconstructs the terms in a node's log from a trace.
//!
//! The evidence of a trace has every change of a log. The oldest traces record only the last position,
//! so the terms of their other entries may be unknown, and are then left out of explanations.

use std::sync::Arc;

use super::words;
use crate::explain::evidence::Terms;

/// Consecutive entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    term: u64,
    /// The index of the last entry.
    last: u64,
}

/// The terms of the entries of a log, from index 1 on. A term that the trace does not show is 0.
///
/// The state of a node is copied and compared for each event, so the cost of that does not depend on the
/// number of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log(Arc<Vec<Run>>);

impl Log {
    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.end() as usize
    }

    /// Returns whether the log has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the term of each entry.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        self.runs().flat_map(|(term, count)| core::iter::repeat_n(term, count as usize))
    }

    /// Returns the terms in order, each with its number of entries.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs_between(1, u64::MAX)
    }

    /// Returns the last `count` of the [`runs`](Self::runs), after one of an unknown term for all others.
    pub(crate) fn last_runs(&self, count: usize) -> impl Iterator<Item = (u64, u64)> {
        let hidden = self.0.iter().nth_back(count).map(|run| run.last);
        let shown = self.runs_between(hidden.unwrap_or(0) + 1, u64::MAX);
        hidden.map(|count| (UNKNOWN_TERM, count)).into_iter().chain(shown)
    }

    fn runs_between(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, u64)> {
        let mut next = first.max(1);
        self.0[self.run_of(next)..].iter().map_while(move |run| {
            let count = run.last.min(last).checked_sub(next)? + 1;
            next += count;
            Some((run.term, count))
        })
    }

    fn end(&self) -> u64 {
        self.0.last().map_or(0, |run| run.last)
    }

    /// Returns the position of the run that has the entry at `index`, or the number of runs.
    fn run_of(&self, index: u64) -> usize {
        self.0.partition_point(|run| run.last < index)
    }

    fn push(&mut self, term: u64, count: u64) {
        let last = self.end().saturating_add(count).min(LENGTH_MAX as u64);
        if last == self.end() {
            return;
        }

        let runs = Arc::make_mut(&mut self.0);
        match runs.last_mut() {
            Some(run) if run.term == term => run.last = last,
            _ => runs.push(Run { term, last }),
        }
    }

    /// Makes the log end at index `last`. New entries have an unknown term.
    fn resize(&mut self, last: u64) {
        if let Some(missing) = last.checked_sub(self.end()) {
            return self.push(UNKNOWN_TERM, missing);
        }

        let kept = if last == 0 { 0 } else { self.run_of(last) + 1 };
        let runs = Arc::make_mut(&mut self.0);
        runs.truncate(kept);
        if let Some(run) = runs.last_mut() {
            run.last = last;
        }
    }

    /// Appends the entries that `other` has after the end of this log, up to the index `last`.
    pub(super) fn extend_from(&mut self, other: &Self, last: u64) {
        for (term, count) in other.runs_between(self.end() + 1, last) {
            self.push(term, count);
        }
    }
}

impl FromIterator<u64> for Log {
    fn from_iter<I: IntoIterator<Item = u64>>(terms: I) -> Self {
        let mut log = Self::default();
        terms.into_iter().for_each(|term| log.push(term, 1));
        log
    }
}

/// Stands in for a term that the trace does not show. It is lower than the term of any entry.
const UNKNOWN_TERM: u64 = 0;

/// The maximum length of a log that a trace can build up. The trace may come from a file.
const LENGTH_MAX: usize = 1 << 24;

/// Replaces `log` from index `from` on with entries of the given `terms`.
pub(super) fn replace(log: &mut Log, from: u64, terms: &Terms) {
    log.resize(from.saturating_sub(1));
    for (term, count) in terms {
        log.push(*term, *count);
    }
}

/// Makes `log` start with the entries that a snapshot covers. The later entries stay only if `log`
/// has the snapshot's last entry.
pub(super) fn rebase(log: &mut Log, covered: &Terms) {
    let mut base = Log::default();
    replace(&mut base, 1, covered);

    let (last_term, last) = last_position(&base);
    if term_at(log, last) == last_term {
        base.extend_from(log, u64::MAX);
    }
    *log = base;
}

/// Returns the term of the entry at `index`, or [`UNKNOWN_TERM`] if there is no such entry.
pub(super) fn term_at(log: &Log, index: u64) -> u64 {
    log.0.get(log.run_of(index)).filter(|_| index > 0).map_or(UNKNOWN_TERM, |run| run.term)
}

/// Returns the term and index of the last entry.
pub(super) fn last_position(log: &Log) -> (u64, u64) {
    log.0.last().map_or((UNKNOWN_TERM, 0), |run| (run.term, run.last))
}

/// Returns whether two terms are equal or either is unknown.
const fn may_be_equal(a: u64, b: u64) -> bool {
    a == b || a == UNKNOWN_TERM || b == UNKNOWN_TERM
}

/// Returns the length of the common prefix of two logs, treating unknown terms as matching.
pub(super) fn common_prefix_len(a: &Log, b: &Log) -> usize {
    if Arc::ptr_eq(&a.0, &b.0) {
        return a.len();
    }

    let (mut left, mut right) = (a.0.as_slice(), b.0.as_slice());
    let mut common = 0;
    while let ([a, after_a @ ..], [b, after_b @ ..]) = (left, right)
        && may_be_equal(a.term, b.term)
    {
        common = a.last.min(b.last);
        if a.last == common {
            left = after_a;
        }
        if b.last == common {
            right = after_b;
        }
    }
    common as usize
}

/// Makes `log` end with an entry of this term and index, which is all that a trace reveals. The entries
/// up to `committed` cannot have been replaced.
pub(super) fn end_at(log: &mut Log, committed: u64, (term, last): (u64, u64)) {
    let (old_term, old_last) = last_position(log);
    if term == old_term && last > old_last {
        return log.push(term, last - old_last);
    }
    if term_at(log, last) != term {
        let before = last.saturating_sub(1);
        log.resize(committed.min(before));
        log.resize(before);
        log.push(term, last - before);
    }
    log.resize(last);
}

/// Describes entries `first` to `last` with their terms, for example `entries 3 to 5 of term 2`.
pub(super) fn describe(log: &Log, first: u64, last: u64) -> String {
    let mut terms = Vec::new();
    let mut runs = Vec::new();
    let mut begin = first;
    for (term, count) in log.runs_between(first, last) {
        terms.push(term);
        runs.push(format!("{} of term {term}", words::entries(begin, begin + count - 1)));
        begin += count;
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

    #[test]
    fn terms_that_the_trace_omits_stay_unknown() {
        let ending = |log: &[u64], end: (u64, u64)| {
            let mut log = log.iter().copied().collect();
            end_at(&mut log, 1, end);
            log.iter().collect::<Vec<_>>()
        };

        assert_eq!(ending(&[1, 2], (2, 4)), [1, 2, 2, 2]);
        assert_eq!(ending(&[1, 2, 2], (2, 2)), [1, 2]);
        assert_eq!(ending(&[1], (3, 4)), [1, 0, 0, 3]);
        assert_eq!(ending(&[1, 2], (3, 3)), [1, 0, 3]);
        assert_eq!(common_prefix_len(&Log::from_iter([1, 0, 3]), &Log::from_iter([1, 2, 3, 4])), 3);
    }

    #[test]
    fn a_log_is_cut_and_compared_within_a_term() {
        let whole = Log::from_iter([1, 1, 2, 2, 2, 3]);
        let mut log = whole.clone();
        replace(&mut log, 4, &vec![(4, 2)]);
        assert_eq!(log, Log::from_iter([1, 1, 2, 4, 4]));
        assert_eq!(common_prefix_len(&log, &whole), 3);
        assert_eq!([0, 2, 3, 6].map(|index| term_at(&log, index)), [0, 1, 2, 0]);

        let mut committed = Log::from_iter([1]);
        committed.extend_from(&whole, 4);
        assert_eq!(committed, Log::from_iter([1, 1, 2, 2]));
        assert!(whole.last_runs(1).eq([(0, 5), (3, 1)]));
    }

    #[test]
    fn entries_are_described_with_their_terms() {
        let log = Log::from_iter([1, 2, 2, 3, 4, 0, 5]);
        assert_eq!(describe(&log, 2, 3), "entries 2 to 3 of term 2");
        assert_eq!(describe(&log, 1, 3), "entry 1 of term 1 and entries 2 to 3 of term 2");
        assert_eq!(describe(&log, 1, 5), "entries 1 to 5 of terms 1 to 4");
        assert_eq!(describe(&log, 5, 7), "entries 5 to 7");
    }
}
