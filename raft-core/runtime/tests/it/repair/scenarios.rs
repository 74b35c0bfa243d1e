//! The ways in which damage is found, and what happens when it cannot be repaired.

use std::{
    fs::{self, OpenOptions},
    io::{Seek, SeekFrom, Write},
    path::Path,
};

use raft_core::NodeId;
use raft_runtime::{Error, Health, store::StoreError};

use super::{
    cluster::{Cluster, ELECTION_TIMEOUT, KINDS, Kind, lose_manifest},
    list::{List, Subject, in_memory_and_on_disk},
};
use crate::harness::wait_until;

in_memory_and_on_disk!(
    rot_under_a_running_leader_is_repaired_without_a_restart,
    the_scrub_finds_rot_in_the_small_files,
    a_directory_that_went_back_loses_its_vote_and_is_rebuilt,
    with_two_damaged_nodes_the_cluster_stops_and_touches_nothing,
    empty_nodes_do_not_bootstrap_with_a_damaged_one,
    a_node_finds_its_peers_without_its_log_and_stays_a_learner,
    #[cfg(unix)]
    a_server_whose_directory_is_deleted_stops,
);

/// Overwrites a few bytes of a file in place, unless the server has removed the file.
fn overwrite(file: &Path, offset: u64) {
    let Ok(mut file) = OpenOptions::new().write(true).open(file) else { return };
    file.seek(SeekFrom::Start(offset)).and_then(|_| file.write_all(b"rot")).unwrap();
}

/// Checks that `id` has its vote back, by stopping another voter.
fn assert_votes(cluster: &mut Cluster<impl Subject>, id: u64) {
    wait_until("the files were set aside", || cluster.was_rebuilt(id));
    cluster.wait_until_healed();
    cluster.stop(&[id % 3 + 1]);
    cluster.write(1);
    cluster.wait_until_healed();
}

fn rot_under_a_running_leader_is_repaired_without_a_restart<M: Subject>() {
    for kind in KINDS {
        let mut cluster = Cluster::<M>::new(kind);
        // Without a snapshot, the rebuilt server must return to its initial state.
        cluster.snapshot_entries = 1_000;
        cluster.start(&[1, 2, 3]);
        cluster.write(3);

        let leader = cluster.server(1).admin().members().wait().unwrap()[0].0;
        let mut files = cluster.contents(leader).into_iter();
        let (name, bytes) = files.find(|(name, _)| name.starts_with("journal")).unwrap();
        if kind == Kind::Files {
            // This store would repair corrupt payloads in place, but not the header of its first record.
            overwrite(&cluster.data(leader).join(&name), 40);
        }
        for (offset, _) in bytes.chunks(64).enumerate().filter(|(_, chunk)| **chunk == [b'x'; 64]) {
            overwrite(&cluster.data(leader).join(&name), 64 * offset as u64);
        }

        assert_votes(&mut cluster, leader);
    }
}

#[test]
fn a_follower_replaces_a_corrupt_snapshot_in_an_idle_cluster() {
    let mut cluster = Cluster::<List>::new(Kind::Files);
    // The snapshot covers the last entry, so a newer one needs an entry from the leader.
    cluster.snapshot_entries = 1;
    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();

    let id = cluster.server(1).admin().members().wait().unwrap()[1].0;
    let snapshots =
        |id| cluster.contents(id).into_keys().filter(|name| name.starts_with("snapshot"));
    wait_until("there was a snapshot", || snapshots(id).count() > 0);

    let corrupt: Vec<_> = snapshots(id).collect();
    corrupt.iter().for_each(|name| overwrite(&cluster.data(id).join(name), 5));
    wait_until("there was a new snapshot", || snapshots(id).any(|name| !corrupt.contains(&name)));
    assert!(!cluster.was_rebuilt(id));
}

#[test]
fn a_leader_with_a_corrupt_snapshot_catches_up_the_follower_that_its_quorum_needs() {
    let mut cluster = Cluster::<List>::new(Kind::Files);
    cluster.snapshot_entries = 1;
    cluster.start(&[1, 2, 3]);
    cluster.wait_until_healed();

    cluster.stop(&[3]);
    cluster.write(20);
    cluster.wait_until_healed();
    cluster.stop(&[2]);
    wait_until("the quorum was lost", || cluster.health(1) != Health::Ready);

    // No entry can commit now, so no newer snapshot can replace this one.
    let files = cluster.contents(1).into_keys();
    let snapshots: Vec<_> = files.filter(|name| name.starts_with("snapshot")).collect();
    assert!(!snapshots.is_empty());
    snapshots.iter().for_each(|name| overwrite(&cluster.data(1).join(name), 5));

    cluster.start(&[3]);
    cluster.write(1);
    cluster.wait_until_healed();
    assert!(!cluster.was_rebuilt(1));
}

fn the_scrub_finds_rot_in_the_small_files<M: Subject>() {
    for name in ["FORMAT", "MANIFEST"] {
        let cluster = Cluster::<M>::running(Kind::Files, 0);
        // A server rewrites its manifest with every save.
        wait_until("the rot was found", || {
            overwrite(&cluster.data(2).join(name), 20);
            cluster.health(2) == Health::Damaged || cluster.was_rebuilt(2)
        });
    }
}

