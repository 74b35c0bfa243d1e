//! Snapshot types and tools (thesis §5).
//!
//! Each node independently snapshots its state machine when its log has grown enough, and compacts
//! the log once the snapshot is durable. A leader sends its newest snapshot to a peer that needs
//! compacted entries.

pub(crate) mod catalogue;
pub(crate) mod choose;
pub mod chunk;
mod emitted;
pub(crate) mod meta;
mod policy;
pub(crate) mod sizes;
pub(crate) mod state;
pub(crate) mod stored;

use core::fmt;

use crate::{
    base::text,
    message::DiskBinding,
    snapshot::meta::SnapshotMeta,
    types::{LogIndex, NodeId, Origin, StageId, Term},
};

/// The opaque id of a `TakeSnapshot` or `SendSnapshot` request. The driver passes it back unchanged
/// with the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotId {
    pub(crate) tag: u64,
    pub(crate) number: u64,
}

impl SnapshotId {
    /// The id of a snapshot that a server exports without a request of its node.
    #[cfg(feature = "rsm")]
    pub(crate) const EXPORT: Self = Self { tag: 0, number: 0 };
    /// The id of a transfer that a peer has asked for. The node issues no id with the number 0.
    #[cfg(feature = "rsm")]
    pub(crate) const ASKED_BY_PEER: Self = Self { tag: 1, number: 0 };

    /// Returns the request's sequence number within this boot, starting at 1.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }
}

/// The driver's report that a requested snapshot is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotTaken {
    /// The id of the `TakeSnapshot` request.
    pub id: SnapshotId,
    /// The digest of the snapshot data, as computed by the driver.
    pub digest: u64,
    /// The size of the snapshot data in bytes. [`SnapshotMeta::SIZE_UNKNOWN`] is rejected.
    pub size_bytes: u64,
}

/// The error returned when `Node::take_snapshot` is rejected. The node is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum TakeSnapshotError {
    /// Another snapshot is being taken or persisted. Wait for it to finish.
    InProgress,
    /// Nothing has been committed since the newest snapshot, so use that one.
    NothingNew {
        /// The index of the newest snapshot, or 0 if there is none.
        newest: LogIndex,
    },
    /// This node is still waiting to receive its state machine data. Take the snapshot on another
    /// node.
    NoData,
    /// The node has halted and must be restarted from disk.
    Halted,
}

impl fmt::Display for TakeSnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InProgress => {
                f.write_str("a snapshot is already being taken or received; retry when it is done")
            }
            Self::NothingNew { newest } => {
                write!(f, "no entry has been committed since the snapshot at index {newest}")
            }
            Self::NoData => f.write_str(
                "this node is still waiting for its data; take the snapshot on another node",
            ),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for TakeSnapshotError {}

/// The reason why a snapshot transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SendFailure {
    /// The receiver was too busy to accept the snapshot.
    Overloaded,
    /// The transfer failed for any other reason.
    Failed,
}

impl fmt::Display for SendFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Overloaded => "the receiver is too busy to accept the snapshot",
            Self::Failed => "the snapshot transfer failed",
        })
    }
}

impl core::error::Error for SendFailure {}

/// The driver's report that it has received a snapshot completely, verified its digest, and stored
/// it durably as a stage.
///
/// If the node rejects the report, the driver must delete the stage. Otherwise the node later names
/// the stage in the `Persist` that publishes it or in `DiscardSnapshot`, unless it crashes or halts
/// first.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReceivedSnapshot {
    /// The id under which the driver stored the snapshot data.
    pub stage: StageId,
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// The node that sent the snapshot.
    pub from: NodeId,
    /// The sender's term, from its `SendSnapshot` request.
    pub term: Term,
    /// The sender's cluster, group and recovery epoch (which identifies the latest forced recovery
    /// from a lost majority), from its `SendSnapshot` request.
    pub origin: Origin,
    /// The sender's disk, from its `SendSnapshot` request.
    #[cfg_attr(feature = "serde", serde(default))]
    pub from_disk: Option<DiskBinding>,
}

/// The part of a write that publishes a snapshot, which makes it the one that the next boot starts
/// from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PublishSnapshot {
    /// The id under which the driver stored the snapshot data, or `None` if the snapshot has no
    /// data.
    pub stage: Option<StageId>,
    /// The snapshot metadata, to be stored durably.
    pub meta: SnapshotMeta,
    /// Whether to keep the log. If `false`, the driver empties the log so that it continues after
    /// `meta.index()`.
    pub keep_log: bool,
}
