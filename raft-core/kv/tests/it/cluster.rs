//! Clusters of real processes in ordinary use.

use std::{
    fs,
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
    thread,
};

use raft_core::{
    NodeId,
    client::protocol::Book,
    rsm::machines::{Change, Expect, Kv, KvAnswer, KvCommand, KvQuery, KvReply},
};
use raft_kv::children::Children;
use raft_runtime::Handle;
use rustix::process::Signal;

use crate::{Exit, KV, client_of, group::Group, result_of, wait_for};

fn get(client: &Handle<Kv>, key: &str) -> Option<String> {
    let answer = client.read(KvQuery::get(key.to_owned())).wait().unwrap();
    let KvAnswer::Item(item) = answer else { panic!("one key was asked for") };
    item.map(|item| String::from_utf8(item.value.to_vec()).unwrap())
}

#[test]
fn every_command_works() {
    let group = Group::start(3);
    let kv = |arguments: &[&str]| group.kv_on_all(arguments);

    assert_eq!(kv(&["put", "a", "one\u{1b}[2J"]), Exit::new(0, "written, version 1\n"));
    assert_eq!(kv(&["get", "a"]), Exit::new(0, "one\u{1b}[2J\n"));
    assert_eq!(kv(&["get", "a", "--raw"]), Exit::new(0, "one\u{1b}[2J"));

    assert_eq!(kv(&["cas", "a", "two", "--absent"]).code, 1);
    assert_eq!(kv(&["cas", "a", "two", "--version-is", "1"]), Exit::new(0, "written, version 2\n"));
    kv(&["cas", "a", "three", "--value-is", "two"]).assert_success();
    assert_eq!(kv(&["watch", "a", "--count", "1"]), Exit::new(0, "3: three\n"));

    assert_eq!(kv(&["delete", "a"]), Exit::new(0, "removed\n"));
    assert_eq!(kv(&["delete", "a"]), Exit::new(1, "it was not there\n"));
    assert_eq!(kv(&["get", "a"]).code, 1);

    let lock = kv(&["lock", "door", "--", "sh", "-c", "echo $KV_LOCK_TOKEN; exit 7"]);
    assert_eq!(lock.code, 7, "{lock:?}");
    assert!(lock.text.trim().parse::<u64>().unwrap() > 1, "{lock:?}");
    assert_eq!(kv(&["get", "lock/door"]).code, 1, "the lock must be released");

    kv(&["raise-version"]).assert_success();

    let old = group.leader();
    let transfer = kv(&["transfer"]);
    transfer.assert_success();
    assert!(!transfer.text.contains(&format!("{old} leads\n")), "{transfer:?}");

    let status = kv(&["status"]);
    status.assert_success();
    assert_eq!(status.text.matches("Follower").count(), 2, "{status:?}");
}

#[test]
fn compare_succeeds_only_if_every_member_agrees() {
    let mut group = Group::start(3);
    let agrees = |group: &Group| {
        let Exit { code, text } = group.kv_on_all(&["compare"]);
        assert_ne!(code, 1, "{text}");
        code == 0 && text.contains("all replicas agree") && text.lines().count() == 4
    };
    group.kv_on_all(&["put", "a", &"large".repeat(2_000)]).assert_success();
    group.kv_on_all(&["lock", "door", "--", "true"]).assert_success();
    wait_for("a complete comparison", || agrees(&group));

    // A backup takes a snapshot, from which the leader then starts, unlike the other members.
    let leader = group.leader();
    let backup = group.dir.path().join("backup");
    group.kv_on_all(&["backup", backup.to_str().unwrap()]).assert_success();
    group.servers.kill(leader).unwrap();
    group.kv_on_all(&["compare"]).assert_reports(2, &format!("{leader}: not compared"));

    group.run(leader, &[]);
    wait_for("a complete comparison", || agrees(&group));
}

