//! Admission of read requests (thesis §6.4).
//!
//! The read level determines how freshness is established: by a heartbeat round, by the leader's
//! lease, by a log entry, or not at all. Every level then waits until an index is applied. To bound
//! that wait, a read is rejected if its minimum index is far beyond the log, and fails when its
//! deadline passes.

use crate::{
    error::{NoLease, ReadError, Rejected},
    input::{Accepted, Capacity, Input, Issued},
    log::{Entry, EntryKind},
    membership::gaps::DataState,
    node::Node,
    requests::{
        read::{ReadLevel, ReadRequest},
        read_queue::ConfirmedRead,
    },
    role::state::RoleState,
    types::{Instant, Lifecycle, LogIndex, Membership, NUMBER_MAX, ReadTicket, Role},
};

impl Node {
    /// Requests a linearizable read. Call this on the leader; use [`Node::read_with`] on a
    /// follower.
    ///
    /// The returned ticket later appears in either `Output::ReadReady`, after which the driver may
    /// serve the read from its state machine, or `Output::ReadFailed`.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if, for example, this node is not the leader or too many reads are
    /// pending.
    pub fn read(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.step_read(now, Input::Read)
    }

    /// Requests a read with the read level, minimum index and deadline in `request`.
    ///
    /// Linearizable reads are accepted by the leader and by followers that know the leader, and
    /// local reads by any member with data. The returned ticket later appears in either
    /// `Output::ReadReady` or `Output::ReadFailed`.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if this node cannot serve the requested level now, or if the
    /// request's limits cannot be met.
    pub fn read_with(
        &mut self,
        now: Instant,
        request: ReadRequest,
    ) -> Result<ReadTicket, ReadError> {
        self.step_read(now, Input::ReadWith(request))
    }

    fn step_read(&mut self, now: Instant, input: Input) -> Result<ReadTicket, ReadError> {
        let rejected = match self.step(now, input) {
            Ok(Accepted { issued: Issued::Read(ticket), .. }) => return Ok(ticket),
            Ok(_) => Rejected::Halted,
            Err(rejected) => rejected,
        };

        let not_leader = ReadError::NotLeader { hint: self.leader_hint() };
        Err(match rejected {
            Rejected::NotLeader => not_leader,
            Rejected::ElectionInProgress => ReadError::ElectionInProgress { term: self.hard.term },
            Rejected::Transferring => self
                .transferring()
                .map_or(not_leader, |to| ReadError::Transferring { to: Some(to) }),
            Rejected::ReadQueueFull | Rejected::QueueFull => ReadError::QueueFull,
            Rejected::ApplyQueueFull => {
                let (entries, bytes) = self.machine.backlog(self.commit);
                ReadError::ApplyQueueFull { entries, bytes }
            }
            Rejected::CommitStalled => ReadError::CommitStalled,
            Rejected::LeaseUnavailable => {
                ReadError::LeaseUnavailable(self.lease().err().unwrap_or(NoLease::NotEarned))
            }
            Rejected::IndexTooFarAhead => {
                ReadError::IndexTooFarAhead { last: self.log.last_index() }
            }
            Rejected::DeadlinePassed => ReadError::DeadlinePassed,
            Rejected::NoData => ReadError::NoData,
            Rejected::NotInGroup => ReadError::NotInGroup,
            Rejected::Disabled => ReadError::Disabled { reason: self.disabled() },
            Rejected::Quarantined => ReadError::Quarantined,
            Rejected::ApplyHalted => ReadError::ApplyHalted { at: self.machine.failure() },
            _ => ReadError::Halted,
        })
    }

    /// Handles `Input::Read`, a linearizable read that only the leader accepts.
    pub(crate) fn on_read(&mut self) -> Result<(), Rejected> {
        if self.role() != Role::Leader {
            return Err(self.not_leader());
        }
        self.on_read_with(ReadRequest::default())
    }

