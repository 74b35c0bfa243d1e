//! The in-memory cache of the newest log entries.
//!
//! Proposals accumulate in an open batch. When outputs are built, the batch is sealed into a run
//! that the disk write, the append messages and the state machine share. When the cache exceeds its
//! limits, whole runs are evicted from the front once they are durable. Entries are never copied or
//! evicted individually.

use alloc::{collections::VecDeque, vec::Vec};

use super::{
    entries::Entries,
    entry::{Entry, Extent, Run},
};
use crate::{
    base::digest::{Digest, Digested},
    types::{LogIndex, LogPosition, Term},
};

/// The cached end of the log: contiguous sealed runs, followed by the open batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    runs: VecDeque<Run>,
    /// The entries that have been appended individually and not yet sealed into a run.
    open: Vec<Entry>,
    open_first: LogPosition,
    open_bytes: u64,
    /// The index before the first cached entry.
    before: LogIndex,
    last: LogIndex,
    run_bytes: u64,
}

/// The maximum number of entries to preallocate for a new batch.
const OPEN_GUESS_MAX: usize = 1_024;
/// The largest batch capacity, in entries, that is kept for reuse.
const OPEN_SPARE_MAX: usize = 4;
/// A sealed batch is shrunk if its unused capacity exceeds its length divided by this.
const SLACK_DIVISOR: usize = 16;
/// The number of newest runs that a lookup checks before it resorts to a binary search.
const RECENT_RUNS: usize = 4;

/// The oldest runs that must be evicted to meet the limits.
struct Excess {
    runs: usize,
    bytes: u64,
    /// The index of the last entry to evict.
    before: LogIndex,
    /// Whether evicting these runs is sufficient to meet the limits.
    enough: bool,
}

impl Tail {
    pub(crate) fn starting_after(last: LogIndex) -> Self {
        Self { before: last, last, ..Self::default() }
    }

    /// Returns the index of the oldest cached entry, or the last index plus one if the cache is
    /// empty.
    pub(crate) const fn first(&self) -> LogIndex {
        self.before.next()
    }

