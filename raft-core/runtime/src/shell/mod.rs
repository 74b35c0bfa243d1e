//! Runs an engine with real threads, sockets and time. No protocol decision is made here.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this is the real clock")]

mod acceptor;
mod clock;
mod driver;
mod executor;
mod facade;
mod limits;
mod maintenance;
mod network;
mod online;
mod probes;
mod ready;
mod runtime;
mod seat;
#[cfg(unix)]
mod service;
mod signal;
mod socket;
mod supervision;
mod unready;
mod workers;

use std::{
    io,
    sync::Arc,
    time::{Duration, SystemTime},
};

use raft_core::rsm::{Format, Serde};
use serde::{Serialize, de::DeserializeOwned};
pub use signal::UntilSignal;
use tokio::runtime::RuntimeFlavor;

use self::{
    acceptor::Acceptor,
    driver::{Driver, ServerParts},
    executor::Executor,
    facade::Facade,
    limits::{Limits, raise_descriptor_limit},
    network::Network,
    supervision::Supervision,
    workers::Workers,
};
use crate::{
    ClientConfig, Config, DiskMachine, Error, Handle, Identity, OnDisk, Replicated, Result,
    engine::{Engine, Entropy, ServerSettings, Settings, VirtualTime},
    log_to_stderr_as,
    request::blocking::{Runner, Threads},
    stack::with_large_stack,
    store::{OsFs, Storage},
    transport::{LocalUsers, Transport},
    util::nanos,
};

/// Starts a server that replicates `machine`, and returns its handle. `machine` is the state before
/// the first command; a restarted server recovers its state from its data directory.
///
/// This function blocks while it opens the data directory, but it does not wait for a leader. It
/// needs no async runtime. The server runs until [`Handle::shutdown`] is called or its last handle
/// is dropped. Starting a server raises the process's soft limit on file descriptors to the hard
/// limit.
///
/// If `config` comes from [`Config::from_args`] and the command line has an operator's command, such
/// as `status`, this function runs the command and exits the process instead of starting a server.
///
/// # Errors
/// Returns an error if the configuration is invalid, if the data directory is locked, belongs to
/// another node, or is corrupt and cannot be repaired from other members, if the address is in use,
/// if a thread cannot be started, or if the program is built with `panic = "abort"` and lacks
/// [`Config::accept_panic_abort`].
pub fn start<M>(config: Config, machine: M) -> Result<Handle<M>>
where
    M: Replicated + Serialize + DeserializeOwned + Send,
{
    start_server(config, Serde(machine))
}

/// Starts a server like [`start`], for a state machine that defines its own encoding of commands
/// and snapshots by implementing [`Format`].
///
/// # Errors
/// Returns an error in the same cases as [`start`].
pub fn start_with_format<M>(config: Config, machine: M) -> Result<Handle<M>>
where
    M: Replicated + Format + Send,
{
    start_server(config, machine)
}

/// Starts a server like [`start`], for a state machine that keeps its state in a database. The
/// server continues from the database's latest commit. `docs/build/on-disk.md` describes the details.
///
/// # Errors
/// Returns an error in the same cases as [`start`], and [`Error::Database`] if the database fails,
/// has lost commits, or belongs to another node, group or data directory.
pub fn start_on_disk<M: DiskMachine>(config: Config, machine: M) -> Result<Handle<OnDisk<M>>> {
    start_server(config, OnDisk::new(machine))
}

fn start_server<M, F>(config: Config, machine: F) -> Result<Handle<M>>
where
    M: Replicated,
    F: Format<Command = M::Command, Reply = M::Reply, Query = M::Query, Answer = M::Answer>,
    F: Send + 'static,
{
    let mut config = config.run_client_command();
    if let Some(task) = config.task.take() {
        task.run(config, Box::new(machine))?;
        std::process::exit(0);
    }

    launch(config, 1, |settings, server, storage, entropy| {
        Engine::server(settings, server, storage, machine, entropy)
    })
}

/// Runs the server that `create` returns, with `machine_threads` threads for state machines.
fn launch<H: Send>(
    config: Config,
    machine_threads: usize,
    create: impl FnOnce(Settings, ServerSettings, Storage, Entropy) -> Result<(Engine, H)> + Send,
) -> Result<H> {
    let (shell, settings, server, storage) = prepare(config, machine_threads)?;
    let entropy = entropy()?;
    // This decodes the newest snapshot, for which the caller's stack may be too small.
    let (engine, handle) = with_large_stack(|| create(settings, server, storage, entropy))??;
    shell.run(engine);
    Ok(handle)
}

/// The threads and sockets of a server that has no engine yet.
struct ServerShell {
    parts: ServerParts,
    /// The address at which the server listens.
    bound: String,
    transport: Arc<dyn Transport>,
    handshake_timeout: Duration,
    users: LocalUsers,
    runner: Arc<Runner>,
    /// Declared last, because the sockets belong to the executor.
    executor: Executor,
}

