//! Runs the introductory examples of other systems on in-memory servers. See
//! `docs/build/tutorial.md`.

use raft_core::{
    Boot, BootId, ClusterId, Input, Instant, Membership, Options, Output, Role,
    rsm::{
        Event, Fired, Replica, Response, Write,
        machines::{
            Change, Changed, Kv, KvAnswer, KvCommand, KvQuery, KvReply, Queue, QueueAnswer,
            QueueCommand, QueueQuery, QueueReply,
        },
    },
};

use crate::{
    recovery::lifecycle::bootstrap_request,
    rig::hard_state,
    rsm::service::{Firing, Service},
    rsm::world::World,
};

/// Starts a blank node, bootstraps it as a single-node group, and stores a key.
#[test]
fn one_node_is_bootstrapped_and_stores_a_key() {
    let mut hard = hard_state(1);
    hard.cluster = ClusterId(0);
    let boot = Boot::blank(BootId(1), 1, hard);
    let mut replica =
        Replica::boot(Options::default(), boot, Kv::default(), None, Instant(0)).unwrap();
    assert_eq!(replica.node().membership(), Membership::Blank);
    replica.bootstrap(Instant(0), bootstrap_request(&[1])).unwrap();

    let turn = |replica: &mut Replica<Kv>| {
        let now = replica.deadline().unwrap_or_default();
        replica.step(now, Input::Tick).unwrap();

        let mut written = None;
        let mut answered = None;
        while let Some(event) = replica.poll() {
            match event {
                Event::Output(Output::Persist(write)) => {
                    replica.step(now, Input::Persisted(write.ack)).unwrap();
                }
                Event::Written { response, .. } => written = response.reply(),
                Event::Answered { answer, .. } => answered = Some(answer),
                _ => {}
            }
        }
        (now, written, answered)
    };

    let mut now = Instant(0);
    while replica.node().role() != Role::Leader || replica.applied() < replica.node().last().index {
        now = turn(&mut replica).0;
    }

    replica.propose(now, KvCommand::put("key", "1000")).unwrap();
    let (now, written, _) = turn(&mut replica);
    let Some(KvReply::Done(Changed::Put { version: 1, modified, .. })) = written else {
        panic!("{written:?}")
    };

    replica.read(now, KvQuery::get("key")).unwrap();
    let (_, _, answered) = turn(&mut replica);
    let Some(KvAnswer::Item(Some(item))) = answered else { panic!("{answered:?}") };
    assert_eq!((&item.value[..], item.modified), (&b"1000"[..], modified));
}

/// Runs a three-node group. Reading a missing key returns `None` and is not an error.
#[test]
fn three_nodes_elect_a_leader_and_serve_reads() {
    let mut world = World::new(3, Options::default(), Kv::default);
    world.leader();
    world.write(&Write::Run(KvCommand::put("name", "Ann")));
    let found = world.read(|| KvQuery::get("name"));
    assert!(matches!(found, KvAnswer::Item(Some(item)) if item.value == "Ann"));
    assert_eq!(world.read(|| KvQuery::get("age")), KvAnswer::Item(None));
}

/// Two nodes join a single-node group, which keeps working when one of the three fails.
#[test]
fn a_queue_grows_to_three_nodes_and_survives_one_failure() {
    let mut world = World::new(1, Options::default(), Queue::default);
    world.join(2);
    world.join(3);
    let push = |item: &'static str| Write::Run(QueueCommand::Push(item.into()));
    let pop = Write::Run(QueueCommand::Pop);
    let popped = |item: &'static str| Response::Reply(QueueReply::Popped(Some(item.into())));

    for (len, item) in (1..).zip(["a", "b", "c", "d", "e"]) {
        assert_eq!(world.write(&push(item)), Response::Reply(QueueReply::Pushed { len }));
    }
    assert_eq!(world.write(&pop), popped("a"));
    assert_eq!(world.write(&pop), popped("b"));
    assert_eq!(world.write(&push("f")), Response::Reply(QueueReply::Pushed { len: 4 }));
    assert_eq!(world.read(|| QueueQuery::Len), QueueAnswer::Len(4));

    world.hosts[2].up = false;
    assert_eq!(world.write(&pop), popped("c"));
}

/// One session watches a key that another session writes. An ephemeral key is deleted when its
/// session ends.
#[test]
fn a_watch_sees_an_ephemeral_key_appear_and_disappear() {
    let mut service = Service::new(Options::default(), 2, Kv::default);
    service.open();
    let (first, answer) = service.watch(0, KvQuery::get("1"));
    assert_eq!(answer, KvAnswer::Item(None));

    service.call(1, KvCommand::Set(Change::put_ephemeral("1", "2")));
    let [Firing { client: 0, watch, event: Fired::Changed { .. } }] = service.fired[..] else {
        panic!("{:?}", service.fired)
    };
    assert_eq!(watch, first);

    let (second, answer) = service.watch(0, KvQuery::get("1"));
    assert!(matches!(answer, KvAnswer::Item(Some(_))));

    service.clients[1].close();
    service.wait(1_000_000_000);
    let firings = service.fired.iter().filter(|firing| firing.client == 0);
    assert_eq!(firings.map(|firing| firing.watch).collect::<Vec<_>>(), [first, second]);
    assert_eq!(service.world.read(|| KvQuery::get("1")), KvAnswer::Item(None));
}
