//! The repetition of administrative requests that cannot succeed yet.

use std::time::Duration;

use raft_core::Instant;

use super::{call::Timeout, port::Port};
use crate::{Error, Result};

/// The interval at which an operation checks for the state that it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long an operation is repeated if it may have been rejected only because a new leader has
/// not yet heard from the other members. The protocol does not tell that from a permanent reason.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(1);
/// The time that an attempt must have had for its timeout to show that a server does not respond.
const ATTEMPT_TIME_MIN: Duration = Duration::from_secs(1);

/// The outcome of one attempt of [`Port::retry`].
pub(crate) enum Attempt<T> {
    Done(T),
    /// The call must try again, and fails with this error if no time is left.
    Blocked(Error),
}

impl Port {
    /// Repeats `attempt` while it is blocked. If `deadline` cuts the last attempt short, the call fails
    /// with the error of the one before, which has the real cause.
    pub(crate) async fn retry<T, F>(&self, deadline: Instant, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<Attempt<T>>>,
    {
        let mut obstacle = match attempt().await? {
            Attempt::Done(value) => return Ok(value),
            Attempt::Blocked(error) => error,
        };

        while self.pause(deadline).await? {
            let is_late = self.time_left(deadline).await? < ATTEMPT_TIME_MIN;
            let outcome = attempt().await;
            let is_cut_short = is_late && self.time_left(deadline).await?.is_zero();

            match outcome {
                Ok(Attempt::Done(value)) => return Ok(value),
                _ if is_cut_short => break,
                Ok(Attempt::Blocked(error)) => obstacle = error,
                Err(error) => return Err(error),
            }
        }
        Err(obstacle)
    }

    /// Returns until when a rejected request is repeated. At least half of the time until `deadline`
    /// is left for the last attempt, whose timeout would otherwise hide the rejection.
    pub(crate) async fn end_of_grace(&self, deadline: Instant) -> Result<Instant> {
        let grace = NEW_LEADER_GRACE.min(self.time_left(deadline).await? / 2);
        self.deadline(Timeout::After(grace)).await
    }

    /// Waits briefly, and returns whether there is still time for another attempt.
    pub(crate) async fn pause(&self, deadline: Instant) -> Result<bool> {
        let left = self.time_left(deadline).await?;
        Ok(self.sleep(POLL_INTERVAL.min(left)).await? < deadline)
    }

    async fn time_left(&self, deadline: Instant) -> Result<Duration> {
        let now = self.deadline(Timeout::After(Duration::ZERO)).await?;
        Ok(Duration::from_nanos(deadline.since(now)))
    }
}
