//! Connecting to a cluster.

use std::{
    thread,
    time::{Duration, Instant},
};

use raft_core::rsm::machines::Kv;
use raft_runtime::{ClientConfig, Handle, Replicated};

use crate::{error::Trouble, tls::Identity};

/// The address of a client that is given none.
pub const DEFAULT_SERVER: &str = "127.0.0.1:7001";

/// Connects to the cluster named `cluster`, and fails as soon as each of `servers` has failed once.
/// `timeout` is the default timeout of the handle's calls.
pub fn open(
    cluster: &str,
    servers: &[String],
    identity: Option<Identity>,
    timeout: Duration,
) -> Result<Handle<Kv>, Trouble> {
    open_as(cluster, servers, identity, timeout)
}

/// Does the same as [`open`] for another state machine, such as
/// [`Keyspace`](crate::machine::Keyspace).
pub fn open_as<M: Replicated>(
    cluster: &str,
    servers: &[String],
    identity: Option<Identity>,
    timeout: Duration,
) -> Result<Handle<M>, Trouble> {
    let mut config = ClientConfig::new(servers).cluster(cluster).call_timeout(timeout);
    if let Some(identity) = identity {
        config = config.transport(identity.transport);
    }
    Ok(open_with(config)?)
}

pub(crate) fn open_with<M: Replicated>(config: ClientConfig) -> raft_runtime::Result<Handle<M>> {
    let kv = raft_runtime::connect_with(config)?;
    kv.connected().wait()?;
    Ok(kv)
}

/// Calls `attempt` until it succeeds. After `timeout`, returns its latest error.
pub fn retry<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, Trouble>,
) -> Result<T, Trouble> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < timeout => thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}
