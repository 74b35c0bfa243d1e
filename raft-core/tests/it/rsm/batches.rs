//! Batches of commands in a session.

use std::{iter, ops::Range};

use raft_core::{
    Instant, NodeId,
    client::{Answer, Failure, Never, Peers, Request, SessionAction, SessionClient, Tag},
    rsm::{
        Plain, Response, SessionId, Write,
        machines::{Counter, CounterCommand},
    },
};

use crate::{
    rig::{MS, SECOND},
    rsm::servers::{AnswerOf, Cluster},
};

const START: Instant = Instant(0);

type Machine = Plain<Counter>;
/// A client whose callers are ranges of commands.
type Client = SessionClient<Machine, Range<i64>>;
type BatchResult = Result<AnswerOf<Machine>, Failure>;

#[derive(Default)]
struct Actions {
    /// The tag of each request, and the amounts that its commands add.
    sent: Vec<(Tag, Vec<i64>)>,
    done: Vec<(Range<i64>, BatchResult)>,
}

/// Polls `client`, and checks that each command has the serial that follows from its amount.
fn poll(client: &mut Client, now: Instant) -> Actions {
    let mut actions = Actions::default();
    for action in iter::from_fn(|| client.poll(now)) {
        let (tag, serial, commands) = match action {
            SessionAction::Send { tag, request: Request::Write(write), .. } => match write {
                Write::InSession { serial, command, .. } => (tag, serial, vec![command]),
                Write::Batch { serial, commands, .. } => (tag, serial, commands),
                _ => (tag, 0, Vec::new()),
            },
            SessionAction::Done { caller, result } => {
                actions.done.push((caller, result));
                continue;
            }
            _ => continue,
        };

        let amounts: Vec<i64> = ((serial % (1 << 40)) as i64..).take(commands.len()).collect();
        assert_eq!(commands, Vec::from_iter(amounts.iter().copied().map(CounterCommand::Add)));
        actions.sent.push((tag, amounts));
    }
    actions
}

/// Returns a client with a window of 8, which has been given a batch that adds 1 to `count`.
fn with_batch(count: i64) -> Client {
    let peers = Peers::new([NodeId(1)], 300 * MS).unwrap();
    let ttl_ns = 60 * SECOND;
    let mut client = Client::open(peers, SECOND, (1, ttl_ns), (START, START.plus(SECOND)));
    let opened = Response::Opened { session: SessionId(2), ttl_ns, window: 8 };
    let tag = poll(&mut client, START).sent[0].0;
    client.answer(START, tag, Answer::Written(opened));

    let split = |caller: &mut Range<i64>, count: usize| {
        let rest = caller.start + count as i64..caller.end;
        caller.end = rest.start;
        rest
    };
    let commands = (1..=count).map(CounterCommand::Add).collect();
    client.write_batch(1..count + 1, commands, Some(START.plus(SECOND / 2)), split);
    client
}

fn replies(count: usize, window: u64, is_rest_unknown: bool) -> AnswerOf<Machine> {
    Answer::Batch { responses: vec![Response::Reply(0); count], window, is_rest_unknown }
}

fn amounts(actions: &Actions) -> Vec<&[i64]> {
    actions.sent.iter().map(|(_, amounts)| &amounts[..]).collect()
}

#[test]
fn a_repeated_batch_replays_the_commands_that_have_run_and_runs_the_others() {
    let mut cluster = Cluster::<Machine>::new();
    let session = cluster.open(1, SECOND);
    let mut ask = |count| {
        let commands = vec![CounterCommand::Add(1); count];
        cluster.ask(Request::Write(Write::Batch { session, serial: 1, acknowledged: 0, commands }))
    };
    let answer = |responses| Answer::Batch { responses, window: 64, is_rest_unknown: false };

    assert_eq!(ask(2), answer(vec![Response::Reply(1), Response::Reply(2)]));
    assert_eq!(
        ask(3),
        answer(vec![Response::Replayed(1), Response::Replayed(2), Response::Reply(3)])
    );
    assert_eq!(ask(0), Answer::Never(Never::Unwritable));
}

#[test]
fn the_commands_without_a_response_are_sent_again_and_only_an_unknown_outcome_is_remembered() {
    for (is_rest_unknown, failure) in
        [(false, Failure::Never(Never::OutOfSpace)), (true, Failure::Unknown)]
    {
        let mut client = with_batch(3);
        let first = poll(&mut client, START);
        client.answer(START, first.sent[0].0, replies(2, 8, is_rest_unknown));

        let second = poll(&mut client, START);
        assert_eq!(second.done, [(1..3, Ok(replies(2, 8, false)))]);
        assert_eq!(amounts(&second), [[3]]);

        client.answer(START, second.sent[0].0, Answer::Never(Never::OutOfSpace));
        assert_eq!(poll(&mut client, START).done, [(3..4, Err(failure))]);
    }
}

#[test]
fn each_command_of_a_rejected_batch_is_sent_alone() {
    let mut client = with_batch(3);
    let tag = poll(&mut client, START).sent[0].0;
    client.answer(START, tag, Answer::Never(Never::Forbidden));

    let actions = poll(&mut client, START);
    assert_eq!(amounts(&actions), [[1], [2], [3]]);
    assert_eq!(actions.done, []);
}

#[test]
fn a_batch_is_cut_for_its_transport() {
    let mut client = with_batch(5);
    let tag = poll(&mut client, START).sent[0].0;
    client.batch_too_large(tag, 2);
    assert_eq!(amounts(&poll(&mut client, START)), [&[1, 2][..], &[3, 4], &[5]]);
}

#[test]
fn a_batch_is_cut_for_the_window_that_the_leader_has_stated_last() {
    let mut client = with_batch(18);
    let first = poll(&mut client, START);
    assert_eq!(amounts(&first), [[1, 2, 3, 4, 5, 6, 7, 8]]);

    client.answer(START, first.sent[0].0, replies(8, 3, false));
    assert_eq!(amounts(&poll(&mut client, START)), [[9, 10, 11]]);

    let timed_out = poll(&mut client, START.plus(SECOND / 2)).done;
    assert_eq!(timed_out, [(9..12, Err(Failure::Unknown)), (12..19, Err(Failure::TimedOut))]);
}
