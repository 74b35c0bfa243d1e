//! Tests of the state machines that the crate provides.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_cluster::Random;
use raft_core::{
    LogIndex, Options,
    rsm::{
        Applying, Codec, Format, Machine, Plain, Response, SessionId, Write,
        machines::{
            Change, Changed, Counter, CounterCommand, Expect, Guard, Item, Kv, KvAnswer, KvCommand,
            KvLimits, KvQuery, KvRefusal, KvReply, LockCommand, LockReply, Locks, Queue,
            QueueAnswer, QueueCommand, QueueQuery, QueueReply, shard,
        },
    },
};

use crate::{
    rig::{MS, with},
    rsm::world::World,
};

fn key(number: u64) -> Bytes {
    format!("key-{number:03}").into()
}

fn get(kv: &Kv, key: &Bytes) -> Option<Item> {
    match kv.query(KvQuery::Get(key.clone())) {
        KvAnswer::Item(item) => item,
        other => panic!("{other:?}"),
    }
}

fn image<M: Format>(machine: &M) -> Bytes {
    machine.capture().unwrap().collect::<Vec<_>>().concat().into()
}

#[test]
fn a_version_counts_writes_and_restarts_when_the_key_is_deleted() {
    let mut kv = Kv::default();
    let mut apply = |index, command| kv.apply(&Applying::at(LogIndex(index), 0), command);
    let done = |previous, version, index| {
        KvReply::Done(Changed::Put { previous, version, modified: LogIndex(index) })
    };

    assert_eq!(apply(3, KvCommand::put("x", "a")), done(None, 1, 3));
    assert_eq!(apply(5, KvCommand::put("x", "a")), done(Some(1), 2, 5));

    let deleted = |previous| KvReply::Done(Changed::Deleted { previous });
    assert_eq!(apply(6, KvCommand::delete("x")), deleted(Some(2)));
    assert_eq!(apply(7, KvCommand::delete("x")), deleted(None));

    assert_eq!(apply(8, KvCommand::put("x", "b")), done(None, 1, 8));
    let item = get(&kv, &"x".into()).unwrap();
    assert_eq!((item.created, item.modified, item.version), (LogIndex(8), LogIndex(8), 1));
}

#[test]
fn compare_and_set_succeeds_exactly_when_its_expectation_holds() {
    let mut kv = Kv::default();
    kv.apply(&Applying::at(LogIndex(4), 0), KvCommand::put("there", "v"));
    let value = |value: &'static str| Expect::Value(value.into());

    for (expect, holds_if_present, holds_if_absent) in [
        (Expect::Absent, false, true),
        (Expect::Present, true, false),
        (Expect::Version(1), true, false),
        (Expect::Version(0), false, false),
        (Expect::Modified(LogIndex(4)), true, false),
        (Expect::Modified(LogIndex(0)), false, false),
        (value("v"), true, false),
        (value(""), false, false),
    ] {
        for (key, holds) in [("there", holds_if_present), ("gone", holds_if_absent)] {
            let cas = KvCommand::cas(expect.clone(), Change::put(key, "new"));
            let mut copy = kv.clone();
            let reply = copy.apply(&Applying::at(LogIndex(9), 0), cas);
            assert_eq!(matches!(reply, KvReply::Done(_)), holds, "{expect:?} of {key}");
            assert_eq!(image(&copy) != image(&kv), holds, "a mismatch changes nothing");
        }
    }
}

