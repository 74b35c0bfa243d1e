//! Raises the application version of the group of all hosts, which needs no operator.
//!
//! The catalogue begins at version 2, after which each host registers the replicas that it stores. A host
//! requests a version as a client, because the leader may run 0.2.0, which never raises it by itself.

use std::{
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};

use raft_core::{client::Request, rsm::Write};

use crate::request::{call::Timeout, port::Port};

/// The pause after a request, in which this host applies the entry.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::engine) struct VersionRaise {
    port: Port,
    attempt: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl VersionRaise {
    pub(in crate::engine) const fn new(port: Port) -> Self {
        Self { port, attempt: None }
    }

    /// Repeats the request for as long as a version is `needed`. The next attempt begins in a later turn,
    /// which the pulses between the hosts guarantee.
    pub(in crate::engine) fn poll(&mut self, needed: Option<u32>, waker: impl FnOnce() -> Waker) {
        let Some(version) = needed else {
            self.attempt = None;
            return;
        };

        let attempt =
            self.attempt.get_or_insert_with(|| Box::pin(request(self.port.clone(), version)));
        if attempt.as_mut().poll(&mut Context::from_waker(&waker())).is_ready() {
            self.attempt = None;
        }
    }
}

async fn request(port: Port, version: u32) {
    // The host's own log shows whether the request has succeeded.
    let _ = port.ask(Timeout::Default, Request::Write(Write::RaiseVersion(version))).await;
    let _ = port.sleep(RETRY_INTERVAL).await;
}
