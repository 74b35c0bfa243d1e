//! The log as a hosted core has handed it out.

use raft_core::{LogIndex, LogPosition};

use crate::process::{DiskImage, Entry, EntryId};

/// Entries above a base, written or being written.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The position before the first entry: 0/0, or that of a snapshot.
    pub(super) base: LogPosition,
    pub(super) entries: Vec<Entry>,
}

impl Log {
    pub(super) fn from_disk(image: &DiskImage) -> Self {
        // Whoever never forgot an entry has all of them, whatever snapshots were taken.
        let snapshot = image.snapshot.as_ref().filter(|_| image.gone > 0);
        let base = snapshot.map_or(LogPosition::ZERO, |it| it.meta.position);
        let above = image.entries.iter().filter(|entry| entry.position.index > base.index);
        Self { base, entries: above.cloned().collect() }
    }

    pub(super) fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    pub(super) fn get(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.get(self.place(index)?)
    }

    fn place(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.base.index.0 + 1)?).ok()
    }

    /// Whether the log can go on with `entries` after `index`.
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

    /// Goes on with `entries` after `index`. Returns where it was cut, if it was.
    pub(super) fn append(&mut self, index: LogIndex, entries: &[Entry]) -> Option<LogIndex> {
        let cut = (index < self.last().index).then(|| index.next());
        self.entries.truncate(self.place(index.next()).unwrap_or(0));
        self.entries.extend_from_slice(entries);
        cut
    }

    /// Begins after `last` from now on. Whether what stood above it stays.
    pub(super) fn begin_after(&mut self, last: LogPosition) -> bool {
        let keep = self.get(last.index).is_some_and(|entry| entry.position == last);
        self.entries.retain(|entry| keep && entry.position.index > last.index);
        self.base = last;
        keep
    }

    pub(super) fn ids_from(&self, from: LogIndex, out: &mut Vec<EntryId>) {
        let from = self.place(from).unwrap_or(0);
        out.extend(self.entries.iter().skip(from).map(Entry::id));
    }
}
