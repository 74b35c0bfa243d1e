//! The repetition of administrative requests that a new leader may reject too early.

use std::time::Duration;

use raft_core::Instant;

use super::{call::Timeout, port::Port};
use crate::Result;

/// The interval at which an operation checks for the state that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an operation is repeated if it may have been rejected only because a new leader has
/// not yet heard from the other members. The protocol does not tell that from a permanent reason.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(1);

impl Port {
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
