//! Splitting entries for storage, and collecting them for a read.

use raft_core::{Entries, LogIndex, Run};

/// The limits of a piece, which is the unit that is read and verified. A single entry may be larger.
const PIECE_BYTES: u64 = 256 << 10;
pub(super) const PIECE_ENTRIES: u64 = 4 << 10;

/// Splits `entries` into non-empty pieces.
pub(super) fn pieces(entries: &Entries) -> impl Iterator<Item = Entries> {
    let mut runs = entries.runs();
    let mut next = LogIndex::ZERO;

    std::iter::from_fn(move || {
        let first = runs.first()?.first().max(next);
        let mut piece = EntryCollector::new(first, first.plus(PIECE_ENTRIES - 1), PIECE_BYTES);
        piece.add(runs);
        next = piece.entries.last()?.index.next();
        runs = &runs[runs.partition_point(|run| run.last() < next)..];
        Some(piece.entries)
    })
}

/// Returns those of `entries` that are between `first` and `last`, inclusive.
pub(super) fn part(entries: &Entries, first: LogIndex, last: LogIndex) -> Entries {
    let mut collector = EntryCollector::new(first, last, u64::MAX);
    collector.add(entries.runs());
    collector.entries
}

/// Collects the result of [`Store::read`](super::Store::read), within a range and a size limit.
pub(crate) struct EntryCollector {
    pub(crate) entries: Entries,
    first: LogIndex,
    last: LogIndex,
    bytes_left: u64,
}

impl EntryCollector {
    pub(crate) const fn new(first: LogIndex, last: LogIndex, bytes_max: u64) -> Self {
        Self { entries: Entries::EMPTY, first, last, bytes_left: bytes_max }
    }

    /// Adds the wanted entries of `runs`. Returns `false` once the result is complete.
    pub(crate) fn add<'a>(&mut self, runs: impl IntoIterator<Item = &'a Run>) -> bool {
        for run in runs.into_iter().filter_map(|run| run.suffix(self.first)) {
            let Some(wanted) = run.prefix(self.last) else { return false };
            let part = wanted.limited(u64::MAX, self.bytes_left);
            let bytes = part.len_bytes();
            let is_whole = part.len() == run.len();
            let is_too_large = bytes > self.bytes_left;

            // Only the first entry may exceed the limit.
            if is_too_large && !self.entries.is_empty() {
                return false;
            }
            if self.entries.push(part).is_err() {
                return false;
            }

            if is_too_large || !is_whole || run.last() == self.last {
                return false;
            }
            self.bytes_left -= bytes;
        }
        true
    }
}
