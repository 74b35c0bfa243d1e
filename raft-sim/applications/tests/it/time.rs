//! Replicated time loses only an outage and a bounded margin, however long the log has been quiet.

use std::time::Duration;

use raft_runtime::Handle;
use raft_sim::{Cluster, ClusterBuilder};

use crate::probe::{Command, Probe};

const QUIET: Duration = Duration::from_secs(95);
const OUTAGE: Duration = Duration::from_secs(30);
/// The margin of the manual, and the time for an election and the calls.
const MARGIN: Duration = Duration::from_secs(12 + 3);

/// Lets the `clocks` be quiet, and then calls `disturb`, which returns the length of its outage.
fn assert_keep_time<M>(
    cluster: &Cluster<M>,
    clocks: &[Handle<Probe>],
    disturb: impl Fn() -> Duration,
) where
    M: raft_runtime::Replicated,
{
    let read =
        || clocks.iter().map(|clock| cluster.run(clock.write(Command::Nothing)).unwrap().time);
    let began = cluster.elapsed();
    let before: Vec<_> = read().collect();
    cluster.advance(QUIET);
    let outage = disturb();

    for (after, before) in read().zip(before) {
        let expected = QUIET - MARGIN..=cluster.elapsed() - began - outage;
        assert!(expected.contains(&(after - before)), "{before:?} {after:?} {expected:?}");
    }
}

fn lose_power<M: raft_runtime::Replicated>(cluster: &Cluster<M>) -> Duration {
    cluster.nodes().into_iter().for_each(|node| cluster.power_loss(node));
    cluster.advance(OUTAGE);
    cluster.nodes().into_iter().for_each(|node| cluster.restart(node));
    OUTAGE
}

#[test]
fn a_failover_keeps_the_quiet_time() {
    let cluster = Cluster::new(3, Probe::default);
    assert_keep_time(&cluster, &[cluster.handle()], || {
        cluster.crash(cluster.leader());
        Duration::ZERO
    });
}

#[test]
fn a_restart_of_all_servers_loses_only_the_outage() {
    for nodes in [1, 3] {
        let cluster = Cluster::new(nodes, Probe::default);
        assert_keep_time(&cluster, &[cluster.handle()], || lose_power(&cluster));
    }
}

#[test]
fn idle_groups_keep_their_time() {
    // The lone host leads more groups than one round wakes.
    for (hosts, groups) in [(1, 60), (3, 6)] {
        let names = move || (0..groups).map(|number| format!("clock {number}"));
        let cluster = ClusterBuilder::new(hosts).start_with_groups(move |host| {
            names().try_for_each(|name| host.group(name, Probe::default()).map(drop))
        });
        let client = cluster.runtime();
        let clocks: Vec<_> = names().map(|name| client.handle(&name).unwrap()).collect();

        assert_keep_time(&cluster, &clocks, || {
            let host = cluster.runtime_of(cluster.leader());
            let are_idle = |_| {
                cluster.advance(Duration::from_millis(200));
                cluster.run(host.groups()).unwrap().iter().all(|group| group.is_idle)
            };
            assert!((0..10).any(are_idle), "the groups go idle again after their clock entries");
            lose_power(&cluster)
        });
    }
}
