//! A test cluster of replicas of any state machine, with in-memory disks and a lossy network.
//!
//! A disk keeps everything that was written, so a crash loses only volatile state, messages and
//! responses. Power failures are covered by the tests of the node.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_cluster::Random;
use raft_core::{
    Boot, BootId, Configuration, Envelope, Input, Instant, NodeId, Options, Output, ReadFailure,
    ReadTicket, Role, SendSnapshot, SnapshotMeta, StageId, Ticket,
    client::{Request, RequestHandler, Tag},
    driver::MemoryLog,
    rsm::{Event, Format, NotArmed, Ran, Replica, Response, StartError, Stop, Write, WriteError},
};

use crate::rig::{MS, hard_state};

/// The state of one server that survives a crash.
pub(crate) struct Disk {
    pub(crate) log: MemoryLog,
    pub(crate) images: Vec<(SnapshotMeta, Bytes)>,
    stages: BTreeMap<u64, Bytes>,
    pub(crate) boots: u64,
}

impl Disk {
    pub(crate) fn boot(&mut self) -> (Boot, Option<Bytes>) {
        self.boots += 1;
        let boot = self.log.boot(BootId(self.boots), self.log.hard_state().node.0 + self.boots);
        let image = boot.snapshot.as_ref().and_then(|meta| self.image(meta));
        (boot, image)
    }

    pub(crate) fn image(&self, meta: &SnapshotMeta) -> Option<Bytes> {
        let mut images = self.images.iter().rev();
        images.find(|(known, _)| known == meta).map(|(_, data)| data.clone())
    }
}

pub(crate) struct Host<M: Format> {
    pub(crate) replica: Replica<M>,
    pub(crate) disk: Disk,
    /// The handler of client requests, which are keyed by client and tag.
    pub(crate) desk: RequestHandler<M, (usize, Tag)>,
    pub(crate) up: bool,
    /// The time by which this server's clock is ahead of the cluster's clock, in nanoseconds.
    pub(crate) skew_ns: u64,
}

impl<M: Format> Host<M> {
    fn on_empty_disk(
        id: u64,
        voters: Configuration,
        options: &Options,
        machine: M,
        now: Instant,
    ) -> Self {
        let log = MemoryLog::new(hard_state(id), voters);
        let mut disk = Disk { log, images: Vec::new(), stages: BTreeMap::new(), boots: 0 };
        let (boot, image) = disk.boot();
        let replica = Replica::boot(options.clone(), boot, machine, image, now).unwrap();
        Self { replica, disk, desk: RequestHandler::new(options), up: true, skew_ns: 0 }
    }

    fn deadline(&self) -> Option<Instant> {
        self.replica.deadline().map(|at| Instant(at.0.saturating_sub(self.skew_ns)))
    }
}

enum Packet {
    Message(Envelope),
    Snapshot { from: NodeId, send: Box<SendSnapshot>, data: Bytes },
}

impl Packet {
    const fn to(&self) -> NodeId {
        match self {
            Self::Message(envelope) => envelope.to,
            Self::Snapshot { send, .. } => send.to,
        }
    }
}

/// The result of a write, as reported by the node that accepted it.
pub(crate) enum Ended<M: Format> {
    Response(Response<M::Reply>),
    /// The write was superseded or rejected, or its outcome is unknown.
    Outcome(raft_core::Outcome),
}

pub(crate) struct World<M: Format> {
    pub(crate) hosts: Vec<Host<M>>,
    pub(crate) now: Instant,
    pub(crate) random: Random,
    /// The percentage of messages that are lost.
    pub(crate) loss: u64,
    pub(crate) written: BTreeMap<(usize, Ticket), Ended<M>>,
    pub(crate) answered: BTreeMap<(usize, ReadTicket), M::Answer>,
    pub(crate) not_armed: BTreeMap<(usize, ReadTicket), NotArmed>,
    pub(crate) failed_reads: BTreeMap<(usize, ReadTicket), ReadFailure>,
    /// The number of fired watches that no client had requested through a request handler.
    pub(crate) fired: u32,
    pub(crate) stops: Vec<(usize, Stop)>,
    /// The number of snapshots that replicas have received from a leader.
    pub(crate) loaded: u32,
    /// Whether a received snapshot is put into `held_load` instead of being installed.
    pub(crate) holds_loads: bool,
    pub(crate) held_load: Option<(SnapshotMeta, Bytes)>,
    /// The number of session endings that leaders have reported.
    pub(crate) ended: u32,
    /// The applied commands that leaders have reported, each with the reporting node and its boot
    /// number.
    pub(crate) ran: Vec<(usize, u64, Ran<M>)>,
    /// The number of recent commands that a new leader reports again, or `None` if commands are not
    /// reported.
    repeated_reports: Option<usize>,
    options: Options,
    make: fn() -> M,
    in_flight: Vec<Packet>,
}

