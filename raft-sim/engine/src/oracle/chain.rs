//! A log reduced to hashes. For each index it stores the term, the entry's hash, and the hash of
//! the entire prefix up to that index.
//!
//! Two logs with the same prefix hash at an index are equal up to that index, so comparing two log
//! prefixes takes one comparison.

use raft_core::{LogIndex, LogPosition, Term};

use crate::process::EntryId;

/// The prefix hash of the empty log.
const EMPTY_HASH: u64 = 0x1319_8a2e_0370_7344;
const PREFIX_KEY: u64 = 0xa076_1d64_78bd_642f;
const ENTRY_KEY: u64 = 0xe703_7ed1_a0b4_28db;

/// One entry of a hashed log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The term of the entry.
    pub(super) term: Term,
    /// The hash of the entry.
    pub(super) hash: u64,
    /// The hash of the log up to and including this entry.
    pub(super) chain: u64,
}

/// The oracles' hashed copy of a log, starting at index 1.
#[derive(Clone, Debug, Default)]
pub(super) struct Chain {
    links: Vec<Link>,
}

/// Extends the prefix hash `chain` by an entry with this `hash`.
fn fold(chain: u64, hash: u64) -> u64 {
    let product =
        u128::from(chain ^ PREFIX_KEY).wrapping_mul(u128::from(hash ^ ENTRY_KEY) | (1 << 64));
    (product as u64) ^ ((product >> 64) as u64).rotate_left(29) ^ chain.rotate_left(11)
}

impl Chain {
    /// Creates an empty log with space for `capacity` entries.
    pub(super) fn with_capacity(capacity: usize) -> Self {
        Self { links: Vec::with_capacity(capacity) }
    }

    /// Returns the last index, or 0 if the log is empty.
    pub(super) fn last(&self) -> LogIndex {
        LogIndex(self.links.len() as u64)
    }

    /// Returns the position of the last entry, or the zero position if the log is empty.
    pub(super) fn end(&self) -> LogPosition {
        LogPosition::new(self.links.last().map_or(Term::ZERO, |link| link.term), self.last())
    }

    /// Returns the terms in order, each with its number of entries.
    pub(super) fn terms(&self) -> Vec<(u64, u64)> {
        let runs = self.links.chunk_by(|link, next| link.term == next.term);
        runs.map(|run| (run[0].term.0, run.len() as u64)).collect()
    }

    /// Returns the entry at `index`, if there is one.
    pub(super) fn link(&self, index: LogIndex) -> Option<Link> {
        let at = index.0.checked_sub(1)?;
        self.links.get(usize::try_from(at).ok()?).copied()
    }

    /// Returns the prefix hash at `index`, or `None` if the index is beyond the end. Index 0 has
    /// the hash of the empty log.
    pub(super) fn at(&self, index: LogIndex) -> Option<u64> {
        if index == LogIndex::ZERO {
            Some(EMPTY_HASH)
        } else {
            self.link(index).map(|link| link.chain)
        }
    }

    /// Returns whether the log has an entry at `position`. The zero position is in every log.
    pub(super) fn has(&self, position: LogPosition) -> bool {
        position == LogPosition::ZERO
            || self.link(position.index).is_some_and(|link| link.term == position.term)
    }

    /// Returns the highest index up to which this log and `other` are equal.
    pub(super) fn common_prefix(&self, other: &Self) -> LogIndex {
        // Equality of prefixes is monotonic, so a binary search finds the first difference.
        let mut equal = 0;
        let mut above = self.last().min(other.last()).0 + 1;
        while above - equal > 1 {
            let middle = LogIndex(equal.midpoint(above));
            if self.at(middle) == other.at(middle) {
                equal = middle.0;
            } else {
                above = middle.0;
            }
        }
        LogIndex(equal)
    }

    /// Removes the entry at `from` and all later entries.
    pub(super) fn truncate_from(&mut self, from: LogIndex) {
        self.links.truncate(usize::try_from(from.prev().0).unwrap_or(usize::MAX));
    }

    /// Appends `entry` and returns its hashed form. The entry's index is not checked, because
    /// callers do that.
    pub(super) fn push(&mut self, entry: EntryId) -> Link {
        let before = self.links.last().map_or(EMPTY_HASH, |link| link.chain);
        let link =
            Link { term: entry.position.term, hash: entry.hash, chain: fold(before, entry.hash) };
        self.links.push(link);
        link
    }

    /// Copies the entry at this log's next index from `other`. Returns whether `other` has such an
    /// entry.
    pub(super) fn push_from(&mut self, other: &Self) -> bool {
        match other.links.get(self.links.len()) {
            Some(link) => {
                self.links.push(*link);
                true
            }
            None => false,
        }
    }

    /// Returns whether replacing the entries from index `from` on with `entries` would change or
    /// remove an existing entry.
    pub(super) fn differs(&self, from: LogIndex, entries: &[EntryId]) -> bool {
        let old = self.links.get(from.prev().0 as usize..).unwrap_or_default();
        old.len() > entries.len()
            || old
                .iter()
                .zip(entries)
                .any(|(link, entry)| link.hash != entry.hash || link.term != entry.position.term)
    }

    /// Makes this log equal to `log`, and returns the first index that changed, if any.
    pub(super) fn replace_with(&mut self, log: &[EntryId]) -> Option<LogIndex> {
        let same = self
            .links
            .iter()
            .zip(log)
            .take_while(|(link, entry)| link.hash == entry.hash && link.term == entry.position.term)
            .count();
        if same == self.links.len() && same == log.len() {
            return None;
        }

        self.links.truncate(same);
        for entry in &log[same..] {
            self.push(*entry);
        }
        Some(LogIndex(same as u64 + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64, hash: u64) -> EntryId {
        EntryId { position: LogPosition::new(Term(term), LogIndex(index)), hash }
    }

    #[test]
    fn equal_prefixes_have_equal_chains_and_different_ones_do_not() {
        let mut a = Chain::default();
        let mut b = Chain::default();
        for i in 1..=5 {
            a.push(entry(1, i, 100 + i));
            b.push(entry(1, i, if i == 3 { 7 } else { 100 + i }));
        }

        assert_eq!(a.at(LogIndex(2)), b.at(LogIndex(2)));
        for i in 3..=5 {
            assert_ne!(a.at(LogIndex(i)), b.at(LogIndex(i)), "one difference shows for ever");
        }
        assert_eq!(a.at(LogIndex(0)), b.at(LogIndex(0)));
        assert_eq!(a.at(LogIndex(6)), None);
    }

    #[test]
    fn replacing_the_log_returns_the_first_changed_index() {
        let log: Vec<_> = (1..=4).map(|i| entry(1, i, i)).collect();
        let mut chain = Chain::default();

        assert_eq!(chain.replace_with(&log), Some(LogIndex(1)));
        assert_eq!(chain.replace_with(&log), None);
        assert_eq!(chain.replace_with(&log[..2]), Some(LogIndex(3)));
        assert_eq!(chain.last(), LogIndex(2));

        chain.truncate_from(LogIndex(1));
        assert_eq!(chain.last(), LogIndex(0));
    }
}
