//! The protocol half of a replica, which owns the Raft node and keeps running however slow the
//! state machine is.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use core::fmt;

use bytes::Bytes;

use super::{
    boundary::Boundary,
    calendar::CalendarEntries,
    clock_entries::ClockEntries,
    codec::{Codec, Reader},
    comparison::{ComparisonId, Splitter},
    encoding::Syntax,
    feed::{PageRequest, Position},
    format::{Format, FormatError},
    job::{Job, Question, ReadyQuery, Report, StoppedAt, Task, WatchRequest},
    limits::LimitsError,
    machine::SessionId,
    recorded_node::RecordedNode,
    rules::{Adopt, Adopted, Adoption, RulesInLog, syntax_of},
    small_payload::SmallPayload,
    state::FIRST_VERSION,
    watch::WatchId,
    write::{
        ADDRESSES_BYTES_MAX, Write, adopt_entry, clock_entry, comparison_entry, marker_at,
        tombstone, types_entry,
    },
};
use crate::{
    Accepted, Bootstrap, BootstrapError, Change, ChangeError, ConfigChange, Input, Instant,
    LogIndex, Node, OperationTicket, Output, Proposal, ProposeError, ReadError, ReadRequest,
    ReadTicket, Rejected, Role, TakeSnapshotError, Term, Ticket, TransferError, TransferRequest,
    base::sorted_queue::SortedQueue,
    driver::Step,
    message::{AppendEntries, Message},
};

/// An id that no session has, because no entry has index 0.
const NO_SESSION: SessionId = SessionId(0);
/// The size from which the next commands of a batch get another buffer. One entry keeps its whole buffer
/// alive.
const BATCH_BUFFER_BYTES: usize = 256 << 10;
/// The room that a batch reserves for each payload.
const SMALL_PAYLOAD_BYTES: usize = 64;

/// The first commands of a batch, which a leader has appended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProposedBatch {
    /// The ticket of the first command. The others follow without a gap.
    pub(crate) first: Ticket,
    pub(crate) count: u64,
    /// The group's limit on the unacknowledged writes of a session.
    pub(crate) window: u64,
    /// Whether a further command may take effect.
    pub(crate) is_rest_unknown: bool,
}

/// A piece of work emitted by [`ProtocolHalf`], the part of a replica that owns the Raft node.
pub enum Work<M: Format> {
    /// A node output for the driver, to be handled like [`Event::Output`](super::Event::Output).
    Output(Output),
    /// A job to pass, in order, to the part of the replica that owns the state machine
    /// (`MachineHalf`).
    Job(Job<M>),
}

/// The error returned when a replica rejects a write. Nothing was appended, and the write will
/// never take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteError {
    /// The Raft node rejected the proposal, or the address book is too large.
    Node(ProposeError),
    /// The command could not be encoded, or the write is a [`Write::Batch`].
    Format(FormatError),
    /// The command needs a higher application version than the group's, or the version to raise the
    /// group to is higher than this code supports.
    Version {
        /// The application version required.
        needs: u32,
        /// The group's version or, when raising the version, this code's.
        version: u32,
    },
    /// The node is a candidate or a new leader, and does not know yet whether the group has reached
    /// the version that the write needs, or what the calendar time is. Retry shortly.
    VersionUnknown {
        /// The application version required.
        needs: u32,
    },
    /// The new session limits are invalid.
    Limits(LimitsError),
    /// The state machine's code has panicked while it examined or encoded the command.
    Panicked,
    /// The write needs a later release than some member of the group may run.
    OlderRelease,
}

impl From<ProposeError> for WriteError {
    fn from(error: ProposeError) -> Self {
        Self::Node(error)
    }
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(error) => error.fmt(f),
            Self::Format(error) => error.fmt(f),
            Self::Version { needs, version } => {
                write!(
                    f,
                    "the write needs application version {needs}, but only version {version} is \
                     available; upgrade all nodes, then call `raise_version`"
                )
            }
            Self::VersionUnknown { needs } => write!(
                f,
                "the write needs application version {needs}, and the new leader does not \
                 know the cluster's version yet; retry shortly"
            ),
            Self::Limits(error) => error.fmt(f),
            Self::OlderRelease => f.write_str(
                "the write needs release 0.3.0 of raft-runtime; upgrade and start all servers",
            ),
            Self::Panicked => f.write_str("it panicked while it examined or encoded the command"),
        }
    }
}

