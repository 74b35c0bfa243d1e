//! The implementation of [`Group`] for a state machine type, on top of the core's `Server`.

use std::{
    any::Any,
    collections::VecDeque,
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::BytesMut;
use raft_core::{
    Bootstrap, BootstrapError, ChangeError, ConfigChange, GroupId, HaltReason, Input, Instant,
    LogIndex, LogPosition, Node, NodeId, OperationTicket, Output, ReadLevel, Rejected, Role,
    client::{
        Answer, Never, Request, Tag,
        protocol::{Book, Frame, FrameOf},
    },
    driver::{
        Batch, Fact, Figure, Halted, MachineTask, Server, SnapshotFile, StoredSnapshot, Todo, Who,
    },
    rsm::{Event, Format, Limits, Machine, MachineHalf, Ran, Reader, Write},
};

use super::{
    Caller, Group, GroupOutput, Restart,
    restart::reset,
    retries::Retries,
    snapshot_policy::SnapshotPolicy,
    work::{Done, MachineWorker, Progress, Task, run_file_task},
};
use crate::{
    Applied, Error, Replicated, Result,
    engine::{
        Level, Observer, Queue, Work,
        loopback::Loopback,
        network::{
            Failure,
            frame::{self, kind},
        },
    },
    handle::{feed::FeedSender, mailbox::CALLS_MAX},
    store::{Snapshots, is_named},
    util::lock,
};

type RequestOf<F> = Request<<F as Machine>::Command, <F as Machine>::Query>;
type AnswerOf<F> = Answer<<F as Machine>::Reply, <F as Machine>::Answer>;
type Subscriber<F> = FeedSender<Applied<<F as Machine>::Command, <F as Machine>::Reply>>;

pub(in crate::engine) struct Replica<F: Format> {
    id: GroupId,
    server: Server<F, Caller>,
    /// `None` once the state machine has been released.
    machine: Option<Arc<Mutex<MachineWorker<F>>>>,
    /// The tasks for the state machine, which are batched while it is busy.
    tasks: Vec<Task<F>>,
    is_machine_busy: bool,
    apply_inline: bool,
    files: Arc<Mutex<Snapshots>>,
    loopback: Loopback<F>,
    /// An empty buffer that is exchanged with the loopback's.
    requests: Vec<(Tag, Box<RequestOf<F>>)>,
    /// The responses for the local handle that are not in the loopback yet.
    answers: Vec<(Tag, Box<AnswerOf<F>>)>,
    /// `None` until the first subscription switches the reporting of commands on.
    subscribers: Option<Vec<Subscriber<F>>>,
    /// The end of the log at the start. The commands up to there are not reported to subscribers.
    log_end_at_start: LogPosition,
    addresses: Arc<Book>,
    bootstrap: Option<OperationTicket>,
    retries: Retries,
    frame_bytes_max: usize,
    snapshots: SnapshotPolicy,
    outputs: VecDeque<GroupOutput>,
    failure: Option<Error>,
}

impl<F: Format + Replicated + Send> Replica<F> {
    pub(in crate::engine) fn new(
        (mut server, machine): (Server<F, Caller>, MachineHalf<F>),
        files: impl Fn(GroupId) -> Snapshots,
        loopback: Loopback<F>,
        frame_bytes_max: u32,
        apply_inline: bool,
    ) -> Self {
        server.emit_messages();
        let apply_inline = apply_inline && !F::IS_ON_DISK;
        let (id, addresses) = (server.node().origin().group, Arc::clone(machine.addresses()));
        Self {
            id,
            log_end_at_start: server.node().last(),
            server,
            machine: Some(Arc::new(Mutex::new(MachineWorker { machine, files: files(id) }))),
            tasks: Vec::new(),
            is_machine_busy: false,
            apply_inline,
            files: Arc::new(Mutex::new(files(id))),
            loopback,
            requests: Vec::new(),
            answers: Vec::new(),
            subscribers: None,
            outputs: [GroupOutput::Addresses(Arc::clone(&addresses))].into(),
            addresses,
            bootstrap: None,
            retries: Retries::default(),
            frame_bytes_max: frame_bytes_max as usize,
            snapshots: SnapshotPolicy::default(),
            failure: None,
        }
    }

    fn take(&mut self, now: Instant, fact: Fact<F, Caller>) {
        if let Err(halted) = self.server.take(now, fact) {
            self.failure.get_or_insert(explain(halted));
        }
    }

    fn decode(mut frame: BytesMut, from: Option<NodeId>) -> Result<FrameOf<F>, Failure> {
        let frame = Frame::cut(&mut frame, usize::MAX).map_err(Failure::garbage)?;
        let frame = frame.filter(|frame| frame.is_said_by(from));
        frame.ok_or_else(|| {
            Failure::garbage("the other side sent a frame that its role may not send")
        })
    }

    fn on_client_frame(&mut self, now: Instant, from: Caller, mut frame: FrameOf<F>) {
        if let Frame::Ask(tag, request) = &frame
            && matches!(**request, Request::Write(_))
            && self.retries.is_redundant(self.server.node(), from, *tag)
        {
            return;
        }
        // Without a lease, for example because leases are off, a quorum confirms the read instead.
        if let Frame::Ask(_, request) = &mut frame
            && let Request::Read(how, _) = &mut **request
            && how.level == ReadLevel::Lease
            && self.server.node().lease().is_err()
        {
            how.level = ReadLevel::Linearizable;
        }
        // The core rejects a minimum that an election may outlast, and the default is such a minimum.
        if let Frame::Ask(_, request) = &mut frame
            && let Request::Write(Write::SetLimits(limits)) = &mut **request
            && limits.ttl_min_ns == Limits::default().ttl_min_ns
        {
            let election_ns = self.server.node().options().election_max_ns;
            limits.ttl_min_ns = limits.ttl_min_ns.max(election_ns.saturating_add(1));
        }
        self.take(now, Fact::Said(Who::Client(from), frame));
    }

    /// Responds to a request that this server's code does not know. Closing the connection instead
    /// would make the client repeat the request, and would interrupt its other calls each time.
    fn reject_unreadable(&mut self, to: Caller, tag: Tag) {
        let node = self.server.node();
        let answer = match node.role() {
            Role::Leader => Answer::Never(Never::Unreadable),
            _ => Answer::NotLeader(node.leader_hint().map(|leader| (leader, node.term()))),
        };
        let response = self.respond(to, Frame::Answer(tag, answer.into()));
        self.outputs.extend(response.map(|(to, bytes)| GroupOutput::Response(to, bytes)));
    }

    fn on_progress(&mut self, now: Instant, progress: Progress<F>) {
        let Progress { events, report, addresses } = progress;
        self.is_machine_busy = false;
        if !Arc::ptr_eq(&addresses, &self.addresses) {
            self.addresses = Arc::clone(&addresses);
            self.outputs.push_back(GroupOutput::Addresses(addresses));
        }
        self.take(now, Fact::Machine(events, report));
    }

    /// Sends a response to the local handle, or returns its encoding for any other caller.
    fn respond(&mut self, to: Caller, frame: FrameOf<F>) -> Option<(Caller, Vec<u8>)> {
        match (to, frame) {
            (Caller::Handle, Frame::Answer(tag, answer)) => {
                self.answers.push((tag, answer));
                None
            }
            // Such a client could not decode the reason, and would retry until its timeout.
            (Caller::Legacy(_), Frame::Answer(tag, answer))
                if matches!(*answer, Answer::Never(Never::OutOfSpace)) =>
            {
                let nothing_fits = Answer::Never(Never::TooLarge { max: 0 });
                self.respond(to, Frame::Answer(tag, nothing_fits.into()))
            }
            (to, frame) => Some((to, frame.encode(self.frame_bytes_max).ok()?)),
        }
    }

    fn on_todo(&mut self, todo: Todo<F, Caller>) -> Option<GroupOutput> {
        Some(match todo {
            Todo::Greet(_) => GroupOutput::Changed,
            Todo::Send(to, frame) => {
                GroupOutput::Chunk(to, frame.encode(self.frame_bytes_max).ok()?)
            }
            Todo::Answer(to, frame) => {
                if let Frame::Answer(tag, _) = &frame {
                    self.retries.on_answer(to, *tag);
                }
                let (to, bytes) = self.respond(to, frame)?;
                GroupOutput::Response(to, bytes)
            }
            Todo::Write(batch) => GroupOutput::Save(batch),
            Todo::Machine(task) => {
                self.tasks.push(Task::Core(task));
                return None;
            }
            Todo::File(task) => {
                let files = Arc::clone(&self.files);
                let job = move || run_file_task(&mut lock(&files), task);
                GroupOutput::Run(Work::new(Queue::Files, Some(self.id), false, job))
            }
            Todo::Say(line) => GroupOutput::Log(Level::Info, line),
            Todo::Tell(event) => return self.on_event(event),
        })
    }

    fn on_event(&mut self, event: Event<F>) -> Option<GroupOutput> {
        match event {
            Event::Output(Output::Send(envelope)) => Some(GroupOutput::Message(envelope)),
            Event::Output(Output::ReadEntries(ask)) => Some(GroupOutput::Read(ask)),
            Event::Output(Output::RoleChanged { .. } | Output::LifecycleChanged { .. }) => {
                Some(GroupOutput::Changed)
            }
            Event::Output(Output::OperationEnded { ticket, result: Ok(_) })
                if self.bootstrap == Some(ticket) =>
            {
                Some(GroupOutput::Bootstrapped)
            }
            Event::Stopped(_) => {
                let advice = "this server applies no more commands; docs/OPERATIONS.md describes \
                              how to fix or skip a command that crashes the state machine";
                Some(GroupOutput::Log(Level::Error, advice.into()))
            }
            Event::Unwritable(_) if is_named(self.id) => {
                let line = "cannot serialize the state machine, so the log keeps growing";
                Some(GroupOutput::Log(Level::Warn, line.into()))
            }
            Event::Ran(ran) => {
                self.publish(*ran);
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

    fn start_machine(&mut self) -> Option<GroupOutput> {
        if self.is_machine_busy || self.tasks.is_empty() {
            return None;
        }
        self.is_machine_busy = true;
        let (machine, tasks) = (self.machine.clone()?, mem::take(&mut self.tasks));
        // Loading a snapshot reads a file of any size, which would delay heartbeats.
        let is_install = |task: &Task<F>| matches!(task, Task::Core(MachineTask::Install(..)));
        let is_quick = self.apply_inline && !tasks.iter().any(is_install);
        let job = move || Done::Machine(lock(&machine).run(tasks));
        let work = Work::new(Queue::Machine(self.id), Some(self.id), is_quick, job);
        Some(GroupOutput::Run(work))
    }

    fn deliver_answers(&mut self) {
        if !self.answers.is_empty() {
            lock(&self.loopback).answers.append(&mut self.answers);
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
        let tag = frame::tag(&frame, kind::ASK)
            .filter(|_| matches!(from, Caller::Remote(_) | Caller::Routed(..)));
        match (Self::decode(frame, None), tag) {
            (Ok(frame), _) => self.on_client_frame(now, from, frame),
            (Err(_), Some(tag)) => self.reject_unreadable(from, tag),
            (Err(failure), None) => return Err(failure),
        }
        Ok(())
    }

    fn on_saved(&mut self, now: Instant, batch: Box<Batch>) {
        self.take(now, Fact::Written(batch));
    }

    fn on_finished(&mut self, now: Instant, result: Box<dyn Any + Send>) {
        let Ok(done) = result.downcast::<Done<F>>() else { return };
        match *done {
            Done::Machine(Ok(progress)) => self.on_progress(now, progress),
            Done::Machine(Err(error)) => _ = self.failure.get_or_insert(error),
            Done::File { fact, response, warning } => {
                self.outputs.extend(warning.map(|line| GroupOutput::Log(Level::Warn, line)));
                if let Some((to, number, reply)) = response
                    && let Some((to, bytes)) =
                        self.respond(to, Frame::Operated(number, reply.into()))
                {
                    self.outputs.push_back(GroupOutput::Response(to, bytes));
                }
                if let Some(fact) = fact {
                    self.take(now, fact);
                }
            }
        }
    }

    fn tick(&mut self, now: Instant) {
        if self.server.deadline().is_some_and(|deadline| deadline <= now) {
            let _halted = self.server.step(now, Input::Tick);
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
            let all = self.subscribers.get_or_insert_default();
            all.retain(FeedSender::has_receiver);
            all.extend(subscribers);
        }
        if self.snapshots.take_due(now, self.server.node()) {
            let _requested_again_later = self.server.step(now, Input::TakeSnapshot);
        }
        for (tag, request) in requests.drain(..) {
            self.on_client_frame(now, Caller::Handle, Frame::Ask(tag, request));
        }
        self.requests = requests;
    }

    fn poll(&mut self, now: Instant) -> Result<Option<GroupOutput>> {
        if let Some(output) = self.outputs.pop_front() {
            return Ok(Some(output));
        } else if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        while let Some(todo) = self.server.poll(now).map_err(explain)? {
            if let Some(output) = self.on_todo(todo) {
                return Ok(Some(output));
            }
        }
        self.deliver_answers();
        Ok(self.start_machine())
    }

    fn deadline(&self) -> Option<Instant> {
        self.server.deadline()
    }

    fn deadline_without_heartbeats(&self) -> Option<Instant> {
        self.server.deadline_without_heartbeats()
    }

    fn is_quiescent(&self) -> bool {
        !self.is_machine_busy && self.tasks.is_empty() && self.server.is_quiescent()
    }

    fn has_local_answers(&self) -> bool {
        !lock(&self.loopback).answers.is_empty()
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

    fn change(&mut self, now: Instant, change: ConfigChange) -> Result<(), ChangeError> {
        self.server.replica_mut().change(now, change).map(drop)
    }

    fn propose_addresses(&mut self, now: Instant, book: Book) {
        let _retried_later = self.server.replica_mut().write(now, &Write::SetAddresses(book));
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
        let worker = Arc::into_inner(self.machine.take()?)?;
        let (loopback, apply_inline) = (Arc::clone(&self.loopback), self.apply_inline);
        let frame_bytes_max = self.frame_bytes_max as u32;
        lock(&loopback).subscribers.extend(self.subscribers.take().unwrap_or_default());
        Some(Box::new(move |storage, recipe| {
            let worker = worker.into_inner().unwrap_or_else(PoisonError::into_inner);
            let mut machine = worker.machine.into_machine();
            recipe.initial.map(|initial| reset(&mut machine, initial)).transpose()?;
            let mut started =
                storage.start_server(recipe.blank, recipe.options, frame_bytes_max, machine)?;
            started.0.replica_mut().record(recipe.is_observed);
            let files = |id| storage.files(id);
            Ok(Box::new(Self::new(started, files, loopback, frame_bytes_max, apply_inline)))
        }))
    }

    fn skip(&mut self, now: Instant, index: LogIndex, digest: u64) -> Result<(), String> {
        self.step(now, Input::SkipEntry { index, digest }).map_err(|why| why.to_string())
    }

    fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.snapshots.is_out_of_space = is_out_of_space;
        self.server.set_out_of_space(is_out_of_space);
    }

    fn retire(&mut self, now: Instant) {
        self.server.retire(now);
    }

    fn has_retired(&self, now: Instant) -> bool {
        self.server.has_retired(now)
    }

    fn end(&mut self, now: Instant) -> Vec<(Caller, Vec<u8>)> {
        let frames: Vec<_> = self.server.end(now).collect();
        let responses =
            frames.into_iter().filter_map(|(to, frame)| self.respond(to, frame)).collect();
        self.deliver_answers();
        responses
    }
}