impl<M: Format> World<M> {
    pub(crate) fn new(nodes: u64, options: Options, make: fn() -> M) -> Self {
        let voters = Configuration::new((1..=nodes).map(NodeId)).unwrap();
        let now = Instant(1);
        let host = |id| Host::on_empty_disk(id, voters.clone(), &options, make(), now);

        Self {
            hosts: (1..=nodes).map(host).collect(),
            now,
            random: Random::new(0x5eed),
            loss: 0,
            written: BTreeMap::new(),
            answered: BTreeMap::new(),
            not_armed: BTreeMap::new(),
            failed_reads: BTreeMap::new(),
            fired: 0,
            stops: Vec::new(),
            loaded: 0,
            holds_loads: false,
            held_load: None,
            ended: 0,
            ran: Vec::new(),
            repeated_reports: None,
            options,
            make,
            in_flight: Vec::new(),
        }
    }

    /// Starts an additional node that belongs to no group yet.
    pub(crate) fn start_another(&mut self) {
        let id = self.hosts.len() as u64 + 1;
        let no_members = Configuration::default();
        let host = Host::on_empty_disk(id, no_members, &self.options, (self.make)(), self.now);
        self.hosts.push(host);
    }

    /// Asks the leader to add `node` to the group.
    pub(crate) fn ask_to_join(&mut self, node: u64) {
        let at = self.leader();
        let now = self.now_at(at);
        let request = Request::<(), ()>::join(NodeId(node), hard_state(node).incarnation);
        let Request::Change(change) = request else { panic!("to join is a change") };
        let _refused = self.hosts[at].replica.change(now, *change);
        self.drain(at);
    }

    /// Returns the number of voters in the first node's configuration.
    pub(crate) fn voters(&self) -> usize {
        self.hosts[0].replica.node().configuration_in_force_ref().parts().voters.len()
    }

    /// Starts an additional node and runs until it is a voter.
    pub(crate) fn join(&mut self, node: u64) {
        self.start_another();
        for _ in 0..100 {
            self.ask_to_join(node);
            self.wait(500 * MS);
            if self.voters() as u64 == node {
                return;
            }
        }
        panic!("node {node} did not become a voter");
    }

    /// Makes leaders report applied commands. A new leader repeats the last `repeated_reports`.
    pub(crate) fn tell_commands(&mut self, repeated_reports: usize) {
        self.repeated_reports = Some(repeated_reports);
        self.hosts.iter_mut().for_each(|host| host.replica.tell_commands(repeated_reports));
    }

    /// Returns the time on the local clock of server `at`.
    pub(crate) fn now_at(&self, at: usize) -> Instant {
        self.now.plus(self.hosts[at].skew_ns)
    }

    pub(crate) fn step(&mut self, at: usize, input: Input) {
        let now = self.now_at(at);
        let _refused = self.hosts[at].replica.step(now, input);
        self.drain(at);
    }