#[test]
fn a_transaction_is_atomic() {
    let mut kv = Kv::default();
    let at = Applying::at(LogIndex(1), 0);
    kv.apply(&at, KvCommand::put("a", "1"));
    let guard = |key: &'static str, expect| Guard { key: key.into(), expect };
    let mut transact = |guards: Vec<Guard>, then: Vec<Change>| {
        let otherwise = vec![Change::put("missed", "")];
        kv.apply(&at, KvCommand::Transact { guards, then, otherwise })
    };

    let both = vec![guard("a", Expect::Present), guard("b", Expect::Absent)];
    let moves = || vec![Change::Delete("a".into()), Change::put("b", "1")];
    let KvReply::Transacted { held: true, changed } = transact(both.clone(), moves()) else {
        panic!("both hold")
    };
    assert_eq!(changed.len(), 2);
    assert!(matches!(transact(both, moves()), KvReply::Transacted { held: false, .. }));

    // If one change in a transaction is not allowed, none of its changes takes effect.
    let refused = transact(vec![], vec![Change::put("c", "1"), Change::put_ephemeral("d", "1")]);
    assert_eq!(refused, KvReply::Refused(KvRefusal::NeedsSession));
    assert_eq!(kv.query(KvQuery::Count), KvAnswer::Count(2));

    let limits = KvLimits { key_bytes_max: 1, value_bytes_max: 2, items_max: 2 };
    kv.apply(&at, KvCommand::SetLimits(limits));
    let refused = KvReply::Refused;
    assert_eq!(kv.apply(&at, KvCommand::put("long", "")), refused(KvRefusal::TooLarge));
    assert_eq!(kv.apply(&at, KvCommand::put("x", "long")), refused(KvRefusal::TooLarge));
    let many = KvCommand::Transact {
        guards: vec![],
        then: vec![Change::put("x", ""); 3],
        otherwise: vec![],
    };
    assert_eq!(kv.apply(&at, many), refused(KvRefusal::TooMany));
}

/// Compares the key-value store with a `BTreeMap`, with session endings and occasional snapshot
/// round trips.
#[test]
fn the_key_value_store_matches_a_model_with_ephemeral_keys() {
    let mut kv = Kv::default();
    let mut model = BTreeMap::<Bytes, (Bytes, Option<SessionId>)>::new();
    let mut random = Random::new(0x51ed);
    let mut ended = 0;
    let mut restored = 0;

    for step in 1..=20_000 {
        let session = SessionId(1 + random.below(5));
        let at = Applying::at(LogIndex(step), step).by(session);
        let name = key(random.below(300));
        let value = Bytes::from(step.to_string());
        match random.below(100) {
            0..70 => {
                let ephemeral = random.flip();
                let (put, owner) = if ephemeral {
                    (Change::put_ephemeral(name.clone(), value.clone()), Some(session))
                } else {
                    (Change::put(name.clone(), value.clone()), None)
                };
                kv.apply(&at, KvCommand::Set(put));
                model.insert(name, (value, owner));
            }
            70..96 => {
                kv.apply(&at, KvCommand::delete(name.clone()));
                model.remove(&name);
            }
            96..98 => {
                kv.session_ended(&at, session);
                let before = model.len();
                model.retain(|_, (_, owner)| *owner != Some(session));
                ended += before - model.len();
            }
            _ => {
                let state = image(&kv);
                kv = Kv::default();
                kv.restore(1, state.clone()).unwrap();
                assert!(image(&kv) == state);
                assert!(Kv::default().restore(1, state.slice(..state.len() - 1)).is_err());
                restored += 1;
            }
        }

        let from = key(random.below(300));
        let to = key(random.below(300));
        let expected: Vec<_> = if from < to {
            model
                .range(from.clone()..to.clone())
                .map(|(key, (value, owner))| (key.clone(), value.clone(), *owner))
                .collect()
        } else {
            Vec::new()
        };

        let query = KvQuery::Range { from, to: Some(to), limit: 50 };
        let KvAnswer::Items { items, more } = kv.query(query) else { panic!("a range") };
        assert_eq!(more, expected.len() > 50);
        let found = items.into_iter().map(|(key, item)| (key, item.value, item.owner));
        assert!(found.eq(expected.into_iter().take(50)), "step {step}");
    }
    assert!(ended > 2_000, "only {ended} keys were deleted with their session");
    assert!(restored > 300, "only {restored} snapshots were restored");
}