#[test]
fn a_node_joins_by_a_snapshot_and_another_leaves() {
    let mut group = Group::start(3);
    let client = group.client();
    // More entries than the log retains below a snapshot. Each key has one of ten writers.
    thread::scope(|scope| {
        for writer in 0..10 {
            let client = &client;
            scope.spawn(move || {
                for number in (writer..1_500).step_by(10) {
                    let put = KvCommand::put(format!("{}", number % 100), format!("{number}"));
                    client.write(put).wait().unwrap();
                }
            });
        }
    });

    let backup = group.dir.path().join("backup");
    group.kv_on_all(&["backup", backup.to_str().unwrap()]).assert_success();

    // The others learn the newcomer's address when it connects.
    let newcomer = NodeId(4);
    let book: Book = group.servers.book.clone().into_iter().take(4).collect();
    join_and_promote(&mut group, newcomer, &book);

    let files = fs::read_dir(group.servers.data(newcomer)).unwrap();
    let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    assert!(names.any(|name| name.starts_with("snapshot-")), "n4 has no snapshot");

    assert_eq!(group.kv_on_all(&["transfer", "4"]), Exit::new(0, "n4 leads\n"));
    group.kv_on_all(&["member", "remove", "1"]).assert_success();
    group.servers.kill(NodeId(1)).unwrap();
    group.servers.kill(NodeId(2)).unwrap();
    assert_eq!(get(&client, "99").unwrap(), "1499");

    let restored = bootstrap_from_backup(&backup, &group.dir.path().join("other"));
    assert_eq!(get(&client_of(&restored), "99").unwrap(), "1499");
    let keeps_backup = |id: &NodeId| restored.data(*id).join("founding").exists();
    wait_for("removing the backup", || !restored.book.keys().any(keeps_backup));

    // A removed node may return under its id, with an empty disk.
    fs::remove_dir_all(group.servers.data(NodeId(1))).unwrap();
    group.servers.start(NodeId(2), &book, &[]).unwrap();
    join_and_promote(&mut group, NodeId(1), &book);
}

/// Starts the server `id` with an empty directory, and makes it a voter.
fn join_and_promote(group: &mut Group, id: NodeId, book: &Book) {
    group.servers.start(id, book, &["--join"]).unwrap();
    for change in ["add", "promote"] {
        group.kv_on_all(&["member", change, &id.0.to_string()]).assert_success();
    }
}

/// Starts a new cluster of three in `dir`, with the data of `backup`.
fn bootstrap_from_backup(backup: &Path, dir: &Path) -> Children {
    let mut servers = Children::new(KV.into(), dir, 3).unwrap();
    let book = servers.book.clone();
    for id in book.keys() {
        let data = servers.data(*id);
        let arguments = ["restore", backup.to_str().unwrap(), "--data", data.to_str().unwrap()];
        result_of(&Command::new(KV).args(arguments).output().unwrap()).assert_success();
        servers.start(*id, &book, &["--new"]).unwrap();
    }
    servers
}

/// All servers lose their unsynced writes at the same time, with both stores.
#[test]
fn acknowledged_writes_survive_a_power_loss() {
    for store in ["file", "redb"] {
        let mut group = Group::start_with(3, &["--store", store, "--faults", "lossy"]);
        let mut written = 0;
        for _ in 0..3 {
            let client = group.client();
            assert_eq!(get(&client, "x").unwrap_or("0".into()), format!("{written}"));

            for _ in 0..50 {
                written += 1;
                client.write(KvCommand::put("x", format!("{written}"))).wait().unwrap();
            }

            let book = group.initial_members();
            book.keys().for_each(|id| group.servers.kill(*id).unwrap());
            for id in book.keys() {
                group.servers.start(*id, &book, &["--faults", "lossy"]).unwrap();
            }
        }

        let client = group.client();
        assert_eq!(get(&client, "x").unwrap(), format!("{written}"));
    }
}

#[test]
fn a_leader_transfers_leadership_before_it_shuts_down() {
    let mut group = Group::start(3);
    let client = group.client();
    let first = group.leader();

    group.servers.signal(first, Signal::TERM).unwrap();
    let (_, child) = group.servers.running.iter_mut().find(|(id, _)| *id == first).unwrap();
    wait_for("the exit", || child.try_wait().unwrap().is_some_and(|status| status.success()));
    client.write(KvCommand::put("a", "b")).wait().unwrap();

    // The target of a transfer skips the pre-vote.
    let second = group.leader();
    let log = fs::read_to_string(group.servers.log(second)).unwrap();
    let roles = log.lines().filter(|line| line.contains(&format!("{second} is ")));
    let last = roles.rev().take(3).collect::<Vec<_>>().join("\n");
    assert!(last.contains("is Leader") && !last.contains("PreCandidate"), "{log}");
}

#[test]
fn a_nearly_full_disk_rejects_writes_and_a_failed_disk_stops_its_server() {
    let mut group = Group::start_with(3, &["--faults", "lossy"]);
    let directory = |id: &NodeId| group.servers.data(*id);
    let directories: Vec<_> = group.initial_members().keys().map(directory).collect();
    group.kv_on_all(&["put", "a", "1"]).assert_success();

    directories.iter().for_each(|directory| fs::write(directory.join("disk-low"), "").unwrap());
    wait_for("a rejection", || {
        let Exit { code, text } = group.kv_on_all(&["put", "a", "2", "--timeout", "1"]);
        code == 2 && text.contains("out of disk space")
    });
    wait_for("three full disks", || {
        group
            .kv_on_all(&["status"])
            .text
            .matches("takes no writes: its disk is nearly full")
            .count()
            == 3
    });
    group.kv_on_all(&["get", "a"]).assert_success();

    directories.iter().for_each(|directory| fs::remove_file(directory.join("disk-low")).unwrap());
    wait_for("a write", || group.kv_on_all(&["put", "a", "3"]).code == 0);

    let leader = group.leader();
    fs::write(group.servers.data(leader).join("disk-full"), "").unwrap();
    assert_eq!(group.kv_on_all(&["put", "a", "4"]).code, 0, "the other servers must accept writes");
    let (_, child) = group.servers.running.iter_mut().find(|(id, _)| *id == leader).unwrap();
    wait_for("the exit", || {
        child.try_wait().unwrap().is_some_and(|status| status.code() == Some(2))
    });
    let log = fs::read_to_string(group.servers.log(leader)).unwrap();
    assert!(log.contains("cannot write") && log.contains("disk-full"), "{log}");
}

