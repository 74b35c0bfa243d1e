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
        if capacity != Capacity::All && !self.machine.has_failed() {
            self.snapshots.request();
        }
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
        let (entries, bytes) = self.machine.backlog(self.commit);
        entries.saturating_sub(exempt.entries) >= self.options.apply_queue_entries_max
            || bytes.saturating_sub(exempt.bytes) >= self.options.apply_queue_bytes_max
    }
}
