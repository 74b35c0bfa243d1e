//! The requests that handles pass to their engine.

use std::time::Duration;

use raft_core::{
    ClusterId, Instant, LogIndex, NodeId, ReadLevel, Term,
    client::{
        self, Answer,
        protocol::{Book, Operate, Operated},
    },
    rsm::{Machine, Position, SessionId, Write},
};

use super::{
    call::{Effect, Reply, Timeout},
    command::{Command, CommandReply},
    feed::{End, EndSender, FeedSender},
    identity::{Access, Identity},
    status::Probed,
};
use crate::Result;

/// A request that involves the types of the state machine, except a write in a session. A `key` is chosen by the
/// handle, and is unique among that handle and its clones.
pub(crate) enum Request<M: Machine> {
    Read {
        query: M::Query,
        level: ReadLevel,
        timeout: Timeout,
        reply: Reply<M::Answer>,
    },
    /// A [`Write::Keyed`].
    Keyed {
        write: Box<Write<M::Command>>,
        timeout: Timeout,
        reply: Reply<M::Reply>,
    },
    OpenSession {
        key: u64,
        open: OpenSession,
        timeout: Timeout,
    },
    CloseSession {
        key: u64,
    },
    Watch {
        key: u64,
        query: M::Query,
        answers: FeedSender<Result<M::Answer>>,
    },
    /// Asks for the next answer of a watch.
    Next {
        key: u64,
    },
    Unwatch {
        key: u64,
    },
    /// Reports the commands that are applied while this node leads.
    Subscribe(FeedSender<Applied<M::Command, M::Reply>>),
}

/// A command that was applied, with the command type `C` and the reply type `R`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Applied<C, R> {
    /// The term in which this server reports the command as the leader.
    pub term: Term,
    /// The [`Applying::index`](crate::Applying::index) of the command. It is the same on every server,
    /// so use it to deduplicate side effects.
    pub index: LogIndex,
    /// The session that submitted the command, if any.
    pub session: Option<SessionId>,
    /// The command.
    pub command: C,
    /// The state machine's reply.
    pub reply: R,
}

pub(crate) struct OpenSession {
    pub(crate) ttl: Duration,
    pub(crate) opened: Reply<SessionId>,
    pub(crate) ended: EndSender,
}

/// A request that is the same for every state machine.
pub(crate) enum EngineRequest {
    /// Returns the instant at which a call with this timeout would fail.
    Deadline(Timeout, Reply<Instant>),
    /// Returns the current time once the timeout has passed.
    Sleep(Timeout, Reply<Instant>),
    /// Returns the addresses of the servers, once one of them has been reached. If the flag is set,
    /// fails as soon as each known address has failed once.
    Servers(Timeout, bool, Reply<Book>),
    /// Sends a request to the leader, with retries.
    Ask(Timeout, client::Request<(), ()>, Reply<Answer<(), ()>>),
    /// Waits for a short time, or until the feed has an event after this position.
    AwaitEvents(Position, Reply<Answer<(), ()>>),
    /// Returns the nonce for a new session.
    Nonce(Reply<u128>),
    /// Sends a request to one server, once.
    Operate(Timeout, NodeId, Operation, Reply<OperationReply>),
    /// Returns the term and the end of this node's leadership, once it leads.
    Lead(Reply<(Term, End)>),
    /// Returns this server's metrics in the text format of Prometheus.
    Metrics(Reply<String>),
    /// Returns whether the removal of a node has revoked this certificate.
    IsRevoked(Identity, Access, Reply<bool>),
    /// Returns the id of the cluster that this process has reached, if any.
    ClusterId(Reply<Option<ClusterId>>),
    /// Returns the addresses with which the client was configured.
    Seeds(Reply<Vec<String>>),
    /// Connects to an address only to learn what runs there.
    Probe(String, Reply<Probed>),
    /// Returns the label for a backup of the handle's group, or 0 if the cluster's id is unknown.
    BackupLabel(Reply<u64>),
    Shutdown,
}

/// An administrative request to one server.
pub(crate) enum Operation {
    /// A request of the core's protocol.
    Core(Operate),
    Command(Command),
}

pub(crate) enum OperationReply {
    Core(Operated),
    Command(CommandReply),
}

impl Operation {
    pub(crate) const fn effect(&self) -> Effect {
        match self {
            Self::Core(Operate::Transfer(_))
            | Self::Command(Command::Skip { .. } | Command::Init) => Effect::Possible,
            _ => Effect::None,
        }
    }
}
