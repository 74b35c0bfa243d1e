//! The introductory examples of WARaft, toniq's Raft, RaftedValue and zraft_lib, in that order.

use raft_runtime::{
    Health,
    machines::{
        Change, Changed, Kv, KvAnswer, KvCommand, KvQuery, KvReply, Queue, QueueAnswer,
        QueueCommand, QueueQuery, QueueReply,
    },
    start_with_format,
};

use super::cluster::Cluster;
use crate::harness::{LONG_TIMEOUT, Network};

#[test]
fn one_node_is_bootstrapped_and_stores_a_key() {
    let cluster = Cluster::<Kv>::start_in(Network::Sockets, 1, start_with_format);
    let kv = cluster.server(1);

    let written = kv.write(KvCommand::put("key", "1000")).wait().unwrap();
    let KvReply::Done(Changed::Put { version: 1, modified, .. }) = written else {
        panic!("{written:?}")
    };

    let answer = kv.read(KvQuery::get("key")).wait().unwrap();
    let KvAnswer::Item(Some(item)) = answer else { panic!("{answer:?}") };
    assert_eq!((&item.value[..], item.modified), (&b"1000"[..], modified));
}

#[test]
fn three_nodes_elect_a_leader_and_serve_keys() {
    let cluster = Cluster::<Kv>::start_in(Network::Sockets, 3, start_with_format);
    cluster.server(1).write(KvCommand::put("name", "Ann")).wait().unwrap();

    let found = cluster.server(2).read(KvQuery::get("name")).wait().unwrap();
    assert!(matches!(found, KvAnswer::Item(Some(item)) if item.value == "Ann"));
    assert_eq!(cluster.server(3).read(KvQuery::get("age")).wait().unwrap(), KvAnswer::Item(None));
}

#[test]
fn a_queue_is_shared_by_two_nodes_that_join_and_outlives_one() {
    let mut cluster = Cluster::<Queue>::start_in(Network::Sockets, 1, start_with_format);
    for id in [2, 3] {
        cluster.run(id);
    }
    for id in [2, 3] {
        cluster.await_health(id, Health::Ready);
    }

    let write =
        |cluster: &Cluster<Queue>, id, command| cluster.server(id).write(command).wait().unwrap();
    let popped = |item: &'static str| QueueReply::Popped(Some(item.into()));
    for (len, item) in (1..).zip(["a", "b", "c", "d", "e"]) {
        assert_eq!(write(&cluster, 1, QueueCommand::Push(item.into())), QueueReply::Pushed { len });
    }

    assert_eq!(write(&cluster, 2, QueueCommand::Pop), popped("a"));
    assert_eq!(write(&cluster, 3, QueueCommand::Pop), popped("b"));
    assert_eq!(write(&cluster, 2, QueueCommand::Push("f".into())), QueueReply::Pushed { len: 4 });
    assert_eq!(cluster.server(3).read(QueueQuery::Len).wait().unwrap(), QueueAnswer::Len(4));

    cluster.stop(1);
    assert_eq!(write(&cluster, 2, QueueCommand::Pop), popped("c"));
}

#[test]
fn a_watch_sees_an_ephemeral_key_appear_and_end_with_its_session() {
    let cluster = Cluster::<Kv>::start_in(Network::Sockets, 3, start_with_format);
    let mut watch = cluster.client(1).watch(KvQuery::get("1"));
    assert_eq!(watch.next().wait().unwrap(), KvAnswer::Item(None));

    let session = cluster.client(2).session(LONG_TIMEOUT).wait().unwrap();
    session.write(KvCommand::Set(Change::put_ephemeral("1", "2"))).wait().unwrap();
    assert!(
        matches!(watch.next().wait().unwrap(), KvAnswer::Item(Some(item)) if item.value == "2")
    );

    session.close().wait().unwrap();
    assert_eq!(watch.next().wait().unwrap(), KvAnswer::Item(None));
}

#[test]
fn the_manual_shows_the_example_that_is_tested() {
    let (_, program) =
        include_str!("../../../examples/queue.rs").split_once("use raft_runtime").unwrap();
    assert!(include_str!("../../../../../README.md").contains(program));
    assert!(include_str!("../../../../../docs/build/tutorial.md").contains(program));

    let upgrade = include_str!("../../../examples/queue_v2.rs");
    let changes = upgrade.find("enum Command").unwrap()..upgrade.find("\n#[tokio::main]").unwrap();
    assert!(include_str!("../../../../../docs/build/upgrades.md").contains(&upgrade[changes]));
}