    /// Polls the replica at `at` and handles all of its events.
    pub(crate) fn drain(&mut self, at: usize) {
        let now = self.now_at(at);
        while let Some(event) = self.hosts[at].replica.poll() {
            let host = &mut self.hosts[at];
            let Some(event) = host.desk.pass(event) else { continue };

            match event {
                Event::Output(output) => self.handle_output(at, output),
                Event::Written { ticket, response, .. } => {
                    let before = self.written.insert((at, ticket), Ended::Response(response));
                    assert!(before.is_none(), "{ticket} ended twice");
                }
                Event::Answered { ticket, answer, .. } => {
                    self.answered.insert((at, ticket), answer);
                }
                Event::Save(save) => {
                    let (data, meta, taken) = save.finish();
                    host.disk.log.snapshot_taken(meta.clone()).unwrap();
                    host.disk.images.push((meta, data));
                    let _stale = host.replica.step(now, Input::SnapshotTaken(taken));
                }
                Event::Load(meta) => {
                    self.loaded += 1;
                    let data = host.disk.image(&meta).expect("the snapshot is on disk");
                    if self.holds_loads {
                        self.held_load = Some((*meta, data));
                    } else {
                        host.replica.install(now, &meta, data).unwrap();
                    }
                }
                Event::NotArmed { ticket, why } => {
                    self.not_armed.insert((at, ticket), why);
                }
                Event::Fired { .. } => self.fired += 1,
                Event::SessionEnded { .. } => self.ended += 1,
                Event::Ran(ran) => self.ran.push((at, host.disk.boots, *ran)),
                Event::Stopped(stop) => self.stops.push((at, stop)),
                _ => {}
            }
        }
    }

    fn handle_output(&mut self, at: usize, output: Output) {
        let now = self.now_at(at);
        let host = &mut self.hosts[at];
        let input = match output {
            Output::Persist(write) => {
                host.disk.log.write(&write).unwrap();
                if let Some(publish) = write.snapshot()
                    && let Some(stage) = publish.stage
                {
                    let data = host.disk.stages.remove(&stage.0).unwrap();
                    host.disk.images.push((publish.meta.clone(), data));
                }
                Input::Persisted(write.ack)
            }
            Output::Send(envelope) => return self.in_flight.push(Packet::Message(*envelope)),
            Output::ReadEntries(request) => host.disk.log.answer(&request),
            Output::CompactTo(index) => return host.disk.log.compact_to(index).unwrap(),
            Output::SendSnapshot(send) => {
                let id = send.id;
                let data = host.disk.image(&send.meta).unwrap_or_default();
                let from = host.replica.node().id();
                self.in_flight.push(Packet::Snapshot { from, send, data });
                Input::SnapshotSent(id)
            }
            Output::Outcome { first, count, outcome } => {
                for ticket in (first.0..first.0 + count).map(Ticket) {
                    let before = self.written.insert((at, ticket), Ended::Outcome(outcome));
                    assert!(before.is_none(), "{ticket} ended twice");
                }
                return;
            }
            Output::ReadFailed { ticket, reason } => {
                self.failed_reads.insert((at, ticket), reason);
                return;
            }
            Output::Halted(_) => return self.restart(at).unwrap(),
            _ => return,
        };

        let _stale = host.replica.step(now, input);
    }

    /// Restarts node `at` from its disk. Its volatile state and undelivered responses are lost.
    pub(crate) fn restart(&mut self, at: usize) -> Result<(), StartError> {
        let now = self.now_at(at);
        let host = &mut self.hosts[at];
        let (boot, image) = host.disk.boot();
        host.replica = Replica::boot(self.options.clone(), boot, (self.make)(), image, now)?;
        host.desk = RequestHandler::new(&self.options);
        if let Some(count) = self.repeated_reports {
            host.replica.tell_commands(count);
        }

        // Forget the node's results, because ticket numbers restart with each boot.
        self.written.retain(|(node, _), _| *node != at);
        self.answered.retain(|(node, _), _| *node != at);
        Ok(())
    }

    pub(crate) fn deliver(&mut self) {
        for packet in core::mem::take(&mut self.in_flight) {
            let at = packet.to().0 as usize - 1;
            let up = self.hosts.get(at).is_some_and(|host| host.up);
            if !up || self.random.below(100) < self.loss {
                continue;
            }

            let input = match packet {
                Packet::Message(envelope) => Input::Receive(Box::new(envelope)),
                Packet::Snapshot { from, send, data } => {
                    let stage = StageId(self.now.0 + from.0);
                    self.hosts[at].disk.stages.insert(stage.0, data);
                    Input::SnapshotReceived(Box::new(send.received(from, stage)))
                }
            };
            self.step(at, input);
        }
    }

    /// Delivers the in-flight messages or, if there are none, advances time to the next deadline.
    pub(crate) fn turn(&mut self) {
        self.pass_time(self.due().unwrap_or(self.now));
        self.deliver();
    }

