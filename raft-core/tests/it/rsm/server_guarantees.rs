//! What a [`Server`](raft_core::server::Server) guarantees to its clients and its peers.

use raft_core::{
    ConfigAction, Incarnation, Instant, NodeId, ReadRequest,
    client::{Answer, Never, Peers, Request, SessionAction, SessionClient, SessionEnd},
    rsm::{
        Fired, Format, Plain, Refusal, Response, SessionId, WatchId, Write,
        machines::{Kv, KvAnswer, KvCommand, KvLimits, KvQuery, LockCommand, Locks},
    },
};

use crate::{
    rig::SECOND,
    rsm::servers::{AnswerOf, Cluster, FRAME_BYTES},
};

fn in_session<C, Q>(session: SessionId, serial: u64, command: C) -> Request<C, Q> {
    Request::Write(Write::InSession { session, serial, acknowledged: 0, command })
}

fn put(cluster: &mut Cluster<Kv>, key: u64, bytes: usize) {
    let command = KvCommand::put(key.to_string(), vec![7; bytes]);
    let answer = cluster.ask(Request::Write(Write::Run(command)));
    assert!(matches!(answer, Answer::Written(Response::Reply(_))), "{answer:?}");
}

/// A cluster with `keys` values of 2 kB, whose log is compacted. Also returns the snapshot's file.
fn compacted(keys: u64) -> (Cluster<Kv>, String) {
    let mut cluster = Cluster::new();
    (0..keys).for_each(|key| put(&mut cluster, key, 2_000));
    let (_, file) = cluster.snapshot();
    (cluster, file)
}

/// Runs a client for a few rounds, and returns the reason if its session ends.
fn drive(cluster: &mut Cluster<Kv>, client: &mut SessionClient<Kv, ()>) -> Option<SessionEnd> {
    for _ in 0..5 {
        while let Some(action) = client.poll(Instant(0)) {
            match action {
                SessionAction::Send { tag, request, .. } => cluster.send(1, tag, request),
                SessionAction::Ended(reason) => return Some(reason),
                _ => {}
            }
        }
        cluster.run(1);
        cluster.answers.drain(..).for_each(|(tag, answer)| client.answer(Instant(0), tag, answer));
    }
    None
}

fn open_client(cluster: &mut Cluster<Kv>, nonce: u128) -> SessionClient<Kv, ()> {
    let peers = Peers::new([NodeId(1)], SECOND).unwrap();
    let times = (Instant(0), Instant(SECOND));
    let mut client = SessionClient::open(peers, SECOND, (nonce, 2 * SECOND), times);
    assert_eq!(drive(cluster, &mut client), None);
    client
}

fn fired<M: Format + Default>(cluster: &mut Cluster<M>) -> usize {
    let is_change = |answer: &AnswerOf<M>| matches!(answer, Answer::Fired(Fired::Changed { .. }));
    cluster.answers.drain(..).filter(|(_, answer)| is_change(answer)).count()
}

#[test]
fn no_duplicate_of_a_rejected_write_is_applied_later() {
    let mut cluster = Cluster::<Kv>::new();
    let session = cluster.open(1, SECOND);
    let large = KvCommand::put("key", vec![7; FRAME_BYTES as usize]);
    let answer = cluster.ask(in_session(session, 1, large));
    assert!(matches!(answer, Answer::Never(Never::TooLarge { .. })), "{answer:?}");

    // This stands for a duplicate that reaches a leader with a higher limit.
    let answer = cluster.ask(in_session(session, 1, KvCommand::put("key", "small")));
    assert!(matches!(answer, Answer::Written(Response::Refused(_))), "{answer:?}");
}

#[test]
fn a_duplicate_of_an_applied_write_is_not_rejected() {
    let mut cluster = Cluster::<Kv>::new();
    let session = cluster.open(1, SECOND);
    cluster.ask(in_session(session, 1, KvCommand::put("key", "small")));

    let large = KvCommand::put("key", vec![7; FRAME_BYTES as usize]);
    let answer = cluster.ask(in_session(session, 1, large));
    assert!(matches!(answer, Answer::Written(Response::Replayed(_))), "{answer:?}");
}

#[test]
fn a_client_of_an_earlier_cluster_cannot_use_or_close_a_session_with_its_id() {
    for closes in [false, true] {
        let mut old = open_client(&mut Cluster::new(), 1);
        let mut cluster = Cluster::new();
        let mut new = open_client(&mut cluster, 2);
        assert_eq!(old.session(), new.session());

        if closes {
            old.hung_up(Instant(0), NodeId(1));
            old.close();
        } else {
            old.write((), KvCommand::put("old", "1"), None);
        }
        assert_eq!(drive(&mut cluster, &mut old), Some(SessionEnd::Expired));

        new.write((), KvCommand::put("new", "1"), None);
        assert_eq!(drive(&mut cluster, &mut new), None);
        let answer = cluster.ask(Request::Read(ReadRequest::default(), KvQuery::Count));
        assert!(matches!(answer, Answer::Read { answer: KvAnswer::Count(1), .. }), "{answer:?}");
    }
}

