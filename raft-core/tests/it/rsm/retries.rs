//! Requests that are retried, duplicated, or answered late.

use std::{collections::VecDeque, iter};

use raft_core::{
    ConfigAction, ConfigChange, Incarnation, Instant, LogIndex, NodeId, ReadRequest, Term,
    client::{
        Answer, CallId, Failure, Peers, Request, SessionAction, SessionClient, SessionEnd, Tag,
        Target,
        protocol::{Operate, Operated},
    },
    rsm::{
        Limits, Plain, Refusal, Response, SessionId, Write,
        machines::{Counter, CounterCommand},
    },
};

use crate::{
    rig::{MS, SECOND},
    rsm::servers::{AnswerOf, Cluster},
};

const START: Instant = Instant(0);
const NEVER: Instant = Instant(u64::MAX);
const ADD: CounterCommand = CounterCommand::Add(1);

type Machine = Plain<Counter>;
type Client = SessionClient<Machine, ()>;
type Sent = (NodeId, Tag, Request<CounterCommand, ()>);

#[derive(Default)]
struct Actions {
    sent: Vec<Sent>,
    done: Vec<Result<AnswerOf<Machine>, Failure>>,
    ended: Option<SessionEnd>,
}

fn poll(client: &mut Client, now: Instant) -> Actions {
    let mut actions = Actions::default();
    for action in iter::from_fn(|| client.poll(now)) {
        match action {
            SessionAction::Send { to, tag, request } => actions.sent.push((to, tag, request)),
            SessionAction::Done { result, .. } => actions.done.push(result),
            SessionAction::Ended(reason) => actions.ended = Some(reason),
            _ => {}
        }
    }
    actions
}

/// A client of `servers` servers, with a response timeout of 1 s and a window of two writes.
fn opened(servers: u64, ttl_ns: u64) -> Client {
    let peers = Peers::new((1..=servers).map(NodeId), 300 * MS).unwrap();
    let mut client = Client::open(peers, SECOND, (1, ttl_ns), (START, NEVER));
    let (_, tag, _) = poll(&mut client, START).sent[0];
    let response = Response::Opened { session: SessionId(2), ttl_ns, window: 2 };
    client.answer(START, tag, Answer::Written(response));
    client
}

fn refused(refusal: Refusal) -> AnswerOf<Machine> {
    Answer::Written(Response::Refused(refusal))
}

/// Runs a client for 10 s against servers that are led by node 1 and respond after `delay_ns`.
/// The client reads every 100 ms.
fn assert_session_survives(mut client: Client, delay_ns: u64) {
    let mut in_flight = VecDeque::<(Instant, Tag, AnswerOf<Machine>)>::new();
    for now in (0..10 * SECOND).step_by(10 * MS as usize).map(Instant) {
        while let Some((_, tag, answer)) = in_flight.pop_front_if(|(at, ..)| *at <= now) {
            client.answer(now, tag, answer);
        }
        if now.0 % (100 * MS) == 0 {
            client.read((), ReadRequest::default(), (), now.plus(5 * SECOND));
        }

        let Actions { sent, done, ended } = poll(&mut client, now);
        assert_eq!((ended, done.into_iter().find(Result::is_err)), (None, None), "at {now:?}");

        for (to, tag, request) in sent {
            let answer = match request {
                _ if to != NodeId(1) => Answer::NotLeader(Some((NodeId(1), Term(1)))),
                Request::Read(..) => Answer::Read { answer: 0, index: LogIndex(1) },
                _ => Answer::Written(Response::KeptAlive),
            };
            in_flight.push_back((now.plus(delay_ns), tag, answer));
        }
    }
}

#[test]
fn a_short_session_survives_on_a_slow_link() {
    for servers in [1, 3] {
        for delay_ms in [260, 300, 450] {
            assert_session_survives(opened(servers, SECOND), delay_ms * MS);
        }
    }
}

