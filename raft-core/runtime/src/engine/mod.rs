//! Everything that a server or a client decides, without any I/O.
//!
//! An [`Engine`] receives bytes, connection events, finished work and the time. It emits bytes,
//! dials and work. The I/O shell and the simulator both run it in the same way:
//!
//! 1. Pass all events that have happened to [`Engine::handle`].
//! 2. Call [`Engine::poll`] and carry out the actions, until it returns `None`.
//! 3. Wait for an event, for [`Engine::deadline`], or for the waker given to [`Engine::register`].
//!
//! This module is public only for the simulator and the tests, and is not part of the stable interface.

mod catalogue;
mod client;
mod decision;
mod event;
mod group;
mod host;
mod join;
mod loopback;
mod metrics;
mod network;
mod runtime;
mod settings;
mod spare_addresses;

use std::{mem, sync::Arc, task::Waker};

use bytes::Bytes;
use raft_core::{Instant, Node, NodeId, rsm::Format};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

#[cfg(feature = "io")]
pub(crate) use self::{
    catalogue::SharedCatalogue,
    host::{
        GroupRecord, Replaced, name_of_group, recorded_addresses, recorded_for_group,
        recorded_incarnations, recorded_types,
    },
    network::typed::commands_of,
    settings::{cluster_of_hosts, group_of},
};
use self::{
    catalogue::VersionRaise,
    client::Client,
    host::Host,
    join::Join,
    loopback::Loopback,
    network::{Failure, Incoming, Network, Owner},
};
pub(crate) use self::{client::NewChannel, host::NewReplica, runtime::RuntimeRequest};
pub use self::{
    decision::{Decided, Decision, SeatStep},
    event::{Action, Completion, ConnectionId, Event, Level, Queue, Work},
    host::{UnopenedMachine, WallClock},
    metrics::{Metric, MetricKind, Sample},
    network::{FailureKind, frame::handshake},
    settings::{Entropy, GroupMachines, GroupObservers, Observer, ServerSettings, Settings},
};
#[cfg(feature = "io")]
pub use crate::request::virtual_time::VirtualTime;
pub use crate::request::{
    group::Start,
    identity::{Access, Identity},
    simulated::SimulatedThread,
};
use crate::{
    Error, Replicated, Result,
    request::{
        call::complete,
        feed::{EndSender, feed},
        link::Link,
        mailbox::{Doorbell, Mailbox},
        messages::EngineRequest,
        port::Port,
    },
    store::Storage,
    util::earliest,
};

/// One server process or one client process, without its I/O.
pub struct Engine {
    network: Network,
    host: Option<Host>,
    client: Client,
    join: Option<Join>,
    /// `None` unless this is a host of named groups.
    version_raise: Option<VersionRaise>,
    requests: Arc<Mailbox<EngineRequest>>,
    /// The requests of a `Runtime`, if the engine has one.
    runtime: Option<Arc<Mailbox<RuntimeRequest>>>,
    doorbell: Arc<Doorbell>,
    needs_turn: bool,
    /// Whether the handles have stopped, so that the host is to shut down.
    is_stopping: bool,
    /// Whether the latest turn has left work that only needs the clock to advance.
    needs_fresh_time: bool,
    deadline: Option<Instant>,
    outcome: Option<Result<()>>,
    has_emitted_stop: bool,
    /// Declared last, so that handles learn of the end only after the storage has been released.
    end: Ending,
}

/// Reports the engine's outcome to its handles when it is dropped.
struct Ending {
    sender: EndSender,
    error: Error,
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.sender.end(self.error.clone());
    }
}