#[test]
fn a_close_with_proof_ends_only_the_session_of_its_sender() {
    let mut old_cluster = Cluster::new();
    let mut stranger = open_client(&mut old_cluster, 1);
    let mut cluster = Cluster::new();
    let mut owner = open_client(&mut cluster, 2);
    assert_eq!(stranger.session(), owner.session());

    let late = confirmed_close(&mut old_cluster, &mut stranger);
    assert_eq!(cluster.ask(late), Answer::Written(Response::Closed { was_live: false }));

    let own = confirmed_close(&mut cluster, &mut owner);
    assert_eq!(cluster.ask(own), Answer::Written(Response::Closed { was_live: true }));
}

/// Lets `cluster` confirm the session of `client`, and returns the close request that follows.
fn confirmed_close(
    cluster: &mut Cluster<Kv>,
    client: &mut SessionClient<Kv, ()>,
) -> Request<KvCommand, KvQuery> {
    client.close_with_proof();
    client.close();

    loop {
        let Some(SessionAction::Send { tag, request, .. }) = client.poll(Instant(0)) else {
            panic!("the client has sent no close request");
        };
        if matches!(request, Request::Write(Write::CloseOwn { .. })) {
            return request;
        }
        client.answer(Instant(0), tag, cluster.ask(request));
    }
}

#[test]
fn a_restored_cluster_expires_sessions_and_rejects_those_of_the_backup() {
    let mut old = Cluster::<Kv>::new();
    old.run(1_000);
    let inherited = old.open(1, 60 * SECOND);
    let (meta, file) = old.snapshot();
    let mut cluster = Cluster::<Kv>::restore(Some((meta, old.host(1).files.0[&file].clone())));
    let keep_alive = |session| Request::Write(Write::KeepAlive { session, acknowledged: 0 });
    let refused = |refusal| Answer::Written(Response::Refused(refusal));
    assert_eq!(cluster.ask(keep_alive(inherited)), refused(Refusal::NoSuchSession));

    let session = cluster.open(2, SECOND);
    cluster.run(90);
    assert_eq!(cluster.ask(keep_alive(session)), Answer::Written(Response::KeptAlive));
    cluster.run(110);
    assert_eq!(cluster.ask(keep_alive(session)), refused(Refusal::SessionEnded));
}

#[test]
fn a_server_does_not_compare_a_clients_deadline_with_its_own_clock() {
    let mut cluster = Cluster::<Kv>::new();
    let request = ReadRequest { deadline: Some(Instant(1)), ..ReadRequest::default() };
    assert!(matches!(cluster.ask(Request::Read(request, KvQuery::Count)), Answer::Read { .. }));
}

#[test]
fn reads_that_wait_for_the_state_machine_count_towards_the_limit() {
    let mut cluster = Cluster::<Kv>::new();
    let read = || Request::Read(ReadRequest::default(), KvQuery::Count);

    cluster.host(1).is_stalled = true;
    for _ in 0..15 {
        for _ in 0..10 {
            let tag = cluster.new_tag();
            cluster.send(1, tag, read());
        }
        cluster.run(1);
    }
    assert_eq!(cluster.answers.iter().filter(|(_, answer)| *answer == Answer::Busy).count(), 50);

    cluster.host(1).is_stalled = false;
    cluster.run(1);
    assert_eq!(cluster.answers.len(), 150);
    assert!(matches!(cluster.ask(read()), Answer::Read { .. }));
}

#[test]
fn a_transfer_outlasts_newer_snapshots() {
    let (mut cluster, first) = compacted(100);
    cluster.join(2);

    let mut rounds = 0;
    while cluster.host(2).machine.applied().0 < 100 {
        rounds += 1;
        assert!(rounds < 200, "the learner never catches up");
        put(&mut cluster, 0, 1);
        cluster.snapshot();
    }
    assert!(rounds > 5, "several snapshots were taken during the transfer");

    put(&mut cluster, 0, 1);
    assert!(!cluster.host(1).files.0.contains_key(&first), "the file is deleted afterwards");
}

#[test]
fn a_corrupt_or_missing_snapshot_is_reported_and_replaced() {
    for is_missing in [false, true] {
        let (mut cluster, file) = compacted(5);
        let files = &mut cluster.host(1).files.0;
        files.get_mut(&file).unwrap()[3_000] ^= 1;
        files.retain(|_, _| !is_missing);

        cluster.join(2);
        cluster.run(1_100);
        assert_eq!(cluster.host(2).machine.applied(), cluster.host(1).machine.applied());
        assert!(cluster.lines.iter().any(|line| line.contains(&file) && line.contains("corrupt")));
    }
}

