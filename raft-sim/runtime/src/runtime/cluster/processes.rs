//! The servers and clients of a [`Cluster`](super::Cluster), and the loop that runs them.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{Instant, Node, NodeId, Options, Role};
use raft_runtime::{
    Handle, Replicated, Result, Runtime,
    engine::{Action, Engine, Entropy, Event, Level, Queue, ServerSettings, Settings, Start, Work},
    store::{Storage, StorageOptions},
};

use crate::{
    escape::neutralised,
    random::stream::{Purpose, Stream},
    runtime::{
        fs::{Disk, directory},
        stream::{HostId, Link, Net},
    },
    units,
};

/// The host id of the first client. A server's host id is its node id.
const FIRST_CLIENT: HostId = 1 << 32;

/// Creates the engine of a server, with fresh state machines.
pub(super) type Boot<M> =
    Box<dyn Fn(Settings, ServerSettings, Storage, Entropy) -> Result<(Engine, Access<M>)>>;

/// The value through which a server's own process uses it.
pub(super) enum Access<M: Replicated> {
    Group(Handle<M>),
    Host(Runtime),
}

struct Process {
    engine: Engine,
    /// The time at which the engine's clock was zero.
    started_at: u64,
    /// The time at which each queue has finished its work.
    busy_until: BTreeMap<Queue, u64>,
}

struct Server<M: Replicated> {
    disk: Disk,
    /// The handle of the running process, which also keeps it from shutting down.
    handle: Option<Access<M>>,
    /// The latest warning or error of the process.
    problem: Option<String>,
}

pub(super) struct Processes<M: Replicated> {
    now: u64,
    random: Stream,
    net: Net,
    running: BTreeMap<HostId, Process>,
    servers: BTreeMap<NodeId, Server<M>>,
    /// The pending work by its time of completion and a serial number.
    work: BTreeMap<(u64, u64), (HostId, Work)>,
    last_work: u64,
    next_client: HostId,
    partitioned: BTreeSet<(NodeId, NodeId)>,
    initial_voters: u64,
    options: Options,
    boot: Boot<M>,
}

fn address(node: NodeId) -> String {
    format!("{node}:7000")
}

/// Returns the settings of `node`, which is one of `nodes`. It bootstraps the cluster if it is one of
/// the first `initial_voters`, and otherwise joins.
fn settings_of(
    node: NodeId,
    initial_voters: u64,
    nodes: Vec<NodeId>,
) -> (Settings, ServerSettings) {
    let mut settings = Settings::default();
    let mut server = ServerSettings::new(node, address(node));
    server.compares_automatically = false;
    if node.0 <= initial_voters {
        server.peers = (1..=initial_voters).map(|id| (NodeId(id), address(NodeId(id)))).collect();
    } else {
        server.start = Start::Join;
        settings.seeds = nodes.into_iter().filter(|other| *other != node).map(address).collect();
    }
    (settings, server)
}

impl<M: Replicated> Processes<M> {
    pub(super) fn new(initial_voters: u64, seed: u64, options: Options, boot: Boot<M>) -> Self {
        let mut random = Stream::new(seed, Purpose::KEY);
        Self {
            now: 0,
            net: Net::new(random.word(), Link::default()),
            random,
            running: BTreeMap::new(),
            servers: BTreeMap::new(),
            work: BTreeMap::new(),
            last_work: 0,
            next_client: FIRST_CLIENT,
            partitioned: BTreeSet::new(),
            initial_voters,
            options,
            boot,
        }
    }

    pub(super) const fn now(&self) -> u64 {
        self.now
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.servers.keys().copied()
    }

    pub(super) fn access_to(&self, node: NodeId) -> Option<&Access<M>> {
        self.servers.get(&node)?.handle.as_ref()
    }

    /// Creates the empty disk of the next server.
    pub(super) fn create_server(&mut self) -> NodeId {
        let node = NodeId(self.servers.len() as u64 + 1);
        let disk = Disk::new(node.to_string(), self.random.word());
        self.servers.insert(node, Server { disk, handle: None, problem: None });
        node
    }

