//! Administration of a cluster: membership, leadership, versions and poison commands.

use std::fmt;

use raft_core::{
    ChangeError, ConfigAction, ConfigChange, Incarnation, Instant, LogIndex, NodeId,
    client::{
        Answer, Request,
        protocol::{Operate, Operated},
    },
    rsm::{Limits, Response, Write},
};

use super::Runtime;
use crate::{
    Call, Error, Result,
    replicated::HOSTS_VERSION,
    request::{
        call::Timeout,
        changes::{CommittedConfiguration, rejection},
        command::{Command, CommandReply},
        messages::{Operation, OperationReply},
        port::Port,
        retries::Attempt,
    },
};

/// The administrative interface of a cluster. Obtain it from [`Handle::admin`](super::Handle::admin).
///
/// A membership change takes effect at most once, and only on the disk that had the node's id when the
/// call reached the leader. All operations can be repeated after an unknown outcome. If a new disk may
/// have taken the id by then, check [`Admin::configuration`] first.
#[derive(Clone)]
pub struct Admin {
    pub(super) port: Port,
    /// The application version of this process's code.
    pub(crate) version: u32,
    /// The access to the named groups, if the members are their hosts.
    pub(crate) hosts: Option<Runtime>,
}

impl Admin {
    pub(crate) const fn new(port: Port, version: u32) -> Self {
        Self { port, version, hosts: None }
    }

    pub(super) fn of_hosts(hosts: &Runtime) -> Self {
        Self {
            port: hosts.hosts.0.port.clone(),
            version: HOSTS_VERSION,
            hosts: Some(hosts.clone()),
        }
    }

    /// Creates a call whose steps share one deadline.
    pub(super) fn call<T, F>(
        &self,
        run: impl FnOnce(Self, Instant) -> F + Send + 'static,
    ) -> Call<T>
    where
        F: Future<Output = Result<T>> + Send,
    {
        let admin = self.clone();
        Call::steps(|timeout| async move {
            let deadline = admin.port.deadline(timeout).await?;
            run(admin, deadline).await
        })
    }

    /// Returns the ids of the members, with the leader first.
    pub fn members(&self) -> Call<Vec<NodeId>> {
        self.call(|admin, deadline| async move { admin.ask_members(Timeout::At(deadline)).await })
    }

    /// Returns the members with their roles and disks, once no change is in progress.
    ///
    /// The result may be outdated when it arrives. To base a change on it, pass its index to
    /// [`Admin::change`] as `expect`.
    pub fn configuration(&self) -> Call<CommittedConfiguration> {
        self.call(|admin, deadline| async move { admin.port.configuration(deadline).await })
    }

    /// Adds the running server `node` as a learner, and makes it a voter once it has caught up.
    ///
    /// A server that was started with an address to join does this by itself.
    pub fn add(&self, node: impl Into<NodeId>) -> Call<()> {
        let node = node.into();
        self.call(move |admin, deadline| async move {
            let incarnation = admin.incarnation_of(node, deadline).await?;
            let action = ConfigAction::AddVoter { node, incarnation, witness: false };
            admin.apply(action, Timeout::At(deadline)).await.map(drop)
        })
    }

    /// Adds the running server `node` as a learner, which receives all data but does not vote.
    pub fn add_learner(&self, node: impl Into<NodeId>) -> Call<()> {
        let node = node.into();
        self.call(move |admin, deadline| async move {
            let incarnation = admin.incarnation_of(node, deadline).await?;
            let action = ConfigAction::AddLearner { node, incarnation, witness: false };
            admin.apply(action, Timeout::At(deadline)).await.map(drop)
        })
    }

    /// Makes the learner `node` a voter, once it has caught up.
    pub fn promote(&self, node: impl Into<NodeId>) -> Call<()> {
        let node = node.into();
        let action = ConfigAction::Promote { node, if_ready: true };
        self.change(ConfigChange { expect: None, action, force: false })
    }

