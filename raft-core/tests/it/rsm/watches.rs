//! Tests that watches fire exactly once and in order, despite failures.

use raft_core::{
    LogIndex, NodeId, Options, ReadLevel, ReadRequest, TransferRequest,
    client::{Answer, CallId, Request, SessionEnd, Tag},
    rsm::{
        Cause, Ended, Event, Fired, NotArmed, Response, WatchId, Write,
        machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
    },
};

use crate::{rig::MS, rsm::clients::Town, rsm::world::World};

const SECOND: u64 = 1_000 * MS;

fn town(clients: usize) -> Town<Kv> {
    let mut town = Town::new(Options::default(), clients, Kv::default);
    town.open();
    town
}

fn put(key: &'static str) -> KvCommand {
    KvCommand::put(key, "v")
}

fn changed(fired: &Fired) -> Option<(&[u8], Cause)> {
    match fired {
        Fired::Changed { key: Some((key, cause)), .. } => Some((key, *cause)),
        _ => None,
    }
}

#[test]
fn a_watch_fires_once_at_the_first_change_of_what_it_asked_for() {
    let mut town = town(2);
    let (one, answer) = town.watch(0, KvQuery::get("a"));
    assert_eq!(answer, KvAnswer::Item(None));
    let range = KvQuery::Range { from: "b".into(), to: Some("d".into()), limit: 9 };
    let (two, _) = town.watch(0, range);
    let (all, _) = town.watch(1, KvQuery::Count);
    // Neither a failed change nor a key outside the watched range fires a watch.
    let missed = KvCommand::cas(Expect::Present, Change::put("a", "x"));
    assert!(matches!(town.call(1, missed), KvReply::Mismatch { current: None }));
    town.call(1, KvCommand::delete("a"));
    assert_eq!(town.fired, []);
    town.call(1, put("d"));
    assert_eq!(town.fired.len(), 1);
    assert_eq!(changed(&town.fired[0].2), Some((&b"d"[..], Cause::Written)));
    assert_eq!((town.fired[0].0, town.fired[0].1), (1, all));
    town.call(1, put("a"));
    town.call(1, put("a"));
    town.call(1, put("c"));
    town.call(1, KvCommand::delete("c"));
    let fired: Vec<_> =
        town.fired[1..].iter().map(|(_, watch, fired)| (*watch, changed(fired))).collect();
    let written = |key| Some((key, Cause::Written));
    assert_eq!(fired, [(one, written(&b"a"[..])), (two, written(&b"c"[..]))]);
    // A cancelled watch does not fire.
    let (three, _) = town.watch(0, KvQuery::get("a"));
    town.clients[0].unwatch(town.world.now, three);
    town.wait(SECOND);
    town.call(1, KvCommand::delete("a"));
    town.wait(SECOND);
    assert_eq!(town.fired.len(), 3);
}