impl Engine {
    /// Creates a server. This reads the data directory and loads the newest snapshot.
    pub(crate) fn new_server<M, F>(
        settings: Settings,
        mut server: ServerSettings,
        storage: Storage,
        machine: F,
        entropy: Entropy,
    ) -> Result<(Self, Link<M>)>
    where
        M: Replicated,
        F: Format<Command = M::Command, Reply = M::Reply, Query = M::Query, Answer = M::Answer>
            + Send
            + 'static,
    {
        server.options.unique_incarnations = true;
        let warning = settings::fit_to_frames(&mut server.options, settings.frame_bytes_max);

        let loopback = Loopback::<M>::default();
        let own = Some((server.id, server.advertise.clone()));
        let mut random = ChaCha8Rng::from_seed(entropy.seed);
        let queues = Arc::clone(&loopback);
        let mut host =
            Host::start(&settings, server, storage, machine, queues, &mut random, entropy.unix_ms)?;
        if let Some(warning) = warning {
            host.decide(Decision::EntryLimitIgnored { warning });
        }

        let (mut engine, link) = Self::new(&settings, own, loopback, random);
        let port = link.port.detached();
        engine.join = Some(Join::new(port));
        engine.host = Some(host);
        Ok((engine, link))
    }

    pub(crate) fn new_client<M: Replicated>(
        settings: &Settings,
        entropy: Entropy,
    ) -> (Self, Link<M>) {
        let random = ChaCha8Rng::from_seed(entropy.seed);
        Self::new(settings, None, Loopback::<M>::default(), random)
    }

    fn new<M: Replicated>(
        settings: &Settings,
        server: Option<(NodeId, String)>,
        loopback: Loopback<M>,
        random: ChaCha8Rng,
    ) -> (Self, Link<M>) {
        let doorbell = Arc::new(Doorbell::default());
        let (end, stopped) = feed();
        let requests = Arc::new(Mailbox::new(Arc::clone(&doorbell)));
        let link = Link::new(&doorbell, Port::owning(Arc::clone(&requests), stopped), server);

        let engine = Self {
            network: Network::new(settings),
            host: None,
            client: Client::new(settings, &link, loopback, random),
            join: None,
            version_raise: None,
            requests,
            runtime: None,
            doorbell,
            needs_turn: true,
            is_stopping: false,
            needs_fresh_time: false,
            deadline: None,
            outcome: None,
            has_emitted_stop: false,
            end: Ending {
                sender: end,
                error: Error::Halted(
                    "its thread or task has panicked or was ended from outside".into(),
                ),
            },
        };
        (engine, link)
    }

    /// Returns the server's Raft node, or `None` for a client.
    #[must_use]
    pub fn node(&self) -> Option<&Node> {
        self.host.as_ref().map(Host::node)
    }

    /// Returns the server's metrics. A client has none.
    #[must_use]
    pub fn metrics(&self, now: Instant) -> Vec<Metric> {
        self.host.as_ref().map(|host| host.metrics(now)).unwrap_or_default()
    }

    /// Returns why the server is not ready, for its log.
    #[cfg(feature = "io")]
    pub(crate) fn why_not_ready(&self, now: Instant) -> Option<String> {
        self.host.as_ref()?.why_not_ready(now)
    }

    /// Returns the next decision, if [`Settings::keeps_decisions`] is set.
    pub fn take_decision(&mut self) -> Option<Decided> {
        self.client.take_decision().or_else(|| self.host.as_mut()?.take_decision())
    }

    /// Sets when the server's certificate expires, in seconds since 1970, for its metrics.
    pub fn set_certificate_expiry(&mut self, unix_seconds: Option<u64>) {
        if let Some(host) = &mut self.host {
            host.set_certificate_expiry(unix_seconds);
        }
    }

    /// Sets the source of this server's share in the calendar time. By default, that is the time at its start
    /// plus the time of the engine.
    pub fn set_wall_clock(&mut self, clock: WallClock) {
        if let Some(host) = &mut self.host {
            host.set_wall_clock(clock);
        }
    }

    /// Lets the threads that block on a call observe the task that runs this engine.
    #[cfg(feature = "io")]
    pub(crate) fn set_runner(&self, runner: Arc<crate::request::blocking::Runner>) {
        self.doorbell.set_runner(runner);
    }

    /// Returns an access to a server that does not keep the server running.
    #[cfg(feature = "io")]
    pub(crate) fn detached_port(&self) -> Option<Port> {
        self.join.as_ref().map(|join| join.port().clone())
    }

    /// Sets the waker that is woken when a handle has a request. Call [`Engine::poll`] afterwards.
    pub fn register(&self, waker: &Waker) {
        self.doorbell.register(waker);
    }

