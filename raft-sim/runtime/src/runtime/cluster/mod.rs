//! A deterministic cluster for unit tests.

mod hosts;
mod processes;

use std::{
    cell::{Cell, RefCell},
    fmt,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use raft_core::{Configuration, NodeId, Options, rsm::Serde};
use raft_runtime::{
    DiskMachine, DiskResult, Error, Format, Handle, OnDisk, Replicated,
    engine::{Engine, ServerSettings, SimulatedThread},
};
use serde::{Serialize, de::DeserializeOwned};

pub use self::hosts::NamedGroups;
use self::processes::{Access, Boot, Processes};
use crate::units;

/// The simulated time that a poll of the test's future takes, so that a busy loop reaches the limit.
const POLL_NS: u64 = 100_000;

/// A cluster of real `raft-runtime` servers for ordinary unit tests. It runs on the calling thread,
/// in virtual time, with simulated disks and no ports, and behaves the same in every run.
///
/// Time passes only in [`Cluster::run`], [`Cluster::advance`] and the methods that wait for
/// something. All methods take `&self`, so an async block inside `run` can inject faults too. The
/// servers' log lines go to the test's captured output.
///
/// A method panics if it is given an unknown node, or if what it waits for does not happen within the
/// [time limit](ClusterBuilder::time_limit). A timeout's message describes every node.
///
/// `docs/build/testing.md` has a tutorial.
pub struct Cluster<M: Replicated> {
    processes: RefCell<Processes<M>>,
    time_limit_ns: u64,
    /// The time spent in [`Cluster::advance`], which does not count towards the limit.
    advanced_ns: Cell<u64>,
    _thread: SimulatedThread,
}

/// The settings of a [`Cluster`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ClusterBuilder {
    nodes: u64,
    seed: u64,
    options: Options,
    time_limit: Duration,
}

impl ClusterBuilder {
    /// Prepares a cluster whose voters have the ids from 1 to `nodes`.
    pub fn new(nodes: u64) -> Self {
        let mut options = ServerSettings::new(NodeId(1), String::new()).options;
        options.snapshot_entries = 32;
        options.snapshot_keep_entries = 8;
        Self { nodes, seed: 0, options, time_limit: Duration::from_secs(300) }
    }

    /// Sets the seed of all delays, election timeouts and lost writes. The default is 0.
    pub const fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Changes the Raft options. They are those of a real server, except that a node takes a
    /// snapshot every 32 entries and keeps 8 entries before it, so that short tests use snapshots.
    pub fn options(mut self, change: impl FnOnce(&mut Options)) -> Self {
        change(&mut self.options);
        self
    }

