//! One node of the system `layer`: both halves of a replica, a request handler and local clients.
//!
//! The driver decides when the state machine half advances, as if that half ran on its own,
//! arbitrarily slow thread. This module also models connections: clients learn of a server's
//! restart, and every second watch event is retransmitted until acknowledged. The other events may
//! be lost, because real hosts may drop events too.

use core::panic::AssertUnwindSafe;
use std::{
    collections::{BTreeMap, VecDeque},
    panic::{catch_unwind, resume_unwind},
};

use bytes::Bytes;
use raft_core::{
    Accepted, Boot, Change, ChangeError, ConfigChange, Input, Instant, Node, NodeId, Options,
    Output, Rejected, Role, SnapshotMeta, SnapshotTaken,
    client::{Answer, RequestHandler, Tag},
    rsm::{Event, Job, MachineHalf, Plain, ProtocolHalf, Replica, StartError, Stop, Work},
};

use super::{
    App, Command, Found, Injected, Line, News, Reply, Talk,
    clients::{ClientOutput, Clients},
};
use crate::{
    digest::Digest,
    oracle::{Rule, coverage::Point},
    units::Ns,
};

type Machine = Plain<App>;

/// The first payload byte of an entry that sets the session limits.
const SET_LIMITS: u8 = 7;

/// The client and the tag of a pending request.
type Caller = (Line, Tag);

/// An output of a server.
pub(super) enum Out {
    /// An output of the Raft node that concerns neither the state machine nor a client.
    Node(Output),
    /// A snapshot to write: its data, its metadata and the report for the node.
    Save(Bytes, Box<SnapshotMeta>, SnapshotTaken),
    /// The state machine waits for the data of this snapshot.
    Load(Box<SnapshotMeta>),
    Send(NodeId, Talk),
    News(News),
}

/// The state machine layer of one node during one boot.
pub(super) struct Server {
    id: NodeId,
    boot: u64,
    protocol: ProtocolHalf<Machine>,
    machine: MachineHalf<Machine>,
    jobs: VecDeque<Job<Machine>>,
    /// The latest panic of the state machine.
    failure: Option<Injected>,
    poisons_next_write: bool,
    handler: RequestHandler<Machine, Caller>,
    clients: Clients,
    /// The number of workload requests received so far.
    submitted: u64,
    /// The watch events to retransmit until they are acknowledged, by number.
    unacknowledged: BTreeMap<u64, (Caller, Answer<Reply, Found>)>,
    events_sent: u64,
    retransmit_at: Instant,
    retransmit_ns: Ns,
    /// The newest boot of each server from which a response has arrived.
    server_boots: BTreeMap<NodeId, u64>,
    out: VecDeque<Out>,
    /// Whether the node has emitted `Output::Halted`, which is its last output.
    has_halted: bool,
    now: Instant,
}

impl Server {
    /// Starts a replica from its disk. Its clients know all `nodes`, members or not, and derive their
    /// nonces from `seed`.
    pub(super) fn boot(
        options: Options,
        boot: Boot,
        image: Bytes,
        nodes: &[NodeId],
        seed: u64,
        now: Instant,
    ) -> Result<Self, StartError> {
        let id = boot.hard_state.node;
        // Each disk counts its boots from the start.
        let number = (boot.hard_state.incarnation.0 << 32) | boot.boot_id.0;
        let election_ns = options.election_max_ns;
        let handler = RequestHandler::new(&options);

        let image = (!image.is_empty()).then_some(image);
        let (protocol, machine) =
            Replica::boot(options, boot, Plain(App::default()), image, now)?.split();

        Ok(Self {
            id,
            boot: number,
            protocol,
            machine,
            jobs: VecDeque::new(),
            failure: None,
            poisons_next_write: false,
            handler,
            clients: Clients::new(nodes, election_ns, seed),
            submitted: 0,
            unacknowledged: BTreeMap::new(),
            events_sent: 0,
            retransmit_at: now,
            retransmit_ns: election_ns,
            server_boots: BTreeMap::new(),
            out: VecDeque::new(),
            has_halted: false,
            now,
        })
    }