    /// Returns the time of the next event, if any.
    pub(crate) fn due(&self) -> Option<Instant> {
        if !self.in_flight.is_empty() {
            return Some(self.now);
        }
        self.hosts.iter().filter(|host| host.up).filter_map(Host::deadline).min()
    }

    /// Advances the clock to `time` and ticks all running nodes, unless messages are in flight.
    pub(crate) fn pass_time(&mut self, time: Instant) {
        if self.in_flight.is_empty() {
            self.now = self.now.max(time);
            for at in 0..self.hosts.len() {
                if self.hosts[at].up {
                    self.step(at, Input::Tick);
                }
            }
        }
    }

    /// Moves the in-flight messages whose recipients are running in `other` to that cluster's
    /// network.
    pub(crate) fn forward<N: Format>(&mut self, other: &mut World<N>) {
        let runs_in_other = |packet: &mut Packet| other.hosts[packet.to().0 as usize - 1].up;
        let packets: Vec<Packet> = self.in_flight.extract_if(.., runs_in_other).collect();
        other.in_flight.extend(packets);
    }

    /// Runs the cluster for at least `nanos`.
    pub(crate) fn wait(&mut self, nanos: u64) {
        let until = self.now.plus(nanos);
        while self.now < until {
            self.turn();
        }
    }

    /// Runs until a running node leads the highest term, and returns its index.
    pub(crate) fn leader(&mut self) -> usize {
        for _ in 0..100_000 {
            let leads = |host: &Host<M>| host.up && host.replica.node().role() == Role::Leader;
            let term_of = |host: &Host<M>| host.replica.node().term();
            let newest = self.hosts.iter().filter(|host| host.up).map(term_of).max();
            let found =
                self.hosts.iter().position(|host| leads(host) && Some(term_of(host)) == newest);
            if let Some(at) = found {
                return at;
            }
            self.turn();
        }
        panic!("no leader was elected")
    }

    pub(crate) fn propose(
        &mut self,
        at: usize,
        write: &Write<M::Command>,
    ) -> Result<Ticket, WriteError> {
        let now = self.now_at(at);
        let ticket = self.hosts[at].replica.write(now, write)?;
        self.drain(at);
        Ok(ticket)
    }

    /// Submits `write` to the leader, retrying if necessary, and returns the response.
    pub(crate) fn write(&mut self, write: &Write<M::Command>) -> Response<M::Reply> {
        loop {
            let at = self.leader();
            let Ok(ticket) = self.propose(at, write) else {
                self.turn();
                continue;
            };

            while !self.written.contains_key(&(at, ticket)) {
                self.turn();
            }
            if let Some(Ended::Response(response)) = self.written.remove(&(at, ticket)) {
                return response;
            }
        }
    }

    /// Runs a query at the leader, retrying if necessary, and returns the result.
    pub(crate) fn read(&mut self, query: impl Fn() -> M::Query) -> M::Answer {
        loop {
            let at = self.leader();
            let now = self.now_at(at);
            if let Ok(ticket) = self.hosts[at].replica.read(now, query()) {
                for _ in 0..1_000 {
                    if let Some(answer) = self.answered.remove(&(at, ticket)) {
                        return answer;
                    }
                    self.drain(at);
                    self.turn();
                }
            }
            self.turn();
        }
    }

    /// Runs until all running nodes have applied the same index, and returns the serialised
    /// replicated state of each.
    pub(crate) fn images(&mut self) -> Vec<Bytes> {
        for _ in 0..10_000 {
            let up = || self.hosts.iter().filter(|host| host.up);
            let newest = up().map(|host| host.replica.node().last().index).max().unwrap();
            if up().all(|host| host.replica.applied() == newest) {
                let image = |host: &Host<M>| host.replica.machine_half().image().unwrap();
                return up().map(|host| image(host).into_bytes()).collect();
            }
            self.turn();
        }
        panic!("the nodes did not catch up")
    }

    /// Runs until all running nodes have caught up, asserts that their replicated states are equal,
    /// and returns that state.
    #[track_caller]
    pub(crate) fn assert_equal(&mut self) -> Bytes {
        let mut images = self.images();
        assert!(images.windows(2).all(|pair| pair[0] == pair[1]), "replicas differ");
        images.swap_remove(0)
    }
}
