//! Tests of the `kv` program with real processes on loopback.

mod bootstrap;
mod cluster;
mod commands;
mod connections;
mod disks;
mod group;
mod http;
mod keys;
mod manual;
mod recorder;
mod service;
mod statefulset;
#[cfg(target_os = "linux")]
mod supervise;
mod upgrade;

use std::{
    process::{Command, Output},
    time::{Duration, Instant},
};

use raft_core::{NodeId, rsm::machines::Kv};
use raft_kv::children::Children;
use raft_runtime::Handle;

const KV: &str = env!("CARGO_BIN_EXE_kv");
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until `holds` returns true.
#[track_caller]
fn wait_for(event: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "{event} did not happen in {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The result of a process that has ended.
#[derive(Debug, PartialEq, Eq)]
struct Exit {
    /// The exit code, or -1 if a signal has killed the process.
    code: i32,
    /// The standard output, followed by the standard error.
    text: String,
}

impl Exit {
    fn new(code: i32, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }

    #[track_caller]
    fn assert_success(&self) {
        assert_eq!(self.code, 0, "{}", self.text);
    }

    /// Checks that the process has exited with `code`, and that its output contains `part`.
    #[track_caller]
    fn assert_reports(&self, code: i32, part: &str) {
        assert_eq!(self.code, code, "{}", self.text);
        assert!(self.text.contains(part), "{part:?} is not in: {}", self.text);
    }
}

fn result_of(output: &Output) -> Exit {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    Exit::new(output.status.code().unwrap_or(-1), String::from_utf8(text).unwrap())
}

/// Runs a command of `kv` against these servers.
fn run_kv(servers: &str, arguments: &[&str]) -> Exit {
    result_of(&Command::new(KV).args(arguments).env("KV_SERVERS", servers).output().unwrap())
}

/// Waits for a leader, and returns a client.
#[track_caller]
fn client_of(servers: &Children) -> Handle<Kv> {
    let (_, client) = servers.connect(TIMEOUT).unwrap();
    client
}

/// Waits for a leader, and returns its id.
#[track_caller]
fn leader_of(servers: &Children) -> NodeId {
    let (leader, _) = servers.connect(TIMEOUT).unwrap();
    leader
}
