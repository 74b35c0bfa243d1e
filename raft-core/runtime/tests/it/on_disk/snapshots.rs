//! Exports for peers and backups, and their import.

use std::sync::{Arc, mpsc::channel};

use raft_runtime::{DatabaseError, Error, start_on_disk, store::restore};

use super::{
    cluster::{Cluster, INTERVAL, add, await_total},
    recorded::{Event, Recorded},
};
use crate::harness::{Network, until};

#[test]
fn a_new_member_gets_an_export_while_writes_continue() {
    let cluster = Cluster::new_in(Network::Sockets, 1);
    let first = cluster.start_with(3 * INTERVAL);
    assert_eq!(cluster.disk(1).count("export"), 0);
    let (release, gate) = channel();
    cluster.disk(1).lock().export_gate = Some(gate);

    let second = cluster.start(2).unwrap();
    until(|| cluster.disk(1).count("export") == 1);
    add(&first, 3 * INTERVAL);
    drop(release);
    await_total(&second, 6 * INTERVAL);

    cluster.crash(second);
    let imports = cluster.disk(2).count("import");
    let second = cluster.start(2).unwrap();
    await_total(&second, 6 * INTERVAL);
    assert_eq!(cluster.disk(2).count("import"), imports, "the import was committed");
}

#[test]
fn an_import_that_was_not_committed_is_repeated_at_the_next_start() {
    let cluster = Cluster::new(1);
    let _first = cluster.start_with(3 * INTERVAL);
    cluster.disk(2).fail("commit");
    let stopped = cluster.start(2).unwrap().stopped().wait();
    assert!(matches!(stopped, Err(Error::Database(DatabaseError::Failed(_)))), "{stopped:?}");
    assert_eq!(cluster.disk(2).count("import"), 1);

    cluster.disk(2).stop_failing();
    let second = cluster.start(2).unwrap();
    assert!(cluster.disk(2).count("import") >= 2);
    await_total(&second, 3 * INTERVAL);
}

/// The leader can commit nothing until the peer has the export, so the export must not need that.
#[test]
fn a_member_that_the_quorum_needs_gets_an_export() {
    let cluster = Cluster::new(3);
    let [first, second, third] = [1, 2, 3].map(|id| cluster.start(id).unwrap());
    add(&first, 1);
    await_total(&third, 1);
    cluster.crash(third);
    add(&first, 4 * INTERVAL);
    await_total(&first, 4 * INTERVAL + 1);
    cluster.crash(second);

    let third = cluster.start(3).unwrap();
    assert_eq!(third.write(1).wait().unwrap(), 4 * INTERVAL + 2);
}

#[test]
fn a_backup_is_exported_and_restored() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(INTERVAL + 3);
    server.admin().backup(cluster.path("backup")).wait().unwrap();
    cluster.crash(server);

    let restored = Cluster::new(1);
    restore(cluster.path("backup"), restored.data(1)).unwrap();
    restored.crash(restored.start_with(1));
    let server = restored.start(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), INTERVAL + 4);
    assert_eq!(restored.disk(1).count("import"), 1);
}

#[test]
fn small_pieces_of_an_export_are_collected_into_large_writes() {
    let cluster = Cluster::new(1);
    cluster.disk(1).lock().export_padding = 300_000;
    let fs = Recorded::default();
    let config =
        cluster.config_without_directory(1).no_automatic_comparison().fs(Arc::new(fs.clone()));
    let server = start_on_disk(config, cluster.disk(1).open()).unwrap();
    server.admin().backup(cluster.path("backup")).wait().unwrap();

    let events = fs.events();
    let writes = events.iter().filter(|event| matches!(event, Event::Write(..))).count();
    let space_checks = events.iter().filter(|event| matches!(event, Event::FreeBytes)).count();
    assert!(writes < 1_000 && space_checks < 1_000, "{writes} writes, {space_checks} checks");
    // A restore verifies the backup's checksum.
    restore(cluster.path("backup"), cluster.path("restored")).unwrap();
}
