//! The administrative requests that the runtime adds to the core's protocol, and their replies.
//! Variants are only ever appended.

use raft_core::{LogIndex, rsm::ComparisonId};
use serde::{Deserialize, Serialize};

use super::{
    comparison::Comparison,
    status::{Health, NodeStatus},
};

/// An administrative request for which the core's protocol has no frame.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Status,
    Skip {
        index: LogIndex,
        digest: u64,
    },
    /// Asks the leader for a new comparison, or for the result of this one.
    Compare(Option<ComparisonId>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CommandReply {
    /// Older clients ignore the extension. Older servers omit it, and do not know `Compare`.
    Status(NodeStatus, Option<StatusExtension>),
    Begun,
    Declined(String),
    /// The comparison to ask for again later, or `None` if the server is not the leader.
    Comparing(Option<ComparisonId>),
    Compared(Comparison),
}

/// The part of a server's status that older clients could not decode in a [`NodeStatus`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusExtension {
    is_diverged: bool,
}

impl CommandReply {
    /// Returns the reply with `status`, in a form that clients of all releases can decode.
    pub(crate) fn status(mut status: NodeStatus) -> Self {
        let is_diverged = status.health == Some(Health::Diverged);
        if is_diverged {
            status.health = Some(Health::Damaged); // That is also live and not ready.
        }
        Self::Status(status, Some(StatusExtension { is_diverged }))
    }

    /// Reverses [`CommandReply::status`].
    pub(crate) fn into_status(self) -> Option<NodeStatus> {
        let Self::Status(mut status, extension) = self else { return None };
        if extension.is_some_and(|extension| extension.is_diverged) {
            status.health = Some(Health::Diverged);
        }
        Some(status)
    }
}
