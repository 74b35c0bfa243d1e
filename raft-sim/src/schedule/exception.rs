//! Outcomes that a schedule injects into single messages and disk operations.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{random::prf::RunKey, units::Ns};

/// An exceptional outcome that a schedule prescribes for one message, disk operation or power loss,
/// or a change of the run key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Exception {
    /// A message is dropped, duplicated or given a specific delay.
    Message {
        /// The identity of the message.
        id: MessageId,
        /// Whether the message is dropped.
        #[serde(default, skip_serializing_if = "is_default")]
        lost: bool,
        /// The delay that replaces the ordinary one, in nanoseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        delay_ns: Option<Ns>,
        /// The delay of each duplicate, in nanoseconds.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        copies_ns: Vec<Ns>,
    },
    /// A disk operation is given a specific latency.
    Disk {
        /// The identity of the operation.
        id: DiskOpId,
        /// The latency that replaces the ordinary one, in nanoseconds.
        latency_ns: Ns,
    },
    /// Some of a node's unfinished writes survive a power loss.
    PowerLoss {
        /// The node that loses power.
        node: u64,
        /// The boot number of the process that the power loss ends.
        boot: u64,
        /// The number of unfinished writes that survive, counted from the oldest.
        keep: u64,
    },
    /// The run switches to a new random key after an event. The run up to that event is unchanged.
    Redraw {
        /// The number of the last event that uses the old key.
        after: u64,
        /// The key for all later random decisions.
        key: RunKey,
        /// Whether to discard the listed exceptions from then on, and sample new ones at the plan's
        /// rates.
        #[serde(default, skip_serializing_if = "is_default")]
        drawn: bool,
    },
    /// An exception of a kind that this version does not know. It is preserved and counted as not
    /// applied.
    #[serde(skip)]
    Unknown(serde_json::Value),
}

/// The identity of a message, which determines whether it is dropped, delayed or duplicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId {
    /// The sending node.
    pub from: u64,
    /// The receiving node.
    pub to: u64,
    /// The number of the message's kind, as defined by `MessageKind`.
    pub kind: u8,
    /// The sender's term.
    pub term: u64,
    /// The first log index that the message refers to.
    pub first: u64,
    /// The last log index that the message refers to.
    pub last: u64,
    /// The number of earlier messages with the same other fields since the sender last restarted or
    /// changed role.
    pub nth: u64,
}

/// The identity of a disk operation, which determines its latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskOpId {
    /// The node that owns the disk.
    pub node: u64,
    /// The node's boot number.
    pub boot: u64,
    /// The kind of operation: 1 for a write, 2 for a read, 3 for an apply and 4 for writing a
    /// snapshot.
    pub kind: u8,
    /// The first log index that the operation covers.
    pub first: u64,
    /// The last log index that the operation covers.
    pub last: u64,
    /// The number of earlier operations with the same other fields.
    pub nth: u64,
}

impl DiskOpId {
    /// The kind of a write, which can change the hard state, truncate the log and append entries.
    pub const WRITE: u8 = 1;
    /// The kind of an operation that reads entries from the log.
    pub const READ: u8 = 2;
    /// The kind of an operation that applies entries to the state machine.
    pub const APPLY: u8 = 3;
}
