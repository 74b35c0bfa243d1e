//! Disks that are lost, emptied or left behind by a crash.

use std::{fs, path::Path, time::Duration};

use raft_core::{
    NodeId,
    rsm::machines::{KvCommand, KvQuery},
};
use raft_kv::children::Children;

use crate::{Exit, KV, client_of, run_kv, wait_for};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn start_cluster(dir: &Path) -> Children {
    let mut servers = Children::new(KV.into(), dir, 3).unwrap();
    IDS.iter().for_each(|id| start(&mut servers, *id, &["--new"]));
    servers
}

fn start(servers: &mut Children, id: NodeId, flags: &[&str]) {
    let book = servers.book.clone();
    servers.start(id, &book, flags).unwrap();
}

fn put(servers: &Children, value: &'static str) {
    client_of(servers).write(KvCommand::put("a", value)).wait().unwrap();
}

/// Returns the `Debug` text of the item that [`put`] writes.
fn read(servers: &Children) -> String {
    format!("{:?}", client_of(servers).read(KvQuery::get("a")).wait().unwrap())
}

fn kv(servers: &Children, arguments: &[&str]) -> Exit {
    let book: Vec<String> = servers.book.values().cloned().collect();
    run_kv(&book.join(","), arguments)
}

/// Waits until the server's log contains `text`.
fn await_line(servers: &Children, id: NodeId, text: &str) {
    let is_logged = || fs::read_to_string(servers.log(id)).unwrap_or_default().contains(text);
    wait_for(text, is_logged);
}

/// Every server restarts with `--new`. The one that has lost its disk must not vote until an operator
/// adds it again, because it could elect a leader that lacks the write.
#[test]
fn a_member_that_lost_its_disk_does_not_vote_until_it_is_added_again() {
    let [n1, n2, n3] = IDS;
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start_cluster(dir.path());
    put(&servers, "before");
    servers.kill(n3).unwrap();
    put(&servers, "acknowledged");

    servers.kill(n2).unwrap();
    fs::remove_dir_all(servers.data(n2)).unwrap();
    start(&mut servers, n2, &["--new"]);
    await_line(&servers, n2, "the cluster knows another disk of n2");

    servers.kill(n1).unwrap();
    start(&mut servers, n3, &["--new"]);
    let alone = servers.connect(Duration::from_secs(5));
    assert!(
        alone.is_err(),
        "the two that are left have forgotten the write, and one of them leads"
    );

    start(&mut servers, n1, &["--new"]);
    let answer = read(&servers);
    assert!(answer.contains("acknowledged"), "{answer}");

    for change in ["remove", "add", "promote"] {
        let Exit { code, text } = kv(&servers, &["member", change, "2"]);
        assert_eq!(code, 0, "{change}: {text}");
    }

    servers.kill(n1).unwrap();
    let answer = read(&servers);
    assert!(answer.contains("acknowledged"), "n2 must have caught up: {answer}");
}

#[test]
fn a_bootstrap_waits_for_all_initial_members_and_names_the_missing_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 3).unwrap();
    let [n1, n2, n3] = IDS;
    start(&mut servers, n1, &["--new"]);
    start(&mut servers, n3, &["--new"]);
    await_line(&servers, n1, "waiting for n2:");

    servers.kill(n3).unwrap();
    start(&mut servers, n3, &["--new"]);
    start(&mut servers, n2, &["--new"]);
    put(&servers, "b");
}

#[test]
fn files_of_an_interrupted_start_are_cleaned_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let data = servers.data(NodeId(1));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("FORMAT.new"), "raft-").unwrap();

    start(&mut servers, NodeId(1), &["--new"]);
    put(&servers, "b");
    servers.kill(NodeId(1)).unwrap();

    // An unfinished snapshot is deleted too.
    fs::write(data.join("snapshot-7"), "half").unwrap();
    start(&mut servers, NodeId(1), &[]);
    put(&servers, "c");
    assert!(!data.join("snapshot-7").exists());
}