    /// Removes `node` from the cluster. If it is the leader, it transfers leadership first, which
    /// a failure of the removal does not undo.
    ///
    /// With TLS, this also revokes the node's certificates that have [`Access::Member`](crate::Access),
    /// even if the node is not a member.
    ///
    /// The removal of a host from the cluster of a [`Runtime`] is declined while the host
    /// runs as a member of a group, and if a group would have no quorum without it.
    pub fn remove(&self, node: impl Into<NodeId>) -> Call<()> {
        let node = node.into();
        self.call(move |admin, deadline| async move {
            let action = ConfigAction::Remove { node };
            admin
                .check_groups(&ConfigChange { expect: None, action, force: false }, deadline)
                .await?;
            admin.remove_member(node, deadline).await
        })
    }

    pub(super) async fn remove_member(&self, node: NodeId, deadline: Instant) -> Result<()> {
        let mut removal = self.port.prepare_change(ConfigAction::Remove { node }, deadline).await?;
        while let Err(error) = removal.submit().await {
            let successor = match rejection(&error) {
                Some(ChangeError::CannotRemoveLeader) => {
                    self.transfer_from(node, None, deadline).await
                }
                _ => Err(error),
            };
            successor.map_err(|error| removal.give_up(error))?;
        }
        Ok(())
    }

    /// Makes any change of membership or settings that the core supports, such as replacing several
    /// voters in one step.
    pub fn change(&self, change: ConfigChange) -> Call<()> {
        self.call(|admin, deadline| async move {
            admin.check_groups(&change, deadline).await?;
            admin.port.change(change, deadline).await.map(drop)
        })
    }

    /// Transfers leadership to any suitable voter, and returns the new leader.
    pub fn transfer(&self) -> Call<NodeId> {
        self.call(|admin, deadline| async move {
            let leader = admin.leader(Timeout::At(deadline)).await?;
            admin.transfer_from(leader, None, deadline).await
        })
    }

    /// Makes the voter `node` the leader.
    pub fn transfer_to(&self, node: impl Into<NodeId>) -> Call<()> {
        let node = node.into();
        self.call(move |admin, deadline| async move {
            let mut leader = admin.leader(Timeout::At(deadline)).await?;
            if leader != node {
                leader = admin.transfer_from(leader, Some(node), deadline).await?;
            }

            // Another voter has won the election, so the call may already have had an effect.
            while leader != node {
                let next = admin.transfer_from(leader, Some(node), deadline).await;
                leader = next.map_err(Error::into_unknown)?;
            }
            Ok(())
        })
    }

    /// Replaces the limits on sessions, such as their number and their time to live.
    ///
    /// [`Limits::ttl_min_ns`] must exceed the leader's longest election timeout. If that field has its
    /// default value, the leader raises it as far as necessary.
    pub fn set_limits(&self, limits: Limits) -> Call<()> {
        self.call(move |admin, deadline| async move {
            admin.write(Write::SetLimits(limits), deadline).await
        })
    }

    /// Completes a rolling upgrade, after which servers with older code can no longer follow.
    ///
    /// The cluster moves to the [`Machine::VERSION`](raft_core::rsm::Machine::VERSION) of this
    /// process. The call fails without any effect unless every member is running and has been upgraded.
    pub fn raise_version(&self) -> Call<()> {
        self.call(|admin, deadline| async move { admin.raise(deadline).await })
    }

    pub(super) async fn raise(&self, deadline: Instant) -> Result<()> {
        self.check_upgraded(deadline).await?;
        self.write(Write::RaiseVersion(self.version), deadline).await
    }

    /// Makes the cluster skip a command that crashes the state machine. Take the arguments from
    /// [`NodeStatus::failed_entry`](crate::NodeStatus::failed_entry).
    ///
    /// The call completes when the leader has proposed the skip. Once that is committed, each
    /// server whose state machine had failed stops, and must be started again.
    pub fn skip(&self, index: LogIndex, digest: u64) -> Call<()> {
        self.call(move |admin, deadline| async move {
            let timeout = Timeout::At(deadline);
            let leader = admin.leader(timeout).await?;
            let skip = Operation::Command(Command::Skip { index, digest });
            match admin.port.operate(timeout, leader, skip).await? {
                OperationReply::Command(CommandReply::Begun) => Ok(()),
                _ => Err(Error::unexpected_reply()),
            }
        })
    }

