//! The health and the status that a server reports.

use std::fmt;

use raft_core::{ClusterId, LogIndex, NodeId, Role, Term};
use serde::{Deserialize, Serialize};

/// Whether a server can serve requests, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Health {
    /// The server is a member, is in contact with a leader, and has caught up.
    Ready,
    /// The server has not been bootstrapped or added yet, or it has been removed or replaced.
    NotMember,
    /// The server has no contact with a leader or, as the leader, with a majority.
    NoLeader,
    /// The server or one of its named replicas is catching up, or the server has yet to get its vote.
    CatchingUp,
    /// The server's disk is nearly full.
    DiskLow,
    /// The server's state machine has stopped, or the server is halted, quarantined or disabled.
    Failed,
    /// The server's data is corrupt. It waits for a copy of some entries, or for a quorum of the other members.
    Damaged,
    /// The server or one of its named replicas has lost its data, and has yet to be rebuilt from its
    /// peers.
    Repairing,
    /// The server's disk or state machine has stopped making progress.
    Stalled,
    /// A [comparison](crate::Admin::compare) has found that no majority of the replicas shares the
    /// server's state. The server rejects calls, but keeps voting.
    Diverged,
    /// The host runs, but the replica of one of its named groups has failed, diverged or has corrupt entries.
    Degraded,
}

impl Health {
    /// Returns whether a readiness probe passes, which means that the server can serve requests and
    /// that the next one may be restarted.
    ///
    /// A nearly full disk and a faulty named group pass too, because they tend to strike all servers at once,
    /// which can still serve reads, deletions and the other groups.
    #[must_use]
    pub const fn is_ready(self) -> bool {
        matches!(self, Self::Ready | Self::DiskLow | Self::Degraded)
    }

    /// Returns whether a liveness probe passes. It fails only for a fault of the server itself that
    /// a restart may fix, and so not for a lost quorum or during a repair.
    #[must_use]
    pub const fn is_live(self) -> bool {
        !matches!(self, Self::Failed | Self::Stalled)
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ready => "ready",
            Self::NotMember => "not a member of a cluster",
            Self::NoLeader => "no contact with a leader or a majority",
            Self::CatchingUp => "catching up with the leader",
            Self::DiskLow => "the disk is nearly full",
            Self::Failed => "failed; the server's log has the cause",
            Self::Damaged => "damaged; waiting for the other members to repair it",
            Self::Repairing => "being rebuilt from its peers",
            Self::Stalled => "the disk or the state machine has stalled",
            Self::Diverged => "no majority of the replicas shares this state",
            Self::Degraded => "the replica of a named group has failed or diverged",
        })
    }
}

/// A log entry at which a state machine has failed. Pass its fields to [`Admin::skip`](crate::Admin::skip).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailedEntry {
    /// The index of the entry.
    pub index: LogIndex,
    /// The digest of the entry.
    pub digest: u64,
}

/// A server's report about itself. It always has `health`, `applied` and `version`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The server's role in the protocol.
    pub role: Role,
    /// The server's current term.
    pub term: Term,
    /// A one-line summary for humans.
    pub summary: String,
    /// Whether the server can serve requests.
    pub health: Option<Health>,
    /// The index of the last entry that the server has applied.
    pub applied: Option<LogIndex>,
    /// The [`Machine::VERSION`](raft_core::rsm::Machine::VERSION) of the server's code.
    pub version: Option<u32>,
    /// The entry at which the server's state machine has failed, if it has.
    pub failed_entry: Option<FailedEntry>,
    /// The unrepaired corruption of this server and of its peers, and this server's lost or faulty
    /// named replicas, for humans.
    pub damage: Option<String>,
}

/// The result of a connection to one address.
#[cfg_attr(not(feature = "io"), allow(dead_code, reason = "only the operator's commands probe"))]
pub(crate) enum Probed {
    /// A server that may belong to the client's cluster.
    Server {
        id: NodeId,
        advertised: Option<String>,
        cluster: Option<ClusterId>,
        /// The clusters from which the server's cluster was recovered.
        replaced: Vec<ClusterId>,
    },
    /// A server has not admitted the client, for this reason, so its cluster is unknown.
    Denied(String),
    /// No server of the client's cluster is there, for this reason.
    Absent(String),
}
