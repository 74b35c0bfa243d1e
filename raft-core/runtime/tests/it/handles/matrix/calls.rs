//! Writes, reads, and the events for leaders.

use raft_runtime::{Error, Health, Never, ReadLevel, Result};

use super::{
    account::Form,
    cluster::{ALL, Cluster, NO_SNAPSHOTS, SNAPSHOT_INTERVAL, Variant},
};
use crate::{
    harness::{SHORT_TIMEOUT, Task},
    machines::ledger::{Command, Query, add},
};

matrix!(
    VirtualSockets:
    each_write_is_applied_once_while_leaders_change_and_restart,
    reads_work_at_every_level_and_only_local_ones_without_a_quorum,
    the_state_and_a_client_survive_a_restart_of_all_servers,
    an_oversized_command_is_rejected_and_later_writes_succeed,
    a_failed_query_or_callback_goes_to_its_caller,
    calls_fail_without_effect_after_a_shutdown,
    the_leader_is_notified_of_its_term_and_of_applied_commands,
);

fn each_write_is_applied_once_while_leaders_change_and_restart<M: Form>(variant: Variant) {
    const WRITES: u64 = 150;
    let mut cluster = Cluster::<M>::stopped(variant);
    cluster.snapshot_interval = WRITES;
    cluster.start(&ALL);
    let handles = [cluster.server(1), cluster.client(2), cluster.client(3)];

    let writers = handles.each_ref().map(|handle| {
        let handle = handle.clone();
        Task::spawn(async move {
            let mut totals = Vec::new();
            for _ in 0..WRITES {
                totals.push(handle.write(Command::Add(1)).await.unwrap());
            }
            totals
        })
    });
    for id in [2, 3, 2] {
        let _may_lag = cluster.server(1).admin().transfer_to(id).timeout(SHORT_TIMEOUT).wait();
        cluster.stop(&[id]);
        cluster.start(&[id]);
    }

    let mut totals: Vec<u64> = writers.into_iter().flat_map(Task::join).collect();
    totals.sort_unstable();
    assert_eq!(totals, Vec::from_iter(1..=3 * WRITES));
    cluster.await_total(3 * WRITES);
}

fn reads_work_at_every_level_and_only_local_ones_without_a_quorum<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let server = cluster.server(1);
    let client = cluster.client(1);

    let mut total = 0;
    for level in [ReadLevel::Linearizable, ReadLevel::Lease, ReadLevel::ThroughLog] {
        total += 7;
        assert_eq!(add(&client, 7), total);
        for handle in [&server, &cluster.server(2), &cluster.server(3), &client] {
            assert_eq!(handle.read(Query::Total).level(level).wait().unwrap(), total);
        }
    }
    cluster.await_total(total);
    assert_eq!(client.health().wait().unwrap(), Health::Ready);

    cluster.stop(&[2, 3]);
    cluster.await_health(1, Health::NoLeader);
    assert_eq!(server.read(Query::Total).level(ReadLevel::Local).wait().unwrap(), total);
    let read = server.read(Query::Total).timeout(SHORT_TIMEOUT).wait();
    assert!(matches!(read, Err(Error::TimedOut(_))), "{read:?}");
    assert_eq!(client.health().timeout(SHORT_TIMEOUT).wait().unwrap(), Health::NoLeader);
}

fn the_state_and_a_client_survive_a_restart_of_all_servers<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    cluster.count_up(2 * SNAPSHOT_INTERVAL);
    assert_eq!(add(&client, 100), 2 * SNAPSHOT_INTERVAL + 100);

    cluster.stop(&ALL);
    cluster.start(&ALL);
    cluster.await_total(2 * SNAPSHOT_INTERVAL + 100);
    assert_eq!(add(&client, 1), 2 * SNAPSHOT_INTERVAL + 101);
}

fn an_oversized_command_is_rejected_and_later_writes_succeed<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let command_of = |bytes| Command::Ignore("x".repeat(bytes));
    add(&cluster.server(1), 5);

    for handle in [cluster.server(1), cluster.client(1)] {
        for bytes in [600 << 10, 2 << 20] {
            let error = handle.write(command_of(bytes)).wait().unwrap_err();
            assert!(matches!(error, Error::Rejected(Never::TooLarge { .. })), "{error}");
        }
        assert_eq!(handle.write(command_of(400 << 10)).wait().unwrap(), 5);
    }
}

#[track_caller]
fn assert_machine_failed(result: Result<u64>, cause: &str) {
    let Err(Error::Rejected(Never::MachineFailed(message))) = result else { panic!("{result:?}") };
    assert!(message.contains(cause), "{message}");
}

fn a_failed_query_or_callback_goes_to_its_caller<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let leader = cluster.leader();
    let handles = [cluster.server(leader), cluster.server(leader % 3 + 1), cluster.client(1)];

    for (total, handle) in (1..).zip(handles) {
        assert_machine_failed(handle.read(Query::Fail).wait(), "no such row");
        assert_machine_failed(handle.read(Query::Panic).wait(), "part of the test");
        assert_machine_failed(handle.watch(Query::Fail).next().wait(), "no such row");
        assert_machine_failed(handle.watch(Query::PanicInScope).next().wait(), "panicked");
        assert_machine_failed(handle.write(Command::PanicInNeeds).wait(), "panicked");
        assert_eq!(add(&handle, 1), total);
    }
    cluster.await_total(3);
}

fn calls_fail_without_effect_after_a_shutdown<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let server = cluster.server(1);
    let mut watch = server.watch(Query::Total);
    assert_eq!(watch.next().wait().unwrap(), 0);

    cluster.stop(&[1]);
    assert!(matches!(server.write(Command::Add(1)).wait(), Err(Error::Stopped)));
    assert!(matches!(watch.next().wait(), Err(Error::Stopped)));
    server.stopped().wait().unwrap();
    assert_eq!(cluster.server(2).read(Query::Total).wait().unwrap(), 0);
}

fn the_leader_is_notified_of_its_term_and_of_applied_commands<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::stopped(variant);
    cluster.snapshot_interval = NO_SNAPSHOTS;
    cluster.start(&ALL);
    cluster.await_total(0);
    cluster.elect(1);

    let first = cluster.server(1);
    let second = cluster.server(2);
    let mut applied_at_first = first.applied();
    let mut applied_at_second = second.applied();
    let leadership = first.leadership().wait().unwrap();
    assert!(matches!(second.leadership().timeout(SHORT_TIMEOUT).wait(), Err(Error::TimedOut(_))));
    assert!(matches!(cluster.client(1).leadership().wait(), Err(Error::NotAServer)));

    add(&second, 3);
    let applied = applied_at_first.next().wait().unwrap();
    assert_eq!(applied.command, Command::Add(3));
    assert_eq!(applied.reply, 3);

    cluster.elect(2);
    leadership.lost().wait().unwrap();
    assert!(second.leadership().wait().unwrap().term() > leadership.term());
    let repeated = applied_at_second.next().wait().unwrap();
    assert_eq!(repeated.index, applied.index, "the new leader repeats the command");
}