    pub(super) async fn ask_members(&self, timeout: Timeout) -> Result<Vec<NodeId>> {
        self.port.members(timeout).await
    }

    pub(super) async fn leader(&self, timeout: Timeout) -> Result<NodeId> {
        self.ask_members(timeout).await?.first().copied().ok_or_else(Error::unexpected_reply)
    }

    /// Changes the membership, and returns the index of the entry that records the result.
    pub(super) async fn apply(&self, action: ConfigAction, timeout: Timeout) -> Result<LogIndex> {
        let deadline = self.port.deadline(timeout).await?;
        self.port.change(ConfigChange { expect: None, action, force: false }, deadline).await
    }

    async fn write(&self, write: Write<()>, deadline: Instant) -> Result<()> {
        match self.port.ask(Timeout::At(deadline), Request::Write(write)).await? {
            Answer::Written(Response::Set) => Ok(()),
            Answer::Written(Response::Refused(refusal)) => Err(Error::Refused(refusal)),
            Answer::Written(Response::Skipped) => Err(Error::Skipped),
            _ => Err(Error::unexpected_reply()),
        }
    }

    pub(super) async fn operate(
        &self,
        node: NodeId,
        operation: Operate,
        timeout: Timeout,
    ) -> Result<Operated> {
        match self.port.operate(timeout, node, Operation::Core(operation)).await? {
            OperationReply::Core(reply) => Ok(reply),
            _ => Err(Error::unexpected_reply()),
        }
    }

    /// Asks `node` which disk it has. It may have started so recently that its address is unknown.
    async fn incarnation_of(&self, node: NodeId, deadline: Instant) -> Result<Incarnation> {
        let attempt = || async {
            match self.operate(node, Operate::Disk(node), Timeout::At(deadline)).await {
                Ok(Operated::Disk(incarnation, _)) => Ok(Attempt::Done(incarnation)),
                Ok(_) => Err(Error::unexpected_reply()),
                // A host declines until its replica of a named group is open.
                Err(error @ Error::Declined(_)) => Ok(Attempt::Blocked(error)),
                Err(Error::Unreachable(reason) | Error::TimedOut(reason)) => {
                    let reason = format!("{node} must be running before it can be added: {reason}");
                    Ok(Attempt::Blocked(Error::Unreachable(reason)))
                }
                Err(error) => Err(error),
            }
        };

        self.port.retry(deadline, attempt).await
    }

    /// Asks the leader `old` to transfer leadership, and returns its successor.
    async fn transfer_from(
        &self,
        old: NodeId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId> {
        let timeout = Timeout::At(deadline);
        let retry_until = self.port.end_of_grace(deadline).await?;

        while let Err(error) = self.operate(old, Operate::Transfer(to), timeout).await {
            if !matches!(error, Error::Declined(_)) || !self.port.pause(retry_until).await? {
                return Err(error);
            }
            let leader = self.leader(timeout).await.map_err(|_| error)?;
            if leader != old {
                return Ok(leader);
            }
        }

        while self.port.pause(deadline).await.map_err(Error::into_unknown)? {
            match self.leader(timeout).await {
                Ok(leader) if leader != old => return Ok(leader),
                Ok(_) => {}
                Err(_) => break,
            }
        }
        Err(Error::Unknown(format!("no other server took over leadership from {old} in time")))
    }

    /// Fails unless every member is known to have the version of this process.
    async fn check_upgraded(&self, deadline: Instant) -> Result<()> {
        let members = self.ask_members(Timeout::At(deadline)).await?;
        let servers = self.statuses(Timeout::At(deadline)).await?;

        for member in members {
            let server = servers.iter().find(|server| server.id == member);
            let problem = match server.and_then(|server| server.status.as_ref().ok()?.version) {
                Some(version) if version >= self.version => continue,
                Some(_) => "runs an older release; upgrade it first",
                None => "does not respond, so its version is unknown; start it or remove it",
            };
            return Err(Error::Declined(format!("{member} {problem}")));
        }
        Ok(())
    }
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}
