//! The part of a replica that owns the state machine. It can run on a different thread from the
//! Raft node.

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
    checkpoint::{DatabaseEvent, Owner, export, stale},
    comparison::{ComparisonPoint, DigestFailure, DigestRequest, PendingDigest, StateDigest},
    error::{ImageError, Stop},
    event::{Event, Save},
    event_queue::EventQueue,
    format::{Format, FormatError},
    image::{Image, Incoming, Provenance},
    job::{Job, ReadyQuery, Report, StoppedAt, Task, WatchRequest},
    machine::HostFailure,
    ran::UnreportedCommands,
    response::Response,
    state::State,
    watch::{Fired, NotArmed, Scope, WatchId, Watches},
};
use crate::{
    Apply, EntryRef, LogIndex, LogPosition, NodeId, Outcome, Output, ReadFailure, ReadLevel,
    ReadTicket, SnapshotId, SnapshotMeta, Term, Ticket, UnknownReason,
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
            clock: *clock,
            expires_in: self.state.wait_ns(),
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

    /// Replaces the state machine with the snapshot that [`Event::Load`] requested, and then runs
    /// the jobs that were waiting for it. If a newer snapshot has been requested since, the call
    /// does nothing.
    ///
    /// # Errors
    /// Returns an [`ImageError`] if `image` is not the valid data of that snapshot. The state
    /// machine then keeps waiting for the correct data.
    pub fn install(&mut self, meta: &SnapshotMeta, image: Bytes) -> Result<(), ImageError> {
        self.load(meta, Incoming::whole(image))
    }

    /// Installs a snapshot like [`MachineHalf::install`], but reads its `meta.size_bytes` bytes from
    /// `pieces`, which may be cut anywhere. If reading fails, end the iterator early.
    ///
    /// # Errors
    /// Returns an [`ImageError`] like `install`, which is `Damaged` for any corrupt or missing byte.
    /// No command, query or snapshot then runs until the correct data is installed, and
    /// [`MachineHalf::machine`] may return a partly loaded state.
    pub fn install_from_pieces(
        &mut self,
        meta: &SnapshotMeta,
        pieces: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), ImageError> {
        self.load(meta, Incoming::new(pieces, meta.size_bytes))
    }

    fn load(
        &mut self,
        meta: &SnapshotMeta,
        image: Incoming<impl Iterator<Item = Bytes>>,
    ) -> Result<(), ImageError> {
        if self.loading.as_deref() != Some(meta) {
            let is_superseded = self.superseded.is_some_and(|index| meta.index() <= index);
            return if is_superseded { Ok(()) } else { Err(ImageError::NotAskedFor) };
        }

        self.state.load(image, self.machine_id, meta)?;
        self.has_changed = true;
        self.loading = None;
        self.stopped = None;

        self.commit(meta);
        self.run_queued();
        Ok(())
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

    /// Captures all replicated state as snapshot data. Replicas at the same index produce identical
    /// bytes, provided that the state machine serializes deterministically.
    ///
    /// # Errors
    /// Returns a [`FormatError`] if the state cannot be serialized, or if a
    /// failed install has left it incomplete.
    pub fn image(&self) -> Result<Image<M>, FormatError> {
        Image::of(&self.state, self.machine_id)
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

    /// Returns whether [`Machine::session_ended`](super::Machine::session_ended) may have changed the
    /// state since this replica has started.
    #[must_use]
    pub const fn has_released_data(&self) -> bool {
        self.state.has_released_data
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

    /// Takes a snapshot of a state machine in memory.
    fn capture(&mut self, id: SnapshotId, meta: SnapshotMeta) {
        self.active_call = Some(Call::Capture(id));
        let image = Image::of(&self.state, self.machine_id);
        self.active_call = None;

        let event = match image {
            Ok(image) => Event::Save(Box::new(Save { id, meta, image })),
            Err(error) => {
                self.fail_capture(id);
                Event::Unwritable(error)
            }
        };
        self.events.push_back(event);
    }

    /// Exports a state machine in memory in place of the snapshot `meta`, whose file is corrupt.
    fn recapture(&mut self, meta: SnapshotMeta) {
        if self.state.index == meta.index() {
            self.capture(SnapshotId::EXPORT, meta);
        } else {
            self.fail_capture(SnapshotId::EXPORT);
        }
    }

    /// Reports that snapshot `id` was not taken: to the server for an export, and otherwise to the
    /// node.
    fn fail_capture(&mut self, id: SnapshotId) {
        if id == SnapshotId::EXPORT {
            self.events.push_back(Event::Database(DatabaseEvent::NotExported));
        } else {
            self.failed_snapshot = Some(id);
        }
    }

    /// Takes a snapshot of a state machine on disk, which only needs a commit.
    fn checkpoint(&mut self, id: SnapshotId, meta: Box<SnapshotMeta>) {
        if self.commit(&meta) {
            self.events.push_back(Event::Database(DatabaseEvent::Committed(id, meta)));
        } else {
            self.failed_snapshot = Some(id);
        }
    }

    fn export(&mut self, index: LogIndex) {
        let event = match export(&mut self.state.machine, self.owner) {
            Some(save) if save.meta.index() >= index => Event::Save(Box::new(save)),
            _ => Event::Database(DatabaseEvent::NotExported),
        };
        self.events.push_back(event);
    }

    /// Begins the digest for a comparison whose entry has just been applied.
    fn digest(&mut self, request: &DigestRequest) {
        let point = request.point;
        if let Some(meta) = &request.checkpoint {
            if !self.commit(meta) {
                self.emit_digest(point, Err(DigestFailure::Stopped));
                return;
            }
        } else if M::IS_ON_DISK {
            self.emit_digest(point, Err(DigestFailure::Missed));
            return;
        }

        debug_assert_eq!(self.state.index, point.index, "a digest follows its entry");
        self.active_call = Some(Call::Digest(point));
        let state = self.state.machine.state_digest();
        self.active_call = None;
        self.emit_digest(point, state.map_err(DigestFailure::from));
    }

    fn emit_digest(
        &mut self,
        point: ComparisonPoint,
        state: Result<StateDigest<M::Capture>, DigestFailure>,
    ) {
        self.events.push_back(Event::Digest(Box::new(PendingDigest { point, state })));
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

    fn answer(&mut self, ready: ReadyQuery<M>) {
        let ReadyQuery { ticket, term, level, staleness_ns, query, watch } = ready;
        self.queries_done = self.queries_done.saturating_add(1);
        self.active_call = Some(Call::Answer(ticket, watch.map(WatchRequest::id)));

        let armed = match watch {
            Some(watch) => self.arm(watch, M::scope(&query), term, level),
            None => Ok(()),
        };
        let event = match armed {
            Err(why) => Event::NotArmed { ticket, why },
            Ok(()) => match self.state.machine.try_query(query) {
                Ok(answer) => {
                    Event::Answered { ticket, index: self.state.index, level, staleness_ns, answer }
                }
                Err(failure) => {
                    self.active_call = None;
                    self.fail_query(ticket, watch.map(WatchRequest::id), failure);
                    return;
                }
            },
        };

        self.active_call = None;
        self.events.push_back(event);
    }

    /// Ends a read without evaluating its query.
    fn reject_read(&mut self, ticket: ReadTicket, reason: ReadFailure) {
        self.queries_done = self.queries_done.saturating_add(1);
        self.events.push_back(Event::Output(Output::ReadFailed { ticket, reason }));
    }

    #[cold]
    fn fail_query(&mut self, ticket: ReadTicket, watch: Option<WatchId>, failure: HostFailure) {
        if let Some(watch) = watch {
            self.watches.cancel(watch);
        }
        let reason = ReadFailure::Panicked;
        self.events.push_back(Event::QueryFailed { ticket, failure });
        self.events.push_back(Event::Output(Output::ReadFailed { ticket, reason }));
    }

    /// Registers a watch at the same index at which its query is evaluated, so that no change is
    /// missed.
    fn arm(
        &mut self,
        request: WatchRequest,
        scope: Scope,
        term: Term,
        level: ReadLevel,
    ) -> Result<(), NotArmed> {
        let watch = request.id();
        if !matches!(level, ReadLevel::Linearizable | ReadLevel::ThroughLog) {
            return Err(NotArmed::NeedsStrongRead);
        }
        if self.leader_term != Some(term) {
            return Err(NotArmed::NotLeading);
        }
        let session = self.state.sessions.get(watch.session);
        if session.is_none_or(|session| session.is_foreign(watch.number)) {
            return Err(NotArmed::NeedsSession);
        }

        if let WatchRequest::Replace(watch) = request {
            self.watches.cancel(watch);
        }
        self.watches.arm(watch, scope)?;
        self.state.effects.watched = true;
        Ok(())
    }

    /// Cancels a watch, so that it does not fire. Returns whether it was registered.
    pub fn cancel_watch(&mut self, watch: WatchId) -> bool {
        self.watches.cancel(watch)
    }

    /// Enables an [`Event::Ran`] for each command applied while this node is leader, like
    /// [`Replica::tell_commands`](super::Replica::tell_commands).
    ///
    /// A new leader also reports the last `again` commands that it applied as a follower. Commands
    /// up to `log_end`, which is normally [`Node::last`](crate::Node::last) at boot, are not
    /// reported.
    pub fn report_commands(&mut self, again: usize, log_end: LogPosition) {
        self.unreported = Some(Box::new(UnreportedCommands::new(again, log_end)));
    }

    #[cold]
    fn emit_commands(&mut self) {
        let Some(term) = self.leader_term else { return };
        let Some(unreported) = &mut self.unreported else { return };

        let mut emit = || {
            while let Some(ran) = unreported.next(term) {
                self.events.push_back(Event::Ran(Box::new(ran)));
            }
        };
        // A command whose decoding panics is left out, and the next call continues after it.
        loop {
            let has_panicked = self.state.encoder.boundary.call(&mut emit).is_none();
            if !has_panicked {
                return;
            }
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

    /// Emits the watch and session events caused by the entry at `index`. They precede the response
    /// to the entry's proposer.
    fn notify_watchers(&mut self, index: LogIndex) {
        let touched = self.state.effects.touched.take();
        let ended = core::mem::take(&mut self.state.effects.ended);

        for (session, why) in ended {
            for watch in self.watches.take_session(session) {
                let fired = Fired::SessionEnded(why);
                self.events.push_back(Event::Fired { watch, fired });
            }
            if self.leader_term.is_some() {
                self.events.push_back(Event::SessionEnded { session, index, why });
            }
        }

        for (watch, fired) in self.watches.take_fired(touched, index) {
            self.events.push_back(Event::Fired { watch, fired });
        }
        self.state.effects.watched = !self.watches.is_empty();
    }

    fn apply(&mut self, apply: Apply) {
        // Keep the batch, so that its proposals can be ended if the state machine panics.
        self.current_batch = Some(apply.clone());
        let result = self.apply_batch(&apply);

        self.active_call = None;
        match result {
            Ok(()) => self.current_batch = None,
            Err(stop) => self.stop(stop),
        }
    }

    fn apply_batch(&mut self, apply: &Apply) -> Result<(), Stop> {
        let Some(first) = apply.entries.first() else { return Ok(()) };
        let ticket_of = |index: LogIndex| {
            apply.first_ticket.map(|ticket| Ticket(ticket.0.saturating_add(index.since(first))))
        };
        if apply.first_ticket.is_some() {
            self.events.reserve(apply.entries.len().try_into().unwrap_or_default());
        }

        let may_use_fast_path = !apply.skipped && self.unreported.is_none();
        let mut entries = apply.entries.iter().peekable();
        while let Some(&entry) = entries.peek() {
            let index = entry.position.index;
            self.active_call = Some(Call::Apply(index));

            let on_reply = |index: LogIndex, reply| {
                if let Some(ticket) = ticket_of(index) {
                    self.events.push_written(ticket, index, Response::Reply(reply));
                } else {
                    drop(reply);
                }
                self.active_call = Some(Call::Apply(index.next()));
            };
            let has_applied = may_use_fast_path && self.state.apply_fast(&mut entries, on_reply)?;
            if !has_applied {
                self.apply_entry(entry, apply.skipped, ticket_of(index))?;
                entries.next();
            }
        }
        Ok(())
    }

    fn apply_entry(
        &mut self,
        entry: EntryRef<'_>,
        skipped: bool,
        ticket: Option<Ticket>,
    ) -> Result<(), Stop> {
        let index = entry.position.index;
        let response = self.state.apply(entry, skipped)?;

        if self.state.effects.any() {
            self.notify_watchers(index);
        }
        if self.state.effects.is_undecodable {
            self.state.effects.is_undecodable = false;
            self.events.push_back(Event::NeverReadable(index));
        }

        if let Some(unreported) = &mut self.unreported
            && let Some(Response::Reply(reply)) = &response
        {
            let is_leader = self.leader_term.is_some();
            let keep =
                || unreported.keep::<M>(entry.position, &entry.entry.payload, reply, is_leader);
            self.state.encoder.boundary.call(keep);
            self.emit_commands();
        }

        if let Some((ticket, response)) = ticket.zip(response) {
            self.events.push_written(ticket, index, response);
        }
        Ok(())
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

    /// Installs the snapshot of a witness. Neither a failure nor an awaited snapshot matters any more,
    /// because the node uses the state again only after a snapshot with data has replaced it.
    fn install_without_data(&mut self, meta: &SnapshotMeta) {
        if let Some(older) = self.loading.take() {
            self.superseded = Some(older.index());
        }
        for task in core::mem::take(&mut self.queue) {
            self.fail_task(task);
        }

        self.stopped = None;
        self.state.begin_at(meta);
    }

    /// Switches to a newer snapshot while an older one is still awaited. The queued commands are
    /// dropped because it covers them, and the queued reads are served from it.
    fn install_newer(&mut self, meta: Box<SnapshotMeta>) {
        let (kept, dropped) = core::mem::take(&mut self.queue).into_iter().partition(|task| {
            matches!(
                task,
                Task::Answer(_) | Task::SetLeaderTerm(_) | Task::Unwatch(_) | Task::Export(_)
            )
        });
        self.queue = kept;

        self.superseded = self.loading.as_ref().map(|older| older.index());
        for task in dropped {
            self.fail_task(task);
        }
        self.request_snapshot(meta);
    }

    /// Abandons `task`, reporting a failure or an unknown outcome to any caller that waits for it.
    /// A task that needs no working state machine is still carried out.
    fn fail_task(&mut self, task: Task<M>) {
        match task {
            Task::Apply(Apply { entries, first_ticket: Some(first), .. }) => {
                let applied =
                    entries.first().map_or(0, |first| self.state.index.next().since(first));
                let count = entries.len().saturating_sub(applied);
                let reason = UnknownReason::Halted;
                let first = Ticket(first.0.saturating_add(applied));
                let output = Output::Outcome { first, count, outcome: Outcome::Unknown(reason) };
                self.events.push_back(Event::Output(output));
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

    fn request_snapshot(&mut self, meta: Box<SnapshotMeta>) {
        // A group that was bootstrapped without data starts from the initial state machine.
        if meta.size_bytes == 0 && self.state.index == LogIndex::ZERO {
            self.state.begin_at(&meta);
            return;
        }

        self.loading = Some(meta.clone());
        self.events.push_back(Event::Load(meta));
    }
}
