//! The actions that the Raft library under test can request from the simulator, such as disk
//! writes, messages and timers.

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::Message;
use crate::{process::Entry, units::Ns};

/// One action that the Raft library under test asks the simulator to perform.
#[derive(Clone, Debug)]
pub enum Work {
    /// Persist the given state atomically. Later work waits until the write is durable.
    Save(Save),
    /// Send a message to a peer. Delivery is not guaranteed.
    Send {
        /// The destination node.
        to: NodeId,
        /// The message to send.
        message: Message,
    },
    /// Set the timer that calls [`timeout`](super::Raft::timeout), replacing any earlier timer.
    Wait(Wait),
    /// Serve a pending read from any state at or after `index`.
    ReadReady {
        /// The id of the read, as passed to `Raft::read`.
        ticket: u64,
        /// The minimum applied index at which the read may be served.
        index: LogIndex,
    },
    /// Fail a pending read.
    ReadFailed {
        /// The id of the read, as passed to `Raft::read`.
        ticket: u64,
    },
    /// Install a snapshot received from the leader.
    ///
    /// The snapshot replaces the state machine and the log up to its last entry. Later entries are
    /// kept only if the log contains that entry. As with a save, later work waits until the
    /// snapshot is durable.
    Install(Snapshot),
    /// Send the snapshot that replaces the start of the log, if there is one, to a peer, for a Raft
    /// library that does not transfer snapshots itself. On the peer, the simulator offers a snapshot
    /// beyond the commit index to [`compact`](super::Raft::compact).
    SendSnapshot(NodeId),
    /// Stop the node because of a fatal error. The simulator reports a failure with this reason.
    Halt(String),
}

/// The duration of a timer, measured on the node's local clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// A random election timeout, which the host samples from the range in the run's plan.
    Election,
    /// One heartbeat interval.
    Heartbeat,
    /// One heartbeat interval on a leader, and a random election timeout on any other node.
    ByRole,
    /// A fixed number of nanoseconds, for a Raft library that counts ticks or randomizes its own
    /// timeouts.
    For(Ns),
}

/// One atomic write to the disk. Fields that are `None` leave the stored value unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Save {
    /// The new current term.
    pub term: Option<Term>,
    /// The new vote. `Some(None)` records that the node has not voted in this term.
    ///
    /// A core that persists the term and the vote in separate writes must set
    /// [`two_hard_writes`](crate::process::Liberties::two_hard_writes).
    pub vote: Option<Option<NodeId>>,
    /// Opaque bytes to persist, which the Raft library receives back when the node restarts.
    pub words: Option<Bytes>,
    /// A change to the log: remove everything after the index, then append the entries.
    pub log: Option<(LogIndex, Vec<Entry>)>,
}

impl Save {
    /// Creates a write of the term and the vote together.
    #[must_use]
    pub fn hard(term: Term, vote: Option<NodeId>) -> Self {
        Self { term: Some(term), vote: Some(vote), ..Self::default() }
    }

    /// Creates a write of the term alone, for a Raft library that persists the vote separately.
    #[must_use]
    pub fn term(term: Term) -> Self {
        Self { term: Some(term), ..Self::default() }
    }

    /// Creates a write that truncates the log after `index` and appends `entries`.
    #[must_use]
    pub fn log(index: LogIndex, entries: Vec<Entry>) -> Self {
        Self { log: Some((index, entries)), ..Self::default() }
    }
}

/// A snapshot of the state machine, which replaces a prefix of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The position of the last entry that the snapshot covers.
    pub last: LogPosition,
    /// The voters as of that entry.
    pub voters: Vec<NodeId>,
    /// The old voters if the configuration is joint, and otherwise empty.
    pub outgoing: Vec<NodeId>,
    /// The opaque snapshot data. The Raft library must store and transfer it unchanged.
    pub data: Bytes,
}

impl Entry {
    /// Creates an entry that carries a client command.
    #[must_use]
    pub const fn command(position: LogPosition, payload: Bytes) -> Self {
        Self { position, kind: Self::COMMAND, stamp: 0, label: 0, payload }
    }

    /// Creates a no-op entry. Use it for a leader's first entry in a term and for library-internal
    /// entries.
    #[must_use]
    pub const fn noop(position: LogPosition) -> Self {
        Self { position, kind: Self::NOOP, stamp: 0, label: 0, payload: Bytes::new() }
    }
}
