//! Diagnostic notes that explain a node's decisions, for traces and tests.
//!
//! A note records, for example, why a vote or an append was rejected. The node never reads its
//! notes, so enabling them does not change its behaviour.

use crate::types::{LogIndex, LogPosition, NodeId, Term};

/// A diagnostic record of a decision that a node made. Emitted as `Output::Note` if
/// `Options::notes` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Note {
    /// The node granted its vote.
    VoteGranted {
        /// The candidate that received the vote.
        candidate: NodeId,
    },
    /// The node rejected a vote request because it had already voted for another candidate in this
    /// term.
    AlreadyVoted {
        /// The rejected candidate.
        candidate: NodeId,
        /// The candidate that has the node's vote.
        holder: NodeId,
    },
    /// The node rejected a vote request because the candidate's log is less up-to-date than its
    /// own.
    LogBehind {
        /// The rejected candidate.
        candidate: NodeId,
        /// The position of this node's last entry.
        ours: LogPosition,
    },
    /// The node ignored a vote request, or rejected a pre-vote, because it is a leader, recently
    /// had contact with one, or has just restarted and may have promised one not to vote.
    LeaderAlive {
        /// The node that sent the request.
        candidate: NodeId,
    },
    /// The node rejected an append because its log does not contain the preceding position.
    AppendRefused {
        /// The preceding position named in the append.
        previous: LogPosition,
        /// The highest position in this node's log that may still match.
        hint: LogPosition,
    },
    /// The node truncated entries that conflicted with the leader's log.
    Truncated {
        /// The first index removed.
        from: LogIndex,
    },
    /// The node accepted or discarded a snapshot from a leader.
    SnapshotJudged {
        /// The index of the snapshot.
        index: LogIndex,
        /// Whether the snapshot was accepted.
        taken: bool,
    },
    /// The node did not accept entries of a new term, because its log contains the maximum number
    /// of terms until a snapshot frees some.
    TermsFull {
        /// The number of terms in the log.
        runs: u64,
    },
    /// The leader stepped down because no quorum responded within
    /// `max(check_quorum_ns, 2 * heartbeat_ns)`.
    QuorumLost {
        /// The term in which it was leader.
        term: Term,
    },
}
