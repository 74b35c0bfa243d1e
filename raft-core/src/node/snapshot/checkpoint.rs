//! The metadata of a checkpoint that the state machine layer takes without a request of the node.

use crate::{log::EntryRef, node::Node, snapshot::meta::SnapshotMeta};

impl Node {
    /// Returns the metadata of a snapshot that ends with `entry`, which has been emitted for
    /// applying. Returns `None` if no snapshot may end there, if another snapshot is being
    /// published, or if a later configuration has been emitted too, because the node then no longer
    /// has the earlier one.
    ///
    /// The settings are those of the last emitted entry.
    pub(crate) fn metadata_at(&self, entry: EntryRef<'_>) -> Option<SnapshotMeta> {
        let index = entry.position.index;
        if self.snapshots.incoming().is_some() || self.skips.straddle(index) {
            return None;
        }

        let emitted =
            self.metadata_of_emitted().filter(|meta| meta.configuration_index <= index)?;
        Some(SnapshotMeta {
            position: entry.position,
            stamp: entry.entry.stamp,
            label: entry.entry.label,
            ..emitted
        })
    }
}