#[test]
fn a_late_response_shows_that_its_server_works() {
    let mut client = opened(3, 60 * SECOND);
    client.write((), ADD, None);
    let (leader, tag, _) = poll(&mut client, START).sent[0];

    let now = Instant(SECOND);
    assert_ne!(poll(&mut client, now).sent[0].0, leader);

    client.answer(now, tag, Answer::Written(Response::Reply(1)));
    assert_eq!(client.peers_mut().target(now), Target::Use(leader));
}

#[test]
fn an_abandoned_write_that_is_never_answered_does_not_block_the_window() {
    let mut client = opened(1, 60 * SECOND);
    client.write((), ADD, Some(Instant(5 * SECOND)));
    let (_, dropped, _) = poll(&mut client, START).sent[0];
    (0..10).for_each(|_| client.write((), ADD, None));

    let mut now = START;
    let mut done = Vec::new();
    while done.len() < 11 {
        assert!(now < Instant(10 * SECOND), "{done:?}");
        let actions = poll(&mut client, now);
        done.extend(actions.done);
        for (_, tag, _) in actions.sent.into_iter().filter(|(_, tag, _)| tag.call != dropped.call) {
            client.answer(now, tag, Answer::Written(Response::Reply(1)));
        }
        now = now.plus(100 * MS);
    }

    done.retain(Result::is_err);
    assert_eq!(done, [Err(Failure::Unknown)]);
}

#[test]
fn a_write_that_was_held_back_ends_as_unknown() {
    let mut client = opened(1, 60 * SECOND);
    (0..2).for_each(|_| client.write((), ADD, None));
    let (_, second, _) = poll(&mut client, START).sent[1];

    client.answer(START, second, refused(Refusal::WindowExceeded { highest: 0 }));
    let done = poll(&mut client, Instant(60 * SECOND)).done;
    assert_eq!(done, [Err(Failure::Unknown), Err(Failure::Unknown)]);
}

/// The next server may belong to a new cluster, in which another client has the session's id.
#[test]
fn a_close_request_is_not_retried_on_a_new_connection_until_the_session_is_confirmed() {
    for fail in [Client::lost, Client::unreachable] {
        let mut client = opened(3, 60 * SECOND);
        client.close();
        let (_, tag, _) = poll(&mut client, START).sent[0];
        fail(&mut client, START, tag);

        let sent = poll(&mut client, START).sent;
        let [(_, tag, Request::Write(Write::KeepAlive { .. }))] = sent[..] else {
            panic!("{sent:?}")
        };

        client.answer(START, tag, Answer::Written(Response::KeptAlive));
        let sent = poll(&mut client, START).sent;
        assert!(matches!(sent[..], [(.., Request::Write(Write::Close { .. }))]), "{sent:?}");
    }
}

#[test]
fn a_close_whose_response_is_lost_with_the_connection_ends_as_closed() {
    let mut client = opened(3, 60 * SECOND);
    client.close();
    let (to, ..) = poll(&mut client, START).sent[0];
    client.hung_up(START, to);

    let (_, tag, _) = poll(&mut client, START).sent[0];
    client.answer(START, tag, refused(Refusal::SessionEnded));
    assert_eq!(poll(&mut client, START).ended, Some(SessionEnd::Closed));
}

#[test]
fn all_watches_are_checked_in_one_period() {
    let mut client = opened(1, 9 * SECOND);
    for _ in 0..2_500 {
        client.watch((), (), NEVER);
        let (_, tag, _) = poll(&mut client, START).sent[0];
        client.answer(START, tag, Answer::Read { answer: 0, index: LogIndex(1) });
    }

    let now = Instant(3 * SECOND);
    let mut checked = 0;
    while let Some((_, tag, Request::CheckWatches(watches))) = poll(&mut client, now).sent.pop() {
        checked += watches.len();
        client.answer(now, tag, Answer::WatchesOver(Vec::new()));
    }
    assert_eq!(checked, 2_500);
}

