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
    rig::MS,
    rsm::clients::{Town, opened, opened_for, sent_to},
    rsm::replica::Sum,
};

const SECOND: u64 = 1_000 * MS;

type Client = SessionClient<Plain<Sum>, u64>;

/// The result of a client request.
type RequestResult = Result<Answer<u64, u64>, Failure>;

/// The requests, results and session endings that a client emits at one point in time.
#[derive(Default)]
struct Turn {
    asked: Vec<(Tag, Request<u64, ()>)>,
    told: Vec<(u64, RequestResult)>,
    ended: Vec<SessionEnd>,
}

fn turn(sut: &mut Client, now: Instant) -> Turn {
    let mut turn = Turn::default();
    while let Some(action) = sut.poll(now) {
        match action {
            SessionAction::Send { tag, request, .. } => turn.asked.push((tag, request)),
            SessionAction::Done { caller, result } => turn.told.push((caller, result)),
            SessionAction::Ended(why) => turn.ended.push(why),
            _ => {}
        }
    }
    turn
}

#[test]
fn a_command_that_no_server_takes_ends_though_its_first_sending_was_lost() {
    let (mut sut, now) = (opened(), Instant(1));
    for (caller, never) in [(1, Never::TooLarge { max: 9 }), (2, Never::Unwritable)] {
        sut.write(caller, 13, None);
        let (_, first) = sent_to(&mut sut, now);
        sut.lost(now, first);
        let (_, second) = sent_to(&mut sut, now);
        sut.answer(now, second, Answer::Never(never));
        assert_eq!(turn(&mut sut, now).told, [(caller, Err(Failure::Unknown))]);
    }
    (3..11).for_each(|caller| sut.write(caller, 1, None));
    assert_eq!(turn(&mut sut, now).asked.len(), 8, "the whole window is there for others");
}

#[test]
fn an_outage_of_an_hour_leaves_one_keep_alive() {
    let (mut sut, mut now) = (opened_for(7_200 * SECOND), Instant(1));
    while now < Instant(3_600 * SECOND) {
        turn(&mut sut, now).asked.iter().for_each(|(tag, _)| sut.unreachable(now, *tag));
        now = sut.deadline().unwrap();
    }
    sut.write(1, 1, None);
    sut.read(2, ReadRequest::default(), (), now.plus(SECOND));
    let back = now.plus(600 * MS);
    let Turn { asked, told, .. } = turn(&mut sut, back);
    assert_eq!((asked.len(), told.len()), (3, 0), "{asked:?} {told:?}");
}

#[test]
fn a_session_is_opened_and_closed_beside_as_many_reads_as_there_may_be() {
    let (now, until) = (Instant(1), Instant(SECOND));
    let peers = Peers::new([NodeId(1)], 300 * MS).unwrap();
    let mut sut = Client::new(peers, SECOND, (7, 10 * SECOND), 5 * SECOND);
    (0..1_024).for_each(|caller| sut.read(caller, ReadRequest::default(), (), until));
    sut.write(5_000, 5, None);
    let Turn { asked, told, .. } = turn(&mut sut, now);
    assert_eq!((asked.len(), told.len()), (1_025, 0));
    let (open, request) = asked.last().unwrap();
    assert!(matches!(request, Request::Write(Write::Open { .. })), "{request:?}");
    let session = SessionId(9);
    let opened = Response::Opened { session, ttl_ns: 10 * SECOND, window: 8 };
    sut.answer(now, *open, Answer::Written(opened));

    // The write is not rejected. It waits until a read completes.
    let Turn { asked: none, told, .. } = turn(&mut sut, now);
    assert_eq!((none.len(), told.len()), (0, 0));
    sut.answer(now, asked[0].0, Answer::Read { answer: 0, index: LogIndex(3) });
    let write = turn(&mut sut, now).asked;
    assert!(matches!(write[..], [(_, Request::Write(Write::InSession { .. }))]), "{write:?}");

    sut.close();
    let Turn { asked, ended, .. } = turn(&mut sut, now);
    let [(close, Request::Write(Write::Close { .. }))] = asked[..] else { panic!("{asked:?}") };
    assert_eq!(ended, [], "the group is to know first");
    sut.answer(now, close, Answer::Written(Response::Closed { was_live: true }));
    assert_eq!(turn(&mut sut, now).ended, [SessionEnd::Closed]);
}

