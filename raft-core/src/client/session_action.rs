//! The outputs of a session client.

use core::fmt;

use super::{
    answer::{AnswerOf, RequestOf},
    call::{Failure, Tag},
};
use crate::{
    NodeId,
    rsm::{Fired, Machine, SessionId},
};

/// The reason why a client's session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionEnd {
    /// The group received nothing from the session for its time to live, or the client has had no
    /// answer for so long that this may be the case. Anything that the session owned may now belong
    /// to another client.
    Expired,
    /// The client closed the session.
    Closed,
    /// The session could not be opened before the deadline, or the request to open it failed.
    NotOpened,
    /// The session could not be opened, because the group has reached its session limit.
    TooMany,
}

impl fmt::Display for SessionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => {
                "the session expired because it was not renewed within its time to live, or was closed by its id"
            }
            Self::Closed => "the client closed the session",
            Self::NotOpened => {
                "no server opened the session in time; check that the cluster has a leader"
            }
            Self::TooMany => {
                "the cluster has too many sessions; close some, or raise `Limits::sessions_max`"
            }
        })
    }
}

/// An output of a [`SessionClient`](super::SessionClient): a request to send, or an event to
/// report. `K` identifies a caller.
pub enum SessionAction<M: Machine, K> {
    /// Send a request to a server.
    Send {
        /// The server to send the request to.
        to: NodeId,
        /// The identifier of this attempt. Send it with the request, and pass it back to the client
        /// with the answer.
        tag: Tag,
        /// The request to send.
        request: RequestOf<M>,
    },
    /// The session was opened and has this id.
    Opened(SessionId),
    /// A caller's request has completed.
    Done {
        /// The caller that submitted the request.
        caller: K,
        /// The server's answer, or the reason for the failure. [`Failure::Unknown`] means that a
        /// command may have been executed.
        result: Result<AnswerOf<M>, Failure>,
    },
    /// A watch fired and is no longer registered. Query again to see what changed.
    Fired {
        /// The number that [`SessionClient::watch`](super::SessionClient::watch) returned.
        watch: u64,
        /// The reason why the watch fired.
        fired: Fired,
    },
    /// The session has ended, and all its writes have completed. Reads continue, because they do
    /// not need a session.
    Ended(SessionEnd),
}
