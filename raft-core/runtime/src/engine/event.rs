//! The events that an engine receives and the actions that it emits.

use std::{any::Any, io};

use bytes::Bytes;
use raft_core::{GroupId, NodeId};

use super::Decided;
use crate::{Access, Identity};

/// Identifies a connection. A number is never used twice in one engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionId {
    /// A connection that the other end opened. The listener chooses the number.
    Accepted(u64),
    /// A connection that the engine requested with [`Action::Dial`].
    Dialed(u64),
}

/// Something that happened outside the engine.
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Event {
    /// A connection was accepted from the address `from`, and its transport handshake succeeded.
    Accepted { connection: ConnectionId, identity: Identity, from: String },
    /// A connection from the address `from` failed its transport handshake.
    NotAccepted { from: String, error: io::Error },
    /// The connection of an [`Action::Dial`] is established.
    Connected { connection: ConnectionId, identity: Identity },
    /// The other end of a connection has less than [`Access::Full`]. This event directly follows
    /// the connection's `Accepted` or `Connected`.
    Restricted { connection: ConnectionId, access: Access },
    /// Bytes have arrived on a connection.
    Received { connection: ConnectionId, bytes: Bytes },
    /// The transport has taken this many bytes of earlier [`Action::Send`]s.
    Sent { connection: ConnectionId, bytes: usize },
    /// A connection has ended or could not be established. `error` is `None` if the other end
    /// closed it.
    Closed { connection: ConnectionId, error: Option<io::Error> },
    /// A [`Work`] has run.
    Finished(Completion),
}

/// Something that the engine needs to have done.
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// Connect to `address`, where the engine expects `node`, or any server if `node` is `None`.
    /// The engine enforces the timeout with [`Action::Close`].
    Dial { connection: ConnectionId, address: String, node: Option<NodeId> },
    /// Write these bytes after all earlier ones. The engine bounds the bytes that are not yet
    /// reported in [`Event::Sent`].
    Send { connection: ConnectionId, bytes: Bytes },
    /// Stop reading from a connection, or continue. Writing is not affected.
    Pause { connection: ConnectionId, is_paused: bool },
    /// Close a connection or abandon a dial. Later events of the connection are ignored. If `flush`
    /// is set, try for a short time to deliver the pending bytes first.
    Close { connection: ConnectionId, flush: bool },
    /// Run this work after all earlier work of its queue.
    Run(Work),
    /// Write a line to the operator's log.
    Log(Level, Box<Decided>),
    /// The engine has stopped and has no work in flight. Dropping it notifies its handles.
    Stop,
}

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The process cannot continue, or needs an operator.
    Error,
    /// Something failed that the process can recover from.
    Warn,
    /// An ordinary change, such as an election.
    Info,
    /// A frequent event, such as an ordinary change in one of many named groups.
    Debug,
}

/// A sequence of work that must run in order. Different queues may run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// Writes and reads of the log.
    Log,
    /// Operations on files other than the log, and slow computations on a copy of a state.
    Files,
    /// The building and checking of snapshots. It takes long, and must not delay a snapshot transfer.
    Upkeep,
    /// Calls into the state machine of a group. Any free thread may run them, because the engine emits
    /// one at a time. Only the work that drops a replica may overlap an earlier call.
    Machine(GroupId),
}

/// Work that may block, such as a disk write or a call into a state machine.
pub struct Work {
    queue: Queue,
    is_quick: bool,
    is_usually_quick: bool,
    job: Box<dyn FnOnce() -> Completion + Send>,
}

/// The result of a [`Work`], to be passed back in [`Event::Finished`].
pub struct Completion {
    /// The receiver of the result: the group that requested the work, or `None` for the host's disk.
    /// Work on behalf of all named groups has the id of the empty name, which no group has.
    pub(super) group: Option<GroupId>,
    pub(super) result: Box<dyn Any + Send>,
}

impl Work {
    pub(super) fn new<T: Send + 'static>(
        queue: Queue,
        group: Option<GroupId>,
        is_quick: bool,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Self {
        let job = Box::new(move || Completion { group, result: Box::new(job()) });
        Self { queue, is_quick, is_usually_quick: false, job }
    }

    pub(super) fn usually_quick(self, is_usually_quick: bool) -> Self {
        Self { is_usually_quick, ..self }
    }

    /// Returns the queue that this work belongs to.
    #[must_use]
    pub const fn queue(&self) -> Queue {
        self.queue
    }

    /// Returns whether the work does not block, so that it may run on the engine's own thread.
    /// Quick work never has to wait for slow work of its queue.
    #[must_use]
    pub const fn is_quick(&self) -> bool {
        self.is_quick
    }

    /// Returns whether the work only runs commands and queries of a state machine in memory. The engine's own
    /// thread may run it if another thread can take over the engine meanwhile.
    #[must_use]
    pub const fn is_usually_quick(&self) -> bool {
        self.is_usually_quick
    }

    /// Runs the work. A panic of the state machine is caught and reported in the result.
    #[must_use]
    pub fn run(self) -> Completion {
        (self.job)()
    }
}
