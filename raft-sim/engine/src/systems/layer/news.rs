//! The events that a node reports to its driver: request outcomes and input for checks.

use core::fmt;

use bytes::Bytes;
use raft_core::{LogIndex, rsm::SessionId};

use super::Deed;
use crate::oracle::{Rule, coverage::Point};

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The request succeeded with this reply.
    Done(Vec<u8>),
    /// The request had no effect and never will.
    NoEffect,
    /// The request may have taken effect, or may still do so.
    Unknown,
}

/// Identifies a watch within a node by the client's number and that client's number for the watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WatchName(pub(super) u64, pub(super) u64);

/// An event that a node reports to its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum News {
    /// The workload request with this number has completed.
    Answered(u64, Outcome),
    /// The state machine recorded an effect.
    Did(Deed),
    /// The entry at this index sets the session limits.
    LimitsSet(LogIndex),
    /// A summary of the replicated state after applying entries or installing a snapshot.
    State {
        /// The applied index.
        index: LogIndex,
        /// The digest of the state, encoded as snapshot data.
        digest: u64,
        /// The sessions that own an ephemeral key.
        owners: Vec<SessionId>,
    },
    /// A snapshot has advanced the state machine from the first index to the second.
    Installed(LogIndex, LogIndex),
    /// A client on this node opened a session.
    Opened(SessionId),
    /// A client began to close its session, or learned that the session has ended.
    Left(SessionId),
    /// A read did not find the ephemeral key that a session had written.
    Missing {
        /// The session that wrote the key.
        session: SessionId,
        /// The index of the state that was read.
        index: LogIndex,
    },
    /// A watch became active.
    Armed {
        /// The new watch.
        watch: WatchName,
        /// The watched key.
        key: Bytes,
        /// The index of the state that the watch's initial query read.
        since: LogIndex,
    },
    /// A client cancelled an active watch.
    Disarmed(WatchName),
    /// A watch fired.
    Fired {
        /// The watch that fired.
        watch: WatchName,
        /// The index of the reported change, or 0 if the event names the wrong key. `None` if the
        /// watch fired with `LeaderChanged` or `SessionEnded`.
        changed_at: Option<LogIndex>,
    },
    /// The run reached a coverage point.
    Met(Point),
    /// The node detected a violation.
    Broken {
        /// The violated rule.
        rule: Rule,
        /// A description of the violation.
        how: String,
    },
}

impl fmt::Display for WatchName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watch {} of client {}", self.1, self.0)
    }
}

impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answered(op, _) => write!(f, "request {op} has completed"),
            Self::Did(Deed::Ran { op, index }) => write!(f, "operation {op} ran at index {index}"),
            Self::Did(Deed::Changed { key, index }) => {
                write!(f, "key {} changed at index {index}", key.escape_ascii())
            }
            Self::Did(Deed::Ended { session, index }) => {
                write!(f, "{session} ended at index {index}")
            }
            Self::LimitsSet(index) => write!(f, "entry {index} sets the limits"),
            Self::State { index, .. } => write!(f, "the state is at index {index}"),
            Self::Installed(from, to) => write!(f, "a snapshot leads from index {from} to {to}"),
            Self::Opened(session) => write!(f, "a client has opened {session}"),
            Self::Left(session) => write!(f, "a client has left {session}"),
            Self::Missing { session, index } => {
                write!(f, "the key of {session} is missing at index {index}")
            }
            Self::Armed { watch, key, since } => {
                write!(f, "{watch} is active on key {} since index {since}", key.escape_ascii())
            }
            Self::Disarmed(watch) => write!(f, "{watch} is cancelled"),
            Self::Fired { watch, changed_at: Some(index) } => {
                write!(f, "{watch} fires for a change at index {index}")
            }
            Self::Fired { watch, changed_at: None } => write!(f, "{watch} fires without a change"),
            Self::Met(point) => f.write_str(point.name()),
            Self::Broken { how, .. } => f.write_str(how),
        }
    }
}