#[test]
fn an_ephemeral_key_outlives_leaders_and_snapshots_and_not_its_session() {
    let options = with(|o| {
        o.snapshot_entries = 4;
        o.snapshot_keep_entries = 0;
        o.retained_entries_max = 4;
    });
    let mut world = World::new(3, options, Kv::default);
    let behind = (world.leader() + 1) % 3;
    world.hosts[behind].up = false;

    let open = Write::Open { nonce: 1, ttl_ns: 10_000 * MS };
    let Response::Opened { session, .. } = world.write(&open) else { panic!("it opens") };
    let command = KvCommand::Set(Change::put_ephemeral("here", "n1"));
    world.write(&Write::InSession { session, serial: 1, acknowledged: 0, command });
    for _ in 0..9 {
        world.write(&Write::Run(KvCommand::put("x", "1")));
    }

    world.hosts[behind].up = true;
    world.assert_equal();
    let leader = world.leader();
    world.hosts[leader].up = false;
    let owner = |world: &mut World<Kv>| match world.read(|| KvQuery::get("here")) {
        KvAnswer::Item(item) => item.and_then(|item| item.owner),
        other => panic!("{other:?}"),
    };
    assert_eq!(owner(&mut world), Some(session));

    world.wait(11_000 * MS);
    assert_eq!(owner(&mut world), None, "the session expires in an idle group");

    world.hosts[leader].up = true;
    world.assert_equal();
    assert!(world.loaded > 0);
}

#[test]
fn a_queue_gives_each_item_once_and_in_order() {
    let mut world = World::new(3, Options::default(), Queue::default);
    let push = |item: u64| Write::Run(QueueCommand::Push(item.to_string().into()));
    for item in 0..100 {
        let len = item + 1;
        assert_eq!(world.write(&push(item)), Response::Reply(QueueReply::Pushed { len }));
    }
    assert_eq!(world.read(|| QueueQuery::Peek), QueueAnswer::Item(Some("0".into())));

    for item in 0..100_u64 {
        let item = Some(item.to_string().into());
        let popped = world.write(&Write::Run(QueueCommand::Pop));
        assert_eq!(popped, Response::Reply(QueueReply::Popped(item)));
    }

    let popped = world.write(&Write::Run(QueueCommand::Pop));
    assert_eq!(popped, Response::Reply(QueueReply::Popped(None)));
    assert_eq!(world.read(|| QueueQuery::Len), QueueAnswer::Len(0));

    world.write(&push(7));
    let state = world.assert_equal();
    world.restart(0).unwrap();
    assert!(!state.is_empty());
    assert_eq!(world.read(|| QueueQuery::Len), QueueAnswer::Len(1));
}

#[test]
fn a_counter_saturates() {
    let mut counter = Plain(Counter::default());
    let at = Applying::default();
    assert_eq!(counter.apply(&at, CounterCommand::Add(-5)), -5);
    assert_eq!(counter.apply(&at, CounterCommand::Set(i64::MAX)), i64::MAX);
    assert_eq!(counter.apply(&at, CounterCommand::Add(1)), i64::MAX);
    assert_eq!(counter.query(()), i64::MAX);
}

#[test]
fn a_lock_passes_to_the_longest_waiter_with_a_higher_token() {
    let mut locks = Locks::default();
    let mut run = |index, session, command: fn(Bytes) -> LockCommand| {
        let at = Applying::at(LogIndex(index), 0).by(SessionId(session));
        locks.apply(&at, command("door".into()))
    };
    let acquire: fn(Bytes) -> LockCommand = |name| LockCommand::Acquire(name);
    let attempt: fn(Bytes) -> LockCommand = |name| LockCommand::TryAcquire(name);
    let release: fn(Bytes) -> LockCommand = |name| LockCommand::Release(name);
    let held = |index| LockReply::Held { token: LogIndex(index) };

    assert_eq!(run(10, 1, acquire), held(10));
    assert_eq!(run(11, 2, attempt), LockReply::Taken);
    assert_eq!(run(12, 3, acquire), LockReply::Waiting { before: 0 });
    assert_eq!(run(13, 2, acquire), LockReply::Waiting { before: 1 });
    assert_eq!(run(14, 1, acquire), LockReply::Taken, "a grant is reported only once");

    assert_eq!(run(15, 1, release), LockReply::Released { had: true });
    assert_eq!(run(16, 1, release), LockReply::Released { had: false });
    assert_eq!(run(17, 3, acquire), held(15));

    let restored = Locks::from_bytes(&locks.to_bytes().into()).unwrap();
    for mut locks in [locks, restored] {
        locks.session_ended(&Applying::at(LogIndex(20), 0), SessionId(3));
        let state = locks.query("door".into()).unwrap();
        assert_eq!((state.holder, state.token), (SessionId(2), LogIndex(20)));
        locks.session_ended(&Applying::at(LogIndex(21), 0), SessionId(2));
        assert_eq!(locks.query("door".into()), None);
    }

    let without_session = Locks::default().apply(&Applying::default(), acquire("door".into()));
    assert_eq!(without_session, LockReply::NeedsSession);
}

