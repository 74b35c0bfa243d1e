//! The configuration of servers and clients.

mod check;
mod client;
mod client_task;
mod command_line;
mod duration;
mod flags;
mod group_tasks;
mod node_id;
mod tasks;

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

pub use client::ClientConfig;
pub(crate) use client_task::{ClientCommand, ClientTask, exit};
pub use duration::{parse_duration, parse_duration_or_seconds};
pub use node_id::parse_node_id;
use raft_core::{NodeId, Options};
pub use tasks::{RecoverArgs, RestoreArgs};
use tokio::runtime;

use crate::{
    LogFormat, LogLevel, Replicated,
    boundary::contain,
    engine::{Observer, ServerSettings, Settings, commands_of},
    store::{Fs, Memory, MemoryFs, OpenStore, StorageOptions},
    transport::{Listener, LocalUsers, Tcp, Transport},
};

/// The configuration of a server, from [the command line](Config::from_args) or from code.
///
/// The default is a cluster of one: node 1 listens at `127.0.0.1:7001` and keeps its data in the
/// directory `raft-n1`. The same configuration bootstraps a node and restarts it.
/// [`start`](crate::start) checks the settings.
///
/// ```
/// use std::time::Duration;
/// use raft_runtime::Config;
///
/// let config = Config::new()
///     .id(2)
///     .data("/var/lib/queue")
///     .peers([(1, "127.0.0.1:7001"), (2, "127.0.0.1:7002"), (3, "127.0.0.1:7003")])
///     .election_timeout(Duration::from_secs(1));
/// ```
///
/// A program with flags of its own calls [`Config::from_args_with`]. `Config` also implements
/// [`clap::Args`], so `#[command(flatten)]` adds only the basic flags of a server to another parser.
#[must_use]
pub struct Config {
    id: Option<NodeId>,
    data: Option<PathBuf>,
    peers: Vec<(NodeId, String)>,
    listen: Option<String>,
    advertise: Option<String>,
    join: Vec<String>,
    waits_until_added: bool,
    is_insecure: bool,
    accepts_panic_abort: bool,
    link_timeout: Option<Duration>,
    heartbeat: Option<Duration>,
    pub(crate) common: ClientConfig,
    pub(crate) server: ServerSettings,
    pub(crate) listener: Option<Box<dyn Listener>>,
    pub(crate) handshake_timeout: Duration,
    pub(crate) users: LocalUsers,
    pub(crate) fs: Option<Arc<dyn Fs>>,
    pub(crate) store: Option<Box<dyn OpenStore>>,
    pub(crate) storage: StorageOptions,
    pub(crate) probes: Option<String>,
    pub(crate) is_service: bool,
    pub(crate) log_format: Option<LogFormat>,
    pub(crate) log_level: Option<LogLevel>,
    pub(crate) machine_threads: Option<usize>,
    /// The subcommand that runs instead of a server.
    pub(crate) task: Option<tasks::Task>,
    pub(crate) client_task: Option<ClientTask>,
    /// The addresses from `--servers`.
    servers: Vec<String>,
    #[cfg(feature = "tls")]
    certificates: Option<crate::transport::Tls>,
    group_machines: Option<Arc<group_tasks::Machines>>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            id: None,
            data: None,
            peers: Vec::new(),
            listen: None,
            advertise: None,
            join: Vec::new(),
            waits_until_added: false,
            is_insecure: false,
            accepts_panic_abort: false,
            link_timeout: None,
            heartbeat: None,
            common: ClientConfig {
                settings: Settings::default(),
                transport: Arc::new(Tcp),
                executor: None,
            },
            server: ServerSettings::new(NodeId(1), String::new()),
            listener: None,
            handshake_timeout: Duration::from_secs(5),
            users: LocalUsers::default(),
            fs: None,
            store: None,
            storage: StorageOptions::default(),
            probes: None,
            is_service: false,
            log_format: None,
            log_level: None,
            machine_threads: None,
            task: None,
            client_task: None,
            servers: Vec::new(),
            #[cfg(feature = "tls")]
            certificates: None,
            group_machines: None,
        }
    }
}

/// Identity and addresses.
impl Config {
    /// Creates the configuration of a cluster of one.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the id of this node, which must be above 0. A cluster of one may omit it.
    pub const fn id(mut self, id: u64) -> Self {
        self.id = Some(NodeId(id));
        self
    }

