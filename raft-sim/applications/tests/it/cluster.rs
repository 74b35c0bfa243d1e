//! `Cluster`, as an application's unit tests use it.

use std::{
    collections::{BTreeSet, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    task::{Context, Waker},
    time::Duration,
};

use raft_runtime::{Applying, Error, GroupConfig, Machine, NodeId, ReadLevel, Runtime, SessionId};
use raft_sim::{Cluster, ClusterBuilder};
use serde::{Deserialize, Serialize};

use crate::probe::{self, Probe};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Queue {
    items: VecDeque<u32>,
    locks: BTreeSet<SessionId>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Push(u32),
    Pop,
    Lock,
}

impl Machine for Queue {
    type Command = Command;
    type Reply = Option<u32>;
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, at: &Applying, command: Command) -> Option<u32> {
        match command {
            Command::Push(item) => self.items.push_back(item),
            Command::Pop => return self.items.pop_front(),
            Command::Lock => {
                if let Some(session) = at.session {
                    self.locks.insert(session);
                }
            }
        }
        None
    }

    fn query(&self, (): ()) -> usize {
        self.items.len() + self.locks.len()
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.locks.remove(&session);
    }
}

fn panic_of<T>(test: impl FnOnce() -> T) -> String {
    *catch_unwind(AssertUnwindSafe(test)).err().unwrap().downcast().unwrap()
}

#[test]
fn writes_survive_a_crash_of_the_leader_and_a_power_loss_of_all() {
    let cluster = Cluster::new(3, Queue::default);
    let queue = cluster.handle();
    for item in 0..50 {
        cluster.run(queue.write(Command::Push(item))).unwrap();
    }

    let old = cluster.leader();
    cluster.crash(old);
    assert_eq!(cluster.run(queue.read(())).unwrap(), 50);
    assert_ne!(cluster.leader(), old);

    for node in cluster.nodes() {
        cluster.power_loss(node);
    }
    for node in cluster.nodes() {
        cluster.restart(node);
    }
    assert_eq!(cluster.run(queue.write(Command::Pop)).unwrap(), Some(0));
}

#[test]
fn a_write_is_applied_once_whenever_the_leader_loses_power() {
    for seed in 0..12 {
        let cluster = ClusterBuilder::new(3).seed(seed).start(Queue::default);
        let queue = cluster.handle();
        let leader = cluster.leader();
        cluster.run(queue.write(Command::Push(0))).unwrap();

        let mut write = pin!(queue.write(Command::Push(1)));
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        cluster.advance(Duration::from_micros(300 * seed));
        cluster.power_loss(leader);
        cluster.restart(leader);

        cluster.run(write).unwrap();
        assert_eq!(cluster.run(queue.read(())).unwrap(), 2, "seed {seed}");
    }
}

#[test]
fn a_minority_serves_only_local_reads_until_the_partition_heals() {
    let cluster = Cluster::new(3, Queue::default);
    let old = cluster.leader();
    let isolated = cluster.handle_of(old);
    cluster.partition([old]);
    let majority = cluster.handle_of(cluster.leader());
    assert_ne!(majority.node(), Some(old));

    cluster.run(async {
        majority.write(Command::Push(1)).await.unwrap();
        assert!(matches!(isolated.read(()).await, Err(Error::TimedOut(_))));
        assert_eq!(isolated.read(()).level(ReadLevel::Local).await.unwrap(), 0);
        cluster.heal();
        assert_eq!(isolated.read(()).await.unwrap(), 1);
    });
}

#[test]
fn all_members_can_be_replaced() {
    let cluster = Cluster::new(1, Queue::default);
    let queue = cluster.handle();
    for item in 0..50 {
        cluster.run(queue.write(Command::Push(item))).unwrap();
    }

    let new = cluster.add();
    let local = cluster.handle_of(new).read(()).level(ReadLevel::Local);
    assert_eq!(cluster.run(local).unwrap(), 50);

    cluster.run(queue.admin().remove(NodeId(1))).unwrap();
    cluster.crash(NodeId(1));
    cluster.restart(new);
    assert_eq!(cluster.run(queue.admin().members()).unwrap(), [new]);
    assert_eq!(cluster.run(queue.write(Command::Pop)).unwrap(), Some(0));
}

#[test]
fn a_session_ends_with_its_process_and_a_watch_sees_that() {
    let cluster = Cluster::new(3, Queue::default);
    let mut changes = cluster.handle().watch(());
    let session = cluster.run(cluster.handle_of(NodeId(2)).session(5 * SECOND)).unwrap();
    cluster.run(session.write(Command::Lock)).unwrap();
    cluster.advance(20 * SECOND);
    assert_eq!(cluster.run(changes.next()).unwrap(), 1);

    cluster.crash(NodeId(2));
    assert_eq!(cluster.run(changes.next()).unwrap(), 0);
}

#[test]
fn a_server_that_shuts_down_can_be_started_again() {
    let cluster = Cluster::new(3, Queue::default);
    let leader = cluster.leader();
    cluster.run(cluster.handle_of(leader).write(Command::Push(1))).unwrap();
    cluster.run(cluster.handle_of(leader).shutdown()).unwrap();
    assert!(panic_of(|| cluster.handle_of(leader)).contains("is down"));
    cluster.restart(leader);
    assert_eq!(cluster.run(cluster.handle_of(leader).read(())).unwrap(), 1);
}

