//! Admission of proposals, and appending to the leader's log (thesis §3.5).
//!
//! All checks precede the append, so a rejected proposal never takes effect. High-priority
//! proposals are appended immediately. Low-priority proposals, and those that a candidate buffers,
//! are deferred (see `deferred.rs`).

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

/// How a node handles a proposal that it accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    /// Append the proposal immediately, unless it has low priority.
    Append,
    /// Defer it until the election is decided and earlier deferred proposals have been appended.
    Defer,
}

impl Node {
    /// Proposes a command with high priority. Call this on the leader.
    ///
    /// The returned ticket ends exactly once: in an `Output::Apply` if this node applies the
    /// command, or otherwise in an `Output::Outcome`. With `Options::buffer_while_candidate` the
    /// ticket may be a deferred one; see [`Node::propose_with`].
    ///
    /// # Errors
    /// Returns a [`ProposeError`] if this node is not the leader or a limit is reached. The command
    /// was not appended and will never take effect.
    pub fn propose(&mut self, now: Instant, payload: Bytes) -> Result<Ticket, ProposeError> {
        let result = self.step_propose(now, payload);
        self.proposal_result(result, Priority::High)
    }

    /// Handles a high-priority proposal on the slow path.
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

    /// Proposes a command with an explicit priority, deadline and label.
    ///
    /// If the command is appended immediately, the ticket behaves as for [`Node::propose`].
    /// Otherwise [`Ticket::is_deferred`] is true for it. In that case, either `Output::Admitted`
    /// later gives the command's final ticket, or `Outcome::Refused` reports that it will never be
    /// appended.
    ///
    /// # Errors
    /// Returns a [`ProposeError`] if this node is not the leader, a limit is reached or the
    /// deadline has passed. The command was neither appended nor queued.
    pub fn propose_with(
        &mut self,
        now: Instant,
        proposal: Proposal,
    ) -> Result<Ticket, ProposeError> {
        let priority = proposal.priority;
        let result = self.step(now, Input::ProposeWith(alloc::boxed::Box::new(proposal)));
        self.proposal_result(result, priority)
    }

    /// Converts the result of a proposal step into the proposal's handle or a detailed error.
    #[inline]
    fn proposal_result(
        &self,
        result: Result<Accepted, Rejected>,
        priority: Priority,
    ) -> Result<Ticket, ProposeError> {
        match result {
            Ok(Accepted {
                issued: Issued::Proposal(ticket) | Issued::Deferred(ticket), ..
            }) => Ok(ticket),
            Ok(_) => Err(self.explain_rejection(Rejected::Halted, priority)),
            Err(rejected) => Err(self.explain_rejection(rejected, priority)),
        }
    }

    /// Returns the error with which this node would currently reject any proposal, if there is one.
    #[cfg(feature = "rsm")]
    pub(crate) fn refusal(&self) -> Option<ProposeError> {
        let rejected = self.admit_proposal().err()?;
        Some(self.explain_rejection(rejected, Priority::High))
    }

    #[cold]
    fn explain_rejection(&self, rejected: Rejected, priority: Priority) -> ProposeError {
        match rejected {
            Rejected::NotLeader => ProposeError::NotLeader { hint: self.leader_hint() },
            Rejected::ElectionInProgress => {
                ProposeError::ElectionInProgress { term: self.hard.term }
            }
            Rejected::NotInGroup => ProposeError::NotInGroup,
            Rejected::Disabled => ProposeError::Disabled { reason: self.disabled() },
            Rejected::Quarantined => ProposeError::Quarantined,
            Rejected::Transferring => ProposeError::Transferring { to: self.transferring() },
            Rejected::ApplyHalted => ProposeError::ApplyHalted { at: self.machine.failure() },
            Rejected::DeadlinePassed => ProposeError::DeadlinePassed,
            Rejected::TooLarge => ProposeError::TooLarge { max: self.options.entry_bytes_max },
            Rejected::QueueFull => ProposeError::QueueFull { priority },
            Rejected::ApplyQueueFull => {
                let (entries, bytes) = self.machine.backlog(self.commit);
                ProposeError::ApplyQueueFull { entries, bytes }
            }
            Rejected::CommitStalled => ProposeError::CommitStalled,
            Rejected::DiskHangs => ProposeError::DiskHangs,
            Rejected::MachineHangs => ProposeError::MachineHangs,
            _ => ProposeError::Halted,
        }
    }

