//! Sessions, watches and timers.

use std::time::Duration;

use raft_runtime::{ClientConfig, Error, Limits, SessionEnd};

use crate::cluster::{Cluster, Command, Ledger, MOMENT, PATIENCE, Query};

#[test]
fn a_session_and_a_watch_survive_the_loss_of_the_leader() {
    let mut cluster = Cluster::ledger(3);
    let leader = cluster.leader();
    let client = cluster.client(leader);
    let (session, mut present) =
        (client.session(PATIENCE).wait().unwrap(), client.watch(Query::Present));
    assert_eq!(present.next().wait().unwrap(), 0);
    session.write(Command::Enter).wait().unwrap();
    assert_eq!(present.next().wait().unwrap(), 1);

    cluster.stop(leader).unwrap();
    session.write(Command::Add(1)).wait().unwrap();
    assert!(matches!(present.next().timeout(MOMENT).wait(), Err(Error::TimedOut(_))));
    drop(session);
    assert_eq!(present.next().wait().unwrap(), 0);
}

#[test]
fn a_watch_outlasts_an_outage_that_ends_a_session() {
    let mut cluster = Cluster::ledger(1);
    let client = cluster.client(1);
    let mut total = client.watch(Query::Total);
    assert_eq!(total.next().wait().unwrap(), 0);
    let session = client.session(Duration::from_secs(2)).wait().unwrap();
    cluster.stop(1).unwrap();
    assert_eq!(session.ended().wait().unwrap(), SessionEnd::Expired);

    cluster.run(1);
    let error = session.write(Command::Add(1)).wait().unwrap_err();
    assert!(matches!(error, Error::SessionEnded(SessionEnd::Expired)), "{error}");
    cluster.server(1).write(Command::Add(2)).wait().unwrap();
    assert_eq!(total.next().wait().unwrap(), 2);
}

#[test]
fn closing_a_session_or_its_handle_releases_what_it_owned() {
    let cluster = Cluster::ledger(1);
    let (server, client) = (cluster.server(1), cluster.client(1));
    let sessions = [(); 2].map(|()| client.session(PATIENCE).wait().unwrap());
    sessions.iter().for_each(|session| _ = session.write(Command::Enter).wait().unwrap());
    let [first, _second] = sessions;
    first.close().wait().unwrap();
    assert_eq!(server.read(Query::Present).wait().unwrap(), 1);
    client.shutdown().wait().unwrap();
    cluster.until(|| server.read(Query::Present).wait().unwrap() == 0);
}

#[test]
fn a_full_session_table_is_reported() {
    let cluster = Cluster::ledger(1);
    let (server, mut limits) = (cluster.server(1), Limits::default());
    limits.sessions_max = 1;
    server.admin().set_limits(limits).wait().unwrap();
    let only = server.session(PATIENCE).wait().unwrap();
    let error = server.session(PATIENCE).wait().unwrap_err();
    assert!(matches!(error, Error::SessionEnded(SessionEnd::TooMany)), "{error}");
    cluster.until(|| {
        let error = server.write(Command::Add(1)).timeout(MOMENT).wait().unwrap_err();
        matches!(error, Error::SessionEnded(SessionEnd::TooMany))
    });
    only.close().wait().unwrap();
    assert_eq!(server.write(Command::Add(1)).wait().unwrap(), 1);
}

#[test]
fn a_timer_fires_in_an_idle_cluster() {
    let cluster = Cluster::ledger(3);
    let client = cluster.client(1);
    client.write(Command::Add(5)).wait().unwrap();
    let mut total = client.watch(Query::Total);
    assert_eq!(total.next().wait().unwrap(), 5);
    client.write(Command::ResetIn(200)).wait().unwrap();
    assert_eq!(total.next().wait().unwrap(), 0);
}

#[test]
fn a_conditional_read_sees_a_state_that_has_returned() {
    let cluster = Cluster::ledger(1);
    let client = cluster.client(1);
    let someone_is_present = || client.read_when(Query::Present, |count| *count > 0);
    for _ in 0..2 {
        assert!(matches!(someone_is_present().timeout(MOMENT).wait(), Err(Error::TimedOut(_))));
        let session = client.session(PATIENCE).wait().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!(someone_is_present().timeout(PATIENCE).wait().unwrap(), 1));
            session.write(Command::Enter).wait().unwrap();
        });
        session.close().wait().unwrap();
    }
}

#[test]
fn a_close_or_a_shutdown_that_times_out_has_an_unknown_outcome() {
    let mut cluster = Cluster::ledger(1);
    let config = ClientConfig::new([cluster.address(1)]).call_timeout(MOMENT);
    let client = raft_runtime::connect_with::<Ledger>(config).unwrap();
    let open = || client.session(PATIENCE).timeout(PATIENCE).wait().unwrap();
    let (first, second) = (open(), open());
    cluster.stop(1).unwrap();
    let calls = [first.close().timeout(MOMENT), second.close(), client.shutdown().timeout(MOMENT)];
    for call in calls {
        let error = call.wait().unwrap_err();
        assert!(error.is_unknown(), "{error}");
    }
}