    pub(super) const fn node(&self) -> &Node {
        self.protocol.node()
    }

    /// Sets the time of the following calls.
    pub(super) const fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(super) fn step(&mut self, input: Input) -> Result<Accepted, Rejected> {
        self.protocol.step(self.now, input)
    }

    pub(super) fn change(&mut self, change: ConfigChange) -> Result<Change, ChangeError> {
        self.protocol.change(self.now, change)
    }

    /// Makes a client send the write `op`. Returns the number under which its outcome is reported.
    pub(super) fn write(&mut self, op: u64, choice: u64) -> u64 {
        let is_poison = core::mem::take(&mut self.poisons_next_write);
        let command = if is_poison { Command::Poison } else { Command::Call(op) };

        self.submitted += 1;
        self.clients.write(self.now, self.submitted, command, choice);
        self.submitted
    }

    /// Makes a client read `key`. Returns the number under which the outcome is reported.
    pub(super) fn read(&mut self, key: u32, choice: u64) -> u64 {
        self.submitted += 1;
        self.clients.read(self.now, self.submitted, key, choice);
        self.submitted
    }

    pub(super) const fn poison_next_write(&mut self, is_on: bool) {
        self.poisons_next_write = is_on;
    }

    /// Sets whether this state machine panics at its next command.
    pub(super) fn break_machine(&self, is_on: bool) {
        self.machine.machine().0.set_broken(is_on);
    }

    fn has_failed(&self, cause: Injected) -> bool {
        !self.has_halted && self.machine.stopped().is_some() && self.failure == Some(cause)
    }

    /// Returns whether the state machine has failed at a command that others can apply.
    pub(super) fn is_broken(&self) -> bool {
        self.has_failed(Injected::Broken)
    }

    /// Returns whether the node leads, and its state machine has failed at a poison command.
    pub(super) fn needs_skip(&self) -> bool {
        self.node().role() == Role::Leader && self.has_failed(Injected::Poison)
    }

    pub(super) fn has_jobs(&self) -> bool {
        !self.has_halted && !self.jobs.is_empty()
    }

    /// Lets the state machine run its next job.
    pub(super) fn run_job(&mut self) {
        let Some(job) = self.jobs.pop_front() else { return };
        let Some(Output::Apply(apply)) = job.output() else {
            self.on_machine(|machine| machine.run(job));
            return;
        };

        if apply.skipped {
            self.out.push_back(Out::News(News::Met(Point::EntrySkipped)));
        }
        for (_, at) in apply.commands() {
            if at.entry.payload.first() == Some(&SET_LIMITS) {
                self.out.push_back(Out::News(News::LimitsSet(at.position.index)));
            }
        }

        let from = self.machine.applied();
        self.on_machine(|machine| machine.run(job));
        if self.machine.applied() > from {
            self.report_state();
        }
    }

    /// Runs `work` and reports its effects. Returns `None` after an injected panic.
    fn on_machine<T>(&mut self, work: impl FnOnce(&mut MachineHalf<Machine>) -> T) -> Option<T> {
        // After a panic, `MachineHalf` itself must stop calling the state machine.
        let result = catch_unwind(AssertUnwindSafe(|| work(&mut self.machine)));
        let result = result.map_err(|payload| match payload.downcast::<Injected>() {
            Ok(failure) => {
                self.failure = Some(*failure);
                self.out.push_back(Out::News(News::Met(Point::MachineFailed)));
            }
            Err(payload) => resume_unwind(payload),
        });
        self.drain_machine();

        // Drop the effects of a partly applied entry, because a restart undoes them.
        let done = self.machine.applied();
        let effects = self.machine.machine().0.take_effects();
        let effects = effects.into_iter().filter(|effect| effect.index() <= done);
        self.out.extend(effects.map(|effect| Out::News(News::Did(effect))));
        result.ok()
    }

