//! Failed operations of the database.

use std::time::Duration;

use raft_runtime::{DatabaseError, Error, FailedEntry, Never};

use super::cluster::{Cluster, INTERVAL, Server};
use crate::harness::until;

/// Checks that the operation `failing`, which `cause` triggers, stops the server and loses nothing.
fn assert_stops_server(failing: &'static str, cause: impl Fn(&Server)) {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).fail(failing);
    cause(&server);
    let Err(Error::Database(DatabaseError::Failed(failure))) = server.stopped().wait() else {
        panic!("{failing} did not stop the server with an error of the database");
    };
    assert!(failure.0.ends_with("the disk is broken"), "{failure}");
    assert_eq!(cluster.disk(1).lock().calls.last(), Some(&failing), "a call followed the failure");

    cluster.disk(1).stop_failing();
    let server = cluster.start(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 2);
}

#[test]
fn a_failed_query_goes_to_its_caller_once() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).fail("query");

    let error = server.read(()).wait().unwrap_err();
    assert!(
        matches!(&error, Error::Rejected(Never::MachineFailed(message)) if message == "the disk is broken")
    );
    assert_eq!(cluster.disk(1).count("query"), 1);

    cluster.disk(1).stop_failing();
    assert_eq!(server.read(()).wait().unwrap(), 2);
}

/// Returns the entry at which the state machine of `server` has failed, once there is one.
fn failed_entry(server: &Server) -> FailedEntry {
    let find = || server.admin().status().wait().ok()?.pop()?.status.ok()?.failed_entry;
    until(|| find().is_some());
    find().unwrap()
}

#[test]
fn a_failed_command_is_applied_after_a_restart() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).fail("apply");
    assert!(server.write(5).timeout(Duration::from_secs(1)).wait().unwrap_err().is_unknown());
    failed_entry(&server);
    server.shutdown().wait().unwrap();
    assert_eq!(cluster.disk(1).lock().calls.last(), Some(&"apply"), "a call followed the failure");

    cluster.disk(1).stop_failing();
    assert_eq!(cluster.start(1).unwrap().read(()).wait().unwrap(), 7);
}

#[test]
fn the_entry_of_a_failed_end_of_a_session_can_be_skipped() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).fail("session_ended");
    drop(server.session(Duration::from_secs(60)).wait());

    let entry = failed_entry(&server);
    let _ends_with_the_server = server.admin().skip(entry.index, entry.digest).wait();
    server.stopped().wait().unwrap_err();
    let calls = cluster.disk(1).count("session_ended");

    let server = cluster.start(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 2);
    assert_eq!(cluster.disk(1).count("session_ended"), calls);
}

#[test]
fn a_commit_that_drops_the_checkpoint_does_not_compact_the_log() {
    let cluster = Cluster::new(1);
    cluster.disk(1).lock().drops_checkpoints = true;
    let server = cluster.start(1).unwrap();
    (0..2 * INTERVAL).for_each(|_| drop(server.write(1).wait()));

    let error = server.stopped().wait().unwrap_err().to_string();
    assert!(error.contains("`checkpoint` does not return the bytes"), "{error}");
}

#[test]
fn a_failed_commit_stops_the_server() {
    assert_stops_server("commit", |server| {
        (0..INTERVAL).for_each(|_| drop(server.write(0).wait()))
    });
}

#[test]
fn a_failed_export_stops_the_server_and_gives_no_backup() {
    for failing in ["export", "piece"] {
        assert_stops_server(failing, |server| {
            assert!(server.admin().backup_to(Vec::new()).wait().is_err());
        });
    }
}

#[test]
fn a_panic_in_an_export_fails_only_the_backup() {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).lock().panics = true;

    for failing in ["export", "piece"] {
        cluster.disk(1).fail(failing);
        let error = server.admin().backup_to(Vec::new()).wait().unwrap_err();
        assert!(error.to_string().contains("its export has failed"), "{error}");
    }
    cluster.disk(1).stop_failing();
    server.admin().backup_to(Vec::new()).wait().unwrap();
}

#[test]
fn an_import_that_leaves_bytes_unread_is_not_committed() {
    let cluster = Cluster::new(1);
    let _leader = cluster.start_with(3 * INTERVAL);
    cluster.disk(2).lock().imports_too_little = true;

    let error = cluster.start(2).unwrap().stopped().wait().unwrap_err().to_string();
    assert!(error.contains("the last 7 bytes of the export unread"), "{error}");
    assert!(cluster.disk(2).lock().committed.is_none());
}