fn a_directory_that_went_back_loses_its_vote_and_is_rebuilt<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 1);
    cluster.stop(&[2, 3]);
    let older = cluster.contents(2);
    cluster.start(&[2]);

    // Whichever of the two leads first, node 1 must lead while node 2 acknowledges a write.
    let leader = |cluster: &Cluster<M>| cluster.server(1).admin().members().wait().unwrap()[0];
    wait_until("node 1 has led a write", || {
        let _checked_below = cluster.server(1).admin().transfer_to(1).wait();
        let term = cluster.status(1).map(|status| status.term);
        cluster.write(2);
        leader(&cluster) == NodeId(1) && term == cluster.status(1).map(|status| status.term)
    });

    cluster.stop(&[2]);
    cluster.set_contents(2, &older);
    cluster.start(&[2]);
    let report = |cluster: &Cluster<M>, id| cluster.status(id).and_then(|status| status.damage);
    for id in [1, 2] {
        wait_until("the loss was reported", || {
            report(&cluster, id)
                .is_some_and(|text| text.contains("n2 is damaged: it has gone back"))
        });
    }

    // Nodes 2 and 3 both lack the last writes, and only a marker in the directory still knows that.
    cluster.stop(&[1, 2]);
    cluster.start(&[2, 3]);
    assert_eq!(cluster.health(2), Health::Damaged);
    assert!(cluster.server(3).read(()).timeout(5 * ELECTION_TIMEOUT).wait().is_err());

    cluster.start(&[1]);
    assert_votes(&mut cluster, 2);
}

fn with_two_damaged_nodes_the_cluster_stops_and_touches_nothing<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 3);
    cluster.stop(&[1, 2, 3]);
    let intact = cluster.contents(2);
    let damaged = [2, 3].map(|id| {
        lose_manifest(&cluster, id);
        cluster.contents(id)
    });

    cluster.start(&[1, 2, 3]);
    wait_until("the intact node named both files and the options", || {
        let report = cluster.status(1).and_then(|status| status.damage).unwrap_or_default();
        ["n2/MANIFEST", "n3/MANIFEST", "restore a backup"].iter().all(|text| report.contains(text))
    });
    assert!(cluster.server(1).read(()).timeout(5 * ELECTION_TIMEOUT).wait().is_err());
    assert!([2, 3].map(|id| cluster.contents(id)) == damaged);

    cluster.stop(&[2]);
    cluster.set_contents(2, &intact);
    cluster.start(&[2]);
    assert_votes(&mut cluster, 3);
}

#[test]
fn a_server_that_waits_for_its_repair_offers_no_disk_to_add() {
    let mut cluster = Cluster::<List>::running(Kind::Files, 1);
    cluster.stop(&[1, 2, 3]);
    lose_manifest(&cluster, 3);
    cluster.start(&[3]);

    let added = cluster.server(3).admin().add_learner(3).timeout(5 * ELECTION_TIMEOUT).wait();
    assert!(
        matches!(&added, Err(Error::Declined(reason)) if reason.contains("damaged")),
        "{added:?}"
    );
}

fn empty_nodes_do_not_bootstrap_with_a_damaged_one<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 1);
    cluster.stop(&[1, 2, 3]);
    for id in [1, 2] {
        cluster.set_contents(id, &Default::default());
        let _may_be_missing = fs::remove_file(cluster.database(id));
    }
    lose_manifest(&cluster, 3);

    cluster.start(&[1, 2, 3]);
    assert!(cluster.server(1).read(()).timeout(10 * ELECTION_TIMEOUT).wait().is_err());
    assert!(!cluster.was_rebuilt(3));
}

fn a_node_finds_its_peers_without_its_log_and_stays_a_learner<M: Subject>() {
    let mut cluster = Cluster::<M>::running(Kind::Files, 1);
    let admin = cluster.server(1).admin();
    admin.remove(3).wait().and_then(|()| admin.add_learner(3).wait()).unwrap();
    cluster.write(1);
    cluster.wait_until_healed();

    cluster.stop(&[3]);
    lose_manifest(&cluster, 3);
    cluster.start_with(3, cluster.config(3).peers([(3, "n3")])).unwrap();
    wait_until("the files were set aside", || cluster.was_rebuilt(3));
    cluster.wait_until_healed();

    cluster.stop(&[2]);
    let write = cluster.server(1).write((9, String::new())).timeout(10 * ELECTION_TIMEOUT);
    assert!(write.wait().is_err(), "node 3 has become a voter");
}

#[cfg(unix)]
fn a_server_whose_directory_is_deleted_stops<M: Subject>() {
    for kind in KINDS {
        let cluster = Cluster::<M>::running(kind, 1);
        fs::rename(cluster.data(3), cluster.data(4)).unwrap();
        let Err(Error::Store(error)) = cluster.server(3).stopped().wait() else { panic!() };
        assert!(matches!(*error, StoreError::Gone { .. }), "{error}");
    }
}
