//! The events that a node reports to its driver: request outcomes and input for checks.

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
