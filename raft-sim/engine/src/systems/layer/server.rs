//! One node of the system `layer`: both halves of a replica, a request handler and local clients.
//!
//! The simulator decides when the state machine half advances, as if that half ran on its own,
//! arbitrarily slow thread. This module also models connections: clients learn of a server's
//! restart, and every second watch event is retransmitted until acknowledged. The other events may
//! be lost, because real hosts may drop events too.

use core::{fmt, panic::AssertUnwindSafe};
use std::{
    collections::{BTreeMap, VecDeque},
    panic::catch_unwind,
};

use bytes::Bytes;
use raft_core::{
    Accepted, Boot, EntryKind, Input, Instant, LogIndex, Node, NodeId, Options, Output, Rejected,
    SnapshotMeta,
    client::{Answer, RequestHandler, Tag},
    rsm::{Event, Job, MachineHalf, Plain, ProtocolHalf, Replica, Stop, Work},
};

use super::{
    App, CORRUPT_IMAGE, Found, Line, News, Out, Reply, Rule, Talk,
    clients::{ClientOutput, Clients, Timeouts},
};
use crate::{digest::Digest, units::Ns};

type Machine = Plain<App>;

/// The first payload byte of an entry that sets the session limits.
const SET_LIMITS: u8 = 7;

/// The client and the tag of a pending request.
type Caller = (Line, Tag);

/// The condition under which a queued job of the state machine may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RunWhen {
    /// The job may run as soon as it is first in the queue.
    Now,
    /// The simulator has completed the apply up to this index.
    Applied(LogIndex),
    /// The simulator takes the snapshot with this id.
    Taken(u64),
    /// The simulator installs the snapshot at this index.
    Installed(LogIndex),
}

/// The state machine layer of one node during one boot.
pub(crate) struct Server {
    id: NodeId,
    boot: u64,
    protocol: ProtocolHalf<Machine>,
    machine: MachineHalf<Machine>,
    jobs: VecDeque<(RunWhen, Job<Machine>)>,
    /// The index up to which the simulator allows the state machine to apply entries.
    applied: LogIndex,
    handler: RequestHandler<Machine, Caller>,
    clients: Clients,
    /// The number of workload requests received so far.
    submitted: u64,
    images: BTreeMap<u64, Bytes>,
    /// The metadata of the snapshot whose data the state machine is waiting for.
    awaited_snapshot: Option<Box<SnapshotMeta>>,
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
    /// The lowest log index written since the last call of `take_log_from`, or 0 if none was.
    log_from: LogIndex,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("node", self.protocol.node())
            .field("machine", self.machine.machine())
            .field("applied", &self.machine.applied())
            .field("stopped", &self.machine.stopped())
            .field("jobs", &self.jobs.len())
            .finish_non_exhaustive()
    }
}

impl Server {
    /// Starts a replica from its disk. Its clients know all `nodes`, members or not, and that a write
    /// to a disk takes at least `write_ns`.
    ///
    /// # Errors
    /// Returns the error message of `Replica::boot` if the replica cannot start.
    pub(crate) fn boot(
        options: Options,
        boot: Boot,
        image: Bytes,
        nodes: &[NodeId],
        write_ns: Ns,
        now: Instant,
    ) -> Result<Self, String> {
        let id = boot.hard_state.node;
        let number = boot.boot_id.0;
        let seed = boot.seed;
        let election_ns = options.election_max_ns;
        let handler = RequestHandler::new(&options);

        let image = (!image.is_empty()).then_some(image);
        let replica = Replica::boot(options, boot, Plain(App::default()), image, now);
        let (protocol, machine) = replica.map_err(|error| error.to_string())?.split();

        Ok(Self {
            id,
            boot: number,
            applied: machine.applied(),
            protocol,
            machine,
            jobs: VecDeque::new(),
            handler,
            clients: Clients::new(nodes, Timeouts::new(election_ns, write_ns), seed),
            submitted: 0,
            images: BTreeMap::new(),
            awaited_snapshot: None,
            unacknowledged: BTreeMap::new(),
            events_sent: 0,
            retransmit_at: now,
            retransmit_ns: election_ns,
            server_boots: BTreeMap::new(),
            out: VecDeque::new(),
            has_halted: false,
            now,
            log_from: LogIndex::ZERO,
        })
    }

