//! Tests of how long a client considers its session valid when it gets no response from the group.

use std::fmt::Write as _;

use raft_core::{
    Instant, NodeId, Options,
    client::{Answer, Peers, Request, SessionAction, SessionClient, SessionEnd, Tag},
    rsm::{
        Machine, Plain, Response, SessionId, Write,
        machines::{LockCommand, LockReply, Locks},
    },
};

use crate::{rig::MS, rsm::replica::Sum, rsm::service::Service};

const TTL: u64 = 16_000 * MS;

/// Runs `script` against a client of one server, and returns the script with the actual results.
///
/// Each line has a time in milliseconds, a call and, after the arrow, the client's actions.
/// Requests are numbered, and `answer 2` responds to the second request.
fn run(script: &str) -> String {
    let peers = Peers::new([NodeId(1)], 100 * MS).unwrap();
    let time = (Instant(0), Instant(TTL));
    let mut client: SessionClient<Plain<Sum>, &str> =
        SessionClient::open(peers, 2_000 * MS, (7, TTL), time);

    let mut sent: Vec<(Tag, Response<u64>)> = Vec::new();
    let mut out = String::new();
    for line in script.lines() {
        let (call, _) = line.split_once(" ->").unwrap();
        let (time, command) = call.trim().split_once(' ').unwrap();
        let now = Instant(time.parse::<u64>().unwrap() * MS);
        match command.trim().split_once(' ') {
            Some(("answer", number)) => {
                let (tag, response) = sent[number.parse::<usize>().unwrap() - 1].clone();
                client.answer(now, tag, Answer::Written(response));
            }
            Some(("write", caller)) => client.write(caller, 5, None),
            _ => {} // Any other call only polls the client.
        }

        write!(out, "{call} ->").unwrap();
        while let Some(action) = client.poll(now) {
            match action {
                SessionAction::Send { tag, request: Request::Write(write), .. } => {
                    let (name, response) = match write {
                        Write::Open { ttl_ns, .. } => {
                            let session = SessionId(9);
                            ("open", Response::Opened { session, ttl_ns, window: 8 })
                        }
                        Write::KeepAlive { .. } => ("keep alive", Response::KeptAlive),
                        _ => ("write", Response::Reply(5)),
                    };
                    sent.push((tag, response));
                    write!(out, " {}: {name};", sent.len()).unwrap();
                }
                SessionAction::Done { caller, result } => {
                    let result = result.map(|_| "a reply");
                    write!(out, " {caller} is told {result:?};").unwrap();
                }
                SessionAction::Opened(_) => out.push_str(" opened;"),
                SessionAction::Ended(reason) => write!(out, " ended: {reason:?};").unwrap(),
                _ => out.push_str(" something else;"),
            }
        }
        out.push('\n');
    }
    out
}

fn check(script: &str) {
    let found = run(script);
    assert!(found == script, "it is now\n{found}");
}

/// The group received the keep-alive at 6,000 ms or later, so it keeps the session until at least
/// 22,000 ms. The client must give up before then.
#[test]
fn a_client_without_responses_ends_its_session_before_the_group_does() {
    check(
        "\
    0 poll     -> 1: open;
 1000 answer 1 -> opened;
 6000 poll     -> 2: keep alive;
 7000 answer 2 ->
 8000 write Ann -> 3: write;
20999 poll     ->
21000 poll     -> Ann is told Err(Unknown); ended: Expired;
21000 write Bob -> Bob is told Err(SessionOver);
",
    );
}

#[test]
fn a_paused_client_reports_the_expiry_at_its_next_call() {
    check(
        "\
    0 poll     -> 1: open;
 1000 answer 1 -> opened;
15000 write Ann -> Ann is told Err(SessionOver); ended: Expired;
",
    );

    // A response that is delivered late can still extend the session.
    check(
        "\
    0 poll     -> 1: open;
 1000 answer 1 -> opened;
 6000 poll     -> 2: keep alive;
20000 answer 2 -> 3: keep alive;
21000 poll     -> ended: Expired;
",
    );
}

/// The client cannot know which attempt of a retried request the group received, so it measures the
/// session's lifetime from the first attempt.
#[test]
fn a_response_to_a_retry_extends_the_session_from_the_first_attempt() {
    check(
        "\
    0 poll     -> 1: open;
 1000 answer 1 -> opened;
 6000 write Ann -> 2: write; 3: keep alive;
 8000 poll     ->
 9000 poll     -> 4: write; 5: keep alive;
11000 poll     ->
12000 poll     -> 6: write; 7: keep alive;
13000 answer 4 -> Ann is told Ok(\"a reply\");
20999 poll     ->
21000 poll     -> ended: Expired;
",
    );
}

/// The servers keep running while the lock holder is partitioned from all of them.
#[test]
fn a_lock_is_not_reassigned_before_its_holder_sees_the_session_expire() {
    let mut service = Service::new(Options::default(), 2, || Plain(Locks::default()));
    service.open();
    let acquire = || LockCommand::Acquire("door".into());
    assert!(matches!(service.call(0, acquire()), LockReply::Held { .. }));
    let second = service.clients[1].session();
    assert!(!matches!(service.call(1, acquire()), LockReply::Held { .. }));

    service.partitioned.insert(0);
    let given_away = |service: &Service<Plain<Locks>>| {
        service.world.hosts.iter().any(|host| {
            let lock = host.replica.machine().0.query("door".into());
            lock.map(|lock| lock.holder) == second
        })
    };
    while !given_away(&service) {
        assert!(service.clients[1].session().is_some(), "the other one lives");
        service.turn();
    }
    assert_eq!(service.ended, [(0, SessionEnd::Expired)]);
}

#[test]
fn a_session_expires_between_two_requests_of_a_batch() {
    let peers = Peers::new([NodeId(1)], 100 * MS).unwrap();
    let start = Instant(0);
    let mut client: SessionClient<Plain<Sum>, &str> =
        SessionClient::open(peers, 2_000 * MS, (7, TTL), (start, Instant(TTL)));
    let Some(SessionAction::Send { tag, .. }) = client.poll(start) else { panic!("no request") };
    let opened = Response::Opened { session: SessionId(9), ttl_ns: TTL, window: 8 };
    client.answer(start, tag, Answer::Written(opened));
    while client.poll(start).is_some() {}

    client.write("Ann", 5, None);
    client.write("Bob", 5, None);
    assert!(matches!(client.poll(start), Some(SessionAction::Send { .. })));

    // Sending the first write blocks until the session has expired.
    let late = client.certain_until().unwrap().plus(MS);
    let _action = client.poll(late);
    assert_eq!(client.session(), None);
}
