//! Outcomes that a schedule injects into single messages and disk operations.

use serde::{Deserialize, Serialize};

use super::is_default;
use crate::{random::prf::RunKey, units::Ns};

/// One exceptional fate, keyed by what it is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Exception {
    /// A message that is lost, copied, or takes another time than the ordinary.
    Message {
        /// Which message.
        id: MessageId,
        /// Lost altogether.
        #[serde(default, skip_serializing_if = "is_default")]
        lost: bool,
        /// Delay instead of the ordinary one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        delay_ns: Option<Ns>,
        /// Extra copies, each with its delay.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        copies_ns: Vec<Ns>,
    },
    /// A disk operation that takes another time than the ordinary.
    Disk {
        /// Which operation.
        id: DiskOpId,
        /// Latency instead.
        latency_ns: Ns,
    },
    /// What power loss leaves of a node's unfinished writes.
    PowerLoss {
        /// Node.
        node: u64,
        /// Which start of the node it ended.
        boot: u64,
        /// How many of the unfinished writes survive, as a prefix.
        keep: u64,
    },
    /// From the end of an event on, chance is another. What was before stays as it was.
    Redraw {
        /// Number of the event.
        after: u64,
        /// Key of all draws from then on.
        key: RunKey,
        /// What is listed counts no more, and the plan's laws draw exceptional fates.
        #[serde(default, skip_serializing_if = "is_default")]
        drawn: bool,
    },
    /// Anything this version does not know: kept, counted as not applied.
    #[serde(skip)]
    Unknown(serde_json::Value),
}

/// Identity of a message: `nth` counts earlier messages with the same other fields since the
/// sender last changed role or booted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId {
    /// Sender.
    pub from: u64,
    /// Receiver.
    pub to: u64,
    /// Kind number.
    pub kind: u8,
    /// Sender's term.
    pub term: u64,
    /// First log index it is about.
    pub first: u64,
    /// Last log index it is about.
    pub last: u64,
    /// Which one of its like.
    pub nth: u64,
}

/// Identity of a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskOpId {
    /// Node.
    pub node: u64,
    /// Which start of the node.
    pub boot: u64,
    /// 1 write, 2 read, 3 apply.
    pub kind: u8,
    /// First index touched.
    pub first: u64,
    /// Last index touched.
    pub last: u64,
    /// Which one of its like in this boot.
    pub nth: u64,
}

impl DiskOpId {
    /// A write of hard state, truncation and entries.
    pub const WRITE: u8 = 1;
    /// Reading entries back.
    pub const READ: u8 = 2;
    /// Applying entries to the machine.
    pub const APPLY: u8 = 3;
}
