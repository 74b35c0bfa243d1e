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

#[cfg(test)]
mod tests {
    use raft_core::{Role, Term};

    use super::*;
    use crate::engine::network::frame::{Control, split};

    /// The variant numbers of `Control::Reply` and `CommandReply::Status`, around request id 7.
    const HEAD: [u8; 3] = [5, 7, 0];

    fn status(health: Health) -> NodeStatus {
        NodeStatus {
            role: Role::Follower,
            term: Term(3),
            summary: "n2".into(),
            health: Some(health),
            applied: Some(LogIndex(9)),
            version: Some(1),
            failed_entry: None,
            damage: None,
        }
    }

    fn decode(body: &[u8]) -> CommandReply {
        let Some(Control::Reply(7, reply)) = Control::decode(body) else { panic!("{body:?}") };
        reply
    }

    #[test]
    fn an_older_client_reads_a_diverged_server_as_damaged() {
        let frame = Control::Reply(7, CommandReply::status(status(Health::Diverged))).encode();
        let (_, body) = split(&frame);

        let older = postcard::from_bytes::<([u8; 3], NodeStatus)>(body);
        assert_eq!(older, Ok((HEAD, status(Health::Damaged))));
        assert_eq!(decode(body).into_status(), Some(status(Health::Diverged)));
    }

    #[test]
    fn the_status_of_an_older_server_is_read_without_an_extension() {
        let body = postcard::to_allocvec(&(HEAD, status(Health::Damaged))).unwrap();
        assert!(matches!(decode(&body), CommandReply::Status(_, None)));
        assert_eq!(decode(&body).into_status(), Some(status(Health::Damaged)));
    }
}
