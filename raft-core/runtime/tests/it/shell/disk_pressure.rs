//! Slow and full disks under the main group and under named groups.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use raft_runtime::{Config, Error, Handle, Health, Never, NodeId, Runtime, start};

use super::{Command, Queue, disk::Disk, enqueue};
use crate::harness::{Network, Site, quick_elections, wait_until};

/// Returns the configurations of three servers, and their disks.
fn three() -> ([Config; 3], [Arc<Disk>; 3]) {
    let site = Site::new(3, Network::InProcess).with(quick_elections);
    let disks = <[Arc<Disk>; 3]>::default();
    let configs = [1, 2, 3]
        .map(|id| site.config_without_directory(id).fs(disks[id as usize - 1].directory()));
    (configs, disks)
}

fn open_on_all(hosts: &[Runtime; 3]) -> [Handle<Queue>; 3] {
    hosts.each_ref().map(|host| host.group("queue", Queue::default()).unwrap())
}

fn assert_leadership_moves_to_room(replicas: &[Handle<Queue>; 3], disks: &[Arc<Disk>; 3]) {
    let admin = replicas[2].admin();
    wait_until("n1 leads", || admin.transfer_to(1).wait().is_ok());
    disks[..2].iter().for_each(|disk| disk.is_nearly_full.store(true, SeqCst));

    wait_until("n3 leads", || admin.members().wait().unwrap()[0] == NodeId(3));
    replicas[0].write(enqueue("a")).wait().unwrap();
}

#[test]
fn the_leader_of_the_main_group_hands_over_to_a_voter_with_room() {
    let (configs, disks) = three();
    let servers = configs.map(|config| start(config, Queue::default()).unwrap());
    assert_leadership_moves_to_room(&servers, &disks);
}

#[test]
fn the_leader_of_a_named_group_hands_over_to_a_voter_with_room() {
    let (configs, disks) = three();
    let hosts = configs.map(|config| Runtime::start(config).unwrap());
    assert_leadership_moves_to_room(&open_on_all(&hosts), &disks);
}

/// Fills all disks, and empties a queue that does not implement `command_frees_space`.
fn assert_can_be_purged(replicas: &[Handle<Queue>; 3], disks: &[Arc<Disk>; 3]) {
    let is_out_of_space = |result| matches!(result, Err(Error::Rejected(Never::OutOfSpace)));
    let [queue, other, _] = replicas;
    for item in ["a", "b", "c"] {
        queue.write(enqueue(item)).wait().unwrap();
    }

    disks.iter().for_each(|disk| disk.is_nearly_full.store(true, SeqCst));
    wait_until("the disks are low", || {
        let servers = queue.admin().status().wait().unwrap();
        servers
            .iter()
            .all(|server| server.status.as_ref().is_ok_and(|it| it.health == Some(Health::DiskLow)))
    });

    let is_done = AtomicBool::new(false);
    let dequeued = std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while !is_done.load(SeqCst) {
                    assert!(is_out_of_space(other.write(enqueue("x")).wait()));
                }
            });
        }

        let dequeued = queue.session(Duration::from_secs(60)).wait().and_then(|session| {
            let in_session = session.write(Command::Dequeue).wait()?;
            Ok([
                in_session,
                queue.write(Command::Dequeue).wait()?,
                other.write(Command::Dequeue).wait()?,
            ])
        });
        is_done.store(true, SeqCst);
        dequeued
    });

    assert_eq!(dequeued.unwrap(), ["a", "b", "c"].map(|item| Some(item.to_owned())));
    assert!(is_out_of_space(queue.write(Command::Dequeue).wait()), "nothing is left to free");
    assert_eq!(queue.read(()).wait().unwrap(), 0);

    disks.iter().for_each(|disk| disk.is_nearly_full.store(false, SeqCst));
    wait_until("writes are accepted", || queue.write(enqueue("d")).wait().is_ok());
    assert_eq!(queue.read(()).wait().unwrap(), 1);
}

#[test]
fn the_main_group_is_purged_on_full_disks_during_a_stream_of_writes() {
    let (configs, disks) = three();
    let servers = configs.map(|config| start(config, Queue::default()).unwrap());
    assert_can_be_purged(&servers, &disks);
}

#[test]
fn a_named_group_is_purged_on_full_disks_during_a_stream_of_writes() {
    let (configs, disks) = three();
    let hosts = configs.map(|config| Runtime::start(config).unwrap());
    assert_can_be_purged(&open_on_all(&hosts), &disks);
}

#[test]
fn a_host_is_stalled_while_the_write_of_a_named_group_hangs() {
    let (configs, disks) = three();
    let hosts = configs.map(|config| Runtime::start(config).unwrap());
    let [queue, ..] = open_on_all(&hosts);
    let health = || hosts[2].health().wait().unwrap();
    wait_until("n1 leads", || queue.admin().transfer_to(1).wait().is_ok());
    wait_until("n3 is ready", || health() == Health::Ready);

    let syncs = disks[2].syncs.lock();
    queue.write(enqueue("a")).wait().unwrap();
    wait_until("n3 has stalled", || health() == Health::Stalled);

    drop(syncs);
    wait_until("n3 is ready again", || health() == Health::Ready);
}

/// Makes n1 the leader, and then slows its disk down, but not so far that it counts as stalled.
fn assert_leadership_leaves_a_slow_disk(replicas: &[Handle<Queue>; 3], disks: &[Arc<Disk>; 3]) {
    let admin = replicas[2].admin();
    wait_until("n1 leads", || admin.transfer_to(1).wait().is_ok());

    disks[0].is_slow.store(true, SeqCst);
    wait_until("another node leads", || {
        replicas[2].write(enqueue("a")).wait().unwrap();
        admin.members().wait().unwrap()[0] != NodeId(1)
    });
}

#[test]
fn the_leader_of_the_main_group_hands_over_if_its_disk_is_slow() {
    let (configs, disks) = three();
    let servers = configs.map(|config| start(config, Queue::default()).unwrap());
    assert_leadership_leaves_a_slow_disk(&servers, &disks);
}

#[test]
fn the_leader_of_a_named_group_hands_over_if_its_disk_is_slow() {
    let (configs, disks) = three();
    let hosts = configs.map(|config| Runtime::start(config).unwrap());
    assert_leadership_leaves_a_slow_disk(&open_on_all(&hosts), &disks);
}