    /// Sets the name of the cluster. Servers and clients with different names reject each other.
    /// The default is `raft`.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.common.settings.cluster = name.into();
        self
    }

    /// Sets the id and address of each initial member, including this node.
    ///
    /// [`Admin::init`](crate::Admin::init) creates the cluster once all of them are running. If all are on
    /// this host, which means at loopback addresses or in this process, they need no such call.
    pub fn peers(mut self, peers: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        self.peers = peers.into_iter().map(|(id, address)| (NodeId(id), address.into())).collect();
        self
    }

    /// Sets the address to listen at. The default is the address at which the others reach this
    /// node. With port 0, the system chooses a port, which [`Handle::address`](crate::Handle::address)
    /// returns.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Accepts connections from `listener` instead of listening at an address. It can be a bound
    /// [`std::net::TcpListener`], or a [`feed`](crate::transport::feed) from the application's own
    /// listener.
    pub fn listener(mut self, listener: impl Into<Box<dyn Listener>>) -> Self {
        self.listener = Some(listener.into());
        self
    }

    /// Sets the address at which other processes reach this node. The default is this node's entry
    /// in [`peers`](Self::peers), or else the address that it listens at.
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Makes a node with an empty directory ask the cluster at these addresses to add it as a
    /// voter. One address that responds is enough.
    ///
    /// A node that has the data of another cluster serves nothing, and logs why.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.join = addresses.into_iter().map(Into::into).collect();
        self
    }

    /// Makes a node with an empty directory wait until an operator adds it to a cluster.
    pub const fn wait_until_added(mut self) -> Self {
        self.waits_until_added = true;
        self
    }

    /// Lets one configuration fit every start of every node, as a StatefulSet needs. Unless this node
    /// bootstraps with its [`peers`](Self::peers), it enters their cluster by itself:
    ///
    /// - With an empty directory, it joins as a voter.
    /// - If the cluster has another disk under its id, it replaces that disk in the same role, once the
    ///   other members have a quorum. **The ids must therefore be unique.**
    /// - If it has been removed before it started, it asks to be added again.
    pub const fn auto_join(mut self) -> Self {
        self.server.joins_automatically = true;
        self
    }

    /// Makes even a cluster on one host, such as a cluster of one, wait for
    /// [`Admin::init`](crate::Admin::init). By default, such a cluster is created whenever all its
    /// directories are empty. A cluster on several hosts always waits.
    pub const fn no_bootstrap(mut self) -> Self {
        self.server.needs_init = true;
        self
    }

    /// Makes a cluster or group that is restored from a backup start like a new one, at the newest
    /// [`Machine::VERSION`](crate::Machine::VERSION) that all its initial members have. By default it
    /// keeps the version of its backup.
    pub const fn start_at_newest_version(mut self) -> Self {
        self.server.starts_at_newest_version = true;
        self
    }

    /// Sets the transport. The default is [`Tcp`].
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.common.transport = Arc::new(transport);
        self
    }

    /// Reserves some commands for administrators, for example those that change a limit. A client
    /// with [`Access::Client`](crate::Access) gets [`Never::Forbidden`](crate::Never) for a command
    /// that passes `test`.
    ///
    /// `M` must be the type of the server's state machine. Named groups are not covered.
    pub fn administrative<M: Replicated>(mut self, test: fn(&M::Command) -> bool) -> Self {
        self.server.is_administrative = Some(Box::new(move |frame| {
            // The server rejects a frame that cannot be decoded when it decodes the frame again.
            // A client sends each command of a forbidden batch again on its own.
            contain(|| commands_of::<M>(frame).iter().any(test)).unwrap_or(true)
        }));
        self
    }

    /// Lets further users of this host connect without TLS, as clients, operators or members. By default,
    /// users other than the server's own and root get only the probes and the metrics.
    pub fn allow_users(mut self, users: LocalUsers) -> Self {
        self.users = users;
        self
    }

    /// Allows listening at an address other than loopback without TLS. Every user of every host that can
    /// reach the port can then read, change and destroy the cluster's data.
    pub const fn insecure(mut self) -> Self {
        self.is_insecure = true;
        self
    }
}

