//! The messages, exit codes and side effects of commands when something goes wrong.

use std::{
    fs,
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use raft_core::NodeId;
use raft_kv::children::Children;
use rustix::process::{Pid, Signal, kill_process};

use crate::{Exit, KV, group::Group, result_of, wait_for};

impl Group {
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
fn check(result: Exit, expected: i32, words: &[&str]) {
    let Exit { code, text } = result;
    assert!(code == expected && words.iter().all(|word| text.contains(word)), "{code}: {text}");
}

#[test]
fn a_list_of_no_keys_is_rejected() {
    let group = Group::start(1);
    check(group.kv(&["list", "--limit", "0"]), 2, &["use a whole number above 0"]);
}

/// The command's descendants are killed too.
#[test]
fn a_command_whose_lock_may_be_lost_is_ended() {
    let group = Group::start(1);
    let work = "(while :; do date +%s%N > beat; sleep 0.1; done) & touch ready; wait";
    let lock = group.lock(work);

    group.signal(Signal::STOP);
    let stopped = Instant::now();
    let exit = result_of(&lock.wait_with_output().unwrap());
    assert!(stopped.elapsed() < Duration::from_secs(15), "{:?}", stopped.elapsed());
    check(exit, 2, &["somebody else may get the lock"]);

    let beat = group.read("beat");
    group.signal(Signal::CONT);
    check(group.kv(&["lock", "door", "--", "echo", "mine"]), 0, &["mine"]);
    assert_eq!(group.read("beat"), beat, "the command is still running");
}

#[test]
fn a_signal_is_forwarded_and_the_lock_is_held_until_the_command_ends() {
    let group = Group::start(1);
    let tidy = "trap 'touch tidying; sleep 2; touch tidy; exit 5' TERM; touch ready; \
                while :; do sleep 0.1; done";
    let lock = group.lock(tidy);

    kill_process(Pid::from_child(&lock), Signal::TERM).unwrap();
    wait_for("the signal", || group.read("tidying").is_some());
    let is_held = group.kv(&["get", "lock/door"]).code == 0;
    assert!(is_held || group.read("tidy").is_some(), "the lock was released too early");

    assert_eq!(lock.wait_with_output().unwrap().status.code(), Some(5));
    assert!(group.read("tidy").is_some(), "kv exited before its command");
    assert_eq!(group.kv(&["get", "lock/door"]).code, 1);
}

#[test]
fn a_command_that_does_not_start_keeps_no_lock() {
    let group = Group::start(1);
    check(group.kv(&["lock", "door", "--", "nosuch"]), 2, &["nosuch: No such file"]);
    assert_eq!(group.kv(&["get", "lock/door"]).code, 1);
}

#[test]
fn backups_leave_other_files_alone() {
    let group = Group::start(1);
    fs::write(group.dir.path().join("kv.part"), "a letter").unwrap();
    let files = || fs::read_dir(group.dir.path()).unwrap().count();
    let before = files();

    // Concurrent backups, to the same file and to files that differ only in their extension.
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
    let mode = fs::metadata(group.dir.path().join("kv.monday")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    check(group.kv(&["backup", "a"]), 2, &["not a regular file"]);
    check(group.kv(&["backup", "no/x"]), 2, &["no/x: No such file"]);
    check(group.kv(&["restore", "nofile", "--data", "c"]), 2, &["nofile: No such file"]);
    check(group.kv(&["restore", "kv.monday", "--data", "kv.part"]), 2, &["kv.part: "]);
}

#[test]
fn peers_with_a_repeated_id_or_address_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap(); // The server exits in any case.
    let first = taken.local_addr().unwrap().to_string();
    for others in ["2=127.0.0.1:1,2=127.0.0.1:2".to_owned(), format!("2={first}")] {
        let peers = format!("1={first},{others}");
        let start = ["serve", "--id", "1", "--new", "--peers", &peers, "--data"];
        let output = Command::new(KV).args(start).arg(dir.path().join("data")).output().unwrap();
        check(result_of(&output), 2, &["--peers lists", "twice"]);
    }
}

#[test]
fn member_commands_report_their_results() {
    let mut group = Group::start(3);
    check(group.kv(&["member", "remove", "9"]), 1, &["n9 is no member"]);
    check(group.kv(&["member", "promote", "9"]), 2, &["n9: the node is not a member"]);
    check(group.kv(&["member", "add", "4", "--timeout", "2"]), 2, &["n4 does not run", "--join"]);

    let newcomer = NodeId(4);
    let book = group.servers.book.clone();
    group.servers.start(newcomer, &book, &["--join"]).unwrap();
    wait_for("the newcomer", || {
        let status = group.kv(&["status"]).text;
        status.split_once("no members:\n").is_some_and(|(_, others)| others.contains("n4 "))
    });
    check(group.kv(&["member", "add", "4"]), 0, &["n4 listens"]);
    check(group.kv(&["member", "promote", "4", "--timeout", "30"]), 0, &["n4 votes"]);
    let status = group.kv(&["status"]).text;
    assert!(!status.contains("no members"), "{status}");

    check(group.kv(&["member", "remove", "4"]), 0, &["n4 is out"]);
    group.servers.kill(newcomer).unwrap();
    let status = group.kv(&["status"]).text;
    assert_eq!(status.lines().take_while(|line| line.starts_with("127.")).count(), 3, "{status}");
}

#[test]
fn a_timeout_names_its_cause() {
    let likely = ["no effect", "2 of 3 servers are unreachable"];
    let put = &["put", "a", "1"][..];
    let get = &["get", "a"][..];
    let watch = &["watch", "a"][..];

    let mut group = Group::start(3);
    (2..=3).for_each(|id| group.servers.kill(NodeId(id)).unwrap());
    for command in [put, get, watch] {
        check(group.kv(&[command, &["--timeout", "3"]].concat()), 2, &likely);
    }

    let group = Group::start_with(1, &["--faults", "lossy"]);
    fs::write(group.servers.data(NodeId(1)).join("disk-low"), "").unwrap();
    let log = group.servers.log(NodeId(1));
    wait_for("the full disk", || fs::read_to_string(&log).unwrap().contains("nearly full"));
    check(group.kv(put), 2, &["out of disk space"]);
}

#[test]
fn a_client_without_a_certificate_is_advised_to_pass_one() {
    let dir = tempfile::tempdir().unwrap();
    let certs = dir.path().join("certs");
    let created = result_of(&Command::new(KV).arg("certs").arg(&certs).arg("1").output().unwrap());
    check(created, 0, &["/n1.pem\n", "/client.pem\n", "expires at"]);

    let mut servers = Children::new(KV.into(), dir.path(), 1).unwrap();
    let book = servers.book.clone();
    let file = certs.join("n1.pem");
    servers.start(NodeId(1), &book, &["--new", "--certs", file.to_str().unwrap()]).unwrap();

    let get = |flags: &[&str]| {
        let arguments = ["get", "a", "--servers", &book[&NodeId(1)]];
        result_of(&Command::new(KV).args(arguments).args(flags).output().unwrap())
    };
    let client = certs.join("client.pem");
    wait_for("the server", || get(&["--certs", client.to_str().unwrap()]).code == 1);
    check(get(&[]), 2, &["uses TLS; pass a certificate with --certs"]);
}

#[test]
fn a_corrupt_log_is_reported_with_the_next_step() {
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
    check(group.kv(&start), 2, &["is damaged", "--join", "remove it"]);
}

#[test]
fn a_failed_backup_keeps_the_earlier_one() {
    let group = Group::start(1);
    check(group.kv(&["put", "a", "a recognizable value"]), 0, &[]);
    let backup = group.dir.path().join("backup");
    let data = group.servers.data(NodeId(1));
    check(group.kv(&["backup", "backup"]), 0, &["bytes of state in backup"]);
    let earlier = fs::read(&backup).unwrap();
    let files = fs::read_dir(&group.dir).unwrap().count();

    // The server's directory disappears, so it cannot write the next snapshot.
    fs::remove_dir_all(&data).unwrap();
    check(group.kv(&["backup", "backup", "--timeout", "2"]), 2, &[]);
    assert_eq!(fs::read(&backup).unwrap(), earlier);
    assert_eq!(fs::read_dir(&group.dir).unwrap().count(), files - 1);
}

#[test]
fn waiters_hold_the_lock_one_at_a_time() {
    let group = Group::start(1);
    let work = "echo in $KV_LOCK_TOKEN >> turns; echo out $KV_LOCK_TOKEN >> turns";
    let lock = ["lock", "door", "--", "sh", "-c", work];
    for mut waiter in [(); 6].map(|()| group.command(&lock).spawn().unwrap()) {
        assert!(waiter.wait().unwrap().success());
    }

    let turns = group.read("turns").unwrap();
    let token = |line: &str| line.split_once(' ').unwrap().1.parse::<u64>().unwrap();
    let tokens: Vec<u64> = turns.lines().map(token).collect();
    assert!(tokens.is_sorted() && tokens.chunk_by(u64::eq).count() == 6, "{turns}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_waiter_catches_the_signals_that_would_leave_it_in_the_queue() {
    use std::os::unix::process::ExitStatusExt;

    let group = Group::start(1);
    let holder = group.lock("touch ready; while [ ! -e done ]; do sleep 0.1; done");
    let mut waiter = group.command(&["lock", "door", "--", "true"]).spawn().unwrap();

    // A waiter can close its session only if it catches the signal. The tests may run under nohup.
    wait_for("the handler", || {
        let status = fs::read_to_string(format!("/proc/{}/status", waiter.id())).unwrap();
        let [caught, ignored] = ["SigCgt:", "SigIgn:"].map(|name| {
            let mask = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            u128::from_str_radix(mask.trim(), 16).unwrap()
        });
        let bit = |signal: Signal| 1_u128 << (signal.as_raw() - 1);
        [Signal::HUP, Signal::TERM].iter().all(|signal| ((caught | ignored) & bit(*signal)) != 0)
    });

    kill_process(Pid::from_child(&waiter), Signal::TERM).unwrap();
    assert_eq!(waiter.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));

    fs::write(group.dir.path().join("done"), "").unwrap();
    check(result_of(&holder.wait_with_output().unwrap()), 0, &[]);
    check(group.kv(&["get", "lock/door"]), 1, &[]);
}

#[test]
fn a_holder_and_a_watcher_follow_a_leader_that_joined_by_address() {
    let mut group = Group::start(1);
    let holder = group.lock("touch ready; while [ ! -e done ]; do sleep 0.1; done");
    let mut watch = group.command(&["watch", "a", "--count", "2"]);
    let watched = fs::File::create(group.dir.path().join("watched")).unwrap();
    let mut watcher = watch.stdout(watched).spawn().unwrap();
    wait_for("the watch", || group.read("watched").unwrap() == "it is not there\n");

    let seed = &group.servers.book[&NodeId(1)];
    let parent = std::process::id().to_string();
    let serve = ["serve", "--id", "2", "--data", "n2", "--listen", "127.0.0.1:0", "--join", seed];
    let newcomer = group.command(&serve).args(["--parent", &parent]).stderr(Stdio::null()).spawn();
    group.servers.running.push((NodeId(2), newcomer.unwrap()));
    wait_for("the new leader", || group.kv(&["transfer", "2"]).code == 0);
    check(group.kv(&["member", "remove", "1"]), 0, &["n1 is out"]);

    check(group.kv(&["put", "a", "b"]), 0, &[]);
    assert!(watcher.wait().unwrap().success());
    assert_eq!(group.read("watched").unwrap(), "it is not there\n1: b\n");

    check(group.kv(&["get", "lock/door"]), 0, &["process"]);
    fs::write(group.dir.path().join("done"), "").unwrap();
    check(result_of(&holder.wait_with_output().unwrap()), 0, &[]);
}

#[test]
fn lost_output_is_an_error_that_does_not_deny_the_write() {
    let group = Group::start(1);
    for (command, code) in [
        (&["put", "a", "b"][..], 3),
        (&["get", "a", "--raw"], 2),
        (&["backup", "file"], 2),
        (&["restore", "file", "--data", "restored"], 3),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = group.command(command).stdout(writer).output().unwrap();
        check(result_of(&output), code, &["standard output"]);
    }
}
