//! An in-memory driver for raft-core, which the benchmarks share.
//!
//! Writes are acknowledged immediately, messages pass through a [`Link`], and committed entries are
//! applied to a checksum. Tests that count the work that a cluster does also use this driver.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use raft_core::{
    Boot, BootId, ClusterId, Configuration, Entries, EntryKind, Envelope, GroupId, HardState,
    Incarnation, Input, Instant, LogIndex, Node, NodeId, Options, Output, Persist, ReadEntries,
    Role,
};

use super::cell::Machine;

/// The transport between nodes, which can encode messages or observe the traffic.
pub(crate) trait Link {
    /// Transports one message, and returns it as the recipient receives it.
    fn carry(&mut self, envelope: Box<Envelope>) -> Box<Envelope>;

    /// Observes a write that a node has requested.
    fn on_persist(&mut self, _write: &Persist) {}
}

/// A link that passes messages through unchanged, so that entries are shared in memory and only the
/// protocol is measured.
pub(crate) struct Shared;

impl Link for Shared {
    fn carry(&mut self, envelope: Box<Envelope>) -> Box<Envelope> {
        envelope
    }
}

/// The number of entries that the in-memory log and the simulated disk retain in bounded runs.
pub(crate) const LOG_BOUND: u64 = 8_192;

/// The number of ticks after the last proposal within which every server must have applied it.
pub(crate) const FINISH_TICKS_MAX: u32 = 64;

/// Returns the options for a benchmark node that keeps at most `bound` entries in memory.
pub(crate) fn options(bound: u64) -> Options {
    let mut options = Options::default();
    options.tail_entries_max = bound;
    options.tail_bytes_max = u64::MAX;
    // Disable snapshots. The other libraries take none either, and none would be due within the
    // retained log.
    options.snapshot_entries = 0;
    options
}

/// Boots a node with empty storage, in a cluster of `voters` voters.
pub(crate) fn fresh(options: impl Into<Arc<Options>>, group: u64, id: u64, voters: usize) -> Node {
    let hard_state = HardState::new(ClusterId(1), GroupId(group), NodeId(id), Incarnation(1));
    let voters = Configuration::new((1..=voters as u64).map(NodeId)).expect("one to nine");
    Node::boot(options, Boot::new(BootId(1), id, hard_state, voters), Instant(0))
        .expect("a fresh disk")
}

struct Server {
    node: Node,
    /// The most recent writes, limited to a bounded number of entries.
    disk: VecDeque<Entries>,
    disk_len: u64,
    hard_state: Option<HardState>,
    machine: Machine,
}

/// A cluster that runs in a single thread.
pub(crate) struct Cluster<L> {
    servers: Vec<Server>,
    link: L,
    /// The server that is partitioned away and receives no messages, if any.
    partitioned: Option<usize>,
    rejected: u64,
    disk_bound: u64,
    now: Instant,
    /// The messages in flight to each server.
    inboxes: Vec<VecDeque<Box<Envelope>>>,
}

impl<L: Link> Cluster<L> {
    /// Boots `nodes` servers and elects the first one. `bound` is the number of entries that the
    /// in-memory log and the disk retain.
    pub(crate) fn elected(nodes: usize, bound: u64, link: L) -> Self {
        let server = |id| Server {
            node: fresh(options(bound), 1, id, nodes),
            disk: VecDeque::new(),
            disk_len: 0,
            hard_state: None,
            machine: Machine::default(),
        };
        let mut cluster = Self {
            servers: (1..=nodes as u64).map(server).collect(),
            link,
            partitioned: None,
            rejected: 0,
            disk_bound: bound,
            now: Instant(0),
            inboxes: (0..nodes).map(|_| VecDeque::new()).collect(),
        };

        while cluster.leader().role() != Role::Leader {
            cluster.tick();
        }
        cluster.finish(0);
        cluster
    }

    pub(crate) fn leader(&self) -> &Node {
        &self.servers[0].node
    }

    pub(crate) fn node(&self, at: usize) -> &Node {
        &self.servers[at].node
    }

    #[allow(dead_code, reason = "only the tests inspect the link")]
    pub(crate) fn link(&mut self) -> &mut L {
        &mut self.link
    }

    pub(crate) fn machines(&self) -> Vec<Machine> {
        self.servers.iter().map(|server| server.machine).collect()
    }

    /// Returns whether every server has persisted a hard state with the leader's term.
    pub(crate) fn terms_are_on_disk(&self) -> bool {
        let term = self.leader().term();
        self.servers.iter().all(|server| {
            server.hard_state.as_ref().is_some_and(|hard_state| hard_state.term == term)
        })
    }

    /// Commits and applies all `payloads`, proposing `per_round` of them in each round. The
    /// responses to a round are delivered to the leader once `window` rounds are in flight.
    pub(crate) fn run<P>(&mut self, payloads: P, per_round: usize, window: usize)
    where
        P: IntoIterator<Item = Bytes, IntoIter: ExactSizeIterator>,
    {
        let mut payloads = payloads.into_iter();
        let target = self.servers[0].machine.applied + payloads.len() as u64;
        let rejected = self.rejected;
        let mut replies_per_round: VecDeque<usize> = VecDeque::new();

        while payloads.len() > 0 {
            for payload in payloads.by_ref().take(per_round) {
                self.servers[0].node.propose(self.now, payload).expect("it leads and has room");
            }
            self.drain(0);
            if window <= 1 {
                self.deliver_all();
                continue;
            }

            let before = self.inboxes[0].len();
            self.deliver_to_followers();
            replies_per_round.push_back(self.inboxes[0].len() - before);
            if replies_per_round.len() == window {
                let oldest = replies_per_round.pop_front().unwrap_or(0);
                self.deliver(0, oldest);
            }
        }

        self.finish(target);
        assert_eq!(self.rejected, rejected, "nothing is refused under a leader");
    }

