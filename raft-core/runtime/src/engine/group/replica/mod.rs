//! The implementation of [`Group`] for a state machine type, on top of the core's `Server`.

mod machine;
mod requests;
mod snapshots;
mod space;
mod subscribers;
mod waiting;

use std::{
    any::Any,
    collections::VecDeque,
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::{Bytes, BytesMut};
use raft_core::{
    Bootstrap, BootstrapError, ChangeError, ConfigChange, GroupId, HaltReason, Input, Instant,
    LogIndex, LogPosition, Node, NodeId, OperationTicket, Output, ReadLevel, Rejected,
    client::{
        Never, Request, Tag,
        protocol::{Book, Frame, FrameOf},
    },
    driver::{Batch, SnapshotFile, StoredSnapshot},
    rsm::{Adoption, ComparisonId, Event, Format, MachineHalf, Reader, Write},
    server::{Fact, Figure, Halted, Server, Todo, Who},
};
use slab::Slab;

use self::{space::HeldWrite, subscribers::Subscribers, waiting::Waiting};
use super::{
    Caller, Group, GroupOutput, Requester, Restart,
    comparison::{Comparer, Context},
    conflict::{self, Conflict},
    joint::LostVoters,
    machine_queue::MachineQueue,
    purges::Purges,
    retries::Retries,
    rules::Rules,
    snapshot_builder::{SnapshotBuilder, Stage},
    snapshot_policy::SnapshotPolicy,
    state_checks::{FinalState, FinalStateJob},
    work::{Done, MachineWorker, Task, run_file_task},
};
use crate::{
    Error, Replicated, Result,
    boundary::{self, contain},
    engine::{
        Decision, Observer, Queue, Work,
        loopback::Loopback,
        network::{
            Failure,
            comparison::{Code, ComparisonMessage},
            frame::{self, kind},
            typed::{AnswerOf, RequestOf},
        },
        settings::Checks,
    },
    request::command::CommandReply,
    schema::{Interface, Schema},
    store::Snapshots,
    util::{earliest, lock},
};

pub(in crate::engine) struct Replica<F: Format> {
    id: GroupId,
    server: Server<F, Requester>,
    /// `None` once the state machine has been released.
    machine: Option<Arc<Mutex<MachineWorker<F>>>>,
    tasks: MachineQueue<F>,
    files: Arc<Mutex<Snapshots>>,
    loopback: Loopback<F>,
    /// An empty buffer that is exchanged with the loopback's.
    requests: Vec<(Tag, RequestOf<F>)>,
    /// The responses for the local handle that are not in the loopback yet.
    answers: Vec<(Tag, AnswerOf<F>)>,
    /// `None` until the first subscription switches the reporting of commands on.
    subscribers: Option<Subscribers<F>>,
    /// The end of the log at the start. The commands up to there are not reported to subscribers.
    log_end_at_start: LogPosition,
    addresses: Arc<Book>,
    bootstrap: Option<OperationTicket>,
    retries: Retries,
    lost_voters: LostVoters,
    schema: Arc<Schema>,
    rules: Rules,
    interface: Arc<Interface>,
    /// A reusable buffer, through which the local handle's responses pass.
    scratch: Vec<u8>,
    frame_bytes_max: usize,
    /// The most commands that this replica takes from a remote batch, which bounds the size of its replies.
    batch_commands_max: usize,
    is_out_of_space: bool,
    /// The slots in `held_writes` of the writes that wait for a trial.
    purges: Purges<usize>,
    held_writes: Slab<HeldWrite<F::Command>>,
    waiting: Waiting<F>,
    /// The latest calendar time that a listener has learned of.
    reported_calendar_ms: u64,
    snapshots: SnapshotPolicy,
    builder: SnapshotBuilder,
    checks: Checks,
    comparer: Comparer,
    outputs: VecDeque<GroupOutput>,
    failure: Option<Error>,
}

impl<F: Format + Replicated + Send> Replica<F> {
    pub(in crate::engine) fn new(
        mut server: Server<F, Requester>,
        mut machine: MachineHalf<F>,
        files: &dyn Fn(GroupId) -> Snapshots,
        loopback: Loopback<F>,
        frame_bytes_max: u32,
    ) -> Self {
        server.emit_messages();
        server.replica_mut().set_boundary(boundary::FOR_CORE);
        machine.set_boundary(boundary::FOR_CORE);
        machine.suspect_entries();

        let id = server.node().origin().group;
        let addresses = Arc::clone(machine.addresses());
        let schema = Schema::shared::<F>();
        let interface = Interface::of::<F>();

        let outputs = VecDeque::from([GroupOutput::Addresses(Arc::clone(&addresses))]);

        Self {
            id,
            rules: Rules::new(server.replica_mut(), schema.to_record(frame_bytes_max as usize)),
            lost_voters: LostVoters::default(),
            log_end_at_start: server.node().last(),
            server,
            machine: Some(Arc::new(Mutex::new(MachineWorker::new(
                machine,
                files(id),
                Arc::clone(&schema),
            )))),
            tasks: MachineQueue::new(),
            files: Arc::new(Mutex::new(files(id))),
            loopback,
            requests: Vec::new(),
            answers: Vec::new(),
            subscribers: None,
            outputs,
            addresses,
            bootstrap: None,
            retries: Retries::default(),
            schema,
            interface,
            scratch: Vec::new(),
            frame_bytes_max: frame_bytes_max as usize,
            batch_commands_max: requests::FIRST_BATCH_COMMANDS,
            is_out_of_space: false,
            purges: Purges::new(),
            held_writes: Slab::new(),
            waiting: Waiting::new(),
            reported_calendar_ms: 0,
            snapshots: SnapshotPolicy::default(),
            builder: SnapshotBuilder::new(),
            checks: Checks::default(),
            comparer: Comparer::default(),
            failure: None,
        }
    }

    /// Passes the captured state before the first command, with which a serde state can be encoded
    /// without a pause.
    pub(in crate::engine) fn set_initial_state(&mut self, initial: Option<Bytes>) {
        self.builder.initial = initial.filter(|_| self.schema.has_serde_state());
    }

    /// Records that the stored log starts the group with CBOR. The replica's peers must learn that before
    /// they elect a leader, and so before that entry is applied.
    pub(in crate::engine) const fn on_cbor_in_log(&mut self) {
        self.rules.on_cbor_in_log();
    }

    /// Gives up the state machine and the local handle's queues, unless work is still in flight.
    pub(in crate::engine) fn take_machine(&mut self) -> Option<(F, Loopback<F>)> {
        let worker = Arc::into_inner(self.machine.take()?)?;
        let worker = worker.into_inner().unwrap_or_else(PoisonError::into_inner);

        let mut queues = lock(&self.loopback);
        queues.is_served = false;
        if let Some(subscribers) = self.subscribers.take() {
            queues.subscribers.extend(subscribers.into_vec());
        }
        Some((worker.machine.into_machine(), Arc::clone(&self.loopback)))
    }

    fn take(&mut self, now: Instant, fact: Fact<F, Requester>) {
        if let Err(halted) = self.server.take(now, fact) {
            self.failure.get_or_insert(explain(halted));
        }
    }

    /// Reports a decision that is not logged.
    fn decide(&mut self, decision: Decision) {
        if self.checks.has_listener {
            self.outputs.push_back(GroupOutput::decided(decision));
        }
    }

    /// Returns the next decision of those that polling the server has caused.
    #[cold]
    fn poll_decision(&mut self) -> Option<GroupOutput> {
        let unix_ms = self.server.replica_mut().calendar_appended_ms();
        if mem::replace(&mut self.reported_calendar_ms, unix_ms) != unix_ms {
            self.decide(Decision::CalendarAdvanced { unix_ms });
        }
        self.outputs.pop_front()
    }

    fn with_comparer(&mut self, now: Instant, call: impl FnOnce(&mut Comparer, &mut Context<'_>)) {
        let protocol = self.server.replica_mut();
        call(&mut self.comparer, &mut Context { now, protocol, outputs: &mut self.outputs });
    }

    /// Decodes a frame that has no value of the state machine.
    fn decode(mut frame: BytesMut, from: Option<NodeId>) -> Result<FrameOf<F>, Failure> {
        let not_allowed =
            || Failure::garbage("the other side sent a frame that its role may not send");
        if matches!(frame.first(), Some(&(kind::ASK | kind::ANSWER))) {
            return Err(not_allowed());
        }

        let result = contain(|| Frame::cut(&mut frame, usize::MAX)).map_err(|_| not_allowed())?;
        let decoded = result.map_err(Failure::garbage)?;
        decoded.filter(|decoded| decoded.is_said_by(from)).ok_or_else(not_allowed)
    }

    fn on_todo(&mut self, now: Instant, todo: Todo<F, Requester>) -> Option<GroupOutput> {
        Some(match todo {
            Todo::Greet(_) => GroupOutput::Changed,
            Todo::Send(to, frame) => {
                GroupOutput::Chunk(to, frame.encode(self.frame_bytes_max).ok()?)
            }
            Todo::Answer(to, frame) => {
                let (to, bytes) = self.respond(to, frame)?;
                GroupOutput::Response(to, bytes)
            }
            Todo::Write(batch) => GroupOutput::Save(batch),
            Todo::Machine(task) => {
                self.queue_machine_task(task);
                return None;
            }
            Todo::File(task) => {
                let files = Arc::clone(&self.files);
                let job = move || run_file_task(&mut lock(&files), task);
                GroupOutput::Run(Work::new(Queue::Files, Some(self.id), false, job))
            }
            Todo::Say(remark) => GroupOutput::decided(Decision::Server { remark }),
            Todo::Tell(Event::Digest(digest)) => {
                let code = Code { version: self.version(), layout: self.schema.layout() };
                self.with_comparer(now, |comparer, context| {
                    comparer.on_entry_applied(*digest, code, context)
                });
                return self.outputs.pop_front();
            }
            Todo::Tell(event) => return self.on_event(event),
        })
    }

    fn on_event(&mut self, event: Event<F>) -> Option<GroupOutput> {
        match event {
            Event::Output(Output::Send(envelope)) => Some(GroupOutput::Message(envelope)),
            Event::Output(Output::ReadEntries(request)) => Some(GroupOutput::Read(request)),
            Event::Output(Output::RoleChanged { .. } | Output::LifecycleChanged { .. }) => {
                Some(GroupOutput::Changed)
            }
            Event::Output(Output::OperationEnded { ticket, result: Ok(_) })
                if self.bootstrap == Some(ticket) =>
            {
                Some(GroupOutput::Bootstrapped)
            }
            Event::Stopped(stop) => Some(GroupOutput::decided(Decision::MachineStopped { stop })),
            Event::Unwritable(reason) => {
                Some(GroupOutput::decided(Decision::StateUnwritable { reason }))
            }
            Event::NeverReadable(index) => {
                Some(GroupOutput::decided(Decision::CommandUnreadable { index }))
            }
            Event::Ran(ran) => {
                let subscribers = self.subscribers.get_or_insert_with(Subscribers::new);
                if self.comparer.alarm().distrusts_own_state(self.server.node()) {
                    subscribers.end(&Error::Rejected(Never::Diverged));
                }
                // After a panic, only the subscribers miss the command.
                let _ = contain(|| subscribers.publish(*ran));
                None
            }
            _ => None,
        }
    }
}

fn explain(halted: Halted) -> Error {
    Error::Halted(match halted {
        Halted::Node(HaltReason::SkipDecided { .. }) => {
            "the cluster has skipped the command that crashed the state machine; start the server \
             again"
                .into()
        }
        Halted::Node(HaltReason::CommittedConflict { index }) => conflict::describe(index),
        halted => halted.to_string(),
    })
}

impl<F: Format + Replicated + Send> Group for Replica<F> {
    fn node(&self) -> &Node {
        self.server.node()
    }

    fn incarnation(&self) -> raft_core::Incarnation {
        self.server.journal().log().hard_state().incarnation
    }

    fn version(&self) -> u32 {
        F::VERSION
    }

    fn cluster_version(&mut self) -> u32 {
        self.server.replica_mut().version()
    }

    fn stated_schema(&self) -> Bytes {
        self.schema.state_to_peers(self.rules.encoding(), self.frame_bytes_max)
    }

    fn peer_conflict(&self, stated: &[u8]) -> Option<String> {
        self.schema.peer_conflict(self.rules.encoding(), stated)
    }

    fn offer_rules(&mut self, terms: Option<Adoption>) {
        self.rules.offer(terms);
    }

    fn has_rules(&self) -> bool {
        self.rules.is_adopted()
    }

    fn needs_calendar(&mut self) -> bool {
        self.server.replica_mut().needs_calendar()
    }

    fn set_calendar(&mut self, now: Instant, unix_ms: Option<u64>) {
        self.server.replica_mut().set_calendar(now, unix_ms);
    }

    fn figures(&self) -> Vec<Figure> {
        self.server.figures().into()
    }

    fn step(&mut self, now: Instant, input: Input) -> Result<(), Rejected> {
        self.server.step(now, input).map(drop)
    }

    fn on_connection_lost(&mut self, now: Instant, peer: NodeId) {
        self.server.connection_lost(now, peer);
    }

    fn on_peer_frame(
        &mut self,
        now: Instant,
        from: NodeId,
        frame: BytesMut,
    ) -> Result<(), Failure> {
        self.take(now, Fact::Said(Who::Node(from), Self::decode(frame, Some(from))?));
        Ok(())
    }

    fn on_request(&mut self, now: Instant, from: Caller, frame: BytesMut) -> Result<(), Failure> {
        if let Some(tag) = frame::tag(&frame, kind::ASK) {
            self.on_ask(now, from, tag, frame::split(&frame).1);
            return Ok(());
        }
        let from = Requester { caller: from, encoding: None };
        self.take(now, Fact::Said(Who::Client(from), Self::decode(frame, None)?));
        Ok(())
    }

    fn on_saved(&mut self, now: Instant, batch: Box<Batch>) {
        self.take(now, Fact::Written(batch));
    }

    fn on_finished(&mut self, now: Instant, result: Box<dyn Any + Send>) {
        let result = match result.downcast::<Stage<F>>() {
            Ok(stage) => return self.advance_snapshot(now, *stage),
            Err(other) => other,
        };
        let Ok(done) = result.downcast::<Done<F>>() else { return };
        match *done {
            Done::Machine(Ok(progress)) => self.on_progress(now, progress),
            Done::Machine(Err(error)) => {
                self.failure.get_or_insert(error);
            }
            Done::Digest(done) => {
                self.with_comparer(now, |comparer, context| comparer.on_digested(done, context))
            }
            Done::Tried(verdicts) => self.on_tried(now, &verdicts),
            Done::File { fact, response, warning } => {
                self.outputs.extend(warning.map(GroupOutput::decided));
                if let Some((to, number, reply)) = response {
                    self.queue_response(to, Frame::Operated(number, reply.into()));
                }
                if let Some(fact) = fact {
                    self.take(now, fact);
                }
            }
        }
    }

    fn tick(&mut self, now: Instant) {
        if self.server.deadline().is_some_and(|deadline| deadline <= now) {
            // Only a node that has halted rejects a tick.
            let _ = self.server.step(now, Input::Tick);
        }
    }

    fn discard_local_requests(&mut self) {
        lock(&self.loopback).requests.clear();
    }

    fn begin_turn(&mut self, now: Instant) {
        let mut queues = lock(&self.loopback);
        queues.is_served = true;
        let mut requests = mem::take(&mut self.requests);
        mem::swap(&mut requests, &mut queues.requests);
        let subscribers = mem::take(&mut queues.subscribers);
        drop(queues);

        if !subscribers.is_empty() {
            if self.subscribers.is_none() {
                self.tasks.push(Task::ReportCommands(self.log_end_at_start));
            }
            self.subscribers.get_or_insert_with(Subscribers::new).add(subscribers);
        }

        self.tasks.expire_excuse(now);
        self.follow_snapshot_policy(now);

        self.rules.advance(now, self.server.replica_mut());
        if !self.waiting.is_empty() {
            self.release_waiting(now);
        }
        for (tag, request) in requests.drain(..) {
            let is_local =
                matches!(request, Request::Read(read, _) if read.level == ReadLevel::Local);
            let encoding = (!is_local).then(|| F::ENCODING.new_syntax(u32::MAX));
            let from = Requester { caller: Caller::Handle, encoding };
            self.ask(now, from, tag, request);
        }
        self.requests = requests;

        self.advance_trials(now);
        self.notify_waiting_callers(now);
        self.with_comparer(now, Comparer::advance);
        if self.comparer.take_record_due() {
            self.tasks.push(Task::RecordState);
        }
    }

    fn poll(&mut self, now: Instant) -> Result<Option<GroupOutput>> {
        if let Some(output) = self.outputs.pop_front() {
            return Ok(Some(output));
        } else if let Some(failure) = self.failure.take() {
            return Err(failure);
        }

        while let Some(((to, tag), answer)) = self.server.poll_answer() {
            if let Some(frame) = self.answer(to, tag, answer) {
                return Ok(Some(GroupOutput::Response(to.caller, frame)));
            }
        }
        while let Some(todo) = self.server.poll(now).map_err(explain)? {
            if let Some(output) = self.on_todo(now, todo) {
                return Ok(Some(output));
            }
        }
        self.deliver_answers();
        if self.checks.has_listener
            && let Some(output) = self.poll_decision()
        {
            return Ok(Some(output));
        }
        Ok(self.start_machine(now))
    }

    fn deadline(&self) -> Option<Instant> {
        earliest([
            self.server.deadline(),
            self.notice_at(),
            self.tasks.deadline(),
            self.trials_at(),
            self.waiting.deadline(),
        ])
    }

    fn deadline_without_heartbeats(&self) -> Option<Instant> {
        earliest([
            self.server.deadline_without_heartbeats(),
            self.tasks.deadline(),
            self.trials_at(),
            self.waiting.deadline(),
        ])
    }

    fn clock_deadline(&self) -> Option<Instant> {
        self.server.clock_deadline()
    }

    fn is_quiescent(&self) -> bool {
        self.tasks.is_idle()
            && self.purges.is_idle()
            && self.waiting.is_empty()
            && self.server.is_quiescent()
            && !self.comparer.is_leading()
    }

    fn is_in_upkeep(&self) -> bool {
        self.tasks.is_excused()
    }

    fn has_reads(&self) -> bool {
        self.retries.has_reads()
    }

    fn has_local_answers(&self) -> bool {
        lock(&self.loopback).has_responses()
    }

    fn record_steps(&mut self) {
        self.server.replica_mut().record(true);
    }

    fn report_to(&mut self, now: Instant, observer: &mut dyn Observer) {
        let steps = self.server.replica_mut().take_recorded();
        observer.observe(now, self.server.node(), self.server.journal().log(), steps);
    }

    fn bootstrap(&mut self, now: Instant, bootstrap: Bootstrap) -> Result<(), BootstrapError> {
        self.bootstrap = Some(self.server.replica_mut().bootstrap(now, bootstrap)?);
        Ok(())
    }

    fn propose_version(&mut self, now: Instant, version: u32) -> bool {
        self.server.replica_mut().write(now, &Write::RaiseVersion(version)).is_ok()
    }

    fn propose_command(&mut self, now: Instant, command: Bytes) -> bool {
        let Ok(command) = F::read_command(&mut Reader::new(&command)) else { return false };
        self.server.replica_mut().write(now, &Write::Run(command)).is_ok()
    }

    fn change(&mut self, now: Instant, change: ConfigChange) -> Result<(), ChangeError> {
        self.server.replica_mut().change(now, change).map(drop)
    }

    fn on_member_lost(&mut self, now: Instant, member: NodeId) {
        if let Some(change) = self.lost_voters.add(self.server.node(), member) {
            // The member's next report repeats a change that has failed.
            let _ = self.change(now, change);
        }
    }

    fn propose_addresses(&mut self, now: Instant, book: Book) {
        let _ = self.server.replica_mut().write(now, &Write::SetAddresses(book));
    }

    fn propose_empty(&mut self, now: Instant) -> bool {
        self.server.propose_empty(now)
    }

    fn newest_snapshot(&self) -> Option<&StoredSnapshot> {
        self.server.journal().snapshot()
    }

    fn replace_corrupt_snapshot(&mut self, now: Instant, file: SnapshotFile) {
        self.server.replace_corrupt_snapshot(now, file);
    }

    fn send_snapshot(&mut self, now: Instant, to: NodeId) {
        self.server.send_snapshot(now, to);
    }

    fn is_receiving_snapshot(&self) -> bool {
        self.server.is_receiving_snapshot()
    }

    fn release(&mut self) -> Option<Restart> {
        let (machine, loopback) = self.take_machine()?;
        let frame_bytes_max = self.frame_bytes_max as u32;
        let checks = self.checks;
        let initial = self.builder.initial.take();

        Some(Box::new(move |storage, recipe| {
            let (server, machine) = recipe.start(storage, machine, frame_bytes_max)?;
            let files = |id| storage.files(id);
            let mut replica = Self::new(server, machine, &files, loopback, frame_bytes_max);
            replica.set_checks(checks);
            replica.set_initial_state(initial);
            Ok(Box::new(replica))
        }))
    }

    fn skip(&mut self, now: Instant, index: LogIndex, digest: u64) -> Result<(), String> {
        self.step(now, Input::SkipEntry { index, digest }).map_err(|reason| {
            format!(
                "the leader does not skip entry {index} ({reason}); check in the status that all members \
                 have failed at this index and digest"
            )
        })
    }

    fn comparer(&self) -> &Comparer {
        &self.comparer
    }

    fn set_checks(&mut self, checks: Checks) {
        self.checks = checks;
        self.comparer.set_interval(checks.compare_interval);
        if !checks.compares_automatically || size_of::<F>() == 0 {
            return;
        }

        self.comparer.compare_automatically();
        if self.log_end_at_start.index > LogIndex::ZERO {
            self.comparer.on_state_loaded();
        }
    }

    fn restore_conflict(&mut self, conflict: Option<Conflict>) {
        if let Some(error) = conflict.and_then(|conflict| conflict.error_for(self.server.node())) {
            self.failure = Some(error);
        }
    }

    fn restore_findings(&mut self, stored: &Bytes) {
        self.comparer.restore(self.server.node(), stored);
        if self.comparer.alarm().has_difference(self.server.node()) {
            self.outputs.push_back(GroupOutput::Changed);
        }
    }

    fn compare(&mut self, awaited: Option<ComparisonId>) -> CommandReply {
        self.comparer.on_command(self.server.node(), awaited)
    }

    fn on_comparison(&mut self, now: Instant, from: NodeId, message: ComparisonMessage) {
        self.with_comparer(now, |comparer, context| comparer.on_message(from, message, context));
    }

    fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.is_out_of_space = is_out_of_space;
        self.snapshots.is_out_of_space = is_out_of_space;
        self.server.set_out_of_space(is_out_of_space);
    }

    fn share_retention_with(&mut self, others: u32) {
        self.server.replica_mut().share_retention_with(others);
    }

    fn limit_cache(&mut self, bytes_max: u64) {
        self.server.limit_cache(bytes_max);
    }

    fn retire(&mut self, now: Instant) {
        self.server.retire(now);
    }

    fn has_retired(&self, now: Instant) -> bool {
        self.server.has_retired(now)
    }

    fn expect_state(&mut self, final_state: &[u8]) {
        if let Some(machine) = self.comparable_machine() {
            lock(machine).expect(FinalState::decode::<F>(final_state));
        }
    }

    fn final_state(&self) -> Option<FinalStateJob> {
        // A restart may repair a state that is known to be wrong.
        if self.comparer.alarm().distrusts_own_state(self.server.node()) {
            return None;
        }
        let machine = Arc::clone(self.comparable_machine()?);
        Some(Box::new(move || Some(lock(&machine).final_state()?.encode())))
    }

    fn end(&mut self, now: Instant) -> Vec<(Caller, Vec<u8>)> {
        self.end_trials(now);
        let frames: Vec<_> = self.server.end(now).collect();
        let responses =
            frames.into_iter().filter_map(|(to, frame)| self.respond(to, frame)).collect();
        self.deliver_answers();
        responses
    }
}