    /// Checks that the state machine has not failed and is not too far behind to serve reads.
    pub(crate) fn check_state_machine(&self) -> Result<(), Rejected> {
        if self.machine.has_failed() {
            return Err(Rejected::ApplyHalted);
        }
        let full = self.apply_queue_full(&DeferredUsage::default());
        if full { Err(Rejected::ApplyQueueFull) } else { Ok(()) }
    }

    /// Checks whether this node accepts proposals now, and returns whether to append or defer them.
    fn admit_proposal(&self) -> Result<Admission, Rejected> {
        let admission = match &self.role {
            RoleState::Leader(leader) if leader.transfers.is_active() => {
                return Err(Rejected::Transferring);
            }
            RoleState::Leader(_) if self.leads_as_witness() => return Err(Rejected::Transferring),
            RoleState::Leader(_) => {
                self.check_not_stalled()?;
                // Keep proposals in order by deferring this one behind earlier deferred ones.
                let is_first = self.requests.deferred.count(Priority::High) == 0;
                if is_first { Admission::Append } else { Admission::Defer }
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate(_)
                if self.options.buffer_while_candidate =>
            {
                Admission::Defer
            }
            _ => return Err(self.not_leader()),
        };

        if self.machine.has_failed() { Err(Rejected::ApplyHalted) } else { Ok(admission) }
    }

    /// Returns the rejection for a request that only a leader accepts.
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

    /// Checks the limits, appends a high-priority command, and issues the handle with which its
    /// result will be reported.
    pub(crate) fn append_command(&mut self, payload: Bytes, label: u64) -> Result<(), Rejected> {
        self.check_append(payload.len() as u64)?;
        let (_, ticket) = self.append_proposal(payload, label);
        self.accepted.issued = Issued::Proposal(ticket);
        Ok(())
    }

    /// Checks that a high-priority command of `size` bytes can be appended now. Pending
    /// low-priority entries do not count against the limits.
    pub(crate) fn check_append(&mut self, size: u64) -> Result<(), Rejected> {
        let exempt =
            self.requests.deferred.outstanding(self.machine.emitted(), self.machine.applied());
        self.check_append_beyond(size, exempt)
    }

    /// Checks that a command of `size` bytes can be appended now, without counting `exempt` against
    /// the limits.
    #[inline(always)]
    pub(crate) fn check_append_beyond(
        &mut self,
        size: u64,
        exempt: DeferredUsage,
    ) -> Result<(), Rejected> {
        let pending = self.requests.tickets.pending_count().saturating_sub(exempt.open);
        if pending >= self.options.proposals_max {
            return Err(Rejected::QueueFull);
        }
        if self.apply_queue_full(&exempt) {
            return Err(Rejected::ApplyQueueFull);
        }
        self.check_store(1, size, &exempt)
    }

    /// Appends a command that has passed the admission checks, and returns its index and the handle
    /// with which its result will be reported.
    #[inline(always)]
    pub(crate) fn append_proposal(&mut self, payload: Bytes, label: u64) -> (LogIndex, Ticket) {
        let kind = EntryKind::COMMAND;
        let index = self.append_own(Entry { kind, label, payload, ..Entry::default() });
        (index, self.requests.tickets.mint(index))
    }

    /// Returns whether the log cache has room for `entries` more entries with `bytes` of payload,
    /// evicting durable entries if that makes enough room.
    #[inline(always)]
    pub(crate) fn tail_has_room(&mut self, entries: u64, bytes: u64) -> bool {
        self.tail_has_room_beyond(entries, bytes, &DeferredUsage::default(), self.writes.durable())
    }

    /// Returns whether the log cache has room for `entries` more entries with `bytes` of payload,
    /// evicting entries up to `evictable` if that makes enough room. `exempt` does not count
    /// against the limits.
    #[inline(always)]
    pub(crate) fn tail_has_room_beyond(
        &mut self,
        entries: u64,
        bytes: u64,
        exempt: &DeferredUsage,
        evictable: LogIndex,
    ) -> bool {
        let entries_max = self.options.tail_entries_max.saturating_add(exempt.entries);
        let bytes_max = self.options.tail_bytes_max.saturating_add(exempt.bytes);
        let Some(entries_max) = entries_max.checked_sub(entries) else { return false };
        let Some(bytes_max) = bytes_max.checked_sub(bytes) else { return false };

        // A rejection must not change the node, so evict only if that makes enough room.
        self.log.evict_if_enough(evictable, entries_max, bytes_max)
    }

    /// Returns whether this node is the leader and the clock from which it timestamps entries is
    /// behind `stamp`.
    #[cfg(feature = "rsm")]
    pub(crate) fn stamps_below(&self, stamp: u64) -> bool {
        matches!(&self.role, RoleState::Leader(leader) if leader.clock.stamp() < stamp)
    }

    pub(crate) fn on_raise_stamp(&mut self, stamp: u64) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.clock.raise(stamp);
        }
    }

    /// Appends an internal entry, such as a configuration or a read entry, after the leader's first
    /// entry. It uses up a proposal handle (ticket) that no caller receives.
    pub(crate) fn append_internal(&mut self, entry: Entry) -> LogIndex {
        debug_assert_eq!(self.role(), Role::Leader, "only a leader creates entries");
        let index = self.append_own(entry);
        self.requests.tickets.mint_internal(index);
        index
    }

    /// Appends an entry whose only purpose is to extend the log.
    pub(crate) fn append_noop(&mut self) {
        self.append_internal(Entry { kind: EntryKind::NOOP, ..Entry::default() });
    }

    /// Returns whether the whole log is committed, and has room for another entry.
    pub(crate) fn is_log_idle(&self) -> bool {
        let last = self.log.last_index();
        self.commit == last && last.0 < NUMBER_MAX
    }

    /// Appends one entry as leader and sets its timestamp. If the entry's application-defined label
    /// is 0, it inherits the previous entry's.
    // Inlined so that the entry is copied once instead of three times.
    #[inline(always)]
    pub(crate) fn append_own(&mut self, mut entry: Entry) -> LogIndex {
        if let RoleState::Leader(leader) = &mut self.role {
            let period = self.options.quorum_period();
            entry.stamp = leader.clock.read(self.now, leader.rounds.contact(), period);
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

    /// Records that the log was appended to or truncated at index `from`.
    pub(crate) fn log_changed(&mut self, from: LogIndex) {
        let old = self.accepted.log_from;
        self.accepted.log_from = if old == LogIndex::ZERO { from } else { old.min(from) };
        self.changed(Changed::LOG);
    }

    /// Checks that the log can take `entries` more entries with `bytes` of payload, not counting
    /// `exempt`.
    ///
    /// A leader keeps uncommitted entries in its cache, so the cache limits also bound the
    /// uncommitted part of the log. Otherwise a group without a quorum would fill its disks, and a
    /// new leader would have to replicate all of that before committing anything.
    #[inline(always)]
    pub(crate) fn check_store(
        &mut self,
        entries: u64,
        bytes: u64,
        exempt: &DeferredUsage,
    ) -> Result<(), Rejected> {
        let stalled = self.capacity != Capacity::All
            || self.log.last_index().0 >= NUMBER_MAX
            || !self.tail_has_room_beyond(entries, bytes, exempt, self.applicable());
        if stalled { Err(Rejected::CommitStalled) } else { Ok(()) }
    }
}