#[test]
fn invalid_starts_are_rejected_with_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let serve = |data: &Path, address: &str, flags: &[&str]| {
        let peers = format!("1={address}");
        let start = ["serve", "--id", "1", "--peers", &peers, "--data", data.to_str().unwrap()];
        result_of(&Command::new(KV).args(start).args(flags).output().unwrap())
    };
    let assert_rejected = |exit: Exit, reason: &str| exit.assert_reports(2, reason);

    let free = "127.0.0.1:0";
    let empty = dir.path().join("empty");
    assert_rejected(serve(&empty, "0.0.0.0:0", &["--new"]), "other hosts can reach");
    let taken = TcpListener::bind(free).unwrap();
    assert_rejected(
        serve(&empty, &taken.local_addr().unwrap().to_string(), &["--new"]),
        "cannot listen",
    );
    assert_rejected(serve(&empty, free, &["--new", "--join"]), "--new cannot be used with --join");

    let foreign = dir.path().join("theirs");
    fs::create_dir(&foreign).unwrap();
    fs::write(foreign.join("letter.txt"), "Dear").unwrap();
    assert_rejected(serve(&foreign, free, &["--new"]), "is not empty");
    fs::write(foreign.join("FORMAT"), "raft-kv 99 Tape\n").unwrap();
    assert_rejected(serve(&foreign, free, &[]), "format 99");
    fs::write(foreign.join("FORMAT"), "raft-kv 1 File\n").unwrap();
    assert_rejected(serve(&foreign, free, &["--store", "redb"]), "leave out --store");
    fs::write(foreign.join("journal"), "Dear").unwrap();
    assert_rejected(serve(&foreign, free, &[]), "is damaged");
}

/// Directories of format 1, with a snapshot and later log entries.
#[test]
fn data_of_the_first_format_is_read() {
    for store in ["file", "redb"] {
        let dir = tempfile::tempdir().unwrap();
        let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
        let id = NodeId(1);
        let book = servers.book.clone();
        fs::create_dir(servers.data(id)).unwrap();
        let stored =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/data/format-1-{store}"));
        for file in fs::read_dir(stored).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), servers.data(id).join(file.file_name())).unwrap();
        }

        servers.start(id, &book, &[]).unwrap();
        let client = client_of(&servers);
        assert_eq!(get(&client, "old1").as_deref(), Some("value 1"));
        assert_eq!(get(&client, "old3"), None);
        assert_eq!(get(&client, "new").as_deref(), Some("behind the snapshot"));
    }
}

#[test]
fn servers_change_their_protocol_level_one_by_one_while_clients_write() {
    let mut group = Group::start_with(3, &["--level", "0"]);
    let client = group.client();
    let mut written = 0;
    let mut write = |client: &Handle<Kv>| {
        written += 1;
        let expect = if written == 1 { Expect::Absent } else { Expect::Version(written - 1) };
        let put = KvCommand::cas(expect, Change::put("x", format!("{written}")));
        assert!(matches!(client.write(put).wait().unwrap(), KvReply::Done(_)), "write {written}");
    };
    (0..20).for_each(|_| write(&client));

    // One server is downgraded in between.
    let book = group.initial_members();
    for (id, level) in [(1, "1"), (2, "1"), (2, "0"), (3, "1"), (2, "1")] {
        let id = NodeId(id);
        group.servers.signal(id, Signal::TERM).unwrap();
        let (_, child) =
            group.servers.running.iter_mut().find(|(running, _)| *running == id).unwrap();
        wait_for("the exit", || {
            write(&client);
            child.try_wait().unwrap().is_some()
        });
        assert_eq!(child.wait().unwrap().code(), Some(0));
        group.servers.kill(id).unwrap();

        group.servers.start(id, &book, &["--level", level]).unwrap();
        // The other two complete the writes, and a signal kills a server that is still starting.
        wait_for("the start", || TcpStream::connect(&book[&id]).is_ok());
        (0..20).for_each(|_| write(&client));
    }
}