impl core::error::Error for WriteError {}

/// The half of a replica that owns the Raft node and the queries of pending reads. Obtain it from
/// `Replica::split`.
///
/// Pass each [`Work::Job`] that it emits to the state machine half, and pass that half's reports to
/// [`ProtocolHalf::report`].
pub struct ProtocolHalf<M: Format> {
    pub(super) node: RecordedNode,
    queries: SortedQueue<ReadTicket, PendingQuery<M::Query>>,
    /// The number of queries passed to the state machine.
    queries_sent: u64,
    /// The number of queries that the state machine has completed.
    queries_done: u64,
    /// Sessions up to this index were opened in the cluster that this one was restored from.
    restored_at: LogIndex,
    /// The cancelled watches that have yet to be reported to the part of the replica that owns the
    /// state machine.
    cancelled: VecDeque<WatchId>,
    /// The term as leader that was last reported to the part of the replica that owns the state
    /// machine. Watches may be registered in that term.
    leader_term: Option<Term>,
    applied: LogIndex,
    version: u32,
    window: u64,
    rules: RulesInLog,
    clock_entries: ClockEntries,
    calendar: CalendarEntries,
    feed_end: Position,
    /// While the node is ineligible to lead because its state machine has failed, the `can_lead`
    /// value to restore afterwards.
    saved_can_lead: Option<bool>,
    splitter: Splitter<M>,
    now: Instant,
    /// A reusable encoding buffer, so that each payload needs one allocation of the exact size.
    scratch: Vec<u8>,
    pub(crate) boundary: Boundary,
    /// Whether the replica has started with a stale database, so that it cannot apply a log that
    /// starts from the initial state.
    pub(super) lacks_initial_state: bool,
}

/// The query of a read that the node has not confirmed yet.
struct PendingQuery<Q> {
    query: Question<Q>,
    watch: Option<WatchRequest>,
}

impl<M: Format> ProtocolHalf<M> {
    pub(super) const fn new(node: Node, now: Instant) -> Self {
        Self {
            node: RecordedNode::new(node),
            queries: SortedQueue::new(),
            queries_sent: 0,
            queries_done: 0,
            restored_at: LogIndex::ZERO,
            cancelled: VecDeque::new(),
            leader_term: None,
            applied: LogIndex::ZERO,
            version: FIRST_VERSION,
            window: 1,
            rules: RulesInLog::new(),
            clock_entries: ClockEntries::new(),
            calendar: CalendarEntries::new(),
            feed_end: Position::end_of(0),
            saved_can_lead: None,
            splitter: Splitter::new(),
            now,
            scratch: Vec::new(),
            boundary: Boundary::OPEN,
            lacks_initial_state: false,
        }
    }