#[test]
fn a_hint_from_an_old_term_still_adds_its_server() {
    let mut peers = Peers::new([NodeId(1), NodeId(2)], SECOND).unwrap();
    peers.redirect(START, NodeId(1), Some((NodeId(2), Term(9))));
    peers.redirect(START, NodeId(2), Some((NodeId(3), Term(1))));
    assert_eq!(peers.target(START), Target::Use(NodeId(3)));
}

/// Sends a change with the call id `call`, which stands for one that is derived from a nonce.
fn change(cluster: &mut Cluster<Machine>, call: u64, action: &ConfigAction) -> AnswerOf<Machine> {
    let change = ConfigChange { expect: None, action: action.clone(), force: false };
    cluster.send(1, Tag { call: CallId(call), attempt: 1 }, Request::Change(change.into()));
    cluster.run(1);
    cluster.answers.pop().unwrap().1
}

fn add_learner(id: u64) -> ConfigAction {
    ConfigAction::AddLearner { node: NodeId(id), incarnation: Incarnation(1), witness: false }
}

fn members(cluster: &mut Cluster<Machine>) -> usize {
    cluster.host(1).server.node().configuration_in_force_ref().members().len()
}

const CALL: u64 = 0x1234_5678_9abc_def0;

#[test]
fn a_duplicate_of_a_membership_change_does_not_undo_a_later_change() {
    let mut cluster = Cluster::new();
    let first = change(&mut cluster, CALL, &add_learner(2));
    assert_eq!(members(&mut cluster), 2);

    change(&mut cluster, CALL + 1, &ConfigAction::Remove { node: NodeId(2) });
    assert_eq!(change(&mut cluster, CALL, &add_learner(2)), first);
    assert_eq!(members(&mut cluster), 1);
}

#[test]
fn a_duplicate_of_a_rejected_membership_change_is_not_applied() {
    let mut cluster = Cluster::new();
    let promote = ConfigAction::Promote { node: NodeId(2), if_ready: false };
    let first = change(&mut cluster, CALL, &promote);
    assert!(matches!(first, Answer::Never(_)), "{first:?}");

    cluster.join(2);
    cluster.run(50);
    assert_eq!(change(&mut cluster, CALL, &promote), first);
}

#[test]
fn clients_that_count_their_calls_from_one_are_not_taken_for_duplicates() {
    let mut cluster = Cluster::new();
    change(&mut cluster, 1, &add_learner(2));
    change(&mut cluster, 2, &ConfigAction::Remove { node: NodeId(2) });
    change(&mut cluster, 1, &add_learner(2));
    assert_eq!(members(&mut cluster), 2);
}

#[test]
fn a_duplicate_of_a_rejected_transfer_is_not_carried_out() {
    let mut cluster = Cluster::<Machine>::new();
    let number = CALL | (1 << 63);
    let transfer = || Operate::Transfer(Some(NodeId(2)));
    let first = cluster.operate(number, transfer());
    assert!(matches!(first, Some(Operated::Refused(_))), "{first:?}");

    cluster.join(2);
    cluster.run(50);
    let promote = ConfigAction::Promote { node: NodeId(2), if_ready: false };
    let promote = ConfigChange { expect: None, action: promote, force: false };
    let tag = cluster.new_tag();
    cluster.send(1, tag, Request::Change(promote.into()));
    cluster.run(50);

    assert_eq!(cluster.operate(number, transfer()), first);
    assert_eq!(cluster.operate(number + 1, transfer()), Some(Operated::Begun));
}

/// A client relies on this when it stops retrying a write.
#[test]
fn a_write_is_not_applied_after_its_serial_was_acknowledged() {
    let mut cluster = Cluster::<Machine>::new();
    let session = cluster.open(1, SECOND);
    let write = |serial, acknowledged| {
        Request::Write(Write::InSession { session, serial, acknowledged, command: ADD })
    };

    let window = Limits::default().window;
    assert_eq!(cluster.ask(write(window + 1, window)), Answer::Written(Response::Reply(1)));
    assert_eq!(cluster.ask(write(1, 0)), refused(Refusal::AlreadyAcknowledged));
}
