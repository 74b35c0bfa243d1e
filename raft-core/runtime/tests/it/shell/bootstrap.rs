//! A cluster is created only on purpose, and a server serves only the cluster that it is told to join.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use raft_runtime::{
    Config, Error, Handle, Health, NodeId, ReadLevel, Runtime, connect_with, start,
    store::MemoryFs,
    transport::{Connection, Listener, Transport},
};

use super::{Queue, enqueue};
use crate::harness::{Network, Site, sleep, wait_until};

const PEERS: [(u64, &str); 3] = [(1, "n1"), (2, "n2"), (3, "n3")];
const SHORT: Duration = Duration::from_secs(1);

/// A listener that does not reveal that its network is within this process.
struct Remote(Box<dyn Listener>);

impl Listener for Remote {
    fn address(&self) -> String {
        self.0.address()
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>> {
        self.0.poll_accept(context)
    }
}

/// Servers that appear to be on separate hosts, and keep their volumes across restarts.
struct Hosts {
    site: Site,
    volumes: [Arc<MemoryFs>; 6],
}

impl Hosts {
    fn new() -> Self {
        Self { site: Site::new(3, Network::Virtual), volumes: Default::default() }
    }

    fn config(&self, id: u64) -> Config {
        let listener = Remote(self.site.transport().listen(&self.site.address(id)).unwrap());
        let config = Config::new().id(id).listener(listener).transport(self.site.transport());
        config.fs(self.volumes[id as usize].clone()).call_timeout(Duration::from_secs(60))
    }

    fn start(&self, id: u64, configure: impl FnOnce(Config) -> Config) -> Handle<Queue> {
        start(configure(self.config(id)), Queue::default()).unwrap()
    }

    fn start_initial(&self, id: u64) -> Handle<Queue> {
        self.start(id, |config| config.peers(PEERS))
    }

