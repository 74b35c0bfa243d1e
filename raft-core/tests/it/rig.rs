//! The rig: a [`Cluster`] with short methods that panic on failure, for use in tests.
//!
//! A test decides everything: which message arrives, which write becomes durable,
//! how far the clock moves. What it does not care about runs by itself: a disk acknowledges at
//! once unless it is slow, and so does the machine. After every step the node's own invariants are
//! checked.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use raft_cluster::{Checks, Cluster};
pub(crate) use raft_cluster::{Disk, Image, Machine, Server, hard_state};
use raft_core::{
    Accepted, Boot, BootError, Change, ChangeError, ConfigAction, ConfigChange, ConfigLevel,
    Configuration, Entries, Envelope, FetchFailure, Incarnation, Input, LogIndex, Message, Node,
    NodeId, OperationFailure, OperationTicket, Options, Origin, PersistAck, ReadEntries,
    ReadTicket, Rejected, Role, Term, Ticket,
};

pub(crate) use crate::say::*;

/// One millisecond.
pub(crate) const MS: u64 = 1_000_000;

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

/// The thesis's plain Raft: no Pre-Vote, no check-quorum, commit told at once.
pub(crate) fn plain() -> Options {
    with(|o| {
        o.pre_vote = false;
        o.check_quorum = false;
        o.commit_notice_ns = 0;
    })
}

/// The defaults with changes.
pub(crate) fn with(change: impl FnOnce(&mut Options)) -> Options {
    let mut options = Options::default();
    change(&mut options);
    options
}

/// Three nodes, n1 leads term 1 with its no-op everywhere.
pub(crate) fn led() -> Rig {
    let mut rig = Rig::new(3);
    rig.elect(1);
    assert_eq!((rig.log(1), rig.commit(3)), (vec![1], 1));
    rig
}

impl Rig {
    /// `n` fresh servers in plain Raft.
    pub(crate) fn new(n: u64) -> Self {
        Self::with(n, plain())
    }

    /// `n` fresh servers.
    pub(crate) fn with(n: u64, options: Options) -> Self {
        Self::joined_by(n, 0, options)
    }

    /// `n` fresh servers that found a group, and `more` that know of it and are not in it.
    pub(crate) fn joined_by(n: u64, more: u64, options: Options) -> Self {
        // Of none: all disks are to be added blank.
        let voters = Configuration::new((1..=n).map(NodeId)).unwrap_or_default();
        let mut cluster = Cluster::with_voters(n, more, &options, Checks::Rejections).unwrap();
        cluster.records_history = true;
        Self { cluster, options, voters }
    }

    /// Adds a server with an empty disk that knows no group. Returns its number.
    pub(crate) fn add_blank(&mut self) -> u64 {
        let id = self.servers.len() as u64 + 1;
        let disk = Disk::empty(hard_state(id));
        let server = Server::new(disk, Configuration::default(), self.options.clone());
        self.cluster.add(server.unwrap());
        self.restart(id);
        id
    }

    /// Server `id`.
    pub(crate) fn at(&mut self, id: u64) -> &mut Server {
        &mut self.servers[id as usize - 1]
    }