/// Storage.
impl Config {
    /// Sets the data directory, which is created if necessary. The default is `raft-n1` for node 1,
    /// and so on.
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data = Some(directory.into());
        self
    }

    /// Sets the log store. By default, a new directory gets [`Files`](crate::store::Files), and an
    /// existing one keeps its store if that is built in. Set a custom store at every start.
    pub fn store(mut self, store: impl OpenStore + 'static) -> Self {
        self.store = Some(Box::new(store));
        self
    }

    /// Uses `fs` instead of a directory of the real file system.
    pub fn fs(mut self, fs: Arc<dyn Fs>) -> Self {
        self.fs = Some(fs);
        self
    }

    /// Keeps the log and the snapshots in memory, for tests and benchmarks. Such a node loses its
    /// data when it stops.
    pub fn in_memory(self) -> Self {
        self.store(Memory::new()).fs(Arc::new(MemoryFs::new()))
    }

    /// Makes a node with corrupt data stop with an error. By default, it sets its files aside and is
    /// rebuilt from the other members, once those have shown that they have a quorum.
    pub const fn no_repair(mut self) -> Self {
        self.server.repairs = false;
        self
    }

    /// Changes the sizes of the log cache, of segments and of the disk reserve.
    pub fn storage_options(mut self, change: impl FnOnce(&mut StorageOptions)) -> Self {
        change(&mut self.storage);
        self
    }
}

/// Timeouts and limits.
impl Config {
    /// Sets the minimum time without a leader after which a node starts an election. The default is
    /// 500 ms. The maximum is twice this value.
    ///
    /// An existing cluster adopts a new value once all its voters are running with it. A restart
    /// with the same value, or without one, keeps the cluster's timeouts, including those that an
    /// operator has set with [`Admin::change`](crate::Admin::change). A named group follows the
    /// next time that it is active. A server logs a warning while its value has no effect.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.server.sets_timeouts = true;

        let minimum = nanoseconds(timeout);
        let options = &mut self.server.options;
        options.election_min_ns = minimum;
        options.election_max_ns = minimum.saturating_mul(2);
        options.check_quorum_ns = options.election_max_ns;
        options.heartbeat_ns = self.heartbeat.map_or(minimum / 5, nanoseconds);
        self
    }

    /// Sets the interval between heartbeats. The default is a fifth of the election timeout. An
    /// existing cluster adopts it together with the [election timeout](Self::election_timeout).
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.server.sets_timeouts = true;
        self.heartbeat = Some(interval);
        self.server.options.heartbeat_ns = nanoseconds(interval);
        self
    }

    /// Sets the time after which a connection that carries no replies is closed and dialed again.
    /// The default is 3 s or six election timeouts, whichever is longer.
    pub const fn link_timeout(mut self, timeout: Duration) -> Self {
        self.link_timeout = Some(timeout);
        self
    }

    /// Sets the time that an incoming connection has for the transport's handshake. The default is
    /// 5 s.
    pub const fn handshake_timeout(mut self, timeout: Duration) -> Self {
        self.handshake_timeout = timeout;
        self
    }

    /// Sets the default timeout of a call through this server's handle. The default is 10 s.
    pub const fn call_timeout(mut self, timeout: Duration) -> Self {
        self.common.settings.call_timeout = timeout;
        self
    }

    /// Sets the time to live of the sessions that the handle opens for its writes. The default is
    /// 30 s. A session that replaces an expired one gets four times as long.
    pub const fn session_ttl(mut self, ttl: Duration) -> Self {
        self.common.settings.session_ttl = ttl;
        self
    }

    /// Sets the maximum number of client connections. The default is 16,384. The effective value is
    /// lower if the limit on file descriptors would not leave room for files and peers. The
    /// handles of other servers have a few places of their own.
    pub const fn clients_max(mut self, clients: usize) -> Self {
        self.server.clients_max = clients;
        self
    }

    /// Sets the maximum size of a request or a response. A command may have half of this size. The
    /// default is 16 MiB. Clients adopt this limit. Servers with different limits work together, and
    /// log a warning.
    pub const fn frame_bytes_max(mut self, bytes: u32) -> Self {
        self.common.settings.frame_bytes_max = bytes;
        self
    }

    /// Changes the options of the Raft node. Of the [group settings](raft_core::Settings), an
    /// existing cluster adopts only the [timeouts](Self::election_timeout), and warns of the others that
    /// are changed here. While its `clock_error_ppm` is below a changed value, a quorum confirms this
    /// server's lease reads.
    pub fn options(mut self, change: impl FnOnce(&mut Options)) -> Self {
        let timeouts = |options: &Options| {
            [
                options.election_min_ns,
                options.election_max_ns,
                options.heartbeat_ns,
                options.check_quorum_ns,
            ]
        };

        let before = timeouts(&self.server.options);
        change(&mut self.server.options);
        self.server.sets_timeouts |= timeouts(&self.server.options) != before;
        self
    }
}

