//! Outcomes that a schedule injects into single messages and disk operations.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{random::prf::RunKey, units::Ns};

/// An exceptional outcome that a schedule prescribes for one message, disk operation or power loss,
/// a change of the run key, or an explicit step.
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
    /// Until the faults are healed, timers fire, messages arrive and clients send requests only if a
    /// step lists them, and writes take the disk's minimum latency unless a step delays them. The
    /// steps are the five variants that follow. The system `runtime` ignores all six.
    Manual {},
    /// A node that is not the leader starts an election or a pre-vote. Its clock jumps forward if
    /// its timer is not due, except in a run with leases, in which the step then has no effect.
    Timeout {
        /// The node whose election timer fires.
        node: u64,
        /// The simulated time of the step, in nanoseconds.
        at_ns: Ns,
    },
    /// A node's next timer fires, for example a leader's heartbeat timer. Its clock jumps forward as
    /// for [`Exception::Timeout`].
    Tick {
        /// The node whose timer fires.
        node: u64,
        /// The simulated time of the step, in nanoseconds.
        at_ns: Ns,
    },
    /// A message arrives. Of the undelivered messages of its kind on the link, this is the last that
    /// was sent up to `sent_ns` and `nth`, or else the first after that.
    Deliver {
        /// The sending node.
        from: u64,
        /// The receiving node.
        to: u64,
        /// The number of the message's kind, as defined by `MessageKind`.
        message: u8,
        /// The simulated time at which the message was sent, in nanoseconds.
        sent_ns: Ns,
        /// The number of earlier messages with the same link, kind and time of sending.
        #[serde(default, skip_serializing_if = "is_default")]
        nth: u32,
        /// Whether to duplicate a delivered message instead of selecting an undelivered one.
        #[serde(default, skip_serializing_if = "is_default")]
        again: bool,
        /// The simulated time of the step, in nanoseconds.
        at_ns: Ns,
    },
    /// One write that a node submits between `at_ns` and `done_ns` completes at `done_ns`.
    Write {
        /// The node that owns the disk.
        node: u64,
        /// The earliest simulated time at which the write is submitted, in nanoseconds.
        at_ns: Ns,
        /// The simulated time at which the write completes, in nanoseconds.
        done_ns: Ns,
    },
    /// A client operation starts and reaches a node. If the client's previous operation is still
    /// pending, its outcome stays unknown.
    Request {
        /// The client of the operation.
        client: u32,
        /// The number of the operation within its client.
        number: u32,
        /// The node that receives the request.
        node: u64,
        /// The simulated time of the step, in nanoseconds.
        at_ns: Ns,
    },
    /// Asks for the run's materialised schedule to list every step. This is never stored.
    #[doc(hidden)]
    #[serde(skip)]
    Record,
    /// An exception of a kind that this version does not know. It is preserved and counted as not
    /// applied.
    #[serde(skip)]
    Unknown(raft_json::Value),
}

impl Exception {
    /// Returns the simulated time of an explicit step, or `None` for any other exception.
    #[doc(hidden)]
    pub const fn step_time(&self) -> Option<Ns> {
        match self {
            Self::Timeout { at_ns, .. }
            | Self::Tick { at_ns, .. }
            | Self::Deliver { at_ns, .. }
            | Self::Write { at_ns, .. }
            | Self::Request { at_ns, .. } => Some(*at_ns),
            _ => None,
        }
    }

    /// Returns the highest node id in an explicit step, or `None` for any other exception.
    pub(crate) fn highest_node_of_step(&self) -> Option<u64> {
        match *self {
            Self::Deliver { from, to, .. } => Some(from.max(to)),
            Self::Timeout { node, .. }
            | Self::Tick { node, .. }
            | Self::Write { node, .. }
            | Self::Request { node, .. } => Some(node),
            _ => None,
        }
    }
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
    /// changed role. For a message from or to a client, this is the number of the attempt.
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
    /// The number of earlier operations with the same other fields. The system `runtime` counts all
    /// earlier jobs of the process.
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