    pub(super) fn start_server(&mut self, node: NodeId) -> Result<()> {
        let entropy = self.entropy();
        let nodes = self.nodes().collect();
        let (settings, mut server_settings) = settings_of(node, self.initial_voters, nodes);
        server_settings.options = self.options.clone();

        let mut options = StorageOptions::default();
        options.may_create = true;
        options.segment_bytes = 64 << 10;
        let Some(server) = self.servers.get_mut(&node) else { return Ok(()) };
        let storage = Storage::open(directory(&server.disk), None, options)?;
        let (engine, handle) = (self.boot)(settings, server_settings, storage, entropy)?;

        server.handle = Some(handle);
        server.problem = None;
        self.net.listen(node.0, &address(node));
        self.launch(node.0, engine);
        Ok(())
    }

    pub(super) fn start_client<H>(
        &mut self,
        create: impl FnOnce(Settings, Entropy) -> (Engine, H),
    ) -> H {
        let mut settings = Settings::default();
        settings.seeds = self.nodes().map(address).collect();
        let (engine, handle) = create(settings, self.entropy());
        self.launch(self.next_client, engine);
        self.next_client += 1;
        handle
    }

    fn entropy(&mut self) -> Entropy {
        let seed = std::array::from_fn(|_| self.random.word() as u8);
        Entropy { seed, unix_ms: self.now / 1_000_000 }
    }

    fn launch(&mut self, host: HostId, engine: Engine) {
        let process = Process { engine, started_at: self.now, busy_until: BTreeMap::new() };
        self.running.insert(host, process);
    }

    pub(super) fn crash(&mut self, node: NodeId) {
        if self.running.contains_key(&node.0) {
            self.net.kill(self.now, node.0);
            self.interrupt(node);
        }
    }

    pub(super) fn power_loss(&mut self, node: NodeId) {
        self.net.unplug(self.now, node.0);
        if let Some(disk) = self.interrupt(node) {
            disk.power_loss(self.random.word());
        }
    }

    /// Ends the process of `node` in the middle of its current write to the log.
    fn interrupt(&mut self, node: NodeId) -> Option<Disk> {
        let disk = self.servers.get(&node)?.disk.clone();
        let current = self
            .work
            .iter()
            .find(|(_, (host, work))| *host == node.0 && work.queue() == Queue::Log)
            .map(|(key, _)| *key);
        if let Some((_, work)) = current.and_then(|key| self.work.remove(&key)) {
            disk.crash_after(self.random.below(3) as u32);
            let _never_reported = work.run();
        }

        // Nothing that the engine does while it is dropped may reach the disk.
        disk.crash();
        self.remove(node.0);
        Some(disk)
    }

    fn remove(&mut self, host: HostId) {
        self.work.retain(|_, (owner, _)| *owner != host);
        self.running.remove(&host);
        if let Some(server) = self.servers.get_mut(&NodeId(host)) {
            server.handle = None;
        }
    }