    /// Sets the virtual time after which a method stops waiting. The default is five minutes.
    pub const fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Starts the cluster like [`Cluster::new`].
    #[track_caller]
    pub fn start<M>(self, machine: impl Fn() -> M + 'static) -> Cluster<M>
    where
        M: Replicated + Serialize + DeserializeOwned + Send,
    {
        self.start_servers(Box::new(move |settings, server, storage, entropy| {
            let (engine, handle) =
                Engine::server(settings, server, storage, Serde(machine()), entropy)?;
            Ok((engine, Access::Group(handle)))
        }))
    }

    /// Starts the cluster with a state machine that implements [`Format`] itself.
    #[track_caller]
    pub fn start_with_format<M>(self, machine: impl Fn() -> M + 'static) -> Cluster<M>
    where
        M: Replicated + Format + Send,
    {
        self.start_servers(Box::new(move |settings, server, storage, entropy| {
            let (engine, handle) = Engine::server(settings, server, storage, machine(), entropy)?;
            Ok((engine, Access::Group(handle)))
        }))
    }

    /// Starts the cluster with a state machine on disk. Every start of a server calls `open` for that
    /// server's database. A crash drops the state machine, and the database itself is not simulated.
    #[track_caller]
    pub fn start_on_disk<M: DiskMachine>(
        self,
        open: impl Fn(NodeId) -> DiskResult<M> + 'static,
    ) -> Cluster<OnDisk<M>> {
        self.start_servers(Box::new(move |settings, server, storage, entropy| {
            let cannot_open = |error| Error::Config(format!("cannot open the database: {error}"));
            let machine = OnDisk::new(open(server.id).map_err(cannot_open)?);
            let (engine, handle) = Engine::server(settings, server, storage, machine, entropy)?;
            Ok((engine, Access::Group(handle)))
        }))
    }

    #[track_caller]
    fn start_servers<M: Replicated>(self, boot: Boot<M>) -> Cluster<M> {
        let nodes = self.nodes;
        let limit = Configuration::VOTERS_MAX as u64;
        assert!((1..=limit).contains(&nodes), "a cluster has 1 to {limit} voters, not {nodes}");

        let cluster = Cluster {
            processes: RefCell::new(Processes::new(nodes, self.seed, self.options, boot)),
            time_limit_ns: nanos(self.time_limit),
            advanced_ns: Cell::new(0),
            _thread: SimulatedThread::enter(),
        };
        for _ in 0..nodes {
            cluster.processes.borrow_mut().create_server();
        }
        for node in cluster.nodes() {
            cluster.restart(node);
        }

        cluster.wait_for("the cluster has not started", |processes| {
            (1..=nodes).all(|id| processes.has_caught_up(NodeId(id))).then_some(())
        });
        cluster
    }
}

fn nanos(duration: Duration) -> u64 {
    // Half of the range, which is 292 years, leaves room for adding times.
    duration.as_nanos().min(u128::from(u64::MAX / 2)) as u64
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<M: Replicated> Cluster<M> {
    /// Starts voters with the ids from 1 to `nodes`, and waits until they have a leader. Every
    /// start of a server calls `machine` for the initial state. See [`ClusterBuilder`] for settings.
    #[track_caller]
    pub fn new(nodes: u64, machine: impl Fn() -> M + 'static) -> Self
    where
        M: Serialize + DeserializeOwned + Send,
    {
        ClusterBuilder::new(nodes).start(machine)
    }

    /// Starts a new client process and returns its handle, as `raft_runtime::connect` does. A
    /// client outlives servers and can reach all of them, even during a partition.
    #[must_use]
    pub fn handle(&self) -> Handle<M> {
        self.processes.borrow_mut().start_client(Engine::client)
    }

    /// Returns the handle of the running server `node`, as `raft_runtime::start` does. The handle
    /// and its sessions end with that process, so get a new one after a restart.
    #[must_use]
    #[track_caller]
    pub fn handle_of(&self, node: NodeId) -> Handle<M> {
        self.expect_known(node);
        match self.processes.borrow().access_to(node) {
            Some(Access::Group(handle)) => handle.clone(),
            Some(Access::Host(_)) => panic!("{node} is a host of named groups; call `runtime_of`"),
            None => panic!("{node} is down, so it has no handle; call `restart` first"),
        }
    }

    /// Runs the cluster until `future` completes, and returns its output.
    ///
    /// The future can be one call or an async block. It must wait only for the handles of this
    /// cluster, so use [`Handle::sleep`] instead of the timers of another executor.
    #[track_caller]
    pub fn run<F: IntoFuture>(&self, future: F) -> F::Output {
        let mut future = pin!(future.into_future());
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let deadline = self.deadline();

        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }

            self.processes.borrow_mut().advance(POLL_NS);
            let problem = "the future passed to `Cluster::run` has not completed";
            self.wait_until(deadline, problem, |_| {
                woken.0.swap(false, Ordering::Relaxed).then_some(())
            });
        }
    }

    /// Runs the cluster for `duration` of virtual time.
    pub fn advance(&self, duration: Duration) {
        self.advanced_ns.set(self.advanced_ns.get().saturating_add(nanos(duration)));
        self.processes.borrow_mut().advance(nanos(duration));
    }

    /// Returns the virtual time since the cluster was created.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.processes.borrow().now())
    }

    /// Returns the ids of all servers, including those that are down or have been removed.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.processes.borrow().nodes().collect()
    }

