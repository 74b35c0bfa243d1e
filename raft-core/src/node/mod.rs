//! The node: one input at a time, settled into outputs.
//!
//! `step` takes one fact and changes state; `poll` on an empty outbox *settles*, that is, derives
//! all work due now from the state. Nothing is emitted in between, so a thousand proposals before
//! one settle make one write and one append per peer, and whatever a slow disk holds back is
//! recomputed, not queued. Thesis Fig. 3.1.

pub(crate) mod boot;
pub(crate) mod bootstrap;
pub(crate) mod digest;
pub(crate) mod due;
pub(crate) mod election;
pub(crate) mod fast;
pub(crate) mod invariant;
pub(crate) mod judge;
pub(crate) mod lifecycle;
pub(crate) mod membership;
pub(crate) mod operations;
pub(crate) mod outbox;
pub(crate) mod read;
pub(crate) mod receive;
pub(crate) mod recovery;
pub(crate) mod replicate;
pub(crate) mod role;
pub(crate) mod settle;
pub(crate) mod skip;
pub(crate) mod snapshot;
pub(crate) mod stall;
pub(crate) mod state;
pub(crate) mod status;
#[cfg(feature = "serde")]
pub(crate) mod stored;
pub(crate) mod timer;
pub(crate) mod transfer;
pub(crate) mod write;

use alloc::{boxed::Box, sync::Arc, vec::Vec};

use crate::{
    base::{cached::Cached, lazy::Lazy},
    error::{HaltReason, Rejected},
    input::{Accepted, Capacity, Changed, Input, Issued},
    log::{Log, skips::Skips},
    membership::{configuration::Configuration, markers::Markers, pending::Changes, seat::Seat},
    message::{Envelope, Message},
    node::{
        due::NextDeadline,
        outbox::Outbox,
        stall::Watchdog,
        state::{Election, Machine, OwnPromise, Requests},
    },
    note::Note,
    options::Options,
    output::Output,
    peer::Peer,
    role::{answer::ReplyState, heard::KnownCommit, state::RoleState, transfer::Handover},
    settings::Settings,
    snapshot::state::Snapshots,
    status::Counters,
    storage::{
        DisableReason,
        write_queue::{TrackedHardState, WriteQueue},
    },
    types::{BootId, Incarnation, Instant, LogIndex, NodeId, Role, Term},
};

/// One server of one Raft group: a value, fed by [`Node::step`] and drained by [`Node::poll`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "stored::StoredNode", into = "stored::StoredNode"))]
// In memory as it stands here: first what a tick with nothing due reads, then what replication
// needs. Of ten thousand idle groups every line that need not be read is time.
#[repr(C)]
pub struct Node {
    outbox: Outbox,
    unsettled: bool,
    /// Nothing but replication is under way, see `fast/`.
    fast: bool,
    /// The newest step came with a time before an earlier one.
    clock_back: bool,
    halt_told: bool,
    /// The disk lost what it had acknowledged.
    quarantined: bool,
    /// Some configuration in force during this boot had this node in it.
    was_member: bool,
    capacity: Capacity,
    /// What this node is in it.
    own_seat: Seat,
    now: Instant,
    /// When the next tick is due, if that was worked out since anything changed.
    due: Cached<NextDeadline>,
    /// What changed since the last step that was accepted, told with the next.
    accepted: Accepted,
    /// Shared between the groups of a host until one of them differs.
    options: Arc<Options>,
    /// All other members and a few unknown senders, ascending.
    peers: Vec<Peer>,
    snapshots: Box<Snapshots>,
    counters: Lazy<Counters>,
    /// The box of the newest append, in which its answer will travel. Whoever is idle has none.
    spare: Cached<Option<Box<Envelope>>>,
    role: RoleState,
    leader: Option<NodeId>,
    /// The last valid message from a leader: from whom, when.
    contact: Option<(NodeId, Instant)>,
    election: Election,
    answer: ReplyState,
    /// Highest index known to equal this term's leader's log.
    verified: LogIndex,
    commit: LogIndex,
    /// What is committed elsewhere.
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
    /// Label of the last entry; `None` if that entry left memory and nothing followed it.
    last_label: Option<u64>,
    /// The configuration in force: the newest of the log.
    configuration: Configuration,
    markers: Markers,
    /// The group's settings, as committed here.
    settings: Settings,
    boot_id: BootId,
    booted_at: Instant,
    fetches: u64,
    changes: Lazy<Changes>,
    skips: Skips,
    /// Whether disk and machine get on.
    watchdog: Lazy<Watchdog>,
    /// Why this node is out of service, as last told to the driver.
    told_disabled: Lazy<Option<DisableReason>>,
    role_since: Instant,
    notes: Lazy<Vec<Note>>,
    announced: (Role, Term),
    halted: Lazy<Option<HaltReason>>,
    /// Counts by reason; empty until the first refusal.
    rejections: Lazy<Vec<u64>>,
    clock_regressions: u64,
}