    /// Advances time until every connected server has applied `target` commands and knows the
    /// leader's commit index.
    pub(crate) fn finish(&mut self, target: u64) {
        self.deliver_all();

        for _ in 0..FINISH_TICKS_MAX {
            let commit = self.leader().commit();
            let has_finished = |(at, server): (usize, &Server)| {
                let done = server.machine.applied >= target && server.node.commit() == commit;
                done || self.partitioned == Some(at)
            };
            if self.servers.iter().enumerate().all(has_finished) {
                return;
            }
            self.tick();
        }
        panic!("{} of {target} applied", self.servers[0].machine.applied);
    }

    /// Makes the disks retain all writes from now on.
    pub(crate) fn keep_disk(&mut self) {
        self.disk_bound = u64::MAX;
    }

    /// Disconnects the last server if `partitioned` is true, and reconnects it otherwise.
    pub(crate) fn set_last_partitioned(&mut self, partitioned: bool) {
        self.partitioned = partitioned.then(|| self.servers.len() - 1);
    }

    /// Advances time to the next deadline of the first server, which is or will become the leader,
    /// and ticks that server.
    fn tick(&mut self) {
        self.now = self.leader().deadline().unwrap_or(self.now).max(self.now);
        self.step(0, Input::Tick);
        self.drain(0);
        self.deliver_all();
    }

    fn deliver_all(&mut self) {
        while self.inboxes.iter().any(|inbox| !inbox.is_empty()) {
            self.deliver_to_followers();
            self.deliver(0, usize::MAX);
        }
    }

    fn deliver_to_followers(&mut self) {
        (1..self.servers.len()).for_each(|at| self.deliver(at, usize::MAX));
    }

    /// Delivers up to `limit` messages to node `at`, and then handles its outputs.
    fn deliver(&mut self, at: usize, limit: usize) {
        for _ in 0..limit {
            let Some(envelope) = self.inboxes[at].pop_front() else { break };
            if self.partitioned == Some(at) {
                continue;
            }
            let envelope = self.link.carry(envelope);
            self.step(at, Input::Receive(envelope));
        }
        self.drain(at);
    }

    // Inlined so that the compiler can dispatch a message directly to its handler.
    #[inline(always)]
    fn step(&mut self, at: usize, input: Input) {
        // Responses that arrive after an election has been decided are rejected as stale.
        let rejected = self.servers[at].node.step(self.now, input).is_err();
        self.rejected += u64::from(rejected);
    }

    /// Handles all pending outputs of node `at`.
    fn drain(&mut self, at: usize) {
        let Some(server) = self.servers.get_mut(at) else { return };
        while let Some(output) = server.node.poll() {
            // Each arm calls `step` itself, so that the compiler knows the input variant and can
            // call its handler directly.
            let result = match output {
                Output::Persist(write) => {
                    self.link.on_persist(&write);
                    if let Some(hard_state) = write.hard_state() {
                        server.hard_state = Some(hard_state.clone());
                    }

                    server.disk_len += write.entries.len();
                    server.disk.push_back(write.entries);
                    while server.disk_len > self.disk_bound {
                        let oldest = server.disk.pop_front().unwrap_or_default();
                        server.disk_len -= oldest.len();
                    }
                    server.node.step(self.now, Input::Persisted(write.ack))
                }
                Output::Apply(apply) => {
                    let mut last = LogIndex::ZERO;
                    for run in apply.entries.runs() {
                        let entries = run.as_slice().iter();
                        let commands = entries.filter(|entry| entry.kind == EntryKind::COMMAND);
                        commands.for_each(|entry| server.machine.apply(&entry.payload));
                        last = run.last();
                    }
                    server.node.step(self.now, Input::Applied(last))
                }
                Output::Send(envelope) => {
                    let to = usize::try_from(envelope.to.0).unwrap_or(0) - 1;
                    self.inboxes[to].push_back(envelope);
                    continue;
                }
                Output::ReadEntries(request) => {
                    let entries = read(&server.disk, &request);
                    server.node.step(self.now, Input::EntriesRead { id: request.id, entries })
                }
                Output::RoleChanged { .. } | Output::ConfigChanged(_) => continue,
                other => panic!("nothing else happens here: {other:?}"),
            };
            result.expect("what it asked for was done");
        }
    }
}

/// Reads a prefix of the requested entries. The result may cover only part of a stored write.
fn read(disk: &VecDeque<Entries>, request: &ReadEntries) -> Entries {
    let precedes_range =
        |write: &Entries| write.last().is_some_and(|last| last.index < request.first);
    let mut out = Entries::EMPTY;
    let mut bytes = 0;

    for write in disk.range(disk.partition_point(precedes_range)..) {
        for run in write.runs() {
            let part = run.suffix(request.first).and_then(|run| run.prefix(request.last));
            let Some(part) = part else { continue };
            bytes += part.len_bytes();
            out.push(part).expect("a disk has no holes");
        }
        if bytes >= request.bytes_max || out.last().is_some_and(|last| last.index >= request.last) {
            break;
        }
    }
    out
}
