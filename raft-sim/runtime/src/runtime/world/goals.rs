//! The calls that must succeed once the faults have ended. Each is repeated until it does.

use core::time::Duration;

use raft_core::{NodeId, ReadLevel};
use raft_runtime::{Error, Health, Result, ServerStatus};

use super::clients::{Caller, Choice, extra_operation};
use crate::{runtime::Application, workload::kv};

/// The levels of the reads that need a leader.
const READ_LEVELS: [ReadLevel; 3] =
    [ReadLevel::Linearizable, ReadLevel::Lease, ReadLevel::ThroughLog];

/// Sets the value of a goal's write apart from the values that the workload writes.
const GOAL_VALUE_FLAG: u64 = 1 << 62;
/// The position of the process number in the value of a goal's write.
const PROCESS_SHIFT: u32 = 32;

/// Returns whether a read has a result that a retry would not change. `Rejected` is final because
/// its cause is the request rather than a fault, for example a query whose answer is too large.
const fn is_final<T>(result: &Result<T>) -> bool {
    matches!(result, Ok(_) | Err(Error::Rejected(_)))
}

impl<A: Application> Caller<'_, A> {
    /// Repeats `attempt` until it returns `true`, or until the process stops.
    async fn repeat(&self, mut attempt: impl AsyncFnMut(u32) -> bool) -> Result<()> {
        for number in 0.. {
            if attempt(number).await {
                break;
            }
            self.sleep(self.sizes.round_ns / 2).await?;
        }
        Ok(())
    }

    /// Writes until the cluster has processed a command, and then reads at one of the levels.
    pub(super) async fn write_and_read(&self) -> Result<()> {
        let value = GOAL_VALUE_FLAG | ((self.process as u64) << PROCESS_SHIFT);
        let call = kv::Call::Append { key: 0, value };
        self.repeat(async |attempt| {
            let op = extra_operation(self.process, attempt, call.clone());
            let result = self.write(&op, None, None).await;
            matches!(result, Ok(()) | Err(Error::Refused(_) | Error::ReplyLost))
        })
        .await?;

        self.read_until_final(&READ_LEVELS).await
    }

    /// Repeats a read, at one of `levels`, until its result is final. Does nothing if the application
    /// has no queries.
    async fn read_until_final(&self, levels: &[ReadLevel]) -> Result<()> {
        let op = extra_operation(self.process, 0, kv::Call::Get { key: 0 });
        let Some(query) = self.application.query(&op, self.word(&op, Choice::Request)) else {
            return Ok(());
        };
        let level = levels[self.word(&op, Choice::Manner) as usize % levels.len()];
        self.repeat(async |_| is_final(&self.read(query.clone(), level).await)).await
    }

    /// Lists the named groups, which needs a leader of the hosts.
    pub(super) async fn list_groups(&self) -> Result<()> {
        let Some(hosts) = &self.hosts else { return Ok(()) };
        let phrase = || "lists the groups".to_owned();
        self.repeat(async |_| self.call(phrase, hosts.all_groups()).await.is_ok()).await
    }

    /// Opens and closes a session.
    pub(super) async fn use_session(&self) -> Result<()> {
        self.repeat(async |_| match self.open_session().await {
            Some(session) => self.close_session(session).await,
            None => false,
        })
        .await
    }

    pub(super) async fn complete_backup(&self) -> Result<()> {
        self.repeat(async |_| self.take_backup().await.is_some()).await
    }

    /// Waits until each watch has returned the answer that a read returns.
    pub(super) async fn catch_up_watches(&self) -> Result<()> {
        let watches = self.watches.borrow().clone();
        for (id, query) in watches {
            self.repeat(async |_| {
                let answer = self.read(query.clone(), ReadLevel::Linearizable).await;
                let is_dropped = self.watches.borrow().iter().all(|(other, _)| *other != id);
                if is_dropped {
                    return true;
                }
                match &answer {
                    Ok(answer) => self.ledger.lock().watch_has(id, answer),
                    Err(_) => is_final(&answer),
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until this server reports that it is ready and, in a run without named groups, can read its
    /// own state.
    pub(super) async fn await_ready(&self) -> Result<()> {
        self.repeat(async |_| matches!(self.health().await, Ok(Health::Ready))).await?;
        if self.hosts.is_some() {
            return Ok(());
        }
        self.read_until_final(&[ReadLevel::Local]).await
    }

    /// Waits until the cluster's status shows that each of its members responds.
    pub(super) async fn await_status(&self) -> Result<()> {
        let admin = self.admin();
        self.repeat(async |_| {
            let members = self.call(|| "asks for the members".to_owned(), admin.members()).await;
            // The call waits for all known servers, including those that have gone.
            let status = admin.status().timeout(Duration::from_nanos(self.sizes.round_ns));
            let servers = self.call(|| "asks for the status".to_owned(), status).await;
            let (Ok(members), Ok(servers)) = (members, servers) else { return false };

            let responds = |member: &NodeId| {
                servers
                    .iter()
                    .any(|server: &ServerStatus| server.id == *member && server.status.is_ok())
            };
            members.iter().all(responds)
        })
        .await
    }
}
