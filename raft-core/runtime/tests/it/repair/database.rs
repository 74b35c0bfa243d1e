//! The effect of a repair on the database of a state machine on disk.

use std::fs;

use raft_runtime::{DatabaseError, Error, Health, ReadLevel};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest},
    list::ListOnDisk,
};
use crate::harness::wait_until;

type OnDisk = Cluster<ListOnDisk>;

/// Returns a stopped cluster in which every database has a checkpoint.
fn stopped() -> OnDisk {
    let mut cluster = OnDisk::running(Kind::Files, 20);
    wait_until("all had committed", || (1..=3).all(|id| cluster.database(id).exists()));
    cluster.stop(&[1, 2, 3]);
    cluster
}

fn database(cluster: &OnDisk, id: u64) -> Vec<u8> {
    fs::read(cluster.database(id)).unwrap()
}

#[test]
fn a_leader_that_has_only_the_initial_snapshot_takes_one_with_data() {
    let mut cluster = OnDisk::new(Kind::Files);
    // Node 3 joins later, so nothing else keeps the leader from sending it the initial snapshot.
    let initial = |cluster: &OnDisk, id| cluster.config(id).peers([(1, "n1"), (2, "n2")]);
    cluster.snapshot_entries = 1_000;
    for id in [1, 2] {
        cluster.start_with(id, initial(&cluster, id)).unwrap();
    }
    cluster.snapshot_entries = 2;
    cluster.start_with(3, cluster.config(3).peers([(3, "n3")]).join(["n1"])).unwrap();
    cluster.write(5);
    cluster.wait_until_healed();
    wait_until("node 3 had committed", || cluster.database(3).exists());
    assert!(!cluster.database(1).exists() && !cluster.database(2).exists());

    cluster.stop(&[3]);
    lose_manifest(&cluster, 3);
    cluster.start(&[3]);
    cluster.wait_until_healed();
    assert!(cluster.was_rebuilt(3));
}

#[test]
fn a_running_server_replaces_a_database_that_has_a_checkpoint() {
    let mut cluster = OnDisk::running(Kind::Files, 20);
    wait_until("node 3 had committed", || cluster.database(3).exists());
    fs::write(cluster.data(3).join("FORMAT"), "rot").unwrap();
    wait_until("the files were set aside", || cluster.was_rebuilt(3));

    cluster.write(1);
    cluster.wait_until_healed();
}

#[test]
fn a_stale_database_responds_to_no_query_and_stays_as_it_is() {
    let mut cluster = stopped();
    let before = database(&cluster, 3);
    lose_manifest(&cluster, 3);
    cluster.start(&[3]);

    assert_eq!(cluster.health(3), Health::Damaged);
    let read = cluster.server(3).read(()).level(ReadLevel::Local).timeout(ELECTION_TIMEOUT).wait();
    assert!(read.is_err(), "{read:?}");
    assert_eq!(database(&cluster, 3), before);
}

#[test]
fn a_repair_rejects_the_database_of_another_node_or_cluster() {
    let mut cluster = stopped();
    let other = stopped();
    lose_manifest(&cluster, 3);
    let damaged = cluster.contents(3);
    cluster.start(&[1, 2]);

    for id in [2, 3] {
        let foreign = database(&other, id);
        fs::write(cluster.database(3), &foreign).unwrap();
        let error = cluster.start_with(3, cluster.config(3)).unwrap_err();
        match (id, &error) {
            (2, Error::Database(DatabaseError::Foreign { .. })) => {}
            (3, Error::Database(DatabaseError::OtherIncarnation)) => {}
            _ => panic!("the database of n{id} has caused: {error}"),
        }
        assert_eq!(database(&cluster, 3), foreign);
        assert!(cluster.contents(3) == damaged);
    }
}

#[test]
fn without_its_record_a_server_repairs_only_with_an_empty_database() {
    let mut cluster = stopped();
    lose_manifest(&cluster, 3);
    fs::remove_file(cluster.data(3).join("MEMBERS")).unwrap();
    let error = cluster.start_with(3, cluster.config(3)).unwrap_err();
    assert!(error.to_string().contains("n3/MANIFEST is damaged"), "{error}");

    fs::remove_file(cluster.database(3)).unwrap();
    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();
}

/// Repairs node 3, and then leaves its files as a crash before the commit of the import would.
fn crashed_during_the_import() -> OnDisk {
    let mut cluster = stopped();
    let stale = database(&cluster, 3);
    lose_manifest(&cluster, 3);
    cluster.snapshot_entries = 1_000;
    cluster.start(&[1, 2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();

    cluster.stop(&[3]);
    fs::write(cluster.database(3), stale).unwrap();
    cluster
}

#[test]
fn a_start_repeats_an_interrupted_import() {
    let mut cluster = crashed_during_the_import();
    cluster.start(&[3]);
    cluster.write(1);
    cluster.wait_until_healed();
}

#[test]
fn a_second_damage_before_the_import_is_repaired() {
    for prefix in ["MANIFEST", "snapshot-"] {
        let mut cluster = crashed_during_the_import();
        let mut contents = cluster.contents(3);
        let count = contents.len();
        contents.retain(|name, _| !name.starts_with(prefix));
        assert!(contents.len() < count, "there is no file {prefix}");
        cluster.set_contents(3, &contents);

        cluster.start(&[3]);
        cluster.write(1);
        cluster.wait_until_healed();
    }
}

#[test]
fn the_database_from_before_a_repair_is_rejected_after_the_next_checkpoint() {
    let mut cluster = stopped();
    let stale = database(&cluster, 3);
    lose_manifest(&cluster, 3);
    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();
    cluster.write(40);
    cluster.wait_until_healed();

    cluster.stop(&[3]);
    fs::write(cluster.database(3), stale).unwrap();
    let started = cluster.start_with(3, cluster.config(3));
    assert!(matches!(started, Err(Error::Database(DatabaseError::OtherIncarnation))));
}
