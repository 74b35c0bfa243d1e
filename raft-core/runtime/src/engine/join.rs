//! Joining a running cluster.
//!
//! The steps are those of every [`Claim`]. A new server requests them as a client, because it knows only
//! an address, and because leaders of all releases understand that.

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
    request::{call::Timeout, changes::PendingChange, port::Port},
};

/// The pause after an attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

const ID_IN_USE: &str =
    "another disk is a member with this id; choose another id, or remove the old member first";
const REMOVED: &str = "it has been removed; stop it, or call `Admin::add`";

type Attempt = Pin<Box<dyn Future<Output = (Applicant, Result<()>)> + Send>>;

/// Asks the cluster to add this node as a voter, for as long as its host is joining.
pub(super) struct Join {
    port: Port,
    attempt: Option<Attempt>,
    /// The disk that an earlier attempt has added. The host learns of that only when it has caught up.
    added: Option<Incarnation>,
    last_problem: String,
}

struct Applicant {
    port: Port,
    claim: Claim,
    /// Whether the node is known to have become a learner.
    was_added: bool,
}

impl Join {
    pub(super) const fn new(port: Port) -> Self {
        Self { port, attempt: None, added: None, last_problem: String::new() }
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
            self.added = None;
            return None;
        }

        let waker = &waker();
        let start = || -> Attempt {
            Box::pin(Applicant::new(self.port.clone(), host, self.added).attempt())
        };
        let attempt = self.attempt.get_or_insert_with(start);
        let Poll::Ready((applicant, result)) =
            attempt.as_mut().poll(&mut Context::from_waker(waker))
        else {
            return None;
        };
        self.attempt = None;
        self.added = applicant.was_added.then_some(applicant.claim.incarnation);
        waker.wake_by_ref();

        let Err(error) = result else {
            host.on_joined();
            return None;
        };
        let problem = match error {
            Error::Rejected(why) => format!("the cluster does not add this node: {why}"),
            Error::Declined(why) => format!("the cluster does not add this node: {why}"),
            Error::Unknown(_) => {
                "this node has not joined the cluster yet; check that the address to join is right \
                 and that the cluster has a leader"
                    .into()
            }
            error => format!("this node has not joined the cluster yet: {error}"),
        };
        (problem != self.last_problem).then(|| {
            self.last_problem.clone_from(&problem);
            problem
        })
    }
}

impl Applicant {
    fn new(port: Port, host: &Host, added: Option<Incarnation>) -> Self {
        let claim =
            Claim { node: host.node().id(), incarnation: host.incarnation(), seat: Seat::VOTER };
        Self { port, claim, was_added: host.was_added() || added == Some(host.incarnation()) }
    }

    async fn attempt(mut self) -> (Self, Result<()>) {
        let result = self.request().await;
        let paused = self.port.sleep(RETRY_INTERVAL).await.map(drop);
        (self, result.and(paused))
    }

    async fn request(&mut self) -> Result<()> {
        let Claim { node, incarnation, .. } = self.claim;
        loop {
            let deadline = self.port.deadline(Timeout::Default).await?;
            let base = self.port.configuration(deadline).await?;

            let action = match self.claim.next_step(&base.configuration) {
                None => return Ok(()),
                // An operator has added the id without naming a disk, so only the leader can decide.
                Some(ConfigAction::Remove { .. })
                    if base.configuration.incarnation(node) == Incarnation(0) =>
                {
                    ConfigAction::AddVoter { node, incarnation, witness: false }
                }
                // Unlike a repair, a new server has no evidence that the other disk is lost.
                Some(ConfigAction::Remove { .. }) => return Err(Error::Declined(ID_IN_USE.into())),
                Some(ConfigAction::AddLearner { .. }) if self.was_added => {
                    return Err(Error::Declined(REMOVED.into()));
                }
                Some(action) => action,
            };

            let is_last = !matches!(action, ConfigAction::AddLearner { .. });
            PendingChange::new(&self.port, action, base, deadline).complete().await?;
            if is_last {
                return Ok(());
            }
            self.was_added = true;
        }
    }
}
