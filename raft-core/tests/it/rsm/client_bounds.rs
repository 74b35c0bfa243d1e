//! Tests that one caller of a client, an outage or a change of limits does not affect the client's
//! other callers.

use raft_core::{
    Instant, LogIndex, NodeId, Options, ReadRequest,
    client::{
        Answer, CallId, Failure, Never, Peers, Request, SessionAction, SessionClient, SessionEnd,
        Tag,
    },
    rsm::{Limits, Plain, Refusal, Response, SessionId, Write},
};

use crate::{
    rig::{MS, SECOND},
    rsm::replica::Sum,
    rsm::scripted_client::{opened, opened_for, sent_to},
    rsm::service::Service,
};

type Client = SessionClient<Plain<Sum>, u64>;

/// The result of a client request.
type RequestResult = Result<Answer<u64, u64>, Failure>;

/// The requests, results and session endings that a client emits at one point in time.
#[derive(Default)]
struct Actions {
    sent: Vec<(Tag, Request<u64, ()>)>,
    results: Vec<(u64, RequestResult)>,
    ended: Vec<SessionEnd>,
}

fn poll(client: &mut Client, now: Instant) -> Actions {
    let mut actions = Actions::default();
    while let Some(action) = client.poll(now) {
        match action {
            SessionAction::Send { tag, request, .. } => actions.sent.push((tag, request)),
            SessionAction::Done { caller, result } => actions.results.push((caller, result)),
            SessionAction::Ended(reason) => actions.ended.push(reason),
            _ => {}
        }
    }
    actions
}

#[test]
fn a_write_that_is_rejected_after_a_lost_attempt_ends_as_unknown_and_frees_the_window() {
    let mut client = opened();
    let now = Instant(1);

    for (caller, never) in [(1, Never::TooLarge { max: 9 }), (2, Never::Unwritable)] {
        client.write(caller, 13, None);
        let (_, first) = sent_to(&mut client, now);
        client.lost(now, first);

        let (_, second) = sent_to(&mut client, now);
        client.answer(now, second, Answer::Never(never));
        assert_eq!(poll(&mut client, now).results, [(caller, Err(Failure::Unknown))]);
    }

    (3..11).for_each(|caller| client.write(caller, 1, None));
    assert_eq!(poll(&mut client, now).sent.len(), 8, "the whole window is free again");
}

#[test]
fn an_outage_of_an_hour_leaves_one_keep_alive() {
    let mut client = opened_for(7_200 * SECOND);
    let mut now = Instant(1);
    while now < Instant(3_600 * SECOND) {
        poll(&mut client, now).sent.iter().for_each(|(tag, _)| client.unreachable(now, *tag));
        now = client.deadline().unwrap();
    }

    client.write(1, 1, None);
    client.read(2, ReadRequest::default(), (), now.plus(SECOND));
    let recovered_at = now.plus(600 * MS);
    let Actions { sent, results, .. } = poll(&mut client, recovered_at);
    assert_eq!(sent.len(), 3, "expected a keep-alive, a write and a read: {sent:?}");
    assert!(results.is_empty(), "{results:?}");
}

#[test]
fn a_session_opens_and_closes_while_reads_fill_the_request_limit() {
    let now = Instant(1);
    let until = Instant(SECOND);
    let peers = Peers::new([NodeId(1)], 300 * MS).unwrap();
    let mut client = Client::new(peers, SECOND, (7, 10 * SECOND), 5 * SECOND);
    (0..1_024).for_each(|caller| client.read(caller, ReadRequest::default(), (), until));
    client.write(5_000, 5, None);

    let Actions { sent, results, .. } = poll(&mut client, now);
    assert_eq!(sent.len(), 1_025);
    assert!(results.is_empty(), "{results:?}");
    let (open, request) = sent.last().unwrap();
    assert!(matches!(request, Request::Write(Write::Open { .. })), "{request:?}");

    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns: 10 * SECOND, window: 8 };
    client.answer(now, *open, Answer::Written(opened));

    // The write is not rejected. It waits until a read completes.
    let while_full = poll(&mut client, now);
    assert!(while_full.sent.is_empty());
    assert!(while_full.results.is_empty());

    client.answer(now, sent[0].0, Answer::Read { answer: 0, index: LogIndex(3) });
    let write = poll(&mut client, now).sent;
    assert!(matches!(write[..], [(_, Request::Write(Write::InSession { .. }))]), "{write:?}");

    client.close();
    let Actions { sent, ended, .. } = poll(&mut client, now);
    let [(close, Request::Write(Write::Close { .. }))] = sent[..] else { panic!("{sent:?}") };
    assert_eq!(ended, [], "the session ends only when the group confirms the close");

    client.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    assert_eq!(poll(&mut client, now).ended, [SessionEnd::Closed]);
}

