//! The [`Node`] type, and the dispatch of inputs and outputs (thesis Fig. 3.1).
//!
//! `step` processes one input and only updates state. When `poll` finds the outbox empty, it
//! *settles* the node, which means that it derives all pending work from the current state. As a
//! result, a thousand proposals before one `poll` produce one write and one append per peer. Work
//! that waits for a slow disk is recomputed later instead of being queued.

pub(crate) mod boot;
pub(crate) mod bootstrap;
mod budget;
mod diagnostics;
pub(crate) mod digest;
pub(crate) mod due;
pub(crate) mod election;
pub(crate) mod fast;
pub(crate) mod idle;
pub(crate) mod invariant;
pub(crate) mod lifecycle;
pub(crate) mod membership;
pub(crate) mod operations;
pub(crate) mod outbox;
mod pace;
pub(crate) mod read;
pub(crate) mod receive;
pub(crate) mod recovery;
pub(crate) mod replicate;
pub(crate) mod role;
pub(crate) mod settle;
pub(crate) mod skip;
pub(crate) mod snapshot;
pub(crate) mod stall;
pub(crate) mod status;
#[cfg(feature = "tap")]
pub mod tap;
pub(crate) mod timer;
pub(crate) mod transfer;
pub(crate) mod validate;
pub(crate) mod write;

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy},
    error::{HaltReason, Rejected},
    input::{Accepted, Capacity, Changed, Input, Issued},
    log::{Log, skips::Skips},
    machine::Machine,
    membership::{
        configuration::Configuration, gaps::DataGaps, markers::Markers, own::OwnMembership,
        pending::Changes, seat::Seat,
    },
    message::{Envelope, Message},
    node::{diagnostics::Diagnostics, due::NextDeadline, outbox::Outbox},
    note::Note,
    options::Options,
    output::Output,
    peer::Peer,
    requests::pending::Requests,
    role::{
        answer::ReplyState, election::Election, heard::KnownCommit, promise::OwnPromise,
        state::RoleState, transfer::Handover,
    },
    settings::Settings,
    snapshot::state::Snapshots,
    status::Counters,
    storage::{
        DisableReason,
        write_queue::{TrackedHardState, WriteQueue},
    },
    types::{BootId, Incarnation, Instant, LogIndex, NodeId, Role, Term},
    watchdog::Watchdog,
};

