//! A run-length encoded map from log index to term.
//!
//! Terms never decrease along a log (thesis §3.6.3), so a short sorted list of each term's first
//! index describes the whole log. That list is all that the consistency check (§3.5) and the
//! leader's backtracking after a conflict need.

use alloc::vec::Vec;

use crate::types::{LogIndex, LogPosition, Term};

/// The start of a range of log entries that have the same term. The range ends where the next one
/// starts, or at the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TermRun {
    /// The index of the first entry in the range.
    pub first: LogIndex,
    /// The term of all entries in the range.
    pub term: Term,
}

/// The first index of each term in the log, ascending in both term and index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TermIndex {
    /// The position before the first known entry: the compaction point, or 0/0. The terms of
    /// earlier entries are unknown.
    base: LogPosition,
    runs: Vec<TermRun>,
    last: LogIndex,
}

impl TermIndex {
    /// Creates the index of a log that follows `base` and consists of `runs` up to index `last`.
    /// The caller must have validated their order.
    pub(crate) const fn new(base: LogPosition, runs: Vec<TermRun>, last: LogIndex) -> Self {
        Self { base, runs, last }
    }

    /// Returns the position before the first known entry.
    pub(crate) const fn base(&self) -> LogPosition {
        self.base
    }

    pub(crate) const fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(crate) const fn last_index(&self) -> LogIndex {
        self.last
    }

    pub(crate) fn last(&self) -> LogPosition {
        self.runs.last().map_or(self.base, |run| LogPosition::new(run.term, self.last))
    }

