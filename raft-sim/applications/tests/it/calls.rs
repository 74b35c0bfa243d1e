//! The promises that hold for every kind of call, and at every size.

use std::{
    pin::pin,
    task::{Context, Waker},
    time::Duration,
};

use raft_runtime::{Applying, Machine, SessionId};
use raft_sim::{Cluster, ClusterBuilder};
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);

/// Records the index of each call.
#[derive(Default, Serialize, Deserialize)]
struct Indexes {
    indexes: Vec<u64>,
    /// The deadlines of the ticks, which are all due at the next entry.
    deadlines: Vec<u64>,
}

impl Machine for Indexes {
    /// The number of ticks to cause.
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = Vec<u64>;

    fn apply(&mut self, at: &Applying, ticks: u64) -> u64 {
        self.indexes.push(at.index.0);
        self.deadlines = (0..ticks).rev().collect();
        at.index.0
    }

    fn query(&self, (): ()) -> Vec<u64> {
        self.indexes.clone()
    }

    fn session_ended(&mut self, at: &Applying, _: SessionId) {
        self.indexes.push(at.index.0);
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.deadlines.last().copied()
    }

    fn replicated_tick(&mut self, at: &Applying) {
        self.indexes.push(at.index.0);
        self.deadlines.pop();
    }
}

#[test]
fn each_call_has_a_higher_index_also_after_a_restart_from_a_snapshot() {
    let cluster = Cluster::new(1, Indexes::default);
    let handle = cluster.handle();
    let session = cluster.run(handle.session(60 * SECOND)).unwrap();

    cluster.run(handle.write(100)).unwrap();
    cluster.advance(SECOND);
    cluster.run(handle.admin().backup_to(Vec::new())).unwrap();
    let server = cluster.leader();
    cluster.crash(server);
    cluster.restart(server);

    cluster.run(session.close()).unwrap();
    let last = cluster.run(handle.write(0)).unwrap();
    let indexes = cluster.run(handle.read(())).unwrap();
    assert_eq!((indexes.len(), indexes.last()), (103, Some(&last)));
    assert!(indexes.is_sorted_by(|earlier, later| earlier < later), "{indexes:?}");
}

/// Replies with as many bytes as the command asks for, and counts the commands.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Verbose(u64);

impl Machine for Verbose {
    type Command = usize;
    type Reply = String;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, bytes: usize) -> String {
        self.0 += 1;
        "x".repeat(bytes)
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[test]
fn a_large_reply_is_delivered_whenever_the_leader_crashes() {
    const BYTES: usize = 200_000;

    for step in 0..12 {
        let cluster = ClusterBuilder::new(3).seed(step).start(Verbose::default);
        let handle = cluster.handle();
        cluster.run(handle.write(0)).unwrap();
        let leader = cluster.leader();

        let mut write = pin!(handle.write(BYTES));
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        cluster.advance(Duration::from_micros(400 * step));
        cluster.crash(leader);

        assert_eq!(cluster.run(write).map(|reply| reply.len()).ok(), Some(BYTES), "step {step}");
        assert_eq!(cluster.run(handle.read(())).unwrap(), 2);
    }
}