/// One member of one Raft group.
///
/// Create a node with [`Node::boot`]. Pass it events with [`Node::step`] or with request methods
/// such as [`Node::propose`], and then call [`Node::poll`] until it returns `None`, carrying out
/// each [`Output`] as [the driver contract](crate#the-driver-contract) requires. Send
/// [`Input::Tick`] when [`Node::deadline`] is reached.
///
/// A node is a plain value that performs no I/O. Its behaviour is fully determined by its boot
/// arguments and the calls made on it.
///
/// # Examples
///
/// ```
/// use raft_core::{Boot, Configuration, HardState, Input, Node, Options, Output, Role};
/// use raft_core::{BootId, ClusterId, GroupId, Incarnation, Instant, NodeId};
///
/// let hard_state = HardState::new(ClusterId(7), GroupId(1), NodeId(1), Incarnation(1));
/// let boot = Boot::new(BootId(1), 42, hard_state, Configuration::new([NodeId(1)])?);
/// let mut node = Node::boot(Options::default(), boot, Instant(0))?;
///
/// // A sole voter elects itself as soon as its vote is durable.
/// while node.role() != Role::Leader {
///     let now = node.deadline().unwrap_or(Instant(0));
///     node.step(now, Input::Tick)?;
///     while let Some(output) = node.poll() {
///         if let Output::Persist(write) = output {
///             // A real driver writes to disk and syncs before it acknowledges.
///             node.step(now, Input::Persisted(write.ack))?;
///         }
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
// `repr(C)` keeps the fields in this order: first those that an idle tick reads, then those that
// replication needs. With ten thousand idle groups, every cache line avoided saves time.
#[repr(C)]
pub struct Node {
    outbox: Outbox,
    /// Whether the state has changed since outputs were last built.
    unsettled: bool,
    /// Whether the node is in steady-state replication and may use the fast path (see `fast/`).
    fast: bool,
    /// Whether the time passed to the latest step was earlier than a previous one.
    clock_back: bool,
    /// Whether `Output::Halted` has been emitted.
    halt_reported: bool,
    /// Whether boot found that the disk had lost acknowledged data.
    quarantined: bool,
    capacity: Capacity,
    /// This node's role in the active configuration.
    own_seat: Seat,
    now: Instant,
    /// The cached time of the next deadline.
    due: Cached<NextDeadline>,
    /// The changes accumulated since the last accepted step, which the next accepted step returns.
    accepted: Accepted,
    /// The options, shared copy-on-write between the groups of a host.
    options: Arc<Options>,
    /// The other members and a few non-members that sent requests, sorted by id.
    peers: Vec<Peer>,
    snapshots: Box<Snapshots>,
    counters: Lazy<Counters>,
    /// The allocation of an append message, which is kept until the next reply reuses it.
    spare: Cached<Option<Box<Envelope>>>,
    role: RoleState,
    leader: Option<NodeId>,
    /// The sender and arrival time of the last valid message from a leader.
    contact: Option<(NodeId, Instant)>,
    election: Election,
    /// The state from which a follower builds its next append reply.
    answer: ReplyState,
    /// The highest index at which this log is known to match the current leader's.
    verified: LogIndex,
    commit: LogIndex,
    /// The commit indexes that leaders have reported, used to compute this node's lag and
    /// staleness.
    heard: KnownCommit,
    machine: Machine,
    promise: OwnPromise,
    handover: Lazy<Handover>,
    hard: TrackedHardState,
    log: Log,
    writes: WriteQueue,
    requests: Requests,
    /// The replicated timestamp of the last entry. It may be outdated while `last_label` is `None`.
    last_stamp: u64,
    /// The application-defined number (label) of the last entry, or `None` if it is unknown because
    /// that entry is not in memory.
    last_label: Option<u64>,
    /// The active configuration, which is the newest one in the log.
    configuration: Configuration,
    markers: Markers,
    /// The group's settings as of this node's commit index.
    settings: Settings,
    boot_id: BootId,
    booted_at: Instant,
    /// The number of the latest `ReadEntries` request.
    fetches: u64,
    changes: Lazy<Changes>,
    own_membership: OwnMembership,
    /// The role when `RoleChanged` was last considered.
    announced_role: Role,
    gaps: Lazy<DataGaps>,
    skips: Skips,
    /// Stall detection for the disk and the state machine.
    watchdog: Lazy<Watchdog>,
    /// The disable reason that was last reported to the driver.
    reported_disabled: Lazy<Option<DisableReason>>,
    role_since: Instant,
    diagnostics: Lazy<Diagnostics>,
    /// The term when `RoleChanged` was last considered.
    announced_term: Term,
    halted: Lazy<Option<HaltReason>>,
}

impl Node {
    /// Processes one input. Call [`Node::poll`] afterwards to collect the resulting work. Several
    /// steps may precede a poll, which batches their writes and messages.
    ///
    /// `now` is the driver's monotonic time, and must be read after the input has arrived. If `now`
    /// is earlier than in a previous step, the node keeps the later time, counts a clock
    /// regression, and still processes the input.
    ///
    /// # Errors
    /// Returns [`Rejected`] if the input is invalid or cannot be accepted in the current state. The
    /// node is unchanged, except for its time and diagnostics. If a lease read is rejected after a
    /// clock regression, the lease is also discarded.
    #[inline(always)]
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        #[cfg(feature = "tap")]
        if tap::is_set() {
            return tap::step(self, now, input);
        }