#[test]
fn an_index_that_a_caller_made_up_breaks_no_server() {
    let mut town = Town::new(Options::default(), 1, || Plain(Sum(0)));
    town.open();
    town.call(0, 1);
    let how = |index| ReadRequest { min_index: LogIndex(index), ..ReadRequest::default() };
    // Use a minimum index just beyond the log, for which a server waits for a while, and one far
    // beyond it.
    for index in [1_000, 1 << 50] {
        let start = town.world.now;
        town.clients[0].read(7, how(index), (), start.plus(5 * SECOND));
        while town.world.now < start.plus(4 * SECOND) {
            let before = town.world.now;
            town.call(0, 1);
            assert!(town.world.now < before.plus(100 * MS), "{:?}", town.world.now);
            town.wait(50 * MS);
        }
        town.until_told(1);
        assert_eq!(town.told.pop(), Some((0, 7, Err(Failure::TimedOut))));
    }

    // A follower may be lagging, so it redirects the request to the leader.
    let leader = town.world.leader();
    let host = &mut town.world.hosts[(leader + 1) % 3];
    let tag = Tag { call: CallId(1), attempt: 1 };
    host.desk.ask(town.world.now, &mut host.replica, (0, tag), Request::Read(how(1 << 50), ()));
    let Some((_, Answer::NotLeader(Some((to, _))))) = host.desk.poll() else { panic!("it knows") };
    assert_eq!(to, NodeId(leader as u64 + 1));
}

#[test]
fn a_window_that_becomes_narrower_costs_no_reply() {
    let mut town = Town::new(Options::default(), 1, || Plain(Sum(0)));
    town.open();
    let mut limits = Limits::default();
    limits.window = 4;
    assert_eq!(town.world.write(&Write::SetLimits(limits)), Response::Set);
    for round in 1..=3 {
        (0..32).for_each(|caller| town.clients[0].write(caller, 1, None));
        town.until_told(32);
        assert!(town.told.drain(..).all(|(_, _, result)| result.is_ok()));
        assert_eq!(town.world.read(|| ()), 32 * round);
    }
}

#[test]
fn a_command_that_waits_for_the_window_ends_with_its_session() {
    let (mut sut, now) = (opened(), Instant(1));
    (1..=3).for_each(|caller| sut.write(caller, 1, None));
    let asked = turn(&mut sut, now).asked;
    let Request::Write(Write::InSession { serial: first, .. }) = asked[0].1 else { panic!() };
    let refusal = Refusal::WindowExceeded { highest: first };
    for (tag, _) in &asked[1..] {
        sut.answer(now, *tag, Answer::Written(Response::Refused(refusal)));
    }
    assert_eq!(turn(&mut sut, now).asked.len(), 0, "the first is under way");
    sut.answer(now, asked[0].0, Answer::Written(Response::Reply(1)));
    let again = turn(&mut sut, now).asked;
    let [(second, Request::Write(Write::InSession { serial, acknowledged, .. }))] = again[..]
    else {
        panic!("{again:?}")
    };
    assert_eq!((serial, acknowledged), (first + 1, first));
    let over = Refusal::SessionEnded;
    sut.answer(now, second, Answer::Written(Response::Refused(over)));
    let Turn { told, ended, .. } = turn(&mut sut, now);
    assert_eq!(told, [(2, Err(Failure::Unknown)), (3, Err(Failure::Unknown))]);
    assert_eq!(ended, [SessionEnd::Expired]);
}

/// Polling a client at a fixed time must terminate, however short its timeouts are.
#[test]
fn no_time_is_too_short_for_a_client() {
    let now = Instant(SECOND);
    for trouble in [Answer::Busy, Answer::Unknown, Answer::OutOfService, Answer::NotLeader(None)] {
        let peers = Peers::new((1..=3).map(NodeId), 0).unwrap();
        let mut sut = Client::open(peers, 0, (7, 2), (now, now.plus(SECOND)));
        let (_, open) = sent_to(&mut sut, now);
        let opened = Response::Opened { session: SessionId(5), ttl_ns: 2, window: 0 };
        sut.answer(now, open, Answer::Written(opened));
        sut.write(1, 1, None);
        let mut steps = 0;
        while let Some(action) = sut.poll(now) {
            if let SessionAction::Send { tag, .. } = action {
                sut.answer(now, tag, trouble.clone());
            }
            steps += 1;
            assert!(steps < 100, "{trouble:?}");
        }
        assert!(sut.deadline() > Some(now), "{trouble:?}");
    }
}
