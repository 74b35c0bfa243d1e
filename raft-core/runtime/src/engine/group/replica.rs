//! The implementation of [`Group`] for a state machine type, on top of the core's `Server`.

use std::{
    any::Any,
    collections::VecDeque,
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::{Bytes, BytesMut};
use raft_core::{
    Bootstrap, BootstrapError, ChangeError, ConfigAction, ConfigChange, GroupId, HaltReason, Input,
    Instant, LogIndex, LogPosition, Node, NodeId, OperationTicket, Output, ReadLevel, Rejected,
    Role, Stall,
    client::{
        Answer, Never, Request, Tag,
        protocol::{Book, Frame, FrameOf},
    },
    driver::{
        Batch, Fact, Figure, Halted, MachineTask, Server, SnapshotFile, StoredSnapshot, Todo, Who,
    },
    rsm::{
        ComparisonId, Encoding, Event, Format, Limits, Machine, MachineHalf, Ran, Reader, Response,
        Stop, Write,
    },
};

use super::{
    Caller, Group, GroupOutput, Requester, Restart,
    comparison::{Comparer, Context},
    joint::LostVoters,
    machine_queue::MachineQueue,
    retries::Retries,
    snapshot_policy::SnapshotPolicy,
    state_checks::{FinalState, FinalStateJob},
    work::{Done, MachineWorker, Progress, Task, run_file_task},
};
use crate::{
    Applied, Error, Replicated, Result,
    boundary::{self, contain},
    engine::{
        Level, Observer, Queue, Work,
        loopback::Loopback,
        network::{
            Failure,
            comparison::{Code, ComparisonMessage},
            frame::{self, Control, kind},
            typed::{self, AnswerOf, Delivery, RequestOf, Stamp},
        },
        settings::Checks,
    },
    request::{command::CommandReply, feed::FeedSender, mailbox::CALLS_MAX},
    schema::{Interface, Schema, implicit_owner_warning, type_warnings},
    store::Snapshots,
    util::{earliest, lock},
};

type Subscriber<F> = FeedSender<Applied<<F as Machine>::Command, <F as Machine>::Reply>>;

/// The capacity that the buffer for local responses keeps after a large one.
const SCRATCH_BYTES_MAX: usize = 1 << 10;

pub(in crate::engine) struct Replica<F: Format> {
    id: GroupId,
    server: Server<F, Requester>,
    /// `None` once the state machine has been released.
    machine: Option<Arc<Mutex<MachineWorker<F>>>>,
    tasks: MachineQueue<F>,
    apply_inline: bool,
    files: Arc<Mutex<Snapshots>>,
    loopback: Loopback<F>,
    /// An empty buffer that is exchanged with the loopback's.
    requests: Vec<(Tag, RequestOf<F>)>,
    /// The responses for the local handle that are not in the loopback yet.
    answers: Vec<(Tag, AnswerOf<F>)>,
    /// `None` until the first subscription switches the reporting of commands on.
    subscribers: Option<Vec<Subscriber<F>>>,
    /// The end of the log at the start. The commands up to there are not reported to subscribers.
    log_end_at_start: LogPosition,
    addresses: Arc<Book>,
    bootstrap: Option<OperationTicket>,
    retries: Retries,
    lost_voters: LostVoters,
    schema: Arc<Schema>,
    /// The group's application version, as of the state machine's latest report.
    group_version: u32,
    allows_descriptions: bool,
    allows_close_own: bool,
    has_implicit_owner: bool,
    interface: Arc<Interface>,
    /// A reusable buffer, through which the local handle's responses pass.
    scratch: Vec<u8>,
    frame_bytes_max: usize,
    snapshots: SnapshotPolicy,
    checks: Checks,
    comparer: Comparer,
    outputs: VecDeque<GroupOutput>,
    failure: Option<Error>,
}

impl<F: Format + Replicated + Send> Replica<F> {
    pub(in crate::engine) fn new(
        mut server: Server<F, Requester>,
        mut machine: MachineHalf<F>,
        files: impl Fn(GroupId) -> Snapshots,
        loopback: Loopback<F>,
        frame_bytes_max: u32,
        apply_inline: bool,
    ) -> Self {
        server.emit_messages();
        server.replica_mut().set_boundary(boundary::FOR_CORE);
        machine.set_boundary(boundary::FOR_CORE);
        machine.suspect_entries();

        let apply_inline = apply_inline && !F::IS_ON_DISK;
        let id = server.node().origin().group;
        let addresses = Arc::clone(machine.addresses());
        let schema = Schema::shared::<F>();
        let interface = Interface::of::<F>();

        let mut outputs = VecDeque::from([GroupOutput::Addresses(Arc::clone(&addresses))]);
        outputs.extend(type_warnings::<F>().iter().cloned().map(GroupOutput::TypeWarning));

        Self {
            id,
            group_version: server.replica_mut().version(),
            allows_descriptions: machine
                .provenance()
                .is_some_and(|loaded| loaded.description.is_some()),
            allows_close_own: false,
            has_implicit_owner: false,
            lost_voters: LostVoters::default(),
            log_end_at_start: server.node().last(),
            server,
            machine: Some(Arc::new(Mutex::new(MachineWorker::new(
                machine,
                files(id),
                Arc::clone(&schema),
            )))),
            tasks: MachineQueue::new(),
            apply_inline,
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
            snapshots: SnapshotPolicy::default(),
            checks: Checks::default(),
            comparer: Comparer::default(),
            failure: None,
        }
    }

    /// Gives up the state machine and the local handle's queues, unless work is still in flight.
    pub(in crate::engine) fn take_machine(&mut self) -> Option<(F, Loopback<F>)> {
        let worker = Arc::into_inner(self.machine.take()?)?;
        let worker = worker.into_inner().unwrap_or_else(PoisonError::into_inner);

        let mut queues = lock(&self.loopback);
        queues.is_served = false;
        queues.subscribers.extend(self.subscribers.take().unwrap_or_default());
        Some((worker.machine.into_machine(), Arc::clone(&self.loopback)))
    }

    fn take(&mut self, now: Instant, fact: Fact<F, Requester>) {
        if let Err(halted) = self.server.take(now, fact) {
            self.failure.get_or_insert(explain(halted));
        }
    }

    fn with_comparer(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Comparer, &mut Context<'_, F>),
    ) {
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

    /// Handles the body of an encoded request.
    fn on_ask(
        &mut self,
        now: Instant,
        caller: Caller,
        tag: Tag,
        body: &[u8],
    ) -> Result<(), Failure> {
        let (content, stamp) = Stamp::split(body);
        if stamp.is_some_and(|stamp| stamp.interface != self.interface.id) {
            let response = Control::Interface(tag, self.interface.encode(self.frame_bytes_max));
            self.outputs.push_back(GroupOutput::Response(caller, response.encode()));
            return Ok(());
        }

        let from = Requester { caller, encoding: stamp.map(|stamp| stamp.encoding) };
        match typed::decode_request::<F>(content, from.encoding.unwrap_or(Encoding::Postcard)) {
            Ok(request) => self.ask(now, from, tag, request),
            Err(never) if matches!(caller, Caller::Legacy(_)) => {
                return Err(Failure::garbage(never));
            }
            Err(never) => self.reject_unreadable(from, tag, typed::blame(never, content, stamp)),
        }
        Ok(())
    }

    #[inline]
    fn ask(&mut self, now: Instant, from: Requester, tag: Tag, mut request: RequestOf<F>) {
        let node = self.server.node();
        let is_redundant = self.retries.on_request(now, node, from.caller, tag, &request);
        if is_redundant {
            return;
        }
        if self.must_redirect(&request) {
            self.queue_response(from, Frame::Answer(tag, not_leader(node).into()));
            return;
        }

        // Without a lease, for example because leases are off, a quorum confirms the read instead.
        if let Request::Read(read, _) = &mut request
            && read.level == ReadLevel::Lease
            && node.lease().is_err()
        {
            read.level = ReadLevel::Linearizable;
        }

        // The core rejects a minimum that an election may outlast, and the default is such a minimum.
        if let Request::Write(Write::SetLimits(limits)) = &mut request
            && limits.ttl_min_ns == Limits::default().ttl_min_ns
        {
            let election_ns = node.options().election_max_ns;
            limits.ttl_min_ns = limits.ttl_min_ns.max(election_ns.saturating_add(1));
        }

        if let Request::Write(Write::CloseOwn { session, .. }) = request
            && !self.allows_close_own
        {
            request = Request::Write(Write::Close { session });
        }

        if let Request::Change(change) = &mut request
            && change.action == ConfigAction::LeaveJoint
        {
            change.force |= self.lost_voters.permit_leaving(node);
        }

        self.server.ask(now, from, tag, request);
    }

    /// Returns whether `request` expects the agreed state, which this follower is known not to have.
    fn must_redirect(&self, request: &RequestOf<F>) -> bool {
        let node = self.server.node();
        matches!(request, Request::Read(read, _) if read.level != ReadLevel::Local)
            && node.role() != Role::Leader
            && self.comparer.alarm().is_diverged(node, node.id())
    }

    fn notice_at(&self) -> Option<Instant> {
        if self.tasks.is_busy() { self.retries.notice_at() } else { None }
    }

    /// Keeps the callers of slow queries from having other servers evaluate them too.
    fn notify_waiting_callers(&mut self, now: Instant) {
        if self.notice_at().is_none_or(|at| now < at) {
            return;
        }

        let callers = self.retries.take_waiting_callers(now);
        if matches!(self.server.node().stall(), Some(Stall::Disk | Stall::Machine)) {
            return;
        }
        for caller in callers {
            if caller == Caller::Handle {
                lock(&self.loopback).has_busy_notice = true;
            } else {
                self.outputs.push_back(GroupOutput::Response(caller, Control::Busy.encode()));
            }
        }
    }

    /// Responds to a request that this server's code does not know. Closing the connection instead
    /// would make the client repeat the request, and would interrupt its other calls each time.
    fn reject_unreadable(&mut self, to: Requester, tag: Tag, never: Never) {
        let node = self.server.node();
        let answer = match node.role() {
            Role::Leader => Answer::Never(never),
            _ => not_leader(node),
        };
        self.queue_response(to, Frame::Answer(tag, answer.into()));
    }

    fn queue_response(&mut self, to: Requester, frame: FrameOf<F>) {
        if let Some((caller, bytes)) = self.respond(to, frame) {
            self.outputs.push_back(GroupOutput::Response(caller, bytes));
        }
    }

    fn on_progress(&mut self, now: Instant, progress: Progress<F>) {
        let Progress {
            events,
            report,
            addresses,
            warnings,
            has_released_data,
            compared_state,
            recorded_state,
        } = progress;
        self.tasks.on_finished();
        if let Some((id, state)) = compared_state {
            self.comparer.keep_state(id, state);
        }

        self.outputs.extend(warnings.into_iter().map(|line| GroupOutput::Log(Level::Warn, line)));
        if let Some(state) = recorded_state {
            self.outputs.push_back(GroupOutput::State(state.encode()));
        }
        if has_released_data && self.has_implicit_owner {
            self.has_implicit_owner = false;
            self.outputs.push_back(GroupOutput::TypeWarning(implicit_owner_warning::<F>()));
        }
        if !Arc::ptr_eq(&addresses, &self.addresses) {
            self.addresses = Arc::clone(&addresses);
            self.outputs.push_back(GroupOutput::Addresses(addresses));
        }

        if let Err(halted) = self.server.take_progress(now, events, report) {
            self.failure.get_or_insert(explain(halted));
        }

        let before = mem::replace(&mut self.group_version, self.server.replica_mut().version());
        if F::ENCODING.at(before) != F::ENCODING.at(self.group_version) {
            // The types may change freely only when no postcard is left.
            self.snapshots.cover(self.server.node().last().index);
            self.outputs.push_back(GroupOutput::Changed);
        }
    }

    /// Sends a response to the local handle, or returns its encoding for any other caller.
    fn respond(&mut self, to: Requester, frame: FrameOf<F>) -> Option<(Caller, Vec<u8>)> {
        let encoded = match frame {
            Frame::Answer(tag, answer) => self.answer(to, tag, *answer),
            frame => frame.encode(self.frame_bytes_max).ok(),
        };
        Some((to.caller, encoded?))
    }

    #[inline]
    fn answer(&mut self, to: Requester, tag: Tag, mut answer: AnswerOf<F>) -> Option<Vec<u8>> {
        let Requester { caller, encoding } = to;
        let frame_bytes_max = self.frame_bytes_max;
        if matches!(answer, Answer::Written(Response::Reply(_))) {
            self.comparer.on_command_applied();
        }
        let tag = self.retries.on_answer(caller, tag, &answer);
        let delivery =
            Delivery { encoding: encoding.unwrap_or(Encoding::Postcard), frame_bytes_max };

        if caller == Caller::Handle {
            // Otherwise a call would succeed or fail depending on which server leads.
            if encoding.is_some() {
                delivery.pass_answer::<F>(tag, &mut answer, &mut self.scratch);
                self.scratch.clear();
                self.scratch.shrink_to(SCRATCH_BYTES_MAX);
            }
            self.answers.push((tag, answer));
            return None;
        }

        // An older client could not decode these reasons, and would retry until its timeout.
        let answer = match answer {
            Answer::Never(Never::OutOfSpace) if matches!(caller, Caller::Legacy(_)) => {
                Answer::Never(Never::TooLarge { max: 0 })
            }
            Answer::Never(Never::MachineFailed(_)) if encoding.is_none() => {
                Answer::Never(Never::Unwritable)
            }
            answer => answer,
        };
        delivery.encode_answer::<F>(tag, answer)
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
            Todo::Say(line) => GroupOutput::Log(Level::Info, line),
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

    fn queue_machine_task(&mut self, task: MachineTask<F>) {
        let comparison = match &task {
            MachineTask::Run(job) => job.comparison(),
            MachineTask::Install(..) => {
                self.comparer.on_state_loaded();
                None
            }
        };

        self.tasks.push(Task::Core(task));
        if let Some(id) = comparison.filter(|id| self.comparer.needs_state(*id)) {
            self.tasks.push(Task::EncodeState(id));
        }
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
            Event::Stopped(stop @ (Stop::Undecodable { .. } | Stop::NewerVersion { .. })) => {
                let line = format!("this server applies no more commands: {stop}");
                Some(GroupOutput::Log(Level::Error, line))
            }
            Event::Stopped(stop) => {
                let line = format!(
                    "this server applies no more commands: {stop}. docs/operate/repair.md describes how \
                     to fix or skip a command that crashes the state machine"
                );
                Some(GroupOutput::Log(Level::Error, line))
            }
            Event::Unwritable(reason) => {
                let line = format!("no snapshot was taken, so the log keeps growing: {reason}");
                Some(GroupOutput::Log(Level::Error, line))
            }
            Event::NeverReadable(index) => {
                let line =
                    format!("the command in entry {index} cannot be decoded, and has no effect");
                Some(GroupOutput::Log(Level::Warn, line))
            }
            Event::Ran(ran) => {
                // After a panic, only the subscribers miss the command.
                let _ = contain(|| self.publish(*ran));
                None
            }
            _ => None,
        }
    }

    /// Passes an applied command to every subscriber.
    fn publish(&mut self, ran: Ran<F>) {
        let Ran { term, index, session, command, reply, .. } = ran;

        // Replies need not implement `Clone`, so each subscriber decodes its own copy.
        let mut encoded = Vec::new();
        let Ok(()) = F::write_reply(&reply, &mut encoded) else { return };
        let encoded = encoded.into();

        self.subscribers.get_or_insert_default().retain(|subscriber| {
            let Ok(reply) = F::read_reply(&mut Reader::new(&encoded)) else {
                return true;
            };
            let command = command.clone();
            if subscriber.send(Applied { term, index, session, command, reply }) >= CALLS_MAX {
                subscriber.end(Error::Lagged);
                return false;
            }
            subscriber.has_receiver()
        });
    }

    fn start_machine(&mut self, now: Instant) -> Option<GroupOutput> {
        let node = self.server.node();
        let may_collect = node.role() == Role::Follower
            && !self.apply_inline
            && !self.retries.has_reads()
            && self.tasks.can_wait(node.commit());
        let tasks = self.tasks.start(now, may_collect)?;
        let machine = self.machine.clone()?;

        // Loading a snapshot reads a file of any size, which would delay heartbeats.
        let is_install = |task: &Task<F>| matches!(task, Task::Core(MachineTask::Install(..)));
        let is_quick = self.apply_inline && !tasks.iter().any(is_install);
        // So would the digest of a large state.
        let is_record = |task: &Task<F>| matches!(task, Task::RecordState);
        let is_quick = is_quick && !self.comparer.is_digest_due() && !tasks.iter().any(is_record);

        let describes = self.allows_descriptions;
        let job = move || Done::Machine(lock(&machine).run(tasks, describes));
        let work = Work::new(Queue::Machine(self.id), Some(self.id), is_quick, job);
        Some(GroupOutput::Run(work))
    }

    /// Returns the state machine if its state can be compared across a restart. A witness has none,
    /// and neither has a former witness until its data has arrived.
    fn comparable_machine(&self) -> Option<&Arc<Mutex<MachineWorker<F>>>> {
        let node = self.server.node();
        let is_witness = node.configuration_in_force_ref().is_witness(node.id());
        let snapshot = self.server.journal().snapshot();
        let lacks_data = snapshot.is_some_and(|stored| stored.meta.lacks_data());

        if is_witness || lacks_data || !self.schema.has_serde_state() {
            return None;
        }
        self.machine.as_ref()
    }

    fn deliver_answers(&mut self) {
        if !self.answers.is_empty() {
            lock(&self.loopback).answers.append(&mut self.answers);
        }
    }
}

fn not_leader<R, A>(node: &Node) -> Answer<R, A> {
    Answer::NotLeader(node.leader_hint().map(|leader| (leader, node.term())))
}

fn explain(halted: Halted) -> Error {
    Error::Halted(match halted {
        Halted::Node(HaltReason::SkipDecided { .. }) => {
            "the cluster has skipped the command that crashed the state machine; start the server \
             again"
                .into()
        }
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
        self.schema.state_at(self.group_version, self.frame_bytes_max)
    }

    fn peer_conflict(&self, stated: &[u8]) -> Option<String> {
        self.schema.peer_conflict(self.group_version, stated)
    }

    fn allow_descriptions(&mut self) {
        self.allows_descriptions = true;
    }

    fn allow_close_own(&mut self) {
        self.allows_close_own = true;
    }

    fn on_implicit_owner(&mut self) {
        self.has_implicit_owner = true;
    }

    fn figures(&self) -> Vec<Figure> {
        self.server.figures().into()
    }

    fn step(&mut self, now: Instant, input: Input) -> Result<(), Rejected> {
        self.server.step(now, input).map(drop)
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
            return self.on_ask(now, from, tag, frame::split(&frame).1);
        }
        let from = Requester { caller: from, encoding: None };
        self.take(now, Fact::Said(Who::Client(from), Self::decode(frame, None)?));
        Ok(())
    }

    fn on_saved(&mut self, now: Instant, batch: Box<Batch>) {
        self.take(now, Fact::Written(batch));
    }

    fn on_finished(&mut self, now: Instant, result: Box<dyn Any + Send>) {
        let Ok(done) = result.downcast::<Done<F>>() else { return };
        match *done {
            Done::Machine(Ok(progress)) => self.on_progress(now, progress),
            Done::Machine(Err(error)) => {
                self.failure.get_or_insert(error);
            }
            Done::Digest(done) => {
                self.with_comparer(now, |comparer, context| comparer.on_digested(done, context))
            }
            Done::Verified(done) => {
                self.with_comparer(now, |comparer, context| comparer.on_verified(*done, context));
            }
            Done::File { fact, response, warning } => {
                if let Some(line) = warning {
                    self.outputs.push_back(GroupOutput::Log(Level::Warn, line));
                }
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
            let current = self.subscribers.get_or_insert_default();
            current.retain(FeedSender::has_receiver);
            current.extend(subscribers);
        }

        if self.snapshots.take_due(now, self.server.node()) {
            // The policy repeats a request that has failed.
            let _ = self.server.step(now, Input::TakeSnapshot);
        }

        for (tag, request) in requests.drain(..) {
            let is_local =
                matches!(request, Request::Read(read, _) if read.level == ReadLevel::Local);
            let encoding = (!is_local).then(|| F::ENCODING.at(u32::MAX));
            let from = Requester { caller: Caller::Handle, encoding };
            self.ask(now, from, tag, request);
        }
        self.requests = requests;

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
        Ok(self.start_machine(now))
    }

    fn deadline(&self) -> Option<Instant> {
        earliest([self.server.deadline(), self.notice_at(), self.tasks.deadline()])
    }

    fn deadline_without_heartbeats(&self) -> Option<Instant> {
        earliest([self.server.deadline_without_heartbeats(), self.tasks.deadline()])
    }

    fn is_quiescent(&self) -> bool {
        self.tasks.is_idle() && self.server.is_quiescent() && !self.comparer.is_leading()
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
        let happened = self.server.replica_mut().take_recorded();
        observer.observe(now, self.server.node(), self.server.journal().log(), happened);
    }

    fn bootstrap(&mut self, now: Instant, bootstrap: Bootstrap) -> Result<(), BootstrapError> {
        self.bootstrap = Some(self.server.replica_mut().bootstrap(now, bootstrap)?);
        Ok(())
    }

    fn propose_version(&mut self, now: Instant) -> bool {
        self.server.replica_mut().write(now, &Write::RaiseVersion(F::VERSION)).is_ok()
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

    fn release(&mut self) -> Option<Restart> {
        let (machine, loopback) = self.take_machine()?;
        let apply_inline = self.apply_inline;
        let frame_bytes_max = self.frame_bytes_max as u32;
        let checks = self.checks;

        Some(Box::new(move |storage, recipe| {
            let (server, machine) = recipe.start(storage, machine, frame_bytes_max)?;
            let files = |id| storage.files(id);
            let mut replica =
                Self::new(server, machine, files, loopback, frame_bytes_max, apply_inline);
            replica.set_checks(checks);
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

        // Equal states of any other kind may have different bytes.
        let has_comparable_state = self.schema.has_serde_state() && size_of::<F>() > 0;
        if checks.compares_automatically && has_comparable_state {
            // Only CBOR lets a release change a part of the state that its shape does not show.
            let shows_upgrades =
                F::ENCODING == Encoding::Postcard || self.schema.state.is_complete();
            self.comparer.compare_automatically(shows_upgrades);
        }
        if has_comparable_state && self.log_end_at_start.index > LogIndex::ZERO {
            self.comparer.on_state_loaded();
        }
    }

    fn compare(&mut self, awaited: Option<ComparisonId>) -> CommandReply {
        self.comparer.on_command(self.server.node(), awaited)
    }

    fn on_comparison(&mut self, now: Instant, from: NodeId, message: ComparisonMessage) {
        self.with_comparer(now, |comparer, context| comparer.on_message(from, message, context));
    }

    fn set_out_of_space(&mut self, is_out_of_space: bool) {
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
            lock(machine).expected = FinalState::decode(final_state);
        }
    }

    fn final_state(&self) -> Option<FinalStateJob> {
        let machine = Arc::clone(self.comparable_machine()?);
        Some(Box::new(move || Some(lock(&machine).final_state()?.encode())))
    }

    fn end(&mut self, now: Instant) -> Vec<(Caller, Vec<u8>)> {
        let frames: Vec<_> = self.server.end(now).collect();
        let responses =
            frames.into_iter().filter_map(|(to, frame)| self.respond(to, frame)).collect();
        self.deliver_answers();
        responses
    }
}
