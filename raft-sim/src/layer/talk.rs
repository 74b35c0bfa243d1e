//! What clients and servers say to each other.

use raft_core::client::{Answer, Request, Tag};

use super::{Command, Found, Line, Query, Reply};

/// A request on its way.
pub type Asked = Request<Command, Query>;

/// The line of the client without a session.
pub(super) const LIGHT: u64 = 0;

/// Something that is said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Talk {
    /// A request.
    Ask(Line, Tag, Asked),
    /// An answer.
    Tell {
        /// To whom.
        to: Line,
        /// The boot of the server.
        boot: u64,
        /// As it came with the request.
        tag: Tag,
        /// What it says.
        answer: Answer<Reply, Found>,
        /// A number if it must be heard: it is told again until then.
        notice: Option<u64>,
    },
    /// A notice was heard, which was told in this boot.
    Heard {
        /// The boot.
        boot: u64,
        /// The notice.
        notice: u64,
    },
}

impl Talk {
    /// Whether it is a request without a session, which must not come twice.
    pub(crate) const fn is_call(&self) -> bool {
        matches!(self, Self::Ask(Line { number: LIGHT, .. }, ..))
    }
}
