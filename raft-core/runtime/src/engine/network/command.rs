//! The administrative requests that the runtime adds to the core's protocol, and their replies.
//! Variants are only ever appended.

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use crate::NodeStatus;

/// An administrative request for which the core's protocol has no frame.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Status,
    Skip { index: LogIndex, digest: u64 },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CommandReply {
    Status(NodeStatus),
    Begun,
    Declined(String),
}
