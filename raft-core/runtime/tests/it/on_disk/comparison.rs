//! The comparison of replicas whose state is on disk.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use raft_runtime::{Comparison, Health, NodeId, NotCompared, start_on_disk};

use super::cluster::{Cluster, Server, add, await_total};
use crate::harness::{Network, until};

/// Starts a server that commits only for comparisons.
fn start(cluster: &Cluster, id: u64) -> Server {
    let config = cluster.config(id).options(|options| options.snapshot_entries = 1 << 30);
    start_on_disk(config, cluster.disk(id).open()).unwrap()
}

fn compare(server: &Server) -> Comparison {
    server.admin().compare().wait().unwrap()
}

/// Compares until all replicas take part, because one may still be connecting.
fn compare_all(server: &Server) -> Comparison {
    let mut comparison = None;
    until(|| comparison.insert(compare(server)).is_complete());
    comparison.unwrap()
}

#[test]
fn databases_agree_under_load_and_a_server_resumes_from_the_commit_of_a_comparison() {
    let cluster = Cluster::new_in(Network::Sockets, 3);
    let [first, second, third] = [1, 2, 3].map(|id| start(&cluster, id));
    compare_all(&first);

    let is_done = AtomicBool::new(false);
    let comparisons = thread::scope(|scope| {
        for writer in [&first, &second, &third, &first, &second, &third] {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    add(writer, 1);
                }
            });
        }
        let comparisons: Vec<_> = (0..12).map(|_| first.admin().compare().wait()).collect();
        is_done.store(true, Ordering::Relaxed);
        comparisons
    });
    let comparisons: Vec<_> = comparisons.into_iter().map(Result::unwrap).collect();
    assert!(!comparisons.iter().any(Comparison::has_difference), "{comparisons:?}");
    assert!(comparisons.iter().any(Comparison::is_complete), "{comparisons:?}");

    let total = first.write(1).wait().unwrap();
    third.shutdown().wait().unwrap();
    let exports = cluster.disk(3).count("export");
    let third = start(&cluster, 3);
    await_total(&third, total);
    assert_eq!(cluster.disk(3).count("import"), 0);
    assert_eq!(cluster.disk(3).count("export"), exports, "a replay computes no digest");
    assert!(!compare_all(&first).has_difference());
}

#[test]
fn a_changed_database_is_named_and_a_failed_export_stops_nothing() {
    let cluster = Cluster::new(3);
    let [first, second, third] = [1, 2, 3].map(|id| start(&cluster, id));
    add(&first, 3);
    assert!(!compare_all(&first).has_difference());

    for failing in ["export", "piece"] {
        cluster.disk(2).fail(failing);
        let failed = Err(NotCompared::Failed("export: the disk is broken".into()));
        until(|| compare(&first).replicas[1].digest == failed);
    }
    cluster.disk(2).stop_failing();
    await_total(&second, second.write(1).wait().unwrap());

    third.shutdown().wait().unwrap();
    cluster.disk(3).lock().committed.as_mut().unwrap().total += 1;
    let third = start(&cluster, 3);
    assert_eq!(compare_all(&first).diverged(), [NodeId(3)]);
    until(|| third.health().wait().unwrap() == Health::Diverged);
}

#[test]
fn a_changed_database_is_found_by_default_and_the_check_keeps_the_others_intact() {
    let cluster = Cluster::new(3);
    let start = |id| {
        let config = cluster.config_with_comparisons(id);
        start_on_disk(config, cluster.disk(id).open()).unwrap()
    };
    let [first, second, third] = [1, 2, 3].map(start);
    add(&first, 3);
    compare_all(&first);

    third.shutdown().wait().unwrap();
    cluster.disk(3).lock().committed.as_mut().unwrap().total += 1;
    let third = start(3);
    until(|| third.health().wait().unwrap() == Health::Diverged);

    assert!(cluster.disk(2).count("import") > 0);
    second.shutdown().wait().unwrap();
    let second = start(2);
    assert_eq!(third.write(1).wait().unwrap(), 4);
    await_total(&second, 4);
}

#[test]
fn a_slow_export_delays_neither_writes_nor_the_result() {
    let cluster = Cluster::new_in(Network::Sockets, 3);
    let [first, _second, third] = [1, 2, 3].map(|id| start(&cluster, id));
    compare_all(&first);

    let (gate, opened) = std::sync::mpsc::channel();
    cluster.disk(3).lock().export_gate = Some(opened);
    until(|| compare(&first).replicas[2].digest == Err(NotCompared::Late));
    await_total(&third, first.write(1).wait().unwrap());

    drop(gate);
    assert!(!compare_all(&first).has_difference());
}

#[cfg(feature = "redb")]
#[test]
fn a_key_that_is_written_behind_the_back_of_a_disk_kv_is_found() {
    use raft_runtime::{Applying, DiskKv, DiskMachine, machines::KvCommand};

    let cluster = Cluster::new(3);
    let servers = [1, 2, 3].map(|id| {
        let mut database = DiskKv::open(cluster.path(&format!("database{id}")), 1 << 20).unwrap();
        if id == 2 {
            database.apply(&Applying::default(), KvCommand::put("stray", "1")).unwrap();
        }
        start_on_disk(cluster.config(id), database).unwrap()
    });
    servers[0].write(KvCommand::put("a", "b")).wait().unwrap();

    let compare_all = || {
        let comparisons = (0..1_000).map(|_| servers[0].admin().compare().wait().unwrap());
        comparisons.into_iter().find(Comparison::is_complete).unwrap()
    };
    assert_eq!(compare_all().diverged(), [NodeId(2)]);

    servers[0]
        .write(KvCommand::Set(raft_runtime::machines::Change::Delete("stray".into())))
        .wait()
        .unwrap();
    assert!(!compare_all().has_difference());
}