    /// Returns the Raft node for inspection.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.node.node()
    }

    /// Makes all calls into the application's code pass through `boundary`.
    #[doc(hidden)]
    pub const fn set_boundary(&mut self, boundary: Boundary) {
        self.boundary = boundary;
    }

    /// Divides `retained_bytes_max` among this group and `others` on the same host.
    #[doc(hidden)]
    pub fn share_retention_with(&mut self, others: u32) {
        self.node.share_retention_with(others);
    }

    /// Shrinks the node's cache of entries towards `bytes_max`.
    #[doc(hidden)]
    pub fn shrink_cache(&mut self, bytes_max: u64) {
        self.node.shrink_cache(bytes_max);
    }

    /// Starts or stops recording the node's inputs and outputs on a [`Tape`](crate::driver::Tape).
    pub fn record(&mut self, on: bool) {
        self.node.record(on);
    }

    /// Returns the steps recorded since the last call, in order. Call this regularly,
    /// because they accumulate in memory.
    pub fn take_recorded(&mut self) -> Vec<Step> {
        self.node.take_recorded()
    }

    /// Returns the group's application version as of this replica's applied index.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Passes an input to the node, like [`Node::step`]. Use [`ProtocolHalf::write`] for proposals
    /// and [`ProtocolHalf::report`] for the state machine's progress.
    ///
    /// # Errors
    /// Returns the node's [`Rejected`] error, or `Malformed` for a raw proposal, for `ApplyFailed`,
    /// or for apply progress that the state machine half has not reported.
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.now = self.now.max(now);
        match input {
            Input::Propose(_) | Input::ProposeWith(_) | Input::ApplyFailed(_) => {
                return Err(Rejected::Malformed);
            }
            Input::Applied(upto) if upto > self.applied => return Err(Rejected::Malformed),
            Input::Tick => {
                self.calendar.tick(now, self.clock_entries.is_out_of_space(), &mut self.node);
                self.clock_entries.tick(now, self.applied, &mut self.node);
            }
            Input::Receive(mut envelope) if self.lacks_initial_state => {
                self.decline_initial_snapshot(&mut envelope.message);
                return self.node.step(now, Input::Receive(envelope));
            }
            // Defer `can_lead` until the state machine works again.
            Input::SetEligibility { priority, can_lead } if self.saved_can_lead.is_some() => {
                let input = Input::SetEligibility { priority, can_lead: false };
                let accepted = self.node.step(now, input)?;
                self.saved_can_lead = Some(can_lead);
                return Ok(accepted);
            }
            _ => {}
        }
        self.node.step(now, input)
    }

    /// Replaces a snapshot that stands for the initial state with a heartbeat of the same round.
    ///
    /// A blank node responds to a heartbeat by requesting a snapshot. A leader whose snapshot has
    /// not helped a few times takes a newer one, which has data.
    #[cold]
    fn decline_initial_snapshot(&self, message: &mut Message) {
        if let Message::InstallMeta(install) = message
            && !install.meta.lacks_data()
            && self.node.configuration_in_force_ref().is_blank()
        {
            let heartbeat = AppendEntries { round: install.round, ..AppendEntries::default() };
            *message = Message::AppendEntries(heartbeat);
        }
    }

    /// Returns and clears the changes made by polling, like [`Node::take_settled`].
    pub fn take_settled(&mut self) -> Accepted {
        self.node.take_settled()
    }

    /// Returns when to send the next `Input::Tick`.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.node.deadline().into_iter().chain(self.clock_deadline()).min()
    }

    /// Sets whether a quiet log is left as it is, because the server is out of space.
    pub(crate) const fn set_out_of_space(&mut self, is_out_of_space: bool) {
        self.clock_entries.set_out_of_space(is_out_of_space);
    }

    /// Returns when replicated time or calendar time needs a tick, on the leader only.
    pub(crate) fn clock_deadline(&self) -> Option<Instant> {
        let clock = self.clock_entries.deadline(&self.node)?;
        let calendar = self.calendar.deadline(&self.node, self.clock_entries.is_out_of_space());
        Some(calendar.map_or(clock, |at| at.min(clock)))
    }

    /// Returns whether the node is quiescent, no query is running, and no session or timer can expire.
    pub(crate) fn is_quiescent(&self) -> bool {
        !self.clock_entries.awaits_expiry()
            && !self.calendar.has_deadline()
            && self.queries_sent == self.queries_done
            && self.node.is_quiescent()
    }

    /// Returns the next output or job, or `None` if there is none until the next input.
    pub fn poll(&mut self) -> Option<Work<M>> {
        if let Some(task) = self.splitter.next() {
            return Some(Work::Job(Job(task)));
        }

        let serving_term = self.serving_term();
        if serving_term != self.leader_term {
            self.leader_term = serving_term;
            self.clock_entries.on_leadership_changed(self.now, &mut self.node);
            return Some(Work::Job(Job(Task::SetLeaderTerm(serving_term))));
        }
        if let Some(watch) = self.cancelled.pop_front() {
            return Some(Work::Job(Job(Task::Unwatch(watch))));
        }

        let output = self.node.poll()?;
        let task = match output {
            Output::Apply(apply) if self.splitter.is_expecting() => {
                Task::Apply(self.splitter.split(apply, self.node.node()))
            }
            Output::Apply(apply) => Task::Apply(apply),
            Output::TakeSnapshot { id, meta } => Task::Capture { id, meta },
            Output::InstallSnapshot(meta) => Task::Install(meta),
            Output::ReadReady { ticket, term, level, staleness_ns, .. } => {
                match self.queries.remove(&ticket) {
                    Some(PendingQuery { query, watch }) => {
                        self.queries_sent = self.queries_sent.saturating_add(1);
                        Task::Answer(ReadyQuery { ticket, term, level, staleness_ns, query, watch })
                    }
                    None => return Some(Work::Output(output)),
                }
            }
            Output::ReadFailed { ticket, .. } => {
                self.queries.remove(&ticket);
                return Some(Work::Output(output));
            }
            _ => return Some(Work::Output(output)),
        };
        Some(Work::Job(Job(task)))
    }

    /// Processes a progress report from the part of the replica that owns the state machine
    /// (`MachineHalf`).
    pub fn report(&mut self, now: Instant, report: Report) {
        self.now = self.now.max(now);
        self.version = report.version;
        self.window = report.window;
        self.rules.on_applied(report.rules);
        self.queries_done = report.queries_done;
        self.restored_at = report.restored_at;
        self.calendar.on_report(report.calendar);
        self.feed_end = report.feed_end;

        if report.applied > self.applied {
            self.applied = report.applied;
            // Only a halted node rejects this.
            let _halted = self.node.step(self.now, Input::Applied(report.applied));
        }

        self.clock_entries.on_report(self.now, &report, &mut self.node);

        if let Some(id) = report.failed_snapshot {
            let _stale = self.node.step(self.now, Input::SnapshotFailed(id));
        }

        if let Some(failure) = report.failed {
            self.on_apply_failure(failure);
        } else if let Some(can_lead) = self.saved_can_lead.take() {
            self.set_can_lead(can_lead);
        }
    }

    fn on_apply_failure(&mut self, failure: StoppedAt) {
        if self.node.apply_halted().is_some() {
            return;
        }

        // Do not report the failure during a snapshot install, where the node could mistake it for
        // a failed install.
        if !self.node.is_installing() {
            let _halted = self.node.step(self.now, Input::ApplyFailed(failure.index));
        }

        // If the failure is local to this replica, leave leadership to the others.
        if !failure.may_be_poisoned && self.saved_can_lead.is_none() {
            self.saved_can_lead = Some(self.node.options().can_lead);
            self.set_can_lead(false);
        }
    }

    fn set_can_lead(&mut self, can_lead: bool) {
        let priority = self.node.options().priority;
        let _halted = self.node.step(self.now, Input::SetEligibility { priority, can_lead });
    }

    /// Proposes a write. The returned ticket later appears in
    /// [`Event::Written`](super::Event::Written) if the write is applied, or otherwise in an
    /// `Output::Outcome`.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the write is invalid or the node rejects it. Nothing was
    /// appended.
    pub fn write(&mut self, now: Instant, write: &Write<M::Command>) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        let payload = self.encode(write)?;
        let ticket = self.node.propose(now, payload)?;
        if let Write::RaiseVersion(version) = write {
            self.calendar.on_raise_proposed(self.node.term(), *version);
        }
        Ok(ticket)
    }

    /// Proposes an entry that rejects the session's write with the given sequence number, unless
    /// that write has already run.
    pub(crate) fn write_tombstone(
        &mut self,
        now: Instant,
        session: SessionId,
        serial: u64,
        acknowledged: u64,
    ) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        let session = if self.is_inherited(session) { NO_SESSION } else { session };
        Ok(self.node.propose(now, tombstone(session, serial, acknowledged))?)
    }

    /// Appends an entry without a command, so that a snapshot at a higher index can be taken.
    pub(crate) fn write_empty(&mut self, now: Instant) -> Result<Ticket, ProposeError> {
        self.now = self.now.max(now);
        self.node.propose(now, clock_entry())
    }

    /// Whether the session comes from a backup. Its client must not continue, because the writes
    /// and locks that it obtained after the backup was taken are gone.
    const fn is_inherited(&self, session: SessionId) -> bool {
        session.0 <= self.restored_at.0
    }

    /// Proposes `write` like [`ProtocolHalf::write`], using the priority, deadline and label of
    /// `how`. `how.payload` is ignored.
    ///
    /// # Errors
    /// Returns a [`WriteError`] if the write is invalid or the node rejects it. Nothing was
    /// appended or queued.
    pub fn write_with(
        &mut self,
        now: Instant,
        write: &Write<M::Command>,
        how: Proposal,
    ) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        let payload = self.encode(write)?;
        Ok(self.node.propose_with(now, Proposal { payload, ..how })?)
    }

    /// Requests a read that evaluates `query` at the level given by `how`. If `watch` is given,
    /// also registers a watch on the keys that the result depends on.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the node rejects the read, or if too many queries are pending.
    pub fn read(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: M::Query,
        watch: Option<WatchId>,
    ) -> Result<ReadTicket, ReadError> {
        self.start_read(now, how, Question::Query(query), watch.map(WatchRequest::New))
    }

    /// Requests a linearizable read that registers `watch`, replacing any existing registration
    /// without missing a change. Used for retried or duplicated watch requests.
    pub(crate) fn watch_again(
        &mut self,
        now: Instant,
        watch: WatchId,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        let watch = Some(WatchRequest::Replace(watch));
        self.start_read(now, ReadRequest::default(), Question::Query(query), watch)
    }

    /// Requests a linearizable read of the feed.
    pub(crate) fn read_events(
        &mut self,
        now: Instant,
        request: PageRequest,
    ) -> Result<ReadTicket, ReadError> {
        self.start_read(now, ReadRequest::default(), Question::Events(Box::new(request)), None)
    }

    /// Requests a linearizable read without a query, whose `Output::ReadReady` is passed on.
    pub(crate) fn confirm_leadership(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        self.node.read_with(now, ReadRequest::default())
    }

    fn start_read(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: Question<M::Query>,
        watch: Option<WatchRequest>,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);

        // The node stops counting a read once it is ready, but the read may then still wait for the
        // state machine.
        let in_machine = self.queries_sent.saturating_sub(self.queries_done);
        let pending = in_machine.saturating_add(self.queries.len() as u64);
        if in_machine > 0 && pending >= self.node.options().reads_max.into() {
            return Err(ReadError::QueueFull);
        }

        let ticket = self.node.read_with(now, how)?;
        self.queries.insert(ticket, PendingQuery { query, watch });
        Ok(ticket)
    }

    /// Cancels a watch asynchronously, by queueing a job for the part of the replica that owns the
    /// state machine.
    pub fn cancel_watch(&mut self, watch: WatchId) {
        self.cancel_arming(watch);
        self.cancelled.push_back(watch);
    }

    /// Prevents the reads that are not ready yet from arming `watch`.
    pub(super) fn cancel_arming(&mut self, watch: WatchId) {
        for (_, pending) in self.queries.iter_mut() {
            if pending.watch.is_some_and(|request| request.id() == watch) {
                pending.watch = None;
            }
        }
    }

    /// Returns the current term if this node is the leader and is not transferring leadership.
    fn serving_term(&self) -> Option<Term> {
        let node = &self.node;
        let is_serving = node.role() == Role::Leader && node.transfer_status().is_none();
        is_serving.then(|| node.term())
    }

    fn encode(&mut self, write: &Write<M::Command>) -> Result<Bytes, WriteError> {
        match write {
            Write::Batch { .. } => return Err(WriteError::Format(FormatError::Unsupported)),
            Write::RaiseVersion(version) if *version > M::VERSION => {
                return Err(self.version_error(*version, M::VERSION));
            }
            Write::InSession { session, .. } | Write::KeepAlive { session, .. }
                if self.is_inherited(*session) =>
            {
                return Ok(tombstone(NO_SESSION, 0, 0));
            }
            Write::Keyed(key, _) if key.session.is_some_and(|id| self.is_inherited(id)) => {
                return Ok(tombstone(NO_SESSION, 0, 0));
            }
            Write::Keyed(..) if self.rules.next(self.node.term()).0.is_none() => {
                self.check_rules_known()?;
                return Err(self.node.refusal().map_or(WriteError::OlderRelease, WriteError::Node));
            }
            Write::SetAddresses(book) if book.to_bytes().len() > ADDRESSES_BYTES_MAX => {
                return Err(ProposeError::TooLarge { max: ADDRESSES_BYTES_MAX as u64 }.into());
            }
            Write::SetLimits(limits) => {
                limits.check().map_err(WriteError::Limits)?;
                // Only the leader checks this, because replicas may have different options.
                if limits.ttl_min_ns <= self.node.options().election_max_ns {
                    let refusal = self.node.refusal().map(WriteError::Node);
                    return Err(refusal.unwrap_or(WriteError::Limits(LimitsError::Election)));
                }
            }
            _ => {}
        }

        if matches!(write, Write::InSession { .. }) {
            self.check_rules_known()?;
        }
        let (version, syntax) = self.next_encoding();

        self.scratch.clear();
        write.encode_head(syntax, marker_at::<M>(version), &mut self.scratch);
        let Some(command) = write.command() else {
            return Ok(SmallPayload::payload(&mut self.scratch));
        };

        self.append_calendar()?;
        let start = self.scratch.len();
        self.encode_command(command, version, syntax)?;
        let payload = SmallPayload::payload(&mut self.scratch);
        Ok(if self.is_decodable(syntax, &payload, start)? { payload } else { write.undecodable() })
    }

    /// Fails while it is uncertain under which rules a session's command would be applied.
    fn check_rules_known(&self) -> Result<(), WriteError> {
        if self.rules.holds_commands(self.node.term()) { Err(self.not_yet()) } else { Ok(()) }
    }

    /// Brings the calendar time up to date before a command, and fails while that time is unknown.
    #[inline]
    fn append_calendar(&mut self) -> Result<(), WriteError> {
        if !self.calendar.is_used() || self.node.role() != Role::Leader {
            return Ok(());
        }
        if !self.needs_calendar() {
            // An entry of an earlier term may start the calendar.
            return if self.knows_whole_log() { Ok(()) } else { Err(self.not_yet()) };
        }
        let agreed_ms = self.calendar.agreed_ms(self.now).ok_or_else(|| self.not_yet())?;
        Ok(self.calendar.append_for_command(self.now, agreed_ms, &mut self.node)?)
    }

    #[cold]
    fn not_yet(&self) -> WriteError {
        let refusal = self.node.refusal().map(WriteError::Node);
        refusal.unwrap_or(WriteError::VersionUnknown { needs: self.version })
    }

    /// Returns the application version and the syntax of the next entry.
    fn next_encoding(&self) -> (u32, Syntax) {
        let (rules, version) = self.rules.next(self.node.term());
        let version = version.max(self.version);
        (version, syntax_of(rules, M::ENCODING, version))
    }

    /// Appends `command` to `scratch`.
    #[inline]
    fn encode_command(
        &mut self,
        command: &M::Command,
        version: u32,
        syntax: Syntax,
    ) -> Result<(), WriteError> {
        let boundary = self.boundary;
        let encode = || {
            let needs = M::needs(command);
            if needs > version {
                return Err(self.version_error(needs, version));
            }
            M::write_command_in(syntax, command, &mut self.scratch).map_err(WriteError::Format)
        };
        boundary.call(encode).ok_or(WriteError::Panicked)?
    }

    /// Returns whether the replicas can decode the command that begins at `start` in `payload`.
    #[inline]
    fn is_decodable(
        &self,
        syntax: Syntax,
        payload: &Bytes,
        start: usize,
    ) -> Result<bool, WriteError> {
        let check =
            || M::check_command_in(syntax, &mut Reader::copying_from(payload, start)).is_ok();
        self.boundary.call(check).ok_or(WriteError::Panicked)
    }

    /// Returns whether this node leads, and has applied all entries of earlier terms.
    fn knows_whole_log(&self) -> bool {
        self.node.role() == Role::Leader
            && self.node.term_at(self.applied) == Some(self.node.term())
    }

    /// Returns the error for an unsupported version. It is definite only on a leader that has
    /// applied an entry of its own term, because an earlier unapplied entry may have raised the
    /// version.
    #[cold]
    fn version_error(&self, needs: u32, version: u32) -> WriteError {
        if let Some(refusal) = self.node.refusal() {
            WriteError::Node(refusal)
        } else if self.knows_whole_log() {
            WriteError::Version { needs, version }
        } else {
            WriteError::VersionUnknown { needs }
        }
    }
}

