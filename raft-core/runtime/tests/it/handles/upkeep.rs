//! A cluster keeps serving while a snapshot is encoded, checked or installed, however long that takes.

use std::{
    fs,
    sync::{Condvar, Mutex},
    thread,
    time::Duration,
};

use raft_runtime::{
    Applying, Config, GroupConfig, Handle, Health, Machine, ReadLevel, Replicated, Runtime,
    transport::InProcess,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::cluster::Cluster;
use crate::harness::{LONG_TIMEOUT, Network, SHORT_TIMEOUT, until};

/// The gates of each test, at which the encoding and the decoding of its state wait.
static ENCODING: [Gate; 6] = [const { Gate::new() }; 6];
static DECODING: [Gate; 6] = [const { Gate::new() }; 6];

/// The index of the gates that are never closed. The search for the shape of a type makes up this
/// number.
const OPEN: usize = 1;
const SESSION_TTL: Duration = Duration::from_secs(30);

struct Gate {
    /// The number of threads that wait, or `None` while the gate is open.
    waiting: Mutex<Option<u32>>,
    changed: Condvar,
}

/// Opens its gate when it is dropped, so that a failed test can stop its servers.
struct Closed(&'static Gate);

impl Gate {
    const fn new() -> Self {
        Self { waiting: Mutex::new(None), changed: Condvar::new() }
    }

    fn close(&'static self) -> Closed {
        *self.waiting.lock().unwrap() = Some(0);
        Closed(self)
    }

    fn pass(&self) {
        let mut waiting = self.waiting.lock().unwrap();
        *waiting = waiting.map(|count| count + 1);
        self.changed.notify_all();
        drop(self.changed.wait_while(waiting, |waiting| waiting.is_some()));
    }
}

impl Closed {
    fn await_thread(&self) {
        let waiting = self.0.waiting.lock().unwrap();
        let waited = self.0.changed.wait_timeout_while(waiting, LONG_TIMEOUT, |n| *n == Some(0));
        let has_timed_out = waited.unwrap().1.timed_out();
        assert!(!has_timed_out, "no thread has reached the gate");
    }
}

impl Drop for Closed {
    fn drop(&mut self) {
        *self.0.waiting.lock().unwrap() = None;
        self.0.changed.notify_all();
    }
}

/// The total length of all commands. Unless it is 0, it passes the gates with the index `test`.
#[derive(Default)]
struct Length {
    test: usize,
    bytes: usize,
}

impl Serialize for Length {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.bytes > 0 {
            ENCODING[self.test].pass();
        }
        (self.test, self.bytes).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Length {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (test, bytes) = <(usize, usize)>::deserialize(from)?;
        if bytes > 0 {
            DECODING[test].pass();
        }
        Ok(Self { test, bytes })
    }
}

impl Machine for Length {
    type Command = String;
    type Reply = ();
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, _: &Applying, text: String) {
        assert_ne!(text, "panic", "this panic is part of the test");
        self.bytes += text.len();
    }

    fn query(&self, (): ()) -> usize {
        self.bytes
    }
}

/// Counts commands, by a step that snapshots lack.
#[derive(Default, Serialize, Deserialize)]
struct Stepper {
    count: usize,
    #[serde(skip)]
    step: usize,
}

impl Machine for Stepper {
    type Command = String;
    type Reply = ();
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, _: &Applying, _: String) {
        self.count += self.step;
    }

    fn query(&self, (): ()) -> usize {
        self.count
    }
}

/// Starts servers that make no comparison, because a digest would pass the gate too. They run in
/// real time, because a gate blocks its thread.
fn cluster<const TEST: usize>(size: u64) -> Cluster<Length> {
    Cluster::start_in(Network::Sockets, size, |config, state| {
        let config = config.options(|options| {
            options.snapshot_keep_entries = 0;
            options.retained_bytes_max = 0;
        });
        raft_runtime::start(config.no_automatic_comparison(), Length { test: TEST, ..state })
    })
}

/// Writes more commands than a small state may have.
fn write_much<M: Replicated<Command = String>>(handle: &Handle<M>) {
    for _ in 0..12 {
        handle.write("x".repeat(400_000)).wait().unwrap();
    }
}

fn back_up<M: Replicated>(handle: &Handle<M>) {
    handle.admin().backup_to(Vec::new()).wait().unwrap();
}

/// Runs `check` while a backup waits at `gate`.
fn during_backup<M: Replicated>(handle: &Handle<M>, gate: &'static Gate, check: impl FnOnce()) {
    let admin = handle.admin();
    thread::scope(|scope| {
        let closed = gate.close();
        scope.spawn(move || admin.backup_to(Vec::new()).wait().unwrap());
        closed.await_thread();
        check();
    });
}

fn assert_restart_keeps_state<M>(cluster: &mut Cluster<M>)
where
    M: Replicated<Query = (), Answer = usize> + Default,
{
    let before = cluster.server(1).read(()).wait().unwrap();
    cluster.stop(1);
    cluster.run(1);
    assert_eq!(cluster.server(1).read(()).wait().unwrap(), before);
}

