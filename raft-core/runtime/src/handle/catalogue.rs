//! The requests of an operator about all groups of a cluster.

use raft_core::{ConfigAction, ConfigChange, Instant, LogIndex, NodeId};

use super::{Admin, Runtime};
use crate::{
    Call, Error, GroupConfig, GroupInfo, GroupPhase, Result,
    request::{
        call::Timeout,
        command::{CatalogueCommand, CommandReply},
        group::check_name,
        retries::Attempt,
    },
};

fn no_catalogue() -> Error {
    Error::Declined(
        "the hosts run 0.2.0 and have no catalogue of groups yet; upgrade one of them".into(),
    )
}

/// Returns whether the hosts that still have a replica of the deleted `group` are all down.
fn is_deleted_where_possible(group: &GroupInfo) -> bool {
    group.phase == GroupPhase::Deleting
        && group.hosts.iter().all(|host| group.unavailable.contains(host))
}

/// Converts the error of an order that the leader may have proposed.
fn after_order(error: Error) -> Error {
    match error {
        Error::TimedOut(reason) => Error::Unknown(reason),
        Error::Declined(_) => error,
        error => error.into_unknown(),
    }
}

impl Runtime {
    /// Creates a group unless it exists, and returns its description. This works on a client too, and needs
    /// only a quorum of the hosts. Use the group through [`Runtime::handle`].
    ///
    /// The group gets three voters, or fewer if the cluster has fewer hosts. They are running hosts as far
    /// as possible, unless you list [the members](GroupConfig::members) yourself. A member that is down
    /// joins when it returns.
    ///
    /// The hosts open their replicas with `Config::group_machines`, now and after each restart, repair and
    /// drain. From this call on, they also do so for a group that [`Runtime::group`] has created. A voter
    /// that has deleted its replica opens a new one.
    ///
    /// After an unknown outcome, the creation may go on. Repeat the call, or delete the group.
    pub fn create_group(&self, group: impl Into<GroupConfig>) -> Call<GroupInfo> {
        let group = group.into();
        self.admin().call(|admin, deadline| async move {
            group.check_order()?;
            let GroupConfig { name, members, idles, .. } = group;
            let create = CatalogueCommand::Create { name, members, idles };

            let index = admin.port.read_index(deadline).await?;
            let reply = admin.port.ask_catalogue_after(index, create, deadline).await;
            match reply.map_err(after_order)? {
                CommandReply::Groups(mut groups, _) => {
                    groups.pop().ok_or_else(Error::unexpected_reply)
                }
                _ => Err(Error::unexpected_reply()),
            }
        })
    }

    /// Makes `hosts` lead all groups in which one of them is a voter, in about equal shares. With an empty
    /// list, all hosts share the leaderships, which is the default.
    ///
    /// The call completes when the cluster has stored the list, and the leaderships then move. A host also
    /// takes its share back after a restart. After any other loss of it, repeat this call.
    pub fn prefer_hosts(&self, hosts: impl IntoIterator<Item = impl Into<NodeId>>) -> Call<()> {
        let hosts = hosts.into_iter().map(Into::into).collect();
        self.admin().call(|admin, deadline| async move {
            let after = admin.port.read_index(deadline).await?;
            let prefer = CatalogueCommand::Prefer { hosts, after };
            match admin
                .port
                .ask_catalogue_after(after, prefer, deadline)
                .await
                .map_err(after_order)?
            {
                CommandReply::Begun => Ok(()),
                _ => Err(Error::unexpected_reply()),
            }
        })
    }

    /// Lists all groups of the cluster by name, with their members and the replicas that are
    /// unavailable. This works on a client too, and needs a quorum of the hosts.
    pub fn all_groups(&self) -> Call<Vec<GroupInfo>> {
        let admin = self.admin();
        Call::steps(move |timeout| async move { admin.list_groups(timeout).await })
    }