/// Batches of commands.
impl<M: Format> ProtocolHalf<M> {
    /// Proposes the commands of a [`Write::Batch`] in order, up to the first one that is rejected.
    /// Returns the error of that command if it is the first of all.
    pub(crate) fn write_batch(
        &mut self,
        now: Instant,
        session: SessionId,
        serial: u64,
        acknowledged: u64,
        commands: &[M::Command],
    ) -> Result<ProposedBatch, WriteError> {
        self.now = self.now.max(now);
        if let Some(refusal) = self.node.refusal() {
            return Err(refusal.into());
        }
        self.check_rules_known()?;
        self.append_calendar()?;

        let session = if self.is_inherited(session) { NO_SESSION } else { session };
        let head = |offset| {
            let serial = serial.saturating_add(offset);
            Write::InSession { session, serial, acknowledged, command: () }
        };
        let mut batch = ProposedBatch {
            first: Ticket(0),
            count: 0,
            window: self.window,
            is_rest_unknown: false,
        };

        match self.propose_commands(now, head, commands, &mut batch) {
            _ if batch.count > 0 || batch.is_rest_unknown => Ok(batch),
            Err(error) => Err(error),
            Ok(()) => Err(WriteError::Format(FormatError::Unsupported)), // The batch is empty.
        }
    }