    /// Returns whether the open batch contains entries.
    pub(crate) const fn is_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) const fn entries(&self) -> u64 {
        self.last.since(self.before)
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.run_bytes.saturating_add(self.open_bytes)
    }

    #[inline(always)]
    pub(crate) fn push_open(&mut self, term: Term, index: LogIndex, entry: Entry) {
        if self.open.is_empty() || self.open_first.term != term {
            self.begin_open(LogPosition::new(term, index));
        }

        self.open_bytes = self.open_bytes.saturating_add(entry.len_bytes());
        // Construct the entry in place to avoid a copy.
        self.open.extend(core::iter::once_with(|| entry));
        self.last = index;
    }

    #[inline(never)]
    fn begin_open(&mut self, first: LogPosition) {
        if self.is_open() {
            self.seal();
        }

        self.open_first = first;
        if self.open.capacity() == 0 {
            // A batch is usually about as large as the previous one.
            let previous_len = self.runs.back().map_or(0, Run::len);
            self.open.reserve_exact(usize::try_from(previous_len).unwrap_or(0).min(OPEN_GUESS_MAX));
        }
    }

    #[inline]
    pub(crate) fn push_run(&mut self, run: Run, extent: Extent) {
        if self.is_open() {
            self.seal();
        }

        self.run_bytes = self.run_bytes.saturating_add(extent.bytes);
        self.last = extent.last;
        if self.runs.len() < self.runs.capacity() {
            // This push cannot reallocate, which lets the compiler keep the run in registers.
            self.runs.push_back(run);
        } else {
            self.push_growing(run);
        }
    }

    #[cold]
    fn push_growing(&mut self, run: Run) {
        self.runs.push_back(run);
    }

    /// Turns the open batch into a run.
    pub(crate) fn seal(&mut self) {
        if self.open.is_empty() {
            return;
        }

        let run = if self.open.len() == 1 {
            let entry = self.open.pop();
            // Keep a small buffer for the next batch, so that a proposal costs one allocation
            // instead of two.
            if self.open.capacity() > OPEN_SPARE_MAX {
                self.open = Vec::new();
            }
            entry.map(|entry| Run::one(self.open_first, entry))
        } else {
            let mut entries = core::mem::take(&mut self.open);
            if entries.capacity().saturating_sub(entries.len()) > entries.len() / SLACK_DIVISOR {
                // Sealed runs are long-lived, so release the unused capacity.
                entries.shrink_to_fit();
            }
            Run::seal(self.open_first.term, self.open_first.index, entries)
        };

        self.open_bytes = 0;
        if let Some(run) = run {
            self.run_bytes = self.run_bytes.saturating_add(run.len_bytes());
            self.runs.push_back(run);
        }
    }

    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        self.seal();

        while let Some(run) = self.runs.pop_back() {
            if run.last() < from {
                self.runs.push_back(run);
                break;
            }
            self.run_bytes = self.run_bytes.saturating_sub(run.len_bytes());
            if let Some(kept) = run.prefix(from.prev()) {
                self.run_bytes = self.run_bytes.saturating_add(kept.len_bytes());
                self.runs.push_back(kept);
                break;
            }
        }

        self.last = self.last.min(from.prev());
        self.before = self.before.min(self.last);
    }

    /// Returns whether the cache is within the given limits.
    pub(crate) const fn is_within(&self, entries_max: u64, bytes_max: u64) -> bool {
        self.entries() <= entries_max && self.bytes() <= bytes_max
    }

    /// Drops the runs that end at or below `index`, because they have been compacted.
    pub(crate) fn compact_to(&mut self, index: LogIndex) {
        while let Some(run) = self.runs.front().filter(|run| run.last() <= index) {
            self.run_bytes = self.run_bytes.saturating_sub(run.len_bytes());
            self.before = run.last();
            self.runs.pop_front();
        }
    }

    pub(crate) fn evict(&mut self, durable: LogIndex, entries_max: u64, bytes_max: u64) {
        let excess = self.excess(durable, entries_max, bytes_max);
        self.drop_oldest(&excess);
    }

    /// Evicts runs like [`Tail::evict`], but only if that brings the cache within the limits.
    /// Returns whether it is now within them.
    #[inline(always)]
    pub(crate) fn evict_if_enough(
        &mut self,
        durable: LogIndex,
        entries_max: u64,
        bytes_max: u64,
    ) -> bool {
        if self.is_within(entries_max, bytes_max) {
            return true;
        }

        // Fast path: in steady state, a full cache evicts one run for each run that it receives.
        if let Some(Extent { last, bytes, .. }) = self.runs.front().map(Run::extent)
            && last <= durable
            && self.last.since(last) <= entries_max
            && self.bytes().saturating_sub(bytes) <= bytes_max
        {
            self.runs.pop_front();
            self.run_bytes = self.run_bytes.saturating_sub(bytes);
            self.before = last;
            return true;
        }

        let excess = self.excess(durable, entries_max, bytes_max);
        if excess.enough {
            self.drop_oldest(&excess);
        }
        excess.enough
    }

    /// Computes which runs to evict to meet the limits. Only runs that end at or below `durable`
    /// qualify.
    #[inline(never)]
    fn excess(&self, durable: LogIndex, entries_max: u64, bytes_max: u64) -> Excess {
        let mut excess = Excess { runs: 0, bytes: 0, before: self.before, enough: true };
        for run in &self.runs {
            let entries = self.last.since(excess.before);
            let bytes = self.bytes().saturating_sub(excess.bytes);
            if entries <= entries_max && bytes <= bytes_max {
                return excess;
            }
            let last = run.last();
            if last > durable {
                break;
            }

            excess.runs = excess.runs.saturating_add(1);
            excess.bytes = excess.bytes.saturating_add(run.len_bytes());
            excess.before = last;
        }

        excess.enough = self.last.since(excess.before) <= entries_max
            && self.bytes().saturating_sub(excess.bytes) <= bytes_max;
        excess
    }

    fn drop_oldest(&mut self, excess: &Excess) {
        for _ in 0..excess.runs {
            self.runs.pop_front();
        }
        self.run_bytes = self.run_bytes.saturating_sub(excess.bytes);
        self.before = excess.before;
    }

    /// Returns the queue position of the run that contains `index`. The newest runs are checked
    /// first, because most lookups hit them.
    fn position(&self, index: LogIndex) -> usize {
        for (steps, run) in self.runs.iter().rev().take(RECENT_RUNS).enumerate() {
            if run.first() <= index {
                return self.runs.len().saturating_sub(steps).saturating_sub(1);
            }
        }
        self.runs.partition_point(|run| run.last() < index)
    }

    /// Returns the newest sealed run, if any.
    pub(crate) fn newest(&self) -> Option<&Run> {
        self.runs.back()
    }

    /// Returns the run that spans exactly `first..=last`, if it is one of the two newest.
    #[inline(always)]
    pub(crate) fn exactly(&self, first: LogIndex, last: LogIndex) -> Option<&Run> {
        let newest = self.runs.back()?;
        let run = if newest.first() <= first {
            newest
        } else {
            self.runs.get(self.runs.len().checked_sub(2)?)?
        };
        (run.first() == first && run.len() == last.since(first.prev())).then_some(run)
    }

    /// Returns the sealed entries in `first..=last`, limited to `entries` entries and `bytes`
    /// payload bytes but never fewer than one entry. Returns `None` if the range is empty or
    /// `first` is not in a cached run.
    // Inlined so that a single run stays in registers until it is stored in an output.
    #[inline(always)]
    pub(crate) fn slice(
        &self,
        first: LogIndex,
        last: LogIndex,
        entries: u64,
        bytes: u64,
    ) -> Option<Entries> {
        // Most requests are for exactly one of the newest runs.
        match self.exactly(first, last) {
            Some(run) if run.len() <= entries && run.len_bytes() <= bytes => {
                Some(Entries::from(run.clone()))
            }
            _ => self.gather(first, last, entries, bytes),
        }
    }

    /// Implements [`Tail::slice`] in the general case.
    #[inline(never)]
    fn gather(
        &self,
        first: LogIndex,
        last: LogIndex,
        mut entries: u64,
        mut bytes: u64,
    ) -> Option<Entries> {
        if first < self.first() || first > last {
            return None;
        }

        let mut out = Entries::EMPTY;
        for run in self.runs.iter().skip(self.position(first)) {
            if run.first() > last {
                break;
            }
            let part = if run.first() < first { run.suffix(first)? } else { run.clone() };
            let part = if part.last() > last { part.prefix(last)? } else { part };
            if !out.is_empty() && bytes == 0 {
                break;
            }

            let taken = part.limited(entries, bytes);
            let size = taken.len_bytes();
            if !out.is_empty() && size > bytes {
                break;
            }

            let is_whole = taken.len() == part.len();
            entries = entries.saturating_sub(taken.len());
            bytes = bytes.saturating_sub(size);
            if out.push(taken).is_err() || !is_whole || entries == 0 {
                break;
            }
        }
        (!out.is_empty()).then_some(out)
    }

    /// Returns the payload size in bytes of the cached, sealed entries with
    /// `below < index <= upto`.
    pub(crate) fn bytes_between(&self, below: LogIndex, upto: LogIndex) -> u64 {
        let first = below.next().max(self.first());
        let runs = self.runs.iter().skip(self.position(first));
        runs.take_while(|run| run.first() <= upto).fold(0, |sum, run| {
            let part = run.suffix(first).and_then(|part| part.prefix(upto));
            sum.saturating_add(part.map_or(0, |part| part.len_bytes()))
        })
    }

    /// Iterates over the cached entries from index `from` onwards, including those in the open
    /// batch.
    pub(crate) fn iter_from(
        &self,
        from: LogIndex,
    ) -> impl Iterator<Item = (LogPosition, &Entry)> + '_ {
        let sealed = self.runs.iter().skip(self.position(from)).flat_map(Run::iter);
        let open = self.open.iter().zip(0_u64..).map(|(entry, offset)| {
            let index = self.open_first.index.plus(offset);
            (LogPosition::new(self.open_first.term, index), entry)
        });
        sealed
            .map(|entry| (entry.position, entry.entry))
            .chain(open)
            .filter(move |(position, _)| position.index >= from)
    }

    /// Returns the last entry of the log, if it is cached.
    pub(crate) fn last_entry(&self) -> Option<&Entry> {
        self.open.last().or_else(|| self.runs.back()?.as_slice().last())
    }

    /// Returns the entry at `index`, if it is cached.
    pub(crate) fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.iter_from(index).next().filter(|(at, _)| at.index == index).map(|(_, entry)| entry)
    }
}

