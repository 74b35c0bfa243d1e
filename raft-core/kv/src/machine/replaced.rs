//! The items that were recently overwritten or deleted, with which a list continues at the revision of
//! its first page.
//!
//! Nothing here is replicated or affects the state. A replica that lacks an item rejects the query.

use std::collections::VecDeque;

use raft_core::rsm::Applying;

use super::{Entry, history::RETENTION_NS, writes::footprint};

pub(super) const BYTES_MAX: u64 = 32 << 20;

#[derive(Debug)]
struct Record {
    entry: Entry,
    /// The revision that has replaced the entry.
    revision: u64,
    time_ns: u64,
}

impl Record {
    fn size(&self) -> u64 {
        footprint(&self.entry.key, &self.entry.item.value, &self.entry.item.meta)
    }
}

#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// All items that were replaced after revision `floor`, oldest first.
    records: VecDeque<Record>,
    floor: u64,
    bytes: u64,
}

impl Replaced {
    pub(super) fn after(floor: u64) -> Self {
        Self { floor, ..Self::default() }
    }

    pub(super) fn push(&mut self, at: &Applying, entry: Entry) {
        let record = Record { entry, revision: at.index.0, time_ns: at.now_ns };
        self.bytes += record.size();
        self.records.push_back(record);
        self.evict(at.now_ns);
    }

    pub(super) fn evict(&mut self, now_ns: u64) {
        while let Some(oldest) = self.records.pop_front_if(|oldest| {
            self.bytes > BYTES_MAX || now_ns.saturating_sub(oldest.time_ns) >= RETENTION_NS
        }) {
            self.floor = oldest.revision;
            self.bytes -= oldest.size();
        }
    }

    /// Returns the entries that were current at `revision` and are no longer, if all are known.
    pub(super) fn since(&self, revision: u64) -> Option<impl Iterator<Item = &Entry>> {
        if revision < self.floor {
            return None;
        }
        let first = self.records.partition_point(|record| record.revision <= revision);
        let entries = self.records.range(first..).map(|record| &record.entry);
        Some(entries.filter(move |entry| entry.item.modified.0 <= revision))
    }
}
