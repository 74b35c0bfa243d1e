//! A cluster of servers in this process, and a state machine to run on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::TcpListener,
    path::PathBuf,
    time::Duration,
};

use raft_runtime::{
    Applying, ClientConfig, Config, Handle, Health, Machine, NodeId, Replicated, Result, SessionId,
};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// The timeout of a call that is expected to succeed, even on a busy host.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of a call that is expected to fail.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
const LINK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    total: u64,
    present: BTreeSet<SessionId>,
    reset_at_ns: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Command {
    Add(u64),
    /// Counts the session as present until it ends.
    Enter,
    /// Resets the total after this many milliseconds.
    ResetIn(u64),
    Ignore(String),
    Panic,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Query {
    Total,
    Present,
}

impl Machine for Ledger {
    type Command = Command;
    type Reply = u64;
    type Query = Query;
    type Answer = u64;

    fn apply(&mut self, at: &Applying, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.total += amount,
            Command::Enter => self.present.extend(at.session),
            Command::ResetIn(ms) => self.reset_at_ns = Some(at.now_ns + ms * 1_000_000),
            Command::Ignore(_) => {}
            Command::Panic => panic!("this panic is part of the test"),
        }
        self.total
    }

    fn query(&self, query: Query) -> u64 {
        match query {
            Query::Total => self.total,
            Query::Present => self.present.len() as u64,
        }
    }

    fn session_ended(&mut self, _: &Applying, session: SessionId) {
        self.present.remove(&session);
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        self.reset_at_ns
    }

    fn replicated_tick(&mut self, _: &Applying) {
        self.total = 0;
        self.reset_at_ns = None;
    }
}

pub(crate) struct Cluster<M: Replicated> {
    start: fn(Config, M) -> Result<Handle<M>>,
    /// Each server's socket. It stays bound while the server is down, so that no other test gets
    /// its port.
    listeners: BTreeMap<u64, TcpListener>,
    servers: BTreeMap<u64, Handle<M>>,
    initial: u64,
    directory: TempDir,
}

impl Cluster<Ledger> {
    pub(crate) fn ledger(size: u64) -> Self {
        Self::start(size, raft_runtime::start)
    }
}

impl<M: Replicated + Default> Cluster<M> {
    pub(crate) fn start(size: u64, start: fn(Config, M) -> Result<Handle<M>>) -> Self {
        let mut cluster = Self::stopped(size, start);
        (1..=size).for_each(|id| cluster.run(id));
        cluster
    }

    pub(crate) fn stopped(size: u64, start: fn(Config, M) -> Result<Handle<M>>) -> Self {
        let listeners = (1..=size).map(|id| (id, bind())).collect();
        let directory = TempDir::new().unwrap();
        Self { start, listeners, servers: BTreeMap::new(), initial: size, directory }
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.listeners[&id].local_addr().unwrap().to_string()
    }

    /// Returns a path in the temporary directory that also holds the data directories.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.path(&format!("n{id}"))
    }

    /// Starts an initial member, or a later one that joins through node 1.
    pub(crate) fn run(&mut self, id: u64) {
        let peers: Vec<_> = (1..=self.initial).map(|id| (id, self.address(id))).collect();
        let is_initial = id <= self.initial;
        let seed = self.address(1);
        self.run_with(
            id,
            |config| if is_initial { config.peers(peers) } else { config.join([seed]) },
        );
    }

    pub(crate) fn run_with(&mut self, id: u64, configure: impl FnOnce(Config) -> Config) {
        let listener = self.listeners.entry(id).or_insert_with(bind).try_clone().unwrap();
        let config = Config::new()
            .id(id)
            .data(self.data(id))
            .listener(listener)
            .election_timeout(Duration::from_millis(200))
            .link_timeout(LINK_TIMEOUT)
            .call_timeout(LONG_TIMEOUT);
        self.servers.insert(id, (self.start)(configure(config), M::default()).unwrap());
    }

    /// Stops a server, and returns the error that had already stopped it, if any.
    pub(crate) fn stop(&mut self, id: u64) -> Result<()> {
        self.servers.remove(&id).unwrap().shutdown().wait()
    }

    /// Gives a stopped server a new port.
    pub(crate) fn rebind(&mut self, id: u64) {
        self.listeners.insert(id, bind());
    }

    pub(crate) fn server(&self, id: u64) -> Handle<M> {
        self.servers[&id].clone()
    }

    /// Returns a client that knows only the address of the server `id`.
    pub(crate) fn client(&self, id: u64) -> Handle<M> {
        let config = ClientConfig::new([self.address(id)]).link_timeout(LINK_TIMEOUT);
        raft_runtime::connect_with(config.call_timeout(LONG_TIMEOUT)).unwrap()
    }

    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.servers.values().next().unwrap().admin().members().wait().unwrap()
    }

    pub(crate) fn leader(&self) -> u64 {
        self.members()[0].0
    }

    pub(crate) fn await_health(&self, id: u64, health: Health) {
        self.until(|| self.server(id).health().wait().unwrap() == health);
    }

    /// Waits until `condition` holds.
    pub(crate) fn until(&self, mut condition: impl FnMut() -> bool) {
        let timer = raft_runtime::connect::<M>([self.address(1)]).unwrap();
        let mut attempts = 0..3_000;
        while !condition() {
            assert!(attempts.next().is_some(), "the condition did not become true");
            timer.sleep(LONG_TIMEOUT / 3_000).wait().unwrap();
        }
    }
}

impl<M: Replicated> Drop for Cluster<M> {
    fn drop(&mut self) {
        for server in self.servers.values() {
            let _ = server.shutdown().wait();
        }
    }
}

fn bind() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}
