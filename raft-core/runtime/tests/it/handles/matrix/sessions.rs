//! Sessions, watches and timers.

use std::time::Duration;

use raft_runtime::{Error, Limits, SessionEnd};

use super::{
    account::Form,
    cluster::{ALL, Cluster, Variant},
};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, Task, wait_until},
    machines::ledger::{Command, Query, add},
};

matrix!(
    VirtualSockets:
    a_session_and_a_watch_survive_the_loss_of_the_leader,
    a_watch_outlasts_an_outage_that_ends_a_session,
    closing_a_session_or_its_handle_releases_what_it_owned,
    a_full_session_table_is_reported,
    a_timer_fires_in_an_idle_cluster,
    a_conditional_read_sees_a_state_that_has_returned,
    a_close_or_a_shutdown_that_times_out_has_an_unknown_outcome,
);

fn a_session_and_a_watch_survive_the_loss_of_the_leader<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let leader = cluster.leader();
    let client = cluster.client(leader);
    let session = client.session(LONG_TIMEOUT).wait().unwrap();
    let mut present = client.watch(Query::Present);

    assert_eq!(present.next().wait().unwrap(), 0);
    session.write(Command::Enter).wait().unwrap();
    assert_eq!(present.next().wait().unwrap(), 1);

    cluster.stop(&[leader]);
    assert_eq!(session.write(Command::Add(1)).wait().unwrap(), 1);
    assert!(matches!(present.next().timeout(SHORT_TIMEOUT).wait(), Err(Error::TimedOut(_))));

    drop(session);
    assert_eq!(present.next().wait().unwrap(), 0);
}

fn a_watch_outlasts_an_outage_that_ends_a_session<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    let mut total = client.watch(Query::Total);
    assert_eq!(total.next().wait().unwrap(), 0);

    let session = client.session(Duration::from_secs(2)).wait().unwrap();
    cluster.stop(&ALL);
    assert_eq!(session.ended().wait().unwrap(), SessionEnd::Expired);

    cluster.start(&ALL);
    let error = session.write(Command::Add(1)).wait().unwrap_err();
    assert!(matches!(error, Error::SessionEnded(SessionEnd::Expired)), "{error}");
    add(&cluster.server(1), 2);
    assert_eq!(total.next().wait().unwrap(), 2);
}

fn closing_a_session_or_its_handle_releases_what_it_owned<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    let present = || cluster.server(1).read(Query::Present).wait().unwrap();

    // The sessions cannot expire before the test gives up.
    let first = client.session(2 * LONG_TIMEOUT).wait().unwrap();
    let second = client.session(2 * LONG_TIMEOUT).wait().unwrap();
    first.write(Command::Enter).wait().unwrap();
    second.write(Command::Enter).wait().unwrap();
    assert_eq!(present(), 2);

    first.close().wait().unwrap();
    assert_eq!(present(), 1);

    client.shutdown().wait().unwrap();
    wait_until("the second session had ended", || present() == 0);
}

fn a_full_session_table_is_reported<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let server = cluster.server(1);
    let mut limits = Limits::default();
    limits.sessions_max = 1;
    server.admin().set_limits(limits).wait().unwrap();

    let only = server.session(LONG_TIMEOUT).wait().unwrap();
    let error = server.session(LONG_TIMEOUT).wait().unwrap_err();
    assert!(matches!(error, Error::SessionEnded(SessionEnd::TooMany)), "{error}");
    wait_until("a write reported the full table", || {
        let error = server.write(Command::Add(1)).timeout(SHORT_TIMEOUT).wait().unwrap_err();
        matches!(error, Error::SessionEnded(SessionEnd::TooMany))
    });

    only.close().wait().unwrap();
    assert_eq!(add(&server, 1), 1);
}

fn a_timer_fires_in_an_idle_cluster<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    add(&client, 5);
    let mut total = client.watch(Query::Total);
    assert_eq!(total.next().wait().unwrap(), 5);

    client.write(Command::ResetIn(200)).wait().unwrap();
    assert_eq!(total.next().wait().unwrap(), 0);
}

fn a_conditional_read_sees_a_state_that_has_returned<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    let someone_is_present = || client.read_when(Query::Present, |count| *count > 0);

    for _ in 0..2 {
        assert!(matches!(
            someone_is_present().timeout(SHORT_TIMEOUT).wait(),
            Err(Error::TimedOut(_))
        ));

        let session = client.session(LONG_TIMEOUT).wait().unwrap();
        let read = Task::spawn(someone_is_present().timeout(LONG_TIMEOUT));
        session.write(Command::Enter).wait().unwrap();
        assert_eq!(read.join().unwrap(), 1);
        session.close().wait().unwrap();
    }
}

fn a_close_or_a_shutdown_that_times_out_has_an_unknown_outcome<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let client = cluster.client_with_timeout(1, SHORT_TIMEOUT);
    let first = client.session(LONG_TIMEOUT).timeout(LONG_TIMEOUT).wait().unwrap();
    let second = client.session(LONG_TIMEOUT).timeout(LONG_TIMEOUT).wait().unwrap();
    cluster.stop(&ALL);

    let calls = [
        first.close().timeout(SHORT_TIMEOUT),
        second.close(),
        client.shutdown().timeout(SHORT_TIMEOUT),
    ];
    for call in calls {
        let error = call.wait().unwrap_err();
        assert!(error.is_unknown(), "{error}");
    }
}