    pub(super) fn partition(&mut self, side: &[NodeId]) {
        for other in self.servers.keys().filter(|node| !side.contains(node)) {
            for (from, to) in side.iter().flat_map(|node| [(*node, *other), (*other, *node)]) {
                self.net.block(from.0, to.0);
                self.partitioned.insert((from, to));
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.partitioned.clear();
        self.net.heal(self.now);
    }

    pub(super) fn advance(&mut self, duration_ns: u64) {
        let end = self.now.saturating_add(duration_ns);
        self.settle();
        while self.step(end) {}
        self.now = end;
    }

    /// Moves to the next event and handles it. Returns `false` if there is none until `end`.
    pub(super) fn step(&mut self, end: u64) -> bool {
        let timers = self.running.values().filter_map(|process| {
            Some(process.engine.deadline()?.0.saturating_add(process.started_at))
        });
        let work = self.work.keys().next().map(|(at, _)| *at);
        let next = timers.chain(work).chain(self.net.deadline()).min();
        let Some(next) = next.filter(|next| *next <= end) else { return false };

        self.now = self.now.max(next);
        while let Some((host, event)) = self.net.poll(self.now) {
            self.deliver(host, event);
        }
        while let Some(due) = self.work.first_entry().filter(|first| first.key().0 <= self.now) {
            let (host, work) = due.remove();
            self.deliver(host, Event::Finished(work.run()));
        }
        self.settle();
        true
    }

    fn deliver(&mut self, host: HostId, event: Event) {
        if let Some(process) = self.running.get_mut(&host) {
            process.engine.handle(Instant(self.now - process.started_at), event);
        }
    }

    /// Carries out all actions that the engines have now.
    pub(super) fn settle(&mut self) {
        let mut stopped = Vec::new();
        for (&host, process) in &mut self.running {
            while let Some(action) = process.engine.poll(Instant(self.now - process.started_at)) {
                match self.net.act(self.now, host, action) {
                    Some(Action::Run(work)) => {
                        let is_disk = matches!(work.queue(), Queue::Log | Queue::Files);
                        let micros = self.random.between(20, if is_disk { 2_000 } else { 100 });
                        let done = process.busy_until.entry(work.queue()).or_default();
                        *done = self.now.max(*done) + micros * 1_000;
                        self.last_work += 1;
                        self.work.insert((*done, self.last_work), (host, work));
                    }
                    Some(Action::Log(level, decided)) => {
                        let line = decided.to_string();
                        if let Some(server) = self.servers.get_mut(&NodeId(host)) {
                            let shown = neutralised(&line);
                            println!("{:>10}  {}: {shown}", units::time(self.now), NodeId(host));
                            if level != Level::Info {
                                server.problem = Some(line);
                            }
                        }
                    }
                    Some(Action::Stop) => stopped.push(host),
                    _ => {}
                }
            }
        }

        for host in stopped {
            self.net.kill(self.now, host);
            self.remove(host);
        }
    }

    fn node(&self, node: NodeId) -> Option<&Node> {
        self.running.get(&node.0)?.engine.node()
    }

    /// Returns the leader that a majority follows and can reach.
    pub(super) fn leader(&self) -> Option<NodeId> {
        self.nodes().find(|id| {
            let Some(leader) = self.node(*id).filter(|node| node.role() == Role::Leader) else {
                return false;
            };

            let follows = |voter: &&NodeId| {
                let view = self.node(**voter).map(|node| (node.term(), node.leader_hint()));
                view == Some((leader.term(), Some(*id)))
                    && !self.partitioned.contains(&(*id, **voter))
            };
            let voters = leader.configuration_in_force_ref().voters();
            voters.iter().filter(follows).count() * 2 > voters.len()
        })
    }

    /// Returns whether `id` votes outside a joint configuration, and has applied the leader's log.
    pub(super) fn has_caught_up(&self, id: NodeId) -> bool {
        let leader = self.leader().and_then(|leader| self.node(leader));
        leader.zip(self.node(id)).is_some_and(|(leader, node)| {
            let configuration = node.configuration_in_force_ref();
            configuration.is_voter(id)
                && !configuration.is_joint()
                && node.status().applied >= leader.status().last.index
        })
    }

    /// Returns one line about each server.
    pub(super) fn describe(&self) -> String {
        let line = |(id, server): (&NodeId, &Server<M>)| {
            let mut line = match self.node(*id) {
                Some(node) => format!("  {id} is a {:?} in term {}", node.role(), node.term().0),
                None => format!("  {id} is down"),
            }
            .to_lowercase();

            let unreachable = self.partitioned.iter().filter(|(from, _)| from == id);
            let unreachable: Vec<_> = unreachable.map(|(_, to)| to.to_string()).collect();
            if !unreachable.is_empty() {
                line += &format!(", partitioned from {}", unreachable.join(", "));
            }
            if let Some(problem) = &server.problem {
                line += &format!("; its last warning: {problem}");
            }
            line + "\n"
        };
        self.servers.iter().map(line).collect()
    }
}
