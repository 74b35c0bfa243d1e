//! Minimal reproductions of bugs that other replicated state machine libraries have had.

use raft_core::{
    Instant, LogIndex, NodeId, Options, ReadLevel, ReadRequest, Term,
    client::{Answer, CreateStep, Created, Found, GroupCreator},
    rsm::{
        Cause, Fired, Plain, Response, SessionId, Write,
        machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
    },
};

use crate::{
    rig::MS,
    rsm::clients::{Town, fired, opened, sent_to},
    rsm::replica::Sum,
    rsm::world::World,
};

const SECOND: u64 = 1_000 * MS;

/// A single-node group has no peers, so no feature may wait for a peer's reply.
#[test]
fn keys_sessions_and_watches_work_in_a_group_of_one() {
    let mut town = Town::of(1, Options::default(), 2, Kv::default);
    town.open();
    town.call(0, KvCommand::put("a", "1"));
    let change = KvCommand::cas(Expect::Version(1), Change::put("a", "2"));
    assert!(matches!(town.call(0, change), KvReply::Done(_)));
    town.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let (watch, answer) = town.watch(1, KvQuery::get("here"));
    assert!(matches!(answer, KvAnswer::Item(Some(_))));
    town.clients[0].close();
    town.wait(SECOND);
    let told = town.fired.iter().find(|(client, ..)| *client == 1);
    let Some((_, number, Fired::Changed { key: Some((_, cause)), .. })) = told else {
        panic!("{:?}", town.fired)
    };
    assert_eq!((*number, *cause), (watch, Cause::OwnerEnded));
    town.restart(0);
    assert!(matches!(town.call(1, KvCommand::delete("a")), KvReply::Done(_)));
}

#[test]
fn questions_change_no_state_at_any_replica() {
    let mut world = World::new(3, Options::default(), Kv::default);
    for key in ["a", "b", "c"] {
        world.write(&Write::Run(KvCommand::put(key, "v")));
    }
    let before = world.assert_equal();
    for round in 0..60 {
        for at in 0..3 {
            let level = [ReadLevel::Local, ReadLevel::Linearizable][round % 2];
            let how = ReadRequest { level, ..ReadRequest::default() };
            let query = [KvQuery::Count, KvQuery::get("a")][round / 2 % 2].clone();
            let _refused = world.hosts[at].replica.read_with(world.now, how, query);
            world.drain(at);
        }
        world.turn();
    }
    assert!(world.answered.len() > 100, "{}", world.answered.len());
    assert!(world.assert_equal() == before);
}

/// Every client numbers its requests from 1, so cached replies must be keyed by session as well as
/// by number.
#[test]
fn equal_numbers_of_two_sessions_never_meet() {
    let mut world = World::new(1, Options::default(), || Plain(Sum(0)));
    let open = |world: &mut World<Plain<Sum>>, nonce| match world
        .write(&Write::Open { nonce, ttl_ns: 10 * SECOND })
    {
        Response::Opened { session, .. } => session,
        other => panic!("{other:?}"),
    };
    let (one, two) = (open(&mut world, 1), open(&mut world, 2));
    let add = |session: SessionId, command| Write::InSession {
        session,
        serial: 1,
        acknowledged: 0,
        command,
    };
    assert_eq!(world.write(&add(one, 5)), Response::Reply(5));
    assert_eq!(world.write(&add(two, 7)), Response::Reply(12));
    assert_eq!(world.write(&add(one, 5)), Response::Replayed(5));
    assert_eq!(world.write(&add(two, 7)), Response::Replayed(12));
}