    /// Deletes the group `name` with the data of all its replicas, if it exists. This works on a
    /// client too, and needs a quorum of the hosts, but none of the group.
    ///
    /// The call completes when every running host has deleted its replica. A host that is down does so
    /// when it returns. The name can be created again once the remaining replicas have no quorum.
    pub fn delete_group(&self, name: &str) -> Call<()> {
        let name = name.to_owned();
        self.admin().call(|admin, deadline| async move {
            check_name(&name)?;
            let describe = CatalogueCommand::Describe(name.clone());
            let Some(group) = admin.ask_about_group(describe, deadline).await? else {
                return Ok(());
            };

            let generation = LogIndex(group.generation);
            let delete = CatalogueCommand::Delete(name, generation);
            let problem = "some hosts still have their replicas";
            let timeout = Timeout::At(deadline);
            admin
                .repeat_until(delete, generation, is_deleted_where_possible, problem, timeout)
                .await
        })
    }
}

impl Admin {
    pub(super) async fn list_groups(&self, timeout: Timeout) -> Result<Vec<GroupInfo>> {
        let deadline = self.port.deadline(timeout).await?;
        let mut groups = Vec::new();
        let mut after = None;
        loop {
            match self.port.ask_catalogue(CatalogueCommand::List(after), deadline).await? {
                CommandReply::Groups(page, next) => {
                    groups.extend(page);
                    after = next;
                }
                CommandReply::NoCatalogue => return Err(no_catalogue()),
                _ => return Err(Error::unexpected_reply()),
            }

            if after.is_none() {
                groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
                return Ok(groups);
            }
        }
    }

    /// Repeats `command` until its group `is_done`, or until this `generation` of it has ended.
    pub(super) async fn repeat_until(
        &self,
        command: CatalogueCommand,
        generation: LogIndex,
        is_done: impl Fn(&GroupInfo) -> bool,
        problem: &str,
        timeout: Timeout,
    ) -> Result<()> {
        let deadline = self.port.deadline(timeout).await?;
        let attempt = || async {
            let group = self.ask_about_group(command.clone(), deadline).await;
            let group = group.map_err(|error| Error::Unknown(format!("{problem}: {error}")))?;
            if group.is_none_or(|group| group.generation != generation.0 || is_done(&group)) {
                Ok(Attempt::Done(()))
            } else {
                Ok(Attempt::Blocked(Error::Unknown(problem.into())))
            }
        };

        self.port.retry(deadline, attempt).await.map_err(Error::into_unknown)
    }

    /// Fails if `change` removes a host that its groups need.
    pub(super) async fn check_groups(
        &self,
        change: &ConfigChange,
        deadline: Instant,
    ) -> Result<()> {
        if self.hosts.is_none() || change.force {
            return Ok(());
        }
        let removed: Vec<NodeId> = match &change.action {
            ConfigAction::Remove { node } => vec![*node],
            ConfigAction::ReplaceVoters { voters, .. } => {
                let mut members = self.ask_members(Timeout::At(deadline)).await?;
                members.retain(|member| !voters.contains(member));
                members
            }
            _ => Vec::new(),
        };

        for host in removed {
            // The catalogue learns of a change of a group's members shortly after its commit.
            let retry_until = self.port.end_of_grace(deadline).await?;
            let check = || self.port.ask_catalogue(CatalogueCommand::CheckRemoval(host), deadline);
            while let Err(error) = check().await {
                if !matches!(error, Error::Declined(_)) || !self.port.pause(retry_until).await? {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    pub(super) async fn ask_about_group(
        &self,
        command: CatalogueCommand,
        deadline: Instant,
    ) -> Result<Option<GroupInfo>> {
        match self.port.ask_catalogue(command, deadline).await? {
            CommandReply::Groups(mut groups, _) => Ok(groups.pop()),
            CommandReply::NoCatalogue => Err(no_catalogue()),
            _ => Err(Error::unexpected_reply()),
        }
    }
}
