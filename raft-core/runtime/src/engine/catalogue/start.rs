//! Starts the catalogue in a cluster that was created without one.
//!
//! The catalogue begins when the group of all hosts reaches [`HOSTS_VERSION`], after which each host
//! registers the replicas that it stores. A host requests that version as a client, because the leader
//! may run 0.2.0, which never raises it by itself.

use std::{
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};

use raft_core::{client::Request, rsm::Write};

use crate::{
    replicated::HOSTS_VERSION,
    request::{call::Timeout, port::Port},
};

/// The pause after a request, in which this host applies the entry.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::engine) struct CatalogueStart {
    port: Port,
    attempt: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl CatalogueStart {
    pub(in crate::engine) const fn new(port: Port) -> Self {
        Self { port, attempt: None }
    }

    /// Repeats the request for as long as it `is_needed`. The next attempt begins in a later turn, which
    /// the pulses between the hosts guarantee.
    pub(in crate::engine) fn poll(&mut self, is_needed: bool, waker: impl FnOnce() -> Waker) {
        if !is_needed {
            self.attempt = None;
            return;
        }

        let attempt = self.attempt.get_or_insert_with(|| Box::pin(request(self.port.clone())));
        if attempt.as_mut().poll(&mut Context::from_waker(&waker())).is_ready() {
            self.attempt = None;
        }
    }
}

async fn request(port: Port) {
    // The host's own log shows whether the request has succeeded.
    let _ = port.ask(Timeout::Default, Request::Write(Write::RaiseVersion(HOSTS_VERSION))).await;
    let _ = port.sleep(RETRY_INTERVAL).await;
}
