//! The node's in-memory view of its log (thesis §3.5, §5).
//!
//! It has two parts. The *term index* records the term of every entry, using a few words per term.
//! The *tail* caches the newest entries: all that are not yet durable, and as many durable ones as
//! the limits allow. The node fetches older entries from the driver with `ReadEntries`. Entries
//! below the *base* position have been compacted, and not even their terms are known.

pub(crate) mod committed;
pub(crate) mod entries;
pub(crate) mod entry;
pub(crate) mod skips;
pub(crate) mod stub;
pub(crate) mod tail;
pub(crate) mod terms;

use crate::{
    base::digest::digest_fields,
    types::{LogIndex, LogPosition, Term},
};
pub use entries::{Entries, NotContiguous};
pub(crate) use entry::Extent;
pub use entry::{Entry, EntryKind, EntryRef, Run};
pub use terms::TermRun;

use tail::Tail;
use terms::TermIndex;

/// The term index and cached entries of one node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    terms: TermIndex,
    tail: Tail,
}

impl Log {
    /// Creates the log of a booting node. The entries from `first` to `last` are on disk and have
    /// the given `terms`. `snapshot` is the position of the node's snapshot, or 0/0 if it has none.
    pub(crate) fn recovered(
        snapshot: LogPosition,
        first: LogIndex,
        mut terms: alloc::vec::Vec<TermRun>,
        last: LogIndex,
    ) -> Self {
        let base = if first == LogIndex(1) {
            LogPosition::ZERO
        } else if first == snapshot.index.next() {
            snapshot
        } else {
            // The log overlaps the snapshot. The term before its first entry is unknown, so that
            // entry can serve only as the base.
            let base = LogPosition::new(terms.first().map_or(Term::ZERO, |run| run.term), first);
            let term_continues = terms.get(1).map_or(last, |run| run.first.prev()) > first;
            if let Some(run) = terms.first_mut() {
                if term_continues {
                    run.first = first.next();
                } else {
                    terms.remove(0);
                }
            }
            base
        };

        Self { terms: TermIndex::new(base, terms, last), tail: Tail::starting_after(last) }
    }

    /// Returns the position before the first known entry: the compaction point, or 0/0 if the log
    /// was never compacted.
    pub(crate) const fn base(&self) -> LogPosition {
        self.terms.base()
    }

    pub(crate) fn last(&self) -> LogPosition {
        self.terms.last()
    }

    pub(crate) const fn last_index(&self) -> LogIndex {
        self.terms.last_index()
    }

    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.terms.term_at(index)
    }

    /// Returns whether `term` is the log's last term and `index` falls within that term. `index`
    /// may be beyond the end of the log.
    #[inline(always)]
    pub(crate) fn is_of_last_term(&self, term: Term, index: LogIndex) -> bool {
        self.terms.is_of_last_term(term, index)
    }

    /// Returns whether the log contains `position`. The base position counts as contained, which
    /// for an uncompacted log is 0/0.
    pub(crate) fn matches(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    pub(crate) const fn term_runs(&self) -> usize {
        self.terms.run_count()
    }

    pub(crate) fn last_at_or_below(&self, index: LogIndex, term: Term) -> LogPosition {
        self.terms.last_at_or_below(index, term)
    }

    pub(crate) const fn tail(&self) -> &Tail {
        &self.tail
    }

    /// Appends one entry of `term` to the open batch and returns its index. [`Log::seal`] later
    /// turns the batch into a run.
    #[inline(always)]
    pub(crate) fn append(&mut self, term: Term, entry: Entry) -> LogIndex {
        let last = self.last();
        let index = last.index.next();
        assert!(term >= last.term, "terms along a log never decrease (inv:log-matching)");

        self.terms.extend(term, index);
        self.tail.push_open(term, index, entry);
        index
    }

    /// Appends a run, which must start directly after the last entry.
    #[inline(always)]
    pub(crate) fn append_run(&mut self, run: Run, extent: Extent) {
        let last = self.last();
        let term = run.term();
        assert_eq!(extent.first, last.index.next(), "a log has no holes (inv:log-matching)");
        assert!(term >= last.term, "terms never decrease (inv:log-matching)");

        self.terms.extend(term, extent.last);
        self.tail.push_run(run, extent);
    }

    /// Freezes the individually appended entries into a shareable run.
    pub(crate) fn seal(&mut self) {
        self.tail.seal();
    }

    /// Removes the entry at `from` and all later entries.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        self.terms.truncate_from(from);
        self.tail.truncate_from(from);
    }

    /// Discards the entries up to `index`, which becomes the base. Only its term remains known.
    pub(crate) fn compact_to(&mut self, index: LogIndex) {
        assert!(index <= self.last_index(), "compaction stays within the log");
        self.terms.compact_to(index);
        self.tail.compact_to(index);
    }

    /// Discards all entries, leaving an empty log that continues after `base`.
    pub(crate) fn reset_to(&mut self, base: LogPosition) {
        self.terms.reset_to(base);
        self.tail = Tail::starting_after(base.index);
    }

    /// Evicts entries like [`Log::evict`], but only if that brings the tail within the limits.
    /// Returns whether the tail is now within them.
    #[inline(always)]
    pub(crate) fn evict_if_enough(
        &mut self,
        durable: LogIndex,
        entries_max: u64,
        bytes_max: u64,
    ) -> bool {
        self.tail.evict_if_enough(durable, entries_max, bytes_max)
    }

    /// Evicts the oldest durable entries from memory until the tail is within the limits.
    pub(crate) fn evict(&mut self, durable: LogIndex, entries_max: u64, bytes_max: u64) {
        self.tail.evict(durable, entries_max, bytes_max);
    }
}

digest_fields!(Log { terms: whole, tail });

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a recovered log with the positions 1/1, 1/2, 4/3 and 4/4, starting at index `first`,
    /// with a snapshot at `snapshot`.
    fn recovered(snapshot: LogPosition, first: u64) -> Log {
        let run = |first, term| TermRun { first: LogIndex(first), term: Term(term) };
        let terms = match first {
            1 => alloc::vec![run(1, 1), run(3, 4)],
            2 => alloc::vec![run(2, 1), run(3, 4)],
            _ => alloc::vec![run(first, 4)],
        };
        Log::recovered(snapshot, LogIndex(first), terms, LogIndex(4))
    }

    #[test]
    fn a_recovered_log_is_based_on_its_earliest_known_position() {
        let at = |term, index| LogPosition::new(Term(term), LogIndex(index));
        for (snapshot, first, base) in [
            (at(0, 0), 1, at(0, 0)),
            (at(1, 2), 3, at(1, 2)),
            // The log overlaps the snapshot, so its first entry serves as the base.
            (at(4, 3), 2, at(1, 2)),
            (at(4, 3), 3, at(4, 3)),
            (at(4, 3), 1, at(0, 0)),
        ] {
            let log = recovered(snapshot, first);

            assert_eq!((log.base(), log.last()), (base, at(4, 4)), "{snapshot:?} {first}");
            for (index, term) in (1..).zip([1, 1, 4, 4]) {
                let known = (index >= base.index.0).then_some(Term(term));
                assert_eq!(log.term_at(LogIndex(index)), known, "{snapshot:?} {first}: {index}");
            }
        }
    }
}
