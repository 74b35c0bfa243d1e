//! The part of a replica that owns the state machine. It can run on a different thread from the
//! Raft node.

mod apply;
mod capture;
mod install;
mod queries;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    format,
    string::String,
    sync::Arc,
};

use bytes::Bytes;

use super::{
    boundary::Boundary,
    checkpoint::{Owner, stale},
    comparison::{ComparisonPoint, DigestFailure},
    error::Stop,
    event::Event,
    event_queue::EventQueue,
    format::{Format, FormatError},
    image::Provenance,
    job::{Job, ReadyQuery, Report, StoppedAt, Task},
    machine::HostFailure,
    ran::UnreportedCommands,
    rules::Rules,
    state::State,
    watch::{Fired, WatchId, Watches},
};
use crate::{
    Apply, LogIndex, NodeId, Outcome, Output, ReadFailure, ReadTicket, SnapshotId, SnapshotMeta,
    Term, Ticket, UnknownReason,
};

/// The call into the application's state machine that is in progress.
#[derive(Clone, Copy)]
enum Call {
    Apply(LogIndex),
    Answer(ReadTicket, Option<WatchId>),
    Capture(SnapshotId),
    Digest(ComparisonPoint),
}

/// The half of a replica that owns the state machine, its sessions and its watches.
///
/// Pass it each [`Job`] in order. Then collect its events with [`MachineHalf::poll`], and pass
/// [`MachineHalf::report`] to the protocol half.
///
/// If the state machine panics, the caller may catch the panic and keep using this value. After a
/// panic in a command, the state machine is not called again until a snapshot replaces it. A panic
/// or an error in a query produces `Output::ReadFailed`, and a snapshot that panicked is retried.
pub struct MachineHalf<M: Format> {
    state: State<M>,
    machine_id: u64,
    owner: Owner,
    /// The call in progress. If it is still set on entry to a method, that call panicked.
    active_call: Option<Call>,
    /// The batch being applied.
    current_batch: Option<Apply>,
    /// The snapshot whose data is awaited.
    loading: Option<Box<SnapshotMeta>>,
    /// The jobs that arrived while a snapshot's data was awaited.
    queue: VecDeque<Task<M>>,
    /// The index of the newest snapshot that a later one replaced while its data was being loaded.
    superseded: Option<LogIndex>,
    queries_done: u64,
    stopped: Option<Stop>,
    /// The term in which the node is leader and accepts requests, if it does.
    leader_term: Option<Term>,
    watches: Watches,
    /// The applied commands that have not been reported yet. `None` unless reporting is enabled.
    unreported: Option<Box<UnreportedCommands>>,
    events: EventQueue<M>,
    reported: Option<Report>,
    /// Whether anything has happened since the last report.
    has_changed: bool,
    /// A failed snapshot request that has not been reported yet.
    failed_snapshot: Option<SnapshotId>,
    /// Whether a [`HostFailure`] may have been caused by its entry.
    suspects_entries: bool,
}

impl<M: Format> MachineHalf<M> {
    pub(super) fn new(state: State<M>, machine_id: u64, owner: Owner) -> Self {
        Self {
            state,
            machine_id,
            owner,
            active_call: None,
            current_batch: None,
            loading: None,
            queue: VecDeque::new(),
            superseded: None,
            queries_done: 0,
            stopped: None,
            leader_term: None,
            watches: Watches::default(),
            unreported: None,
            events: EventQueue::new(),
            reported: None,
            has_changed: true,
            failed_snapshot: None,
            suspects_entries: false,
        }
    }

    /// Runs a job, or queues it if the state machine is waiting for snapshot data.
    pub fn run(&mut self, job: Job<M>) {
        self.recover_from_panic();
        self.has_changed = true;
        match job.0 {
            Task::Install(meta) if meta.lacks_data() => self.install_without_data(&meta),
            Task::Install(meta) if self.loading.is_some() => self.install_newer(meta),
            task if self.loading.is_some() => self.queue.push_back(task),
            task => self.execute(task),
        }
    }

    /// Like [`MachineHalf::run`], for a state that may be wrong. A snapshot or a query fails.
    #[doc(hidden)]
    pub fn run_unverified(&mut self, job: Job<M>) {
        match job.0 {
            Task::Capture { id, .. } => self.fail_capture(id),
            Task::Answer(ReadyQuery { ticket, .. }) => {
                self.reject_read(ticket, ReadFailure::ApplyHalted);
            }
            _ => return self.run(job),
        }
        self.has_changed = true;
    }

    /// Returns the next event, if any.
    pub fn poll(&mut self) -> Option<Event<M>> {
        self.recover_from_panic();
        self.events.next()
    }

    /// Returns all events at once.
    #[doc(hidden)]
    pub fn take_events(&mut self) -> EventQueue<M> {
        self.recover_from_panic();
        core::mem::replace(&mut self.events, EventQueue::new())
    }

