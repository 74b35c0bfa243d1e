//! Backpressure from the storage and the state machine.
//!
//! The write of an appended entry must not fail, so the driver reports a nearly full store in
//! advance, and the leader then rejects new requests. The leader also rejects them while too many
//! committed entries are waiting to be applied.

use crate::{input::Capacity, node::Node, requests::deferred::DeferredUsage};

impl Node {
    /// Records the storage capacity. If the store is nearly full, requests a snapshot so that the
    /// log can be compacted.
    pub(crate) fn on_capacity(&mut self, capacity: Capacity) {
        if capacity == Capacity::All && self.has_given_way_when_full() {
            self.stop_giving_way();
        }

        self.capacity = capacity;
        self.snapshots.wanted |= capacity != Capacity::All && self.machine.failed.is_none();
    }

    /// Returns whether the reported storage capacity allows a configuration or settings change,
    /// which is the case unless it is `Capacity::None`.
    #[must_use]
    pub const fn admits_changes(&self) -> bool {
        !matches!(self.capacity, Capacity::None)
    }

    /// Returns whether the committed but unapplied entries, not counting `exempt`, have reached the
    /// apply queue limits.
    pub(crate) fn apply_queue_full(&self, exempt: &DeferredUsage) -> bool {
        let (entries, bytes) = self.apply_backlog();
        entries.saturating_sub(exempt.entries) >= self.options.apply_queue_entries_max
            || bytes.saturating_sub(exempt.bytes) >= self.options.apply_queue_bytes_max
    }

    /// Returns the number and payload bytes of entries that are committed but not applied. Entries
    /// that were not cached when they were committed add to the bytes only once they are emitted.
    pub(crate) fn apply_backlog(&self) -> (u64, u64) {
        let bytes = self.machine.applying_bytes.saturating_add(self.machine.backlog.bytes);
        (self.commit.since(self.machine.applied), bytes)
    }

    /// Updates the byte count of committed entries that have not been emitted yet. Does nothing
    /// while the state machine keeps up.
    #[inline]
    pub(crate) fn count_backlog(&mut self) {
        if self.machine.emitted < self.commit || !self.machine.backlog.counted.is_empty() {
            self.recount_backlog();
        }
    }

    #[inline(never)]
    fn recount_backlog(&mut self) {
        self.machine.backlog.release_upto(self.machine.emitted);
        let from = self.machine.backlog.upto(self.machine.emitted);
        if from < self.commit {
            let bytes = self.log.tail().bytes_between(from, self.commit);
            self.machine.backlog.charge(self.commit, bytes);
        }

        assert!(
            self.machine.emitted < self.commit || self.machine.backlog.bytes == 0,
            "an apply backlog without entries counts no bytes"
        );
    }
}