    /// Returns whether a handle has made a request since the last poll.
    #[must_use]
    pub fn has_requests(&self) -> bool {
        self.doorbell.is_ringing()
    }

    /// Returns when to poll again if nothing else happens. Valid after a poll has returned `None`.
    #[must_use]
    pub const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Takes in an event. Passing several before the next poll batches their writes and messages.
    pub fn handle(&mut self, now: Instant, event: Event) {
        // Bytes that have left matter only if something waits for their room.
        self.needs_turn |= !matches!(event, Event::Sent { .. });

        let network = &mut self.network;
        match event {
            Event::Accepted { connection, identity, from } => {
                network.accept(now, connection, identity, from);
                match self.host.as_mut().filter(|host| !host.has_ended()) {
                    Some(host) => host.on_accepted(network, connection),
                    None => network.close(connection, Failure::of_io(None)),
                }
            }
            Event::NotAccepted { from, error } => {
                if let Some(host) = &mut self.host {
                    host.note_failure(&from, &Failure::of_io(Some(error)), false);
                }
            }
            Event::Connected { connection, identity } => {
                network.on_connected(connection, identity);
                match (network.owner(connection), &self.host) {
                    (Some(Owner::Host), Some(host)) => host.on_connected(now, network, connection),
                    _ => self.client.on_connected(now, network, connection),
                }
            }
            Event::Restricted { connection, access } => {
                network.restrict(connection, access);
                // The host checks its own connections at their handshake, where it can give a reason.
                if let Some(host) = &self.host
                    && network.owner(connection) == Some(Owner::Client)
                    && let Err(failure) = host.check_connection(network, connection)
                {
                    network.close(connection, failure);
                }
            }
            Event::Received { connection, bytes } => self.on_received(now, connection, bytes),
            Event::Sent { connection, bytes } => {
                if network.on_sent(now, connection, bytes) {
                    self.client.on_decongested();
                    self.needs_turn = true;
                }
                self.needs_turn |= network.may_admit();
            }
            Event::Closed { connection, error } => network.close(connection, Failure::of_io(error)),
            Event::Finished(completion) => {
                if let Some(host) = &mut self.host {
                    host.on_finished(now, network, completion);
                }
            }
        }

        self.report_closed(now);
    }

    fn on_received(&mut self, now: Instant, connection: ConnectionId, bytes: Bytes) {
        let network = &mut self.network;
        let owner = network.owner(connection);
        network.receive(now, connection, bytes);

        while let Some(incoming) = network.next(now, connection) {
            match (owner, &mut self.host) {
                (Some(Owner::Host), Some(host)) => {
                    host.on_incoming(now, network, connection, incoming)
                }
                _ => self.client.on_incoming(now, network, connection, incoming),
            }
        }

        if owner == Some(Owner::Client) && network.is_in_transfer(connection) {
            self.client.on_busy(now, connection);
        }
    }

    /// Returns the next action, or `None` if there is none until the next event or deadline.
    pub fn poll(&mut self, now: Instant) -> Option<Action> {
        loop {
            // Messages go first, so that the followers write in parallel with the leader.
            if let Some(action) = self.network.poll().or_else(|| self.host.as_mut()?.poll()) {
                return Some(action);
            }
            if self.outcome.is_some() {
                let is_first = !self.has_emitted_stop;
                self.has_emitted_stop = true;
                return is_first.then_some(Action::Stop);
            }

            let is_due = self.deadline.is_some_and(|deadline| deadline <= now);
            let has_requests = self.doorbell.take();
            let needs_turn = mem::take(&mut self.needs_turn);
            if !(has_requests || needs_turn || is_due) {
                if mem::take(&mut self.needs_fresh_time) {
                    self.doorbell.wake_without_ringing(); // A timer would take a millisecond.
                }
                return None;
            }

            if has_requests || self.host.is_none() {
                self.client.request_turn();
            }
            self.turn(now);
        }
    }

    fn report_closed(&mut self, now: Instant) {
        while let Some(closed) = self.network.pop_closed() {
            match (closed.owner, &mut self.host) {
                (Owner::Host, Some(host)) => host.on_closed(now, &self.network, &closed),
                _ => self.client.on_closed(now, closed),
            }
        }
    }

