//! Proposals: which of them a node takes, and how one becomes an entry of the leader's log.
//!
//! Everything is judged before anything is appended, so a refusal is definite. High priority is
//! appended at once; low priority, and what a candidate may keep, waits for a later settle
//! (`deferred.rs`). Thesis §3.5.

use bytes::Bytes;

use crate::{
    error::{ProposeError, Rejected},
    input::{Accepted, Capacity, Changed, Input, Issued},
    log::{Entry, EntryKind},
    node::Node,
    requests::{deferred::DeferredUsage, proposal::Proposal},
    role::state::RoleState,
    types::{
        Instant, Lifecycle, LogIndex, LogPosition, Membership, NUMBER_MAX, Priority, Role, Ticket,
    },
};

/// What becomes of a proposal at a node that does not refuse it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    /// Appended.
    Append,
    /// Kept until the election is decided, and what was kept before it is appended.
    Defer,
}

impl Node {
    /// Proposes a command of high priority. With `Options::buffer_while_candidate` the ticket may
    /// be a deferred one, see [`Node::propose_with`].
    ///
    /// # Errors
    /// [`ProposeError`]: definite, nothing was appended.
    pub fn propose(&mut self, now: Instant, payload: Bytes) -> Result<Ticket, ProposeError> {
        let result = self.step_propose(now, payload);
        self.proposed(result, Priority::High)
    }

    /// Takes a command of high priority.
    pub(crate) fn on_propose(&mut self, payload: Bytes) -> Result<(), Rejected> {
        let admission = self.admit_proposal()?;
        if payload.len() as u64 > self.options.entry_bytes_max {
            return Err(Rejected::TooLarge);
        }
        match admission {
            Admission::Append => self.append_command(payload, 0),
            Admission::Defer => self.defer(Proposal { payload, ..Proposal::default() }),
        }
    }

    pub(crate) fn on_propose_with(&mut self, proposal: Proposal) -> Result<(), Rejected> {
        let admission = self.admit_proposal()?;
        if proposal.deadline.is_some_and(|at| at <= self.now) {
            return Err(Rejected::DeadlinePassed);
        }
        if proposal.payload.len() as u64 > self.options.entry_bytes_max {
            return Err(Rejected::TooLarge);
        }
        if admission == Admission::Append && proposal.priority == Priority::High {
            self.append_command(proposal.payload, proposal.label)
        } else {
            self.defer(proposal)
        }
    }

    /// Proposes a command with a priority, a deadline, a label.
    ///
    /// The ticket is that of the log if the proposal was appended, else one for which
    /// [`Ticket::is_deferred`] holds: then `Output::Admitted` names the log's ticket once it is
    /// appended, or `Outcome::Refused` says that it never will be.
    ///
    /// # Errors
    /// [`ProposeError`]: definite, nothing was appended or kept.
    pub fn propose_with(
        &mut self,
        now: Instant,
        proposal: Proposal,
    ) -> Result<Ticket, ProposeError> {
        let priority = proposal.priority;
        let result = self.step(now, Input::ProposeWith(alloc::boxed::Box::new(proposal)));
        self.proposed(result, priority)
    }

    /// The answer to a proposal, spelled out.
    #[inline]
    fn proposed(
        &self,
        result: Result<Accepted, Rejected>,
        priority: Priority,
    ) -> Result<Ticket, ProposeError> {
        match result {
            Ok(Accepted {
                issued: Issued::Proposal(ticket) | Issued::Deferred(ticket), ..
            }) => Ok(ticket),
            Ok(_) => Err(self.explain_refusal(Rejected::Halted, priority)),
            Err(rejected) => Err(self.explain_refusal(rejected, priority)),
        }
    }

    /// Why this node takes no proposal at all now.
    #[cfg(feature = "rsm")]
    pub(crate) fn refusal(&self) -> Option<ProposeError> {
        let refused = self.admit_proposal().err()?;
        Some(self.explain_refusal(refused, Priority::High))
    }