impl Digested for Tail {
    fn add_to(&self, digest: &mut Digest) {
        // `open_first` is outdated while `open` is empty, and follows from the log otherwise.
        let Self { runs, open, open_first: _, open_bytes, before, last, run_bytes } = self;
        digest.whole(&(before, last, open.len(), open_bytes, run_bytes));

        // The boundaries between runs matter, because the cache evicts whole runs.
        digest.list(runs, |digest, run| digest.whole(&run.len()));
        digest.list(
            self.iter_from(self.first()),
            |digest, (_, Entry { kind, stamp, label, payload })| {
                digest.add(&(kind.0, (*stamp, *label)));
                digest.bytes(payload);
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use bytes::Bytes;

    use super::*;

    fn entry(size: usize) -> Entry {
        Entry { payload: Bytes::from(alloc::vec![0; size]), ..Entry::default() }
    }

    /// Returns a tail with the runs 1–3 (term 1), 4 (term 1) and 5–7 (term 2). Each payload has 10
    /// bytes.
    fn tail() -> Tail {
        let mut tail = Tail::starting_after(LogIndex(0));
        for index in 1..=3 {
            tail.push_open(Term(1), LogIndex(index), entry(10));
        }
        tail.seal();
        tail.push_open(Term(1), LogIndex(4), entry(10));
        for index in 5..=7 {
            tail.push_open(Term(2), LogIndex(index), entry(10));
        }
        tail.seal();
        tail
    }

    fn indexes(entries: &Entries) -> Vec<u64> {
        entries.iter().map(|entry| entry.position.index.0).collect()
    }

    #[test]
    fn counts_its_entries_and_bytes() {
        let tail = tail();
        assert_eq!((tail.first(), tail.entries(), tail.bytes()), (LogIndex(1), 7, 70));
        let all: Vec<_> = tail
            .iter_from(LogIndex(3))
            .map(|(position, _)| (position.term.0, position.index.0))
            .collect();
        assert_eq!(all, [(1, 3), (1, 4), (2, 5), (2, 6), (2, 7)]);
    }

    #[test]
    fn a_slice_respects_range_and_limits_but_gives_at_least_one() {
        let tail = tail();
        let get = |first, last, entries, bytes| {
            tail.slice(LogIndex(first), LogIndex(last), entries, bytes).map(|slice| indexes(&slice))
        };

        assert_eq!(get(2, 6, 100, 1000).unwrap(), [2, 3, 4, 5, 6]);
        assert_eq!(get(1, 7, 4, 1000).unwrap(), [1, 2, 3, 4]);
        assert_eq!(get(1, 7, 100, 35).unwrap(), [1, 2, 3]);
        assert_eq!(get(1, 7, 100, 40).unwrap(), [1, 2, 3, 4]);
        assert_eq!(get(4, 7, 100, 15).unwrap(), [4]);
        assert_eq!(get(5, 7, 100, 0).unwrap(), [5]);
        assert_eq!(get(8, 9, 100, 100), None);
    }

    #[test]
    fn eviction_drops_durable_runs_only() {
        let mut tail = tail();
        tail.evict(LogIndex(3), 2, 1000);
        assert_eq!(tail.first(), LogIndex(4));

        tail.evict(LogIndex(6), 2, 1000);
        assert_eq!(tail.first(), LogIndex(5), "the newest run is not wholly durable");
        assert_eq!((tail.entries(), tail.bytes()), (3, 30));
        assert!(tail.slice(LogIndex(4), LogIndex(7), 9, 99).is_none());
    }

    /// A rejected proposal must not change the node, so entries may be evicted only if that is
    /// known to make enough room.
    #[test]
    fn nothing_is_evicted_unless_that_makes_enough_room() {
        for durable in 0..=7 {
            for (entries_max, bytes_max) in (0..=8).flat_map(|e| [0, 25, 40, 90].map(|b| (e, b))) {
                let mut tail = tail();
                let before = tail.clone();
                let did_fit = tail.evict_if_enough(LogIndex(durable), entries_max, bytes_max);

                let mut evicted = before.clone();
                evicted.evict(LogIndex(durable), entries_max, bytes_max);
                let fits = evicted.is_within(entries_max, bytes_max);
                assert_eq!(did_fit, fits, "durable {durable}, limits {entries_max} {bytes_max}");
                assert_eq!(tail, if fits { evicted } else { before });
            }
        }
    }

    #[test]
    fn compaction_drops_whole_runs_and_nothing_above() {
        for (index, first, bytes) in [(0, 1, 70), (2, 1, 70), (3, 4, 40), (4, 5, 30), (7, 8, 0)] {
            let mut tail = tail();
            tail.compact_to(LogIndex(index));
            assert_eq!((tail.first(), tail.bytes()), (LogIndex(first), bytes), "to {index}");
        }
    }

    #[test]
    fn truncation_can_split_a_run() {
        let mut tail = tail();
        tail.truncate_from(LogIndex(6));
        assert_eq!((tail.entries(), tail.bytes()), (5, 50));

        tail.truncate_from(LogIndex(3));
        assert_eq!((tail.entries(), tail.bytes()), (2, 20));

        tail.evict(LogIndex(2), 0, 0);
        assert_eq!((tail.first(), tail.bytes()), (LogIndex(3), 0));
    }

    #[test]
    fn truncating_below_the_cache_moves_its_start() {
        let mut tail = Tail::starting_after(LogIndex(10));
        tail.push_open(Term(3), LogIndex(11), entry(1));
        tail.truncate_from(LogIndex(5));
        assert_eq!((tail.first(), tail.entries()), (LogIndex(5), 0));
        tail.push_open(Term(4), LogIndex(5), entry(1));
        assert_eq!(tail.entries(), 1);
    }
}
