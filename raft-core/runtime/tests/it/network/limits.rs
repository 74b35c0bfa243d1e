//! One setting limits the size of a command, and processes with different limits work together.

use raft_runtime::{Config, Error, Handle, Never, ReadLevel, Runtime, connect, start};

use crate::{
    harness::{LONG_TIMEOUT, Network, Site, single, wait_until},
    machines::texts::{Query, Texts, store},
};

const MIB: usize = 1 << 20;

fn await_written(server: &Handle<Texts>, bytes: usize) {
    let read = || server.read(Query::WrittenBytes).level(ReadLevel::Local).wait();
    wait_until("the replication", || read().is_ok_and(|written| written == bytes.to_string()));
}

#[track_caller]
fn assert_limit(handle: &Handle<Texts>, bytes: usize, limit: usize) {
    let error = handle.write(store(bytes)).timeout(LONG_TIMEOUT).wait().unwrap_err();
    let is_stated =
        matches!(error, Error::Rejected(Never::TooLarge { max }) if max == limit as u64);
    assert!(is_stated, "{error}");
}

#[test]
fn a_command_may_have_half_of_a_large_frame_and_survives_a_restart() {
    let site = Site::new(1, Network::Sockets);
    let server = site.start_texts(1, |config| config.frame_bytes_max(6 << 20));
    server.write(store(3 * MIB - 100)).wait().unwrap();
    assert_limit(&server, 3 * MIB + 1, 3 * MIB);
    server.shutdown().wait().unwrap();

    await_written(&site.start_texts(1, |config| config), 3 * MIB - 100);
}

#[test]
fn a_command_may_have_8_mib_by_default() {
    let server = start(single(), Texts::default()).unwrap();
    let client = connect::<Texts>(server.address()).unwrap();
    let host = Runtime::start(single()).unwrap();
    let group = host.group("texts", Texts::default()).unwrap();

    for handle in [&server, &client, &group] {
        handle.write(store(8 * MIB - 100)).timeout(LONG_TIMEOUT).wait().unwrap();
        assert_limit(handle, 8 * MIB + 1, 8 * MIB);
    }
}

#[test]
fn a_named_group_has_the_same_limit() {
    let host = Runtime::start(single().frame_bytes_max(8 << 20)).unwrap();
    let group = host.group("texts", Texts::default()).unwrap();

    group.write(store(4 * MIB - 100)).wait().unwrap();
    assert_limit(&group, 4 * MIB + 1, 4 * MIB);
}

#[test]
fn a_client_adopts_the_limit_of_its_server() {
    for frame_bytes in [64 << 10, 8 * MIB] {
        let server = start(single().frame_bytes_max(frame_bytes as u32), Texts::default()).unwrap();
        let client = connect::<Texts>(server.address()).unwrap();
        let half = frame_bytes / 2;

        client.write(store(half - 100)).timeout(LONG_TIMEOUT).wait().unwrap();
        let answer = client.read(Query::Produce(frame_bytes - 100)).timeout(LONG_TIMEOUT).wait();
        assert_eq!(answer.unwrap().len(), frame_bytes - 100);
        assert_limit(&client, half + 1, half);
        assert_limit(&client, 2 * frame_bytes, half);
    }
}

#[test]
fn servers_with_a_lower_limit_receive_and_pass_on_large_entries_and_snapshots() {
    let small = |config: Config| config.frame_bytes_max(4 << 10);
    let site = Site::new(3, Network::Sockets);
    let large = site.start_texts(1, |config| {
        config.frame_bytes_max(8 << 20).options(|options| {
            options.snapshot_keep_entries = 0;
            options.retained_entries_max = 1;
        })
    });
    let second = site.start_texts(2, small);
    let third = site.start_texts(3, small);
    large.admin().transfer_to(1).wait().unwrap();

    third.shutdown().wait().unwrap();
    large.write(store(2 * MIB)).wait().unwrap();
    await_written(&second, 2 * MIB);
    large.admin().backup_to(Vec::new()).wait().unwrap();
    let joiner = start(small(single().id(4).join([site.address(1)])), Texts::default()).unwrap();
    await_written(&joiner, 2 * MIB);

    large.shutdown().wait().unwrap();
    await_written(&site.start_texts(3, small), 2 * MIB);
}
