//! Tests that watches fire exactly once and in order, despite failures.

use raft_core::{
    LogIndex, NodeId, Options, ReadLevel, ReadRequest, TransferRequest,
    client::{Answer, CallId, Request, SessionEnd, Tag},
    rsm::{
        Cause, Ended, Event, Fired, NotArmed, Response, WatchId, Write,
        machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
    },
};

use crate::{
    rig::{MS, SECOND},
    rsm::service::{Firing, Service},
    rsm::world::World,
};

fn service(clients: usize) -> Service<Kv> {
    let mut service = Service::new(Options::default(), clients, Kv::default);
    service.open();
    service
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
fn a_watch_fires_once_at_the_first_change_that_affects_its_query() {
    let mut service = service(2);
    let (on_key, answer) = service.watch(0, KvQuery::get("a"));
    assert_eq!(answer, KvAnswer::Item(None));
    let range = KvQuery::Range { from: "b".into(), to: Some("d".into()), limit: 9 };
    let (on_range, _) = service.watch(0, range);
    let (on_count, _) = service.watch(1, KvQuery::Count);

    // Neither a failed change nor the deletion of a missing key fires a watch.
    let missed = KvCommand::cas(Expect::Present, Change::put("a", "x"));
    assert!(matches!(service.call(1, missed), KvReply::Mismatch { current: None }));
    service.call(1, KvCommand::delete("a"));
    assert_eq!(service.fired, []);

    service.call(1, put("d"));
    assert_eq!(service.fired.len(), 1);
    let firing = &service.fired[0];
    assert_eq!(firing.client, 1);
    assert_eq!(firing.watch, on_count);
    assert_eq!(changed(&firing.event), Some((&b"d"[..], Cause::Written)));

    service.call(1, put("a"));
    service.call(1, put("a"));
    service.call(1, put("c"));
    service.call(1, KvCommand::delete("c"));
    let fired: Vec<_> =
        service.fired[1..].iter().map(|firing| (firing.watch, changed(&firing.event))).collect();
    let written = |key| Some((key, Cause::Written));
    assert_eq!(fired, [(on_key, written(&b"a"[..])), (on_range, written(&b"c"[..]))]);

    // A cancelled watch does not fire.
    let (cancelled, _) = service.watch(0, KvQuery::get("a"));
    service.clients[0].unwatch(service.world.now, cancelled);
    service.wait(SECOND);
    service.call(1, KvCommand::delete("a"));
    service.wait(SECOND);
    assert_eq!(service.fired.len(), 3);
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

    let mut events = Vec::new();
    let mut acks = Vec::new();
    loop {
        match replica.poll() {
            Some(Event::Output(raft_core::Output::Persist(write))) => acks.push(write.ack),
            Some(Event::Output(_)) => {}
            Some(event) => events.push(format!("{event:?}")),
            None if acks.is_empty() => break,
            None => {
                for ack in acks.drain(..) {
                    replica.step(world.now, raft_core::Input::Persisted(ack)).unwrap();
                }
            }
        }
    }

    let order: Vec<&str> = events.iter().map(|event| event.split('(').next().unwrap()).collect();
    assert_eq!(order, ["Answered", "Answered", "Fired", "Fired", "Written"], "{events:?}");
    assert!(events[2].contains("number: 1") && events[3].contains("number: 2"), "{events:?}");
}

#[test]
fn a_watch_that_is_cancelled_during_its_read_is_never_armed() {
    let mut world = World::new(3, Options::default(), Kv::default);
    let open = Write::Open { nonce: 1, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let leader = world.leader();
    let watch = WatchId { session, number: 1 };

    let replica = &mut world.hosts[leader].replica;
    let ticket = replica.watch(world.now, watch, KvQuery::Count).unwrap();
    replica.cancel_watch(watch);
    world.drain(leader);
    while !world.answered.contains_key(&(leader, ticket)) {
        world.turn();
    }

    assert!(!world.hosts[leader].replica.cancel_watch(watch), "the read has armed the watch");
}

#[test]
fn only_a_leader_arms_a_watch_and_only_for_a_live_session() {
    let mut world = World::new(3, Options::default(), Kv::default);
    let open = Write::Open { nonce: 1, ttl_ns: 10 * SECOND };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let leader = world.leader();
    let mut arming_error = |at: usize, watch| {
        let ticket = world.hosts[at].replica.watch(world.now, watch, KvQuery::Count).unwrap();
        world.drain(at);
        while !world.answered.contains_key(&(at, ticket)) {
            if let Some(reason) = world.not_armed.get(&(at, ticket)) {
                return Some(*reason);
            }
            world.turn();
        }
        None
    };

    let watch = WatchId { session, number: 1 };
    assert_eq!(arming_error(leader, watch), None);
    assert_eq!(arming_error(leader, watch), Some(NotArmed::Exists));
    let without_session = WatchId { session: raft_core::rsm::SessionId(99), number: 1 };
    assert_eq!(arming_error(leader, without_session), Some(NotArmed::NeedsSession));
    assert_eq!(arming_error((leader + 1) % 3, watch), Some(NotArmed::NotLeading));

    // A local read, which has no way to request a watch, is still accepted.
    let request = ReadRequest { level: ReadLevel::Local, ..ReadRequest::default() };
    assert!(world.hosts[leader].replica.read_with(world.now, request, KvQuery::Count).is_ok());
}

/// The network may deliver a duplicate of a watch request long after the response. No change may be
/// missed as a result.
#[test]
fn a_duplicate_watch_request_misses_no_change() {
    let mut service = service(1);
    let session = service.clients[0].session().expect("it is open");
    let leader = service.world.leader();
    let watch = WatchId { session, number: 99 };
    let ask = |service: &mut Service<Kv>, attempt| {
        let now = service.world.now_at(leader);
        let host = &mut service.world.hosts[leader];
        let tag = Tag { call: CallId(99), attempt };
        let query = KvQuery::get("a");
        host.desk.ask(now, &mut host.replica, (0, tag), Request::Watch(watch, query));
        service.world.drain(leader);
    };

    ask(&mut service, 1);
    service.world.wait(SECOND);
    let answer = service.world.hosts[leader].desk.poll().map(|(_, answer)| answer);
    assert!(matches!(answer, Some(Answer::Read { .. })), "{answer:?}");

    // The key changes before the leader responds to the duplicate request.
    let now = service.world.now_at(leader);
    service.world.hosts[leader].replica.propose(now, put("a")).unwrap();
    service.world.drain(leader);
    ask(&mut service, 2);
    service.world.wait(SECOND);

    let responses = core::iter::from_fn(|| service.world.hosts[leader].desk.poll());
    let fired =
        responses.filter(|(_, answer)| matches!(answer, Answer::Fired(Fired::Changed { .. })));
    assert_eq!(fired.count(), 1);
}

#[test]
fn closing_a_session_fires_its_own_watches_and_those_on_its_ephemeral_keys() {
    let mut service = service(2);
    service.call(0, KvCommand::Set(Change::put_ephemeral("here", "0")));
    let (own, _) = service.watch(0, KvQuery::get("other"));
    let (other_clients, _) = service.watch(1, KvQuery::get("here"));

    service.clients[0].close();
    service.wait(2 * SECOND);
    assert_eq!(service.ended, [(0, SessionEnd::Closed)]);

    let fired_at = |client: usize| {
        service.fired.iter().filter(move |firing| firing.client == client).collect::<Vec<_>>()
    };
    let event = Fired::SessionEnded(Ended::Closed);
    assert_eq!(fired_at(0), [&Firing { client: 0, watch: own, event }]);

    let at_other = fired_at(1);
    assert_eq!(at_other.len(), 1);
    assert_eq!(at_other[0].watch, other_clients);
    assert_eq!(changed(&at_other[0].event), Some((&b"here"[..], Cause::OwnerEnded)));
}

#[test]
fn a_leader_that_hands_over_or_fails_ends_its_watches() {
    let mut service = service(1);
    let (first, _) = service.watch(0, KvQuery::get("a"));
    let leader = service.world.leader();
    let to = Some(NodeId((leader as u64 + 1) % 3 + 1));
    let request = TransferRequest { to, ..TransferRequest::default() };
    let now = service.world.now;
    service.world.hosts[leader].replica.transfer(now, request).unwrap();
    service.world.drain(leader);
    service.wait(SECOND);
    assert_eq!(service.fired, [Firing { client: 0, watch: first, event: Fired::LeaderChanged }]);

    let (second, _) = service.watch(0, KvQuery::get("a"));
    let leader = service.world.leader();
    service.restart(leader);
    service.wait(5 * SECOND);
    assert_eq!(
        service.fired[1..],
        [Firing { client: 0, watch: second, event: Fired::LeaderChanged }]
    );

    service.call(0, put("a"));
    service.wait(SECOND);
    assert_eq!(service.fired.len(), 2, "ended watches do not fire again");
}

/// With message loss, restarts and leader changes, no watch fires twice, and every watch has fired
/// by the end of its session.
#[test]
fn every_watch_fires_exactly_once_by_the_end_of_its_session() {
    let mut service = service(3);
    service.loss = 8;
    service.world.loss = 3;

    let mut watches = Vec::new();
    for round in 0..150_u64 {
        let client = (round % 3) as usize;
        let (watch, _) =
            service.watch(client, KvQuery::get(["a", "b", "c", "d"][round as usize % 4]));
        watches.push((client, watch));
        if round % 2 == 0 {
            service.call((client + 1) % 3, put(["a", "b", "c"][round as usize % 3]));
        }
        if round % 11 == 5 {
            let at = service.world.random.below(3) as usize;
            service.restart(at);
        }
    }

    service.loss = 0;
    service.world.loss = 0;
    service.clients.iter_mut().for_each(raft_core::client::SessionClient::close);
    service.wait(30 * SECOND);

    let mut fired: Vec<_> =
        service.fired.iter().map(|firing| (firing.client, firing.watch)).collect();
    fired.sort_unstable();
    watches.sort_unstable();
    assert_eq!(fired, watches);

    let count_fired = |reason: fn(&Fired) -> bool| {
        service.fired.iter().filter(|firing| reason(&firing.event)).count()
    };
    let changed = count_fired(|fired| matches!(fired, Fired::Changed { .. }));
    let moved = count_fired(|fired| matches!(fired, Fired::LeaderChanged));
    let ended = count_fired(|fired| matches!(fired, Fired::SessionEnded(_)));
    assert!(changed > 30, "only {changed} watches fired for a change");
    assert!(moved > 5, "only {moved} watches fired for a new leader");
    assert!(ended > 0, "no watch fired for the end of its session");
    assert!(service.world.hosts[0].replica.applied() > LogIndex(100));
}

/// The watch event is lost although no connection breaks.
#[test]
fn a_watch_whose_event_is_lost_still_fires() {
    let mut service = service(2);
    let (lost, _) = service.watch(0, KvQuery::get("a"));
    let (kept, _) = service.watch(0, KvQuery::get("b"));

    service.paused.insert(0);
    service.call(1, put("a"));
    service.wait(100 * MS);
    service.paused.remove(&0);
    assert_eq!(service.fired, []);

    service.wait(60 * SECOND);
    assert_eq!(service.fired, [Firing { client: 0, watch: lost, event: Fired::LeaderChanged }]);

    service.call(1, put("b"));
    service.wait(100 * MS);
    assert_eq!(service.fired.len(), 2);
    assert_eq!(service.fired[1].watch, kept);
    assert_eq!(changed(&service.fired[1].event), Some((&b"b"[..], Cause::Written)));
}

/// A duplicate request re-arms the watch after it has fired. The client must not mistake the new
/// watch for the one that it originally armed.
#[test]
fn a_rearmed_watch_is_distinguished_from_the_original() {
    let mut service = service(1);
    let session = service.clients[0].session().expect("it is open");
    let leader = service.world.leader();
    let watch = WatchId { session, number: 99 };
    let mut ask = |request| {
        let now = service.world.now_at(leader);
        let host = &mut service.world.hosts[leader];
        let tag = Tag { call: CallId(99), attempt: 1 };
        host.desk.ask(now, &mut host.replica, (0, tag), request);
        service.world.drain(leader);
        service.world.wait(100 * MS);
        let responses = core::iter::from_fn(|| service.world.hosts[leader].desk.poll());
        responses.map(|(_, answer)| answer).collect::<Vec<_>>()
    };
    let watch_request = || Request::Watch(watch, KvQuery::get("a"));
    let answered_at = |responses: Vec<Answer<KvReply, KvAnswer>>| match responses[..] {
        [Answer::Read { index, .. }] => index,
        _ => panic!("expected one read response, got {responses:?}"),
    };

    let first = answered_at(ask(watch_request()));
    assert_eq!(ask(Request::CheckWatches(vec![(watch, first)])), [Answer::WatchesOver(vec![])]);
    assert_eq!(ask(Request::Write(Write::Run(put("a")))).len(), 2, "the event and the reply");

    let second = answered_at(ask(watch_request()));
    ask(watch_request());
    let both = vec![(watch, first), (watch, second)];
    assert_eq!(ask(Request::CheckWatches(both)), [Answer::WatchesOver(vec![watch])]);
}

#[test]
fn forgetting_a_caller_cancels_its_watches() {
    let mut service = service(2);
    let until = service.world.now.plus(20 * SECOND);
    let [forgotten, kept] =
        [1, 2].map(|caller| service.clients[0].watch(caller, KvQuery::get("a"), until));
    service.run_until_results(2);

    service.clients[0].forget(&1);
    service.wait(SECOND);
    let session = service.clients[0].session().expect("it is open");
    let leader = service.world.leader();
    let replica = &mut service.world.hosts[leader].replica;
    assert!(!replica.cancel_watch(WatchId { session, number: forgotten }), "already cancelled");

    service.call(1, put("a"));
    service.wait(SECOND);
    let [Firing { client: 0, watch, event: Fired::Changed { .. } }] = service.fired[..] else {
        panic!("{:?}", service.fired)
    };
    assert_eq!(watch, kept);
}
