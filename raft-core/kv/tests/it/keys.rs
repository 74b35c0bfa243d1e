//! The commands that use keys, and the settings of a server.

use std::{
    ffi::OsStr,
    fs,
    io::{BufRead, BufReader, Write},
    os::unix::ffi::OsStrExt,
    process::{Child, Command, Stdio},
};

use raft_core::NodeId;
use rustix::process::{Pid, Signal, kill_process};

use crate::{Exit, KV, group::Group, result_of, wait_for};

/// A cluster of one, whose commands are given as lines.
struct Server(Group);

impl Server {
    fn start() -> Self {
        Self(Group::start(1))
    }

    /// Starts a command whose arguments are separated by spaces.
    fn spawn(&self, line: impl AsRef<[u8]>) -> Child {
        let mut command = self.0.command(&[]);
        command.args(line.as_ref().split(|byte| *byte == b' ').map(OsStr::from_bytes));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn kv(&self, line: impl AsRef<[u8]>) -> Exit {
        result_of(&self.spawn(line).wait_with_output().unwrap())
    }
}

#[test]
fn any_bytes_pass_through_unchanged() {
    let server = Server::start();
    let value = b"C:\\x\t\xff\0\n";
    let mut put = server.spawn(b"put k\xfe");
    put.stdin.take().unwrap().write_all(value).unwrap();
    assert!(put.wait().unwrap().success());

    let printed = |line: &[u8]| server.spawn(line).wait_with_output().unwrap().stdout;
    assert_eq!(printed(b"get k\xfe --raw"), value);
    assert_eq!(printed(b"get k\xfe"), [value, &b"\n"[..]].concat());
    assert_eq!(printed(b"list k"), [&b"k\xfe\t"[..], value, b"\n"].concat());
    assert_eq!(printed(b"watch k\xfe --count 1"), [&b"1: "[..], value, b"\n"].concat());
    assert_eq!(printed(b"lock \xfd -- echo \xfc"), b"\xfc\n");
    assert!(server.kv("list --json").text.starts_with(r#"{"key_base64":"a/4=","value_base64":"#));

    assert_eq!(server.kv("put empty").code, 2);
    server.kv("put empty --file -").assert_success();
}

#[test]
fn a_paused_watcher_prints_every_change_after_a_restart_of_the_server() {
    let mut server = Server::start();
    let mut watcher = server.spawn("watch a --count 4");
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "it is not there");

    kill_process(Pid::from_child(&watcher), Signal::STOP).unwrap();
    let codes = ["put a 1", "delete a", "put a 2", "backup file"].map(|line| server.kv(line).code);
    server.0.servers.kill(NodeId(1)).unwrap();
    kill_process(Pid::from_child(&watcher), Signal::CONT).unwrap();
    server.0.run(NodeId(1), &[]);

    assert_eq!(codes, [0; 4]);
    assert_eq!(lines.collect::<Vec<_>>(), ["1: 1", "it is not there", "2: 2"]);
    assert!(watcher.wait().unwrap().success());
}

#[test]
fn a_holder_ends_when_its_key_is_deleted() {
    let server = Server::start();
    let holder = server.spawn("lock door -- sleep 60");
    wait_for("the lock", || server.kv("get lock/door").code == 0);

    server.kv("delete lock/door").assert_success();
    result_of(&holder.wait_with_output().unwrap()).assert_reports(2, "deleted");
}

#[test]
fn a_plain_write_neither_takes_a_lock_nor_makes_it_wait_forever() {
    let server = Server::start();
    server.kv(format!("lock door -- {KV} put lock/door x")).assert_reports(2, "is a lock");
    server.kv("put lock/door x").assert_success();
    server.kv("lock door -- true").assert_reports(2, "delete the key");
}

#[test]
fn the_default_quota_follows_the_limit_on_memory() {
    let dir = tempfile::tempdir().unwrap();
    let address = &raft_kv::children::free_addresses(1, []).unwrap()[0];
    let parent = std::process::id();
    let script = format!("ulimit -d 1000000; exec {KV} serve --listen {address} --parent {parent}");
    let mut command = Command::new("sh");
    let mut server = command.args(["-c", &script]).current_dir(&dir).spawn().unwrap();

    wait_for("the quota", || {
        let output = Command::new(KV).args(["quota", "--servers", address]).output().unwrap();
        let quota = result_of(&output).text.split(' ').nth_back(1).map(str::parse::<u64>);
        matches!(quota, Some(Ok(100_000_000..256_000_000)))
    });
    server.kill().unwrap();
    server.wait().unwrap();
}

#[test]
fn settings_come_from_flags_then_the_environment_then_the_file() {
    let server = Server::start();
    let address = &server.0.servers.book[&NodeId(1)];
    let run = |settings: &str, cluster: Option<&str>, arguments: &[&str]| {
        fs::write(server.0.dir.path().join("kv.toml"), settings).unwrap();
        let mut command = Command::new(KV);
        command.current_dir(&server.0.dir).env("KV_CONFIG", "kv.toml").args(arguments);
        result_of(&command.envs(cluster.map(|name| ("KV_CLUSTER", name))).output().unwrap())
    };

    let other = format!("\u{feff}servers = [\"{address}\"]\r\ncluster = \"other\"\r\nid = 1\r\n");
    assert_eq!(run(&other, None, &["get", "a"]).code, 2);
    assert_eq!(run(&other, Some("kv"), &["get", "a"]).code, 1);
    assert_eq!(run(&other, Some("third"), &["get", "a", "--cluster", "kv"]).code, 1);

    for (settings, words) in [
        ("lisen = 'x'", "kv.toml: `lisen` is not a setting"),
        ("certs = ['a.key', 'a.crt']", "the identity file a.key:"),
        ("id = 0", "kv.toml: invalid value '0'"),
        ("new = 'maybe'", "kv.toml: invalid value 'maybe'"),
        ("data = true", "`data` has the type boolean"),
        ("no_repair = true\nno-repair = true", "`no-repair` is set twice"),
        (
            "id = 2\nlisten = '127.0.0.1:0'\nnew = true\njoin = true",
            "--new cannot be used with --join",
        ),
        ("listen = '127.0.0.1:0'\nrecord_limit = 8", "--record-limit needs --record"),
        (&format!("id = 2\npeers = {{ 2 = '{address}' }}"), &format!("cannot listen at {address}")),
    ] {
        run(settings, None, &["serve"]).assert_reports(2, words);
    }
}