    pub(crate) const fn node(&self) -> &Node {
        self.protocol.node()
    }

    /// Passes an input to the Raft node.
    pub(crate) fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.now = now;
        self.with_protocol(|protocol, _| protocol.step(now, input))
    }

    /// Returns the lowest log index written since the previous call, or 0 if none was.
    pub(crate) fn take_log_from(&mut self) -> LogIndex {
        let settled = self.protocol.take_settled();
        self.note_log(settled.log_from);
        core::mem::take(&mut self.log_from)
    }

    fn note_log(&mut self, from: LogIndex) {
        if from > LogIndex::ZERO && (self.log_from == LogIndex::ZERO || from < self.log_from) {
            self.log_from = from;
        }
    }

    /// Runs `work` on the protocol half, and records the index from which `work` extended the log.
    fn with_protocol<T>(
        &mut self,
        work: impl FnOnce(&mut ProtocolHalf<Machine>, &mut RequestHandler<Machine, Caller>) -> T,
    ) -> T {
        let settled = self.protocol.take_settled();
        self.note_log(settled.log_from);

        let last = self.node().last().index;
        let result = work(&mut self.protocol, &mut self.handler);
        if self.node().last().index > last {
            self.note_log(last.next());
        }
        result
    }

    /// Submits a workload operation. Returns the number under which its outcome will be reported.
    pub(crate) fn submit(&mut self, now: Instant, payload: Bytes) -> u64 {
        self.now = now;
        self.submitted += 1;
        self.clients.submit(now, self.submitted, payload);
        self.submitted
    }

    /// Lets the state machine apply the entries up to `upto`.
    pub(crate) fn applied(&mut self, now: Instant, upto: LogIndex) {
        self.now = now;
        self.applied = self.applied.max(upto);
        self.run_due_jobs();
    }

    /// Runs queued jobs in order until one has to wait.
    fn run_due_jobs(&mut self) {
        let applied = self.applied;
        let due = |condition: &RunWhen| match condition {
            RunWhen::Now => true,
            RunWhen::Applied(upto) => *upto <= applied,
            RunWhen::Taken(_) | RunWhen::Installed(_) => false,
        };
        while self.jobs.front().is_some_and(|(condition, _)| due(condition)) {
            self.run_next_job();
        }
    }

    /// Runs queued jobs up to and including the job with the condition `last`.
    fn run_jobs_until(&mut self, last: RunWhen) {
        while let Some(condition) = self.run_next_job() {
            if condition == last {
                return;
            }
        }
    }

    fn run_next_job(&mut self) -> Option<RunWhen> {
        let (condition, job) = self.jobs.pop_front()?;
        // After a panic, `MachineHalf` itself must stop calling the state machine.
        let ran = catch_unwind(AssertUnwindSafe(|| self.machine.run(job))).is_ok();

        // Drop the effects of a partly applied entry, because a restart undoes them.
        let done = self.machine.applied();
        let effects = self.machine.machine().0.take_effects();
        let effects = effects.into_iter().filter(|effect| effect.index() <= done);
        self.out.extend(effects.map(|effect| Out::News(News::Did(effect))));

        if ran && matches!(condition, RunWhen::Applied(_)) {
            self.report_state();
        }
        Some(condition)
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

    /// Injects a panic at the entry `index`, and runs the jobs before the next snapshot install.
    pub(crate) fn fail(&mut self, now: Instant, index: LogIndex) {
        self.now = now;
        self.machine.machine().0.fail_at(index);
        while self
            .jobs
            .front()
            .is_some_and(|(condition, _)| !matches!(condition, RunWhen::Installed(_)))
        {
            self.run_next_job();
        }
    }

    /// Takes the snapshot `id` and returns its data, which is empty if none was produced.
    pub(crate) fn image(&mut self, id: u64) -> Bytes {
        self.run_jobs_until(RunWhen::Taken(id));
        self.drain_machine();
        self.images.remove(&id).unwrap_or_default()
    }

    /// Installs the snapshot at `index` in the state machine.
    pub(crate) fn install(&mut self, index: LogIndex, image: Bytes) {
        // A repeated install has run its job already.
        let job = RunWhen::Installed(index);
        if self.jobs.iter().any(|(condition, _)| *condition == job) {
            self.run_jobs_until(job);
        }
        self.drain_machine();
        if image == CORRUPT_IMAGE {
            return self.install_corrupt(image);
        }
        self.applied = self.applied.max(index);

        let awaited = self.awaited_snapshot.take();
        let Some(meta) = awaited.filter(|meta| meta.index() == index) else { return };
        if let Err(error) = self.machine.install(&meta, image) {
            let how = format!("a snapshot cannot be installed: {error}");
            self.report_violation(Rule::Snapshots, how);
        } else {
            self.report_state();
        }
    }

    /// Checks that the state machine rejects `image`. It then keeps waiting for its snapshot.
    fn install_corrupt(&mut self, image: Bytes) {
        let Some(meta) = &self.awaited_snapshot else { return };
        if self.machine.install(meta, image).is_ok() {
            self.report_violation(Rule::Snapshots, "a corrupt snapshot is accepted".to_owned());
        }
    }

    fn report_violation(&mut self, rule: Rule, how: String) {
        self.out.push_back(Out::News(News::Broken { rule, how }));
    }

    /// Handles a message from a client or server on the node `from`.
    pub(crate) fn receive(&mut self, now: Instant, from: NodeId, talk: Talk) {
        self.now = now;
        match talk {
            Talk::Ask(line, tag, request) => {
                let submit = |protocol: &mut _, handler: &mut RequestHandler<Machine, Caller>| {
                    handler.ask_half(now, protocol, (line, tag), request);
                };
                self.with_protocol(submit);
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
            Some(Event::Output(output)) => {
                // The request handler reports these results to clients.
                let is_for_client = matches!(
                    output,
                    Output::Outcome { .. }
                        | Output::ReadFailed { .. }
                        | Output::ReadReady { .. }
                        | Output::Admitted { .. }
                );
                if !is_for_client {
                    self.out.push_back(Out::Node(output));
                }
            }
            Some(Event::Save(save)) => {
                let id = save.id.number();
                self.images.insert(id, save.finish().0);
            }
            Some(Event::Load(meta)) => self.awaited_snapshot = Some(meta),
            Some(Event::Stopped(Stop::Panicked { .. })) => {}
            Some(Event::Stopped(stop)) => {
                self.report_violation(Rule::Works, format!("the machine stops: {stop}"));
            }
            Some(Event::Unwritable(error)) => {
                self.report_violation(Rule::Snapshots, format!("no image: {error}"));
            }
            _ => {}
        }
    }

    /// Returns the next output, or `None` if the server is idle or has halted.
    pub(crate) fn poll(&mut self) -> Option<Out> {
        while !self.has_halted {
            match self.out.pop_front() {
                Some(Out::Send(to, talk)) if to == self.id => {
                    self.receive(self.now, to, talk);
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
                let now = self.now;
                self.with_protocol(|protocol, _| protocol.report(now, report));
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
                    Work::Job(job) => self.enqueue(job),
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

    fn enqueue(&mut self, job: Job<Machine>) {
        let mut output = job.output();
        let condition = match &mut output {
            Some(Output::Apply(apply)) => {
                // The request handler replies to the proposers, so the world needs no ticket.
                apply.first_ticket = None;
                for entry in apply.entries.iter() {
                    let is_executed = !apply.skipped && entry.entry.kind == EntryKind::COMMAND;
                    if is_executed && entry.entry.payload.first() == Some(&SET_LIMITS) {
                        let news = News::LimitsSet(entry.position.index);
                        self.out.push_back(Out::News(news));
                    }
                }
                RunWhen::Applied(apply.last())
            }
            Some(Output::TakeSnapshot { id, .. }) => RunWhen::Taken(id.number()),
            Some(Output::InstallSnapshot(meta)) => RunWhen::Installed(meta.index()),
            _ => RunWhen::Now,
        };

        self.jobs.push_back((condition, job));
        if let Some(output) = output {
            self.out.push_back(Out::Node(output));
        }
        self.run_due_jobs();
    }

    /// Returns the time at which the server needs its next tick.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let retransmit = (!self.unacknowledged.is_empty()).then_some(self.retransmit_at);
        let own = self.protocol.deadline().into_iter().chain(self.clients.deadline());
        own.chain(retransmit).min()
    }
}
