//! The rig: a [`Cluster`] with short methods that panic on failure, for use in tests.
//!
//! The test decides which message arrives, which write becomes durable and how far the clock moves.
//! Writes and applies complete immediately unless the test makes the disk or state machine slow.
//! The node's invariants are checked after every step.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use raft_cluster::{Checks, Cluster};
pub(crate) use raft_cluster::{Disk, Image, Machine, Server, hard_state};
use raft_core::{
    Accepted, BootError, BootState, Change, ChangeError, ConfigAction, ConfigChange, ConfigLevel,
    Configuration, Entries, Envelope, FetchFailure, Incarnation, Input, LogIndex, Message, Node,
    NodeId, OperationFailure, OperationTicket, Options, Origin, PersistAck, ReadEntries,
    ReadTicket, Rejected, Role, Term, Ticket,
};

pub(crate) use crate::messages::*;

/// One millisecond, in nanoseconds.
pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MS;

/// A cluster of servers 1 to n. Tests forge messages and disks, so it checks only the invariants
/// of single nodes.
pub(crate) struct Rig {
    cluster: Cluster,
    /// The options for every later boot.
    pub(crate) options: Options,
    /// The initial configuration for every later boot of a disk that is not blank.
    pub(crate) voters: Configuration,
}

impl Deref for Rig {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Rig {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

/// Returns options for basic Raft: no Pre-Vote, no check-quorum, and immediate commit notices.
pub(crate) fn basic_options() -> Options {
    with(|options| {
        options.pre_vote = false;
        options.check_quorum = false;
        options.commit_notice_ns = 0;
    })
}

/// Returns the default options as modified by `change`.
pub(crate) fn with(change: impl FnOnce(&mut Options)) -> Options {
    let mut options = Options::default();
    change(&mut options);
    options
}

/// Returns a three-node group in which n1 leads term 1 and its first entry is committed on all
/// nodes.
pub(crate) fn led() -> Rig {
    let mut rig = Rig::new(3);
    rig.elect(1);
    assert_eq!(rig.log(1), [1]);
    assert_eq!(rig.commit(3), 1);
    rig
}

/// Returns a three-node group in which n1 leads. Unlike [`led`], it uses the default options, which
/// enable Pre-Vote and check-quorum.
pub(crate) fn led_with_defaults() -> Rig {
    let mut rig = Rig::with(3, Options::default());
    rig.elect(1);
    rig.run(20 * MS);
    rig
}

/// The role, term and vote of a node.
///
/// A test writes the expected state as, for example, `follower_in_term(5).voted_for(1)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ElectionState {
    pub(crate) role: Role,
    pub(crate) term: u64,
    pub(crate) vote: Option<u64>,
}

impl ElectionState {
    pub(crate) fn voted_for(self, id: u64) -> Self {
        Self { vote: Some(id), ..self }
    }
}

pub(crate) fn follower_in_term(term: u64) -> ElectionState {
    ElectionState { role: Role::Follower, term, vote: None }
}

pub(crate) fn candidate_in_term(term: u64) -> ElectionState {
    ElectionState { role: Role::Candidate, term, vote: None }
}

pub(crate) fn leader_in_term(term: u64) -> ElectionState {
    ElectionState { role: Role::Leader, term, vote: None }
}

/// The ids of the voters of a configuration.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Voters {
    /// The voters. In a joint configuration, these are the incoming voters.
    pub(crate) current: Vec<u64>,
    /// The outgoing voters. Empty unless the configuration is joint.
    pub(crate) outgoing: Vec<u64>,
}

impl Voters {
    /// Returns the voters of a configuration that is not joint.
    pub(crate) fn simple(ids: &[u64]) -> Self {
        Self { current: ids.to_vec(), outgoing: Vec::new() }
    }
}

/// The match index and next index that a leader has for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) matched: u64,
    pub(crate) next: u64,
}

impl Rig {
    /// Creates a group of `n` new voters that run basic Raft, without Pre-Vote or check-quorum.
    pub(crate) fn new(n: u64) -> Self {
        Self::with(n, basic_options())
    }

    /// Creates a group of `n` new voters with `options`.
    pub(crate) fn with(n: u64, options: Options) -> Self {
        Self::with_spares(n, 0, options)
    }

