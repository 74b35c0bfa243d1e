//! Servers and clients inside the test's process.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use raft_core::{
    LogIndex, Node, Role,
    driver::{MemoryLog, Step},
};
use raft_runtime::{
    Applying, ClientConfig, Config, Handle, Identity, Machine, Observer, connect, connect_with,
    start,
    transport::{Connection, InProcess, Listener, feed},
};
use serde::{Deserialize, Serialize};

use super::{Command, Queue, enqueue, start_error};
use crate::harness::single;

#[test]
fn a_server_needs_no_runtime_and_releases_its_port() {
    let server = start(single(), Queue::default()).unwrap();
    let address = server.address().unwrap().to_owned();
    let client: Handle<Queue> = connect([address.replace("127.0.0.1", "localhost")]).unwrap();

    let large = "x".repeat(400_000);
    client.write(enqueue(&large)).wait().unwrap();
    assert_eq!(server.read(()).wait().unwrap(), 1);
    assert_eq!(client.write(Command::Dequeue).wait().unwrap(), Some(large));

    server.shutdown().wait().unwrap();
    start(single().listen(address), Queue::default()).unwrap();
}

#[test]
fn three_servers_use_listeners_that_were_bound_in_advance() {
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
    let peers: Vec<_> = (1..).zip(listeners.iter().map(address)).collect();
    let start = |(id, listener)| {
        let config = Config::new().in_memory().id(id).peers(peers.clone()).listener(listener);
        start(config, Queue::default()).unwrap()
    };
    let servers: Vec<_> = (1..).zip(listeners).map(start).collect();

    for server in &servers {
        server.write(enqueue("a")).wait().unwrap();
    }
    assert!(servers.iter().all(|server| server.read(()).wait().unwrap() == 3));
}

#[tokio::test]
async fn servers_and_many_callers_share_the_callers_thread() {
    let network = InProcess::new();
    let executor = tokio::runtime::Handle::current();
    let servers = [1, 2, 3].map(|id| {
        let config = Config::new().in_memory().id(id).peers([(1, "a"), (2, "b"), (3, "c")]);
        let config = config.transport(network.clone()).executor(executor.clone());
        start(config, Queue::default()).unwrap()
    });
    let config = ClientConfig::new(["b"]).transport(network).executor(executor);
    let client: Handle<Queue> = connect_with(config).unwrap();

    let handles = servers.iter().chain([&client]).cycle().take(400);
    let writes: Vec<_> = handles.map(|handle| tokio::spawn(handle.write(enqueue("a")))).collect();
    for write in writes {
        write.await.unwrap().unwrap();
    }
    assert_eq!(client.read(()).await.unwrap(), 400);

    for server in servers {
        server.shutdown().await.unwrap();
    }
}

/// Counts the turns in which a node's log has grown while it leads.
struct Batches {
    count: Arc<AtomicUsize>,
    log_end: LogIndex,
}

impl Observer for Batches {
    fn observe(&mut self, _: raft_core::Instant, node: &Node, _: &MemoryLog, _: Vec<Step>) {
        let log_end = node.last().index;
        if log_end != self.log_end && node.role() == Role::Leader {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        self.log_end = log_end;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_writes_of_tasks_that_are_ready_together_share_a_batch() {
    let network = InProcess::new();
    let batches = Arc::new(AtomicUsize::new(0));
    let servers = [1, 2, 3].map(|id| {
        let config = Config::new().in_memory().id(id).peers([(1, "a"), (2, "b"), (3, "c")]);
        let config = config.transport(network.clone()).executor(tokio::runtime::Handle::current());
        let config = config.observer(Batches { count: Arc::clone(&batches), log_end: LogIndex(0) });
        start(config, Queue::default()).unwrap()
    });
    let leader = servers[0].admin().members().await.unwrap()[0];
    let server = &servers[leader.0 as usize - 1];

    let write = |server: Handle<Queue>| async move {
        for _ in 0..20 {
            server.write(enqueue("a")).await.unwrap();
        }
    };
    let callers: Vec<_> = (0..50).map(|_| tokio::spawn(write(server.clone()))).collect();
    for caller in callers {
        caller.await.unwrap();
    }

    let batches = batches.load(Ordering::Relaxed);
    assert!(batches <= 100, "1,000 writes took {batches} batches");
}

#[test]
fn an_executor_without_timers_or_io_is_an_error_for_servers_and_clients() {
    let builder = tokio::runtime::Builder::new_current_thread;
    let without_timers = builder().enable_io().build().unwrap();
    let without_io = builder().enable_time().build().unwrap();

    for (runtime, reason) in [(without_timers, "has no timers"), (without_io, "has no I/O")] {
        let server = start_error(single().executor(runtime.handle().clone()));
        assert!(server.contains(reason) && server.contains("enable_all"), "{server}");

        let config = ClientConfig::new(["a"]).transport(InProcess::new());
        let client = connect_with::<Queue>(config.executor(runtime.handle().clone()));
        assert_eq!(client.unwrap_err().to_string(), server);
    }
}

#[test]
fn an_executor_that_has_shut_down_is_an_error() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let executor = runtime.handle().clone();
    drop(runtime);
    assert!(start_error(single().executor(executor)).contains("executor"));
}

#[tokio::test]
async fn the_application_passes_connections_from_its_own_listener() {
    let own = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = own.local_addr().unwrap().to_string();
    let (feeder, listener) = feed(&address);
    let _server = start(Config::new().in_memory().listener(listener), Queue::default()).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, from)) = own.accept().await {
            let connection = Connection::new(stream, Identity::Unverified);
            feeder.pass(connection, from.to_string()).await.unwrap();
        }
    });

    let client: Handle<Queue> = connect([address]).unwrap();
    client.write(enqueue("a")).await.unwrap();
    assert_eq!(client.read(()).await.unwrap(), 1);
}

