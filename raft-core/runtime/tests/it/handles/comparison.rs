//! The comparison of replicas whose state is in memory.

use std::{
    cell::Cell,
    collections::{HashMap, HashSet},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use raft_runtime::{
    Applying, Comparison, Config, ConfigAction, ConfigChange, Emits, Error, GroupConfig, Handle,
    Health, LogIndex, Machine, Never, NodeId, NotCompared, ReadLevel, Replicated,
    machines::{Kv, KvCommand},
    start, start_with_format,
};
use serde::{Deserialize, Serialize, Serializer};

use super::{
    automatic_comparison::start_here,
    cluster::{Cluster, Start},
    hosts::Hosts,
};
use crate::{
    harness::{LONG_TIMEOUT, Log, Network, SHORT_TIMEOUT, until},
    machines::ledger::Command,
};

const INTERVAL: Duration = Duration::from_millis(50);
/// The item whose command undoes a drift.
const RECOUNT: u64 = u64::MAX;

/// Counts items. Its queries have a bug: they change the one replica that runs them.
#[derive(Default, Serialize, Deserialize)]
struct Stock<const VERSION: u32 = 1> {
    counts: HashMap<u64, u64>,
    seen: HashSet<u64>,
    drift: Cell<u64>,
    #[serde(serialize_with = "panic_if_set")]
    is_poisoned: Cell<bool>,
}

fn panic_if_set<S: Serializer>(flag: &Cell<bool>, to: S) -> Result<S::Ok, S::Error> {
    assert!(!flag.get(), "this panic is part of the test");
    to.serialize_bool(false)
}

#[derive(Clone, Serialize, Deserialize)]
enum Bug {
    Drift(u64),
    Poison(bool),
    /// Fails on a replica that has drifted.
    Check,
}

impl<const VERSION: u32> Machine for Stock<VERSION> {
    type Command = u64;
    /// Sessions cache the replies, with their entries in any order.
    type Reply = HashMap<u64, u64>;
    type Query = Bug;
    type Answer = ();

    const VERSION: u32 = VERSION;

    fn apply(&mut self, _: &Applying, item: u64) -> Self::Reply {
        if item == RECOUNT {
            self.drift.set(0);
        }
        self.seen.insert(item);
        *self.counts.entry(item % 32).or_default() += 1;
        self.counts.clone()
    }

    fn query(&self, bug: Bug) {
        match bug {
            Bug::Drift(drift) => self.drift.set(drift),
            Bug::Check => assert_eq!(self.drift.get(), 0),
            Bug::Poison(is_poisoned) => self.is_poisoned.set(is_poisoned),
        }
    }
}

fn inject<M: Replicated<Query = Bug>>(server: &Handle<M>, bug: Bug) {
    server.read(bug).level(ReadLevel::Local).wait().unwrap();
}

#[track_caller]
fn assert_diverged<T: std::fmt::Debug>(result: raft_runtime::Result<T>) {
    assert!(matches!(result, Err(Error::Rejected(Never::Diverged))), "{result:?}");
}

fn compare<M: Replicated>(handle: &Handle<M>) -> Comparison {
    handle.admin().compare().wait().unwrap()
}

/// Compares until all replicas take part, because one may still be connecting.
fn compare_all<M: Replicated>(handle: &Handle<M>) -> Comparison {
    for _ in 0..600 {
        let comparison = compare(handle);
        if comparison.is_complete() {
            return comparison;
        }
        handle.sleep(LONG_TIMEOUT / 600).wait().unwrap();
    }
    panic!("{}", compare(handle));
}

pub(crate) fn metric(page: &str, name: &str) -> u64 {
    let value = page.lines().find_map(|line| line.strip_prefix(&format!("raft_{name} ")));
    value.unwrap_or_else(|| panic!("{name} is not in {page}")).parse().unwrap()
}

pub(crate) fn server_metric<M: Replicated>(server: &Handle<M>, name: &str) -> u64 {
    metric(&server.metrics().wait().unwrap(), name)
}

/// Starts three servers that agree.
fn stocked(start: Start<Stock>) -> Cluster<Stock> {
    stocked_in(Network::VirtualSockets, start)
}

fn stocked_in(network: Network, start: Start<Stock>) -> Cluster<Stock> {
    let cluster = Cluster::start_in(network, 3, start);
    cluster.server(1).write(1).wait().unwrap();
    assert!(!compare_all(&cluster.server(1)).has_difference());
    cluster
}

/// Checks that repeated comparisons agree while other threads keep writing.
fn agrees_under_load<M: Replicated + Default>(
    cluster: &Cluster<M>,
    command: fn(u64) -> M::Command,
) {
    let is_done = AtomicBool::new(false);
    let comparisons = thread::scope(|scope| {
        for writer in (1..=3).map(|id| cluster.server(id)) {
            let is_done = &is_done;
            scope.spawn(move || {
                for batch in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    let write = |item| writer.write(command(batch * 8 + item));
                    pollster::block_on(join_all((0..8).map(write)));
                }
            });
        }

        let client = cluster.client(1);
        let comparisons: Vec<_> = (0..12).map(|_| client.admin().compare().wait()).collect();
        is_done.store(true, Ordering::Relaxed);
        comparisons
    });

    let comparisons: Vec<_> = comparisons.into_iter().map(Result::unwrap).collect();
    assert!(!comparisons.iter().any(Comparison::has_difference), "{comparisons:?}");
    let complete = comparisons.iter().filter(|comparison| comparison.is_complete());
    let states: HashSet<_> = complete.map(|comparison| comparison.majority.unwrap()).collect();
    assert!(states.len() > 1, "the state changes between the comparisons: {comparisons:?}");
}

