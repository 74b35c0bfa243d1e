//! The comparison of replicas, as an operator requests it and sees its result.

use raft_core::{Instant, LogIndex, NodeId};

use super::Admin;
use crate::{
    Call, Comparison, Error, GroupInfo, NotCompared, ReplicaDigest, Result,
    request::{
        call::Timeout,
        command::{Command, CommandReply},
        messages::{Operation, OperationReply},
        retries::Attempt,
    },
};

/// Compares one named group. One that `lacks_quorum` would only use up its timeout.
async fn compare_group(admin: Admin, lacks_quorum: bool, timeout: Timeout) -> Result<Comparison> {
    if lacks_quorum {
        return Err(Error::Declined("the group has no quorum".into()));
    }
    admin.compare_members(timeout).await
}

/// Turns the failure in one group into its result, so that it hides no difference in the others.
fn describe((group, result): (GroupInfo, Result<Comparison>)) -> (String, Comparison) {
    let comparison = result.unwrap_or_else(|error| {
        let mut members = [group.voters, group.learners, group.hosts].concat();
        members.sort_unstable();
        members.dedup();

        let failed = |id| ReplicaDigest { id, digest: Err(NotCompared::Failed(error.to_string())) };
        let replicas = members.into_iter().map(failed).collect();
        Comparison { index: LogIndex::ZERO, replicas, majority: None, groups: Vec::new() }
    });
    (group.name, comparison)
}

impl Admin {
    /// Compares the states of all replicas at one log index, which follows every write that completed
    /// before the call. A replica whose state no majority shares rejects calls, and has
    /// [`Health::Diverged`](crate::Health::Diverged), until a later comparison finds that it agrees.
    ///
    /// A difference is not an error of the call, so check [`Comparison::has_difference`]. Each
    /// replica reads its whole state, so give a large state a longer timeout.
    ///
    /// The `Admin` of a [`Runtime`](super::Runtime) also compares [all its groups](Comparison::groups). The
    /// timeout then applies to each group.
    pub fn compare(&self) -> Call<Comparison> {
        let admin = self.clone();
        Call::steps(move |timeout| async move {
            let mut comparison = admin.compare_members(timeout).await?;
            if let Some(hosts) = &admin.hosts {
                let compare =
                    |group: &GroupInfo, admin| compare_group(admin, group.lacks_quorum(), timeout);
                let results = hosts.in_each_group(timeout, compare).await?;
                comparison.groups = results.into_iter().map(describe).collect();
            }
            Ok(comparison)
        })
    }

    async fn compare_members(&self, timeout: Timeout) -> Result<Comparison> {
        let deadline = self.port.deadline(timeout).await?;
        let attempt = || async {
            let leader = self.leader(Timeout::At(deadline)).await?;
            match self.compare_at(leader, deadline).await {
                Ok(Some(comparison)) => Ok(Attempt::Done(comparison)),
                Ok(None) | Err(Error::Unreachable(_) | Error::TimedOut(_)) => {
                    let reason = "the comparison has not finished; repeat it with a longer timeout";
                    Ok(Attempt::Blocked(Error::TimedOut(reason.into())))
                }
                Err(error) => Err(error),
            }
        };

        self.port.retry(deadline, attempt).await
    }

    /// Lets `leader` compare. Returns `None` if it no longer leads, or if the deadline passes.
    async fn compare_at(&self, leader: NodeId, deadline: Instant) -> Result<Option<Comparison>> {
        let send =
            |command| self.port.operate(Timeout::At(deadline), leader, Operation::Command(command));

        let mut awaited = None;
        loop {
            awaited = match send(Command::Compare(awaited)).await? {
                OperationReply::Command(CommandReply::Compared(result)) => return Ok(Some(result)),
                OperationReply::Command(CommandReply::Comparing(id)) => id,
                _ => return Err(Error::unexpected_reply()),
            };
            if awaited.is_none() || !self.port.pause(deadline).await? {
                return Ok(None);
            }
        }
    }
}
