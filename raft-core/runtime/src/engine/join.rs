//! Joining a running cluster.
//!
//! The steps are those of every [`Claim`]. A new server requests them as a client, because it knows only
//! an address.

use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use raft_core::{ConfigAction, Incarnation};

use super::{
    host::{Claim, Host},
    network::frame::Seat,
};
use crate::{
    Error, Result,
    engine::Decision,
    request::{
        call::Timeout,
        changes::{CommittedConfiguration, PendingChange},
        port::Port,
    },
};

/// The pause after an attempt, unless the attempt has fetched the configuration, has made the node
/// a learner, or was postponed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an attempt that has only waited for the disk, or for a connection with a member.
const POSTPONEMENT: Duration = Duration::from_millis(100);

const ID_IN_USE: &str =
    "another disk is a member with this id; choose another id, or remove the old member first";
const REMOVED: &str = "it has been removed; stop it, or call `Admin::add`";

type Attempt = Pin<Box<dyn Future<Output = Result<Outcome>> + Send>>;

/// Asks the cluster to add this node as a voter, for as long as its host is joining.
pub(super) struct Join {
    port: Port,
    attempt: Option<Attempt>,
    last_problem: String,
}

/// A request for the next step, with what the host knew when the leader's configuration arrived.
struct Applicant {
    port: Port,
    claim: Claim,
    base: CommittedConfiguration,
    /// Whether the node is known to have become a learner.
    was_added: bool,
    must_postpone: bool,
}

/// The result of one attempt.
enum Outcome {
    /// The leader has sent the configuration on which the next attempt is based.
    Fetched(CommittedConfiguration),
    /// This disk has become a learner.
    Added(Incarnation),
    Promoted,
    IdInUse,
    /// The node must first record that it is joining, or receive the removals from a member.
    Postponed,
}

impl Join {
    pub(super) const fn new(port: Port) -> Self {
        Self { port, attempt: None, last_problem: String::new() }
    }

    #[cfg(feature = "io")]
    pub(super) const fn port(&self) -> &Port {
        &self.port
    }

    /// Continues the current attempt. Returns a line for the log if it has failed for a new reason.
    pub(super) fn poll(
        &mut self,
        waker: impl FnOnce() -> Waker,
        host: &mut Host,
    ) -> Option<String> {
        if !host.is_joining() {
            self.attempt = None;
            return None;
        }

        let waker = &waker();
        let start = || with_pause(self.port.clone(), fetch_configuration(self.port.clone()));
        let attempt = self.attempt.get_or_insert_with(start);
        let Poll::Ready(result) = attempt.as_mut().poll(&mut Context::from_waker(waker)) else {
            return None;
        };
        self.attempt = None;
        waker.wake_by_ref();

        let error = result.and_then(|outcome| self.follow_up(outcome, host)).err()?;
        let problem = match error {
            Error::Rejected(reason) => format!("the cluster does not add this node: {reason}"),
            Error::Declined(reason) => format!("the cluster does not add this node: {reason}"),
            Error::Unknown(_) => {
                "this node has not joined the cluster yet; check that the address to join is right \
                 and that the cluster has a leader"
                    .into()
            }
            error => format!("this node has not joined the cluster yet: {error}"),
        };
        if problem == self.last_problem {
            return None;
        }

        self.last_problem.clone_from(&problem);
        Some(problem)
    }

    fn follow_up(&mut self, outcome: Outcome, host: &mut Host) -> Result<()> {
        match outcome {
            Outcome::Fetched(base) => {
                let applicant = Applicant::new(self.port.clone(), base, host);
                self.attempt = Some(with_pause(self.port.clone(), applicant.request()));
            }
            Outcome::Added(disk) => {
                host.decide(Decision::JoinedAsLearner);
                host.on_added(disk);
            }
            Outcome::Promoted => {
                host.decide(Decision::JoinedAsVoter);
                host.on_joined();
            }
            Outcome::Postponed => {}
            Outcome::IdInUse => {
                host.on_id_in_use();
                return Err(Error::Declined(ID_IN_USE.into()));
            }
        }
        Ok(())
    }
}

/// Returns an attempt that makes `request`, and then pauses for as long as the result calls for.
fn with_pause(
    port: Port,
    request: impl Future<Output = Result<Outcome>> + Send + 'static,
) -> Attempt {
    Box::pin(async move {
        let result = request.await;
        let pause = match result {
            Ok(Outcome::Fetched(_) | Outcome::Added(_)) => return result,
            Ok(Outcome::Postponed) => POSTPONEMENT,
            _ => RETRY_INTERVAL,
        };

        port.sleep(pause).await?;
        result
    })
}

async fn fetch_configuration(port: Port) -> Result<Outcome> {
    let deadline = port.deadline(Timeout::Default).await?;
    port.configuration(deadline).await.map(Outcome::Fetched)
}

impl Applicant {
    fn new(port: Port, base: CommittedConfiguration, host: &Host) -> Self {
        let claim =
            Claim { node: host.node().id(), incarnation: host.incarnation(), seat: Seat::VOTER };
        let must_postpone = host.must_postpone_joining(base.index);
        Self { port, claim, base, was_added: host.was_added(), must_postpone }
    }

    async fn request(self) -> Result<Outcome> {
        let Claim { node, incarnation, .. } = self.claim;
        let base = self.base;

        let action = match self.claim.next_step(&base.configuration) {
            None => return Ok(Outcome::Promoted),
            // An operator has added the id without naming a disk, so only the leader can decide.
            Some(ConfigAction::Remove { .. })
                if base.configuration.incarnation(node) == Incarnation(0) =>
            {
                ConfigAction::AddVoter { node, incarnation, witness: false }
            }
            // Unlike a repair, a new server has no evidence that the other disk is lost.
            Some(ConfigAction::Remove { .. }) => return Ok(Outcome::IdInUse),
            Some(ConfigAction::AddLearner { .. }) if self.was_added => {
                return Err(Error::Declined(REMOVED.into()));
            }
            Some(ConfigAction::AddLearner { .. }) if self.must_postpone => {
                return Ok(Outcome::Postponed);
            }
            Some(action) => action,
        };

        let outcome = match action {
            ConfigAction::AddLearner { .. } => Outcome::Added(incarnation),
            _ => Outcome::Promoted,
        };
        let deadline = self.port.deadline(Timeout::Default).await?;
        PendingChange::new(&self.port, action, base, deadline).complete().await?;
        Ok(outcome)
    }
}
