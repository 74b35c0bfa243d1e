//! The reason why the servers have rejected a handle's requests, which explains a later timeout.

use raft_core::{
    NodeId,
    client::Answer,
    rsm::{Refusal, Response},
};

/// The most informative response since a request last completed.
#[derive(Clone, Copy, Default)]
pub(super) enum Rejection {
    /// No server has rejected a request.
    #[default]
    None,
    Redirected(NodeId),
    NoLeader,
    Busy,
    OutOfService,
    /// The group does not know the session of a write.
    NoSession,
}

impl Rejection {
    pub(super) const fn update<R, A>(&mut self, answer: &Answer<R, A>) {
        *self = match (answer, *self) {
            // The leader's own response says more than a follower's pointer to it.
            (Answer::NotLeader(Some(_)), Self::Busy | Self::OutOfService) => return,
            (Answer::NotLeader(Some((leader, _))), _) => Self::Redirected(*leader),
            (Answer::NotLeader(None) | Answer::Unknown, _) => Self::NoLeader,
            (Answer::Busy, _) => Self::Busy,
            (Answer::OutOfService, _) => Self::OutOfService,
            (
                Answer::Written(Response::Refused(Refusal::SessionEnded | Refusal::NoSuchSession)),
                _,
            ) => Self::NoSession,
            (Answer::Batch { responses, .. }, _)
                if matches!(
                    responses.as_slice(),
                    [.., Response::Refused(Refusal::SessionEnded | Refusal::NoSuchSession)]
                ) =>
            {
                Self::NoSession
            }
            _ => Self::None,
        };
    }

    /// Describes the cause of a timeout, unless that is the lack of a leader. `is_connected` tells
    /// whether a server can be reached.
    pub(super) fn describe(self, is_connected: impl Fn(NodeId) -> bool) -> Option<&'static str> {
        const SLOW: &str = "the servers are reachable, but the leader has not completed the request; \
                            its state machine or its disk may be slow, or it may have just lost \
                            its majority";

        match self {
            Self::None => Some(SLOW),
            Self::Redirected(leader) => is_connected(leader).then_some(SLOW),
            Self::NoLeader => None,
            Self::NoSession => Some(
                "the group no longer has the session of this handle, because that has expired or \
                 the group has been restored, recovered or created again",
            ),
            Self::Busy => Some(
                "the leader responds, but has not accepted the request, because it is overloaded \
                 or cannot commit",
            ),
            Self::OutOfService => Some(
                "the servers respond, but cannot serve requests, for example because they wait for \
                 `init` or their state machines have stopped or diverged; their status and their logs have the cause",
            ),
        }
    }
}
