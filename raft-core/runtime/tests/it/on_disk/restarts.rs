//! Restarts from a checkpoint, and databases that do not fit the log.

use std::{fs, path::Path};

use raft_runtime::{DatabaseError, Error, Maintenance, NodeId, machines::Kv, start_on_disk};

use super::cluster::{Cluster, INTERVAL, add, await_total};

fn database_error<T>(result: Result<T, Error>) -> DatabaseError {
    match result.map(drop) {
        Err(Error::Database(error)) => error,
        other => panic!("expected an error of the database, but got {other:?}"),
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[test]
fn a_restart_applies_only_the_entries_after_the_checkpoint() {
    let cluster = Cluster::new(1);
    cluster.crash(cluster.start_with(5 * INTERVAL));
    let committed = cluster.disk(1).lock().committed.clone().unwrap().total;
    cluster.disk(1).lock().calls.clear();

    let server = cluster.start(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 5 * INTERVAL);
    assert_eq!(cluster.disk(1).count("apply") as u64, 5 * INTERVAL - committed);
    assert_eq!(cluster.disk(1).count("import") + cluster.disk(1).count("export"), 0);
    let mut names = fs::read_dir(cluster.data(1)).unwrap().map(|file| file.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with("snapshot")));
}

#[test]
fn a_database_that_is_empty_outdated_or_corrupt_is_rejected() {
    let cluster = Cluster::new(1);
    cluster.crash(cluster.start_with(3 * INTERVAL));
    let old = cluster.disk(1).lock().committed.clone();
    cluster.crash(cluster.start_with(3 * INTERVAL));
    let newest = cluster.disk(1).lock().committed.clone();
    let mut corrupt = newest.clone();
    corrupt.as_mut().unwrap().checkpoint[20] ^= 1;

    let start_from = |committed| {
        cluster.disk(1).lock().committed = committed;
        cluster.start(1)
    };
    assert!(matches!(database_error(start_from(None)), DatabaseError::Missing { .. }));
    assert!(matches!(database_error(start_from(old)), DatabaseError::Outdated { .. }));
    assert_eq!(database_error(start_from(corrupt)), DatabaseError::Corrupt);
    let in_memory = raft_runtime::start_with_format(cluster.config(1), Kv::default());
    assert_eq!(database_error(in_memory), DatabaseError::NotOnDisk);

    let server = start_from(newest).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 6 * INTERVAL);
}

#[test]
fn a_database_of_another_node_group_or_directory_is_rejected() {
    let cluster = Cluster::new(1);
    cluster.crash(cluster.start_with(3 * INTERVAL));
    let start = |config| database_error(start_on_disk(config, cluster.disk(1).open()));

    let other_node = start(cluster.config(2));
    assert!(matches!(other_node, DatabaseError::Foreign { node: NodeId(1), .. }));
    let other_group = start(cluster.config(1).cluster("other").data(cluster.path("a")));
    assert!(matches!(other_group, DatabaseError::Foreign { .. }));
    assert_eq!(start(cluster.config(1).data(cluster.path("b"))), DatabaseError::OtherIncarnation);
}

#[test]
fn a_data_directory_that_is_older_than_the_database_is_rejected() {
    let cluster = Cluster::new(1);
    cluster.crash(cluster.start_with(1));
    copy(&cluster.data(1), &cluster.path("old"));
    cluster.crash(cluster.start_with(3 * INTERVAL));
    let old = start_on_disk(cluster.config(1).data(cluster.path("old")), cluster.disk(1).open());
    assert!(matches!(database_error(old), DatabaseError::AheadOfLog { .. }));
}

#[test]
fn a_checkpoint_that_the_journal_has_not_recorded_is_used() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).fail("sync");
    while server.write(1).wait().is_ok() {}
    server.stopped().wait().unwrap_err();
    let committed = cluster.disk(1).lock().committed.clone().unwrap().total;
    cluster.disk(1).stop_failing();
    cluster.disk(1).lock().calls.clear();

    let server = cluster.start(1).unwrap();
    assert!(cluster.disk(1).count("sync") > 0, "the checkpoint may not have been durable");
    let total = server.read(()).wait().unwrap();
    assert_eq!(cluster.disk(1).count("apply") as u64, total - committed);
}

#[test]
fn a_stopped_directory_gives_no_backup_without_its_database() {
    let cluster = Cluster::new(1);
    cluster.crash(cluster.start_with(3 * INTERVAL));
    let backup = Maintenance::new().backup(cluster.data(1), cluster.path("b"), Kv::default());
    assert_eq!(database_error(backup), DatabaseError::NotOnDisk);
}

#[test]
fn a_corrupt_data_directory_is_repaired() {
    let cluster = Cluster::new(3);
    let [first, _second, _third] = [1, 2, 3].map(|id| cluster.start(id).unwrap());
    add(&first, 3 * INTERVAL);
    await_total(&first, 3 * INTERVAL);
    cluster.crash(first);
    fs::write(cluster.data(1).join("MANIFEST"), "garbage").unwrap();
    await_total(&cluster.start(1).unwrap(), 3 * INTERVAL);
    assert!(cluster.disk(1).count("import") > 0);
}
