//! The requests of an operator about all groups of a cluster.

use raft_core::{
    ConfigAction, ConfigChange, Instant, LogIndex, NodeId, ReadLevel, ReadRequest,
    client::{Answer, Request},
};

use super::{Admin, Runtime};
use crate::{
    Call, Error, GroupInfo, GroupPhase, Result,
    request::{
        call::Timeout,
        command::{CatalogueCommand, Command, CommandReply},
        group::check_name,
        messages::{Operation, OperationReply},
        retries::Attempt,
    },
};

fn no_catalogue() -> Error {
    Error::Declined(
        "the hosts run 0.2.0 and have no catalogue of groups yet; upgrade one of them, or call \
         `Runtime::admin().raise_version()`"
            .into(),
    )
}

/// Returns whether the hosts that still have a replica of the deleted `group` are all down.
fn is_deleted_where_possible(group: &GroupInfo) -> bool {
    group.phase == GroupPhase::Deleting
        && group.hosts.iter().all(|host| group.unavailable.contains(host))
}

impl Runtime {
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
            match self.ask_catalogue(CatalogueCommand::List(after), deadline).await? {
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
            let check = || self.ask_catalogue(CatalogueCommand::CheckRemoval(host), deadline);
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
        match self.ask_catalogue(command, deadline).await? {
            CommandReply::Groups(mut groups, _) => Ok(groups.pop()),
            CommandReply::NoCatalogue => Err(no_catalogue()),
            _ => Err(Error::unexpected_reply()),
        }
    }

    /// Sends `command` to the leader of the hosts, and follows changes of the leader.
    async fn ask_catalogue(
        &self,
        command: CatalogueCommand,
        deadline: Instant,
    ) -> Result<CommandReply> {
        let index = self.read_index(deadline).await?;
        let attempt = || async {
            let leader = self.leader(Timeout::At(deadline)).await?;
            match self.ask_catalogue_at(leader, index, command.clone(), deadline).await {
                Ok(CommandReply::NotYet(reason))
                | Err(
                    Error::Unreachable(reason) | Error::TimedOut(reason) | Error::Unknown(reason),
                ) => Ok(Attempt::Blocked(Error::TimedOut(reason))),
                result => result.map(Attempt::Done),
            }
        };

        self.port.retry(deadline, attempt).await
    }

    /// Returns an index that covers every change of the catalogue that has completed before the call.
    async fn read_index(&self, deadline: Instant) -> Result<LogIndex> {
        let level = ReadLevel::Linearizable;
        let read = ReadRequest { level, min_index: LogIndex::ZERO, deadline: None };

        match self.port.ask(Timeout::At(deadline), Request::Read(read, ())).await? {
            Answer::Read { index, .. } => Ok(index),
            _ => Err(Error::unexpected_reply()),
        }
    }

    /// Sends `command` to `leader` if that has applied `index`. A deposed leader may not know yet that
    /// its catalogue is outdated.
    async fn ask_catalogue_at(
        &self,
        leader: NodeId,
        index: LogIndex,
        command: CatalogueCommand,
        deadline: Instant,
    ) -> Result<CommandReply> {
        let timeout = Timeout::At(deadline);
        if self.status_of(leader, timeout).await?.applied.is_none_or(|applied| applied < index) {
            return Ok(CommandReply::NotYet(format!("the catalogue of {leader} is outdated")));
        }

        let operation = Operation::Command(Command::Catalogue(command));
        match self.port.operate(timeout, leader, operation).await? {
            OperationReply::Command(reply) => Ok(reply),
            OperationReply::Core(_) => Err(Error::unexpected_reply()),
        }
    }
}
