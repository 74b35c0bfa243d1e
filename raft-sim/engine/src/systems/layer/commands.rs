//! The commands, queries, results and recorded effects of the simulated application.

use bytes::Bytes;
use raft_core::{
    LogIndex,
    rsm::{SessionId, machines::LockReply},
};

/// A command for the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    /// Executes the workload operation with this number.
    Call(u64),
    /// Makes every state machine panic.
    Poison,
    /// Writes the session's ephemeral key.
    Register,
    /// Acquires the lock, or joins its queue.
    Acquire,
    /// Releases the lock.
    Release,
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    /// The workload operation that has run, or `None` for other commands.
    pub(super) op: Option<u64>,
    /// Whether a compare-and-set succeeded, or `None` for other commands.
    pub(super) swapped: Option<bool>,
    /// The result of a lock command, or `None` for other commands.
    pub(super) lock: Option<LockReply>,
}

/// A read-only query of the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Query {
    /// Reads the values stored under a workload key.
    Key(u32),
    /// Tests whether this session's ephemeral key exists.
    Member(SessionId),
    /// Reads the holder of the lock.
    Lock,
}

/// The result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The values stored under the key, or `None` if the key does not exist.
    Tokens(Option<Vec<u64>>),
    /// Whether the session's ephemeral key exists.
    Member(bool),
    /// The session that holds the lock, if any.
    Holder(Option<SessionId>),
}

/// An effect that the state machine records for the checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Deed {
    /// The state machine executed a workload operation.
    Ran {
        /// The id of the operation.
        op: u64,
        /// The index of the operation's entry.
        index: LogIndex,
    },
    /// The state machine changed a key or the lock.
    Changed {
        /// The changed key, or the name of the lock.
        key: Bytes,
        /// The index of the entry that caused the change.
        index: LogIndex,
    },
    /// The state machine was notified that a session had ended.
    Ended {
        /// The session that ended.
        session: SessionId,
        /// The index of the entry at which the session ended.
        index: LogIndex,
    },
}

impl Deed {
    /// Returns the index of the entry that caused the effect.
    pub(super) const fn index(&self) -> LogIndex {
        match self {
            Self::Ran { index, .. } | Self::Changed { index, .. } | Self::Ended { index, .. } => {
                *index
            }
        }
    }
}
