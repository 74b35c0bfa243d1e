//! A resumable protocol for transferring snapshots in chunks (thesis §5.1).
//!
//! The sender offers a snapshot by its metadata, and the receiver replies with the offset from
//! which it needs the data. The sender then keeps a window of chunks in flight. Acknowledgements
//! are cumulative, so a lost, duplicated, reordered or corrupt message costs at most a
//! retransmission, and a transfer can resume after a restart. Only an offer starts a transfer, and
//! a snapshot is reported only when it is complete and matches its digest.
//!
//! [`ChunkSender`] and [`ChunkReceiver`] perform no I/O. Like a node, each has `step`, `poll` and
//! `deadline` methods. [`crate::driver::Transfers`] manages all transfers of one node. A driver
//! that has its own way of copying files does not need this module.

pub(crate) mod digest;
pub(crate) mod receiver;
pub(crate) mod sender;

use alloc::boxed::Box;
use core::fmt;

use bytes::Bytes;

pub use digest::SnapshotDigest;
pub use receiver::{ChunkReceiver, Partial, ReceiverInput, ReceiverOutput};
pub use sender::{ChunkSender, SenderInput, SenderOutput};

use crate::{
    message::DiskBinding,
    snapshot::meta::SnapshotMeta,
    types::{LogPosition, NodeId, Origin, Term},
};

/// Identifies a snapshot transfer by its sender, term and snapshot position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamId {
    /// The node that sends the snapshot. It is the leader, unless the receiver has asked a peer.
    pub leader: NodeId,
    /// The sender's term.
    pub term: Term,
    /// The position of the last entry that the snapshot covers.
    pub position: LogPosition,
    /// The sender's cluster, group and recovery epoch (which identifies the latest forced recovery
    /// from a lost majority). The receiving node checks them when the snapshot is complete.
    pub origin: Origin,
    /// The sender's disk, which the receiving node also checks when the snapshot is complete.
    #[cfg_attr(feature = "serde", serde(default))]
    pub from_disk: Option<DiskBinding>,
}

/// A message between a [`ChunkSender`] and a [`ChunkReceiver`]. Any message may be lost,
/// duplicated, delayed or reordered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChunkMessage {
    /// From the sender: offers a snapshot. The receiver replies with `Want`, `Done` or `Refuse`.
    Offer {
        /// The transfer that this message belongs to.
        stream: StreamId,
        /// The metadata of the offered snapshot.
        meta: Box<SnapshotMeta>,
    },
    /// From the sender: one chunk of the snapshot data.
    Data {
        /// The transfer that this message belongs to.
        stream: StreamId,
        /// The byte offset of the chunk in the snapshot.
        offset: u64,
        /// The [`SnapshotDigest::of_chunk`] of `offset` and `bytes`.
        checksum: u64,
        /// The chunk's data, which is never empty.
        bytes: Bytes,
    },
    /// From the sender: aborts the transfer.
    Cancel {
        /// The transfer that this message belongs to.
        stream: StreamId,
    },
    /// From the receiver: acknowledges all bytes below `offset`, and requests the rest.
    Want {
        /// The transfer that this message belongs to.
        stream: StreamId,
        /// The receiver's session id. Offsets only increase within a session, but a new session,
        /// for example after a restart, may start at any offset.
        session: u64,
        /// The offset of the first byte that the receiver has not written.
        offset: u64,
    },
    /// From the receiver: the snapshot is complete, verified and durable, or is no longer needed.
    Done {
        /// The transfer that this message belongs to.
        stream: StreamId,
    },
    /// From the receiver: rejects or aborts the transfer.
    Refuse {
        /// The transfer that this message belongs to.
        stream: StreamId,
        /// The reason for the rejection.
        why: ChunkRefusal,
    },
}

/// The reason why a receiver rejects or aborts a snapshot transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChunkRefusal {
    /// The receiver is busy, or is receiving another snapshot. Retry later.
    Overloaded,
    /// The receiver knows a newer term than the sender's.
    StaleTerm,
    /// The snapshot exceeds the receiver's [`ChunkOptions::size_bytes_max`].
    TooLarge,
    /// The data did not match its digest or could not be stored, and was discarded.
    Broken,
    /// The receiver has no such transfer in progress. The sender must offer the snapshot again.
    Unknown,
}

impl fmt::Display for ChunkRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Overloaded => "the receiver is busy; retry later",
            Self::StaleTerm => "the receiver knows a newer term than the sender",
            Self::TooLarge => "the snapshot exceeds the receiver's size_bytes_max",
            Self::Broken => "the snapshot was corrupt or could not be stored",
            Self::Unknown => "the receiver has no such transfer; offer the snapshot again",
        })
    }
}

