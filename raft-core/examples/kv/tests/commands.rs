//! Commands as people type them, where something is wrong: what they are told, and what is left behind.

mod common;

use std::{
    fs,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use common::{KV, PATIENCE, said, wait_for};
use raft_core::NodeId;
use raft_kv::{children::Children, connection::Book};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// So many servers that run, room for one more, and a folder for what commands leave behind.
struct Group {
    servers: Children,
    dir: TempDir,
}

impl Group {
    fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    fn start_with(count: usize, more: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut servers = Children::new(KV.into(), dir.path(), count as u64 + 1).unwrap();
        let book: Book = servers.book.clone().into_iter().take(count).collect();
        for id in book.keys() {
            servers.start(*id, &book, &[&["--new"], more].concat()).unwrap();
        }
        servers.leader(PATIENCE).unwrap();
        Self { servers, dir }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(KV);
        command.args(arguments).current_dir(self.dir.path()).stdin(Stdio::null());
        command.env("KV_SERVERS", &self.servers.book[&NodeId(1)]);
        command
    }

    /// Runs a command. Returns its exit code and what it printed.
    fn kv(&self, arguments: &[&str]) -> (i32, String) {
        said(&self.command(arguments).output().unwrap())
    }

    /// Starts `kv lock door -- sh -c SCRIPT`, and waits until the script has written `ready`.
    fn lock(&self, script: &str) -> Child {
        let mut lock = self.command(&["lock", "door", "--", "sh", "-c", script]);
        let lock = lock.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_for("the lock", || self.read("ready").is_some());
        lock
    }

    fn read(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.dir.path().join(file)).ok()
    }

    fn signal(&self, signal: Signal) {
        self.servers.book.keys().for_each(|id| self.servers.signal(*id, signal).unwrap());
    }
}

#[track_caller]
fn check((code, text): (i32, String), expected: i32, words: &[&str]) {
    assert!(code == expected && words.iter().all(|word| text.contains(word)), "{code}: {text}");
}

/// Also what the command has started itself.
#[test]
fn a_command_whose_lock_may_be_lost_is_ended() {
    let group = Group::start(1);
    let work = "(while :; do date +%s%N > beat; sleep 0.1; done) & touch ready; wait";
    let lock = group.lock(work);
    group.signal(Signal::STOP); // nobody answers any more
    let stopped = Instant::now();
    let (code, text) = said(&lock.wait_with_output().unwrap());
    assert!(stopped.elapsed() < Duration::from_secs(15), "{:?}", stopped.elapsed());
    check((code, text), 2, &["somebody else may get the lock"]);
    let beat = group.read("beat");
    group.signal(Signal::CONT);
    check(group.kv(&["lock", "door", "--", "echo", "mine"]), 0, &["mine"]);
    assert_eq!(group.read("beat"), beat, "it works on");
}

#[test]
fn a_signal_is_passed_on_and_the_lock_goes_when_the_command_has_ended() {
    let group = Group::start(1);
    let tidy = "trap 'touch tidying; sleep 2; touch tidy; exit 5' TERM; touch ready; \
                while :; do sleep 0.1; done";
    let lock = group.lock(tidy);
    kill_process(Pid::from_child(&lock), Signal::TERM).unwrap();
    wait_for("the signal", || group.read("tidying").is_some());
    let held = group.kv(&["get", "lock/door"]).0;
    assert!(held == 0 || group.read("tidy").is_some(), "it is free too early");
    assert_eq!(lock.wait_with_output().unwrap().status.code(), Some(5));
    assert!(group.read("tidy").is_some(), "it was not waited for");
    assert_eq!(group.kv(&["get", "lock/door"]).0, 1);
}

#[test]
fn a_command_that_does_not_start_keeps_no_lock() {
    let group = Group::start(1);
    check(group.kv(&["lock", "door", "--", "nosuch"]), 2, &["nosuch: No such file"]);
    assert_eq!(group.kv(&["get", "lock/door"]).0, 1);
}

#[test]
fn backups_leave_other_files_alone() {
    let group = Group::start(1);
    fs::write(group.dir.path().join("kv.part"), "a letter").unwrap();
    let files = || fs::read_dir(group.dir.path()).unwrap().count();
    let before = files();
    // At once, to one file and to files of names that differ behind the dot.
    let backups = ["kv.monday", "kv.monday", "kv.tuesday"];
    let backups = backups.map(|file| group.command(&["backup", file]).spawn().unwrap());
    for mut backup in backups {
        assert!(backup.wait().unwrap().success());
    }
    assert_eq!(group.read("kv.part").unwrap(), "a letter");
    assert_eq!(files(), before + 2);
    for (file, data) in [("kv.monday", "a"), ("kv.tuesday", "b")] {
        check(group.kv(&["restore", file, "--data", data]), 0, &["up to entry"]);
    }
    check(group.kv(&["backup", "no/x"]), 2, &["no/x: No such file"]);
    check(group.kv(&["restore", "nofile", "--data", "c"]), 2, &["nofile: No such file"]);
    check(group.kv(&["restore", "kv.monday", "--data", "kv.part"]), 2, &["kv.part: "]);
}

