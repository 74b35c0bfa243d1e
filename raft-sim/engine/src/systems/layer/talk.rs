//! The messages between clients and servers.

use raft_core::client::{Answer, Request, Tag};

use super::{Command, Found, Line, Query, Reply};

/// A client's request to the simulated application.
pub type Asked = Request<Command, Query>;

/// The number of the client that has no session.
pub(super) const LIGHT: u64 = 0;

/// A message between a client and a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Talk {
    /// A request, with its sender and the tag that the response will repeat.
    Ask(Line, Tag, Asked),
    /// A response or a watch event.
    Tell {
        /// The receiving client.
        to: Line,
        /// The boot of the sending server.
        boot: u64,
        /// The tag of the request.
        tag: Tag,
        /// The contents of the response or event.
        answer: Answer<Reply, Found>,
        /// The number to acknowledge, if the server retransmits this message until acknowledged.
        notice: Option<u64>,
    },
    /// The acknowledgement of a watch event.
    Heard {
        /// The boot of the server in which the event was sent.
        boot: u64,
        /// The number of the acknowledged event.
        notice: u64,
    },
}

impl Talk {
    /// Returns whether this is a request without a session, which the network must not duplicate.
    pub(crate) const fn is_call(&self) -> bool {
        matches!(self, Self::Ask(Line { number: LIGHT, .. }, ..))
    }
}
