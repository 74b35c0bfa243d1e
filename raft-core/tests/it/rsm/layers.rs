//! Minimal reproductions of bugs that other replicated state machine libraries have had.

use raft_core::{
    Instant, LogIndex, NodeId, Options, ReadLevel, ReadRequest, Term,
    client::{Answer, SessionAction},
    rsm::{
        Cause, Fired, Plain, Response, SessionId, Write,
        machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
    },
};

use crate::{
    rig::SECOND,
    rsm::replica::Sum,
    rsm::scripted_client::{fired, opened, sent_to},
    rsm::service::Service,
    rsm::world::World,
};

/// A single-node group has no peers, so no feature may wait for a peer's reply.
#[test]
fn keys_sessions_and_watches_work_in_a_group_of_one() {
    let mut service = Service::with_servers(1, Options::default(), 2, Kv::default);
    service.open();
    service.call(0, KvCommand::put("a", "1"));
    let change = KvCommand::cas(Expect::Version(1), Change::put("a", "2"));
    assert!(matches!(service.call(0, change), KvReply::Done(_)));

    service.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let (watch, answer) = service.watch(1, KvQuery::get("here"));
    assert!(matches!(answer, KvAnswer::Item(Some(_))));

    service.clients[0].close();
    service.wait(SECOND);
    let firing = service.fired.iter().find(|firing| firing.client == 1).unwrap();
    assert_eq!(firing.watch, watch);
    let Fired::Changed { key: Some((_, cause)), .. } = &firing.event else { panic!("{firing:?}") };
    assert_eq!(*cause, Cause::OwnerEnded);

    service.restart(0);
    assert!(matches!(service.call(1, KvCommand::delete("a")), KvReply::Done(_)));
}

#[test]
fn queries_change_no_state_at_any_replica() {
    let mut world = World::new(3, Options::default(), Kv::default);
    for key in ["a", "b", "c"] {
        world.write(&Write::Run(KvCommand::put(key, "v")));
    }
    let before = world.assert_equal();

    for round in 0..60 {
        for at in 0..3 {
            let level = [ReadLevel::Local, ReadLevel::Linearizable][round % 2];
            let request = ReadRequest { level, ..ReadRequest::default() };
            let query = [KvQuery::Count, KvQuery::get("a")][round / 2 % 2].clone();
            let _refused = world.hosts[at].replica.read_with(world.now, request, query);
            world.drain(at);
        }
        world.turn();
    }

    assert!(world.answered.len() > 100, "{}", world.answered.len());
    assert!(world.assert_equal() == before);
}

/// Two sessions may use the same serial, so cached replies must be keyed by session as well as by
/// serial.
#[test]
fn equal_serials_of_two_sessions_do_not_collide() {
    let mut world = World::new(1, Options::default(), || Plain(Sum(0)));
    let open = |world: &mut World<Plain<Sum>>, nonce| {
        let response = world.write(&Write::Open { nonce, ttl_ns: 10 * SECOND });
        let Response::Opened { session, .. } = response else { panic!("{response:?}") };
        session
    };
    let first = open(&mut world, 1);
    let second = open(&mut world, 2);
    let add = |session: SessionId, command| Write::InSession {
        session,
        serial: 1,
        acknowledged: 0,
        command,
    };

    assert_eq!(world.write(&add(first, 5)), Response::Reply(5));
    assert_eq!(world.write(&add(second, 7)), Response::Reply(12));
    assert_eq!(world.write(&add(first, 5)), Response::Replayed(5));
    assert_eq!(world.write(&add(second, 7)), Response::Replayed(12));
}

