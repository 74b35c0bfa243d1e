//! Tests of how a `SessionClient` handles responses that are late, reordered or missing.

use raft_core::{
    Instant, LogIndex, NodeId, ReadRequest,
    client::{Answer, Failure, Peers, Request, SessionAction, SessionClient},
    rsm::{Fired, Plain, Refusal, Response, SessionId, Write},
};

use crate::{
    rig::SECOND,
    rsm::{
        replica::Sum,
        scripted_client::{fired, opened, result_for, sent_to},
    },
};

/// A client that only reads does not open a session.
#[test]
fn a_session_is_opened_by_the_first_write_or_watch() {
    type Client = SessionClient<Plain<Sum>, u64>;
    let now = Instant(0);
    let peers = Peers::new([NodeId(1)], SECOND).unwrap();
    let mut client = Client::new(peers, SECOND, (7, 10 * SECOND), 5 * SECOND);
    let sent = |client: &mut Client| {
        let actions = std::iter::from_fn(|| client.poll(now)).filter_map(|action| match action {
            SessionAction::Send { tag, request, .. } => Some((tag, request)),
            _ => None,
        });
        actions.collect::<Vec<_>>()
    };

    client.read(1, ReadRequest::default(), (), now.plus(SECOND));
    assert!(matches!(sent(&mut client)[..], [(_, Request::Read(..))]));
    assert_eq!(client.session(), None);

    // Like a write, a watch waits for the session to open, unless the watch is cancelled first.
    let watch = client.watch(2, (), now.plus(SECOND));
    let dropped = client.watch(3, (), now.plus(SECOND));
    client.unwatch(now, dropped);
    client.write(4, 5, None);
    let requests = sent(&mut client);
    let [(_, Request::Read(..)), (open, Request::Write(Write::Open { nonce: 7, .. }))] =
        requests[..]
    else {
        panic!("{requests:?}")
    };

    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns: 10 * SECOND, window: 8 };
    client.answer(now, open, Answer::Written(opened));
    let requests = sent(&mut client);
    let watches = requests.iter().any(|(_, request)| {
        matches!(request, Request::Watch(id, ()) if (id.session, id.number) == (session, watch))
    });
    let writes = requests
        .iter()
        .any(|(_, request)| matches!(request, Request::Write(Write::InSession { command: 5, .. })));
    assert!(watches && writes && requests.len() == 2, "{requests:?}");
}

/// A write that is rejected because its session has ended has an unknown outcome, because a
/// duplicate of it may have been executed earlier.
#[test]
fn a_write_that_is_rejected_for_an_ended_session_ends_as_unknown() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (_, tag) = sent_to(&mut client, now);

    client.answer(now, tag, Answer::Written(Response::Refused(Refusal::SessionEnded)));
    assert_eq!(result_for(&mut client, 1, now), Err(Failure::Unknown));
}

/// The response to closing a session may overtake the response to an earlier write, which must not
/// be reported as definitely failed.
#[test]
fn a_write_that_is_overtaken_by_the_close_is_not_reported_as_failed() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (_, write) = sent_to(&mut client, now);
    client.close();
    let (_, close) = sent_to(&mut client, now);

    client.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    client.answer(now, write, Answer::Written(Response::Reply(5)));
    assert_ne!(result_for(&mut client, 1, now), Err(Failure::SessionOver));
}

/// A late response from a former leader does not show which server holds the watch now.
#[test]
fn a_watch_that_a_former_leader_armed_fires_with_a_leader_change() {
    let mut client = opened();
    let watch = client.watch(1, (), Instant(30 * SECOND));
    let (first, late) = sent_to(&mut client, Instant(0));

    let now = Instant(SECOND);
    let (second, _) = sent_to(&mut client, now);
    assert_ne!(first, second);

    client.write(2, 5, None);
    let (to, tag) = sent_to(&mut client, now);
    assert_eq!(to, second);
    client.answer(now, tag, Answer::Written(Response::Reply(5)));
    result_for(&mut client, 2, now).unwrap();

    client.answer(now, late, Answer::Read { answer: 0, index: LogIndex(3) });
    result_for(&mut client, 1, now).unwrap();

    client.write(3, 5, None);
    let (_, tag) = sent_to(&mut client, now);
    client.answer(now, tag, Answer::Written(Response::Reply(5)));
    let Some(SessionAction::Fired { watch: lost, fired }) = client.poll(now) else {
        panic!("the watch did not fire")
    };
    assert_eq!((lost, fired), (watch, Fired::LeaderChanged));
}

/// The client must remember which server holds a watch, even if another response arrives before the
/// client is polled.
#[test]
fn a_client_remembers_which_server_armed_a_watch() {
    let mut client = opened();
    let now = Instant(1);
    let watch = client.watch(1, (), Instant(30 * SECOND));
    let (holder, watch_tag) = sent_to(&mut client, now);
    client.read(2, ReadRequest::default(), (), Instant(30 * SECOND));
    let (_, other) = sent_to(&mut client, now);

    client.answer(now, watch_tag, Answer::Read { answer: 0, index: LogIndex(3) });
    client.answer(now, other, Answer::NotLeader(None));

    for other in (1..=3).filter(|id| *id != holder) {
        client.disconnected(NodeId(other));
    }
    assert!(fired(&mut client, now).is_empty(), "the watch's server is still connected");

    client.disconnected(NodeId(holder));
    assert_eq!(fired(&mut client, now), [(watch, Fired::LeaderChanged)]);
}

/// The end of a session fires all of its watches, except those that have been cancelled.
#[test]
fn a_watch_that_is_cancelled_while_the_session_closes_does_not_fire() {
    let mut client = opened();
    let now = Instant(1);
    let [kept, dropped] = [1, 2].map(|caller| {
        let watch = client.watch(caller, (), Instant(30 * SECOND));
        let (_, watch_tag) = sent_to(&mut client, now);
        client.answer(now, watch_tag, Answer::Read { answer: 0, index: LogIndex(3) });
        assert!(fired(&mut client, now).is_empty());
        watch
    });

    client.close();
    let (_, close) = sent_to(&mut client, now);
    client.unwatch(now, dropped);
    client.answer(now, close, Answer::Written(Response::Closed { was_live: true }));

    let session_ended = Fired::SessionEnded(raft_core::rsm::Ended::Closed);
    assert_eq!(fired(&mut client, now), [(kept, session_ended)]);
}

#[test]
fn a_request_on_a_broken_connection_is_retried_on_another_server() {
    let mut client = opened();
    let now = Instant(1);
    client.write(1, 5, None);
    let (first, _) = sent_to(&mut client, now);

    client.hung_up(now, NodeId(first % 3 + 1));
    assert!(client.poll(now).is_none(), "no request was pending on that connection");

    client.hung_up(now, NodeId(first));
    assert_ne!(sent_to(&mut client, now).0, first);
}