    fn turn(&mut self, now: Instant) {
        self.network.run_timers(now);
        self.report_closed(now);
        self.take_runtime_requests();
        self.take_requests(now);
        self.client.turn(now, &mut self.network);
        self.notify_replicas();
        self.admit_requests(now);
        self.run_host(now);
        self.notify_handles(now);
        self.network.flush(now);
        self.needs_turn |= self.network.has_closed() || self.network.may_admit();
        self.needs_fresh_time = self.client.needs_fresh_time();

        self.outcome = match &self.host {
            Some(host) => host.outcome(),
            None => self.client.has_stopped().then_some(Ok(())),
        };
        if let Some(outcome) = &self.outcome {
            self.end.error = outcome.clone().err().unwrap_or(Error::Stopped);
            self.network.finish_all(now);
            self.deadline = None;
            return;
        }

        let host = self.host.as_ref().and_then(Host::deadline);
        let deadline = earliest([self.network.deadline(), self.client.deadline(), host]);
        // A timer that a turn did not clear must not cause a busy loop.
        self.deadline = deadline.map(|deadline| deadline.max(now.plus(1)));
    }

    fn take_requests(&mut self, now: Instant) {
        let mut requests = Vec::new();
        self.requests.take(&mut requests);
        for request in requests {
            match (request, &mut self.host) {
                (EngineRequest::Lead(reply), Some(host)) => host.wait_for_leadership(reply),
                (EngineRequest::Metrics(reply), Some(host)) => {
                    complete(reply, Ok(host.metrics_page(now)));
                }
                (EngineRequest::IsRevoked(identity, access, reply), Some(host)) => {
                    complete(reply, Ok(host.check_certificate(identity, access).is_err()));
                }
                (request, _) => self.client.on_request(now, &mut self.network, request),
            }
        }
    }

    /// Passes the requests that have waited for memory to the host.
    fn admit_requests(&mut self, now: Instant) {
        let Some(host) = &mut self.host else { return };
        while let Some((connection, frame)) = self.network.next_admitted(now) {
            host.on_incoming(now, &mut self.network, connection, Incoming::Frame(frame));
        }
    }

    /// Runs the host, and passes on what the host and the client have for each other.
    fn run_host(&mut self, now: Instant) {
        let Some(host) = &mut self.host else { return };
        if let Some(book) = self.client.take_remote_book() {
            host.add_reported_addresses(&book);
        }
        if let Some((address, finding)) = self.client.take_finding() {
            host.on_finding(&address, finding);
        }
        for frame in self.client.take_local_requests() {
            host.on_local_request(now, &mut self.network, &frame);
        }

        // A handle that is opened during the shutdown makes the client busy again.
        self.is_stopping |= self.client.has_stopped();
        if self.is_stopping {
            host.retire(now);
        }
        host.turn(now, &mut self.network);

        for frame in host.take_local_responses() {
            self.client.on_local_response(now, &frame);
            self.needs_turn = true;
        }
        if let Some(greeting) = host.take_new_greeting() {
            self.client.on_local_greeting(greeting);
            self.needs_turn = true;
        }

        if let Some((earlier, leader)) = host.take_new_leader() {
            self.client.on_local_leader(now, earlier, leader);
            self.needs_turn = true;
        }
        self.needs_turn |= self.client.has_local_answers();

        let has_leader = host.node().leader_hint().is_some();
        if let Some(peers) = host.unconfirmed_peers() {
            self.client.search(peers);
        } else if !has_leader && (host.is_joining() || host.is_repairing() || host.is_cut_off()) {
            self.client.search(host.claimed_addresses());
        }
        if let Some(join) = &mut self.join
            && let Some(problem) = join.poll(|| Waker::from(Arc::clone(&self.doorbell)), host)
        {
            host.decide(Decision::JoinDelayed { problem });
        }
        if let Some(raise) = &mut self.version_raise {
            raise.poll(host.needed_version(), || Waker::from(Arc::clone(&self.doorbell)));
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.requests.close();
        self.end_runtime();
    }
}
