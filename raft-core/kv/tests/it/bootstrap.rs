//! The state in which a new cluster starts.

use std::path::Path;

use raft_core::rsm::Limits;
use raft_kv::machine::{Extended::Added, Keyspace, Request};
use raft_runtime::{Config, Handle, Health, transport::InProcess};

use crate::{TIMEOUT, wait_for};

/// Starts the servers without sockets, because another test could take their ports during a restart.
fn start(dir: &Path, addresses: &[&str], priority: u8) -> Vec<Handle<Keyspace>> {
    let network = InProcess::new();
    let start = |id: u64| {
        let config = Config::new().id(id).data(dir.join(id.to_string())).call_timeout(TIMEOUT);
        let config = config.peers((1..).zip(addresses.iter().copied())).transport(network.clone());
        let config = config.options(|options| options.priority = priority);
        raft_runtime::start_with_format(config.start_at_newest_version(), Keyspace::default())
    };
    (1..=addresses.len() as u64).map(|id| start(id).unwrap()).collect()
}

#[test]
fn a_restart_before_the_first_election_still_leads_to_the_newest_version() {
    let dir = tempfile::tempdir().unwrap();
    let addresses = ["a", "b"];

    // With priority 0, the nodes wait for ten election timeouts before they campaign.
    let servers = start(dir.path(), &addresses, 0);
    wait_for("the bootstrap", || {
        servers.iter().all(|server| server.health().wait().unwrap() != Health::NotMember)
    });
    for server in servers {
        server.shutdown().wait().unwrap();
    }

    let servers = start(dir.path(), &addresses, 1);
    wait_for("version 2", || servers[0].write(Added(Request::Activate)).wait().is_ok());
}

#[test]
fn the_default_limits_on_sessions_can_be_set() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path(), &["a"], 1);
    let admin = servers[0].admin();

    let mut limits = Limits::default();
    admin.set_limits(limits).wait().unwrap();
    limits.ttl_min_ns /= 2;
    assert!(admin.set_limits(limits).wait().is_err());
}
