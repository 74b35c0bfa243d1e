//! Snapshot metadata: all replicated state other than the state machine's own data (thesis §5.1).
//!
//! A snapshot replaces a prefix of the log, so it must record everything that the prefix
//! determined: the last position, the configuration, the settings, the replicated timestamp and the
//! label. No field is optional, because a node restored without one would diverge from the group.

use crate::{
    membership::configuration::Configuration,
    settings::Settings,
    types::{LogIndex, LogPosition, NodeId},
};

/// The metadata of a snapshot. The driver must store all of it together with the snapshot data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct SnapshotMeta {
    /// The position of the last entry that the snapshot covers.
    pub position: LogPosition,
    /// The configuration at that position.
    pub configuration: Configuration,
    /// The log index of that configuration's entry.
    pub configuration_index: LogIndex,
    /// The group's settings at that position.
    pub settings: Settings,
    /// The replicated timestamp of the last entry covered.
    pub stamp: u64,
    /// The application-defined number (label) of the last entry that the snapshot covers.
    pub label: u64,
    /// The `Options::machine_id` of the state machine that wrote the data.
    pub machine_id: u64,
    /// The digest of the data, as computed by the driver, or 0 for an empty state machine. Omitted
    /// data and checkpoints have special values.
    pub digest: u64,
    /// The size of the data in bytes: 0 if there is none, or [`SnapshotMeta::SIZE_UNKNOWN`] if it has
    /// not been filled in. A checkpoint has the placeholder 1.
    pub size_bytes: u64,
}

impl SnapshotMeta {
    /// Creates the metadata of a snapshot of an empty state machine at `position`, such as a new
    /// group starts from.
    #[must_use]
    pub const fn empty(
        position: LogPosition,
        configuration: Configuration,
        settings: Settings,
        machine_id: u64,
    ) -> Self {
        Self {
            configuration_index: position.index,
            position,
            configuration,
            settings,
            stamp: 0,
            label: 0,
            machine_id,
            digest: 0,
            size_bytes: 0,
        }
    }

    /// The [`SnapshotMeta::digest`] of a snapshot whose data was omitted because it is for a
    /// witness. A snapshot of an empty state machine has digest 0 instead.
    pub const WITHOUT_DATA: u64 = u64::MAX;

    /// The placeholder for [`SnapshotMeta::size_bytes`] in `Output::TakeSnapshot`. The driver must
    /// replace it with the real size and fill in the digest, because `Node::boot` rejects this
    /// value.
    pub const SIZE_UNKNOWN: u64 = u64::MAX;

    /// Returns whether the snapshot's data was omitted, so that no state machine can be restored
    /// from it.
    #[must_use]
    pub const fn lacks_data(&self) -> bool {
        self.size_bytes == 0 && self.digest == Self::WITHOUT_DATA
    }

    /// Returns whether `member` can restore its state machine from this snapshot. A witness has none.
    #[must_use]
    pub fn has_data_for(&self, member: NodeId) -> bool {
        !self.lacks_data() && !self.configuration.is_witness(member)
    }

    /// The placeholder for the size of a checkpoint. No snapshot of a replica is as short as this.
    pub(crate) const CHECKPOINT_SIZE_BYTES: u64 = 1;

    /// The placeholder for the digest of a checkpoint.
    pub(crate) const CHECKPOINT_DIGEST: u64 = u64::MAX - 1;

    /// Returns whether this describes a checkpoint of a state machine on disk. The data of a
    /// checkpoint is in the state machine's database, and not in a snapshot file.
    #[must_use]
    pub const fn is_checkpoint(&self) -> bool {
        self.size_bytes == Self::CHECKPOINT_SIZE_BYTES && self.digest == Self::CHECKPOINT_DIGEST
    }

    #[cfg(feature = "rsm")]
    pub(crate) fn into_checkpoint(mut self) -> Self {
        self.size_bytes = Self::CHECKPOINT_SIZE_BYTES;
        self.digest = Self::CHECKPOINT_DIGEST;
        self
    }

    /// Returns the metadata with its data marked as omitted, as for a witness. An empty snapshot is
    /// returned unchanged.
    #[must_use]
    pub fn without_data(mut self) -> Self {
        if self.size_bytes > 0 {
            self.size_bytes = 0;
            self.digest = Self::WITHOUT_DATA;
        }
        self
    }

    /// Returns the index of the last entry that the snapshot covers.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.position.index
    }
}
