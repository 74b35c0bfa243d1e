//! The requests to the leader of the hosts, which has the newest catalogue of groups.

use raft_core::{
    Instant, LogIndex, NodeId, ReadLevel, ReadRequest,
    client::{Answer, Request},
};

use super::{
    call::Timeout,
    command::{CatalogueCommand, Command, CommandReply},
    messages::{Operation, OperationReply},
    port::Port,
    retries::Attempt,
};
use crate::{Error, Result, replicated::HOSTS_VERSION};

impl Port {
    /// Returns the ids of the members, with the leader first.
    pub(crate) async fn members(&self, timeout: Timeout) -> Result<Vec<NodeId>> {
        match self.ask(timeout, Request::Members).await? {
            Answer::Members(members) => Ok(members),
            _ => Err(Error::unexpected_reply()),
        }
    }

    /// Sends `command` to the leader of the hosts, and follows changes of the leader.
    pub(crate) async fn ask_catalogue(
        &self,
        command: CatalogueCommand,
        deadline: Instant,
    ) -> Result<CommandReply> {
        let index = self.read_index(deadline).await?;
        self.ask_catalogue_after(index, command, deadline).await
    }

    /// Like [`Port::ask_catalogue`], with the result of [`Port::read_index`].
    pub(crate) async fn ask_catalogue_after(
        &self,
        index: LogIndex,
        command: CatalogueCommand,
        deadline: Instant,
    ) -> Result<CommandReply> {
        let attempt = || async {
            let members = self.members(Timeout::At(deadline)).await?;
            let leader = *members.first().ok_or_else(Error::unexpected_reply)?;
            match self.ask_catalogue_at(leader, index, command.clone(), deadline).await {
                Ok(CommandReply::NotYet(reason))
                | Err(
                    Error::Unreachable(reason) | Error::TimedOut(reason) | Error::Unknown(reason),
                ) => Ok(Attempt::Blocked(Error::TimedOut(reason))),
                result => result.map(Attempt::Done),
            }
        };

        self.retry(deadline, attempt).await
    }

    /// Returns an index that covers every change of the catalogue that has completed before the call.
    pub(crate) async fn read_index(&self, deadline: Instant) -> Result<LogIndex> {
        let level = ReadLevel::Linearizable;
        let read = ReadRequest { level, min_index: LogIndex::ZERO, deadline: None };

        match self.ask(Timeout::At(deadline), Request::Read(read, ())).await? {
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
        let status = self.command(leader, Command::Status, deadline).await?;
        let status = status.into_status().ok_or_else(Error::unexpected_reply)?;

        if command.needs_newest_version() && status.version.is_some_and(|it| it < HOSTS_VERSION) {
            return Err(Error::Declined(format!("{leader} runs 0.2.0; upgrade all hosts first")));
        } else if status.applied.is_none_or(|applied| applied < index) {
            return Ok(CommandReply::NotYet(format!("the catalogue of {leader} is outdated")));
        }
        self.command(leader, Command::Catalogue(command), deadline).await
    }

    async fn command(
        &self,
        to: NodeId,
        command: Command,
        deadline: Instant,
    ) -> Result<CommandReply> {
        match self.operate(Timeout::At(deadline), to, Operation::Command(command)).await? {
            OperationReply::Command(reply) => Ok(reply),
            OperationReply::Core(_) => Err(Error::unexpected_reply()),
        }
    }

    /// Returns whether the catalogue lacks the group `name`, and no running host has opened it. A program
    /// may use a group directly after it has opened it, which is before the catalogue lists it.
    pub(crate) async fn is_unknown_group(&self, name: &str) -> Result<bool> {
        let deadline = self.deadline(Timeout::Default).await?;
        let find = CatalogueCommand::Find(name.into());
        let CommandReply::Absent(hosts) = self.ask_catalogue(find, deadline).await? else {
            return Ok(false);
        };

        for host in hosts {
            let reply = self.command(host, Command::HasOpened(name.into()), deadline).await?;
            if !matches!(reply, CommandReply::Absent(_)) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