    /// Returns a progress report for the part of the replica that owns the Raft node
    /// (`ProtocolHalf`), or `None` if nothing has changed since the last one.
    pub fn report(&mut self) -> Option<Report> {
        self.recover_from_panic();
        if !self.has_changed {
            return None;
        }
        self.has_changed = false;

        let State { index, version, clock, .. } = &self.state;
        let may_be_poisoned = match self.stopped {
            Some(Stop::Panicked { .. } | Stop::Undecodable { .. }) => true,
            Some(Stop::Host { .. }) => self.suspects_entries,
            _ => false,
        };
        let report = Report {
            applied: *index,
            failed: self
                .stopped
                .as_ref()
                .map(|_| StoppedAt { index: index.next(), may_be_poisoned }),
            version: *version,
            window: self.state.limits.window,
            rules: self.state.rules.as_ref().map(Rules::summary),
            clock: *clock,
            expires_in: self.state.wait_ns(),
            calendar: self.state.calendar.report(),
            feed_end: self.state.feed.head(),
            failed_snapshot: self.failed_snapshot.take(),
            queries_done: self.queries_done,
            restored_at: self.state.restored_at,
        };

        if self.reported == Some(report) {
            return None;
        }
        self.reported = Some(report);
        Some(report)
    }

    /// Runs the jobs that were queued during a snapshot load, or that a panic left in the queue.
    fn run_queued(&mut self) {
        while self.loading.is_none()
            && let Some(task) = self.queue.pop_front()
        {
            self.execute(task);
        }
    }

    /// Returns the state machine for inspection.
    #[must_use]
    pub const fn machine(&self) -> &M {
        &self.state.machine
    }

    /// Returns an upper bound on the bytes that idempotency keys and the feed add to a snapshot.
    #[doc(hidden)]
    #[must_use]
    pub const fn recorded_bytes(&self) -> u64 {
        self.state.keys.bytes().saturating_add(self.state.feed.bytes())
    }

    /// Returns the state machine in order to restore its own capture, which must not change its state.
    #[doc(hidden)]
    pub const fn machine_to_reload(&mut self) -> &mut M {
        &mut self.state.machine
    }

    /// Returns the state machine, and drops its sessions and watches.
    #[must_use]
    pub fn into_machine(self) -> M {
        self.state.machine
    }

    /// Returns the address book that the last applied [`Write::SetAddresses`](super::Write) has
    /// set. It is empty in a new group, and in a group that was just restored from a backup.
    ///
    /// The `Arc` is replaced whenever the book may have changed, so `Arc::ptr_eq` detects changes.
    #[must_use]
    pub const fn addresses(&self) -> &Arc<BTreeMap<NodeId, String>> {
        &self.state.addresses
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.state.index
    }

