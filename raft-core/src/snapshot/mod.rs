//! Snapshots: standing in for a prefix of the log.
//!
//! Each node takes its own snapshots, of what it has applied, when its log has grown enough, and drops
//! the log behind them once they are durable. A peer that needs what was dropped is sent the newest
//! one. Thesis §5.

pub(crate) mod catalogue;
pub(crate) mod choose;
pub mod chunk;
pub(crate) mod meta;
pub(crate) mod sizes;
pub(crate) mod state;
pub(crate) mod stored;

use core::fmt;

use crate::{
    base::text,
    snapshot::meta::SnapshotMeta,
    types::{LogIndex, NodeId, Origin, StageId, Term},
};

/// Names one `TakeSnapshot` or `SendSnapshot`. Opaque: give it back unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotId {
    pub(crate) tag: u64,
    pub(crate) number: u64,
}

impl SnapshotId {
    /// Counts the requests of this boot from 1.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }
}

/// A snapshot that was asked for is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotTaken {
    /// The request.
    pub id: SnapshotId,
    /// Digest of its data, as the driver computes it.
    pub digest: u64,
    /// Bytes of its data; [`SnapshotMeta::SIZE_UNKNOWN`] is refused.
    pub size_bytes: u64,
}

/// Why no snapshot is taken on request. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum TakeSnapshotError {
    /// One is being taken; wait for it.
    InProgress,
    /// Nothing was applied since the newest one: use that.
    NothingNew {
        /// Its index; 0 if nothing was ever applied.
        newest: LogIndex,
    },
    /// This node has not been given the data yet that its log stands on: take it elsewhere.
    NoData,
    /// Restart the node from disk.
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

/// Why a snapshot did not reach a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SendFailure {
    /// The receiver has too much to do; try again later.
    Overloaded,
    /// The transport failed.
    Failed,
}

/// A snapshot that is staged here: whole, checked against its digest, and durable. If the step
/// that reports it is refused, the driver throws the stage away; else it hears of the stage again,
/// in the `Persist` that publishes it or in `DiscardSnapshot`, or this boot ends before.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReceivedSnapshot {
    /// Where the driver keeps it.
    pub stage: StageId,
    /// What it stands for.
    pub meta: SnapshotMeta,
    /// Who sent it.
    pub from: NodeId,
    /// The term it was sent in.
    pub term: Term,
    /// Of which cluster, group and epoch the sender is, as it said itself.
    pub origin: Origin,
}

/// The part of a write that publishes a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PublishSnapshot {
    /// Which staged snapshot; `None` if there is no data to it.
    pub stage: Option<StageId>,
    /// What it stands for.
    pub meta: SnapshotMeta,
    /// Whether the log above `meta.index()` stays; else the log is emptied and goes on there.
    pub keep_log: bool,
}
