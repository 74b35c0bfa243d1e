//! A removed server does not take its id back from the server that has replaced it.

use std::fs;

use raft_core::{ConfigAction, ConfigChange, Incarnation};
use raft_runtime::Health;

use super::{
    cluster::{Cluster, Contents, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::List,
    steps::{
        AUTO_JOIN, Configure, JOIN, PLAIN, REPAIRED, assert_heals_as_voter, assert_stays_out,
        cluster_for_gate, configuration, remove, start, start_up_to_gate,
    },
};
use crate::harness::{sleep, wait_until};

/// The stopped server that has taken the id of node 3.
struct Successor {
    disk: Incarnation,
    files: Contents,
}

/// Lets an empty server join in place of the stopped and removed node 3, and stops it again.
/// The directory of node 3 then has its earlier files back.
fn join_successor(cluster: &mut Cluster<List>) -> Successor {
    let predecessor = cluster.contents(3);
    fs::remove_dir_all(cluster.data(3)).unwrap();
    start(cluster, JOIN);
    assert_heals_as_voter(cluster);
    cluster.stop(&[3]);

    exchange_for(cluster, &predecessor)
}

/// Puts the files of `predecessor` in place of those of the stopped member 3.
fn exchange_for(cluster: &Cluster<List>, predecessor: &Contents) -> Successor {
    let disk = configuration(cluster).incarnation(REPAIRED);
    let files = cluster.contents(3);
    cluster.set_contents(3, predecessor);
    Successor { disk, files }
}

/// Returns a cluster whose node 3 has been stopped and removed.
fn without_node_3() -> Cluster<List> {
    let mut cluster = Cluster::running(Kind::Files, 40);
    cluster.stop(&[3]);
    remove(&cluster);
    cluster
}

/// Lets an empty server ask for the id of the stopped node 3 for a while, and returns its files.
fn try_to_join(cluster: &mut Cluster<List>) -> Contents {
    fs::remove_dir_all(cluster.data(3)).unwrap();
    start(cluster, JOIN);
    sleep(10 * ELECTION_TIMEOUT);
    cluster.stop(&[3]);
    cluster.contents(3)
}

/// Starts the damaged node 3, removes it once it has been granted a role, and stops it again.
fn remove_during_repair(cluster: &mut Cluster<List>, configure: Configure) {
    let gate = start_up_to_gate(cluster, configure);
    remove(cluster);
    gate.release();
    assert_stays_out(cluster);
    cluster.stop(&[3]);
}

fn start_until_set_aside(cluster: &mut Cluster<List>) {
    start(cluster, PLAIN);
    wait_until("the files were set aside", || cluster.health(3) == Health::Repairing);
}

/// Repairs the stopped node 3 after the loss of its log and its file `MEMBERS`, and stops it again.
fn repair_without_record(cluster: &mut Cluster<List>) {
    fs::remove_file(cluster.data(3).join("MEMBERS")).unwrap();
    lose_manifest(cluster, 3);
    start(cluster, PLAIN);
    assert_heals_as_voter(cluster);
    cluster.stop(&[3]);
}

#[track_caller]
fn assert_keeps_its_seat(cluster: &mut Cluster<List>, successor: &Successor) {
    sleep(10 * ELECTION_TIMEOUT);
    cluster.write(1);
    assert_eq!(configuration(cluster).incarnation(REPAIRED), successor.disk);

    cluster.stop(&[3]);
    cluster.set_contents(3, &successor.files);
    start(cluster, JOIN);
    assert_heals_as_voter(cluster);
}

#[test]
fn a_removed_server_that_is_damaged_does_not_displace_its_successor() {
    let mut cluster = without_node_3();
    let successor = join_successor(&mut cluster);

    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_removed_server_that_has_set_its_files_aside_does_not_displace_its_successor() {
    for is_damaged_again in [false, true] {
        let mut cluster = without_node_3();
        lose_manifest(&cluster, 3);
        start_until_set_aside(&mut cluster);
        cluster.stop(&[3]);
        let successor = join_successor(&mut cluster);

        if is_damaged_again {
            lose_manifest(&cluster, 3);
        }
        start_until_set_aside(&mut cluster);
        assert_keeps_its_seat(&mut cluster, &successor);
    }
}

#[test]
fn a_removed_server_does_not_displace_the_second_of_two_successors() {
    let mut cluster = without_node_3();
    join_successor(&mut cluster);
    remove(&cluster);
    let successor = join_successor(&mut cluster);

    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_removed_server_does_not_displace_a_successor_that_was_removed_and_added_again() {
    let mut cluster = without_node_3();
    let predecessor = cluster.contents(3);
    let successor = join_successor(&mut cluster);

    cluster.set_contents(3, &successor.files);
    start(&mut cluster, PLAIN);
    remove(&cluster);
    cluster.server(1).admin().add(REPAIRED).wait().unwrap();
    cluster.stop(&[3]);

    let successor = exchange_for(&cluster, &predecessor);
    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn the_log_does_not_grow_while_a_removed_server_waits() {
    let mut cluster = without_node_3();
    join_successor(&mut cluster);
    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);

    let applied = || cluster.status(1).unwrap().applied.unwrap();
    let before = applied();
    sleep(40 * ELECTION_TIMEOUT);
    // The limit leaves room for elections and keep-alives, but not for a probe in every timeout.
    assert!(applied().0 < before.0 + 10, "the log has grown from {before} to {}", applied());
}

#[test]
fn a_removed_server_does_not_return_when_its_successor_is_removed() {
    let mut cluster = without_node_3();
    join_successor(&mut cluster);
    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);

    remove(&cluster);
    cluster.stop(&[3]);
    start(&mut cluster, JOIN);
    assert_stays_out(&mut cluster);
}

#[test]
fn a_server_that_has_taken_its_id_back_with_auto_join_is_repaired() {
    let mut cluster = without_node_3();
    join_successor(&mut cluster);

    for configure in [AUTO_JOIN, PLAIN] {
        lose_manifest(&cluster, 3);
        start(&mut cluster, configure);
        assert_heals_as_voter(&cluster);
        cluster.stop(&[3]);
    }
}

#[test]
fn a_damaged_successor_is_repaired() {
    let mut cluster = without_node_3();
    let successor = join_successor(&mut cluster);

    cluster.set_contents(3, &successor.files);
    lose_manifest(&cluster, 3);
    start(&mut cluster, PLAIN);
    assert_heals_as_voter(&cluster);
}

#[test]
fn a_successor_that_once_lost_its_record_is_not_displaced() {
    let mut cluster = without_node_3();
    let predecessor = cluster.contents(3);
    let successor = join_successor(&mut cluster);
    cluster.set_contents(3, &successor.files);
    repair_without_record(&mut cluster);

    let successor = exchange_for(&cluster, &predecessor);
    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_server_that_lost_its_record_before_its_removal_does_not_displace_its_successor() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    cluster.stop(&[3]);
    repair_without_record(&mut cluster);
    remove(&cluster);
    let successor = join_successor(&mut cluster);

    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_removed_server_does_not_displace_an_older_one_that_was_added_since() {
    let mut cluster = without_node_3();
    let younger = join_successor(&mut cluster);
    remove(&cluster);
    start(&mut cluster, PLAIN);
    sleep(5 * ELECTION_TIMEOUT);
    cluster.server(1).admin().add(REPAIRED).wait().unwrap();
    cluster.stop(&[3]);

    let older = exchange_for(&cluster, &younger.files);
    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &older);
}

#[test]
fn a_removed_server_that_was_added_again_while_it_was_down_is_repaired() {
    let mut cluster = Cluster::<List>::running(Kind::Files, 40);
    let incarnation = configuration(&cluster).incarnation(REPAIRED);
    cluster.stop(&[3]);
    remove(&cluster);
    join_successor(&mut cluster);
    remove(&cluster);

    let action = ConfigAction::AddLearner { node: REPAIRED, incarnation, witness: false };
    let change = ConfigChange { expect: None, action, force: false };
    cluster.server(1).admin().change(change).wait().unwrap();

    lose_manifest(&cluster, 3);
    start(&mut cluster, PLAIN);
    cluster.wait_until_healed();
}

#[test]
fn an_older_spare_that_was_never_added_joins_after_damage() {
    let mut cluster = Cluster::running(Kind::Files, 40);
    cluster.stop(&[3]);
    try_to_join(&mut cluster);

    remove(&cluster);
    join_successor(&mut cluster);
    remove(&cluster);

    lose_manifest(&cluster, 3);
    start(&mut cluster, JOIN);
    assert_heals_as_voter(&cluster);
}

/// Returns a cluster in which a removal has ended a repair of node 3, but names an earlier server's
/// disk. Also returns the files of a spare that is older than the removed server.
fn removed_while_unlisted() -> (Cluster<List>, Contents) {
    let mut cluster = cluster_for_gate();
    cluster.stop(&[3]);
    let spare = try_to_join(&mut cluster);
    try_to_join(&mut cluster);
    remove(&cluster);

    lose_manifest(&cluster, 3);
    remove_during_repair(&mut cluster, AUTO_JOIN);
    (cluster, spare)
}

#[test]
fn a_server_that_was_removed_while_it_was_not_listed_does_not_displace_its_successor() {
    let (mut cluster, _) = removed_while_unlisted();
    let successor = join_successor(&mut cluster);

    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_server_that_was_removed_while_it_was_not_listed_does_not_displace_an_older_spare() {
    let (mut cluster, spare) = removed_while_unlisted();
    let predecessor = cluster.contents(3);
    cluster.set_contents(3, &spare);
    start(&mut cluster, JOIN);
    assert_heals_as_voter(&cluster);
    cluster.stop(&[3]);

    let successor = exchange_for(&cluster, &predecessor);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_server_that_was_removed_during_a_repair_without_its_record_does_not_displace_its_successor() {
    let mut cluster = cluster_for_gate();
    cluster.stop(&[3]);
    fs::remove_file(cluster.data(3).join("MEMBERS")).unwrap();
    lose_manifest(&cluster, 3);
    remove_during_repair(&mut cluster, PLAIN);
    let successor = join_successor(&mut cluster);

    lose_manifest(&cluster, 3);
    start_until_set_aside(&mut cluster);
    assert_keeps_its_seat(&mut cluster, &successor);
}

#[test]
fn a_removed_server_does_not_get_the_role_that_its_successor_has_claimed() {
    for was_successor_itself in [false, true] {
        let mut cluster = without_node_3();
        if was_successor_itself {
            let successor = join_successor(&mut cluster);
            cluster.set_contents(3, &successor.files);
            remove(&cluster);
        }
        let predecessor = cluster.contents(3);

        // Without a quorum, node 1 records the claim, but cannot add the successor.
        cluster.stop(&[2]);
        sleep(10 * ELECTION_TIMEOUT);
        try_to_join(&mut cluster);
        cluster.start(&[2]);
        assert_stays_out(&mut cluster);

        cluster.set_contents(3, &predecessor);
        lose_manifest(&cluster, 3);
        start_until_set_aside(&mut cluster);
        assert_stays_out(&mut cluster);
    }
}

#[test]
fn a_role_that_was_granted_after_a_removal_survives_a_lost_or_outdated_record() {
    for is_record_lost in [false, true] {
        let mut cluster = cluster_for_gate();
        cluster.stop(&[3]);
        remove(&cluster);
        let earlier = cluster.contents(3);

        // Without a quorum, node 1 records the claim, but cannot add the new disk.
        lose_manifest(&cluster, 3);
        let gate = start_up_to_gate(&mut cluster, AUTO_JOIN);
        cluster.stop(&[2]);
        sleep(10 * ELECTION_TIMEOUT);
        gate.release();
        sleep(10 * ELECTION_TIMEOUT);
        cluster.stop(&[3]);
        cluster.start(&[2]);
        assert_stays_out(&mut cluster);

        let record = cluster.data(3).join("MEMBERS");
        if is_record_lost {
            fs::remove_file(record).unwrap();
        } else {
            fs::write(record, &earlier["MEMBERS"]).unwrap();
        }
        lose_manifest(&cluster, 3);
        start(&mut cluster, PLAIN);
        assert_heals_as_voter(&cluster);
    }
}