    /// Proposes `commands` as slices of a few buffers, and counts them in `batch`. `head` returns the
    /// write for the command at an offset.
    fn propose_commands(
        &mut self,
        now: Instant,
        head: impl Fn(u64) -> Write<()>,
        commands: &[M::Command],
        batch: &mut ProposedBatch,
    ) -> Result<(), WriteError> {
        let (version, syntax) = self.next_encoding();
        // For each payload in the buffer: its range, and the offset of its command in that range.
        let mut payloads = Vec::with_capacity(commands.len());
        let mut commands = (0..).zip(commands).peekable();
        let mut encoded = Ok(());

        while encoded.is_ok() && commands.peek().is_some() {
            self.scratch.clear();
            self.scratch.reserve(payloads.capacity().saturating_mul(SMALL_PAYLOAD_BYTES));
            while self.scratch.len() < BATCH_BUFFER_BYTES
                && let Some((offset, command)) = commands.next()
            {
                let start = self.scratch.len();
                head(offset).encode_head(syntax, marker_at::<M>(version), &mut self.scratch);
                let head_bytes = self.scratch.len().saturating_sub(start);

                encoded = self.encode_command(command, version, syntax);
                if encoded.is_err() {
                    self.scratch.truncate(start);
                    break;
                }
                payloads.push((start..self.scratch.len(), head_bytes));
            }

            // The buffer is given away, because each of many groups would otherwise keep a large one.
            let buffer = Bytes::from(core::mem::take(&mut self.scratch).into_boxed_slice());
            for (range, head_bytes) in payloads.drain(..) {
                let mut payload = buffer.slice(range);
                if !self.is_decodable(syntax, &payload, head_bytes)? {
                    payload = head(batch.count).undecodable();
                }

                let ticket = self.node.propose(now, payload)?;
                if batch.count == 0 {
                    batch.first = ticket;
                }
                // A deferred command gets another ticket later, so only a retry learns its response.
                if ticket.is_deferred() || ticket.0 != batch.first.0.saturating_add(batch.count) {
                    batch.is_rest_unknown = true;
                    return Ok(());
                }
                batch.count = batch.count.saturating_add(1);
            }
        }
        encoded
    }
}