    /// Creates a group of `n` new voters, plus `spares` servers that know the group but are not
    /// members.
    pub(crate) fn with_spares(n: u64, spares: u64, options: Options) -> Self {
        // With `n == 0` the configuration is empty, and the test adds blank servers later.
        let voters = Configuration::new((1..=n).map(NodeId)).unwrap_or_default();
        let mut cluster = Cluster::with_voters(n, spares, &options, Checks::Rejections).unwrap();
        cluster.records_history = true;
        Self { cluster, options, voters }
    }

    /// Adds and boots a server with an empty disk and no configuration, and returns its id.
    pub(crate) fn add_blank(&mut self) -> u64 {
        let id = self.servers.len() as u64 + 1;
        let disk = Disk::empty(hard_state(id));
        let server = Server::new(disk, Configuration::default(), self.options.clone());
        self.cluster.add(server.unwrap());
        self.restart(id);
        id
    }

    /// Returns the server with the given id.
    pub(crate) fn at(&mut self, id: u64) -> &mut Server {
        &mut self.servers[id as usize - 1]
    }

    /// Returns the node with the given id.
    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.servers[id as usize - 1].node
    }

    // Inputs and polling.

    /// Passes `input` to node `id` at the current time, and executes all resulting outputs.
    pub(crate) fn step(&mut self, id: u64, input: Input) -> Result<Accepted, Rejected> {
        let result = self.step_only(id, input);
        self.drain(id);
        result
    }

    /// Passes `input` to node `id` without polling the node.
    pub(crate) fn step_only(&mut self, id: u64, input: Input) -> Result<Accepted, Rejected> {
        if let Input::Applied(upto) = &input {
            self.catch_up(id, *upto);
        }
        self.cluster.step_only(id, input).unwrap()
    }

    /// Polls node `id` until it has no more outputs, completing all work except the kinds that are
    /// marked as slow.
    pub(crate) fn drain(&mut self, id: u64) {
        self.cluster.drain(id).unwrap();
    }

    // State machines and snapshots.

    /// Executes the next item in the apply queue of a slow state machine. Returns the resulting
    /// report without passing it to the node.
    pub(crate) fn execute_next(&mut self, id: u64) -> Option<Input> {
        assert!(!self.at(id).lane.is_empty(), "the apply queue of n{id} is empty");
        self.at(id).execute_next().unwrap()
    }

    /// Executes the apply queue of a slow state machine up to `upto`, so that this index can be
    /// reported as applied.
    fn catch_up(&mut self, id: u64, upto: LogIndex) {
        while self.at(id).machine.applied < upto.0 && !self.at(id).lane.is_empty() {
            self.execute_next(id);
        }
    }

    /// Makes the snapshots that node `id` has captured durable, and reports them to the node.
    pub(crate) fn finish_takes(&mut self, id: u64) {
        while let Some(taken) = self.at(id).finish_take() {
            self.cluster.report(id, taken).unwrap();
        }
    }

    /// Stages the snapshot `image` on server `to`, and reports it as received from node `from` of
    /// the same group in `term`.
    pub(crate) fn stage(
        &mut self,
        to: u64,
        image: Image,
        from: u64,
        term: u64,
    ) -> Result<Accepted, Rejected> {
        let origin = self.node(to).origin();
        self.stage_of(to, image, (from, term, origin))
    }

    /// Stages the snapshot `image` on server `to`, and reports it as received from `sender`, given
    /// as node id, term and origin.
    pub(crate) fn stage_of(
        &mut self,
        to: u64,
        image: Image,
        sender: (u64, u64, Origin),
    ) -> Result<Accepted, Rejected> {
        self.cluster.stage(to, image, sender, None).unwrap()
    }

    /// Delivers the in-flight snapshots, and reports success or failure to each running sender.
    pub(crate) fn deliver_parcels(&mut self) {
        self.cluster.deliver_parcels().unwrap();
    }

    /// Completes the request `request` of node `id` with entries from its disk.
    pub(crate) fn complete_read(&mut self, id: u64, request: ReadEntries) {
        let entries = self.at(id).read_entries(request);
        self.cluster.report(id, entries).unwrap();
    }

    /// Returns the entries on the disk of server `id` that `request` requests.
    pub(crate) fn entries_on_disk(&mut self, id: u64, request: ReadEntries) -> Entries {
        self.at(id).disk.read(request.first, request.last, request.bytes_max)
    }

    /// Returns the entries `first..=last` from the disk of server `id`, whose log must start at
    /// index 1.
    pub(crate) fn entries_of(&mut self, id: u64, first: usize, last: usize) -> Entries {
        Entries::collect(self.at(id).disk.log[first - 1..last].iter().cloned()).unwrap()
    }

    /// Reports to node `id` that its request `request` for log entries failed.
    pub(crate) fn fail_read(&mut self, id: u64, request: ReadEntries, failure: FetchFailure) {
        self.step(id, Input::EntriesReadFailed { id: request.id, failure }).unwrap();
    }

    // Disks.

    /// Completes and acknowledges all pending writes of node `id`, in order.
    pub(crate) fn ack(&mut self, id: u64) {
        while !self.at(id).disk.pending.is_empty() {
            self.ack_nth(id, 0).unwrap();
        }
    }

    /// Completes and acknowledges the `nth` pending write of node `id`. A write is durable only
    /// once all earlier writes are complete.
    pub(crate) fn ack_nth(&mut self, id: u64, nth: usize) -> Result<Accepted, Rejected> {
        let disk = &mut self.at(id).disk;
        let (write, completed) = &disk.pending[nth];
        let ack = write.ack;
        if !completed {
            let nth = disk.in_flight().position(|other| other == ack).unwrap();
            disk.complete(nth).unwrap();
        }

        self.step(id, Input::Persisted(ack))
    }

    /// Returns the acknowledgement token of the latest write of node `id`.
    pub(crate) fn last_ack(&mut self, id: u64) -> PersistAck {
        self.at(id).writes.last().unwrap().ack
    }

    /// Cuts the power of server `id`. The acknowledged prefix of its writes survives, and so do the
    /// next `kept` pending writes.
    pub(crate) fn crash(&mut self, id: u64, kept: usize) {
        self.at(id).crash(kept).unwrap();
    }

    /// Replaces the disk of server `id` with a blank one of the given incarnation, and boots the
    /// node.
    pub(crate) fn restart_on_new_disk(&mut self, id: u64, incarnation: Incarnation) {
        let mut hard = hard_state(id);
        hard.incarnation = incarnation;
        let server = self.at(id);
        server.disk = Disk::empty(hard);
        server.blank = true;
        self.restart(id);
    }

    /// Boots node `id` from its disk with a new boot id. Panics if the boot fails.
    pub(crate) fn restart(&mut self, id: u64) {
        self.try_restart(id).unwrap();
    }

    /// Boots node `id` from its disk with a new boot id, and returns any boot error.
    pub(crate) fn try_restart(&mut self, id: u64) -> Result<(), BootError> {
        self.restart_with(id, |_| ())
    }

    /// Boots node `id` after `change` has modified the boot data, to simulate a driver that passes
    /// incorrect data.
    pub(crate) fn restart_with(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut BootState),
    ) -> Result<(), BootError> {
        let options = self.options.clone();
        let voters = self.voters.clone();
        let now = self.now;

        let server = self.at(id);
        server.options = options;
        server.initial = voters;
        server.boot(now, change)
    }

    /// Writes `term`, `vote` and entries with the terms in `log` to the disk of server `id`, and
    /// boots the node.
    pub(crate) fn boot_with_log(&mut self, id: u64, term: u64, vote: Option<u64>, log: &[u64]) {
        let disk = &mut self.at(id).disk;
        disk.hard.term = Term(term);
        disk.hard.vote = vote.map(NodeId);
        disk.log = entries(0, log).iter().map(|e| (e.position, e.entry.clone())).collect();
        self.restart(id);
    }

    // Time.

    /// Advances the clock by `nanos` without ticking any node.
    pub(crate) fn advance_clock(&mut self, nanos: u64) {
        self.now = self.now.plus(nanos);
    }

    /// Advances the clock to the deadline of node `id`, unless it has passed, and ticks that node.
    pub(crate) fn tick(&mut self, id: u64) {
        self.now = self.now.max(self.node(id).deadline().unwrap());
        self.step(id, Input::Tick).unwrap();
    }

    /// Ticks node `id` until its role or term changes.
    pub(crate) fn expire(&mut self, id: u64) {
        let before = (self.node(id).role(), self.node(id).term());
        for _ in 0..100 {
            self.tick(id);
            if before != (self.node(id).role(), self.node(id).term()) {
                return;
            }
        }
        panic!("n{id} kept its role and term for 100 ticks");
    }

    /// Runs the cluster for `nanos`, ticking all running nodes and delivering all messages.
    pub(crate) fn run(&mut self, nanos: u64) {
        self.cluster.run(nanos).unwrap();
    }

    // Network.

    /// Delivers one message. A receiver at protocol level 0 gets no applied index in a successful
    /// append reply, because that level's wire format has no field for it.
    pub(crate) fn receive(&mut self, envelope: Envelope) -> Result<Accepted, Rejected> {
        self.cluster.receive(envelope).unwrap()
    }

    /// Removes the matching messages from the network and returns them.
    pub(crate) fn take(&mut self, matches: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        self.net.take(matches)
    }

    /// Delivers the matching messages that are currently in flight, in order.
    pub(crate) fn deliver(&mut self, matches: impl Fn(&Envelope) -> bool) {
        self.cluster.deliver(matches).unwrap();
    }

    /// Delivers messages until none is in flight.
    pub(crate) fn deliver_all(&mut self) {
        self.cluster.deliver_all().unwrap();
    }

    /// Delivers messages among the servers in `side` until none is in flight, and drops all other
    /// messages.
    pub(crate) fn deliver_among(&mut self, side: &[u64]) {
        while !self.net.is_empty() {
            self.deliver(|e| side.contains(&e.from.0) && side.contains(&e.to.0));
            self.net.retain(|e| side.contains(&e.from.0) && side.contains(&e.to.0));
        }
    }

    /// Drops all in-flight messages.
    pub(crate) fn lose_all(&mut self) {
        self.net.clear();
    }

    /// Forges a message of `term` from node `from` and delivers it to node `to`.
    pub(crate) fn forge(
        &mut self,
        from: u64,
        to: u64,
        term: u64,
        message: Message,
    ) -> Result<Accepted, Rejected> {
        self.receive(envelope(from, to, term, message))
    }

    /// Removes the in-flight messages sent by node `from` and returns them.
    pub(crate) fn sent_by(&mut self, from: u64) -> Vec<Envelope> {
        self.take(|e| e.from.0 == from)
    }

    /// Returns the heartbeat round of the newest append in flight from `leader`.
    pub(crate) fn current_round(&self, leader: u64) -> u64 {
        let round = |envelope: &Envelope| match &envelope.message {
            Message::AppendEntries(append) if envelope.from.0 == leader => Some(append.round),
            _ => None,
        };
        self.net.iter().filter_map(round).max().expect("an append is in flight")
    }

    /// Removes and returns the in-flight message sent by node `from`. Panics unless there is
    /// exactly one.
    pub(crate) fn only_reply(&mut self, from: u64) -> Message {
        let mut sent = self.sent_by(from);
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0).message
    }

    // Multi-step operations.

    /// Makes node `id` leader, and delivers the messages among the running nodes.
    pub(crate) fn elect(&mut self, id: u64) {
        let side: Vec<u64> = self.ids().into_iter().filter(|id| self.at(*id).up).collect();
        self.elect_among(id, &side);
    }

    /// Makes node `id` leader with the votes of the nodes in `side` only.
    pub(crate) fn elect_among(&mut self, id: u64, side: &[u64]) {
        for _ in 0..3 {
            self.expire(id);
            self.deliver_among(side);
            if self.node(id).role() == Role::Leader {
                return;
            }
        }
        panic!("n{id} is not elected");
    }

    /// Proposes `payload` to node `id`, which must accept it, and returns the ticket.
    pub(crate) fn propose(&mut self, id: u64, payload: &'static str) -> Ticket {
        let now = self.now;
        let ticket = self.at(id).node.propose(now, Bytes::from_static(payload.as_bytes())).unwrap();
        self.drain(id);
        ticket
    }

    /// Requests a configuration change at node `id`, without a precondition and without `force`.
    pub(crate) fn change(&mut self, id: u64, action: ConfigAction) -> Result<Change, ChangeError> {
        self.change_with(id, ConfigChange { expect: None, action, force: false })
    }

    /// Requests the configuration change `change` at node `id`, and executes the resulting outputs.
    pub(crate) fn change_with(
        &mut self,
        id: u64,
        change: ConfigChange,
    ) -> Result<Change, ChangeError> {
        let result = self.cluster.call(id, |node, now| node.change(now, change)).unwrap();
        self.drain(id);
        result
    }

    /// Starts a configuration change that node `id` must accept, and returns its ticket.
    pub(crate) fn begin_change(&mut self, id: u64, action: ConfigAction) -> OperationTicket {
        match self.change(id, action.clone()) {
            Ok(Change::Begun(ticket)) => ticket,
            other => panic!("{action:?}: {other:?}"),
        }
    }

    /// Starts a configuration change, runs the cluster for 200 ms, and returns the change's log
    /// index. Panics unless the change has succeeded.
    pub(crate) fn complete_change(&mut self, id: u64, action: ConfigAction) -> u64 {
        let ticket = self.begin_change(id, action);
        self.run(200 * MS);
        match self.operation_result(id, ticket) {
            Some(Ok(index)) => index.0,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the result of the operation `ticket` at node `id`, or `None` if none was reported.
    /// Asserts that it completed at most once.
    pub(crate) fn operation_result(
        &mut self,
        id: u64,
        ticket: OperationTicket,
    ) -> Option<Result<LogIndex, OperationFailure>> {
        let mut results = self.at(id).operations.iter().filter(|(other, _)| *other == ticket);
        let first = results.next().map(|(_, result)| *result);
        assert_eq!(results.next(), None, "an operation ends once");
        first
    }

    /// Returns the index and committed flag of each configuration that node `id` has reported to
    /// its driver.
    pub(crate) fn reported_configs(&self, id: u64) -> Vec<(u64, bool)> {
        let configs = &self.servers[id as usize - 1].configs;
        configs.iter().map(|config| (config.index.0, config.committed)).collect()
    }

    /// Returns the voters of the effective configuration of node `id`.
    pub(crate) fn voters_at(&self, id: u64) -> Voters {
        let (configuration, _, _) = self.node(id).configuration(ConfigLevel::InForce);
        let ids = |list: &[NodeId]| list.iter().map(|node| node.0).collect();
        Voters { current: ids(configuration.voters()), outgoing: ids(configuration.outgoing()) }
    }

    /// Requests a linearizable read at node `id`, which must accept it, and returns the ticket.
    pub(crate) fn read(&mut self, id: u64) -> ReadTicket {
        let now = self.now;
        let ticket = self.at(id).node.read(now).unwrap();
        self.drain(id);
        ticket
    }

    // Inspection.

    /// Returns the term of each entry in the log of node `id`, starting at index 1 or at the
    /// compaction point.
    pub(crate) fn log(&self, id: u64) -> Vec<u64> {
        let node = self.node(id);
        let known = |i| node.term_at(LogIndex(i)).map(|term| term.0);
        let terms: Vec<u64> = (1..=node.last().index.0).filter_map(known).collect();
        let retained = (1..=node.last().index.0).skip_while(|i| known(*i).is_none());
        assert_eq!(retained.count(), terms.len(), "a log has no holes");
        terms
    }

    /// Returns the role, term and vote of node `id`.
    pub(crate) fn election_state(&self, id: u64) -> ElectionState {
        let node = self.node(id);
        ElectionState { role: node.role(), term: node.term().0, vote: node.vote().map(|id| id.0) }
    }

    /// Returns the ids of the nodes that consider themselves leader.
    pub(crate) fn leader_ids(&self) -> Vec<u64> {
        self.ids().into_iter().filter(|id| self.node(*id).role() == Role::Leader).collect()
    }

    pub(crate) fn commit(&self, id: u64) -> u64 {
        self.node(id).commit().0
    }

    /// Returns the index of each entry that node `id` has emitted for apply, with its proposal
    /// ticket if it has one.
    pub(crate) fn applied(&mut self, id: u64) -> Vec<(u64, Option<u64>)> {
        let mut all = Vec::new();
        for apply in &self.at(id).applies {
            for (at, entry) in apply.entries.iter().enumerate() {
                let ticket = apply.first_ticket.map(|first| first.0 + at as u64);
                all.push((entry.position.index.0, ticket));
            }
        }
        all
    }

    /// Returns the match index and next index that leader `id` has for `peer`.
    pub(crate) fn progress(&self, id: u64, peer: u64) -> Progress {
        let peer = self.node(id).peers().find(|p| p.peer.0 == peer).unwrap();
        Progress { matched: peer.matched.0, next: peer.next.0 }
    }
}