    #[cold]
    fn explain_refusal(&self, refused: Rejected, priority: Priority) -> ProposeError {
        match refused {
            Rejected::NotLeader => ProposeError::NotLeader { hint: self.leader_hint() },
            Rejected::ElectionInProgress => {
                ProposeError::ElectionInProgress { term: self.hard.term }
            }
            Rejected::NotInGroup => ProposeError::NotInGroup,
            Rejected::Disabled => ProposeError::Disabled { reason: self.disabled() },
            Rejected::Quarantined => ProposeError::Quarantined,
            Rejected::Transferring => ProposeError::Transferring { to: self.transferring() },
            Rejected::ApplyHalted => ProposeError::ApplyHalted { at: *self.machine.failed },
            Rejected::DeadlinePassed => ProposeError::DeadlinePassed,
            Rejected::TooLarge => ProposeError::TooLarge { max: self.options.entry_bytes_max },
            Rejected::QueueFull => ProposeError::QueueFull { priority },
            Rejected::ApplyQueueFull => {
                let (entries, bytes) = self.apply_backlog();
                ProposeError::ApplyQueueFull { entries, bytes }
            }
            Rejected::CommitStalled => ProposeError::CommitStalled,
            Rejected::DiskHangs => ProposeError::DiskHangs,
            Rejected::MachineHangs => ProposeError::MachineHangs,
            _ => ProposeError::Halted,
        }
    }

    /// Whether the machine is fit to answer reads that this leader takes.
    pub(crate) fn check_state_machine(&self) -> Result<(), Rejected> {
        if self.machine.failed.is_some() {
            return Err(Rejected::ApplyHalted);
        }
        let full = self.apply_queue_full(&DeferredUsage::default());
        if full { Err(Rejected::ApplyQueueFull) } else { Ok(()) }
    }

