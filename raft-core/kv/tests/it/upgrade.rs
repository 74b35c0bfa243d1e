//! A rolling upgrade from 0.2.0. `.ci/nightly/upgrade` runs this test.

use std::{
    env,
    ffi::OsStr,
    fs,
    process::Command,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    thread,
};

use raft_core::NodeId;
use raft_kv::children::Children;
use rustix::process::Signal;

use crate::{Exit, KV, TIMEOUT, result_of, wait_for};

/// The most writes of one client, so that the test ends even if it fails.
const WRITES_MAX: u64 = 20_000;

/// Runs the client `program` and returns its exit code and output.
fn run(program: impl AsRef<OsStr>, servers: &str, arguments: &[&str]) -> Exit {
    let mut command = Command::new(program);
    command.args(["--servers", servers, "--timeout", "30"]).args(arguments);
    result_of(&command.output().unwrap())
}

/// A client that increments its own key. Each compare-and-set checks the value and the version that all
/// acknowledged writes have produced, so a lost or repeated write fails the next one.
struct Writer<'a> {
    program: &'a OsStr,
    key: &'a str,
    written: AtomicU64,
}

impl Writer<'_> {
    fn write_until(&self, servers: &str, is_over: &AtomicBool) {
        for next in (1..=WRITES_MAX).take_while(|_| !is_over.load(SeqCst)) {
            let old = (next - 1).to_string();
            let new = next.to_string();
            let expect: &[&str] = if next == 1 { &["--absent"] } else { &["--value-is", &old] };
            let result = run(self.program, servers, &[&["cas", self.key, &new], expect].concat());
            assert_eq!(result, Exit::new(0, format!("written, version {next}\n")), "{}", self.key);
            self.written.store(next, SeqCst);
        }
    }
}

/// Sets a flag when it is dropped, even by a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

fn stop(servers: &mut Children, id: NodeId) {
    servers.signal(id, Signal::TERM).unwrap();
    let (_, child) = servers.running.iter_mut().find(|(running, _)| *running == id).unwrap();
    wait_for("the shutdown", || child.try_wait().unwrap().is_some_and(|status| status.success()));
    servers.kill(id).unwrap();
}

/// Returns the format of a server's data directory.
fn format_of(servers: &Children, id: NodeId) -> u32 {
    let text = fs::read_to_string(servers.data(id).join("FORMAT")).unwrap();
    text.split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
#[ignore = "needs the path of the kv of 0.2.0 in KV_OLD"]
fn a_running_cluster_is_upgraded_one_server_at_a_time() {
    let old_kv = env::var_os("KV_OLD").expect("KV_OLD is the path of the kv of 0.2.0");
    // Format 4 changes only the files of the default store.
    for (store, final_format) in [("file", 4), ("redb", 3)] {
        upgrade(&old_kv, store, final_format);
    }
}

fn upgrade(old_kv: &OsStr, store: &str, final_format: u32) {
    let dir = tempfile::tempdir().unwrap();
    let mut old = Children::new(old_kv.into(), dir.path(), 3).unwrap();
    let mut new = Children::new(KV.into(), dir.path(), 3).unwrap();
    let book = old.book.clone();
    new.book = book.clone();
    book.keys().for_each(|id| old.start(*id, &book, &["--new", "--store", store]).unwrap());
    old.connect(TIMEOUT).unwrap();

    let servers = old.addresses().join(",");
    let kv = |arguments: &[&str]| run(KV, &servers, arguments);
    let writers = [(old_kv, "old client"), (KV.as_ref(), "new client")]
        .map(|(program, key)| Writer { program, key, written: AtomicU64::new(0) });
    let await_writes = || {
        for writer in &writers {
            let goal = writer.written.load(SeqCst) + 5;
            wait_for(writer.key, || writer.written.load(SeqCst) >= goal);
        }
    };
    let transfer_to = |id: NodeId| {
        wait_for("a transfer", || kv(&["transfer", &id.0.to_string()]).code == 0);
    };

    // Both clients use the server `id` as the leader, and then it restarts with the other program.
    let replace = |id: NodeId, from: &mut Children, to: &mut Children| {
        transfer_to(id);
        await_writes();
        for Writer { program, key, .. } in &writers {
            // A backup makes the server write a snapshot, which the other program must read.
            let backup = dir.path().join(key);
            run(program, &servers, &["backup", backup.to_str().unwrap()]).assert_success();
            run(program, &servers, &["lock", "a", "--", "true"]).assert_success();
            run(program, &servers, &["watch", key, "--count", "2"]).assert_success();
        }
        kv(&["raise-version"]).assert_reports(2, "older release");

        stop(from, id);
        await_writes();
        for member in book.keys() {
            assert_eq!(format_of(from, *member), 3, "{member} can no longer go back to 0.2.0");
        }

        to.start(id, &book, &[]).unwrap();
        transfer_to(id);
        await_writes();
    };

    // Both programs share the idempotency keys and the event ids, before and after the upgrade.
    let put_once = |program: &OsStr, key: &str| {
        run(program, &servers, &["put", "once", key, "--idempotency-key", key])
    };
    let version = |number: u64| Exit::new(0, format!("written, version {number}\n"));
    assert_eq!(put_once(old_kv, "before"), version(1));
    let state = run(old_kv, &servers, &["watch", "once", "--count", "1", "--json"]);
    let state: raft_json::Value = raft_json::from_str(&state.text).unwrap();

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end_writers = SetOnDrop(&is_over);
        for writer in &writers {
            scope.spawn(|| writer.write_until(&servers, &is_over));
        }

        replace(NodeId(1), &mut old, &mut new);
        replace(NodeId(2), &mut old, &mut new);
        replace(NodeId(1), &mut new, &mut old);
        replace(NodeId(3), &mut old, &mut new);
        replace(NodeId(1), &mut old, &mut new);
        for id in book.keys() {
            wait_for("the final format", || format_of(&new, *id) == final_format);
        }

        kv(&["raise-version"]).assert_success();
        assert_eq!(put_once(KV.as_ref(), "before"), version(1));
        assert_eq!(put_once(KV.as_ref(), "after"), version(2));
        assert_eq!(put_once(old_kv, "after"), version(2));
        let resumed = ["watch", "once", "--count", "1", "--after", state["id"].as_str().unwrap()];
        for program in [old_kv, KV.as_ref()] {
            assert_eq!(run(program, &servers, &resumed), Exit::new(0, "2: after\n"));
        }

        let nested =
            ["lock", "a", "--", KV, "--servers", &servers, "cas", "lock/a", "x", "--absent"];
        assert_eq!(run(old_kv, &servers, &nested).code, 1);
        await_writes();
    });

    book.keys().for_each(|id| new.kill(*id).unwrap());
    book.keys().for_each(|id| new.start(*id, &book, &[]).unwrap());
    for id in book.keys() {
        transfer_to(*id);
        for Writer { program, key, written } in &writers {
            let expected = Exit::new(0, format!("{}\n", written.load(SeqCst)));
            assert_eq!(run(program, &servers, &["get", key]), expected, "{key} at {id}");
        }
    }
    kv(&["compare"]).assert_success();
}