/// A client whose response to opening a session was lost retries and gets the same session.
#[test]
fn a_client_whose_session_was_opened_unheard_gets_that_one() {
    let mut town = Town::new(Options::default(), 0, || Plain(Sum(0)));
    let open = Write::Open { nonce: 77, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = town.world.write(&open) else { panic!("it opens") };
    town.join();
    town.open();
    assert_eq!(town.clients[0].session(), Some(session));
    assert_eq!(town.call(0, 3), 3);
}

#[test]
fn a_client_that_is_cut_off_for_less_than_its_time_keeps_its_session_and_keys() {
    let mut town = Town::new(Options::default(), 2, Kv::default);
    town.open();
    town.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let session = town.clients[0].session();
    town.asleep.insert(0);
    // The session lasts ten seconds, of which up to a third may have passed since the last
    // keep-alive.
    town.wait(6 * SECOND);
    let there = town.world.read(|| KvQuery::get("here"));
    assert!(matches!(there, KvAnswer::Item(Some(_))));
    town.asleep.clear();
    town.call(0, KvCommand::put("a", "1"));
    assert_eq!(town.clients[0].session(), session);
    assert_eq!(town.ended, []);
}

/// A watch fires exactly once, in whichever order the client learns that its server is gone and
/// receives that server's own events.
#[test]
fn a_watch_fires_once_in_whatever_order_its_end_is_heard() {
    for order in 0..24_usize {
        let mut events = vec![0, 1, 2, 3];
        let order: Vec<usize> = [order / 6, order / 2 % 3, order % 2, 0]
            .into_iter()
            .map(|at| events.remove(at))
            .collect();
        let (mut sut, now) = (opened(), Instant(1));
        let watch = sut.watch(1, (), Instant(30 * SECOND));
        let (keeper, asked) = sent_to(&mut sut, now);
        sut.answer(now, asked, Answer::Read { answer: 0, index: LogIndex(3) });
        let mut told = fired(&mut sut, now);
        sut.write(2, 5, None);
        let (_, write) = sent_to(&mut sut, now);
        for event in &order {
            match event {
                0 => sut.answer(now, asked, Answer::Fired(Fired::LeaderChanged)),
                1 => {
                    let change = Fired::Changed { index: LogIndex(9), key: None };
                    sut.answer(now, asked, Answer::Fired(change));
                }
                2 => sut.disconnected(NodeId(keeper)),
                _ => {
                    let leader = NodeId(keeper % 3 + 1);
                    sut.answer(now, write, Answer::NotLeader(Some((leader, Term(9)))));
                    let (to, write) = loop {
                        match sut.poll(now).expect("it asks the next one") {
                            raft_core::client::SessionAction::Send { to, tag, .. } => {
                                break (to, tag);
                            }
                            raft_core::client::SessionAction::Fired { watch, fired } => {
                                told.push((watch, fired));
                            }
                            _ => {}
                        }
                    };
                    assert_eq!(to, leader);
                    sut.answer(now, write, Answer::Written(Response::Reply(5)));
                }
            }
        }
        told.extend(fired(&mut sut, now));
        assert_eq!(told.len(), 1, "{order:?}: {told:?}");
        assert_eq!(told[0].0, watch);
    }
}

/// A node that joins a single-node group counts towards the quorum only after it has caught up.
#[test]
fn a_node_that_vanishes_while_it_joins_does_not_stop_a_group_of_one() {
    let mut tried = 0;
    for alive in 0..1_000 {
        let mut world = World::new(1, Options::default(), || Plain(Sum(0)));
        world.write(&Write::Run(1));
        world.ask_to_join(2);
        world.start_another();
        (0..alive).for_each(|_| world.turn());
        world.hosts[1].up = false;
        // Deliver the messages that the node sent before it stopped.
        (0..3).for_each(|_| world.turn());
        if world.voters() == 2 {
            break;
        }
        assert_eq!(world.write(&Write::Run(1)), Response::Reply(2), "gone after {alive} turns");
        tried += 1;
        world.hosts[1].up = true;
        for _ in 0..100 {
            world.ask_to_join(2);
            world.wait(SECOND / 2);
            if world.voters() == 2 {
                break;
            }
        }
        assert_eq!(world.voters(), 2, "gone after {alive} turns");
        assert_eq!(world.write(&Write::Run(1)), Response::Reply(3));
        world.assert_equal();
    }
    assert!((3..1_000).contains(&tried), "{tried}");
}

#[test]
fn whatever_cannot_be_taken_back_is_named() {
    let mut sut = GroupCreator::new((1..=3).map(NodeId), 7);
    let mut removed = Vec::new();
    while let Some((node, step)) = sut.poll() {
        match step {
            CreateStep::Look => sut.found(Ok(Found::Nothing)),
            CreateStep::Start if node == NodeId(3) => sut.done(Err("no disk")),
            CreateStep::Remove => {
                removed.push(node);
                sut.done(if node == NodeId(2) { Err("silent") } else { Ok(()) });
            }
            _ => sut.done(Ok(())),
        }
    }
    assert_eq!(removed.len(), 3);
    let (node, left) = (NodeId(3), vec![NodeId(2)]);
    assert_eq!(sut.created(), Some(&Created::NotStarted { node, error: "no disk", left }));
    let nobody = GroupCreator::<()>::new([], 7);
    assert_eq!(nobody.created(), Some(&Created::NotBegun(Vec::new())));
}
