//! Upgrades the program of the README under load, as separate processes.

use std::{
    collections::VecDeque,
    process,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
    time::Duration,
};

use raft_runtime::{Applying, ClientConfig, Encoding, Error, Handle, Machine, Never, connect_with};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::{
    Queue, enqueue,
    processes::{Server, executable, free_addresses},
};
use crate::harness::wait_until;

/// The types of `examples/queue_v2.rs`, for a client.
struct QueueV2;

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Enqueue { item: String, position: Option<usize> },
    Dequeue,
    Clear,
}

impl Machine for QueueV2 {
    type Command = Command;
    type Reply = Option<String>;
    type Query = ();
    type Answer = usize;
    const ENCODING: Encoding = Encoding::Cbor;
    const VERSION: u32 = 2;

    fn apply(&mut self, _: &Applying, _: Command) -> Option<String> {
        unreachable!("a client applies no commands")
    }

    fn query(&self, (): ()) -> usize {
        unreachable!("a client evaluates no queries")
    }
}

/// Enqueues numbered items with `write` until `must_stop`, and counts them in `written`.
fn load(name: &str, must_stop: &AtomicBool, written: &AtomicUsize, write: impl Fn(String)) {
    while !must_stop.load(SeqCst) {
        write(format!("{name} {}", written.load(SeqCst)));
        written.fetch_add(1, SeqCst);
        thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the reason why the cluster rejects `command`. A client reports an unknown outcome instead
/// if it has sent an earlier attempt to a leader that has stopped.
fn rejection(client: &Handle<QueueV2>, command: &Command) -> Never {
    let mut errors = (0..10).map(|_| client.write(command.clone()).wait().unwrap_err());
    match errors.find(|error| !error.is_unknown()) {
        Some(Error::Rejected(never)) => never,
        other => panic!("the command was not rejected: {other:?}"),
    }
}

/// Ends the load even if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn an_added_field_and_an_added_variant_lose_nothing_in_a_rolling_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let [a, b, c] = free_addresses();
    let start = |example, id: usize| {
        let arguments = format!("--id {id} --data n{id} --peers 1={a},2={b},3={c}");
        let mut command = process::Command::new(executable(example));
        Server::start_with(directory.path(), &format!("n{id}"), command.args(arguments.split(' ')))
    };
    let mut servers = [1, 2, 3].map(|id| start("queue", id));
    assert_eq!(servers.iter().map(Server::waiting).max(), Some(3));

    let config = || ClientConfig::new([&a, &b, &c]).call_timeout(Duration::from_secs(60));
    let old = connect_with::<Queue>(config()).unwrap();
    let new = connect_with::<QueueV2>(config()).unwrap();
    let in_front = || Command::Enqueue { item: "first".into(), position: Some(0) };
    for command in [in_front(), Command::Clear] {
        assert_eq!(rejection(&new, &command), Never::Unreadable);
    }

    let must_stop = AtomicBool::new(false);
    let written = [AtomicUsize::new(0), AtomicUsize::new(0)];
    let await_more_writes = || {
        for count in &written {
            let before = count.load(SeqCst);
            wait_until("both clients write", || count.load(SeqCst) > before + 5);
        }
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&must_stop);
        let write_old = |item: String| {
            old.write(enqueue(&item)).wait().unwrap();
        };
        let write_new = |item| {
            new.write(Command::Enqueue { item, position: None }).wait().unwrap();
        };
        let must_stop = &must_stop;
        let written = &written;
        scope.spawn(move || load("old", must_stop, &written[0], write_old));
        scope.spawn(move || load("new", must_stop, &written[1], write_new));

        for (position, server) in servers.iter_mut().enumerate() {
            await_more_writes();
            server.stop(Signal::TERM);
            *server = start("queue_v2", position + 1);
            server.waiting();
        }
        assert_eq!(rejection(&new, &Command::Clear), Never::Version { needs: 2, version: 1 });
        wait_until("the version is raised", || new.admin().raise_version().wait().is_ok());
        await_more_writes();
    });

    new.write(in_front()).wait().unwrap();
    let mut items: VecDeque<_> =
        std::iter::from_fn(|| new.write(Command::Dequeue).wait().unwrap()).collect();
    assert_eq!(items.pop_front().unwrap(), "first");
    assert_eq!(items.iter().filter(|item| *item == "a").count(), 6, "each start adds one");
    for (name, count) in ["old", "new"].into_iter().zip(&written) {
        let found: Vec<_> = items.iter().filter(|item| item.starts_with(name)).cloned().collect();
        let expected: Vec<_> =
            (0..count.load(SeqCst)).map(|number| format!("{name} {number}")).collect();
        assert_eq!(found, expected);
    }

    new.write(in_front()).wait().unwrap();
    new.write(Command::Clear).wait().unwrap();
    assert_eq!(old.read(()).wait().unwrap(), 0);
}