#[test]
fn a_lock_that_was_handed_over_is_claimed_once_even_across_a_snapshot() {
    let run = |locks: &mut Locks, index, session, command: fn(Bytes) -> LockCommand| {
        *locks = Locks::from_bytes(&locks.to_bytes().into()).unwrap();
        locks
            .apply(&Applying::at(LogIndex(index), 0).by(SessionId(session)), command("door".into()))
    };

    let locks = &mut Locks::default();
    run(locks, 10, 1, LockCommand::Acquire);
    assert_eq!(run(locks, 11, 1, LockCommand::TryAcquire), LockReply::Taken);

    run(locks, 12, 2, LockCommand::Acquire);
    run(locks, 13, 1, LockCommand::Release);
    assert_eq!(run(locks, 14, 2, LockCommand::Acquire), LockReply::Held { token: LogIndex(13) });
    assert_eq!(run(locks, 15, 2, LockCommand::Acquire), LockReply::Taken);

    run(locks, 16, 2, LockCommand::Release);
    assert_eq!(locks.to_bytes(), Locks::default().to_bytes());
}

/// Compares the lock queues with simple vectors, with occasional snapshot round trips.
#[test]
fn lock_queues_match_a_model() {
    let mut locks = Locks::default();
    let mut model = BTreeMap::<Bytes, Vec<SessionId>>::new();
    let mut random = Random::new(0x10c5);

    for step in 1..=20_000 {
        let session = SessionId(1 + random.below(400));
        let name = key(random.below(2));
        let at = Applying::at(LogIndex(step), 0).by(session);
        let queue = model.entry(name.clone()).or_default();
        let place = queue.iter().position(|other| *other == session);

        match random.below(20) {
            0..12 => {
                let reply = locks.apply(&at, LockCommand::Acquire(name.clone()));
                let place = place.unwrap_or(queue.len());
                if place == queue.len() {
                    queue.push(session);
                }
                match reply {
                    LockReply::Held { .. } | LockReply::Taken => assert_eq!(place, 0),
                    LockReply::Waiting { before } => assert_eq!(before as usize + 1, place),
                    other => panic!("{other:?}"),
                }
            }
            12..17 => {
                let had = place.is_some();
                let reply = locks.apply(&at, LockCommand::Release(name.clone()));
                assert_eq!(reply, LockReply::Released { had });
                queue.retain(|other| *other != session);
            }
            17..19 => {
                locks.session_ended(&at, session);
                model.values_mut().for_each(|queue| queue.retain(|other| *other != session));
            }
            _ => locks = Locks::from_bytes(&locks.to_bytes().into()).unwrap(),
        }

        let state = locks.query(name.clone());
        let queue = state.map(|lock| [vec![lock.holder], lock.waiting].concat());
        assert_eq!(queue.unwrap_or_default(), model[&name], "step {step}");
    }
}

#[test]
fn the_shard_of_a_key_is_stable() {
    let shards = core::num::NonZeroU64::new(1_000).unwrap();
    // The expected values are the published 64-bit FNV-1a hashes of "" and "a", modulo 1000.
    assert_eq!(shard(b"", shards), 0xcbf2_9ce4_8422_2325 % 1_000);
    assert_eq!(shard(b"a", shards), 0xaf63_dc4c_8601_ec8c % 1_000);
}
