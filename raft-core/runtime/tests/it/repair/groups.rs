//! A removed host does not take a named group back from the host that has replaced it.

use std::fs;

use raft_runtime::{GroupConfig, Handle, Health, Runtime};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::List,
    steps::{Configure, JOIN, PLAIN, REPAIRED},
};
use crate::harness::{sleep, wait_until};

fn start_host(cluster: &Cluster<List>, id: u64, configure: Configure) -> Runtime {
    Runtime::start(configure(cluster.config(id))).unwrap()
}

fn open(host: &Runtime, config: GroupConfig) -> Handle<List> {
    host.group(config, List(vec![0])).unwrap()
}

/// Replaces host 3, and starts the removed host again while its successor is down.
fn assert_successor_keeps_its_group(members: &[u64], is_damaged: bool) {
    let cluster = Cluster::<List>::new(Kind::Files);
    let hosts = [1, 2, 3].map(|id| start_host(&cluster, id, PLAIN));
    let config = || GroupConfig::new("list").members(members.iter().copied());
    let groups: Vec<_> = hosts[..members.len()].iter().map(|host| open(host, config())).collect();
    groups[0].write((1, String::new())).wait().unwrap();

    let listed = || groups[0].admin().configuration().wait().unwrap().configuration;
    sleep(10 * ELECTION_TIMEOUT);

    let first_disk = listed().incarnation(REPAIRED);
    hosts[2].shutdown().wait().unwrap();
    let removed = cluster.contents(3);
    wait_until("host 3 was removed", || hosts[0].admin().remove(REPAIRED).wait().is_ok());

    fs::remove_dir_all(cluster.data(3)).unwrap();
    let successor = start_host(&cluster, 3, JOIN);
    let joining = || GroupConfig::new("list").join();
    let replica = open(&successor, joining());

    wait_until("the successor was a voter of the group", || {
        let members = listed();
        members.is_voter(REPAIRED) && members.incarnation(REPAIRED) != first_disk
    });
    wait_until("the successor was ready", || replica.health().wait().unwrap() == Health::Ready);
    successor.shutdown().wait().unwrap();
    let disk = listed().incarnation(REPAIRED);

    cluster.set_contents(3, &removed);
    if is_damaged {
        lose_manifest(&cluster, 3);
    }
    let predecessor = start_host(&cluster, 3, PLAIN);
    let _replica = open(&predecessor, joining());
    sleep(50 * ELECTION_TIMEOUT);
    let found = listed().incarnation(REPAIRED);

    for host in [&predecessor, &hosts[0], &hosts[1]] {
        let _ = host.shutdown().wait();
    }
    assert_eq!(found, disk, "the successor has lost its seat in the group");
}

#[test]
fn a_removed_host_with_a_replica_does_not_take_a_group_from_its_successor() {
    assert_successor_keeps_its_group(&[1, 2, 3], false);
}

#[test]
fn a_removed_host_without_a_replica_does_not_take_a_group_from_its_successor() {
    assert_successor_keeps_its_group(&[1, 2], false);
}

#[test]
fn a_removed_host_that_is_damaged_does_not_take_a_group_from_its_successor() {
    assert_successor_keeps_its_group(&[1, 2, 3], true);
}