/// Runs the calls concurrently, and checks that they succeed.
async fn join_all<T: Send + 'static>(calls: impl Iterator<Item = raft_runtime::Call<T>>) {
    let mut pending: Vec<_> = calls.map(|call| Box::pin(call.into_future())).collect();
    std::future::poll_fn(|context| {
        pending.retain_mut(|call| call.as_mut().poll(context).map(Result::unwrap).is_pending());
        if pending.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
}

/// Emits a hash table for each command. A query changes the later events of the one replica that runs it.
#[derive(Default, Serialize, Deserialize)]
struct Herald {
    count: u64,
    #[serde(skip)]
    drift: Cell<u64>,
}

impl Emits for Herald {
    type Event = HashMap<u64, u64>;
}

impl Machine for Herald {
    type Command = ();
    type Reply = ();
    type Query = u64;
    type Answer = ();

    fn apply(&mut self, at: &Applying, (): ()) {
        self.count += 1;
        Self::emit(at, &(0..20).map(|key| (key, key + self.drift.get())).collect());
    }

    fn query(&self, drift: u64) {
        self.drift.set(drift);
    }
}

#[test]
fn other_events_are_a_difference_but_the_order_of_their_hash_tables_is_not() {
    let cluster = Cluster::<Herald>::start(3, start);
    cluster[1].write(()).wait().unwrap();
    assert!(!compare_all(&cluster[1]).has_difference());

    cluster[3].read(1).level(ReadLevel::Local).wait().unwrap();
    cluster[1].write(()).wait().unwrap();
    assert!(compare_all(&cluster[1]).has_difference());
    until(|| cluster[3].health().wait().unwrap() == Health::Diverged);
}

#[test]
fn hash_tables_are_no_difference_under_load_or_after_a_restart() {
    let mut cluster = stocked_in(Network::Sockets, |config, stock| {
        start(config.options(|options| options.snapshot_entries = 50), stock)
    });
    agrees_under_load(&cluster, |item| item);

    cluster.stop(2);
    cluster.run(2);
    assert!(!compare_all(&cluster.server(1)).has_difference());
}

#[test]
fn a_custom_format_is_compared_under_load() {
    let cluster = Cluster::<Kv>::start_in(Network::Sockets, 3, start_with_format);
    compare_all(&cluster.server(1));
    agrees_under_load(&cluster, |item| KvCommand::put(format!("{}", item % 99), format!("{item}")));
}

#[test]
fn a_diverged_leader_is_named_and_steps_down_until_it_agrees_again() {
    let cluster = stocked(start);
    let bad = cluster.leader();
    let good = bad % 3 + 1;
    inject(&cluster.server(bad), Bug::Drift(1));

    let comparison = compare_all(&cluster.client(good));
    assert_eq!(comparison.diverged(), [NodeId(bad)], "{comparison}");
    cluster.await_health(bad, Health::Diverged);
    until(|| cluster.leader() != bad);
    cluster.await_health(good, Health::Ready);

    let named = format!("peer_diverged{{peer=\"{bad}\"}}");
    until(|| server_metric(&cluster.server(good), &named) == 1);
    assert_eq!(server_metric(&cluster.server(good), "diverged"), 0);
    for (name, value) in [("diverged", 1), ("replicas_differ", 1), ("live", 1), ("ready", 0)] {
        assert_eq!(server_metric(&cluster.server(bad), name), value, "{name}");
    }

    let servers = cluster.client(good).admin().status().wait().unwrap();
    let status = servers[bad as usize - 1].status.as_ref().unwrap();
    assert_eq!(status.health, Some(Health::Diverged));
    assert!(status.summary.contains(&format!("the state of n{bad} differs")), "{status:?}");

    cluster.server(bad).write(RECOUNT).wait().unwrap();
    assert!(!compare_all(&cluster.server(good)).has_difference());
    cluster.await_health(bad, Health::Ready);
    cluster.server(good).admin().transfer_to(bad).wait().unwrap();
}

#[test]
fn a_diverged_follower_serves_no_read_but_keeps_voting() {
    let mut cluster = stocked(start);
    cluster.server(1).admin().transfer_to(1).wait().unwrap();
    inject(&cluster.server(3), Bug::Drift(1));
    assert_eq!(compare_all(&cluster.server(1)).diverged(), [NodeId(3)]);
    cluster.await_health(3, Health::Diverged);

    cluster.server(3).read(Bug::Check).wait().unwrap();
    cluster.client(3).read(Bug::Check).wait().unwrap();
    cluster.client(3).read(Bug::Check).level(ReadLevel::Local).wait().unwrap();
    assert_diverged(cluster.server(3).read(Bug::Check).level(ReadLevel::Local).wait());

    // Without a majority of equal digests, the replica that is known to differ discredits no other.
    cluster.stop(2);
    assert_eq!(compare(&cluster.server(1)).majority, None);
    cluster.server(3).write(2).wait().unwrap();
    cluster.await_health(1, Health::Ready);
}

#[test]
fn a_restart_does_not_hide_a_diverged_replica_and_a_new_disk_repairs_it() {
    let mut cluster = stocked(|config, stock| {
        start(config.options(|options| options.snapshot_entries = 4), stock)
    });
    let admin = cluster.server(1).admin();
    admin.transfer_to(1).wait().unwrap();
    inject(&cluster.server(3), Bug::Drift(1));

    // The second snapshot begins after the drift, and the third shows that the second is durable.
    let snapshots = |cluster: &Cluster<Stock>| server_metric(&cluster.server(3), "snapshots_total");
    let before = snapshots(&cluster);
    until(|| cluster.server(1).write(2).wait().is_ok() && snapshots(&cluster) > before + 2);
    assert_eq!(compare_all(&cluster.server(1)).diverged(), [NodeId(3)]);

    cluster.stop(3);
    until(|| compare(&cluster.server(1)).replicas[2].digest == Err(NotCompared::Unreachable));
    cluster.run(3);
    cluster.await_health(3, Health::Diverged);
    assert_eq!(compare_all(&cluster.server(1)).diverged(), [NodeId(3)]);

    cluster.stop(3);
    admin.remove(3).wait().unwrap();
    std::fs::remove_dir_all(cluster.data(3)).unwrap();
    let seed = cluster.address(1);
    cluster.run_with(3, |config| config.join([seed]));
    cluster.await_health(3, Health::Ready);

    let comparison = compare_all(&cluster.server(1));
    assert!(comparison.replicas.len() == 3 && !comparison.has_difference(), "{comparison}");
    assert_eq!(server_metric(&cluster.server(1), "replicas_differ"), 0);
}

#[test]
fn without_a_majority_all_reject_calls_even_after_a_restart_until_one_state_is_chosen() {
    // A comparison after the first change would find a majority.
    let mut cluster = stocked(|config, stock| start(config.no_automatic_comparison(), stock));
    let client = cluster.client(1);
    let session = client.session(LONG_TIMEOUT).wait().unwrap();
    (1..=3).for_each(|id| inject(&cluster.server(id), Bug::Drift(id - 1)));

    let comparison = compare_all(&cluster.server(1));
    assert!(comparison.has_difference() && comparison.majority.is_none(), "{comparison}");
    for id in 1..=3 {
        cluster.await_health(id, Health::Diverged);
        assert_diverged(cluster.server(id).read(Bug::Check).level(ReadLevel::Local).wait());
        assert_diverged(cluster.server(id).write(2).wait());
    }
    assert_diverged(client.read(Bug::Check).wait());
    assert_diverged(client.watch(Bug::Check).next().wait());
    assert_diverged(session.write(2).wait());
    assert_eq!(client.health().wait().unwrap(), Health::Diverged);

    (1..=3).for_each(|id| cluster.stop(id));
    for id in 1..=3 {
        cluster.run(id);
        assert_diverged(cluster.server(id).read(Bug::Check).level(ReadLevel::Local).wait());
    }

    let admin = client.admin();
    until(|| admin.transfer_to(1).wait().is_ok());
    admin.raise_version().wait().unwrap();
    admin.backup_to(Vec::new()).wait().unwrap();
    for id in [3, 2] {
        until(|| admin.remove(id).wait().is_ok());
    }
    compare_all(&cluster.server(1));
    cluster.await_health(1, Health::Ready);
    assert_eq!(session.write(2).wait().unwrap()[&2], 1, "no rejected write has had an effect");
}

#[test]
fn a_voter_that_returns_decides_between_two_replicas_that_differ() {
    let mut cluster = stocked(start);
    cluster.stop(3);
    inject(&cluster.server(2), Bug::Drift(1));
    until(|| compare(&cluster.server(1)).has_difference());
    (1..=2).for_each(|id| cluster.await_health(id, Health::Diverged));

    cluster.run(3);
    [1, 3].into_iter().for_each(|id| cluster.await_health(id, Health::Ready));
    assert_eq!(cluster.server(2).health().wait().unwrap(), Health::Diverged);
    cluster.server(2).read(Bug::Check).wait().unwrap();
}

#[test]
fn a_named_group_without_a_majority_rejects_calls_after_a_restart_of_all_hosts() {
    let mut hosts = Hosts::start_virtual(2, Config::no_automatic_comparison);
    let open = |hosts: &Hosts, id| hosts.host(id).group("stock", Stock::<1>::default()).unwrap();
    let stocks = [1, 2].map(|id| open(&hosts, id));
    compare_all(&stocks[0]);
    inject(&stocks[1], Bug::Drift(1));
    compare_all(&stocks[0]);
    (1..=2).for_each(|id| until(|| hosts.has_health(id, Health::Degraded)));
    assert_diverged(stocks[0].write(1).wait());

    (1..=2).for_each(|id| hosts.stop(id));
    (1..=2).for_each(|id| hosts.run(id));
    let stocks = [1, 2].map(|id| open(&hosts, id));
    assert_diverged(stocks[0].read(Bug::Check).wait());

    // The restart has undone the drift.
    assert!(!compare_all(&stocks[0]).has_difference());
    until(|| stocks[1].write(1).wait().is_ok());
}

#[test]
fn a_panic_in_a_digest_only_leaves_its_replica_out() {
    let cluster = stocked(start);
    inject(&cluster.server(2), Bug::Poison(true));

    let panicked = Err(NotCompared::Failed("it panicked: this panic is part of the test".into()));
    until(|| compare(&cluster.server(1)).replicas[1].digest == panicked);
    cluster.server(2).write(2).wait().unwrap();
    cluster.await_health(2, Health::Ready);

    inject(&cluster.server(2), Bug::Poison(false));
    assert!(!compare_all(&cluster.server(1)).has_difference());
}

#[test]
fn a_replica_with_other_code_and_a_witness_are_not_compared() {
    let mut cluster = stocked(start);
    let seed = [cluster.address(1)];
    let config = cluster.outsider(4).in_memory().join(seed);
    let upgraded = start(config.call_timeout(LONG_TIMEOUT), Stock::<2>::default()).unwrap();
    until(|| upgraded.health().wait().unwrap() == Health::Ready);
    inject(&upgraded, Bug::Drift(1));

    let peers = [(1, cluster.address(1))];
    cluster.run_with(5, |config| config.peers(peers).wait_until_added());
    let admin = cluster.server(1).admin();
    admin.add(5).wait().unwrap();
    let action = ConfigAction::ToWitness { node: NodeId(5) };
    let change = ConfigChange { expect: None, action, force: false };
    admin.change(change).wait().unwrap();

    until(|| {
        let comparison = compare(&cluster.server(1));
        assert!(!comparison.has_difference(), "{comparison}");
        assert_eq!(comparison.replicas[4].digest, Err(NotCompared::Witness));
        comparison.replicas[3].digest == Err(NotCompared::OtherCode)
    });
    upgraded.shutdown().wait().unwrap();
}

#[test]
fn a_replica_whose_state_machine_has_stopped_is_not_waited_for() {
    let cluster = Cluster::ledger(1);
    let server = cluster.server(1);
    server.write(Command::Add(1)).wait().unwrap();
    assert!(compare(&server).is_complete());

    until(|| {
        server.write(Command::Panic).timeout(SHORT_TIMEOUT).wait().unwrap_err();
        server.health().wait().unwrap() == Health::Failed
    });
    assert_eq!(compare(&server).replicas[0].digest, Err(NotCompared::Stopped));
}

#[tokio::test]
async fn a_periodic_comparison_names_the_replica_in_the_log_of_each_server() {
    let log = Log::capture();
    let servers = start_here::<Stock>(|config| config.compare_interval(INTERVAL));
    servers[2].write(1).await.unwrap();
    servers[2].read(Bug::Drift(1)).level(ReadLevel::Local).await.unwrap();

    for server in &servers {
        let mut attempts = 0..6_000;
        while metric(&server.metrics().await.unwrap(), "replicas_differ") == 0 {
            assert!(attempts.next().is_some(), "the difference was not found");
            server.write(2).await.unwrap();
            server.sleep(LONG_TIMEOUT / 6_000).await.unwrap();
        }
    }
    assert_eq!(servers[2].health().await.unwrap(), Health::Diverged);

    let lines = log.lines_with("the state of n3 differs");
    assert_eq!(lines.iter().filter(|line| line.contains("ERROR")).count(), 3, "{lines:?}");
}

#[test]
fn an_idle_named_group_is_compared_once_after_a_change_and_then_left_alone() {
    // The interval is longer than the time in which a group goes idle.
    let hosts = Hosts::start_virtual(3, |config| config.compare_interval(20 * INTERVAL));
    let open =
        |name| [1, 2, 3].map(|id| hosts.host(id).group(name, Stock::<1>::default()).unwrap());
    let stocks = open("stock");
    let others = open("other");
    compare_all(&stocks[0]);
    assert!(!compare_all(&others[0]).has_difference());

    inject(&stocks[1], Bug::Drift(1));
    let session = stocks[0].session(LONG_TIMEOUT).wait().unwrap();
    session.write(1).wait().unwrap();
    session.close().wait().unwrap();
    until(|| stocks[1].health().wait().unwrap() == Health::Diverged);

    let diverged = |id| hosts.groups(id).iter().map(|group| group.is_diverged).collect::<Vec<_>>();
    assert_eq!([diverged(1), diverged(2)], [[false, false], [false, true]]);
    let host_metric = |id, name| metric(&hosts.host(id).metrics().wait().unwrap(), name);
    until(|| host_metric(1, "differing_groups") == 1);
    assert_eq!([1, 2].map(|id| host_metric(id, "diverged_groups")), [0, 1]);

    // An election on a busy host appends an entry, so the check may need another attempt.
    let applied = || -> Vec<Option<LogIndex>> {
        let servers = stocks[0].admin().status().wait().unwrap();
        servers.into_iter().map(|server| server.status.unwrap().applied).collect()
    };
    let stays_idle = |_| {
        until(|| hosts.is_idle());
        let before = applied();
        others[0].sleep(50 * INTERVAL).wait().unwrap();
        applied() == before && hosts.is_idle()
    };
    assert!((0..8).any(stays_idle), "the log keeps growing");

    let admin = hosts.client().handle::<Stock>("stock").unwrap().admin();
    until(|| admin.remove(2).wait().is_ok());
    hosts.host(2).delete("stock").wait().unwrap();
    let rejoined = hosts.host(2).group(GroupConfig::new("stock").join(), Stock::<1>::default());
    let rejoined = rejoined.unwrap();
    until(|| rejoined.health().wait().is_ok_and(Health::is_ready));

    let comparison = compare_all(&rejoined);
    assert!(comparison.replicas.len() == 3 && !comparison.has_difference(), "{comparison}");
    until(|| (1..=3).all(|id| host_metric(id, "differing_groups") == 0));
}
