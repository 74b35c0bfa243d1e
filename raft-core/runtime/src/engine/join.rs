//! Joining a running cluster.

use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use raft_core::{ConfigAction, ConfigChange, Incarnation, NodeId};

use crate::{
    Error, Result,
    request::{call::Timeout, port::Port},
};

/// The pause after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Attempt = Pin<Box<dyn Future<Output = Error> + Send>>;

/// Asks the cluster to add this node as a voter, again and again.
pub(super) struct Join {
    port: Port,
    action: ConfigAction,
    attempt: Attempt,
    last_problem: String,
}

impl Join {
    pub(super) fn new(port: Port, node: NodeId, incarnation: Incarnation) -> Self {
        let action = ConfigAction::AddVoter { node, incarnation, witness: false };
        let attempt = attempt(port.clone(), action.clone());
        Self { port, action, attempt, last_problem: String::new() }
    }

    /// Continues the current attempt. Returns a line for the log if it has failed for a new reason.
    pub(super) fn poll(&mut self, waker: &Waker) -> Option<String> {
        let Poll::Ready(error) = self.attempt.as_mut().poll(&mut Context::from_waker(waker)) else {
            return None;
        };
        self.attempt = attempt(self.port.clone(), self.action.clone());
        waker.wake_by_ref();
        let problem = match error {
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

/// Repeats the request until it fails. The engine drops the future once this node is a voter.
fn attempt(port: Port, action: ConfigAction) -> Attempt {
    Box::pin(async move {
        loop {
            let result = request(&port, action.clone()).await;
            if let Err(error) = result.and(port.sleep(RETRY_INTERVAL).await) {
                return error;
            }
        }
    })
}

async fn request(port: &Port, action: ConfigAction) -> Result<()> {
    let deadline = port.deadline(Timeout::Default).await?;
    let change = ConfigChange { expect: None, action, force: false };
    port.change(change, deadline).await.map(drop)
}