    pub(crate) fn on_read_with(&mut self, request: ReadRequest) -> Result<(), Rejected> {
        self.check_reader()?;
        let ReadRequest { level, min_index, deadline } = request;
        match level {
            ReadLevel::Local => {}
            _ if self.transferring().is_some() => return Err(Rejected::Transferring),
            ReadLevel::Linearizable => self.check_can_confirm_read()?,
            ReadLevel::Lease | ReadLevel::ThroughLog if self.role() != Role::Leader => {
                return Err(self.not_leader());
            }
            ReadLevel::Lease if self.lease().is_err() => return Err(Rejected::LeaseUnavailable),
            ReadLevel::Lease | ReadLevel::ThroughLog => {}
        }

        if deadline.is_some_and(|at| self.now >= at) {
            return Err(Rejected::DeadlinePassed);
        }
        if min_index > self.log.last_index().plus(self.options.ready_lag_max) {
            return Err(Rejected::IndexTooFarAhead);
        }
        if self.requests.reads.len() >= u64::from(self.options.reads_max) {
            return Err(Rejected::ReadQueueFull);
        }

        // Reject reads that would only pile up behind a failed or lagging state machine.
        if level != ReadLevel::Local || min_index > self.machine.applied() {
            self.check_state_machine()?;
        }
        if level == ReadLevel::ThroughLog {
            self.check_query_entry()?;
        }

        let ticket = self.queue_read(level, min_index, deadline);
        self.accepted.issued = Issued::Read(ticket);
        Ok(())
    }

    /// Queues a validated read, and returns the handle with which its result will be reported.
    fn queue_read(
        &mut self,
        level: ReadLevel,
        min_index: LogIndex,
        deadline: Option<Instant>,
    ) -> ReadTicket {
        let ticket = self.requests.reads.mint();
        let default_deadline = self.now.plus(self.options.pending_after_loss());
        // An uncommitted index may never be committed on this node, so such a read gets a default
        // deadline.
        let uncommitted = level == ReadLevel::Local && min_index > self.commit;
        let unbounded = uncommitted || min_index > self.log.last_index();
        let deadline = if unbounded { deadline.or(Some(default_deadline)) } else { deadline };

        let applied = self.machine.applied();
        if level == ReadLevel::Local {
            let read = ConfirmedRead::without_leadership(ticket, min_index, level, deadline);
            self.requests.reads.await_apply(read, applied);
            return ticket;
        }
        let RoleState::Leader(leader) = &self.role else {
            self.requests.reads.forward(ticket, min_index, deadline.unwrap_or(default_deadline));
            return ticket;
        };

        // Until the leader's first entry is committed, its commit index may be below what earlier
        // leaders committed. The index of that first entry covers all of it.
        let mut index = self.commit.max(leader.opening).max(min_index);
        if level == ReadLevel::Linearizable {
            self.requests.reads.await_round(ticket, index, deadline);
            return ticket;
        }

        if level == ReadLevel::ThroughLog {
            let query = Entry { kind: EntryKind::QUERY, ..Entry::default() };
            index = self.append_internal(query).max(min_index);
        }
        let read = ConfirmedRead::with_leadership(ticket, index, level, deadline);
        self.requests.reads.await_apply(read, applied);
        ticket
    }

    /// Checks that this node is running, is a member, and has state machine data to read.
    fn check_reader(&self) -> Result<(), Rejected> {
        match self.lifecycle() {
            Lifecycle::Disabled => return Err(Rejected::Disabled),
            Lifecycle::Quarantined => return Err(Rejected::Quarantined),
            Lifecycle::Halted => return Err(Rejected::Halted),
            Lifecycle::Running => {}
        }

        match self.membership() {
            Membership::Blank | Membership::Witness => Err(Rejected::NoData),
            // A leader that is being removed keeps serving until the removal is committed.
            _ if !self.belongs_to_group() && self.role() != Role::Leader => {
                Err(Rejected::NotInGroup)
            }
            _ if self.data_state() != DataState::Complete => Err(Rejected::NoData),
            Membership::Removed | Membership::Learner | Membership::Voter => Ok(()),
        }
    }

    /// Checks that the log has room for the entry of a read through the log.
    fn check_query_entry(&mut self) -> Result<(), Rejected> {
        if self.requests.tickets.pending_count() >= self.options.proposals_max {
            return Err(Rejected::QueueFull);
        }

        let full = self.capacity != Capacity::All
            || self.log.last_index().0 >= NUMBER_MAX
            || !self.tail_has_room(1, 0);
        if full { Err(Rejected::CommitStalled) } else { Ok(()) }
    }
}
