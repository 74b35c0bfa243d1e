//! The half of a replica that holds the node. Whatever the machine does, it goes on.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::fmt;

use bytes::Bytes;

use super::{
    format::{Format, FormatError},
    limits::LimitsError,
    machine::SessionId,
    machine_half::{Job, ReadyQuery, Report, Task, WatchRequest},
    recorded_node::RecordedNode,
    state::FIRST_VERSION,
    watch::WatchId,
    write::{Write, clock_entry, tombstone},
};
use crate::{
    Accepted, Bootstrap, BootstrapError, Change, ChangeError, ConfigChange, Input, Instant,
    LogIndex, LogPosition, Node, OperationTicket, Output, Proposal, ProposeError, ReadError,
    ReadRequest, ReadTicket, Rejected, Role, TakeSnapshotError, Term, Ticket, TransferError,
    TransferRequest, driver::Happened,
};

/// An id that no session has, because no entry has index 0.
const NO_SESSION: SessionId = SessionId(0);

/// What the protocol half hands out.
pub enum Work<M: Format> {
    /// For the host, as [`Event::Output`](super::Event::Output).
    Output(Output),
    /// For the machine half, in order.
    Job(Job<M>),
}

/// Why a write was refused. Definite: nothing was appended, now or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteError {
    /// The node does not take it now.
    Node(ProposeError),
    /// The command cannot be written.
    Format(FormatError),
    /// The group does not work at the version that the command needs, or this code does not know the
    /// one that it is to be raised to.
    Version {
        /// What is needed.
        needs: u32,
        /// The group's version, or this code's.
        version: u32,
    },
    /// The node has just come to lead: its machine does not know yet whether the group works at the
    /// version that the command needs. Ask again soon.
    VersionUnknown {
        /// What is needed.
        needs: u32,
    },
    /// The limits contradict each other.
    Limits(LimitsError),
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
        }
    }
}

impl core::error::Error for WriteError {}

/// The node, and who waits for the machine.
pub struct ProtocolHalf<M: Format> {
    pub(super) node: RecordedNode,
    queries: BTreeMap<ReadTicket, (M::Query, Option<WatchRequest>)>,
    /// The number of queries passed to the machine half, and of those that it has completed.
    queries_sent: u64,
    queries_done: u64,
    /// Sessions up to this index were opened in the cluster that this one was restored from.
    restored_at: LogIndex,
    /// Watches that were taken back, for the machine half.
    cancelled: VecDeque<WatchId>,
    /// The term in which the machine half may arm watches, as it was last told.
    lead: Option<Term>,
    applied: LogIndex,
    version: u32,
    /// When to append an entry that only carries the time, so that sessions end in an idle group.
    clock_at: Option<Instant>,
    /// From what that was worked out.
    expiry: (u64, Option<u64>),
    /// The newest such entry; another one waits until it is applied, or the term is over.
    clock_entry: Option<LogPosition>,
    /// While it may not lead because its machine failed: whether the operator lets it otherwise.
    saved_can_lead: Option<bool>,
    now: Instant,
    /// Where payloads are put together, so that each is allocated once and in its size.
    scratch: Vec<u8>,
}

impl<M: Format> ProtocolHalf<M> {
    pub(super) const fn new(node: Node, now: Instant) -> Self {
        let queries = BTreeMap::new();
        let (applied, version) = (LogIndex::ZERO, FIRST_VERSION);
        Self {
            node: RecordedNode::new(node),
            queries,
            queries_sent: 0,
            queries_done: 0,
            restored_at: LogIndex::ZERO,
            cancelled: VecDeque::new(),
            lead: None,
            applied,
            version,
            clock_at: None,
            expiry: (0, None),
            clock_entry: None,
            saved_can_lead: None,
            now,
            scratch: Vec::new(),
        }
    }

    /// The node, to be asked.
    #[must_use]
    pub const fn node(&self) -> &Node {
        self.node.node()
    }

    /// Keeps a list of all that reaches the node from now on, or no longer does.
    pub fn record(&mut self, on: bool) {
        self.node.record(on);
    }

