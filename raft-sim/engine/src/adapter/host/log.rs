//! The simulator's copy of a node's log, built from the writes that the Raft library under test has
//! requested.

use raft_core::{LogIndex, LogPosition};

use crate::process::{DiskImage, Entry, EntryId};

/// The entries after a base position, both durable and in flight.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The position before the first entry: term 0 and index 0, or the position of a snapshot.
    pub(super) base: LogPosition,
    pub(super) entries: Vec<Entry>,
}

impl Log {
    pub(super) fn from_disk(image: &DiskImage) -> Self {
        // If the log was never compacted, it starts at index 1 even if a snapshot exists.
        let base = match &image.snapshot {
            Some(snapshot) if image.gone > 0 => snapshot.meta.position,
            _ => LogPosition::ZERO,
        };
        let above = image.entries.iter().filter(|entry| entry.position.index > base.index);
        Self { base, entries: above.cloned().collect() }
    }

    pub(super) fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    pub(super) fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.get(self.offset_of(index)?)
    }

    fn offset_of(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }

    /// Checks that `index` is the base or within the log, and that `entries` follow it
    /// consecutively.
    pub(super) fn check(&self, index: LogIndex, entries: &[Entry]) -> Result<(), String> {
        let last = self.last().index;
        if index > last || index < self.base.index {
            return Err(format!(
                "the node writes after index {index}, but its log starts after position {} and \
                 ends at index {last}; write only after an index in that range",
                self.base
            ));
        }

        let mut next = index;
        for entry in entries {
            next = next.next();
            if entry.position.index != next {
                return Err(format!(
                    "the node writes entry {} where index {next} is expected; the entries of a \
                     write must have consecutive indexes",
                    entry.position
                ));
            }
        }
        Ok(())
    }

    /// Replaces everything after `index` with `entries`. Returns the first removed index if the log
    /// was truncated.
    pub(super) fn append(&mut self, index: LogIndex, entries: &[Entry]) -> Option<LogIndex> {
        let truncate_from = (index < self.last().index).then(|| index.next());
        self.entries.truncate(self.offset_of(index.next()).unwrap_or(0));
        self.entries.extend_from_slice(entries);
        truncate_from
    }

    /// Makes `last` the base of the log. Later entries are kept only if the log contains `last`.
    /// Returns whether it did.
    pub(super) fn begin_after(&mut self, last: LogPosition) -> bool {
        let keep = self.get(last.index).is_some_and(|entry| entry.position == last);
        self.entries.retain(|entry| keep && entry.position.index > last.index);
        self.base = last;
        keep
    }

    pub(super) fn ids_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        let from = self.offset_of(from).unwrap_or(0);
        out.extend(self.entries.iter().skip(from).map(Entry::id));
    }
}