#[test]
fn the_event_of_a_write_comes_before_its_response() {
    let mut world = World::new(1, Options::default(), Kv::default);
    let open = Write::Open { nonce: 1, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let replica = &mut world.hosts[0].replica;
    let watch = |number| WatchId { session, number };
    for number in [2, 1] {
        replica.watch(world.now, watch(number), KvQuery::get("a")).unwrap();
    }
    replica.propose(world.now, put("a")).unwrap();
    let mut story = Vec::new();
    let mut acks = Vec::new();
    loop {
        match replica.poll() {
            Some(Event::Output(raft_core::Output::Persist(write))) => acks.push(write.ack),
            Some(Event::Output(_)) => {}
            Some(event) => story.push(format!("{event:?}")),
            None if acks.is_empty() => break,
            None => {
                for ack in acks.drain(..) {
                    replica.step(world.now, raft_core::Input::Persisted(ack)).unwrap();
                }
            }
        }
    }
    let order: Vec<&str> = story.iter().map(|event| event.split('(').next().unwrap()).collect();
    assert_eq!(order, ["Answered", "Answered", "Fired", "Fired", "Written"], "{story:?}");
    assert!(story[2].contains("number: 1") && story[3].contains("number: 2"), "{story:?}");
}

#[test]
fn only_a_leader_arms_for_a_live_session_and_a_strong_read() {
    let mut world = World::new(3, Options::default(), Kv::default);
    let open = Write::Open { nonce: 1, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let leader = world.leader();
    let mut why = |at: usize, watch| {
        let ticket = world.hosts[at].replica.watch(world.now, watch, KvQuery::Count).unwrap();
        world.drain(at);
        while !world.answered.contains_key(&(at, ticket)) {
            if let Some(why) = world.not_armed.get(&(at, ticket)) {
                return Some(*why);
            }
            world.turn();
        }
        None
    };
    let watch = WatchId { session, number: 1 };
    assert_eq!(why(leader, watch), None);
    assert_eq!(why(leader, watch), Some(NotArmed::Exists));
    let nobody = WatchId { session: raft_core::rsm::SessionId(99), number: 1 };
    assert_eq!(why(leader, nobody), Some(NotArmed::NeedsSession));
    assert_eq!(why((leader + 1) % 3, watch), Some(NotArmed::NotLeading));
    // A local read cannot request a watch.
    let how = ReadRequest { level: ReadLevel::Local, ..ReadRequest::default() };
    assert!(world.hosts[leader].replica.read_with(world.now, how, KvQuery::Count).is_ok());
}

/// The network may deliver a duplicate of a watch request long after the response. No change may be
/// missed as a result.
#[test]
fn a_question_that_comes_again_leaves_no_gap() {
    let mut town = town(1);
    let session = town.clients[0].session().expect("it is open");
    let leader = town.world.leader();
    let watch = WatchId { session, number: 99 };
    let ask = |town: &mut Town<Kv>, attempt| {
        let (now, host) = (town.world.now_at(leader), &mut town.world.hosts[leader]);
        let (tag, query) = (Tag { call: CallId(99), attempt }, KvQuery::get("a"));
        host.desk.ask(now, &mut host.replica, (0, tag), Request::Watch(watch, query));
        town.world.drain(leader);
    };
    ask(&mut town, 1);
    town.world.wait(SECOND);
    let answer = town.world.hosts[leader].desk.poll().map(|(_, answer)| answer);
    assert!(matches!(answer, Some(Answer::Read { .. })), "{answer:?}");
    // The key changes before the leader responds to the duplicate request.
    let now = town.world.now_at(leader);
    town.world.hosts[leader].replica.propose(now, put("a")).unwrap();
    town.world.drain(leader);
    ask(&mut town, 2);
    town.world.wait(SECOND);
    let told = core::iter::from_fn(|| town.world.hosts[leader].desk.poll());
    let fired = told.filter(|(_, answer)| matches!(answer, Answer::Fired(Fired::Changed { .. })));
    assert_eq!(fired.count(), 1);
}

#[test]
fn a_key_that_goes_with_its_owner_fires_and_so_does_the_end_of_the_own_session() {
    let mut town = town(2);
    town.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let (own, _) = town.watch(0, KvQuery::get("other"));
    let (theirs, _) = town.watch(1, KvQuery::get("here"));
    town.clients[0].close();
    town.wait(2 * SECOND);
    assert_eq!(town.ended, [(0, SessionEnd::Closed)]);
    let of = |client| town.fired.iter().filter(move |(at, ..)| *at == client).collect::<Vec<_>>();
    assert_eq!(of(0), [&(0, own, Fired::SessionEnded(Ended::Closed))]);
    assert_eq!(of(1).len(), 1);
    assert_eq!(
        (of(1)[0].1, changed(&of(1)[0].2)),
        (theirs, Some((&b"here"[..], Cause::OwnerEnded)))
    );
}

#[test]
fn a_leader_that_hands_over_or_fails_ends_its_watches() {
    let mut town = town(1);
    let (first, _) = town.watch(0, KvQuery::get("a"));
    let leader = town.world.leader();
    let to = Some(NodeId((leader as u64 + 1) % 3 + 1));
    let request = TransferRequest { to, ..TransferRequest::default() };
    let now = town.world.now;
    town.world.hosts[leader].replica.transfer(now, request).unwrap();
    town.world.drain(leader);
    town.wait(SECOND);
    assert_eq!(town.fired, [(0, first, Fired::LeaderChanged)]);

    let (second, _) = town.watch(0, KvQuery::get("a"));
    let leader = town.world.leader();
    town.restart(leader);
    town.wait(5 * SECOND);
    assert_eq!(town.fired[1..], [(0, second, Fired::LeaderChanged)]);
    town.call(0, put("a"));
    town.wait(SECOND);
    assert_eq!(town.fired.len(), 2, "the old ones are silent");
}

/// With message loss, restarts and leader changes, no watch fires twice, and every watch has fired
/// by the end of its session.
#[test]
fn every_watch_fires_exactly_once_by_the_end_of_its_session() {
    let mut town = town(3);
    (town.loss, town.world.loss) = (8, 3);
    let mut watches = Vec::new();
    for round in 0..150_u64 {
        let client = (round % 3) as usize;
        let (watch, _) = town.watch(client, KvQuery::get(["a", "b", "c", "d"][round as usize % 4]));
        watches.push((client, watch));
        if round % 2 == 0 {
            town.call((client + 1) % 3, put(["a", "b", "c"][round as usize % 3]));
        }
        if round % 11 == 5 {
            let at = town.world.random.below(3) as usize;
            town.restart(at);
        }
    }
    (town.loss, town.world.loss) = (0, 0);
    town.clients.iter_mut().for_each(raft_core::client::SessionClient::close);
    town.wait(30 * SECOND);
    let mut fired: Vec<_> = town.fired.iter().map(|(client, watch, _)| (*client, *watch)).collect();
    fired.sort_unstable();
    watches.sort_unstable();
    assert_eq!(fired, watches);
    let because = |reason: fn(&Fired) -> bool| town.fired.iter().filter(|it| reason(&it.2)).count();
    let changed = because(|fired| matches!(fired, Fired::Changed { .. }));
    let moved = because(|fired| matches!(fired, Fired::LeaderChanged));
    let ended = because(|fired| matches!(fired, Fired::SessionEnded(_)));
    assert!(changed > 30 && moved > 5 && ended > 0, "{changed} {moved} {ended}");
    assert!(town.world.hosts[0].replica.applied() > LogIndex(100));
}

/// The watch event is lost although no connection breaks.
#[test]
fn a_watch_whose_event_is_lost_fires_all_the_same() {
    let mut town = town(2);
    let (lost, _) = town.watch(0, KvQuery::get("a"));
    let (kept, _) = town.watch(0, KvQuery::get("b"));
    town.asleep.insert(0);
    town.call(1, put("a"));
    town.wait(100 * MS);
    town.asleep.remove(&0);
    assert_eq!(town.fired, []);
    town.wait(60 * SECOND);
    assert_eq!(town.fired, [(0, lost, Fired::LeaderChanged)]);
    town.call(1, put("b"));
    town.wait(100 * MS);
    assert_eq!(town.fired.len(), 2);
    assert_eq!(
        (town.fired[1].1, changed(&town.fired[1].2)),
        (kept, Some((&b"b"[..], Cause::Written)))
    );
}

/// A duplicate request re-arms the watch after it has fired. The client must not mistake the new
/// watch for the one that it originally armed.
#[test]
fn a_watch_that_was_armed_anew_is_not_taken_for_the_one_before() {
    let mut town = town(1);
    let session = town.clients[0].session().expect("it is open");
    let leader = town.world.leader();
    let watch = WatchId { session, number: 99 };
    let mut ask = |request| {
        let (now, host) = (town.world.now_at(leader), &mut town.world.hosts[leader]);
        let tag = Tag { call: CallId(99), attempt: 1 };
        host.desk.ask(now, &mut host.replica, (0, tag), request);
        town.world.drain(leader);
        town.world.wait(100 * MS);
        let told = core::iter::from_fn(|| town.world.hosts[leader].desk.poll());
        told.map(|(_, answer)| answer).collect::<Vec<_>>()
    };
    let question = || Request::Watch(watch, KvQuery::get("a"));
    let answered_at = |told: Vec<Answer<KvReply, KvAnswer>>| match told[..] {
        [Answer::Read { index, .. }] => index,
        _ => panic!("it is answered"),
    };
    let first = answered_at(ask(question()));
    assert_eq!(ask(Request::CheckWatches(vec![(watch, first)])), [Answer::WatchesOver(vec![])]);
    assert_eq!(ask(Request::Write(Write::Run(put("a")))).len(), 2, "the event and the reply");
    let second = answered_at(ask(question()));
    ask(question());
    let both = vec![(watch, first), (watch, second)];
    assert_eq!(ask(Request::CheckWatches(both)), [Answer::WatchesOver(vec![watch])]);
}

#[test]
fn a_caller_that_is_gone_loses_its_watches() {
    let mut town = town(2);
    let until = town.world.now.plus(20 * SECOND);
    let [gone, there] =
        [1, 2].map(|caller| town.clients[0].watch(caller, KvQuery::get("a"), until));
    town.until_told(2);
    town.clients[0].forget(&1);
    town.wait(SECOND);
    let session = town.clients[0].session().expect("it is open");
    let leader = town.world.leader();
    let replica = &mut town.world.hosts[leader].replica;
    assert!(!replica.cancel_watch(WatchId { session, number: gone }), "the leader knows");
    town.call(1, put("a"));
    town.wait(SECOND);
    assert!(matches!(town.fired[..], [(0, watch, Fired::Changed { .. })] if watch == there));
}