#[test]
fn a_read_with_an_unreachable_minimum_index_does_not_delay_other_requests() {
    let mut service = Service::new(Options::default(), 1, || Plain(Sum(0)));
    service.open();
    service.call(0, 1);
    let read_from = |index| ReadRequest { min_index: LogIndex(index), ..ReadRequest::default() };

    // Use a minimum index just beyond the log, for which a server waits for a while, and one far
    // beyond it.
    for index in [1_000, 1 << 50] {
        let start = service.world.now;
        service.clients[0].read(7, read_from(index), (), start.plus(5 * SECOND));
        while service.world.now < start.plus(4 * SECOND) {
            let before = service.world.now;
            service.call(0, 1);
            assert!(service.world.now < before.plus(100 * MS), "{:?}", service.world.now);
            service.wait(50 * MS);
        }

        service.run_until_results(1);
        assert_eq!(service.results.pop(), Some((0, 7, Err(Failure::TimedOut))));
    }

    // A follower may be lagging, so it redirects the request to the leader.
    let leader = service.world.leader();
    let host = &mut service.world.hosts[(leader + 1) % 3];
    let tag = Tag { call: CallId(1), attempt: 1 };
    host.desk.ask(
        service.world.now,
        &mut host.replica,
        (0, tag),
        Request::Read(read_from(1 << 50), ()),
    );
    let Some((_, Answer::NotLeader(Some((to, _))))) = host.desk.poll() else {
        panic!("no redirect")
    };
    assert_eq!(to, NodeId(leader as u64 + 1));
}

#[test]
fn shrinking_the_window_loses_no_reply() {
    let mut service = Service::new(Options::default(), 1, || Plain(Sum(0)));
    service.open();

    let mut limits = Limits::default();
    limits.window = 4;
    assert_eq!(service.world.write(&Write::SetLimits(limits)), Response::Set);

    for round in 1..=3 {
        (0..32).for_each(|caller| service.clients[0].write(caller, 1, None));
        service.run_until_results(32);
        assert!(service.results.drain(..).all(|(_, _, result)| result.is_ok()));
        assert_eq!(service.world.read(|| ()), 32 * round);
    }
}

#[test]
fn a_command_that_waits_for_the_window_ends_with_its_session() {
    let mut client = opened();
    let now = Instant(1);
    (1..=3).for_each(|caller| client.write(caller, 1, None));
    let sent = poll(&mut client, now).sent;
    let Request::Write(Write::InSession { serial: first, .. }) = sent[0].1 else { panic!() };

    let refusal = Refusal::WindowExceeded { highest: first };
    for (tag, _) in &sent[1..] {
        client.answer(now, *tag, Answer::Written(Response::Refused(refusal)));
    }
    assert_eq!(poll(&mut client, now).sent.len(), 0, "the first write is still in flight");

    client.answer(now, sent[0].0, Answer::Written(Response::Reply(1)));
    let retried = poll(&mut client, now).sent;
    let [(second, Request::Write(Write::InSession { serial, acknowledged, .. }))] = retried[..]
    else {
        panic!("{retried:?}")
    };
    assert_eq!((serial, acknowledged), (first + 1, first));

    let session_ended = Refusal::SessionEnded;
    client.answer(now, second, Answer::Written(Response::Refused(session_ended)));
    let Actions { results, ended, .. } = poll(&mut client, now);
    assert_eq!(results, [(2, Err(Failure::Unknown)), (3, Err(Failure::Unknown))]);
    assert_eq!(ended, [SessionEnd::Expired]);
}

/// Polling a client at a fixed time must terminate, however short its timeouts are.
#[test]
fn polling_terminates_with_zero_timeouts() {
    let now = Instant(SECOND);
    for answer in [Answer::Busy, Answer::Unknown, Answer::OutOfService, Answer::NotLeader(None)] {
        let peers = Peers::new((1..=3).map(NodeId), 0).unwrap();
        let mut client = Client::open(peers, 0, (7, 2), (now, now.plus(SECOND)));
        let (_, open) = sent_to(&mut client, now);
        let opened = Response::Opened { session: SessionId(5), ttl_ns: 2, window: 0 };
        client.answer(now, open, Answer::Written(opened));

        client.write(1, 1, None);
        let mut steps = 0;
        while let Some(action) = client.poll(now) {
            if let SessionAction::Send { tag, .. } = action {
                client.answer(now, tag, answer.clone());
            }
            steps += 1;
            assert!(steps < 100, "{answer:?}");
        }
        assert!(client.deadline() > Some(now), "{answer:?}");
    }
}