impl core::error::Error for ChunkRefusal {}

impl ChunkMessage {
    /// Returns the transfer that this message belongs to.
    #[must_use]
    pub const fn stream(&self) -> StreamId {
        match self {
            Self::Offer { stream, .. }
            | Self::Data { stream, .. }
            | Self::Cancel { stream }
            | Self::Want { stream, .. }
            | Self::Done { stream }
            | Self::Refuse { stream, .. } => *stream,
        }
    }

    pub(crate) const fn stream_mut(&mut self) -> &mut StreamId {
        match self {
            Self::Offer { stream, .. }
            | Self::Data { stream, .. }
            | Self::Cancel { stream }
            | Self::Want { stream, .. }
            | Self::Done { stream }
            | Self::Refuse { stream, .. } => stream,
        }
    }
}

/// The limits and timeouts of chunked snapshot transfers. Use the same values on all nodes. Every
/// value must be above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ChunkOptions {
    /// The size of a chunk in bytes; the last one may be smaller. Default: 1 MiB.
    ///
    /// Larger chunks need fewer messages, but delay other traffic on the same connection. A
    /// receiver ignores chunks that are larger than its own value.
    pub chunk_bytes: u32,
    /// The maximum number of unacknowledged chunks. Default: 4.
    ///
    /// Throughput is at most `window * chunk_bytes` per round trip, and each side may buffer about
    /// that much memory.
    pub window: u32,
    /// After this long without progress the sender asks for the receiver's offset, and retransmits
    /// if the reply shows that chunks were lost. Default 1 s.
    pub resend_ns: u64,
    /// Timeouts in a row without a reply before the sender gives up. While chunks are in flight it
    /// also waits for `idle_ns`. Default 10.
    pub resends_max: u32,
    /// How long the receiver waits without a message before it suspends a transfer and accepts any
    /// other offer, in nanoseconds. Default: 30 s.
    ///
    /// The sender also gives up if no new byte is acknowledged for ten times this long.
    pub idle_ns: u64,
    /// The size of the largest snapshot that the receiver accepts, in bytes. Default: 1 TiB.
    ///
    /// This protects the receiver's disk, but a member cannot catch up from a snapshot that exceeds
    /// it.
    pub size_bytes_max: u64,
}

impl Default for ChunkOptions {
    fn default() -> Self {
        Self {
            chunk_bytes: 1 << 20,
            window: 4,
            resend_ns: 1_000_000_000,
            resends_max: 10,
            idle_ns: 30_000_000_000,
            size_bytes_max: 1 << 40,
        }
    }
}

/// An alias that keeps serde from treating the field as borrowed from the input for `'static`.
type LimitName = &'static str;

/// Deserializes the name of a chunk option.
#[cfg(feature = "serde")]
fn limit_name<'de, D: serde::Deserializer<'de>>(from: D) -> Result<LimitName, D::Error> {
    crate::options::one_of(ChunkOptions::default().limits().map(|(name, _)| name), from)
}

/// The error returned when [`ChunkOptions`] are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChunkOptionsError {
    /// The option with this name must be above 0.
    Zero(#[cfg_attr(feature = "serde", serde(deserialize_with = "limit_name"))] LimitName),
}

impl fmt::Display for ChunkOptionsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Zero(name) => write!(f, "{name} must be above 0"),
        }
    }
}

impl core::error::Error for ChunkOptionsError {}

impl ChunkOptions {
    /// Returns the name and value of every option.
    fn limits(&self) -> [(&'static str, u64); 6] {
        [
            ("chunk_bytes", u64::from(self.chunk_bytes)),
            ("window", u64::from(self.window)),
            ("resend_ns", self.resend_ns),
            ("resends_max", u64::from(self.resends_max)),
            ("idle_ns", self.idle_ns),
            ("size_bytes_max", self.size_bytes_max),
        ]
    }

    /// Checks that every option is above 0.
    ///
    /// # Errors
    /// Returns [`ChunkOptionsError::Zero`] with the name of the first option that is 0.
    pub fn validate(&self) -> Result<(), ChunkOptionsError> {
        match self.limits().iter().find(|(_, value)| *value == 0) {
            Some((name, _)) => Err(ChunkOptionsError::Zero(name)),
            None => Ok(()),
        }
    }

    /// Returns the maximum number of unacknowledged bytes.
    pub(crate) const fn window_bytes(&self) -> u64 {
        (self.chunk_bytes as u64).saturating_mul(self.window as u64)
    }
}