#[test]
fn a_stalled_state_machine_installs_the_newer_of_two_snapshots() {
    let (mut cluster, _) = compacted(1);
    cluster.join(2);
    cluster.host(2).is_stalled = true;
    cluster.run(200);
    let first = cluster.host(2).server.journal().snapshot().unwrap().meta.index();

    cluster.host(2).is_partitioned = true;
    cluster.run(2_000);
    (0..100).for_each(|key| put(&mut cluster, key, 1));
    cluster.snapshot();
    cluster.host(2).is_partitioned = false;
    cluster.run(1_000);
    assert!(cluster.host(2).server.journal().snapshot().unwrap().meta.index() > first);

    cluster.host(2).is_stalled = false;
    cluster.run(100);
    assert_eq!(cluster.host(2).machine.applied(), cluster.host(1).machine.applied());
}

#[test]
fn a_stalled_learner_that_has_become_a_witness_no_longer_waits_for_data() {
    let (mut cluster, _) = compacted(1);
    cluster.join(2);
    cluster.host(2).is_stalled = true;
    cluster.run(200);

    cluster.host(2).is_partitioned = true;
    let incarnation = Incarnation(1);
    cluster.change(ConfigAction::AddLearner { node: NodeId(2), incarnation, witness: true });
    cluster.run(2_000);
    (0..100).for_each(|key| put(&mut cluster, key, 1));
    let (meta, _) = cluster.snapshot();
    cluster.host(2).is_partitioned = false;
    cluster.run(1_000);
    assert!(cluster.host(2).server.journal().snapshot().unwrap().meta.lacks_data());

    cluster.host(2).is_stalled = false;
    cluster.run(100);
    assert_eq!(cluster.host(2).machine.applied(), meta.index());
    assert!(cluster.host(2).server.node().applied() >= meta.index());
}

#[test]
fn removed_nodes_make_room_in_the_address_book() {
    let mut cluster = Cluster::<Kv>::new();
    for id in 2..80 {
        cluster.join(id);
        let book = &cluster.host(1).server.hello().book;
        assert!(book.contains_key(&NodeId(id)) && book.contains_key(&NodeId(1)), "n{id}");
        assert!(book.len() <= 64);
        cluster.change(ConfigAction::Remove { node: NodeId(id) });
        cluster.hosts.remove(&id);
    }
}

#[test]
fn a_watch_that_is_cancelled_before_it_is_armed_never_fires() {
    let mut cluster = Cluster::<Kv>::new();
    let watch = WatchId { session: cluster.open(1, SECOND), number: 1 };
    let tag = cluster.new_tag();
    cluster.send(1, tag, Request::Watch(watch, KvQuery::Count));
    cluster.ask(Request::Unwatch(watch));

    let check = Request::CheckWatches(vec![(watch, cluster.host(1).machine.applied())]);
    assert_eq!(cluster.ask(check), Answer::WatchesOver(vec![watch]));

    put(&mut cluster, 1, 1);
    assert_eq!(fired(&mut cluster), 0);
}

#[test]
fn a_follower_redirects_the_cancellation_of_a_watch() {
    let mut cluster = Cluster::<Kv>::new();
    cluster.join(2);
    cluster.run(20);

    let tag = cluster.new_tag();
    cluster.send(2, tag, Request::Unwatch(WatchId { session: SessionId(3), number: 1 }));
    cluster.run(1);
    assert!(matches!(cluster.answers[..], [(_, Answer::NotLeader(Some(_)))]));
}

#[test]
fn a_watch_on_a_lock_fires_when_the_queue_changes() {
    let mut cluster = Cluster::<Plain<Locks>>::new();
    let holder = cluster.open(1, SECOND);
    let waiter = cluster.open(2, SECOND);
    cluster.ask(in_session(holder, 1, LockCommand::Acquire("door".into())));

    let commands = [LockCommand::Acquire("door".into()), LockCommand::Release("door".into())];
    for (number, command) in (1..).zip(commands) {
        cluster.ask(Request::Watch(WatchId { session: holder, number }, "door".into()));
        cluster.ask(in_session(waiter, number, command));
        assert_eq!(fired(&mut cluster), 1);
    }
}

#[test]
fn a_watch_on_a_range_fires_when_its_limit_changes() {
    let mut cluster = Cluster::<Kv>::new();
    let watch = WatchId { session: cluster.open(1, SECOND), number: 1 };
    cluster.ask(Request::Watch(watch, KvQuery::Range { from: "".into(), to: None, limit: 9 }));

    let limits = KvLimits { items_max: 1, ..KvLimits::default() };
    cluster.ask(Request::Write(Write::Run(KvCommand::SetLimits(limits))));
    assert_eq!(fired(&mut cluster), 1);
}

#[test]
fn a_stored_value_does_not_share_memory_with_the_log() {
    let mut cluster = Cluster::<Kv>::new();
    put(&mut cluster, 1, 100);
    let answer = cluster.ask(Request::Read(ReadRequest::default(), KvQuery::get("1")));
    let Answer::Read { answer: KvAnswer::Item(Some(item)), index } = answer else { panic!() };

    let entries = cluster.host(1).server.journal().log().read(index, index, u64::MAX).unwrap();
    let payload = &entries.iter().next().unwrap().entry.payload;
    assert!(payload.len() > 100 && !payload.as_ptr_range().contains(&item.value.as_ptr()));
}