/// The adoption of the rules. It is public only for `raft-runtime`.
#[doc(hidden)]
impl<M: Format> ProtocolHalf<M> {
    /// Returns the rules as of this replica's applied index.
    #[must_use]
    pub const fn rules(&self) -> Option<Adopted> {
        self.rules.applied()
    }

    /// On the leader, appends the entries that adopt the rules and record the `types` of this code, if
    /// the group lacks them. `terms` is `None` unless every member knows the rules.
    ///
    /// Call this before each batch of writes. Commands in sessions are rejected until it is certain
    /// under which rules they will be applied.
    pub fn advance_rules(&mut self, now: Instant, terms: Option<Adoption>, types: &Bytes) {
        self.now = self.now.max(now);
        let term = self.node.term();
        let knows_whole_log = self.knows_whole_log();
        self.rules.set_uncertain(terms.is_some() || !knows_whole_log);
        if !knows_whole_log {
            return;
        }

        // A restored group may have the rules already, and lack only the version.
        let (rules, version) = self.rules.next(term);
        if let Some(terms) = terms
            && (rules.is_none() || terms.version > version.max(self.version))
        {
            let adopt = Adopt::new(terms, M::ENCODING);
            if self.node.propose(now, adopt_entry(adopt)).is_ok() {
                self.rules.on_appended(term, adopt);
            }
        }

        let version = self.rules.next(term).1.max(self.version);
        if version == M::VERSION
            && !types.is_empty()
            && self.rules.lacks_types(term, version)
            && self.node.propose(now, types_entry(version, types)).is_ok()
        {
            self.rules.on_types_appended(term, version);
        }
    }
}