#[test]
fn a_request_is_answered_after_its_sender_has_closed_its_half() {
    let server = start(single().metrics_prefix("queue"), Queue::default()).unwrap();
    let mut stream = TcpStream::connect(server.address().unwrap()).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();

    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    assert!(page.contains("\nqueue_term "), "{page}");
}

#[test]
fn a_head_request_gets_the_status_without_a_body() {
    let server = start(single(), Queue::default()).unwrap();
    let mut stream = TcpStream::connect(server.address().unwrap()).unwrap();
    stream.write_all(b"HEAD /livez HTTP/1.1\r\n\r\n").unwrap();

    let response = io::read_to_string(stream).unwrap();
    assert!(response.starts_with("HTTP/1.1 200 ") && response.ends_with("\r\n\r\n"), "{response}");
}

struct Failing(Arc<AtomicUsize>);

impl Listener for Failing {
    fn address(&self) -> String {
        "a".into()
    }

    fn poll_accept(&mut self, _: &mut Context<'_>) -> Poll<io::Result<(Connection, String)>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(Err(io::Error::other("too many open files")))
    }
}

#[test]
fn a_failing_listener_is_retried_with_pauses() {
    let attempts = Arc::new(AtomicUsize::new(0));
    let began = Instant::now();
    let config = Config::new().in_memory().transport(InProcess::new());
    let server = start(config.listener(Failing(attempts.clone())), Queue::default()).unwrap();

    while attempts.load(Ordering::Relaxed) < 4 {
        server.write(enqueue("a")).wait().unwrap();
        assert!(began.elapsed() < Duration::from_secs(60), "the listener is not retried");
    }
    assert!(began.elapsed() >= Duration::from_millis(150));
}

#[test]
fn waiting_for_a_signal_ends_when_the_server_stops() {
    let server = start(single(), Queue::default()).unwrap();
    let until_signal = server.run_until_signal();
    server.shutdown().wait().unwrap();
    until_signal.wait().unwrap();
}

/// A state machine whose state is nested as deeply as its commands say.
#[derive(Default, Serialize, Deserialize)]
struct Nested {
    depth: usize,
    inner: Option<Box<Self>>,
}

impl Machine for Nested {
    type Command = usize;
    type Reply = ();
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, _: &Applying, levels: usize) {
        for _ in 0..levels {
            *self = Self { depth: self.depth + 1, inner: Some(Box::new(std::mem::take(self))) };
        }
    }

    fn query(&self, (): ()) -> usize {
        self.depth
    }
}

#[test]
fn a_deeply_nested_state_fits_on_the_stacks() {
    // With the shorter interval, the engine's own thread runs no commands.
    for heartbeat in [100, 20].map(Duration::from_millis) {
        let directory = tempfile::tempdir().unwrap();
        let config =
            || Config::new().data(directory.path()).listen("127.0.0.1:0").heartbeat(heartbeat);
        let server = start(config(), Nested::default()).unwrap();
        server.write(4_000).wait().unwrap();

        // A backup takes a snapshot, which the restart then loads.
        server.admin().backup_to(io::sink()).wait().unwrap();
        server.shutdown().wait().unwrap();

        let server = start(config(), Nested::default()).unwrap();
        assert_eq!(server.read(()).wait().unwrap(), 4_000);
        server.shutdown().wait().unwrap();
    }
}
