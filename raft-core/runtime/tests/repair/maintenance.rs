//! Backups of stopped servers, and recovery from a lost majority.

use std::fs;

use raft_runtime::{Maintenance, NodeId};

use crate::{
    cluster::{Cluster, ELECTION_TIMEOUT, Kind, lose_manifest, wait_until},
    list::{ListOnDisk, Subject, in_memory_and_on_disk},
};

in_memory_and_on_disk!(
    a_backup_has_the_whole_log_and_changes_nothing,
    a_backup_does_not_make_the_server_keep_an_uncommitted_write,
    a_survivor_keeps_its_whole_log,
    several_survivors_get_the_data_of_the_best_one_and_can_be_repaired,
);

/// The numbers of writes that end before the first snapshot, and after several.
const WRITES: [u32; 2] = [3, 40];

/// Returns a stopped cluster whose last write is in no snapshot.
fn stopped<M: Subject>(writes: u32) -> Cluster<M> {
    let mut cluster = Cluster::running(Kind::Files, writes);
    cluster.stop(&[1, 2, 3]);
    cluster.snapshot_entries = 1_000;
    cluster.start(&[1, 2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();
    cluster.stop(&[1, 2, 3]);
    cluster
}

/// Backs up the stopped server `id`, and returns the list that a restored server has.
fn backed_up<M: Subject>(cluster: &Cluster<M>, id: u64) -> Vec<u32> {
    let mut restored = Cluster::<M>::new(Kind::Files);
    let file = restored.directory(0);
    let machine = M::open(&cluster.database(id));
    let backup = Maintenance::new().backup(cluster.directory(id), &file, machine).unwrap();
    let plan = Maintenance::new().plan_recovery(&[cluster.directory(id)]).unwrap();
    assert_eq!(backup.index, plan.kept.index);

    Maintenance::new().restore(&file, restored.directory(1)).unwrap();
    restored.start_with(1, restored.config(1).peers([(1, "a")])).unwrap();
    restored.server(1).read(()).wait().unwrap()
}

fn a_backup_has_the_whole_log_and_changes_nothing<M: Subject>() {
    for writes in WRITES {
        let mut cluster = stopped::<M>(writes);
        let directory = cluster.contents(3);
        let database = fs::read(cluster.database(3)).ok();

        for _ in 0..2 {
            assert_eq!(backed_up(&cluster, 3), cluster.expected());
        }
        assert!(cluster.contents(3) == directory);
        assert!(database.is_none() || fs::read(cluster.database(3)).ok() == database);

        cluster.start(&[1, 2, 3]);
        cluster.write(1);
        cluster.wait_until_healed();
        assert!(!cluster.was_rebuilt(3));
    }
}

fn a_backup_does_not_make_the_server_keep_an_uncommitted_write<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 20);
    let mut attempt = || {
        cluster.server(1).admin().transfer_to(1).wait().ok()?;
        cluster.stop(&[2, 3]);
        let write = cluster.server(1).write((99, String::new())).timeout(ELECTION_TIMEOUT).wait();
        assert!(write.is_err());
        cluster.stop(&[1]);

        // The leader may have stepped down before the write.
        let list = backed_up(&cluster, 1);
        cluster.start(&[2, 3]);
        cluster.write(1);
        cluster.start(&[1]);
        cluster.wait_until_healed();
        list.last().copied()
    };
    wait_until("a backup had the uncommitted write", || attempt() == Some(99));
}

fn a_survivor_keeps_its_whole_log<M: Subject>() {
    for writes in WRITES {
        let mut cluster = stopped::<M>(writes);
        for _ in 0..2 {
            let machine = M::open(&cluster.database(3));
            Maintenance::new().recover(&[cluster.directory(3)], machine).unwrap();
        }

        for _ in 0..2 {
            cluster.start(&[3]);
            cluster.write(1);
            cluster.wait_until_healed();
            cluster.stop(&[3]);
        }
    }
}

/// Returns a stopped cluster in which nodes 1 to 3 are the survivors of seven, and node 2 has the
/// longest log.
fn three_of_seven<M: Subject>(writes: u32) -> Cluster<M> {
    let mut cluster = Cluster::new(Kind::Files);
    let peers = [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e"), (6, "f"), (7, "g")];
    for (id, _) in peers {
        cluster.start_with(id, cluster.config(id).peers(peers)).unwrap();
    }
    cluster.write(writes);
    cluster.wait_until_healed();

    cluster.stop(&[1, 3]);
    cluster.write(2);
    cluster.wait_until_healed();
    cluster.stop(&[2, 4, 5, 6, 7]);
    cluster
}

fn several_survivors_get_the_data_of_the_best_one_and_can_be_repaired<M: Subject>() {
    let mut cluster = three_of_seven::<M>(20);
    let dirs = [1, 2, 3].map(|id| cluster.directory(id));
    let recovery = Maintenance::new().recover(&dirs, M::open(&cluster.database(2))).unwrap();
    assert_eq!(recovery.source, NodeId(2));
    assert_eq!(backed_up(&cluster, 1), cluster.expected());

    lose_manifest(&cluster, 3);
    cluster.start(&[1, 2, 3]);
    cluster.write(1);
    cluster.wait_until_healed();
    assert!(cluster.was_rebuilt(3));
}

#[test]
fn a_recovery_names_the_survivor_whose_database_it_needs() {
    let cluster = three_of_seven::<ListOnDisk>(20);
    let dirs = [1, 2, 3].map(|id| cluster.directory(id));
    let before = [1, 2, 3].map(|id| cluster.contents(id));

    let recovered = Maintenance::new().recover(&dirs, ListOnDisk::open(&cluster.database(1)));
    let error = recovered.unwrap_err().to_string();
    assert!(error.contains("repeat the command with the database of n2"), "{error}");
    assert!([1, 2, 3].map(|id| cluster.contents(id)) == before);
}

#[test]
fn a_recovery_does_not_claim_the_empty_database_of_another_survivor() {
    let mut cluster = three_of_seven::<ListOnDisk>(1);
    assert!(!cluster.database(1).exists());
    let dirs = [1, 2, 3].map(|id| cluster.directory(id));
    Maintenance::new().recover(&dirs, ListOnDisk::open(&cluster.database(1))).unwrap();

    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();
}