    /// Returns the group's application version as of the last applied entry.
    #[doc(hidden)]
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.state.version
    }

    /// Returns the reason why the state machine has stopped, if it has. Installing a later snapshot
    /// restarts it.
    #[must_use]
    pub const fn stopped(&self) -> Option<&Stop> {
        self.stopped.as_ref()
    }

    /// Treats a [`HostFailure`] of an entry like a panic. The node then stays eligible to lead, so
    /// that the entry can be skipped even if it has failed on every replica.
    #[doc(hidden)]
    pub const fn suspect_entries(&mut self) {
        self.suspects_entries = true;
    }

    /// Makes the encoding and decoding of applied commands' replies pass through `boundary`.
    #[doc(hidden)]
    pub const fn set_boundary(&mut self, boundary: Boundary) {
        self.state.encoder.boundary = boundary;
    }

    /// Recovers from a panic that the caller has caught, and passes its message to the query or
    /// digest that has caused it, if any.
    #[doc(hidden)]
    pub fn on_panic(&mut self, message: &str) {
        if let Some(call) = self.active_call.take() {
            self.fail_call(call, &format!("it panicked: {message}"));
        }
    }

    /// Returns how the latest snapshot was loaded, if there has been one.
    #[doc(hidden)]
    #[must_use]
    pub const fn provenance(&self) -> Option<&Provenance> {
        self.state.provenance.as_ref()
    }

    /// Sets the description of the state's type that later snapshots include. Earlier releases cannot
    /// read a snapshot that has one.
    #[doc(hidden)]
    pub fn describe_state(&mut self, description: Option<Bytes>) {
        self.state.description = description;
    }

    /// Returns the failure of the state machine's database. Discard all events after a failure.
    #[doc(hidden)]
    pub fn database_failure(&mut self) -> Option<HostFailure> {
        self.state.machine.on_disk_database()?.failure()
    }

    /// Returns whether the database still has the state of an earlier incarnation.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        self.state.is_stale
    }

    /// Returns the description of its types that the group has recorded for its application version.
    #[doc(hidden)]
    #[must_use]
    pub fn recorded_types(&self) -> Option<&Bytes> {
        self.state.rules.as_ref().map(|rules| &rules.types).filter(|types| !types.is_empty())
    }

    /// Commits the database, if there is one. If that fails, stops the state machine and returns
    /// `false`.
    fn commit(&mut self, meta: &SnapshotMeta) -> bool {
        if let Err(failure) = self.state.commit(self.owner, meta) {
            self.stop_after_failure(failure);
            return false;
        }
        true
    }

    #[cold]
    fn stop_after_failure(&mut self, failure: HostFailure) {
        self.stop(Stop::Host { index: self.state.index.next(), failure });
    }

    fn execute(&mut self, task: Task<M>) {
        if self.stopped.is_some() {
            match task {
                // The group has moved on without this replica. The snapshot replaces the state at
                // which it stopped, so it can resume.
                Task::Install(meta) if meta.size_bytes > 0 => self.request_snapshot(meta),
                task => self.fail_task(task),
            }
            return;
        }

        match task {
            task @ Task::Apply(_) if M::IS_ON_DISK && self.state.is_stale => {
                self.stop_after_failure(stale());
                self.fail_task(task);
            }
            Task::Answer(ReadyQuery { ticket, .. }) if M::IS_ON_DISK && self.state.is_stale => {
                self.reject_read(ticket, ReadFailure::ApplyHalted);
            }
            Task::Apply(apply) => self.apply(apply),
            Task::Install(meta) => self.request_snapshot(meta),
            Task::Export(index) => self.export(index),
            Task::Recapture(meta) => self.recapture(*meta),
            Task::Digest(request) => self.digest(&request),
            Task::Capture { id, meta } if M::IS_ON_DISK => self.checkpoint(id, meta),
            Task::Capture { id, meta } => self.capture(id, *meta),
            Task::Answer(ready) => self.answer(ready),
            Task::SetLeaderTerm(term) => self.set_leader_term(term),
            Task::Unwatch(watch) => _ = self.cancel_watch(watch),
        }
    }

    fn set_leader_term(&mut self, term: Option<Term>) {
        if self.leader_term == term {
            return;
        }

        self.leader_term = term;
        for watch in self.watches.clear() {
            self.events.push_back(Event::Fired { watch, fired: Fired::LeaderChanged });
        }
        self.emit_commands();
    }

    fn recover_from_panic(&mut self) {
        if let Some(call) = self.active_call.take() {
            self.fail_call(call, "it panicked");
        }
    }

    /// Cleans up after `call` panicked. `description` is for the caller of a query or a digest.
    #[cold]
    fn fail_call(&mut self, call: Call, description: &str) {
        self.has_changed = true;
        match call {
            Call::Apply(index) => {
                // Treat the entry as not applied, even if only the encoding of its reply panicked.
                self.state.index = LogIndex(index.0.saturating_sub(1));
                self.stop(Stop::Panicked { index });
            }
            Call::Answer(ticket, watch) => {
                self.fail_query(ticket, watch, HostFailure(description.into()));
            }
            Call::Capture(id) => {
                self.fail_capture(id);
                self.events.push_back(Event::Unwritable(FormatError::Unsupported));
            }
            Call::Digest(point) => {
                let failure = DigestFailure::Failed(HostFailure(description.into()));
                self.emit_digest(point, Err(failure));
            }
        }
        self.run_queued();
    }

    #[cold]
    fn stop(&mut self, stop: Stop) {
        self.has_changed = true;
        self.stopped = Some(stop.clone());
        self.events.push_back(Event::Stopped(stop));

        if let Some(apply) = self.current_batch.take() {
            self.fail_task(Task::Apply(apply));
        }
    }

    /// Abandons `task`, reporting a failure or an unknown outcome to any caller that waits for it.
    /// A task that needs no working state machine is still carried out.
    fn fail_task(&mut self, task: Task<M>) {
        match task {
            Task::Apply(Apply { entries, first_ticket: Some(first), .. }) => {
                let applied =
                    entries.first().map_or(0, |first| self.state.index.next().since(first));
                let count = entries.len().saturating_sub(applied);
                let first = Ticket(first.0.saturating_add(applied));

                let outcome = Outcome::Unknown(UnknownReason::Halted);
                self.events.push_back(Event::Output(Output::Outcome { first, count, outcome }));
            }
            Task::SetLeaderTerm(term) => self.set_leader_term(term),
            Task::Unwatch(watch) => _ = self.cancel_watch(watch),
            Task::Answer(ReadyQuery { ticket, .. }) => {
                self.reject_read(ticket, ReadFailure::Halted)
            }
            Task::Capture { id, .. } => self.fail_capture(id),
            Task::Recapture(_) => self.fail_capture(SnapshotId::EXPORT),
            // The latest commit is intact, and a skip may need the peer that waits for the export.
            Task::Export(index) => self.export(index),
            Task::Digest(request) => {
                let is_stopped = self.stopped.is_some();
                let why = if is_stopped { DigestFailure::Stopped } else { DigestFailure::Missed };
                self.emit_digest(request.point, Err(why));
            }
            Task::Apply(_) | Task::Install(_) => {}
        }
    }
}
