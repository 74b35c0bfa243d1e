//! Recovery from a lost majority, interrupted by a power failure at every step.

use std::{net::TcpListener, sync::Arc, time::Duration};

use raft_core::{
    ClusterId, GroupId, HardState, Incarnation, NodeId, Options,
    chunk::SnapshotDigest,
    rsm::{
        Machine, Plain,
        machines::{Counter, CounterCommand},
    },
};
use raft_proptest::conform::Disk;
use raft_runtime::{
    Config, Maintenance, Recovery,
    store::{Files, Fs, Redb},
};

use super::{Contents, contents, disk_with, open};
use crate::crash_points;

/// Returns the directories of n1 and n2 out of four servers. Only n2 has the second write. n1 uses
/// redb, and n2 the file store.
fn survivors() -> [Contents; 2] {
    let listeners = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let peers: Vec<_> = (1..)
        .zip(listeners.iter().map(|listener| listener.local_addr().unwrap().to_string()))
        .collect();
    let disks = [(); 4].map(|()| Disk::default());

    let start = |id: u64| {
        let listener = &listeners[id as usize - 1];
        let disk = &disks[id as usize - 1];
        let config = Config::new()
            .id(id)
            .peers(peers.clone())
            .listener(listener.try_clone().unwrap())
            .fs(Arc::new(disk.clone()))
            .storage_options(|options| {
                options.segment_bytes = 4 << 10;
                options.reserve_bytes = 0;
            })
            .election_timeout(Duration::from_millis(200))
            .call_timeout(Duration::from_secs(60));
        let config = if id == 1 { config.store(Redb) } else { config.store(Files) };
        raft_runtime::start_with_format(config, Plain(Counter::default())).unwrap()
    };
    let servers = [1, 2, 3, 4].map(start);

    servers[0].write(CounterCommand::Add(3)).wait().unwrap();
    // Make n1 the leader, which proves that it has the first write.
    while servers[0].admin().members().wait().unwrap()[0] != NodeId(1) {
        let _repeated = servers[0].admin().transfer_to(1).wait();
    }

    servers[0].shutdown().wait().unwrap();
    servers[1].write(CounterCommand::Add(4)).wait().unwrap();
    for server in &servers[1..] {
        server.shutdown().wait().unwrap();
    }
    [contents(&disks[0]), contents(&disks[1])]
}

fn recover(disks: &[Disk; 2]) -> raft_runtime::Result<Recovery> {
    let dirs = disks.iter().map(|disk| Arc::new(disk.clone()) as Arc<dyn Fs>).collect();
    Maintenance::new().recover_in(dirs, Plain(Counter::default()))
}

/// Checks that both directories start as members of one cluster that has both writes.
fn check(disks: &[Disk; 2], recovery: &Recovery) {
    assert_eq!(recovery.source, NodeId(2));
    assert_eq!(recovery.lost, [NodeId(3), NodeId(4)]);

    let start = |id: u64| {
        let group = GroupId(SnapshotDigest::of(b"raft") >> 2);
        let blank = HardState::new(ClusterId(0), group, NodeId(id), Incarnation(1));
        let mut storage = open(&disks[id as usize - 1], None, false).unwrap();
        let machine = Plain(Counter::default());
        let (server, machine) = storage
            .start_server::<_, ()>((blank, 1), Options::default(), 1 << 20, machine)
            .unwrap();

        assert_eq!(machine.machine().0.query(()), 7);
        let node = server.node();
        assert_eq!(node.last().index.0, recovery.kept.index.0 + recovery.gap);
        assert_eq!(node.configuration_in_force_ref().voters(), [NodeId(1), NodeId(2)]);
        (node.origin().cluster, node.snapshot().cloned())
    };
    assert_eq!(start(1), start(2));
}

#[test]
fn a_recovery_that_is_interrupted_at_any_step_can_be_repeated() {
    let files = survivors();
    for victim in 0..2 {
        for step in crash_points() {
            let disks = files.each_ref().map(disk_with);
            disks[victim].cut_power(step);
            let is_complete = recover(&disks).is_ok();
            for disk in &disks {
                disk.crash(u64::from(step % 5));
            }

            let recovery = recover(&disks).unwrap_or_else(|why| panic!("step {step}: {why}"));
            check(&disks, &recovery);
            if is_complete {
                assert!(step > 10, "the recovery took only {step} steps");
                break;
            }
        }
    }
}