    /// Lets server `id` accept one write as a cluster of one, and stops it.
    fn run_alone(&self, id: u64) {
        let alone = self.start(id, |config| config);
        alone.write(enqueue("stray")).wait().unwrap();
        alone.shutdown().wait().unwrap();
    }
}

#[track_caller]
fn await_readiness(server: &Handle<Queue>) {
    wait_until("the server is ready", || server.health().wait().unwrap() == Health::Ready);
}

/// Waits until the status of `server` has `reason`, and checks that the server serves nothing.
#[track_caller]
fn assert_outside(server: &Handle<Queue>, reason: &str) {
    wait_until(reason, || {
        let mut servers = server.admin().status().timeout(SHORT).wait().unwrap().into_iter();
        let own = servers.find(|status| Some(status.id) == server.node());
        own.is_some_and(|own| own.status.is_ok_and(|status| status.summary.contains(reason)))
    });

    assert!(server.write(enqueue("lost")).timeout(SHORT).wait().is_err());
    assert!(server.read(()).level(ReadLevel::Local).timeout(SHORT).wait().is_err());
    assert_eq!(server.health().wait().unwrap(), Health::NotMember);
}

#[test]
fn a_cluster_on_several_hosts_needs_init_once() {
    let hosts = Hosts::new();
    let servers = [1, 2, 3].map(|id| hosts.start_initial(id));
    assert_outside(&servers[0], "run the command `init`");

    let client = hosts.site.default_client_config(2);
    let client = connect_with::<Queue>(client.call_timeout(Duration::from_secs(60))).unwrap();
    assert!(client.admin().init().wait().unwrap());
    servers.iter().for_each(await_readiness);
    assert!(!client.admin().init().wait().unwrap());

    let length = servers[0].read(()).wait().unwrap();
    client.write(enqueue("a")).wait().unwrap();
    client.shutdown().wait().unwrap();
    for server in servers {
        server.shutdown().wait().unwrap();
    }
    let servers = [1, 2, 3].map(|id| hosts.start_initial(id));
    assert!(servers[2].read(()).wait().unwrap() > length);
}

#[test]
fn a_declined_init_names_the_missing_member_and_has_no_later_effect() {
    let hosts = Hosts::new();
    let servers = [1, 2].map(|id| hosts.start_initial(id));
    let declined = servers[0].admin().init().timeout(3 * SHORT).wait();
    assert!(
        matches!(&declined, Err(Error::Declined(reason)) if reason.contains("waiting for n3")),
        "{declined:?}"
    );

    let _third = hosts.start_initial(3);
    assert_outside(&servers[0], "run the command `init`");
}

#[test]
fn init_on_an_empty_volume_does_not_replace_the_cluster_of_the_peers() {
    let mut hosts = Hosts::new();
    let [first, second, third] = [1, 2, 3].map(|id| hosts.start_initial(id));
    assert!(first.admin().init().wait().unwrap());
    [&second, &third].into_iter().for_each(await_readiness);

    first.shutdown().wait().unwrap();
    hosts.volumes[1] = Arc::default();
    let empty = hosts.start_initial(1);
    assert!(!empty.admin().init().wait().unwrap());
    assert_eq!(empty.health().wait().unwrap(), Health::NotMember);
}

#[test]
fn a_joining_server_declines_init() {
    let hosts = Hosts::new();
    let joining = hosts.start(4, |config| config.join(["n1"]));
    let reason = joining.admin().init().wait().unwrap_err().to_string();
    assert!(reason.contains("to an initial member"), "{reason}");
}

#[test]
fn a_cluster_of_one_can_be_made_to_need_init() {
    let hosts = Hosts::new();
    let server = hosts.start(1, Config::no_bootstrap);
    assert_outside(&server, "run the command `init`");
    assert!(server.admin().init().wait().unwrap());
    server.shutdown().wait().unwrap();

    await_readiness(&hosts.start(1, Config::no_bootstrap));
}

#[test]
fn the_hosts_of_named_groups_need_init_too() {
    let hosts = Hosts::new();
    let runtimes = [1, 2, 3].map(|id| Runtime::start(hosts.config(id).peers(PEERS)).unwrap());
    let groups = runtimes.each_ref().map(|host| host.group("jobs", Queue::default()).unwrap());
    assert!(groups[0].write(enqueue("a")).timeout(3 * SHORT).wait().is_err());

    assert!(runtimes[1].admin().init().wait().unwrap());
    groups[0].write(enqueue("a")).wait().unwrap();
}

#[test]
fn a_server_that_once_ran_alone_does_not_serve_when_it_is_told_to_join() {
    let hosts = Hosts::new();
    // An attempt to join that has found no cluster does not vouch for later data.
    hosts.start(4, |config| config.join(["n1"])).shutdown().wait().unwrap();
    hosts.run_alone(4);
    let ways: [fn(Config) -> Config; 4] = [
        |config| config.join(["n4", "n1"]),
        |config| config.peers([(1, "n1")]).auto_join(),
        |config| config.peers([(1, "n1"), (4, "n4")]).auto_join(),
        |config| config.peers([(1, "n1"), (4, "n4")]).wait_until_added(),
    ];

    let unanswered = hosts.start(4, ways[0]);
    assert_outside(&unanswered, "n1: connection refused");
    unanswered.shutdown().wait().unwrap();

    let real = hosts.start(1, |config| config);
    await_readiness(&real);
    for way in ways {
        let stray = hosts.start(4, way);
        assert_outside(&stray, "n1 belongs to another cluster");
        stray.shutdown().wait().unwrap();
    }

    assert_eq!(hosts.start(4, |config| config).read(()).wait().unwrap(), 1);
    assert_eq!(real.admin().members().wait().unwrap(), [NodeId(1)]);
}

#[test]
fn a_host_of_named_groups_does_not_serve_them_when_it_is_told_to_join_another_cluster() {
    let hosts = Hosts::new();
    let alone = Runtime::start(hosts.config(4)).unwrap();
    alone.group("jobs", Queue::default()).unwrap().write(enqueue("a")).wait().unwrap();
    alone.shutdown().wait().unwrap();

    let _real = Runtime::start(hosts.config(1)).unwrap();
    let stray = Runtime::start(hosts.config(4).join(["n1"])).unwrap();
    let jobs = stray.group("jobs", Queue::default()).unwrap();
    assert!(jobs.read(()).level(ReadLevel::Local).timeout(3 * SHORT).wait().is_err());
    stray.shutdown().wait().unwrap();

    let alone = Runtime::start(hosts.config(4)).unwrap();
    assert_eq!(alone.group("jobs", Queue::default()).unwrap().read(()).wait().unwrap(), 1);
}

#[test]
fn a_member_serves_only_while_its_address_to_join_has_led_to_its_own_cluster() {
    let mut hosts = Hosts::new();
    let first = hosts.start(1, |config| config);
    let other = hosts.start(5, |config| config);
    let second = hosts.start(2, |config| config.join(["n1"]));
    [&other, &second].into_iter().for_each(await_readiness);
    second.admin().remove(1).wait().unwrap();
    first.shutdown().wait().unwrap();
    second.shutdown().wait().unwrap();

    let misdirected = hosts.start(2, |config| config.join(["n5"]));
    assert_outside(&misdirected, "n5 belongs to another cluster");
    misdirected.shutdown().wait().unwrap();

    // Another cluster now has the address through which n2 has joined.
    hosts.volumes[1] = Arc::default();
    let _successor = hosts.start(1, |config| config);
    let second = hosts.start(2, |config| config.join(["n1"]));
    sleep(SHORT);
    await_readiness(&second);
}

#[test]
fn a_new_address_of_the_own_cluster_is_confirmed() {
    let hosts = Hosts::new();
    let _first = hosts.start(1, |config| config);
    let second = hosts.start(2, |config| config.join(["n1"]));
    let third = hosts.start(3, |config| config.join(["n1"]));
    [&second, &third].into_iter().for_each(await_readiness);
    second.shutdown().wait().unwrap();

    let fourth = hosts.start(4, |config| config.join(["n1"]));
    await_readiness(&fourth);
    await_readiness(&hosts.start(2, |config| config.join(["n4"])));
}

#[test]
fn a_cluster_of_one_grows_when_its_empty_peers_join_automatically() {
    let hosts = Hosts::new();
    hosts.run_alone(1);

    let servers = [1, 2, 3].map(|id| hosts.start(id, |config| config.peers(PEERS).auto_join()));
    servers.iter().for_each(await_readiness);
    assert_eq!(servers[2].read(()).wait().unwrap(), 1);
}
