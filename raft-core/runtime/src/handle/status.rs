//! The health and status of servers.

use std::fmt;

use raft_core::{
    LogIndex, NodeId, Role, Term,
    client::protocol::{Operate, Operated},
};
use serde::{Deserialize, Serialize};

use super::{
    Admin, Call, Handle, Replicated,
    admin::unexpected_reply,
    call::{Effect, Pending, Timeout},
    port::Port,
    request::{EngineRequest, Operation, OperationReply},
};
use crate::{Access, Error, Identity, Result, engine::Command};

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
    /// The server's state machine is far behind the leader's.
    CatchingUp,
    /// The server's disk is nearly full.
    DiskLow,
    /// The server's state machine has stopped, or the server is quarantined or disabled.
    Failed,
    /// The server's data is corrupt. The repair starts once the other members have a quorum.
    Damaged,
    /// The server has set its corrupt data aside, and is being rebuilt from its peers.
    Repairing,
    /// The server's disk or state machine has stopped making progress.
    Stalled,
    /// A [comparison](Admin::compare) has found that the server's state differs from the majority's.
    Diverged,
}

impl Health {
    /// Returns whether a readiness probe passes, which means that the server can serve requests.
    #[must_use]
    pub const fn is_ready(self) -> bool {
        matches!(self, Self::Ready)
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
            Self::Damaged => "damaged; waiting for a quorum of the other members",
            Self::Repairing => "being rebuilt from its peers",
            Self::Stalled => "the disk or the state machine has stalled",
            Self::Diverged => "the state differs from that of the majority of replicas",
        })
    }
}

/// A log entry at which a state machine has failed. Pass its fields to [`Admin::skip`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailedEntry {
    /// The index of the entry.
    pub index: LogIndex,
    /// The digest of the entry.
    pub digest: u64,
}

/// A server's report about itself. A server that predates the runtime leaves out the optional
/// fields.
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
    /// The corrupt files of this server and of its peers that are not repaired yet, for humans.
    pub damage: Option<String>,
}

/// One server in the result of [`Admin::status`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The id of the server.
    pub id: NodeId,
    /// The address that the server advertises.
    pub address: String,
    /// The server's report, or the reason why there is none.
    pub status: Result<NodeStatus>,
}

impl<M: Replicated> Handle<M> {
    /// Returns the health of the server in this process. A handle from `connect` instead reports
    /// [`Health::Ready`] if a leader responds before the timeout, and [`Health::NoLeader`] if not.
    pub fn health(&self) -> Call<Health> {
        let (admin, node) = (self.admin(), self.0.node);
        Call::steps(move |timeout| async move {
            let Some(node) = node else {
                return match admin.leader(timeout).await {
                    Ok(_) => Ok(Health::Ready),
                    Err(Error::TimedOut(_)) => Ok(Health::NoLeader),
                    Err(error) => Err(error),
                };
            };
            let status = StatusRequest::send(&admin.port, timeout, node).receive().await?;
            status.health.ok_or_else(unexpected_reply)
        })
    }

    /// Returns the metrics of the server in this process, in the text format of Prometheus. For a
    /// named group, use [`Runtime::metrics`](super::Runtime::metrics).
    pub fn metrics(&self) -> Call<String> {
        let port = self.0.port.clone();
        Call::steps(|_| async move { port.submit(Effect::None, EngineRequest::Metrics).await })
    }

    /// Returns whether a certificate belongs to a node that has been removed from the cluster.
    ///
    /// The server checks this for its own connections. If you use its certificates on another port,
    /// call this before each request.
    pub fn is_revoked(&self, identity: Identity, access: Access) -> Call<bool> {
        let port = self.0.port.clone();
        Call::steps(move |_| async move {
            let Access::Member { .. } = access else { return Ok(false) };
            port.submit(Effect::None, |it| EngineRequest::IsRevoked(identity, access, it)).await
        })
    }
}

impl Admin {
    /// Asks every known server for its status. This works without a leader. The result includes
    /// running servers that are not members; compare it with [`Admin::members`].
    pub fn status(&self) -> Call<Vec<ServerStatus>> {
        let admin = self.clone();
        Call::steps(|timeout| async move { admin.statuses(timeout).await })
    }

    pub(super) async fn statuses(&self, timeout: Timeout) -> Result<Vec<ServerStatus>> {
        let timeout = Timeout::At(self.port.deadline(timeout).await?);
        let servers = self.port.servers(timeout, false).await?;
        let requests: Vec<_> =
            servers.keys().map(|id| StatusRequest::send(&self.port, timeout, *id)).collect();
        let mut statuses = Vec::new();
        for ((id, address), request) in servers.into_iter().zip(requests) {
            statuses.push(ServerStatus { id, address, status: request.receive().await });
        }
        Ok(statuses)
    }
}

/// A status request in the formats of both releases, because the server's is not known yet.
struct StatusRequest {
    full: Pending<OperationReply>,
    short: Pending<OperationReply>,
}

impl StatusRequest {
    fn send(port: &Port, timeout: Timeout, node: NodeId) -> Self {
        Self {
            full: port.operate(timeout, node, Operation::Command(Command::Status)),
            short: port.operate(timeout, node, Operation::Core(Operate::Status)),
        }
    }

    async fn receive(self) -> Result<NodeStatus> {
        if let OperationReply::Command(reply) = self.full.await?
            && let Some(status) = reply.into_status()
        {
            return Ok(status);
        }
        let OperationReply::Core(Operated::Status(role, term, summary)) = self.short.await? else {
            return Err(unexpected_reply());
        };
        let (health, applied, version, failed_entry) = (None, None, None, None);
        Ok(NodeStatus { role, term, summary, health, applied, version, failed_entry, damage: None })
    }
}