    fn report_state(&mut self) {
        // A failed state machine may have applied only part of an entry.
        let is_intact = self.machine.stopped().is_none();
        let Ok(image) = self.machine.image() else { return };
        if !is_intact {
            return;
        }

        let mut digest = Digest::new();
        image.for_each(|piece| digest.bytes(&piece));
        let index = self.machine.applied();
        let owners = self.machine.machine().0.owners();
        self.out.push_back(Out::News(News::State { index, digest: digest.value(), owners }));
    }

    /// Installs a snapshot that the state machine has asked for, unless it now waits for a newer one.
    pub(super) fn install(&mut self, meta: &SnapshotMeta, image: Bytes) {
        let from = self.machine.applied();
        if let Some(Err(error)) = self.on_machine(|machine| machine.install(meta, image)) {
            let how = format!("a snapshot cannot be installed: {error}");
            self.report_violation(Rule::SnapshotAgrees, how);
        } else if self.machine.applied() > from {
            self.out.push_back(Out::News(News::Installed(from, meta.index())));
            self.report_state();
        }
    }

    /// Checks that the state machine rejects corrupt data. It then keeps waiting for its snapshot.
    pub(super) fn install_corrupt(&mut self, meta: &SnapshotMeta) {
        let from = self.machine.applied();
        let result = self.machine.install(meta, Bytes::from_static(b"corrupt"));
        if result.is_ok() && self.machine.applied() != from {
            self.report_violation(
                Rule::SnapshotAgrees,
                "a corrupt snapshot is accepted".to_owned(),
            );
        }
    }

    fn report_violation(&mut self, rule: Rule, how: String) {
        self.out.push_back(Out::News(News::Broken { rule, how }));
    }

    /// Handles a message from a client or server on the node `from`.
    pub(super) fn receive(&mut self, from: NodeId, talk: Talk) {
        let now = self.now;
        match talk {
            Talk::Ask(line, tag, request) => {
                self.handler.ask_half(now, &mut self.protocol, (line, tag), request);
            }
            Talk::Tell { to, boot, tag, answer, notice } => {
                if let Some(notice) = notice {
                    self.send(from, Talk::Heard { boot, notice });
                }

                let known = self.server_boots.get(&from).copied().unwrap_or(boot);
                if known > boot {
                    // Ignore a response from an earlier boot, whose connection no longer exists.
                    return;
                }

                self.server_boots.insert(from, boot);
                if to.boot == self.boot {
                    if known < boot {
                        self.clients.disconnected(from);
                    }
                    self.clients.answer(now, to.number, tag, answer);
                }
            }
            Talk::Heard { boot, notice } => {
                if boot == self.boot {
                    self.unacknowledged.remove(&notice);
                }
            }
        }
    }

    fn send(&mut self, to: NodeId, talk: Talk) {
        self.out.push_back(Out::Send(to, talk));
    }

    fn respond(&mut self, to: Line, tag: Tag, answer: Answer<Reply, Found>) {
        let mut notice = None;
        if matches!(answer, Answer::Fired(_)) {
            self.events_sent += 1;
            // Every second event is sent only once, so that clients have to detect lost events.
            if self.events_sent.is_multiple_of(2) {
                self.unacknowledged.insert(self.events_sent, ((to, tag), answer.clone()));
                notice = Some(self.events_sent);
            }
        }

        let boot = self.boot;
        self.send(to.node, Talk::Tell { to, boot, tag, answer, notice });
    }

    /// Retransmits the unacknowledged watch events if the retry interval has passed.
    fn retransmit(&mut self) {
        if self.unacknowledged.is_empty() || self.now < self.retransmit_at {
            return;
        }

        self.retransmit_at = self.now.plus(self.retransmit_ns);
        let boot = self.boot;
        for (notice, ((to, tag), answer)) in &self.unacknowledged {
            let talk = Talk::Tell {
                to: *to,
                boot,
                tag: *tag,
                answer: answer.clone(),
                notice: Some(*notice),
            };
            self.out.push_back(Out::Send(to.node, talk));
        }
    }

