//! The health and status of servers.

use raft_core::{ClusterId, NodeId};

use super::{Admin, Handle};
use crate::{
    Access, Call, Error, Health, Identity, NodeStatus, Replicated, Result,
    request::{
        call::{Effect, Pending, Timeout},
        command::Command,
        messages::{EngineRequest, Operation, OperationReply},
        port::Port,
        status::Probed,
    },
};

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
    /// [`Health::Ready`] if a leader responds before the timeout, and [`Health::NoLeader`] if not. It
    /// reports [`Health::Diverged`] if that leader rejects calls after a comparison.
    pub fn health(&self) -> Call<Health> {
        let admin = self.admin();
        let node = self.node();

        Call::steps(move |timeout| async move {
            let Some(node) = node else {
                let timeout = Timeout::At(admin.port.deadline(timeout).await?);
                return match admin.leader(timeout).await {
                    Ok(leader) => match admin.health_of(leader, timeout).await {
                        Ok(Health::Diverged) => Ok(Health::Diverged),
                        _ => Ok(Health::Ready),
                    },
                    Err(Error::TimedOut(_)) => Ok(Health::NoLeader),
                    Err(error) => Err(error),
                };
            };
            admin.health_of(node, timeout).await
        })
    }

    /// Returns the id that tells this cluster from all others of its name. A restore or a recovery changes it.
    ///
    /// The result is `None` until this process has reached a member.
    pub fn cluster_id(&self) -> Call<Option<ClusterId>> {
        let port = self.0.port.clone();
        Call::steps(|_| async move { port.submit(Effect::None, EngineRequest::ClusterId).await })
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
            port.submit(Effect::None, |reply| EngineRequest::IsRevoked(identity, access, reply))
                .await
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

    /// Reports what runs at each address of this client's configuration, other than the `known` ones.
    #[cfg_attr(
        not(feature = "io"),
        allow(dead_code, reason = "only the operator's commands probe")
    )]
    pub(crate) fn probe_seeds(&self, known: Vec<String>) -> Call<Vec<(String, Probed)>> {
        self.call(|admin, deadline| async move {
            let port = &admin.port;
            let mut seeds = port.submit(Effect::None, EngineRequest::Seeds).await?;
            seeds.retain(|seed| !known.contains(seed));
            let probe = |address: &String| {
                port.submit(Effect::None, |reply| EngineRequest::Probe(address.clone(), reply))
            };
            let probes: Vec<_> = seeds.iter().map(probe).collect();

            let mut results = Vec::new();
            for (address, probe) in seeds.into_iter().zip(probes) {
                let probed = match port.within(Some(Timeout::At(deadline)), probe).await {
                    Err(Error::TimedOut(_)) => Probed::Absent("it did not respond in time".into()),
                    probed => probed??,
                };
                results.push((address, probed));
            }
            Ok(results)
        })
    }

    pub(super) async fn status_of(&self, node: NodeId, timeout: Timeout) -> Result<NodeStatus> {
        status_in(request_status(&self.port, timeout, node).await?)
    }

    pub(crate) async fn health_of(&self, node: NodeId, timeout: Timeout) -> Result<Health> {
        self.status_of(node, timeout).await?.health.ok_or_else(Error::unexpected_reply)
    }

    pub(super) async fn statuses(&self, timeout: Timeout) -> Result<Vec<ServerStatus>> {
        let timeout = Timeout::At(self.port.deadline(timeout).await?);
        let servers = self.port.servers(timeout, false).await?;
        let requests: Vec<_> =
            servers.keys().map(|id| request_status(&self.port, timeout, *id)).collect();

        let mut statuses = Vec::new();
        for ((id, address), request) in servers.into_iter().zip(requests) {
            statuses.push(ServerStatus { id, address, status: request.await.and_then(status_in) });
        }
        Ok(statuses)
    }
}

fn request_status(port: &Port, timeout: Timeout, node: NodeId) -> Pending<OperationReply> {
    port.operate(timeout, node, Operation::Command(Command::Status))
}

fn status_in(reply: OperationReply) -> Result<NodeStatus> {
    let OperationReply::Command(reply) = reply else { return Err(Error::unexpected_reply()) };
    reply.into_status().ok_or_else(Error::unexpected_reply)
}
