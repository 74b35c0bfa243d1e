//! Splitting entries for storage, and collecting them for a read.

use raft_core::{Entries, LogIndex, Run};

/// The limits of a piece, which is the unit that is read and verified. A single entry may be larger.
const PIECE_BYTES: u64 = 256 << 10;
const PIECE_ENTRIES: u64 = 4 << 10;

/// Splits `entries` into non-empty pieces.
pub(super) fn pieces(entries: &Entries) -> impl Iterator<Item = Entries> {
    let (mut runs, mut next) = (entries.runs(), LogIndex::ZERO);
    std::iter::from_fn(move || {
        let first = runs.first()?.first().max(next);
        let mut piece = Reading::new(first, first.plus(PIECE_ENTRIES - 1), PIECE_BYTES);
        piece.take(runs);
        next = piece.entries.last()?.index.next();
        runs = &runs[runs.partition_point(|run| run.last() < next)..];
        Some(piece.entries)
    })
}

/// The result of [`Store::read`](super::Store::read) while it is collected.
pub(crate) struct Reading {
    pub(crate) entries: Entries,
    first: LogIndex,
    last: LogIndex,
    bytes_left: u64,
}

impl Reading {
    pub(crate) const fn new(first: LogIndex, last: LogIndex, bytes_max: u64) -> Self {
        Self { entries: Entries::EMPTY, first, last, bytes_left: bytes_max }
    }

    /// Adds the wanted entries of `runs`. Returns `false` once the result is complete.
    pub(crate) fn take<'a>(&mut self, runs: impl IntoIterator<Item = &'a Run>) -> bool {
        for run in runs.into_iter().filter_map(|run| run.suffix(self.first)) {
            let Some(wanted) = run.prefix(self.last) else { return false };
            let some = wanted.limited(u64::MAX, self.bytes_left);
            let (bytes, is_whole) = (some.len_bytes(), some.len() == run.len());
            let is_too_large = bytes > self.bytes_left;
            if is_too_large && !self.entries.is_empty() || self.entries.push(some).is_err() {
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
