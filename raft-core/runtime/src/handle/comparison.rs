//! The comparison of replicas, as an operator requests it and sees its result.

use raft_core::{Instant, NodeId};

use super::Admin;
use crate::{
    Call, Comparison, Error, Result,
    request::{
        call::Timeout,
        command::{Command, CommandReply},
        messages::{Operation, OperationReply},
        retries::Attempt,
    },
};

impl Admin {
    /// Compares the states of all replicas at one log index, which follows every write that completed
    /// before the call. A replica whose state no majority shares rejects calls, and has
    /// [`Health::Diverged`](crate::Health::Diverged), until a later comparison finds that it agrees.
    ///
    /// A difference is not an error of the call, so check [`Comparison::has_difference`]. Each
    /// replica reads its whole state, so give a large state a longer timeout.
    pub fn compare(&self) -> Call<Comparison> {
        self.call(|admin, deadline| async move {
            let attempt = || async {
                let leader = admin.leader(Timeout::At(deadline)).await?;
                match admin.compare_at(leader, deadline).await {
                    Ok(Some(comparison)) => Ok(Attempt::Done(comparison)),
                    Ok(None) | Err(Error::Unreachable(_) | Error::TimedOut(_)) => {
                        let reason =
                            "the comparison has not finished; repeat it with a longer timeout";
                        Ok(Attempt::Blocked(Error::TimedOut(reason.into())))
                    }
                    Err(error) => Err(error),
                }
            };

            admin.port.retry(deadline, attempt).await
        })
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