    /// What reached the node since the last call, in its order. Ask often: it is kept in memory.
    pub fn take_recorded(&mut self) -> Vec<Happened> {
        self.node.take_recorded()
    }

    /// The version of the application that the group works at, as far as the machine is here.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// As [`Node::step`]. Writes go by [`ProtocolHalf::write`], and what the machine did by
    /// [`ProtocolHalf::report`].
    ///
    /// # Errors
    /// [`Rejected`], as the node says; `Malformed` for a raw proposal and for a report that the
    /// machine half did not make.
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.now = self.now.max(now);
        match input {
            Input::Propose(_) | Input::ProposeWith(_) | Input::ApplyFailed(_) => {
                return Err(Rejected::Malformed);
            }
            Input::Applied(upto) if upto > self.applied => return Err(Rejected::Malformed),
            Input::Tick => self.tick_clock(now),
            // It holds once the machine works again.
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

    /// As [`Node::take_settled`].
    pub fn take_settled(&mut self) -> Accepted {
        self.node.take_settled()
    }

    /// When to call again with a tick.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let clock_at = self.clock_at.filter(|_| self.node.role() == Role::Leader);
        self.node.deadline().into_iter().chain(clock_at).min()
    }

    /// The next piece of work.
    pub fn poll(&mut self) -> Option<Work<M>> {
        let serving = self.serving();
        if serving != self.lead {
            self.lead = serving;
            self.catch_up_clock();
            return Some(Work::Job(Job(Task::Lead(serving))));
        }
        if let Some(watch) = self.cancelled.pop_front() {
            return Some(Work::Job(Job(Task::Unwatch(watch))));
        }
        let output = self.node.poll()?;
        let task = match output {
            Output::Apply(apply) => Task::Apply(apply),
            Output::TakeSnapshot { id, meta } => Task::Capture { id, meta },
            Output::InstallSnapshot(meta) => Task::Install(meta),
            Output::ReadReady { ticket, term, level, staleness_ns, .. } => {
                match self.queries.remove(&ticket) {
                    Some((query, watch)) => {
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

    /// Takes in how far the machine half is.
    pub fn report(&mut self, now: Instant, report: Report) {
        self.now = self.now.max(now);
        self.version = report.version;
        (self.queries_done, self.restored_at) = (report.queries_done, report.restored_at);
        if report.applied > self.applied {
            self.applied = report.applied;
            // Refused only by a node that has halted.
            let _halted = self.node.step(self.now, Input::Applied(report.applied));
        }
        // Not at every report: a read through the log moves no time, and must not put this off.
        let expiry = (report.clock, report.expires_in);
        if expiry != self.expiry {
            self.expiry = expiry;
            self.clock_at = report.expires_in.map(|left| self.now.plus(left));
            self.catch_up_clock();
        }
        if let Some(id) = report.lost {
            let _stale = self.node.step(self.now, Input::SnapshotFailed(id));
        }
        match report.failed {
            Some((index, poison)) if self.node.apply_halted().is_none() => {
                // Of a machine that is about to be replaced: no word about the snapshot.
                if !self.node.is_installing() {
                    let _halted = self.node.step(self.now, Input::ApplyFailed(index));
                }
                // Others can go on with this entry: let them lead.
                if !poison && self.saved_can_lead.is_none() {
                    self.saved_can_lead = Some(self.node.options().can_lead);
                    self.set_can_lead(false);
                }
            }
            None => {
                if let Some(can_lead) = self.saved_can_lead.take() {
                    self.set_can_lead(can_lead);
                }
            }
            Some(_) => {}
        }
    }

    /// Makes the leader's timestamps continue from the state machine's clock.
    ///
    /// A cluster that is restored from a backup starts its timestamps at 0, while the state machine
    /// keeps the old cluster's clock. No session would expire until the timestamps had caught up.
    fn catch_up_clock(&mut self) {
        let (clock, _) = self.expiry;
        if self.node.stamps_below(clock) {
            let _halted = self.node.step(self.now, Input::RaiseStamp(clock));
        }
    }

    fn set_can_lead(&mut self, can_lead: bool) {
        let priority = self.node.options().priority;
        let _halted = self.node.step(self.now, Input::SetEligibility { priority, can_lead });
    }

    /// Proposes a write. Its ticket comes back with [`Event::Written`](super::Event::Written), or
    /// with an `Output::Outcome` that says why not.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended.
    pub fn write(&mut self, now: Instant, write: &Write<M::Command>) -> Result<Ticket, WriteError> {
        let payload = self.encode(write)?;
        self.now = self.now.max(now);
        Ok(self.node.propose(now, payload)?)
    }

    /// Proposes an entry that rejects the write with this serial, unless that write has already run.
    pub(crate) fn write_tombstone(
        &mut self,
        now: Instant,
        session: SessionId,
        numbers: (u64, u64),
    ) -> Result<Ticket, WriteError> {
        self.now = self.now.max(now);
        let session = if self.is_inherited(session) { NO_SESSION } else { session };
        Ok(self.node.propose(now, tombstone(session, numbers))?)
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

    /// The same with a priority, a deadline or a label; the payload of `how` is left out.
    ///
    /// # Errors
    /// [`WriteError`]: definite, nothing was appended or kept.
    pub fn write_with(
        &mut self,
        now: Instant,
        write: &Write<M::Command>,
        how: Proposal,
    ) -> Result<Ticket, WriteError> {
        let payload = self.encode(write)?;
        self.now = self.now.max(now);
        Ok(self.node.propose_with(now, Proposal { payload, ..how })?)
    }

    /// Asks the machine, and arms a watch on what the answer depends on if one is given.
    ///
    /// # Errors
    /// [`ReadError`], as the node says.
    pub fn read(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: M::Query,
        watch: Option<WatchId>,
    ) -> Result<ReadTicket, ReadError> {
        self.ask(now, how, query, watch.map(WatchRequest::New))
    }

    /// The same for a watch that may be armed already, since its answer was lost or the question came
    /// twice: it goes on without a gap.
    pub(crate) fn watch_again(
        &mut self,
        now: Instant,
        watch: WatchId,
        query: M::Query,
    ) -> Result<ReadTicket, ReadError> {
        self.ask(now, ReadRequest::default(), query, Some(WatchRequest::Again(watch)))
    }

    fn ask(
        &mut self,
        now: Instant,
        how: ReadRequest,
        query: M::Query,
        watch: Option<WatchRequest>,
    ) -> Result<ReadTicket, ReadError> {
        self.now = self.now.max(now);
        // The node stops counting a read once it is ready, but it may then wait for the machine half.
        let in_machine = self.queries_sent.saturating_sub(self.queries_done);
        let pending = in_machine.saturating_add(self.queries.len() as u64);
        if in_machine > 0 && pending >= self.node.options().reads_max.into() {
            return Err(ReadError::QueueFull);
        }
        let ticket = self.node.read_with(now, how)?;
        self.queries.insert(ticket, (query, watch));
        Ok(ticket)
    }

    /// Takes a watch back, by a job for the machine half.
    pub fn cancel_watch(&mut self, watch: WatchId) {
        // The job overtakes reads that are not ready yet, so those must not arm the watch later.
        for (_, arming) in self.queries.values_mut() {
            arming.take_if(|arming| arming.id() == watch);
        }
        self.cancelled.push_back(watch);
    }

    /// The term in which this node leads and takes requests.
    fn serving(&self) -> Option<Term> {
        let node = &self.node;
        let leads = node.role() == Role::Leader && node.transfer_status().is_none();
        leads.then(|| node.term())
    }

    fn encode(&mut self, write: &Write<M::Command>) -> Result<Bytes, WriteError> {
        match write {
            Write::RaiseVersion(version) if *version > M::VERSION => {
                return Err(self.version_error(*version, M::VERSION));
            }
            Write::InSession { session, .. } | Write::KeepAlive { session, .. }
                if self.is_inherited(*session) =>
            {
                return Ok(tombstone(NO_SESSION, (0, 0)));
            }
            Write::SetLimits(limits) => {
                limits.check().map_err(WriteError::Limits)?;
                // Replicas may differ in their options, so only the leader judges this.
                if limits.ttl_min_ns <= self.node.options().election_max_ns {
                    let refusal = self.node.refusal().map(WriteError::Node);
                    return Err(refusal.unwrap_or(WriteError::Limits(LimitsError::Election)));
                }
            }
            _ => {}
        }
        match write.command().map(M::needs) {
            Some(needs) if needs > self.version => Err(self.version_error(needs, self.version)),
            _ => {
                self.scratch.clear();
                write.encode::<M>(&mut self.scratch).map_err(WriteError::Format)?;
                Ok(SmallPayload::payload(&mut self.scratch))
            }
        }
    }

    /// Only a leader speaks for its group, and only once its machine has come to an entry of its own
    /// term: below that the version may have been raised.
    #[cold]
    fn version_error(&self, needs: u32, version: u32) -> WriteError {
        let node = &self.node;
        if let Some(refusal) = node.refusal() {
            WriteError::Node(refusal)
        } else if node.role() == Role::Leader && node.term_at(self.applied) == Some(node.term()) {
            WriteError::Version { needs, version }
        } else {
            WriteError::VersionUnknown { needs }
        }
    }

    /// Appends the time if a session may be over and nothing else says so.
    fn tick_clock(&mut self, now: Instant) {
        if self.node.role() == Role::Leader && self.clock_at.is_some_and(|at| at <= now) {
            // The machine says when it is due again. If the entry is refused or lost, so long.
            let again_after = self.node.options().election_max_ns;
            self.clock_at = Some(now.plus(again_after));
            let open = |at: LogPosition| at.term == self.node.term() && at.index > self.applied;
            if !self.clock_entry.is_some_and(open) && self.node.propose(now, clock_entry()).is_ok()
            {
                self.clock_entry = Some(self.node.last());
            }
        }
    }
}

/// A payload beside its own count of references: `Bytes` allocates a second time for that when it is
/// first shared, and every entry is.
struct SmallPayload {
    length: u8,
    bytes: [u8; Self::BYTES_MAX],
}

impl SmallPayload {
    const BYTES_MAX: usize = 39;

    /// The payload that stands in `scratch`, which is free again afterwards.
    fn payload(scratch: &mut Vec<u8>) -> Bytes {
        let length = scratch.len();
        if length > Self::BYTES_MAX {
            return Bytes::copy_from_slice(scratch);
        }
        // Copies of one known size are moves, and any other is a call.
        scratch.extend_from_slice(&[0; Self::BYTES_MAX]);
        let bytes = scratch.first_chunk().copied().unwrap_or([0; Self::BYTES_MAX]);
        Bytes::from_owner(Self { length: u8::try_from(length).unwrap_or_default(), bytes })
    }
}

impl AsRef<[u8]> for SmallPayload {
    fn as_ref(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.length)).unwrap_or_default()
    }
}

/// What an operator asks of the node, as of a whole [`Replica`](super::Replica).
impl<M: Format> ProtocolHalf<M> {
    /// As [`Node::change`].
    ///
    /// # Errors
    /// [`ChangeError`]: definite, nothing was appended.
    pub fn change(&mut self, now: Instant, change: ConfigChange) -> Result<Change, ChangeError> {
        self.node.change(now, change)
    }

    /// As [`Node::transfer`].
    ///
    /// # Errors
    /// [`TransferError`]: definite, nothing was begun.
    pub fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        self.node.transfer(now, request)
    }

    /// As [`Node::bootstrap`].
    ///
    /// # Errors
    /// [`BootstrapError`]: nothing was changed.
    pub fn bootstrap(
        &mut self,
        now: Instant,
        bootstrap: Bootstrap,
    ) -> Result<OperationTicket, BootstrapError> {
        self.node.bootstrap(now, bootstrap)
    }

    /// As [`Node::take_snapshot`].
    ///
    /// # Errors
    /// [`TakeSnapshotError`]: definite, nothing was begun.
    pub fn take_snapshot(&mut self, now: Instant) -> Result<(), TakeSnapshotError> {
        self.node.take_snapshot(now)
    }
}
