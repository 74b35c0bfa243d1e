//! The timestamp and label of the log's last entry, from which a new leader continues.
//!
//! The label is a number set by the application. After a boot or a truncation, the last entry may
//! be only on disk, and the node must read it before it can lead.

use crate::{log::Entry, node::Node, types::LogIndex};

/// The values of the log's last entry from which the next entry continues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnd {
    /// The replicated timestamp.
    stamp: u64,
    /// The application-defined label.
    label: u64,
}

impl LogEnd {
    /// The end of a log that has never had an entry.
    const INITIAL: Self = Self { stamp: 0, label: 0 };

    /// Returns the end of a log whose last entry is `entry`.
    pub(crate) const fn of(entry: &Entry) -> Self {
        Self { stamp: entry.stamp, label: entry.label }
    }
}

impl Node {
    /// Returns the timestamp and label of the last entry, if the log is empty or ends at the newest
    /// snapshot.
    pub(crate) fn log_end_in_snapshot(&self) -> Option<LogEnd> {
        let last = self.log.last_index();
        match self.snapshots.newest() {
            Some(meta) if meta.index() == last => {
                Some(LogEnd { stamp: meta.stamp, label: meta.label })
            }
            _ => (last == LogIndex::ZERO).then_some(LogEnd::INITIAL),
        }
    }

    /// Records the timestamp and label of the last entry, or with `None` that they are unknown.
    pub(crate) fn set_log_end(&mut self, end: Option<LogEnd>) {
        match end {
            Some(LogEnd { stamp, label }) => {
                self.last_stamp = stamp;
                self.last_label = Some(label);
            }
            // The timestamp is kept, although it may be that of a truncated entry, from which
            // replicated time would jump. The missing label prevents that, because it makes the node
            // read both values from disk before it leads.
            None => self.last_label = None,
        }
    }

    /// Takes an unknown last label from the snapshot, or else requests the last entry from disk.
    pub(crate) fn request_last_label(&mut self) {
        if self.last_label.is_none() {
            // The entry may have been compacted, in which case the snapshot metadata has its label.
            self.set_log_end(self.log_end_in_snapshot());
        }

        if self.awaits_last_label() {
            // `on_entries_read` takes the label from any read that ends with the last entry.
            self.fetch_entry(self.log.last_index());
        }
    }

    /// Returns whether the last label is unknown and its entry is still in the log.
    pub(crate) fn awaits_last_label(&self) -> bool {
        self.last_label.is_none() && self.log.last_index() > self.log.base().index
    }
}