/// Notes kept between two settles; more are dropped.
const NOTES_MAX: usize = 64;

impl Node {
    /// Takes one fact at local time `now`, read after the fact existed. A `now` below an earlier
    /// one is raised to it and counted; no input is lost for it.
    ///
    /// # Errors
    /// [`Rejected`]: nothing changed but a counter.
    #[inline(always)]
    pub fn step(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        // The fast path takes what plain replication consists of, and hands all else to
        // `step_slow`.
        self.step_fast(now, input)
    }

    /// Takes any input in any situation.
    #[inline(never)]
    pub(crate) fn step_slow(&mut self, now: Instant, input: Input) -> Result<Accepted, Rejected> {
        self.clock_back = now < self.now;
        if self.clock_back {
            self.clock_regressions = self.clock_regressions.saturating_add(1);
        } else {
            self.now = now;
        }
        let Accepted { changed, log_from, .. } = self.accepted;
        let result = if self.halted.is_some() { Err(Rejected::Halted) } else { self.route(input) };
        match result {
            Ok(()) => {
                if self.clock_back {
                    self.void_lease();
                }
                // Field by field: a copy as a whole would wait for the stores to each of them.
                let Accepted { changed, log_from, issued } = self.accepted;
                self.accepted = Accepted::default();
                Ok(Accepted { changed, log_from, issued })
            }
            Err(rejected) => {
                self.accepted = Accepted { changed, log_from, issued: Issued::Nothing };
                self.count_refusal(rejected);
                // A refusal leaves nothing behind, but for the one that is about the clock itself:
                // who was told that there is no lease must not get one by asking again.
                if self.clock_back && rejected == Rejected::LeaseUnavailable {
                    self.void_lease();
                }
                Err(rejected)
            }
        }
    }

    #[cold]
    fn count_refusal(&mut self, rejected: Rejected) {
        self.rejections.resize(Rejected::COUNT, 0);
        if let Some(count) = self.rejections.get_mut(rejected as usize) {
            *count = count.saturating_add(1);
        }
        // The reason of a refusal is worth a look too.
        self.unsettled |= !self.notes.is_empty();
    }

    /// Hands an input to its handler.
    fn route(&mut self, input: Input) -> Result<(), Rejected> {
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
        }
        self.fast &= is_replication;
        self.snapshots.supply_due |= !is_replication;
        self.unsettled = true;
        self.due = Cached::default();
        Ok(())
    }

    /// Hands out one piece of work. On an empty outbox it first derives all work due now; `None`
    /// means there is none until the next step.
    #[inline]
    pub fn poll(&mut self) -> Option<Output> {
        if self.outbox.is_empty() && (self.unsettled || self.due.known().is_none()) {
            self.refill();
        }
        self.outbox.pop_front()
    }

    /// Derives all work due now. If there is none, the next tick's time stands until something
    /// changes.
    // Apart from `poll`, most of whose calls only pop.
    #[inline(never)]
    fn refill(&mut self) {
        if core::mem::take(&mut self.unsettled) {
            if self.fast {
                self.settle_fast();
            } else {
                self.due = Cached::default();
                self.settle();
                // What a settle leaves for the next one waits for no step.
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

    /// Gives leadership up, and lets others try first.
    pub(crate) fn step_down(&mut self) {
        self.become_follower(self.hard.term, None);
        self.election.at = self.election.at.max(self.now.plus(self.options.election_max_ns));
    }

    /// Stops for this boot. What was not yet handed out never will be.
    pub(crate) fn halt(&mut self, reason: HaltReason) {
        if self.halted.is_none() {
            self.halted.set(Some(reason));
            self.unsettled = true;
            self.changed(Changed::LIFECYCLE);
        }
    }

    /// Something changed that the answer to the next step tells.
    #[inline(always)]
    pub(crate) fn changed(&mut self, what: Changed) {
        self.accepted.changed.set(what);
        self.fast &= !what.any(fast::LEAVES);
    }

    pub(crate) fn note(&mut self, note: Note) {
        if self.options.notes && self.notes.len() < NOTES_MAX {
            self.notes.push(note);
            self.leave_fast_path();
        }
    }

    pub(crate) fn peer(&self, id: NodeId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    pub(crate) fn peer_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }

    /// Runs `visit` for each peer with the rest of the node at hand.
    pub(crate) fn with_peers(&mut self, mut visit: impl FnMut(&mut Self, &mut Peer)) {
        let mut peers = core::mem::take(&mut self.peers);
        for peer in &mut peers {
            visit(self, peer);
        }
        self.peers = peers;
    }

    /// Puts a message into the outbox. Its gate is open, and our term is durable.
    pub(crate) fn send(&mut self, peer: &Peer, message: Message) {
        self.send_to(peer.address(&message), message);
    }

    /// The same, to a peer and the incarnation of its disk.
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
