//! The summary of the entries at the start of a log that are stored but no longer in memory.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{
    log::{Entry, EntryRef, Run, TermRun},
    storage::BootState,
    types::{LogIndex, LogPosition},
};

/// The facts about evicted entries that are needed to validate writes and to boot a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Evicted {
    /// The first evicted index of each term. Empty if no entry is evicted.
    terms: Vec<TermRun>,
    last: LogIndex,
    /// The configuration, settings and skip entries.
    marks: Vec<(LogPosition, Entry)>,
    /// An upper bound on the index of the last entry without its payload, or 0.
    last_stub: LogIndex,
    /// An upper bound on the timestamp of the last entry, which is exact unless it was truncated.
    last_stamp: u64,
    /// The label of the last entry, unless a truncation has removed that entry.
    last_label: Option<u64>,
}

impl Evicted {
    pub(super) const NONE: Self = Self {
        terms: Vec::new(),
        last: LogIndex::ZERO,
        marks: Vec::new(),
        last_stub: LogIndex::ZERO,
        last_stamp: 0,
        last_label: None,
    };

    /// Adds `run`, which follows the entries evicted so far.
    pub(super) fn push(&mut self, run: &Run) {
        if self.terms.last().is_none_or(|known| known.term != run.term()) {
            self.terms.push(TermRun { first: run.first(), term: run.term() });
        }
        self.last = run.last();
        self.last_stamp = run.newest().map_or(0, |entry| entry.stamp);
        self.last_label = run.newest().map(|entry| entry.label);

        if run.is_plain() {
            return;
        }
        for EntryRef { position, entry } in run.iter() {
            if entry.kind.is_known_stub() {
                self.last_stub = position.index;
            } else if entry.kind.is_mark() {
                // A shared payload would keep the buffer of the whole run alive.
                let payload = Bytes::copy_from_slice(&entry.payload);
                self.marks.push((position, Entry { payload, ..*entry }));
            }
        }
    }

    pub(super) fn last(&self) -> Option<LogPosition> {
        self.position_at(self.last)
    }

    pub(super) fn position_at(&self, index: LogIndex) -> Option<LogPosition> {
        let run = self.terms.iter().rfind(|run| run.first <= index)?;
        (index <= self.last).then(|| LogPosition::new(run.term, index))
    }

    /// Removes the entry at `from` and all later entries.
    pub(super) fn truncate(&mut self, from: LogIndex) {
        self.terms.retain(|run| run.first < from);
        self.marks.retain(|(position, _)| position.index < from);
        self.last_label = self.last_label.filter(|_| self.last < from);
        self.last = self.last.min(from.prev());
        self.last_stub = self.last_stub.min(from.prev());
    }

    /// Removes the entries up to and including `upto`.
    pub(super) fn compact_to(&mut self, upto: LogIndex) {
        let first = upto.next();
        if upto >= self.last {
            *self = Self::NONE;
        } else if let Some(LogPosition { term, .. }) = self.position_at(first) {
            self.terms.retain(|run| run.first > first);
            self.terms.insert(0, TermRun { first, term });
            self.marks.retain(|(position, _)| position.index > upto);
        }
    }

    pub(super) fn marks(&self) -> impl Iterator<Item = (LogPosition, &Entry)> {
        self.marks.iter().map(|(position, entry)| (*position, entry))
    }

    /// Completes `boot`, which was built from [`Evicted::marks`] and the entries in memory.
    pub(super) fn complete(&self, boot: &mut BootState) {
        let Some(first_term) = self.terms.first() else { return };
        let Some(last) = self.last() else { return };

        boot.terms.retain(|run| run.term > last.term);
        boot.terms.splice(..0, self.terms.iter().copied());
        boot.first = first_term.first;
        if boot.last <= last.index {
            boot.last = last.index;
            boot.last_stamp = self.last_stamp;
            boot.last_label = self.last_label;
        }
        if self.last_stub >= first_term.first {
            boot.stubs = boot.stubs.max(self.last_stub);
        }
    }
}