/// The calendar and the feed. They are public only for `raft-runtime`.
#[doc(hidden)]
impl<M: Format> ProtocolHalf<M> {
    /// Returns whether this node leads a group whose application version has the calendar, and whose members
    /// all know its entries.
    #[inline]
    pub fn needs_calendar(&self) -> bool {
        self.calendar.is_used()
            && self.node.role() == Role::Leader
            && self.rules.next(self.node.term()).0.is_some()
            && self.calendar.has_begun(self.node.term(), self.next_encoding().0)
    }

    /// Returns the latest calendar time that this node has appended, or 0.
    pub const fn calendar_appended_ms(&self) -> u64 {
        self.calendar.appended_ms()
    }

    /// Returns whether commands are rejected until [`ProtocolHalf::set_calendar`] has supplied the time.
    #[inline]
    pub fn lacks_calendar(&self, now: Instant) -> bool {
        self.needs_calendar() && self.calendar.agreed_ms(now).is_none()
    }

    /// Sets the time that the clocks of a majority of the voters have reached, if that is known. Call this
    /// before each tick and each batch of writes, but only if [`ProtocolHalf::needs_calendar`].
    pub fn set_calendar(&mut self, now: Instant, unix_ms: Option<u64>) {
        self.calendar.set_agreed(now, unix_ms);
    }