/// Threads and monitoring.
impl Config {
    /// Runs the server as a task of this tokio runtime, which must have I/O and time enabled. The server
    /// does not start otherwise.
    ///
    /// By default, the server has a thread of its own, which also runs quick commands. On a shared runtime,
    /// the state machine always runs on another thread, and a task that blocks the runtime delays
    /// heartbeats and can cause an election.
    pub fn executor(mut self, executor: runtime::Handle) -> Self {
        self.common.executor = Some(executor);
        self
    }

    /// Lets the server start in a program that is built with `panic = "abort"`.
    ///
    /// The server cannot contain a panic in such a program. One query that panics ends the process,
    /// and the client's retries then end the other servers. A command that panics ends every server at
    /// each start, so it cannot be skipped until the program is fixed or built to unwind.
    pub const fn accept_panic_abort(mut self) -> Self {
        self.accepts_panic_abort = true;
        self
    }

    /// Sets the number of threads on which a [`Runtime`](crate::Runtime) runs the state machines of
    /// its groups, from 1 to 1,024. The default is the number of processors, but at least 4.
    pub const fn machine_threads(mut self, threads: usize) -> Self {
        self.machine_threads = Some(threads);
        self
    }

    /// Makes the server call [`log_to_stderr_at`](crate::log_to_stderr_at) when it starts. That has
    /// no effect if the process already has a global `tracing` subscriber.
    pub const fn log_level(mut self, level: LogLevel) -> Self {
        self.log_level = Some(level);
        self
    }

    /// Makes the server log to standard error in this format, like [`Config::log_level`].
    pub const fn log_format(mut self, format: LogFormat) -> Self {
        self.log_format = Some(format);
        self
    }

    /// Also serves `/livez`, `/readyz` and `/metrics` at this address, over plain HTTP and to anyone.
    pub fn probes(mut self, address: impl Into<String>) -> Self {
        self.probes = Some(address.into());
        self
    }

    /// Declares that this server is the purpose of its process, which [`Config::from_args`] also does:
    ///
    /// - SIGHUP reloads the certificates instead of ending the process.
    /// - The server tells systemd when it is ready.
    /// - Before a bootstrap, the server waits two fifths of the link timeout, so that the members of an
    ///   existing cluster can reach it. Its volume may merely be missing.
    pub const fn service(mut self) -> Self {
        self.is_service = true;
        self
    }

    /// Makes this server, while it leads, compare the states of all replicas at this interval, in
    /// addition to the [automatic comparisons](Self::no_automatic_comparison).
    pub const fn compare_interval(mut self, interval: Duration) -> Self {
        self.server.compare_interval = Some(interval);
        self
    }

    /// Makes this server compare the replicas only at the [interval](Self::compare_interval), and
    /// when an operator asks.
    ///
    /// By default, a leader also compares the replicas about a second after its
    /// election if it has applied a command, and then ever more rarely while commands continue.
    pub const fn no_automatic_comparison(mut self) -> Self {
        self.server.compares_automatically = false;
        self
    }

    /// Sets the prefix of all metric names. The default is `raft`.
    pub fn metrics_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.server.metrics_prefix = prefix.into();
        self
    }

    /// Passes every step of the Raft node to `observer`, for example to record it. Named groups are not
    /// covered.
    pub fn observer(mut self, observer: impl Observer + 'static) -> Self {
        self.server.observer = Some(Box::new(observer));
        self
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("id", &self.id)
            .field("cluster", &self.common.settings.cluster)
            .field("data", &self.data)
            .field("peers", &self.peers)
            .field("listen", &self.listen)
            .field("advertise", &self.advertise)
            .field("join", &self.join)
            .finish_non_exhaustive()
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