/// A client whose response to opening a session was lost retries and gets the same session.
#[test]
fn a_retried_open_returns_the_same_session() {
    let mut service = Service::new(Options::default(), 0, || Plain(Sum(0)));
    let open = Write::Open { nonce: 77, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = service.world.write(&open) else { panic!("it opens") };

    service.join();
    service.open();
    assert_eq!(service.clients[0].session(), Some(session));
    assert_eq!(service.call(0, 3), 3);
}

#[test]
fn a_client_that_pauses_for_less_than_its_ttl_keeps_its_session_and_keys() {
    let mut service = Service::new(Options::default(), 2, Kv::default);
    service.open();
    service.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let session = service.clients[0].session();

    service.paused.insert(0);
    // The session lasts ten seconds, of which up to a third may have passed since the last
    // keep-alive.
    service.wait(6 * SECOND);
    let answer = service.world.read(|| KvQuery::get("here"));
    assert!(matches!(answer, KvAnswer::Item(Some(_))));

    service.paused.clear();
    service.call(0, KvCommand::put("a", "1"));
    assert_eq!(service.clients[0].session(), session);
    assert_eq!(service.ended, []);
}

/// An event that ends a watch at its client.
#[derive(Debug)]
enum WatchEnd {
    LeaderChanged,
    StateChanged,
    Disconnected,
    Redirected,
}

/// A watch fires exactly once, in whichever order the client learns that its server is gone and
/// receives that server's own events.
#[test]
fn a_watch_fires_once_for_every_order_of_the_events_that_end_it() {
    for permutation in 0..24_usize {
        let mut events = vec![
            WatchEnd::LeaderChanged,
            WatchEnd::StateChanged,
            WatchEnd::Disconnected,
            WatchEnd::Redirected,
        ];
        let order: Vec<WatchEnd> = [permutation / 6, permutation / 2 % 3, permutation % 2, 0]
            .into_iter()
            .map(|at| events.remove(at))
            .collect();

        let mut client = opened();
        let now = Instant(1);
        let watch = client.watch(1, (), Instant(30 * SECOND));
        let (holder, watch_tag) = sent_to(&mut client, now);
        client.answer(now, watch_tag, Answer::Read { answer: 0, index: LogIndex(3) });
        let mut firings = fired(&mut client, now);
        client.write(2, 5, None);
        let (_, write) = sent_to(&mut client, now);

        for event in &order {
            match event {
                WatchEnd::LeaderChanged => {
                    client.answer(now, watch_tag, Answer::Fired(Fired::LeaderChanged))
                }
                WatchEnd::StateChanged => {
                    let change = Fired::Changed { index: LogIndex(9), key: None };
                    client.answer(now, watch_tag, Answer::Fired(change));
                }
                WatchEnd::Disconnected => client.disconnected(NodeId(holder)),
                WatchEnd::Redirected => {
                    let leader = NodeId(holder % 3 + 1);
                    client.answer(now, write, Answer::NotLeader(Some((leader, Term(9)))));
                    let (to, write) = loop {
                        match client.poll(now).expect("the write is retried") {
                            SessionAction::Send { to, tag, .. } => break (to, tag),
                            SessionAction::Fired { watch, fired } => firings.push((watch, fired)),
                            _ => {}
                        }
                    };
                    assert_eq!(to, leader);
                    client.answer(now, write, Answer::Written(Response::Reply(5)));
                }
            }
        }

        firings.extend(fired(&mut client, now));
        assert_eq!(firings.len(), 1, "{order:?}: {firings:?}");
        assert_eq!(firings[0].0, watch);
    }
}

/// A node that joins a single-node group counts towards the quorum only after it has caught up.
#[test]
fn a_node_that_vanishes_while_it_joins_does_not_stop_a_group_of_one() {
    let mut tried = 0;
    for turns_alive in 0..1_000 {
        let mut world = World::new(1, Options::default(), || Plain(Sum(0)));
        world.write(&Write::Run(1));
        world.ask_to_join(2);
        world.start_another();

        (0..turns_alive).for_each(|_| world.turn());
        world.hosts[1].up = false;
        // Deliver the messages that the node sent before it stopped.
        (0..3).for_each(|_| world.turn());
        if world.voters() == 2 {
            break;
        }

        assert_eq!(
            world.write(&Write::Run(1)),
            Response::Reply(2),
            "gone after {turns_alive} turns"
        );
        tried += 1;

        world.hosts[1].up = true;
        for _ in 0..100 {
            world.ask_to_join(2);
            world.wait(SECOND / 2);
            if world.voters() == 2 {
                break;
            }
        }
        assert_eq!(world.voters(), 2, "gone after {turns_alive} turns");
        assert_eq!(world.write(&Write::Run(1)), Response::Reply(3));
        world.assert_equal();
    }
    assert!((3..1_000).contains(&tried), "{tried}");
}
