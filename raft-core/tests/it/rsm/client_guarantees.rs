//! What clients guarantee when responses are late, lost or meant for another client.

use std::{collections::VecDeque, iter};

use raft_core::{
    Incarnation, Instant, LogIndex, NodeId, ReadRequest,
    client::{
        Action, Answer, BlockingClient, Failure, Never, NoAnswer, Peers, Repeat, Request,
        SessionAction, SessionClient, SessionEnd, SessionlessClient, Tag, Wires,
        protocol::{Book, Frame, FrameOf, Operate, Operated},
    },
    rsm::{
        Response, SessionId, Write,
        machines::{Change, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
    },
};

use crate::{
    rig::SECOND,
    rsm::servers::{AnswerOf, Cluster, FRAME_BYTES},
};

const START: Instant = Instant(0);
const NEVER: Instant = Instant(u64::MAX);
const REPLY: AnswerOf<Kv> = Answer::Written(Response::Reply(KvReply::LimitsSet));
const COUNT: AnswerOf<Kv> = Answer::Read { answer: KvAnswer::Count(0), index: LogIndex(1) };

type Client = SessionClient<Kv, u64>;

/// The actions of one round of polling.
#[derive(Default)]
struct Actions {
    sent: Vec<(Tag, Request<KvCommand, KvQuery>)>,
    done: Vec<Result<AnswerOf<Kv>, Failure>>,
    ended: Option<SessionEnd>,
}

fn poll(client: &mut Client, now: Instant) -> Actions {
    let mut actions = Actions::default();
    for action in iter::from_fn(|| client.poll(now)) {
        match action {
            SessionAction::Send { tag, request, .. } => actions.sent.push((tag, request)),
            SessionAction::Done { result, .. } => actions.done.push(result),
            SessionAction::Ended(reason) => actions.ended = Some(reason),
            _ => {}
        }
    }
    actions
}

fn poll_light(client: &mut SessionlessClient<Kv>, now: Instant) -> Actions {
    let mut actions = Actions::default();
    for action in iter::from_fn(|| client.poll(now)) {
        match action {
            Action::Send { tag, request, .. } => actions.sent.push((tag, request)),
            Action::Done { result, .. } => actions.done.push(result),
        }
    }
    actions
}

fn peers() -> Peers {
    Peers::new([NodeId(1)], 1_000).unwrap()
}

/// A client with a response timeout of 1 s and an open session with a window of two writes.
fn opened(nonce: u128, ttl_ns: u64) -> Client {
    let mut client = Client::open(peers(), SECOND, (nonce, ttl_ns), (START, NEVER));
    let (tag, _) = poll(&mut client, START).sent[0];
    let response = Response::Opened { session: SessionId(2), ttl_ns, window: 2 };
    client.answer(START, tag, Answer::Written(response));
    client
}

fn put() -> KvCommand {
    KvCommand::put("key", "value")
}

fn is_keep_alive((_, request): &(Tag, Request<KvCommand, KvQuery>)) -> bool {
    matches!(request, Request::Write(Write::KeepAlive { .. }))
}

#[test]
fn a_late_response_to_an_earlier_session_is_ignored() {
    let send_write = |client: &mut Client| {
        client.write(1, put(), None);
        let (tag, _) = poll(client, START).sent[0];
        tag
    };
    let old = send_write(&mut opened(1, 9 * SECOND));
    let mut client = opened(2, 9 * SECOND);
    let own = send_write(&mut client);

    client.answer(START, old, REPLY);
    assert_eq!(poll(&mut client, START).done, []);
    client.answer(START, own, REPLY);
    assert_eq!(poll(&mut client, START).done, [Ok(REPLY)]);
}

#[test]
fn a_late_response_to_an_earlier_client_without_a_session_is_ignored() {
    let later = Instant(SECOND);
    let send_write = |client: &mut SessionlessClient<Kv>, now: Instant| {
        client.ask(Request::Write(Write::Run(put())), Repeat::Unsafe, None);
        let (tag, _) = poll_light(client, now).sent[0];
        tag
    };
    let old = send_write(&mut SessionlessClient::<Kv>::new(peers(), SECOND), START);
    let mut client = SessionlessClient::<Kv>::new(peers(), SECOND);
    let own = send_write(&mut client, later);

    client.answer(later, old, REPLY);
    assert_eq!(poll_light(&mut client, later).done, []);
    client.answer(later, own, REPLY);
    assert_eq!(poll_light(&mut client, later).done, [Ok(REPLY)]);
}

#[test]
fn a_membership_change_that_was_sent_times_out_as_unknown() {
    let mut client = SessionlessClient::<Kv>::new(peers(), SECOND);
    client.ask(Request::join(NodeId(4), Incarnation(1)), Repeat::Safe, Some(Instant(5)));
    let (tag, _) = poll_light(&mut client, START).sent[0];

    client.answer(START, tag, Answer::NotLeader(None));
    assert_eq!(poll_light(&mut client, Instant(5)).done, [Err(Failure::Unknown)]);
}

#[test]
fn a_reads_deadline_is_enforced_by_the_client_and_not_sent() {
    let mut client = opened(1, 9 * SECOND);
    let request = ReadRequest { deadline: Some(Instant(5)), ..ReadRequest::default() };
    client.read(1, request, KvQuery::Count, NEVER);

    let sent = poll(&mut client, START).sent;
    assert_eq!(sent[0].1, Request::Read(ReadRequest::default(), KvQuery::Count));
    assert_eq!(poll(&mut client, Instant(5)).done, [Err(Failure::TimedOut)]);
}

#[test]
fn a_slow_server_is_waited_for_and_extends_the_timeout() {
    let mut client = SessionlessClient::<Kv>::new(peers(), SECOND);
    let read = || Request::Read(ReadRequest::default(), KvQuery::Count);
    client.ask(read(), Repeat::Safe, Some(NEVER));
    let (tag, _) = poll_light(&mut client, START).sent[0];
    assert_eq!(poll_light(&mut client, Instant(SECOND)).done, []);

    let now = Instant(2 * SECOND);
    client.answer(now, tag, COUNT);
    client.ask(read(), Repeat::Safe, Some(NEVER));
    assert_eq!(poll_light(&mut client, now).done, [Ok(COUNT)]);
    assert_eq!(client.deadline(), Some(now.plus(4 * SECOND)));
}

#[test]
fn rejected_writes_do_not_postpone_the_keep_alive() {
    let mut client = opened(1, 9 * SECOND);
    for now in [Instant(SECOND), Instant(2 * SECOND)] {
        client.write(1, put(), None);
        let (tag, _) = poll(&mut client, now).sent[0];
        client.answer(now, tag, Answer::Never(Never::Unwritable));
    }

    assert!(poll(&mut client, Instant(3 * SECOND)).sent.iter().any(is_keep_alive));
}

#[test]
fn a_lost_keep_alive_is_retried_before_a_short_session_expires() {
    let mut client = opened(1, SECOND);
    let mut keep_alives = 0;
    while let Some(now) = client.deadline() {
        keep_alives += poll(&mut client, now).sent.into_iter().filter(is_keep_alive).count();
    }
    assert_eq!(keep_alives, 3);
}

#[test]
fn closing_during_an_outage_ends_every_call() {
    let mut client = opened(1, 16 * SECOND);
    client.write(1, put(), None);
    poll(&mut client, START);

    client.close();
    assert_eq!(poll(&mut client, Instant(15 * SECOND - 1)).ended, None);
    let actions = poll(&mut client, Instant(15 * SECOND));
    assert_eq!(actions.done, [Err(Failure::Unknown)]);
    assert_eq!(actions.ended, Some(SessionEnd::Expired));
    assert_eq!(client.deadline(), None);
}

#[test]
fn a_session_that_never_opens_stops_retrying() {
    let mut client = Client::open(peers(), SECOND, (1, SECOND), (START, Instant(SECOND)));
    while let Some(now) = client.deadline() {
        assert!(now <= Instant(2 * SECOND));
        poll(&mut client, now);
    }
}

#[test]
fn a_write_that_never_left_times_out_without_effect_and_frees_the_window() {
    let mut client = opened(1, 9 * SECOND);
    client.write(1, put(), Some(Instant(5)));
    let (tag, _) = poll(&mut client, START).sent[0];
    client.unreachable(START, tag);
    assert_eq!(poll(&mut client, Instant(5)).done, [Err(Failure::TimedOut)]);

    (0..3).for_each(|caller| client.write(caller, put(), None));
    let sent = poll(&mut client, Instant(SECOND)).sent;
    assert_eq!(sent.len(), 2);
    assert!(sent.iter().all(|(other, _)| other.call != tag.call));
}

#[test]
fn cancelling_many_watches_loses_no_cancellation_and_blocks_no_read() {
    let mut client = opened(1, 9 * SECOND);
    let arm = |_| {
        let number = client.watch(1, KvQuery::Count, NEVER);
        let (tag, _) = poll(&mut client, START).sent[0];
        client.answer(START, tag, COUNT);
        number
    };
    let numbers: Vec<u64> = (0..2_000).map(arm).collect();

    numbers.into_iter().for_each(|number| client.unwatch(START, number));
    client.read(1, ReadRequest::default(), KvQuery::Count, NEVER);

    let mut cancelled = 0;
    let mut actions = poll(&mut client, START);
    while !actions.sent.is_empty() {
        assert!(actions.done.iter().all(Result::is_ok));
        for (tag, request) in actions.sent {
            cancelled += u64::from(matches!(request, Request::Unwatch(_)));
            client.answer(START, tag, Answer::Unwatched { was_armed: true });
        }
        actions = poll(&mut client, START);
    }
    assert_eq!(cancelled, 2_000);
}

#[test]
fn a_cancellation_does_not_overtake_its_watch() {
    let mut client = opened(1, 9 * SECOND);
    let number = client.watch(1, KvQuery::Count, NEVER);
    let (tag, _) = poll(&mut client, START).sent[0];

    client.unwatch(START, number);
    assert!(poll(&mut client, START).sent.is_empty());

    client.answer(START, tag, COUNT);
    assert!(matches!(poll(&mut client, START).sent[..], [(_, Request::Unwatch(_))]));
}

/// A connection to the leader of a cluster. It cannot send oversized frames, and does not implement
/// [`Wires::check`]. Operator requests get only the responses in `inbox`.
struct Connection {
    cluster: Cluster<Kv>,
    book: Book,
    inbox: VecDeque<FrameOf<Kv>>,
    answers_operator: bool,
}

impl Wires<Kv> for Connection {
    fn now(&self) -> Instant {
        self.cluster.now
    }

    fn book(&self) -> &Book {
        &self.book
    }

    fn send(&mut self, _: NodeId, frame: FrameOf<Kv>) -> bool {
        match frame {
            _ if frame.encode(FRAME_BYTES as usize).is_err() => return false,
            Frame::Ask(tag, request) => self.cluster.send(1, tag, *request),
            // The response is followed by a late one to the previous request.
            Frame::Operate(number, _) if self.answers_operator => {
                let response = |number| Frame::Operated(number, Operated::Begun.into());
                self.inbox.extend([number, number - 1].map(response));
            }
            _ => {}
        }
        true
    }

    fn receive(&mut self, until: Instant) -> Option<(NodeId, Option<FrameOf<Kv>>)> {
        while self.inbox.is_empty() && self.cluster.now < until {
            self.cluster.run(1);
            let answers = self.cluster.answers.drain(..);
            self.inbox.extend(answers.map(|(tag, answer)| Frame::Answer(tag, answer.into())));
        }
        Some((NodeId(1), Some(self.inbox.pop_front()?)))
    }
}

fn blocking() -> BlockingClient<Kv, Connection> {
    let cluster = Cluster::new();
    let book = [(NodeId(1), String::new())].into();
    let connection = Connection { cluster, book, inbox: VecDeque::new(), answers_operator: true };
    BlockingClient::new(connection, 7, 5 * SECOND).unwrap().with_ttl(SECOND)
}

#[test]
fn an_oversized_write_fails_without_effect_and_the_session_continues() {
    let mut client = blocking();
    let result = client.write(KvCommand::put("key", vec![7; 2 * FRAME_BYTES as usize]));
    assert_eq!(result, Err(NoAnswer::Failed(Failure::Never(Never::Unwritable))));
    assert!((0..70).all(|_| client.write(put()).is_ok()));
}

#[test]
fn an_idle_client_opens_a_new_session_and_reports_a_lost_ephemeral_key_once() {
    let mut client = blocking();
    client.write(put()).unwrap();
    client.wires.cluster.run(200);

    client.write(KvCommand::Set(Change::put_ephemeral("lock", "mine"))).unwrap();
    client.wires.cluster.run(200);

    assert_eq!(client.write(put()), Err(NoAnswer::Failed(Failure::SessionOver)));
    client.write(put()).unwrap();
}

#[test]
fn a_second_watch_does_not_hide_the_event_of_the_first() {
    let mut client = blocking();
    client.watch(KvQuery::get("key")).unwrap();
    client.write(put()).unwrap();
    client.watch(KvQuery::get("other")).unwrap();

    assert_eq!(client.changed(0), Ok(true));
    assert_eq!(client.changed(0), Ok(false));
}

#[test]
fn an_operator_gets_its_own_response_or_an_unknown_outcome() {
    let mut client = blocking();
    let transfer = || Operate::Transfer(None);
    assert_eq!(client.operate(NodeId(1), transfer(), SECOND), Ok(Operated::Begun));

    client.wires.answers_operator = false;
    assert!(client.operate(NodeId(1), transfer(), SECOND).unwrap_err().is_unknown());
    assert!(NoAnswer::ReplyLost.is_unknown(), "the write was applied");
}
