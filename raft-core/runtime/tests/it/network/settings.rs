//! The effect of a changed configuration on an existing cluster.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use raft_core::{
    ConfigAction, ConfigChange, Instant, Node, Options,
    driver::{MemoryLog, Step},
    rsm::Limits,
};
use raft_runtime::{
    ClientConfig, Config, Error, Handle, Never, Observer, Runtime, connect_with, start,
};

use super::metric;
use crate::{
    harness::{LONG_TIMEOUT, Network, Servers, Site, single, wait_until},
    machines::texts::{Query, Texts, store},
};

const MILLISECOND_NS: u64 = 1_000_000;

/// Publishes the election timeout that a node uses.
struct ElectionTimeout(Arc<AtomicU64>);

impl Observer for ElectionTimeout {
    fn observe(&mut self, _: Instant, node: &Node, _: &MemoryLog, _: Vec<Step>) {
        self.0.store(node.settings().election_min_ns / MILLISECOND_NS, SeqCst);
    }
}

struct Cluster {
    servers: Servers<Handle<Texts>>,
    election_ms: Arc<AtomicU64>,
}

impl Cluster {
    fn start(election_ms: u64) -> Self {
        let mut cluster = Self {
            servers: Servers::on(Site::new(3, Network::VirtualSockets)),
            election_ms: Arc::default(),
        };
        cluster.restart([Some(election_ms); 3]);
        cluster
    }

    /// Restarts all servers, and returns the election timeout once each has completed a write.
    fn restart(&mut self, election_ms: [Option<u64>; 3]) -> u64 {
        let running = Vec::from_iter(self.servers.ids());
        self.servers.try_stop(&running).unwrap();
        for (id, election_ms) in (1..).zip(election_ms) {
            let configure = |mut config: Config| {
                if id == 1 {
                    config = config.observer(ElectionTimeout(Arc::clone(&self.election_ms)));
                }
                match election_ms {
                    Some(ms) => config.election_timeout(Duration::from_millis(ms)),
                    None => config,
                }
            };
            let server = self.servers.start_texts(id, configure);
            self.servers.insert(id, server);
        }

        for id in (1..=3).cycle().take(9) {
            self.servers[id].write(store(1)).wait().unwrap();
        }
        self.election_ms.load(SeqCst)
    }

    fn await_timeout(&self, ms: u64) {
        wait_until("the new timeout", || self.election_ms.load(SeqCst) == ms);
    }
}

fn set_election_timeout(ms: u64) -> ConfigChange {
    let mut settings = Options::default().settings();
    settings.election_min_ns = ms * MILLISECOND_NS;
    settings.election_max_ns = 2 * settings.election_min_ns;
    settings.check_quorum_ns = settings.election_max_ns;
    ConfigChange { expect: None, action: ConfigAction::SetSettings(settings), force: false }
}

#[test]
fn a_new_election_timeout_takes_effect_when_all_voters_have_it() {
    let mut cluster = Cluster::start(300);
    assert_eq!(cluster.restart([Some(400), Some(400), Some(350)]), 300);

    cluster.restart([Some(400); 3]);
    cluster.await_timeout(400);
    assert_eq!(cluster.restart([None; 3]), 400);

    cluster.restart([Some(300); 3]);
    cluster.await_timeout(300);
}

#[test]
fn only_a_changed_configuration_overrides_an_operator() {
    let mut cluster = Cluster::start(300);
    cluster.servers[1].admin().change(set_election_timeout(350)).wait().unwrap();
    assert_eq!(cluster.restart([Some(300); 3]), 350);
    assert_eq!(cluster.restart([None; 3]), 350);
    assert_eq!(cluster.restart([Some(300); 3]), 350);

    cluster.restart([Some(400); 3]);
    cluster.await_timeout(400);
}

#[test]
fn a_named_group_follows_each_change_of_the_configuration_and_no_mere_restart() {
    let site = Site::new(1, Network::VirtualSockets);
    let run = |election_ms, calls: &dyn Fn(&Handle<Texts>)| {
        let config = site.config(1).election_timeout(Duration::from_millis(election_ms));
        let host = Runtime::start(config).unwrap();
        let group = host.group("texts", Texts::default()).unwrap();
        group.write(store(1)).wait().unwrap();
        calls(&group);
        host.shutdown().wait().unwrap();
    };

    for ms in [300, 400, 200] {
        run(ms, &|group| wait_until("the new timeout", || has_election_timeout(group, ms)));
    }
    run(200, &|group| group.admin().change(set_election_timeout(350)).wait().unwrap());
    run(200, &|group| assert!(has_election_timeout(group, 350)));
    run(300, &|group| wait_until("the new timeout", || has_election_timeout(group, 300)));
}

#[test]
fn a_leader_that_was_down_during_an_operators_change_adopts_a_later_configuration() {
    let site = Site::new(3, Network::VirtualSockets);
    let start = |id, election_ms| {
        let config = site.config(id).election_timeout(Duration::from_millis(election_ms));
        let host = Runtime::start(config).unwrap();
        let group = host.group("texts", Texts::default()).unwrap();
        (host, group)
    };
    let [(first_host, first_group), (second_host, _second_group), (third_host, group)] =
        [1, 2, 3].map(|id| start(id, 300));
    wait_until("the first transfer", || group.admin().transfer_to(3).wait().is_ok());
    third_host.shutdown().wait().unwrap();
    first_group.admin().change(set_election_timeout(700)).wait().unwrap();

    let (_third_host, group) = start(3, 500);
    wait_until("the second transfer", || group.admin().transfer_to(3).wait().is_ok());
    let _others = [(1, first_host), (2, second_host)].map(|(id, old_host)| {
        old_host.shutdown().wait().unwrap();
        let (host, replica) = start(id, 500);
        replica.write(store(1)).wait().unwrap();
        (host, replica)
    });
    wait_until("the new timeout", || has_election_timeout(&group, 500));
}

/// A leader accepts a minimum time to live only if that exceeds its maximum election timeout.
fn has_election_timeout(group: &Handle<Texts>, ms: u64) -> bool {
    let set_minimum = |ttl_ms| {
        let mut limits = Limits::default();
        limits.ttl_min_ns = ttl_ms * MILLISECOND_NS;
        group.admin().set_limits(limits).wait()
    };
    matches!(set_minimum(2 * ms - 1), Err(Error::Rejected(Never::Limits)))
        && set_minimum(2 * ms + 1).is_ok()
}

#[test]
fn a_server_acknowledges_in_time_for_a_client_with_a_shorter_link_timeout() {
    let server = start(single().link_timeout(Duration::from_secs(600)), Texts::default()).unwrap();
    let config = ClientConfig::new(server.address()).link_timeout(Duration::from_secs(1));
    let client = connect_with::<Texts>(config).unwrap();
    let mut watch = client.watch(Query::WrittenBytes);
    watch.next().timeout(LONG_TIMEOUT).wait().unwrap();

    // The client pings while it watches. If it gave up the connection, it would watch again.
    let requests = || metric(server.address().unwrap(), "requests_total");
    let before = requests();
    watch.next().timeout(Duration::from_secs(4)).wait().unwrap_err();
    assert_eq!(requests(), before);
}
