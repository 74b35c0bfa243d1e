//! A repair does not undo an operator's removal.

use std::{fs, thread::sleep};

use raft_core::{Configuration, NodeId};
use raft_runtime::{Config, Health};

use crate::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest, wait_until},
    list::List,
    space::Full,
};

const REMOVED: NodeId = NodeId(3);

fn configuration(cluster: &Cluster<List>) -> Configuration {
    cluster.server(1).admin().configuration().wait().unwrap().configuration
}

fn remove(cluster: &Cluster<List>) {
    cluster.server(1).admin().remove(REMOVED).wait().unwrap();
}

/// Returns a cluster in which a repair has added the new disk of node 3, which cannot catch up.
fn half_repaired(configure: fn(Config) -> Config) -> Cluster<List> {
    let mut cluster = Cluster::running(Kind::Files, 40);
    cluster.stop(&[3]);
    lose_manifest(&cluster, 3);
    start_as_stuck_learner(&mut cluster, configure);
    cluster
}

fn start_as_stuck_learner(cluster: &mut Cluster<List>, configure: fn(Config) -> Config) {
    let config = cluster.config_without_directory(3).fs(Full::new(cluster.directory(3)));
    cluster.start_with(3, configure(config)).unwrap();

    wait_until("node 3 was a learner", || {
        let members = configuration(cluster);
        members.is_member(REMOVED) && !members.is_voter(REMOVED)
    });
}

fn start_damaged(cluster: &mut Cluster<List>) {
    lose_manifest(cluster, 3);
    cluster.start(&[3]);
    wait_until("the files were set aside", || cluster.health(3) != Health::Damaged);
}

#[track_caller]
fn assert_stays_out(cluster: &mut Cluster<List>) {
    sleep(10 * ELECTION_TIMEOUT);
    cluster.write(1);
    assert!(!configuration(cluster).is_member(REMOVED), "node 3 has been added again");
}

#[test]
fn a_claim_whose_end_a_member_has_missed_does_not_undo_a_removal() {
    for leader in [1, 2] {
        let mut cluster = half_repaired(|config| config);
        cluster.start_with(4, cluster.config(4).peers([(4, "d")]).join(["a"])).unwrap();
        wait_until("node 4 had joined", || cluster.health(4) == Health::Ready);

        // Node 1 is down while the repair ends, and does not see node 3 again before the removal.
        cluster.stop(&[3, 1]);
        cluster.start(&[3]);
        cluster.wait_until_healed();
        cluster.stop(&[3]);
        cluster.start(&[1]);
        cluster.write(1);
        remove(&cluster);
        cluster.server(1).admin().transfer_to(leader).wait().unwrap();

        start_damaged(&mut cluster);
        assert_stays_out(&mut cluster);
    }
}

#[test]
fn a_server_that_is_removed_during_its_repair_stays_out_until_it_is_added() {
    let mut cluster = half_repaired(|config| config);
    remove(&cluster);
    assert_stays_out(&mut cluster);

    cluster.stop(&[3]);
    cluster.start(&[3]);
    assert_stays_out(&mut cluster);

    cluster.server(1).admin().add_learner(REMOVED).wait().unwrap();
    cluster.wait_until_healed();
    assert!(!configuration(&cluster).is_voter(REMOVED));
}

#[test]
fn a_half_repaired_server_that_was_removed_while_it_was_down_stays_out() {
    for is_damaged_again in [false, true] {
        let mut cluster = half_repaired(|config| config);
        cluster.stop(&[3]);
        remove(&cluster);

        if is_damaged_again {
            start_damaged(&mut cluster);
        } else {
            cluster.start(&[3]);
        }
        assert_stays_out(&mut cluster);
    }
}

#[test]
fn a_half_repaired_server_that_joins_automatically_returns_at_its_next_start() {
    let mut cluster = half_repaired(Config::auto_join);
    remove(&cluster);
    assert_stays_out(&mut cluster);

    cluster.stop(&[3]);
    cluster.start_with(3, cluster.config(3).auto_join()).unwrap();
    cluster.wait_until_healed();
    assert!(configuration(&cluster).is_voter(REMOVED));
}

#[test]
fn a_server_that_joins_automatically_and_has_resumed_its_repair_accepts_a_removal() {
    let mut cluster = half_repaired(Config::auto_join);
    cluster.stop(&[3]);
    start_as_stuck_learner(&mut cluster, Config::auto_join);
    cluster.server(3).read(()).wait().unwrap();
    sleep(10 * ELECTION_TIMEOUT);

    remove(&cluster);
    assert_stays_out(&mut cluster);
}

#[test]
fn a_server_that_was_removed_while_it_joined_stays_out_after_damage() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    remove(&cluster);
    cluster.stop(&[3]);
    fs::remove_dir_all(cluster.directory(3)).unwrap();
    start_as_stuck_learner(&mut cluster, |config| config.join(["a"]));
    cluster.stop(&[3]);
    remove(&cluster);

    lose_manifest(&cluster, 3);
    cluster.start_with(3, cluster.config(3).join(["a"])).unwrap();
    wait_until("the files were set aside", || cluster.was_rebuilt(3));
    assert_stays_out(&mut cluster);
}
