//! What the store and the machine behind this node can still take.
//!
//! Once an entry is appended its write must succeed, so a store that is nearly full says so
//! beforehand and new requests are refused. So are they when too much is committed and not applied.

use crate::{input::Capacity, node::Node, requests::deferred::DeferredUsage};

impl Node {
    /// A store that is nearly full gets room by a snapshot, behind which nothing is kept.
    pub(crate) fn on_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
        self.snapshots.wanted |= capacity != Capacity::All && self.machine.failed.is_none();
    }

    /// Whether a leader may append a change of configuration or settings now.
    #[must_use]
    pub const fn admits_changes(&self) -> bool {
        !matches!(self.capacity, Capacity::None)
    }

    /// Whether too much is committed and not applied, beyond what `spared` holds of it.
    pub(crate) fn apply_queue_full(&self, spared: &DeferredUsage) -> bool {
        let (entries, bytes) = self.apply_backlog();
        entries.saturating_sub(spared.entries) >= self.options.apply_queue_entries_max
            || bytes.saturating_sub(spared.bytes) >= self.options.apply_queue_bytes_max
    }

    /// Entries and payload bytes committed and not applied. Bytes that left memory before they
    /// were handed out count once they are read back.
    pub(crate) fn apply_backlog(&self) -> (u64, u64) {
        let bytes = self.machine.applying_bytes.saturating_add(self.machine.backlog.bytes);
        (self.commit.since(self.machine.applied), bytes)
    }

    /// Counts what is committed and cannot be handed out yet; nothing to do while the machine
    /// keeps up.
    #[inline]
    pub(crate) fn count_backlog(&mut self) {
        if self.machine.handed < self.commit || !self.machine.backlog.counted.is_empty() {
            self.recount_backlog();
        }
    }

    #[inline(never)]
    fn recount_backlog(&mut self) {
        self.machine.backlog.give_back(self.machine.handed);
        let from = self.machine.backlog.upto(self.machine.handed);
        if from < self.commit {
            let bytes = self.log.tail().bytes_between(from, self.commit);
            self.machine.backlog.charge(self.commit, bytes);
        }
        assert!(
            self.machine.handed < self.commit || self.machine.backlog.bytes == 0,
            "an empty backlog is empty"
        );
    }
}
