//! Failed operations of the database.

use std::time::Duration;

use raft_runtime::{DatabaseError, Error};

use crate::cluster::{Cluster, INTERVAL, Server};

/// Checks that the operation `failing`, which `cause` causess the server and loses nothing.
fn check(failing: &'static str, cause: impl Fn(&Server)) {
    let cluster = Cluster::new(1);
    let server = cluster.start_with(2);
    cluster.disk(1).lock().failing = failing;
    cause(&server);
    let Err(Error::Database(DatabaseError::Failed(failure))) = server.stopped().wait() else {
        panic!("{failing} did not stop the server with an error of the database");
    };
    assert!(failure.0.ends_with("the disk is broken"), "{failure}");
    assert_eq!(cluster.disk(1).lock().calls.last(), Some(&failing), "a call followed the failure");

    cluster.disk(1).lock().failing = "";
    let server = cluster.start(1).unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 2);
}

#[test]
fn a_failed_command_stops_the_server() {
    check("apply", |server| assert!(server.write(0).wait().unwrap_err().is_unknown()));
}

#[test]
fn a_failed_query_stops_the_server() {
    check("query", |server| assert!(server.read(()).wait().is_err()));
}

#[test]
fn a_failed_commit_stops_the_server() {
    check("commit", |server| (0..INTERVAL).for_each(|_| drop(server.write(0).wait())));
}

#[test]
fn a_failed_end_of_a_session_stops_the_server() {
    check("session_ended", |server| drop(server.session(Duration::from_secs(60)).wait()));
}

#[test]
fn a_failed_export_stops_the_server_and_gives_no_backup() {
    for failing in ["export", "piece"] {
        check(failing, |server| assert!(server.admin().backup_to(Vec::new()).wait().is_err()));
    }
}