    fn drain_machine(&mut self) {
        while let Some(event) = self.machine.poll() {
            self.on_event(event);
        }
    }

    fn on_event(&mut self, event: Event<Machine>) {
        match self.handler.pass(event) {
            Some(Event::Output(output)) => self.out.push_back(Out::Node(output)),
            Some(Event::Save(save)) => {
                let (data, meta, taken) = save.finish();
                self.out.push_back(Out::Save(data, Box::new(meta), taken));
            }
            Some(Event::Load(meta)) => self.out.push_back(Out::Load(meta)),
            Some(Event::Stopped(Stop::Panicked { .. })) => {}
            Some(Event::Stopped(stop)) => {
                self.report_violation(Rule::StateMachineRuns, format!("the machine stops: {stop}"));
            }
            Some(Event::Unwritable(error)) => {
                self.report_violation(Rule::SnapshotAgrees, format!("no image: {error}"));
            }
            _ => {}
        }
    }

    /// Returns the next output, or `None` if the server is idle or has halted.
    pub(super) fn poll(&mut self) -> Option<Out> {
        while !self.has_halted {
            match self.out.pop_front() {
                Some(Out::Send(to, talk)) if to == self.id => {
                    self.receive(to, talk);
                    continue;
                }
                Some(out @ Out::Node(Output::Halted(_))) => {
                    // The node's process exits, which also ends its clients.
                    self.has_halted = true;
                    return Some(out);
                }
                Some(out) => return Some(out),
                None => {}
            }

            if let Some(event) = self.machine.poll() {
                self.on_event(event);
            } else if let Some(report) = self.machine.report() {
                self.protocol.report(self.now, report);
            } else if let Some(((to, tag), answer)) = self.handler.poll() {
                self.respond(to, tag, answer);
            } else if let Some(output) = self.clients.poll(self.now) {
                self.out.push_back(match output {
                    ClientOutput::News(news) => Out::News(news),
                    ClientOutput::Send { to, client, tag, request } => {
                        let line = Line { node: self.id, boot: self.boot, number: client };
                        Out::Send(to, Talk::Ask(line, tag, request))
                    }
                });
            } else if let Some(work) = self.protocol.poll() {
                match work {
                    Work::Output(output) => self.on_event(Event::Output(output)),
                    Work::Job(job) => self.jobs.push_back(job),
                }
            } else {
                self.retransmit();
                if self.out.is_empty() {
                    return None;
                }
            }
        }
        None
    }

    /// Returns the time at which the server needs its next tick.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.has_halted {
            return None;
        }

        let retransmit = (!self.unacknowledged.is_empty()).then_some(self.retransmit_at);
        let own = self.protocol.deadline().into_iter().chain(self.clients.deadline());
        own.chain(retransmit).min()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{
        BootId, ClusterId, Configuration, GroupId, HardState, Incarnation,
        driver::{MemoryLog, NodeState},
    };

    use super::*;

    #[test]
    fn a_server_emits_nothing_after_its_node_has_halted() {
        let disk = HardState::new(ClusterId(0), GroupId(1), NodeId(1), Incarnation(1));
        let boot = MemoryLog::new(disk, Configuration::default()).boot(BootId(1), 1);
        let (options, nodes) = (Options::default(), [NodeId(2)]);
        let mut server = Server::boot(options, boot, Bytes::new(), &nodes, 0, Instant(0)).unwrap();

        server.step(Input::Shutdown).unwrap();
        while let Some(out) = server.poll() {
            if let Out::Node(Output::Persist(write)) = out {
                server.step(Input::Persisted(write.ack)).unwrap();
            }
        }
        assert!(NodeState::of(server.node()).halted.is_some());

        server.write(1, 0);
        assert!(server.poll().is_none());
    }
}