    /// Returns the term of the entry at `index`, or `None` if `index` is beyond the end or below
    /// the base. Index 0 of an uncompacted log has term 0.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index > self.last || index < self.base.index {
            return None;
        }

        match self.runs.last() {
            // Most lookups are for the newest term.
            Some(run) if index >= run.first => Some(run.term),
            _ => Some(self.run_containing(index).map_or(self.base.term, |run| run.term)),
        }
    }

    /// Returns whether `term` is the last term of the log and `index` is not before the known start
    /// of that term.
    #[inline(always)]
    pub(crate) fn is_of_last_term(&self, term: Term, index: LogIndex) -> bool {
        match self.runs.last() {
            Some(run) => run.term == term && (index >= run.first || self.base.term == term),
            None => self.base.term == term,
        }
    }

    /// Makes `index` the new base and discards the terms before it. Does nothing if `index` is
    /// unknown or not above the base.
    pub(crate) fn compact_to(&mut self, index: LogIndex) {
        if index <= self.base.index {
            return;
        }
        let Some(term) = self.term_at(index) else { return };
        self.base = LogPosition::new(term, index);

        let compacted = self.runs.partition_point(|run| run.first <= index);
        // If the run that contains `index` continues after it, keep the remainder.
        let next = index.next();
        let run_end = self.runs.get(compacted).map_or(self.last, |run| run.first.prev());
        self.runs.drain(..compacted);
        if run_end >= next {
            self.runs.insert(0, TermRun { first: next, term });
        }
    }

    /// Discards all terms, leaving an empty log that continues after `base`.
    pub(crate) fn reset_to(&mut self, base: LogPosition) {
        self.runs.clear();
        self.base = base;
        self.last = base.index;
    }

    fn run_containing(&self, index: LogIndex) -> Option<&TermRun> {
        let after = self.runs.partition_point(|run| run.first <= index);
        self.runs.get(after.checked_sub(1)?)
    }

    /// Extends the log to index `last` with entries of `term`. The caller must keep terms and
    /// indexes ascending.
    pub(crate) fn extend(&mut self, term: Term, last: LogIndex) {
        debug_assert!(last > self.last, "extending the log raises its last index");
        if self.runs.last().is_none_or(|run| run.term != term) {
            self.runs.push(TermRun { first: self.last.next(), term });
        }
        self.last = last;
    }

    /// Removes the entry at `from` and all later entries.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        let keep = self.runs.partition_point(|run| run.first < from);
        self.runs.truncate(keep);
        self.last = self.last.min(from.prev());
        assert!(self.last >= self.base.index, "truncation keeps the compacted prefix");
    }

    /// Returns the highest position in this log with an index of at most `index` and a term of at
    /// most `term`, or 0/0 if none is known.
    ///
    /// If another log has `term` at `index`, the two logs cannot match between the returned
    /// position and `index`. This lets each rejected append skip at least one whole term.
    pub(crate) fn last_at_or_below(&self, index: LogIndex, term: Term) -> LogPosition {
        let index = index.min(self.last);
        let after = self.runs.partition_point(|run| run.first <= index && run.term <= term);
        let Some(run) = after.checked_sub(1).and_then(|at| self.runs.get(at)) else {
            let base = self.base;
            let fits = base.index <= index && base.term <= term;
            return if fits { base } else { LogPosition::ZERO };
        };

        let end = self.runs.get(after).map_or(self.last, |next| next.first.prev());
        LogPosition::new(run.term, index.min(end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index_of(terms: &[u64]) -> TermIndex {
        let mut out = TermIndex::default();
        for (term, at) in terms.iter().zip(1..) {
            out.extend(Term(*term), LogIndex(at));
        }
        out
    }

    #[test]
    fn agrees_with_a_plain_list() {
        let terms = [1, 1, 1, 2, 2, 5, 5, 5, 9];
        let index = index_of(&terms);
        assert_eq!(index.run_count(), 4);
        for i in 0..=terms.len() {
            let expected = i.checked_sub(1).map_or(0, |at| terms[at]);
            assert_eq!(index.term_at(LogIndex(i as u64)), Some(Term(expected)), "index {i}");
        }
        assert_eq!(index.term_at(LogIndex(10)), None);

        for i in 0..12_u64 {
            for t in 0..11_u64 {
                let expected = (1..=i.min(9))
                    .rev()
                    .find(|at| terms[*at as usize - 1] <= t)
                    .map_or(LogPosition::ZERO, |at| {
                        LogPosition::new(Term(terms[at as usize - 1]), LogIndex(at))
                    });
                assert_eq!(
                    index.last_at_or_below(LogIndex(i), Term(t)),
                    expected,
                    "index {i} term {t}"
                );
            }
        }
    }

    #[test]
    fn truncation_forgets_whole_runs() {
        for cut in 1..=10_u64 {
            let mut index = index_of(&[1, 1, 1, 2, 2, 5, 5, 5, 9]);
            index.truncate_from(LogIndex(cut));
            let kept = &[1, 1, 1, 2, 2, 5, 5, 5, 9][..(cut as usize - 1).min(9)];
            assert_eq!(index, index_of(kept), "cut at {cut}");
        }
    }

    #[test]
    fn a_compacted_index_knows_its_base_and_nothing_below() {
        let terms = [1, 1, 1, 2, 2, 5, 5, 5, 9];
        for cut in 1..=9_u64 {
            let mut index = index_of(&terms);
            index.compact_to(LogIndex(cut));
            for at in 0..=10_u64 {
                let expected = (at >= cut && at <= 9).then(|| Term(terms[at as usize - 1]));
                assert_eq!(index.term_at(LogIndex(at)), expected, "cut {cut} at {at}");
            }
            assert_eq!(index.last(), LogPosition::new(Term(9), LogIndex(9)));

            index.compact_to(LogIndex(cut));
            index.extend(Term(9), LogIndex(10));
            assert_eq!(index.term_at(LogIndex(10)), Some(Term(9)));
            assert_eq!(index.last_at_or_below(LogIndex(cut), Term(0)), LogPosition::ZERO);
            let base = LogPosition::new(Term(terms[cut as usize - 1]), LogIndex(cut));
            assert_eq!(index.last_at_or_below(LogIndex(cut), Term(9)), base);
        }

        let mut index = index_of(&terms);
        index.reset_to(LogPosition::new(Term(7), LogIndex(20)));
        assert_eq!(index.last(), LogPosition::new(Term(7), LogIndex(20)));
        assert_eq!(index.term_at(LogIndex(20)), Some(Term(7)));
        assert_eq!(index.term_at(LogIndex(9)), None);
        assert_eq!(index.run_count(), 0);
    }
}
