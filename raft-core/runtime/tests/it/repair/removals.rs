//! A repair does not undo an operator's removal.

use std::fs;

use raft_core::{ConfigAction, ConfigChange, ConfigExpect};
use raft_runtime::Health;

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::List,
    steps::{
        AUTO_JOIN, Configure, JOIN, PLAIN, REPAIRED, assert_heals_as_voter, assert_stays_out,
        cluster_for_gate, configuration, remove, repair_up_to_gate, start, start_as_stuck_learner,
        stop_before_addition,
    },
};
use crate::harness::{sleep, wait_until};

/// Returns a cluster in which a repair has added the new disk of node 3, which cannot catch up.
fn half_repaired(configure: Configure) -> Cluster<List> {
    let mut cluster = Cluster::running(Kind::Files, 40);
    cluster.stop(&[3]);
    lose_manifest(&cluster, 3);
    start_as_stuck_learner(&mut cluster, configure);
    cluster
}

fn start_damaged(cluster: &mut Cluster<List>) {
    lose_manifest(cluster, 3);
    cluster.start(&[3]);
    wait_until("the files were set aside", || cluster.health(3) != Health::Damaged);
}

#[test]
fn a_claim_whose_end_a_member_has_missed_does_not_undo_a_removal() {
    for leader in [1, 2] {
        let mut cluster = half_repaired(PLAIN);
        cluster.start_with(4, cluster.config(4).peers([(4, "n4")]).join(["n1"])).unwrap();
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
    let mut cluster = half_repaired(PLAIN);
    remove(&cluster);
    assert_stays_out(&mut cluster);

    cluster.stop(&[3]);
    cluster.start(&[3]);
    assert_stays_out(&mut cluster);

    cluster.server(1).admin().add_learner(REPAIRED).wait().unwrap();
    cluster.wait_until_healed();
    assert!(!configuration(&cluster).is_voter(REPAIRED));
}

#[test]
fn a_half_repaired_server_that_was_removed_while_it_was_down_stays_out() {
    for is_damaged_again in [false, true] {
        let mut cluster = half_repaired(PLAIN);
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
    let mut cluster = half_repaired(AUTO_JOIN);
    remove(&cluster);
    assert_stays_out(&mut cluster);

    cluster.stop(&[3]);
    cluster.start_with(3, cluster.config(3).auto_join()).unwrap();
    cluster.wait_until_healed();
    assert!(configuration(&cluster).is_voter(REPAIRED));
}

#[test]
fn a_server_that_joins_automatically_and_has_resumed_its_repair_accepts_a_removal() {
    let mut cluster = half_repaired(AUTO_JOIN);
    cluster.stop(&[3]);
    start_as_stuck_learner(&mut cluster, AUTO_JOIN);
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
    fs::remove_dir_all(cluster.data(3)).unwrap();
    start_as_stuck_learner(&mut cluster, JOIN);
    cluster.stop(&[3]);
    remove(&cluster);

    lose_manifest(&cluster, 3);
    cluster.start_with(3, cluster.config(3).join(["n1"])).unwrap();
    wait_until("the files were set aside", || cluster.was_rebuilt(3));
    assert_stays_out(&mut cluster);
}

#[test]
fn an_old_removal_does_not_promote_a_learner() {
    let mut cluster = half_repaired(AUTO_JOIN);
    remove(&cluster);
    assert_stays_out(&mut cluster);
    cluster.server(1).admin().add_learner(REPAIRED).wait().unwrap();

    cluster.stop(&[3]);
    cluster.start_with(3, cluster.config(3).auto_join()).unwrap();
    cluster.wait_until_healed();
    sleep(10 * ELECTION_TIMEOUT);
    assert!(!configuration(&cluster).is_voter(REPAIRED), "the learner has become a voter");
}

#[test]
fn an_old_removal_does_not_end_a_later_repair() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    remove(&cluster);
    cluster.server(1).admin().add(REPAIRED).wait().unwrap();

    cluster.stop(&[3]);
    start_damaged(&mut cluster);
    cluster.wait_until_healed();
    assert!(configuration(&cluster).is_voter(REPAIRED));
}

#[test]
fn a_server_that_is_removed_while_it_sets_its_files_aside_stays_out() {
    for configure in [PLAIN, JOIN, AUTO_JOIN] {
        let mut cluster = cluster_for_gate();
        let gate = repair_up_to_gate(&mut cluster, configure);
        remove(&cluster);
        gate.release();
        assert_stays_out(&mut cluster);
    }
}

#[test]
fn a_server_that_is_removed_before_its_addition_returns_only_with_auto_join() {
    let mut cluster = cluster_for_gate();
    stop_before_addition(&mut cluster, PLAIN);
    remove(&cluster);

    for configure in [PLAIN, JOIN] {
        start(&mut cluster, configure);
        assert_stays_out(&mut cluster);
        cluster.stop(&[3]);
    }

    start(&mut cluster, AUTO_JOIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn the_removal_of_a_non_member_ends_its_repair() {
    let mut cluster = cluster_for_gate();
    remove(&cluster);
    let gate = repair_up_to_gate(&mut cluster, AUTO_JOIN);
    remove(&cluster);
    gate.release();
    assert_stays_out(&mut cluster);
}

#[test]
fn the_late_copy_of_a_removal_does_not_end_a_later_repair() {
    let mut cluster = cluster_for_gate();
    let base = cluster.server(1).admin().configuration().wait().unwrap().index;
    remove(&cluster);
    let gate = repair_up_to_gate(&mut cluster, AUTO_JOIN);

    let action = ConfigAction::Remove { node: REPAIRED };
    let copy = ConfigChange { expect: Some(ConfigExpect::Index(base)), action, force: false };
    let _may_be_rejected = cluster.server(1).admin().change(copy).wait();
    gate.release();
    assert_heals_as_voter(&cluster);
}