    /// Whether this node takes proposals at all.
    fn admit_proposal(&self) -> Result<Admission, Rejected> {
        let admission = match &self.role {
            RoleState::Leader(leader) if leader.transfer.is_some() => {
                return Err(Rejected::Transferring);
            }
            RoleState::Leader(_) if self.leads_as_witness() => return Err(Rejected::Transferring),
            RoleState::Leader(_) => {
                self.check_not_stalled()?;
                // What came before it may not be appended yet.
                if self.requests.deferred.waiting().0 > 0 {
                    Admission::Defer
                } else {
                    Admission::Append
                }
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate
                if self.options.buffer_while_candidate =>
            {
                Admission::Defer
            }
            _ => return Err(self.not_leader()),
        };
        if self.machine.failed.is_some() { Err(Rejected::ApplyHalted) } else { Ok(admission) }
    }

    /// The refusal of a node that does not lead.
    pub(crate) fn not_leader(&self) -> Rejected {
        match self.lifecycle() {
            Lifecycle::Disabled => return Rejected::Disabled,
            Lifecycle::Quarantined => return Rejected::Quarantined,
            Lifecycle::Halted => return Rejected::Halted,
            Lifecycle::Running => {}
        }
        match (self.role(), self.membership()) {
            (Role::Candidate | Role::PreCandidate, _) => Rejected::ElectionInProgress,
            (_, Membership::Blank | Membership::Removed) => Rejected::NotInGroup,
            (Role::Follower | Role::Leader, _) => Rejected::NotLeader,
        }
    }

    /// Appends a command of high priority, or says which limit it meets.
    pub(crate) fn append_command(&mut self, payload: Bytes, label: u64) -> Result<(), Rejected> {
        self.check_append(payload.len() as u64)?;
        let (_, ticket) = self.append_proposal(payload, label);
        self.accepted.issued = Issued::Proposal(ticket);
        Ok(())
    }

    /// Whether a command of high priority and `size` bytes may be appended now. What low ones hold
    /// of the limits does not count against it.
    pub(crate) fn check_append(&mut self, size: u64) -> Result<(), Rejected> {
        let spared = self.requests.deferred.outstanding(self.machine.handed, self.machine.applied);
        self.check_append_beyond(size, spared)
    }

    /// The same, where what low ones hold is `spared`.
    #[inline(always)]
    pub(crate) fn check_append_beyond(
        &mut self,
        size: u64,
        spared: DeferredUsage,
    ) -> Result<(), Rejected> {
        let open = self.requests.tickets.open_count().saturating_sub(spared.open);
        if open >= self.options.proposals_max {
            return Err(Rejected::QueueFull);
        }
        if self.apply_queue_full(&spared) {
            return Err(Rejected::ApplyQueueFull);
        }
        self.check_store(1, size, &spared)
    }

    /// Appends a command that was admitted.
    #[inline(always)]
    pub(crate) fn append_proposal(&mut self, payload: Bytes, label: u64) -> (LogIndex, Ticket) {
        let kind = EntryKind::COMMAND;
        let index = self.append_own(Entry { kind, label, payload, ..Entry::default() });
        (index, self.requests.tickets.mint(index))
    }

    /// Whether the tail can hold this much more once what is durable has left it.
    #[inline(always)]
    pub(crate) fn tail_has_room(&mut self, entries: u64, bytes: u64) -> bool {
        self.tail_has_room_beyond(entries, bytes, &DeferredUsage::default(), self.writes.durable())
    }

    /// Whether it can once what is at or below `settled` has left it; what `spared` holds is not
    /// counted.
    #[inline(always)]
    pub(crate) fn tail_has_room_beyond(
        &mut self,
        entries: u64,
        bytes: u64,
        spared: &DeferredUsage,
        settled: LogIndex,
    ) -> bool {
        let entries_max = self.options.tail_entries_max.saturating_add(spared.entries);
        let bytes_max = self.options.tail_bytes_max.saturating_add(spared.bytes);
        let (Some(entries_max), Some(bytes_max)) =
            (entries_max.checked_sub(entries), bytes_max.checked_sub(bytes))
        else {
            return false;
        };
        // A refusal changes nothing, so nothing leaves unless that makes the room.
        self.log.evict_if_enough(settled, entries_max, bytes_max)
    }

    /// Whether this node leads and its clock is behind `stamp`.
    #[cfg(feature = "rsm")]
    pub(crate) fn stamps_below(&self, stamp: u64) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.clock.stamp() < stamp)
    }

    pub(crate) fn on_raise_stamp(&mut self, stamp: u64) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.clock.raise(stamp);
        }
    }

    /// Appends an entry of the core's own in the middle of a leadership.
    pub(crate) fn append_for_core(&mut self, entry: Entry) -> LogIndex {
        debug_assert_eq!(self.role(), Role::Leader, "only a leader creates entries");
        let index = self.append_own(entry);
        self.requests.tickets.mint_for_core(index);
        index
    }

    /// Appends one entry as leader, stamped.
    // One copy of the entry on its way into the log, not three.
    #[inline(always)]
    pub(crate) fn append_own(&mut self, mut entry: Entry) -> LogIndex {
        if let RoleState::Leader(leader) = &mut self.role {
            let period = self.options.quorum_period();
            entry.stamp = leader.clock.advance(self.now, leader.contact, period);
        }
        self.last_stamp = self.last_stamp.max(entry.stamp);
        if entry.label == 0 {
            entry.label = self.last_label.unwrap_or(0);
        }
        self.last_label = Some(entry.label);
        self.counters.entries_appended = self.counters.entries_appended.saturating_add(1);
        let marker = entry.kind.is_mark().then(|| entry.clone());
        let index = self.log.append(self.hard.term, entry);
        self.log_changed(index);
        if let Some(marker) = marker {
            self.marker_appended(LogPosition::new(self.hard.term, index), &marker);
        }
        index
    }

    /// The log was written or cut from `from` on.
    pub(crate) fn log_changed(&mut self, from: LogIndex) {
        let old = self.accepted.log_from;
        self.accepted.log_from = if old == LogIndex::ZERO { from } else { old.min(from) };
        self.changed(Changed::LOG);
    }

    /// Whether the store takes another entry of `bytes`, beyond what `spared` holds. What is not
    /// committed stays in the tail, so its limits bound how much a group can owe: disks without a
    /// majority would else fill up, and a new leader would have all of it to send first.
    #[inline(always)]
    pub(crate) fn check_store(
        &mut self,
        entries: u64,
        bytes: u64,
        spared: &DeferredUsage,
    ) -> Result<(), Rejected> {
        let stalled = self.capacity != Capacity::All
            || self.log.last_index().0 >= NUMBER_MAX
            || !self.tail_has_room_beyond(entries, bytes, spared, self.applicable());
        if stalled { Err(Rejected::CommitStalled) } else { Ok(()) }
    }
}
