//! Repairs of a server whose file `MEMBERS` has gone back to an earlier version.

use std::fs;

use raft_core::{ConfigAction, ConfigChange, NodeId};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::List,
    steps::{
        AUTO_JOIN, JOIN, PLAIN, REPAIRED, assert_heals_as_voter, assert_stays_out,
        cluster_for_gate, configuration, remove, start, start_as_stuck_learner,
        stop_before_addition,
    },
};
use crate::harness::{sleep, wait_until};

fn demote(cluster: &Cluster<List>) {
    let action = ConfigAction::Demote { node: REPAIRED };
    let change = ConfigChange { expect: None, action, force: false };
    let admin = cluster.server(1).admin();

    // A leader cannot demote itself.
    wait_until("node 3 was demoted", || {
        admin.transfer_to(1).wait().is_ok() && admin.change(change.clone()).wait().is_ok()
    });
}

/// Leaves node 3 stopped, with a new disk that is a learner and has not caught up.
fn stop_before_promotion(cluster: &mut Cluster<List>) {
    cluster.stop(&[3]);
    lose_manifest(cluster, 3);
    start_as_stuck_learner(cluster, PLAIN);
    cluster.stop(&[3]);
}

/// Runs `steps`, which must leave node 3 stopped, and then restores its earlier file `MEMBERS`.
/// Also damages the log, because a server reads `MEMBERS` only then.
fn roll_back_members(cluster: &mut Cluster<List>, steps: impl FnOnce(&mut Cluster<List>)) {
    let earlier = cluster.contents(3);
    steps(cluster);
    fs::write(cluster.data(3).join("MEMBERS"), &earlier["MEMBERS"]).unwrap();
    lose_manifest(cluster, 3);
}

#[test]
fn an_outdated_record_does_not_undo_a_removal() {
    let mut cluster = cluster_for_gate();
    roll_back_members(&mut cluster, |cluster| stop_before_addition(cluster, PLAIN));
    remove(&cluster);
    start(&mut cluster, JOIN);
    assert_stays_out(&mut cluster);
}

#[test]
fn a_voter_whose_record_goes_back_before_its_addition_gets_its_vote() {
    let mut cluster = cluster_for_gate();
    roll_back_members(&mut cluster, |cluster| stop_before_addition(cluster, PLAIN));
    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn a_voter_whose_record_goes_back_before_its_promotion_gets_its_vote() {
    for configure in [PLAIN, AUTO_JOIN] {
        let mut cluster = Cluster::running(Kind::Files, 40);
        roll_back_members(&mut cluster, stop_before_promotion);
        start(&mut cluster, configure);
        assert_heals_as_voter(&cluster);
    }
}

#[test]
fn a_voter_whose_record_goes_back_gets_its_vote_from_a_leader_that_missed_the_repair() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    let joining = |cluster: &Cluster<List>, id, address| {
        cluster.config(id).peers([(id, address)]).join(["n1"])
    };
    for (id, address) in [(4, "n4"), (5, "n5")] {
        cluster.start_with(id, joining(&cluster, id, address)).unwrap();
        wait_until("the new node was a voter", || configuration(&cluster).is_voter(NodeId(id)));
    }

    cluster.stop(&[2]);
    roll_back_members(&mut cluster, stop_before_promotion);
    cluster.start(&[2]);
    cluster.wait_until_healed();
    cluster.server(1).admin().transfer_to(2).wait().unwrap();

    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn a_voter_whose_record_goes_back_to_before_an_old_removal_gets_its_vote() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    stop_before_promotion(&mut cluster);
    roll_back_members(&mut cluster, |cluster| {
        remove(cluster);
        start(cluster, AUTO_JOIN);
        assert_heals_as_voter(cluster);
        cluster.write(40);
        stop_before_promotion(cluster);
    });

    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn a_voter_whose_record_goes_back_to_before_its_return_with_a_new_disk_gets_its_vote() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    roll_back_members(&mut cluster, |cluster| {
        cluster.stop(&[3]);
        remove(cluster);
        lose_manifest(cluster, 3);
        start(cluster, AUTO_JOIN);
        assert_heals_as_voter(cluster);
        cluster.stop(&[3]);
    });

    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn a_voter_whose_lost_record_comes_back_gets_its_vote() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    remove(&cluster);
    cluster.server(1).admin().add(REPAIRED).wait().unwrap();
    roll_back_members(&mut cluster, |cluster| {
        cluster.stop(&[3]);
        fs::remove_file(cluster.data(3).join("MEMBERS")).unwrap();
        lose_manifest(cluster, 3);
        start(cluster, PLAIN);
        assert_heals_as_voter(cluster);
        cluster.stop(&[3]);
    });

    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn auto_join_does_not_promote_a_learner_whose_record_goes_back() {
    let mut cluster = cluster_for_gate();
    roll_back_members(&mut cluster, |cluster| {
        demote(cluster);
        stop_before_addition(cluster, AUTO_JOIN);
    });

    start(&mut cluster, AUTO_JOIN);
    cluster.wait_until_healed();
    sleep(10 * ELECTION_TIMEOUT);
    assert!(!configuration(&cluster).is_voter(REPAIRED), "the learner has become a voter");
}

#[test]
fn a_voter_whose_record_goes_back_to_its_repair_as_a_learner_gets_its_vote() {
    let mut cluster = cluster_for_gate();
    demote(&cluster);
    stop_before_addition(&mut cluster, PLAIN);
    roll_back_members(&mut cluster, |cluster| {
        start(cluster, PLAIN);
        cluster.wait_until_healed();
        cluster.server(1).admin().promote(REPAIRED).wait().unwrap();
        cluster.write(40);
        stop_before_promotion(cluster);
    });

    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}