    /// Returns the position of the latest event that this replica has applied.
    pub const fn feed_end(&self) -> Position {
        self.feed_end
    }
}

/// The comparison of replicas. It is public only for `raft-runtime`.
#[doc(hidden)]
impl<M: Format> ProtocolHalf<M> {
    /// Sets the comparison at whose entry the state machine emits a digest.
    pub fn expect_comparison(&mut self, id: Option<ComparisonId>) {
        self.splitter.expect(id, self.node.node());
    }

    /// Returns whether a comparison is expected whose entry has not been emitted for applying.
    pub const fn expects_comparison(&self) -> bool {
        self.splitter.is_expecting()
    }

    /// Returns the index of the last entry that may have changed the state. The entries with which this
    /// leader has only recorded the time do not count.
    pub fn last_active(&self) -> LogIndex {
        self.clock_entries.last_active(&self.node)
    }

    /// Proposes the entry of a comparison.
    pub fn write_comparison(&mut self, now: Instant, id: ComparisonId) -> Result<(), ProposeError> {
        self.now = self.now.max(now);
        self.node.propose(now, comparison_entry(id.number)).map(drop)
    }

    /// Sets the node's election priority, without changing whether it may lead.
    pub fn set_priority(&mut self, now: Instant, priority: u8) {
        self.now = self.now.max(now);
        let can_lead = self.node.options().can_lead;
        let _halted = self.node.step(self.now, Input::SetEligibility { priority, can_lead });
    }
}

/// Operator requests, as on a whole [`Replica`](super::Replica).
impl<M: Format> ProtocolHalf<M> {
    /// Requests a change of membership or settings, like [`Node::change`].
    ///
    /// # Errors
    /// Returns a [`ChangeError`] if the node rejects the change. Nothing was appended.
    pub fn change(&mut self, now: Instant, change: ConfigChange) -> Result<Change, ChangeError> {
        self.node.change(now, change)
    }

    /// Starts a leadership transfer, like [`Node::transfer`].
    ///
    /// # Errors
    /// Returns a [`TransferError`] if the transfer is not possible now.
    pub fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        self.node.transfer(now, request)
    }

    /// Bootstraps a new group, like [`Node::bootstrap`].
    ///
    /// # Errors
    /// Returns a [`BootstrapError`] if the disk is not empty or the arguments are invalid.
    pub fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        if self.lacks_initial_state && bootstrap.size_bytes == 0 {
            // The database shows that an earlier incarnation was a member of the group.
            return Err(BootstrapError::AlreadyBootstrapped);
        }
        self.node.bootstrap(now, bootstrap)
    }

    /// Requests a snapshot, like [`Node::take_snapshot`].
    ///
    /// # Errors
    /// Returns a [`TakeSnapshotError`] if no snapshot can be taken now.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        self.node.take_snapshot(now)
    }
}
