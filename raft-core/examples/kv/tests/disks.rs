//! Disks that are lost, emptied, or were left in the middle of something.

mod common;

use std::{fs, path::Path, time::Duration};

use common::{KV, PATIENCE, wait_for};
use raft_core::{
    NodeId,
    rsm::machines::{KvCommand, KvQuery},
};
use raft_kv::{children::Children, client::Client};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn group(dir: &Path) -> Children {
    let mut servers = Children::new(KV.into(), dir, 3).unwrap();
    IDS.iter().for_each(|id| start(&mut servers, *id, &["--new"]));
    servers
}

fn start(servers: &mut Children, id: NodeId, more: &[&str]) {
    let book = servers.book.clone();
    servers.start(id, &book, more).unwrap();
}

fn client(servers: &Children) -> Client {
    servers.leader(PATIENCE).unwrap().1
}

fn kv(servers: &Children, arguments: &[&str]) -> (i32, String) {
    let book: Vec<String> = servers.book.values().cloned().collect();
    common::kv(&book.join(","), arguments)
}

/// Waits until the server has said this to its operator.
fn await_line(servers: &Children, id: NodeId, text: &str) {
    let says = || fs::read_to_string(servers.log(id)).unwrap_or_default().contains(text);
    wait_for(text, says);
}

/// All with the line that founded the group: whoever lost its disk has no vote for a past without the
/// write, and gets one when an operator says so.
#[test]
fn a_founder_that_lost_its_disk_helps_nobody_to_forget_a_write() {
    let [one, two, three] = IDS;
    let dir = tempfile::tempdir().unwrap();
    let mut servers = group(dir.path());
    client(&servers).write(KvCommand::put("a", "before")).unwrap();
    servers.kill(three).unwrap();
    client(&servers).write(KvCommand::put("a", "acknowledged")).unwrap();

    servers.kill(two).unwrap();
    fs::remove_dir_all(servers.data(two)).unwrap();
    start(&mut servers, two, &["--new"]);
    await_line(&servers, two, "the cluster knows another disk of n2");
    servers.kill(one).unwrap();
    start(&mut servers, three, &["--new"]);
    let alone = servers.leader(Duration::from_secs(5));
    assert!(
        alone.is_err(),
        "the two that are left have forgotten the write, and one of them leads"
    );

    start(&mut servers, one, &["--new"]);
    let answer = format!("{:?}", client(&servers).read(KvQuery::get("a")).unwrap());
    assert!(answer.contains("acknowledged"), "{answer}");
    for arguments in [["member", "remove", "2"], ["member", "add", "2"], ["member", "promote", "2"]]
    {
        let (code, text) = kv(&servers, &arguments);
        assert_eq!(code, 0, "{arguments:?}: {text}");
    }
    servers.kill(one).unwrap();
    let answer = format!("{:?}", client(&servers).read(KvQuery::get("a")).unwrap());
    assert!(answer.contains("acknowledged"), "its new disk counts: {answer}");
}

/// A group is founded by all its servers or not at all.
#[test]
fn founders_wait_for_each_other_and_say_for_whom() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 3).unwrap();
    let [one, two, three] = IDS;
    start(&mut servers, one, &["--new"]);
    start(&mut servers, three, &["--new"]);
    await_line(&servers, one, "waiting for n2:");
    servers.kill(three).unwrap();
    start(&mut servers, three, &["--new"]);
    start(&mut servers, two, &["--new"]);
    client(&servers).write(KvCommand::put("a", "b")).unwrap();
}

#[test]
fn what_an_interrupted_first_start_left_is_no_obstacle() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let data = servers.data(NodeId(1));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("FORMAT.new"), "raft-").unwrap();
    start(&mut servers, NodeId(1), &["--new"]);
    client(&servers).write(KvCommand::put("a", "b")).unwrap();
    servers.kill(NodeId(1)).unwrap();
    // Neither does half a snapshot stay for ever.
    fs::write(data.join("snapshot-7.new"), "half").unwrap();
    start(&mut servers, NodeId(1), &[]);
    client(&servers).write(KvCommand::put("a", "c")).unwrap();
    assert!(!data.join("snapshot-7.new").exists());
}