impl ServerShell {
    fn run(self, engine: Engine) {
        let Self { mut parts, bound, transport, handshake_timeout, users, runner, executor } = self;
        let id = parts.id;
        tracing::info!(node = id.0, "{id} listens at {bound}");
        if let Some(port) = engine.detached_port() {
            executor.enter(|| parts.supervision.start(port, id));
        }

        let network = Network::new(transport, handshake_timeout, users);
        executor.spawn(Driver::new(engine, network, Some(parts), runner).run());
    }
}

/// Checks `config`, and acquires everything that a server needs except its engine.
fn prepare(
    mut config: Config,
    machine_threads: usize,
) -> Result<(ServerShell, Settings, ServerSettings, Storage)> {
    config.check_panic_strategy(cfg!(panic = "unwind"))?;
    config.settle()?;
    if config.log_format.is_some() || config.log_level.is_some() {
        log_to_stderr_as(config.log_format.unwrap_or_default(), config.log_level)?;
    }

    config.server.has_certificate = config.common.transport.identity() != Identity::Unverified;
    let limits = Limits::new(raise_descriptor_limit(), config.server.clients_max)?;
    let runner = runner_for(&config.common);
    let may_pause = config.server.options.heartbeat_ns >= nanos(seat::HEARTBEAT_MIN);
    let executor = Executor::new(config.common.executor.take(), may_pause.then_some(&runner))?;
    let workers = Workers::start(machine_threads, &runner, executor.seat())?;
    let mut supervision = executor.enter(|| Supervision::new(&config))?;

    // If a server is started twice, the locked directory explains more than the occupied port.
    let storage = open_storage(&mut config)?;
    let listener = executor.enter(|| config.bind())?;
    executor.enter(|| supervision.bind(&config))?;

    let Config { common, mut server, handshake_timeout, users, .. } = config;
    let id = server.id;
    let bound = listener.address();
    if limits.clients_max < server.clients_max {
        server.clients_max = limits.clients_max;
        tracing::info!(
            node = id.0,
            "the limit on open files allows {} client connections",
            limits.clients_max
        );
    }

    let parts = ServerParts {
        id,
        acceptor: Acceptor::new(id, listener, limits),
        workers,
        supervision,
        facade: Facade::new(server.metrics_prefix.clone(), common.settings.cluster.clone(), id),
    };

    let ClientConfig { settings, transport, .. } = common;
    let shell = ServerShell { parts, bound, transport, handshake_timeout, users, runner, executor };
    Ok((shell, settings, server, storage))
}

fn open_storage(config: &mut Config) -> Result<Storage> {
    let fs = match config.fs.take() {
        Some(fs) => fs,
        None => Arc::new(OsFs::new(config.directory())?),
    };
    Ok(Storage::open_or_stand_in(fs, config.store.as_deref(), config.storage)?)
}

/// Returns a handle for the cluster at these addresses, over TCP. One address that responds is
/// enough.
///
/// This function does not wait for a connection. Calls through the handle connect, find the leader
/// and retry by themselves.
///
/// # Errors
/// Returns an error if there is no address, if an address is malformed, or if a thread cannot be
/// started.
pub fn connect<M: Replicated>(
    addresses: impl IntoIterator<Item = impl Into<String>>,
) -> Result<Handle<M>> {
    connect_with(ClientConfig::new(addresses))
}

/// Returns a handle like [`connect`], with a cluster name, a transport or timeouts of your choice.
///
/// # Errors
/// Returns an error if the configuration is invalid, or if a thread cannot be started.
pub fn connect_with<M: Replicated>(config: ClientConfig) -> Result<Handle<M>> {
    launch_client(config, Engine::client)
}

fn launch_client<H>(
    config: ClientConfig,
    create: impl FnOnce(Settings, Entropy) -> (Engine, H),
) -> Result<H> {
    config.check()?;
    let runner = runner_for(&config);
    let executor = Executor::new(config.executor, None)?;
    let (engine, handle) = create(config.settings, entropy()?);

    // A client accepts no connections, so it needs no handshake timeout. Its servers may run as any user.
    let network = Network::new(config.transport, Duration::ZERO, LocalUsers::All);
    executor.spawn(Driver::new(engine, network, None, runner).run());
    Ok(handle)
}

fn runner_for(config: &ClientConfig) -> Arc<Runner> {
    let threads = match config.executor.as_ref().map(|executor| executor.runtime_flavor()) {
        None => Threads::Private,
        // Only a task can occupy a worker.
        Some(RuntimeFlavor::MultiThread) => Threads::Pool(|| tokio::task::try_id().is_some()),
        Some(_) => Threads::Single,
    };
    Runner::new(threads, config.settings.call_timeout)
}

fn entropy() -> Result<Entropy> {
    if let Some(time) = VirtualTime::current() {
        let unix_ms = time.since_1970().as_millis() as u64;
        return Ok(Entropy { seed: VirtualTime::next_seed(), unix_ms });
    }

    let mut seed = [0; 32];
    let filled = getrandom::fill(&mut seed).map_err(|error| io::Error::other(error.to_string()));
    filled.map_err(|error| Error::io("get random bytes from the system", error))?;

    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Ok(Entropy { seed, unix_ms: since_1970.as_millis() as u64 })
}
