//! Joining a running cluster.

use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use raft_core::{ConfigAction, Incarnation, NodeId};

use crate::{
    Error, Result,
    request::{call::Timeout, port::Port},
};

/// The pause after an attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Attempt = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

/// Asks the cluster to add this node as a voter, until the engine drops this value.
pub(super) struct Join {
    applicant: Applicant,
    attempt: Option<Attempt>,
    last_problem: String,
}

#[derive(Clone)]
struct Applicant {
    port: Port,
    node: NodeId,
    incarnation: Incarnation,
}

impl Join {
    pub(super) const fn new(port: Port, node: NodeId, incarnation: Incarnation) -> Self {
        let applicant = Applicant { port, node, incarnation };
        Self { applicant, attempt: None, last_problem: String::new() }
    }

    /// Continues the current attempt. Returns a line for the log if it has failed for a new reason.
    /// `was_added` is whether this node knows that it has become a learner.
    pub(super) fn poll(&mut self, waker: &Waker, was_added: bool) -> Option<String> {
        let start = || -> Attempt { Box::pin(self.applicant.clone().attempt(was_added)) };
        let attempt = self.attempt.get_or_insert_with(start);
        let Poll::Ready(result) = attempt.as_mut().poll(&mut Context::from_waker(waker)) else {
            return None;
        };
        self.attempt = None;
        waker.wake_by_ref();

        let problem = match result.err()? {
            Error::Rejected(why) => format!(
                "the cluster does not add this node: {why}; if this id is or was in use, choose \
                 another, or remove the old member first"
            ),
            Error::Unknown(_) => {
                "this node has not joined the cluster yet; check that the address \
                                  to join is right and that the cluster has a leader"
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
    async fn attempt(self, was_added: bool) -> Result<()> {
        let result = self.request(was_added).await;
        result.and(self.port.sleep(RETRY_INTERVAL).await.map(drop))
    }

    async fn request(&self, was_added: bool) -> Result<()> {
        let Self { node, incarnation, .. } = *self;
        let deadline = self.port.deadline(Timeout::Default).await?;
        let action = ConfigAction::AddVoter { node, incarnation, witness: false };
        let change = self.port.prepare_change(action, deadline).await?;

        let is_member = change.base().incarnation(node) == incarnation;
        if is_member && change.base().is_voter(node) {
            Ok(())
        } else if was_added && !is_member {
            Err(Error::Declined("it has been removed; stop it, or call `Admin::add`".into()))
        } else {
            change.complete().await.map(drop)
        }
    }
}