#[test]
fn an_only_server_serves_while_it_encodes_a_large_state() {
    let mut cluster = cluster::<0>(1);

    // The first snapshot starts from the initial state, and the second from the first.
    for _ in 0..2 {
        let server = cluster.server(1);
        let session = server.session(SESSION_TTL).wait().unwrap();
        write_much(&server);
        during_backup(&server, &ENCODING[0], || {
            session.write("more".into()).wait().unwrap();
            assert_eq!(server.health().wait().unwrap(), Health::Ready);
        });

        session.close().wait().unwrap();
        assert_restart_keeps_state(&mut cluster);
    }
}

#[test]
fn a_named_group_serves_while_it_encodes_a_large_state() {
    let config = Config::new().in_memory().transport(InProcess::new()).listen("host");
    let config = config.options(|options| options.snapshot_entries = u64::from(u32::MAX));
    let config = config.no_automatic_comparison();
    let host = Runtime::start(config.call_timeout(LONG_TIMEOUT)).unwrap();
    let group = host.group(GroupConfig::new("a"), Length { test: 2, bytes: 0 }).unwrap();

    write_much(&group);
    during_backup(&group, &ENCODING[2], || group.write("more".into()).wait().unwrap());
    host.shutdown().wait().unwrap();
}

#[test]
fn commands_do_not_wait_for_the_check_of_a_small_state() {
    let cluster = cluster::<3>(1);
    let server = cluster.server(1);
    server.write("some".into()).wait().unwrap();

    during_backup(&server, &DECODING[3], || server.write("more".into()).wait().unwrap());
}

#[test]
fn a_server_whose_commands_wait_for_a_snapshot_stays_live() {
    let cluster = cluster::<4>(1);
    let server = cluster.server(1);
    server.write("some".into()).wait().unwrap();

    during_backup(&server, &ENCODING[4], || {
        assert!(server.write("more".into()).timeout(SHORT_TIMEOUT).wait().is_err());
        until(|| server.health().wait().unwrap() != Health::Ready);
        assert_eq!(server.health().wait().unwrap(), Health::CatchingUp);
    });
    cluster.await_health(1, Health::Ready);
}

#[test]
fn a_voter_stays_live_and_acknowledges_entries_while_it_installs_a_snapshot() {
    let mut cluster = cluster::<5>(3);
    let client = cluster.client(1);
    client.admin().transfer_to(1).wait().unwrap();
    (1..=3).for_each(|id| cluster.await_health(id, Health::Ready));
    cluster.stop(3);
    let session = client.session(SESSION_TTL).wait().unwrap();
    for _ in 0..3 {
        session.write("some".into()).wait().unwrap();
        back_up(&client);
    }

    let closed = DECODING[5].close();
    cluster.run(3);
    closed.await_thread();
    cluster.stop(2);
    session.write("more".into()).wait().unwrap();
    assert!(cluster.server(3).health().wait().unwrap().is_live());

    drop(closed);
    let read = || cluster.server(3).read(()).level(ReadLevel::Local).wait().ok();
    until(|| read() == Some(16));
}

#[test]
fn the_snapshot_of_a_large_state_leaves_out_a_skipped_command() {
    let mut cluster = cluster::<OPEN>(1);
    let server = cluster.server(1);
    write_much(&server);
    assert!(server.write("panic".into()).timeout(SHORT_TIMEOUT).wait().is_err());

    let admin = server.admin();
    let failed = || admin.status().wait().ok()?.pop()?.status.ok()?.failed_entry;
    until(|| failed().is_some());
    let entry = failed().unwrap();
    let _the_server_may_stop_first = admin.skip(entry.index, entry.digest).wait();
    assert!(server.stopped().wait().is_err());
    let _halted = cluster.try_stop(&[1]);

    cluster.run(1);
    back_up(&cluster.server(1));
    assert_restart_keeps_state(&mut cluster);
}

#[test]
fn a_large_state_gets_a_snapshot_although_the_previous_one_is_corrupt() {
    let mut cluster = cluster::<OPEN>(1);
    cluster.server(1).write("some".into()).wait().unwrap();
    back_up(&cluster.server(1));
    assert_restart_keeps_state(&mut cluster);

    let files = fs::read_dir(cluster.data(1)).unwrap().map(|file| file.unwrap());
    let snapshots: Vec<_> =
        files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot")).collect();
    assert!(!snapshots.is_empty());
    write_much(&cluster.server(1));
    for file in snapshots {
        fs::write(file.path(), "corrupt").unwrap();
    }

    back_up(&cluster.server(1));
    assert_restart_keeps_state(&mut cluster);
}

#[test]
fn the_snapshot_of_a_large_state_has_the_effects_of_a_skipped_field() {
    let mut cluster = Cluster::start(1, |config, state| {
        raft_runtime::start(config, Stepper { step: 1, ..state })
    });
    write_much(&cluster.server(1));

    back_up(&cluster.server(1));
    assert_restart_keeps_state(&mut cluster);
}