#[test]
fn a_seed_determines_the_whole_run() {
    let run = |seed| {
        let cluster = ClusterBuilder::new(3).seed(seed).start(Queue::default);
        cluster.crash(cluster.leader());
        cluster.run(cluster.handle().write(Command::Pop)).unwrap();
        cluster.elapsed()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

fn cluster_with_short_time_limit() -> Cluster<Queue> {
    ClusterBuilder::new(3).time_limit(3 * SECOND).start(Queue::default)
}

#[test]
fn a_blocking_wait_fails_and_points_to_run() {
    let cluster = cluster_with_short_time_limit();
    let queue = cluster.handle();
    let error = queue.read(()).wait().unwrap_err().to_string();
    assert!(error.contains("Cluster::run"), "{error}");
}

#[test]
fn a_future_that_never_completes_panics_at_the_time_limit() {
    let cluster = cluster_with_short_time_limit();
    let queue = cluster.handle();

    let text = panic_of(|| cluster.run(std::future::pending::<()>()));
    assert!(text.contains("has not completed within 3"), "{text}");
    let text = panic_of(|| cluster.run(async { while queue.sleep(SECOND).await.is_ok() {} }));
    assert!(text.contains("has not completed within 3"), "{text}");
}

#[test]
fn a_wait_for_a_leader_without_a_majority_describes_the_faults() {
    let cluster = cluster_with_short_time_limit();
    cluster.crash(NodeId(1));
    cluster.partition([NodeId(2)]);

    let text = panic_of(|| cluster.leader());
    assert!(text.contains("n1 is down"), "{text}");
    assert!(text.contains("partitioned from n1, n3"), "{text}");
}

#[test]
fn an_unknown_node_panics_with_the_valid_ids() {
    let cluster = Cluster::new(3, Queue::default);
    assert!(panic_of(|| cluster.crash(NodeId(4))).contains("the ids are 1 to 3"));
}

#[test]
fn named_groups_survive_a_power_loss_of_all_hosts() {
    let names = ["a", "b"];
    let open = move |host: &Runtime| {
        names.iter().try_for_each(|name| host.group(*name, Queue::default()).map(drop))
    };
    let cluster = ClusterBuilder::new(3).start_with_groups(open);
    let client = cluster.runtime();
    let queues = names.map(|name| client.handle::<Queue>(name).unwrap());
    cluster.run(queues[0].write(Command::Push(1))).unwrap();

    for node in cluster.nodes() {
        cluster.power_loss(node);
    }
    for node in cluster.nodes() {
        cluster.restart(node);
    }
    assert_eq!(queues.each_ref().map(|queue| cluster.run(queue.read(())).unwrap()), [1, 0]);

    let host = cluster.runtime_of(cluster.leader());
    cluster.run(host.delete_group("a")).unwrap();
    assert_eq!(cluster.run(client.all_groups()).unwrap().len(), 1);
}

#[test]
fn a_deposed_leader_does_not_answer_from_its_outdated_catalogue() {
    let builder = ClusterBuilder::new(3).options(|options| options.check_quorum = false);
    let cluster = builder.start_with_groups(|_| Ok(()));
    let deposed = cluster.leader();
    let outdated = cluster.runtime_of(deposed);
    assert!(cluster.run(outdated.all_groups()).unwrap().is_empty());

    cluster.partition([deposed]);
    cluster.advance(5 * SECOND);
    let leader = cluster.leader();
    let config = GroupConfig::new("new").members([leader]);
    let queue = cluster.runtime_of(leader).group(config, Queue::default()).unwrap();
    cluster.run(queue.write(Command::Push(1))).unwrap();

    assert!(matches!(cluster.run(outdated.all_groups()), Err(Error::TimedOut(_))));
    assert!(matches!(cluster.run(outdated.delete_group("new")), Err(Error::TimedOut(_))));
    assert!(matches!(cluster.run(outdated.admin().backup_to(Vec::new())), Err(Error::TimedOut(_))));
}

#[test]
fn a_leftover_of_a_deleted_group_does_not_bar_a_replica_of_its_successor() {
    // Without check-quorum, the leftover stays the leader of its group.
    let builder = ClusterBuilder::new(4).options(|options| options.check_quorum = false);
    let cluster = builder.start_with_groups(|_| Ok(()));
    let leader = cluster.leader();
    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    let [leftover, third, joiner] = others[..] else { panic!("{others:?}") };

    // The old group has commands that a queue would misread.
    let members = [leftover, leader, third];
    let old = members.map(|node| {
        let config = GroupConfig::new("a").members(members).never_idle();
        cluster.runtime_of(node).group(config, Probe::default()).unwrap()
    });
    cluster.run(old[0].write(probe::Command::Pad(1))).unwrap();
    cluster.run(old[0].admin().transfer_to(leftover)).unwrap();
    cluster.advance(2 * SECOND);

    cluster.partition([leftover]);
    let host = cluster.runtime_of(leader);
    cluster.run(host.delete_group("a")).unwrap();
    cluster.advance(10 * SECOND);
    let new = host.group(GroupConfig::new("a").members([leader]), Queue::default()).unwrap();
    cluster.run(new.write(Command::Push(1))).unwrap();
    cluster.advance(2 * SECOND);

    // The joiner knows the new row, but reaches only the leftover. They are no quorum of the hosts.
    cluster.heal();
    cluster.partition([leftover, joiner]);
    cluster.advance(10 * SECOND);
    let config = GroupConfig::new("a").join();
    let joining = cluster.runtime_of(joiner).group(config, Queue::default()).unwrap();
    let stopped = cluster.run(joining.stopped().timeout(10 * SECOND));
    assert!(matches!(stopped, Err(Error::TimedOut(_))), "{stopped:?}");

    cluster.heal();
    cluster.advance(30 * SECOND);
    assert_eq!(cluster.run(joining.read(()).level(ReadLevel::Local)).unwrap(), 1);
}
