//! A view of the log that decides the outcome of requests whose entries were appended earlier.

use crate::{
    log::Log,
    types::{LogIndex, LogPosition, Term},
};

/// A log together with the position up to which it is committed.
#[derive(Clone, Copy)]
pub(crate) struct CommittedLog<'a> {
    log: &'a Log,
    last: LogPosition,
}

impl<'a> CommittedLog<'a> {
    /// Returns the view of `log` at the commit index `commit`.
    pub(crate) fn new(log: &'a Log, commit: LogIndex) -> Self {
        Self { log, last: LogPosition::new(log.term_at(commit).unwrap_or(Term::ZERO), commit) }
    }

    /// Returns the view of `log` given that `last` is committed. The log need not contain that
    /// position, for example if it is the position of a received snapshot.
    pub(crate) const fn ending_at(log: &'a Log, last: LogPosition) -> Self {
        Self { log, last }
    }

    /// Returns the position of the last committed entry.
    pub(crate) const fn last(&self) -> LogPosition {
        self.last
    }

    /// Returns whether the entry at `index` is committed.
    pub(crate) fn covers(&self, index: LogIndex) -> bool {
        index <= self.last.index
    }

    /// Returns the term of the entry at `index`, or `None` if the log does not reach that index.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Returns the index from which the entries that the leader of `term` appended at `first` and
    /// above can never be committed.
    pub(crate) fn lost_from(&self, term: Term, first: LogIndex) -> Option<LogIndex> {
        let committed = self.last;
        if committed.term <= term {
            return (committed.term < term && committed.index >= first).then_some(first);
        }

        // Terms never fall along a log, so no entry of `term` can follow one of a later term.
        let base = self.log.base();
        if !self.log.matches(committed) {
            return Some(committed.index);
        }
        if base.term > term {
            return Some(base.index);
        }

        let kept = self.log.last_at_or_below(committed.index, term);
        Some(if kept.term == term { kept.index.next() } else { first })
    }

    /// Whether the committed log rules out that the entry at `position` is ever committed.
    pub(crate) fn is_superseded(&self, position: LogPosition) -> bool {
        self.lost_from(position.term, position.index).is_some_and(|from| from <= position.index)
    }
}
