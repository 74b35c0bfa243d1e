//! Executes one event on a real node, with the driver, disk and single-node checks of
//! `raft-cluster`.
//!
//! The calls are those that `raft-sim run` makes for the commands in `script.rs`, so that a
//! counterexample replays exactly.

use std::collections::VecDeque;

use raft_cluster::{Checks, Cluster, Disk, Error, Server, hard_state};
use raft_core::{Configuration, Envelope, Input, LogIndex, NodeId, Options, Output, Role};
use raft_sim_engine::guard;

use super::{Violation, safety::View};

/// The election timeout. The core adds a random delay to a fixed timeout of 16 ns or more, and this
/// world must contain no randomness.
pub(super) const ELECTION_NS: u64 = 15;
pub(super) const HEARTBEAT_NS: u64 = 5;
/// The delay of a commit notification, which no clock reaches. Appends carry the commit index.
pub(super) const COMMIT_NOTICE_NS: u64 = 1_000_000_000;

/// The payload of every proposal. Entries still differ, by their term and index.
pub(super) const PAYLOAD: &str = "x";

/// The rule that a node violates by panicking.
pub const PANIC_RULE: &str = "panic";

/// The number of inputs and outputs after which a node is assumed to be in an endless loop.
const WORK_MAX: usize = 10_000;

/// Something that happens to one server. `M` identifies a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event<M> {
    /// The election timer expires.
    Timeout,
    Heartbeat,
    Propose,
    Receive(M),
    /// The oldest pending write completes.
    Sync,
    /// The server loses power and restarts. The first `kept` pending writes survive.
    Crash {
        kept: u8,
    },
}

impl<M> Event<M> {
    pub(super) fn map<N>(self, convert: impl FnOnce(M) -> N) -> Event<N> {
        match self {
            Self::Timeout => Event::Timeout,
            Self::Heartbeat => Event::Heartbeat,
            Self::Propose => Event::Propose,
            Self::Receive(message) => Event::Receive(convert(message)),
            Self::Sync => Event::Sync,
            Self::Crash { kept } => Event::Crash { kept },
        }
    }
}

/// Everything that other servers and the safety rules can observe of an event.
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub(super) sent: Vec<Envelope>,
    /// The server's view after each input.
    pub(super) views: Vec<View>,
    /// The number of writes that completed without a [`Event::Sync`].
    pub(super) syncs: u8,
    pub(super) violation: Option<Violation>,
}

/// Boots server `id` of the voters `1..=nodes` from an empty disk.
pub(super) fn boot(id: u64, nodes: u64) -> Result<Server, String> {
    let mut options = Options::default();
    options.election_min_ns = ELECTION_NS;
    options.election_max_ns = ELECTION_NS;
    options.heartbeat_ns = HEARTBEAT_NS;
    options.commit_notice_ns = COMMIT_NOTICE_NS;
    options.pre_vote = false;
    options.check_quorum = false;

    let voters = Configuration::new((1..=nodes).map(NodeId)).map_err(|why| why.to_string())?;
    let mut server = Server::new(Disk::empty(hard_state(id)), voters, options)?;
    server.slow_disk = true;

    let mut cluster = Cluster::new(Checks::All);
    cluster.add(server);
    cluster.restart(id)?;
    cluster.drain(id)?;
    Ok(cluster.servers.remove(0))
}

/// Returns the state of `server` after `event`, and the effects. Unless the disk is `stalled`, all
/// writes complete before this function returns.
pub(super) fn execute(
    server: &Server,
    event: Event<&Envelope>,
    stalled: bool,
) -> (Server, Effects) {
    let mut cluster = Cluster::new(Checks::All);
    cluster.add(server.clone());
    let mut driver = Driver { cluster, id: server.id, effects: Effects::default() };

    let violation = match guard::catch(|| driver.handle(event, stalled)) {
        Ok(result) => result.err().map(|Error { rule, message }| {
            Violation::new(rule.unwrap_or("driver-contract"), message)
        }),
        Err(panic) => Some(Violation::new(PANIC_RULE, format!("n{} {panic}", server.id))),
    };

    let sent = driver.cluster.net.take(|_| true);
    (driver.cluster.servers.remove(0), Effects { sent, violation, ..driver.effects })
}

