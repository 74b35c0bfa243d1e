//! The repetition of administrative requests that a new leader may reject too early.

use std::time::Duration;

use raft_core::{
    ChangeError, ConfigChange, Instant,
    client::{Answer, Never, Request},
};

use super::{call::Timeout, port::Port};
use crate::{Error, Result};

/// The interval at which an operation checks for the state that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an operation is repeated if it may have been rejected only because a new leader has
/// not yet heard from the other members. The protocol does not tell that from a permanent reason.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(1);

impl Port {
    /// Sends `change` to the leader, and repeats it briefly while too few voters seem available.
    pub(crate) async fn change(
        &self,
        change: ConfigChange,
        deadline: Instant,
    ) -> Result<Answer<(), ()>> {
        let mut retry_until = None;
        loop {
            let request = Request::Change(Box::new(change.clone()));
            let answer = self.ask(Timeout::At(deadline), request).await;
            let lacks_quorum = matches!(&answer, Err(Error::Rejected(Never::Change(error)))
                if matches!(**error, ChangeError::WouldBreakQuorum { .. }));
            if !lacks_quorum {
                return answer;
            }
            // The request may have waited for another change, so the grace period starts only now.
            let until = *retry_until.get_or_insert(self.end_of_grace(deadline).await?);
            if !self.pause(until).await? {
                return answer;
            }
        }
    }

    pub(crate) async fn end_of_grace(&self, deadline: Instant) -> Result<Instant> {
        Ok(deadline.min(self.deadline(Timeout::After(NEW_LEADER_GRACE)).await?))
    }

    /// Waits briefly, and returns whether there is still time for another attempt.
    pub(crate) async fn pause(&self, deadline: Instant) -> Result<bool> {
        let now = self.deadline(Timeout::After(Duration::ZERO)).await?;
        let left = Duration::from_nanos(deadline.since(now));
        Ok(self.sleep(POLL_INTERVAL.min(left)).await? < deadline)
    }
}
