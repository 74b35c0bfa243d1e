//! What a session's client hands out.

use core::fmt;

use super::{
    answer::{Answer, Request},
    light::{Failure, Tag},
};
use crate::{
    NodeId,
    rsm::{Fired, Machine, SessionId},
};

type RequestOf<M> = Request<<M as Machine>::Command, <M as Machine>::Query>;
type AnswerOf<M> = Answer<<M as Machine>::Reply, <M as Machine>::Answer>;

/// Why a session is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionEnd {
    /// The group heard nothing of it for its time to live, or nobody has answered for so long that
    /// this may be so. What the session held may be somebody else's now.
    Expired,
    /// Its client closed it.
    Closed,
    /// No server opened it in time.
    NotOpened,
    /// The group has as many sessions as it takes.
    TooMany,
}

impl fmt::Display for SessionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => {
                "the session expired because it was not renewed within its time to live"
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

/// What a session's client wants done, or has to tell. `K` names a caller.
pub enum SessionAction<M: Machine, K> {
    /// Send this to a server.
    Send {
        /// Which.
        to: NodeId,
        /// Goes along, and comes back with the answer.
        tag: Tag,
        /// What to ask.
        request: RequestOf<M>,
    },
    /// The session is open.
    Opened(SessionId),
    /// A request has ended.
    Done {
        /// Whose.
        caller: K,
        /// How. [`Failure::Unknown`] says that a command may have run.
        result: Result<AnswerOf<M>, Failure>,
    },
    /// A watch fired, and is over. Ask again to see what changed.
    Fired {
        /// What [`SessionClient::watch`](super::SessionClient::watch) gave.
        watch: u64,
        /// Why.
        fired: Fired,
    },
    /// The session is over, and every request of it has ended.
    Ended(SessionEnd),
}