        // The fast path handles steady-state replication and passes everything else to the slow
        // path.
        self.step_fast(now, input)
    }

    /// Processes an input on the slow path, which handles every input in every state.
    #[inline(never)]
    pub(crate) fn step_slow(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.clock_back = now < self.now;
        if self.clock_back {
            self.diagnostics.count_clock_regression();
        } else {
            self.now = now;
        }

        let Accepted { changed, log_from, .. } = self.accepted;
        let result =
            if self.halted.is_some() { Err(Rejected::Halted) } else { self.dispatch(input) };
        match result {
            Ok(()) => {
                if self.clock_back {
                    self.void_lease();
                }

                // Copy field by field, because a whole-struct copy would stall on the recent stores
                // to its fields.
                let Accepted { changed, log_from, issued } = self.accepted;
                self.accepted = Accepted::default();
                Ok(Accepted { changed, log_from, issued })
            }
            Err(rejected) => {
                self.accepted = Accepted { changed, log_from, issued: Issued::Nothing };
                self.count_rejection(rejected);

                // The only rejection with a side effect: after a clock regression has denied a
                // lease read, a retry must not succeed on the same lease.
                if self.clock_back && rejected == Rejected::LeaseUnavailable {
                    self.void_lease();
                }
                Err(rejected)
            }
        }
    }

    #[cold]
    fn count_rejection(&mut self, rejected: Rejected) {
        self.diagnostics.count_rejection(rejected);

        // A rejection may have recorded a note, which the next poll must emit.
        self.unsettled |= self.diagnostics.has_notes();
    }

    /// Dispatches an input to its handler.
    fn dispatch(&mut self, input: Input) -> Result<(), Rejected> {
        let is_replication = fast::is_replication(&input);
        match input {
            Input::Tick => {
                if self.deadline().is_none_or(|at| self.now < at) {
                    return Ok(());
                }
                self.on_tick();
            }
            Input::Receive(envelope) => self.on_receive(envelope)?,
            Input::Persisted(ack) => self.on_persisted(ack)?,
            Input::Applied(upto) => self.on_applied(upto)?,
            Input::Propose(payload) => self.on_propose(payload)?,
            Input::Read => self.on_read()?,
            Input::PersistFailed(ack) => self.on_persist_failed(ack)?,
            Input::EntriesRead { id, entries } => self.on_entries_read(id, entries)?,
            Input::EntriesReadFailed { id, failure } => self.on_entries_failed(id, failure)?,
            Input::StepDown => self.on_step_down()?,
            Input::ProposeWith(proposal) => self.on_propose_with(*proposal)?,
            Input::ReadWith(request) => self.on_read_with(request)?,
            Input::ChangeConfig(change) => self.on_change_config(change)?,
            Input::TransferLeader(request) => self.on_transfer(request)?,
            Input::CancelTransfer => self.on_cancel_transfer()?,
            Input::Campaign { min_term } => self.on_campaign(min_term)?,
            Input::ForgetLeader => self.on_forget_leader()?,
            Input::SetEligibility { priority, can_lead } => {
                self.on_set_eligibility(priority, can_lead)?;
            }
            Input::Bootstrap(bootstrap) => self.on_bootstrap(*bootstrap)?,
            Input::TakeSnapshot => self.on_take_snapshot()?,
            Input::SnapshotTaken(taken) => self.on_snapshot_taken(taken)?,
            Input::SnapshotFailed(id) => self.on_snapshot_failed(id)?,
            Input::SnapshotSent(id) => self.on_snapshot_sent(id)?,
            Input::SnapshotSendFailed { id, failure } => {
                self.on_snapshot_send_failed(id, failure)?;
            }
            Input::SnapshotReceived(received) => self.on_snapshot_received(*received)?,
            Input::Unreachable(peer) => self.on_unreachable(peer)?,
            Input::Capacity(capacity) => self.on_capacity(capacity),
            Input::ApplyFailed(index) => self.on_apply_failed(index)?,
            Input::Disable(reason) => self.on_disable(reason)?,
            Input::Enable => self.on_enable()?,
            Input::SkipEntry { index, digest } => self.on_skip_entry(index, digest)?,
            Input::UnsafeRecover(plan) => self.on_unsafe_recover(&plan)?,
            Input::AcceptRecovery(plan) => self.on_accept_recovery(&plan)?,
            Input::Shutdown => self.halt(HaltReason::Shutdown),
            Input::RaiseStamp(stamp) => self.on_raise_stamp(stamp),
            Input::Resume(alive_at) => self.on_resume(alive_at),
            Input::Compact(index) => self.compact_below_snapshot(index),
            Input::EntriesLost(upto) => self.on_entries_lost(upto)?,
            Input::DiscardEntries(from) => self.on_discard_entries(from)?,
        }

        self.fast &= is_replication;
        if !is_replication {
            self.snapshots.recheck_peers();
        }
        self.unsettled = true;
        self.due = Cached::default();
        Ok(())
    }

    /// Returns the next piece of work for the driver, or `None` if there is none until the next
    /// step.
    ///
    /// When no outputs are queued, this first builds all outputs that follow from the steps so far.
    /// Carry them out as [the driver contract](crate#the-driver-contract) requires. Polling may
    /// change [`Node::deadline`].
    #[inline]
    pub fn poll(&mut self) -> Option<Output> {
        #[cfg(feature = "tap")]
        if tap::is_set() {
            return tap::poll(self);
        }

        if self.outbox.is_empty() && (self.unsettled || self.due.known().is_none()) {
            self.refill();
        }
        self.outbox.pop_front()
    }

    /// Builds all pending outputs. If there are none, caches the next deadline.
    // Separate from `poll`, because most polls only pop an output.
    #[inline(never)]
    fn refill(&mut self) {
        if core::mem::take(&mut self.unsettled) {
            if self.fast {
                self.settle_fast();
            } else {
                self.due = Cached::default();
                self.settle();
                // A pass may leave work for a second pass, which must not wait for another step.
                if self.outbox.is_empty() && core::mem::take(&mut self.unsettled) {
                    self.settle();
                }
            }
        }

        if self.outbox.is_empty() && self.due.known().is_none() {
            self.due = Cached::at(self.next_deadline());
        }
    }

    fn on_step_down(&mut self) -> Result<(), Rejected> {
        if !matches!(self.role, RoleState::Leader(_)) {
            return Err(self.not_leader());
        }

        self.step_down();
        Ok(())
    }

    /// Steps down, and delays this node's next election so that other nodes can campaign first.
    pub(crate) fn step_down(&mut self) {
        self.become_follower(self.hard.term, None);
        self.election.postpone_to(self.now.plus(self.options.election_max_ns));
    }

    /// Halts the node until it is restarted. Work that has not been built into outputs yet is
    /// abandoned.
    pub(crate) fn halt(&mut self, reason: HaltReason) {
        if self.halted.is_none() {
            self.halted.set(Some(reason));
            self.unsettled = true;
            self.changed(Changed::LIFECYCLE);
        }
    }

    /// Records a state change, to be reported in the result of the current or next accepted step.
    #[inline(always)]
    pub(crate) fn changed(&mut self, change: Changed) {
        self.accepted.changed.set(change);
        self.fast &= !change.any(fast::SLOW_PATH_CHANGES);
    }

    pub(crate) fn note(&mut self, note: Note) {
        if self.options.notes && self.diagnostics.record(note) {
            self.leave_fast_path();
        }
    }

    pub(crate) fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    pub(crate) fn peer_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }

    /// Calls `visit` for each peer with mutable access to the rest of the node. The node's peer
    /// list is empty during the call.
    pub(crate) fn with_peers(&mut self, mut visit: impl FnMut(&mut Self, &mut Peer)) {
        let mut peers = core::mem::take(&mut self.peers);
        for peer in &mut peers {
            visit(self, peer);
        }
        self.peers = peers;
    }

    /// Queues a message to `peer`. The current term and everything else that the message depends on
    /// must be durable.
    pub(crate) fn send(&mut self, peer: &Peer, message: Message) {
        self.send_to(peer.address(&message), message);
    }

    /// Like [`Node::send`], for the peer with this `id`. Sends nothing if there is no such peer.
    pub(crate) fn send_to_peer(&mut self, id: NodeId, message: Message) {
        if let Some(peer) = self.peer(id) {
            self.send_to(peer.address(&message), message);
        }
    }

    /// Queues a message to the given node id and incarnation. The current term and everything else
    /// that the message depends on must be durable.
    pub(crate) fn send_to(&mut self, address: (NodeId, Incarnation), message: Message) {
        debug_assert_eq!(
            self.writes.durable_hard(&self.hard).term,
            self.hard.term,
            "inv:persist-before-send"
        );

        self.counters.sent(message.kind());
        let envelope = Envelope::boxed(&self.hard, address, || message);
        self.outbox.emit(|| Output::Send(envelope));
    }
}