#[test]
fn a_group_is_not_founded_with_one_node_named_twice() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap(); // so that it ends in any case
    let first = taken.local_addr().unwrap().to_string();
    for others in ["2=127.0.0.1:1,2=127.0.0.1:2".to_owned(), format!("2={first}")] {
        let peers = format!("1={first},{others}");
        let start = ["serve", "--id", "1", "--new", "--peers", &peers, "--data"];
        let output = Command::new(KV).args(start).arg(dir.path().join("data")).output().unwrap();
        check(said(&output), 2, &["2=127.0.0.1:", "of another node"]);
    }
}

#[test]
fn operators_are_told_who_is_a_member() {
    let mut group = Group::start(3);
    check(group.kv(&["member", "remove", "9"]), 1, &["n9 is no member"]);
    check(group.kv(&["member", "promote", "9"]), 2, &["n9: the node is not a member"]);
    check(group.kv(&["member", "add", "4", "--timeout", "2"]), 2, &["n4 does not run", "--join"]);

    let (four, book) = (NodeId(4), group.servers.book.clone());
    group.servers.start(four, &book, &["--join"]).unwrap();
    check(group.kv(&["member", "add", "4"]), 0, &["n4 listens"]);
    check(group.kv(&["member", "promote", "4", "--timeout", "30"]), 0, &["n4 votes"]);
    let (_, status) = group.kv(&["status"]);
    assert!(!status.contains("no members"), "{status}");

    check(group.kv(&["member", "remove", "4"]), 0, &["n4 is out"]);
    group.servers.kill(four).unwrap();
    let (_, status) = group.kv(&["status"]);
    let (members, others) = status.split_once("no members:\n").expect(&status);
    assert!(members.lines().count() == 3 && others.contains("n4 "), "{status}");
}

#[test]
fn whoever_is_not_answered_is_told_what_is_likely() {
    let likely =
        ["it had no effect", "most servers are down", "kv status", "disks are nearly full"];
    let (put, get, watch) = (&["put", "a", "1"][..], &["get", "a"][..], &["watch", "a"][..]);
    let mut group = Group::start(3);
    (2..=3).for_each(|id| group.servers.kill(NodeId(id)).unwrap());
    for ask in [put, get, watch] {
        check(group.kv(&[ask, &["--timeout", "3"]].concat()), 2, &likely);
    }

    let group = Group::start_with(1, &["--faults", "lossy"]);
    fs::write(group.servers.data(NodeId(1)).join("disk-low"), "").unwrap();
    let log = group.servers.log(NodeId(1));
    wait_for("the full disk", || fs::read_to_string(&log).unwrap().contains("nearly full"));
    for ask in [put, watch] {
        check(group.kv(&[ask, &["--timeout", "2"]].concat()), 2, &likely);
    }
}

#[test]
fn whoever_needs_a_certificate_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    assert!(Command::new(KV).arg("certs").arg(&certs).arg("1").status().unwrap().success());
    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let book = servers.book.clone();
    let file = certs.join("n1.pem");
    servers.start(NodeId(1), &book, &["--new", "--certs", file.to_str().unwrap()]).unwrap();
    let ask = |more: &[&str]| {
        let ask = ["get", "a", "--servers", &book[&NodeId(1)]];
        said(&Command::new(KV).args(ask).args(more).output().unwrap())
    };
    let client = certs.join("client.pem");
    wait_for("the server", || ask(&["--certs", client.to_str().unwrap()]).0 == 1);
    check(ask(&[]), 2, &["yours with --certs"]);
}

#[test]
fn a_damaged_journal_says_how_to_go_on() {
    let mut group = Group::start(1);
    group.servers.kill(NodeId(1)).unwrap();
    let data = group.servers.data(NodeId(1));
    let is_journal = |path: &Path| path.file_name().unwrap().to_str().unwrap().contains("journal");
    let mut files = fs::read_dir(&data).unwrap().map(|file| file.unwrap().path());
    let journal = files.find(|path| is_journal(path)).unwrap();
    let mut bytes = fs::read(&journal).unwrap();
    bytes[20] ^= 1;
    fs::write(&journal, bytes).unwrap();
    let peers = format!("1={}", group.servers.book[&NodeId(1)]);
    let start = ["serve", "--id", "1", "--peers", &peers, "--data", data.to_str().unwrap()];
    check(group.kv(&start), 2, &["the journal is damaged", "--join", "kv member remove 1"]);
}
