//! The replicated address book.

use std::collections::BTreeMap;

use raft_core::{
    Instant, NodeId, Options, ProposeError,
    rsm::{Plain, Replica, Response, Write, WriteError},
};

use crate::{
    rig::{MS, with},
    rsm::{replica::Sum, world::World},
};

/// The offset of the format version in snapshot data.
const FORMAT_AT: usize = 8;

fn book(port: u16) -> BTreeMap<NodeId, String> {
    (1..=3).map(|id| (NodeId(id), format!("n{id}:{port}"))).collect()
}

fn world(nodes: u64) -> World<Plain<Sum>> {
    let options = with(|o| {
        o.snapshot_entries = 8;
        o.snapshot_keep_entries = 0;
    });
    World::new(nodes, options, || Plain(Sum(0)))
}

#[test]
fn the_book_reaches_every_replica_through_the_log_or_a_snapshot() {
    let mut world = world(3);
    assert_eq!(world.write(&Write::SetAddresses(book(1))), Response::Set);
    assert_eq!(world.write(&Write::SetAddresses(book(2))), Response::Set);
    for _ in 0..40 {
        world.write(&Write::Run(1));
    }

    world.join(4);
    assert!(world.loaded > 0);
    world.restart(1).unwrap();

    world.assert_equal();
    for host in &world.hosts {
        assert_eq!(**host.replica.machine_half().addresses(), book(2));
    }
}

#[test]
fn snapshots_keep_format_1_while_the_book_is_empty() {
    let mut world = world(1);
    assert_eq!(world.assert_equal()[FORMAT_AT], 1);

    world.write(&Write::SetAddresses(book(1)));
    assert_eq!(world.assert_equal()[FORMAT_AT], 2);

    world.write(&Write::SetAddresses(BTreeMap::new()));
    assert_eq!(world.assert_equal()[FORMAT_AT], 1);
}

#[test]
fn a_book_above_the_limit_is_rejected() {
    let mut world = world(1);
    let leader = world.leader();

    // The count, the id and the length take 5 bytes.
    let book_of_length = |len| Write::SetAddresses([(NodeId(1), "a".repeat(len))].into());
    assert_eq!(world.write(&book_of_length(65_531)), Response::Set);

    let too_large = WriteError::Node(ProposeError::TooLarge { max: 65_536 });
    assert_eq!(world.propose(leader, &book_of_length(65_532)), Err(too_large));
}

#[test]
fn a_restored_cluster_forgets_the_addresses_in_its_backup() {
    let mut world = world(1);
    world.write(&Write::SetAddresses(book(1)));
    world.wait(500 * MS);
    for _ in 0..20 {
        world.write(&Write::Run(1));
    }

    for (is_backup, expected) in [(false, book(1)), (true, BTreeMap::new())] {
        let (mut boot, image) = world.hosts[0].disk.boot();
        if is_backup {
            boot.tamper().snapshot.as_mut().unwrap().stamp = 0;
        }

        let machine = Plain(Sum(0));
        let replica = Replica::boot(Options::default(), boot, machine, image, Instant(0)).unwrap();
        assert_eq!(**replica.machine_half().addresses(), expected);
    }
}
