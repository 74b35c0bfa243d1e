//! Disks that are lost, emptied or left behind by a crash.

use std::{fs, time::Duration};

use raft_core::{
    NodeId,
    rsm::machines::{KvCommand, KvQuery},
};

use crate::{Exit, group::Group, wait_for};

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn put(group: &Group, value: &'static str) {
    group.client().write(KvCommand::put("a", value)).wait().unwrap();
}

/// Returns the `Debug` text of the item that [`put`] writes.
fn read(group: &Group) -> String {
    format!("{:?}", group.client().read(KvQuery::get("a")).wait().unwrap())
}

/// Waits until the server's log contains `text`.
fn await_line(group: &Group, id: NodeId, text: &str) {
    let is_logged = || fs::read_to_string(group.servers.log(id)).unwrap_or_default().contains(text);
    wait_for(text, is_logged);
}

/// Every server restarts with `--new`. The one that has lost its disk must not vote until an operator
/// adds it again, because it could elect a leader that lacks the write.
#[test]
fn a_member_that_lost_its_disk_does_not_vote_until_it_is_added_again() {
    let [n1, n2, n3] = IDS;
    let mut group = Group::start(3);
    put(&group, "before");
    group.servers.kill(n3).unwrap();
    put(&group, "acknowledged");

    group.servers.kill(n2).unwrap();
    fs::remove_dir_all(group.servers.data(n2)).unwrap();
    group.run(n2, &["--new"]);
    await_line(&group, n2, "the cluster knows another disk of n2");

    group.servers.kill(n1).unwrap();
    group.run(n3, &["--new"]);
    let alone = group.servers.connect(Duration::from_secs(5));
    assert!(
        alone.is_err(),
        "the two that are left have forgotten the write, and one of them leads"
    );

    group.run(n1, &["--new"]);
    let answer = read(&group);
    assert!(answer.contains("acknowledged"), "{answer}");

    for change in ["remove", "add", "promote"] {
        let Exit { code, text } = group.kv_on_all(&["member", change, "2"]);
        assert_eq!(code, 0, "{change}: {text}");
    }

    group.servers.kill(n1).unwrap();
    let answer = read(&group);
    assert!(answer.contains("acknowledged"), "n2 must have caught up: {answer}");
}

#[test]
fn a_bootstrap_waits_for_all_initial_members_and_names_the_missing_one() {
    let mut group = Group::stopped(3);
    let [n1, n2, n3] = IDS;
    group.run(n1, &["--new"]);
    group.run(n3, &["--new"]);
    await_line(&group, n1, "waiting for n2:");

    group.servers.kill(n3).unwrap();
    group.run(n3, &["--new"]);
    group.run(n2, &["--new"]);
    put(&group, "b");
}

#[test]
fn files_of_an_interrupted_start_are_cleaned_up() {
    let mut group = Group::stopped(1);
    let data = group.servers.data(NodeId(1));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("FORMAT.new"), "raft-").unwrap();

    group.run(NodeId(1), &["--new"]);
    put(&group, "b");
    group.servers.kill(NodeId(1)).unwrap();

    // An unfinished snapshot is deleted too.
    fs::write(data.join("snapshot-7"), "half").unwrap();
    group.run(NodeId(1), &[]);
    put(&group, "c");
    assert!(!data.join("snapshot-7").exists());
}