    /// Node `id`.
    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.servers[id as usize - 1].node
    }

    // ---- what happens to a node ------------------------------------------------------------

    /// One input at the present time, then everything it leads to at this node.
    pub(crate) fn step(&mut self, id: u64, input: Input) -> Result<Accepted, Rejected> {
        let result = self.step_only(id, input);
        self.drain(id);
        result
    }

    /// One input without polling.
    pub(crate) fn step_only(&mut self, id: u64, input: Input) -> Result<Accepted, Rejected> {
        if let Input::Applied(upto) = &input {
            self.catch_up(id, *upto);
        }
        self.cluster.step_only(id, input).unwrap()
    }

    /// Polls until nothing is left, doing what is not slow.
    pub(crate) fn drain(&mut self, id: u64) {
        self.cluster.drain(id).unwrap();
    }

    // ---- machine and snapshots -------------------------------------------------------------

    /// The slow machine carries out the next piece of its lane; the node is not told. Returns what
    /// it is to be told.
    pub(crate) fn execute_next(&mut self, id: u64) -> Option<Input> {
        assert!(!self.at(id).lane.is_empty(), "the apply queue of n{id} is empty");
        self.at(id).execute_next().unwrap()
    }

    /// The slow machine does everything that must be done before `upto` is told as applied.
    fn catch_up(&mut self, id: u64, upto: LogIndex) {
        while self.at(id).machine.applied < upto.0 && !self.at(id).lane.is_empty() {
            self.execute_next(id);
        }
    }

    /// Captured snapshots become durable and are told.
    pub(crate) fn finish_takes(&mut self, id: u64) {
        while let Some(taken) = self.at(id).finish_take() {
            self.cluster.report(id, taken).unwrap();
        }
    }

    /// Stages `image` at `to` and tells the node that it came from `from`, of its own group, in
    /// `term`.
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

    /// The same of a sender that says itself who it is.
    pub(crate) fn stage_of(
        &mut self,
        to: u64,
        image: Image,
        sender: (u64, u64, Origin),
    ) -> Result<Accepted, Rejected> {
        self.cluster.stage(to, image, sender).unwrap()
    }

    /// Delivers what is under way as snapshots, and tells the senders.
    pub(crate) fn deliver_parcels(&mut self) {
        self.cluster.deliver_parcels().unwrap();
    }

    /// Answers a request for entries from the disk.
    pub(crate) fn answer_read(&mut self, id: u64, ask: ReadEntries) {
        let entries = self.at(id).read_entries(ask);
        self.cluster.report(id, entries).unwrap();
    }

    /// What the disk holds of what is asked for.
    pub(crate) fn entries_on_disk(&mut self, id: u64, ask: ReadEntries) -> Entries {
        self.at(id).disk.read(ask.first, ask.last, ask.bytes_max)
    }

    /// Entries `first` to `last` of the disk of `id`.
    pub(crate) fn entries_of(&mut self, id: u64, first: usize, last: usize) -> Entries {
        Entries::collect(self.at(id).disk.log[first - 1..last].iter().cloned()).unwrap()
    }

    /// Says that a read of the disk failed.
    pub(crate) fn fail_read(&mut self, id: u64, ask: ReadEntries, failure: FetchFailure) {
        self.step(id, Input::EntriesReadFailed { id: ask.id, failure }).unwrap();
    }

    // ---- disk ------------------------------------------------------------------------------

    /// Acknowledges every open write, in order.
    pub(crate) fn ack(&mut self, id: u64) {
        while !self.at(id).disk.pending.is_empty() {
            self.ack_nth(id, 0).unwrap();
        }
    }

    /// Acknowledges the `nth` open write. Only a complete prefix is sure to be on disk.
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

    /// The acknowledgement of the newest write.
    pub(crate) fn last_ack(&mut self, id: u64) -> PersistAck {
        self.at(id).writes.last().unwrap().ack
    }

    /// Power loss: beyond the acknowledged prefix, `more` open writes happen to be on disk.
    pub(crate) fn crash(&mut self, id: u64, more: usize) {
        self.at(id).crash(more).unwrap();
    }

    /// Boots from an empty disk that knows no group.
    pub(crate) fn restart_on_new_disk(&mut self, id: u64, incarnation: Incarnation) {
        let mut hard = hard_state(id);
        hard.incarnation = incarnation;
        let server = self.at(id);
        server.disk = Disk::empty(hard);
        server.blank = true;
        self.restart(id);
    }

    /// Boots from disk with a new boot id.
    pub(crate) fn restart(&mut self, id: u64) {
        self.try_restart(id).unwrap();
    }

    /// The same, if the disk allows.
    pub(crate) fn try_restart(&mut self, id: u64) -> Result<(), BootError> {
        self.restart_with(id, |_| ())
    }

    /// The same by a driver that hands over something else than it should.
    pub(crate) fn restart_with(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut Boot),
    ) -> Result<(), BootError> {
        let (options, voters, now) = (self.options.clone(), self.voters.clone(), self.now);
        let server = self.at(id);
        (server.options, server.initial) = (options, voters);
        server.boot(now, change)
    }

    /// Puts a hard state and a log of these terms on disk and boots from it.
    pub(crate) fn begin(&mut self, id: u64, term: u64, vote: Option<u64>, log: &[u64]) {
        let disk = &mut self.at(id).disk;
        disk.hard.term = Term(term);
        disk.hard.vote = vote.map(NodeId);
        disk.log = entries(0, log).iter().map(|e| (e.position, e.entry.clone())).collect();
        self.restart(id);
    }

    // ---- time ------------------------------------------------------------------------------

    /// Moves the clock; nobody is told.
    pub(crate) fn pass(&mut self, nanos: u64) {
        self.now = self.now.plus(nanos);
    }

    /// Moves the clock to the node's deadline, if that is later, and ticks it.
    pub(crate) fn tick(&mut self, id: u64) {
        self.now = self.now.max(self.node(id).deadline().unwrap());
        self.step(id, Input::Tick).unwrap();
    }

    /// Ticks one node until its role or term changes.
    pub(crate) fn expire(&mut self, id: u64) {
        let before = (self.node(id).role(), self.node(id).term());
        for _ in 0..100 {
            self.tick(id);
            if before != (self.node(id).role(), self.node(id).term()) {
                return;
            }
        }
        panic!("n{id}: nothing happens");
    }

    /// Lets time pass for everybody who is up, delivering everything, for `nanos`.
    pub(crate) fn run(&mut self, nanos: u64) {
        self.cluster.run(nanos).unwrap();
    }

    // ---- network ---------------------------------------------------------------------------

    /// Hands over one message. Level 0 has no word for how far a machine is.
    pub(crate) fn receive(&mut self, envelope: Envelope) -> Result<Accepted, Rejected> {
        self.cluster.receive(envelope).unwrap()
    }

    /// Takes the matching messages off the net.
    pub(crate) fn take(&mut self, matches: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        self.net.take(matches)
    }

    /// Delivers the matching messages that are under way now, in order.
    pub(crate) fn deliver(&mut self, matches: impl Fn(&Envelope) -> bool) {
        self.cluster.deliver(matches).unwrap();
    }

    /// Delivers until nothing is under way.
    pub(crate) fn deliver_all(&mut self) {
        self.cluster.deliver_all().unwrap();
    }

    /// Delivers until nothing is under way, among these servers only; the rest is lost.
    pub(crate) fn deliver_among(&mut self, side: &[u64]) {
        while !self.net.is_empty() {
            self.deliver(|e| side.contains(&e.from.0) && side.contains(&e.to.0));
            self.net.retain(|e| side.contains(&e.from.0) && side.contains(&e.to.0));
        }
    }

    /// Loses everything under way.
    pub(crate) fn lose_all(&mut self) {
        self.net.clear();
    }

    /// Makes up a message from `from` to `to` and hands it over.
    pub(crate) fn tell(
        &mut self,
        from: u64,
        to: u64,
        term: u64,
        message: Message,
    ) -> Result<Accepted, Rejected> {
        self.receive(envelope(from, to, term, message))
    }

    /// Messages under way from `from`, taken off the net.
    pub(crate) fn sent_by(&mut self, from: u64) -> Vec<Envelope> {
        self.take(|e| e.from.0 == from)
    }

    /// The only message under way from `from`, taken off the net.
    pub(crate) fn only_reply(&mut self, from: u64) -> Message {
        let mut sent = self.sent_by(from);
        assert_eq!(sent.len(), 1, "{sent:?}");
        sent.remove(0).message
    }

    // ---- stories ---------------------------------------------------------------------------

    /// Makes `id` leader with everybody's help and lets all messages arrive.
    pub(crate) fn elect(&mut self, id: u64) {
        let side: Vec<u64> = self.ids().into_iter().filter(|id| self.at(*id).up).collect();
        self.elect_among(id, &side);
    }

    /// Makes `id` leader with the help of these only.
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

    /// Proposes at `id`.
    pub(crate) fn propose(&mut self, id: u64, payload: &'static str) -> Ticket {
        let now = self.now;
        let ticket = self.at(id).node.propose(now, Bytes::from_static(payload.as_bytes())).unwrap();
        self.drain(id);
        ticket
    }

    /// Asks `id` for a change.
    pub(crate) fn change(&mut self, id: u64, action: ConfigAction) -> Result<Change, ChangeError> {
        self.change_with(id, ConfigChange { expect: None, action, force: false })
    }

    /// Asks `id` for a change, with everything it may say.
    pub(crate) fn change_with(
        &mut self,
        id: u64,
        change: ConfigChange,
    ) -> Result<Change, ChangeError> {
        let result = self.cluster.call(id, |node, now| node.change(now, change)).unwrap();
        self.drain(id);
        result
    }

    /// The ticket of a change that must be accepted.
    pub(crate) fn begin_change(&mut self, id: u64, action: ConfigAction) -> OperationTicket {
        match self.change(id, action.clone()) {
            Ok(Change::Begun(ticket)) => ticket,
            other => panic!("{action:?}: {other:?}"),
        }
    }

    /// A change that must be accepted and end well once everything arrives.
    pub(crate) fn carry(&mut self, id: u64, action: ConfigAction) -> u64 {
        let ticket = self.begin_change(id, action);
        self.run(200 * MS);
        match self.ended(id, ticket) {
            Some(Ok(index)) => index.0,
            other => panic!("{other:?}"),
        }
    }

    /// How the change ended at `id`, at most once.
    pub(crate) fn ended(
        &mut self,
        id: u64,
        ticket: OperationTicket,
    ) -> Option<Result<LogIndex, OperationFailure>> {
        let mut ends = self.at(id).operations.iter().filter(|(of, _)| *of == ticket);
        let end = ends.next().map(|(_, result)| *result);
        assert_eq!(ends.next(), None, "an operation ends once");
        end
    }

    /// (index, committed) of each configuration told at `id`.
    pub(crate) fn told(&self, id: u64) -> Vec<(u64, bool)> {
        let told = &self.servers[id as usize - 1].configs;
        told.iter().map(|told| (told.index.0, told.committed)).collect()
    }

    /// The voters in force at `id`, and the old half while joint.
    pub(crate) fn voters_at(&self, id: u64) -> (Vec<u64>, Vec<u64>) {
        let (configuration, _, _) = self.node(id).configuration(ConfigLevel::InForce);
        let ids = |list: &[NodeId]| list.iter().map(|node| node.0).collect();
        (ids(configuration.voters()), ids(configuration.outgoing()))
    }

    /// Reads at `id`.
    pub(crate) fn read(&mut self, id: u64) -> ReadTicket {
        let now = self.now;
        let ticket = self.at(id).node.read(now).unwrap();
        self.drain(id);
        ticket
    }

    // ---- looks -----------------------------------------------------------------------------

    /// The terms of a node's log, from index 1 or from where it was compacted.
    pub(crate) fn log(&self, id: u64) -> Vec<u64> {
        let node = self.node(id);
        let known = |i| node.term_at(LogIndex(i)).map(|term| term.0);
        let terms: Vec<u64> = (1..=node.last().index.0).filter_map(known).collect();
        let holes = (1..=node.last().index.0).skip_while(|i| known(*i).is_none());
        assert_eq!(holes.count(), terms.len(), "a log has no holes");
        terms
    }

    /// (role, term, vote).
    pub(crate) fn office(&self, id: u64) -> (Role, u64, Option<u64>) {
        let node = self.node(id);
        (node.role(), node.term().0, node.vote().map(|vote| vote.0))
    }

    pub(crate) fn commit(&self, id: u64) -> u64 {
        self.node(id).commit().0
    }

    /// Payloads applied at `id` with the tickets they ended.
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

    /// What a leader believes of a peer: (matched, next).
    pub(crate) fn progress(&self, id: u64, peer: u64) -> (u64, u64) {
        let peer = self.node(id).peers().find(|p| p.peer.0 == peer).unwrap();
        (peer.matched.0, peer.next.0)
    }
}