    /// Runs the cluster until a leader has the support of a majority, and returns that leader.
    #[track_caller]
    pub fn leader(&self) -> NodeId {
        self.wait_for("no leader has a majority", Processes::leader)
    }

    /// Kills the process of `node`, if it is running. Its disk keeps everything that was written.
    #[track_caller]
    pub fn crash(&self, node: NodeId) {
        self.expect_known(node);
        self.processes.borrow_mut().crash(node);
    }

    /// Cuts the power of `node`. Writes that were not synced may be lost or torn, and its peers
    /// notice nothing until their connections time out.
    #[track_caller]
    pub fn power_loss(&self, node: NodeId) {
        self.expect_known(node);
        self.processes.borrow_mut().power_loss(node);
    }

    /// Starts `node` from its disk, after killing its process if it is running.
    ///
    /// # Panics
    /// Panics if the server does not start, for example because it cannot decode its snapshot.
    #[track_caller]
    pub fn restart(&self, node: NodeId) {
        self.crash(node);
        let started = self.processes.borrow_mut().start_server(node);
        if let Err(error) = started {
            panic!("{node} does not start: {error}");
        }
    }

    /// Separates `nodes` from all other servers, in addition to any earlier partition.
    #[track_caller]
    pub fn partition(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let side: Vec<NodeId> = nodes.into_iter().collect();
        for node in &side {
            self.expect_known(*node);
        }
        self.processes.borrow_mut().partition(&side);
    }

    /// Ends all partitions. Servers that are down stay down.
    pub fn heal(&self) {
        self.processes.borrow_mut().heal();
    }

    /// Starts a server with the next free id, and waits until it has joined as a voter and caught
    /// up. To remove a server, use [`Handle::admin`].
    #[track_caller]
    pub fn add(&self) -> NodeId {
        let node = self.processes.borrow_mut().create_server();
        self.restart(node);
        let problem = format!("{node} has not joined");
        self.wait_for(&problem, |processes| processes.has_caught_up(node).then_some(node))
    }

    #[track_caller]
    fn expect_known(&self, node: NodeId) {
        let nodes = self.nodes();
        assert!(nodes.contains(&node), "{node} does not exist; the ids are 1 to {}", nodes.len());
    }

    /// Returns the end of a wait that starts now, without the time spent in `advance`.
    fn deadline(&self) -> u64 {
        self.processes.borrow().now().saturating_sub(self.advanced_ns.get()) + self.time_limit_ns
    }

    #[track_caller]
    fn wait_for<T>(&self, problem: &str, result: impl Fn(&Processes<M>) -> Option<T>) -> T {
        self.wait_until(self.deadline(), problem, result)
    }

    #[track_caller]
    fn wait_until<T>(
        &self,
        deadline: u64,
        problem: &str,
        result: impl Fn(&Processes<M>) -> Option<T>,
    ) -> T {
        let deadline = deadline.saturating_add(self.advanced_ns.get());
        let mut processes = self.processes.borrow_mut();
        processes.settle();

        while processes.now() <= deadline {
            if let Some(result) = result(&processes) {
                return result;
            }
            if !processes.step(deadline) {
                break;
            }
        }

        panic!(
            "{problem} within {} of virtual time.\n{}\
             Check that a majority is running and connected, and that the test waits only for \
             this cluster's handles. If it needs more time, raise `ClusterBuilder::time_limit`.",
            units::time(self.time_limit_ns),
            processes.describe(),
        );
    }
}

impl<M: Replicated> fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let processes = self.processes.try_borrow();
        write!(
            f,
            "Cluster\n{}",
            processes.map(|processes| processes.describe()).unwrap_or_default()
        )
    }
}
