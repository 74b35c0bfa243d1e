//! The promises that hold for every kind of call, and at every size.

use std::{
    pin::pin,
    task::{Context, Waker},
    time::Duration,
};

use raft_sim::{Cluster, ClusterBuilder};

use crate::probe::{Command, Probe};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn each_call_has_a_higher_index_also_after_a_restart_from_a_snapshot() {
    let cluster = Cluster::new(1, Probe::default);
    let handle = cluster.handle();
    let session = cluster.run(handle.session(60 * SECOND)).unwrap();

    cluster.run(handle.write(Command::Ticks(100))).unwrap();
    cluster.advance(SECOND);
    cluster.run(handle.admin().backup_to(Vec::new())).unwrap();
    let server = cluster.leader();
    cluster.crash(server);
    cluster.restart(server);

    cluster.run(session.close()).unwrap();
    let last = cluster.run(handle.write(Command::Nothing)).unwrap().index;
    let indexes = cluster.run(handle.read(())).unwrap().indexes;
    assert_eq!((indexes.len(), indexes.last()), (103, Some(&last)));
    assert!(indexes.is_sorted_by(|earlier, later| earlier < later), "{indexes:?}");
}

#[test]
fn a_large_reply_is_delivered_whenever_the_leader_crashes() {
    const BYTES: usize = 200_000;

    for step in 0..12 {
        let cluster = ClusterBuilder::new(3).seed(step).start(Probe::default);
        let handle = cluster.handle();
        cluster.run(handle.write(Command::Nothing)).unwrap();
        let leader = cluster.leader();

        let mut write = pin!(handle.write(Command::Pad(BYTES)));
        assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        cluster.advance(Duration::from_micros(400 * step));
        cluster.crash(leader);

        let reply = cluster.run(write).unwrap_or_else(|error| panic!("step {step}: {error}"));
        assert_eq!(reply.padding.len(), BYTES, "step {step}");
        assert_eq!(cluster.run(handle.read(())).unwrap().commands, 2);
    }
}