/// A cluster that contains only the server with the given id.
struct Driver {
    cluster: Cluster,
    id: u64,
    effects: Effects,
}

impl Driver {
    fn server(&mut self) -> &mut Server {
        &mut self.cluster.servers[0]
    }

    fn handle(&mut self, event: Event<&Envelope>, stalled: bool) -> Result<(), Error> {
        // The checks compare each state with the previous one, so they must see the first.
        self.cluster.check_nodes()?;

        match event {
            Event::Timeout => self.tick_after(ELECTION_NS)?,
            Event::Heartbeat => self.tick_after(HEARTBEAT_NS)?,
            Event::Propose => self.step(Input::Propose(PAYLOAD.into()))?,
            Event::Receive(message) => self.step(Input::Receive(Box::new(message.clone())))?,
            Event::Sync => self.sync()?,
            Event::Crash { kept } => {
                self.server().crash(kept.into())?;
                self.cluster.restart(self.id)?;
                self.drain()?;
            }
        }

        while !stalled && !self.server().disk.pending.is_empty() {
            let syncs = self.effects.syncs.checked_add(1);
            self.effects.syncs =
                syncs.ok_or_else(|| format!("n{} never stops writing", self.id))?;
            self.sync()?;
        }
        Ok(())
    }

    fn tick_after(&mut self, nanos: u64) -> Result<(), Error> {
        self.server().clock.offset_ns += i128::from(nanos);
        self.step(Input::Tick)
    }

    fn sync(&mut self) -> Result<(), Error> {
        let Some(ack) = self.server().disk.complete(0)? else { return Ok(()) };
        self.cluster.report(self.id, Input::Persisted(ack))?;
        self.drain()
    }

    fn step(&mut self, input: Input) -> Result<(), Error> {
        let _may_be_rejected = self.cluster.step_only(self.id, input)?;
        self.drain()
    }

    /// Executes the node's outputs, and reports all completed work except writes.
    fn drain(&mut self) -> Result<(), Error> {
        let id = self.id;
        let mut reports = VecDeque::new();
        for _ in 0..WORK_MAX {
            match self.server().node.poll() {
                Some(Output::Halted(reason)) => {
                    return Err(Error::broken("halt", format!("n{id} halted: {reason}")));
                }
                Some(output) => reports.extend(self.cluster.execute(id, output)?),
                None => {
                    let view = view_of(self.server());
                    self.effects.views.push(view);
                    let Some(report) = reports.pop_front() else { return self.check() };
                    self.cluster.report(id, report)?;
                }
            }
        }
        Err(format!("n{id} still emits outputs after {WORK_MAX} polls").into())
    }

    fn check(&mut self) -> Result<(), Error> {
        let Server { id, node, disk, fetches, .. } = self.server();
        fetches.clear();
        node.check().map_err(|why| format!("Node::check failed on n{id}: {why}"))?;
        disk.check_pending()
    }
}

/// Returns the semantic digest of a server's node. True time never moves, only the clock's offset.
pub(super) fn digest_of(server: &Server) -> u64 {
    server.node.semantic_digest(server.clock.read(Cluster::new(Checks::All).now))
}

/// Returns the part of a server's state that the safety rules read.
pub(super) fn view_of(Server { id, node, disk, .. }: &Server) -> View {
    let indexes = (1..=node.last().index.0).map(LogIndex);
    View {
        node: NodeId(*id),
        term: node.term(),
        leads: node.role() == Role::Leader,
        commit: node.commit().0 as usize,
        log: indexes.map(|index| node.term_at(index).unwrap_or_default()).collect(),
        disk: disk.log.iter().map(|(position, _)| position.term).collect(),
    }
}
