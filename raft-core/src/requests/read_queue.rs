//! The queues of pending reads.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    error::ReadFailure,
    message::{ReadIndexReply, RoundId},
    output::Output,
    requests::{follower_reads::FollowerReads, read::ReadLevel},
    types::{Instant, LogIndex, NodeId, ReadTicket, earliest},
};

/// A linearizable read on the leader that is waiting for a heartbeat round.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingRead {
    ticket: ReadTicket,
    index: LogIndex,
    /// The round that a quorum must acknowledge, or 0 if none has started since the read arrived.
    round: u64,
    deadline: Option<Instant>,
}

/// A confirmed read that is waiting for the state machine to reach its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConfirmedRead {
    index: LogIndex,
    ticket: ReadTicket,
    level: ReadLevel,
    deadline: Option<Instant>,
    /// Whether this node confirmed the read as leader, in which case it fails if leadership is
    /// lost.
    led: bool,
}

impl ConfirmedRead {
    /// Creates a read that this node has confirmed as leader, and that fails if leadership is lost.
    pub(crate) const fn with_leadership(
        ticket: ReadTicket,
        index: LogIndex,
        level: ReadLevel,
        deadline: Option<Instant>,
    ) -> Self {
        Self { index, ticket, level, deadline, led: true }
    }

    /// Creates a read that stays valid whichever node leads.
    pub(crate) const fn without_leadership(
        ticket: ReadTicket,
        index: LogIndex,
        level: ReadLevel,
        deadline: Option<Instant>,
    ) -> Self {
        Self { index, ticket, level, deadline, led: false }
    }
}

/// All pending reads of a node. Each read is in exactly one of the queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadQueue {
    /// The reads waiting for a heartbeat round, in order of arrival and therefore of round.
    open: VecDeque<PendingRead>,
    /// The confirmed reads waiting for the state machine, in ascending order of index.
    waiting: VecDeque<ConfirmedRead>,
    /// The reads to report as ready when outputs are next built.
    ready: Vec<(ReadTicket, LogIndex, ReadLevel)>,
    failed: Vec<(ReadTicket, ReadFailure)>,
    /// The state for follower reads, allocated on first use.
    follower: Option<Box<FollowerReads>>,
    /// A lower bound on the deadlines of all pending reads.
    deadline: Option<Instant>,
    minted: u64,
}

impl Empty for ReadQueue {
    const EMPTY: &'static Self = &Self {
        open: VecDeque::new(),
        waiting: VecDeque::new(),
        ready: Vec::new(),
        failed: Vec::new(),
        follower: None,
        deadline: None,
        minted: 0,
    };
}

impl ReadQueue {
    pub(crate) fn len(&self) -> u64 {
        let parts = [
            self.open.len(),
            self.waiting.len(),
            self.ready.len(),
            self.failed.len(),
            self.follower.as_ref().map_or(0, |follower| follower.forwarded_len()),
        ];
        parts.iter().fold(0, |sum, part| sum.saturating_add(*part as u64))
    }

    /// Returns whether no local or follower read is pending and no timer is set.
    pub(crate) fn is_idle(&self) -> bool {
        let has_follower_work = self.follower.as_ref().is_some_and(|follower| !follower.is_idle());
        !has_follower_work && self.len() == 0 && self.deadline.is_none()
    }

    pub(crate) fn mint(&mut self) -> ReadTicket {
        self.minted = self.minted.saturating_add(1);
        ReadTicket(self.minted)
    }

    /// Sets the timer to `deadline` if that is earlier than its current value.
    fn watch(&mut self, deadline: Option<Instant>) {
        self.deadline = self.deadline.into_iter().chain(deadline).min();
    }

    /// Fails all pending reads, including those that are ready but not yet reported.
    pub(crate) fn fail_all(&mut self, reason: ReadFailure) {
        self.fail_waiting(reason);
        self.failed.extend(self.ready.drain(..).map(|(ticket, ..)| (ticket, reason)));
    }

    /// Fails all reads that are waiting for confirmation or for the state machine.
    pub(crate) fn fail_waiting(&mut self, reason: ReadFailure) {
        self.fail_leader_reads(reason, |_| true);
        self.failed.extend(self.waiting.drain(..).map(|read| (read.ticket, reason)));
        if let Some(follower) = &mut self.follower {
            follower.fail(reason, &mut self.failed);
        }
    }

    /// Fails the reads that are waiting for a heartbeat round, and those confirmed by this node as
    /// leader whose read level satisfies `affects`.
    fn fail_leader_reads(&mut self, reason: ReadFailure, affects: impl Fn(ReadLevel) -> bool) {
        self.failed.extend(self.open.drain(..).map(|read| (read.ticket, reason)));
        let failed = &mut self.failed;
        self.waiting.retain(|read| {
            let fails = read.led && affects(read.level);
            if fails {
                failed.push((read.ticket, reason));
            }
            !fails
        });
    }

    /// Returns whether any read is waiting for a new heartbeat round to start.
    pub(crate) fn wants_round(&self) -> bool {
        self.open.back().is_some_and(|read| read.round == 0)
            || self.follower.as_ref().is_some_and(|follower| follower.wants_round())
    }

    /// Assigns the new heartbeat `round` to the reads that have none yet.
    pub(crate) fn assign(&mut self, round: u64) {
        for read in self.open.iter_mut().rev().take_while(|read| read.round == 0) {
            read.round = round;
        }
        if let Some(follower) = &mut self.follower {
            follower.assign_round(round);
        }
    }

    /// Queues a confirmed read until the state machine reaches its index.
    fn confirmed(&mut self, read: ConfirmedRead) {
        let at = self.waiting.partition_point(|other| other.index <= read.index);
        self.waiting.insert(at, read);
        self.watch(read.deadline);
    }

    /// Fails the reads whose deadline has passed at `now`, and recomputes the timer.
    fn expire(&mut self, now: Instant) {
        if self.deadline.is_none_or(|at| now < at) {
            return;
        }

        let is_overdue = |deadline: Option<Instant>| deadline.is_some_and(|at| now >= at);
        let reason = ReadFailure::DeadlinePassed;
        let failed = &mut self.failed;
        let mut next: Option<Instant> = None;
        let mut keep = |ticket, deadline: Option<Instant>| {
            if is_overdue(deadline) {
                failed.push((ticket, reason));
            } else {
                next = next.into_iter().chain(deadline).min();
            }
            !is_overdue(deadline)
        };

        self.open.retain(|read| keep(read.ticket, read.deadline));
        self.waiting.retain(|read| keep(read.ticket, read.deadline));
        if let Some(follower) = &mut self.follower {
            follower.retain_forwarded(keep);
        }
        self.deadline = next;
    }

    /// Queues a follower read until the leader returns a read index.
    pub(crate) fn forward(&mut self, ticket: ReadTicket, min_index: LogIndex, deadline: Instant) {
        self.follower.get_or_insert_default().forward(ticket, min_index, deadline);
        self.watch(Some(deadline));
    }

    /// Queues a leader's read of `index` until a quorum acknowledges a round that has yet to start.
    pub(crate) fn await_round(
        &mut self,
        ticket: ReadTicket,
        index: LogIndex,
        deadline: Option<Instant>,
    ) {
        self.open.push_back(PendingRead { ticket, index, round: 0, deadline });
        self.watch(deadline);
    }

    /// Queues a read that needs no further confirmation. It is ready if its index is at most `applied`.
    pub(crate) fn await_apply(&mut self, read: ConfirmedRead, applied: LogIndex) {
        if read.index <= applied {
            self.ready.push((read.ticket, read.index, read.level));
        } else {
            self.confirmed(read);
        }
    }

    /// Removes the reads that are confirmed and whose index is at most `applied`, and passes each to
    /// `release`. `quorum_round` is the latest round that a quorum has acknowledged, if this node leads.
    #[inline]
    pub(crate) fn release(
        &mut self,
        quorum_round: Option<u64>,
        applied: LogIndex,
        mut release: impl FnMut(ReadTicket, LogIndex, ReadLevel),
    ) {
        if let Some(quorum_round) = quorum_round {
            let is_confirmed =
                |read: &mut PendingRead| read.round > 0 && read.round <= quorum_round;
            while let Some(read) = self.open.pop_front_if(is_confirmed) {
                let PendingRead { ticket, index, deadline, .. } = read;
                let level = ReadLevel::Linearizable;
                if index <= applied {
                    release(ticket, index, level);
                } else {
                    self.confirmed(ConfirmedRead::with_leadership(ticket, index, level, deadline));
                }
            }
        }

        for (ticket, index, level) in core::mem::take(&mut self.ready) {
            release(ticket, index, level);
        }
        while let Some(read) = self.waiting.pop_front_if(|read| read.index <= applied) {
            release(read.ticket, read.index, read.level);
        }

        if self.len() == 0 {
            self.deadline = None;
        }
    }

    /// Removes the failed reads, and returns the outputs that report them.
    pub(crate) fn take_failures(&mut self) -> impl Iterator<Item = Output> {
        self.failed.drain(..).map(|(ticket, reason)| Output::ReadFailed { ticket, reason })
    }

    /// Fails the reads that still wait for a round or the state machine and that depend on this
    /// node's leadership, which has ended.
    pub(crate) fn lose_leadership(&mut self) {
        self.fail_leader_reads(ReadFailure::LeadershipLost, |_| true);
        if let Some(follower) = &mut self.follower {
            follower.drop_remote();
        }
    }

    /// Fails the reads that depend on this node's leadership when a transfer starts. Reads through
    /// the log are kept, because they complete like writes.
    pub(crate) fn begin_transfer(&mut self, to: NodeId) {
        self.fail_leader_reads(ReadFailure::Transferring { to }, |level| {
            level != ReadLevel::ThroughLog
        });
        if let Some(follower) = &mut self.follower {
            follower.reject_remote();
        }
    }

    /// Fails the reads that wait for a `ReadIndex` reply, because this follower has lost its
    /// leader.
    pub(crate) fn fail_forwarded(&mut self) {
        if let Some(follower) = &mut self.follower {
            follower.fail(ReadFailure::LeadershipLost, &mut self.failed);
        }
    }

    /// Returns the number of the `ReadIndex` request to send now, if one is due. A new request is
    /// repeated at `again_at`.
    pub(crate) fn take_request(&mut self, again_at: Instant) -> Option<u64> {
        self.follower.as_mut()?.take_request(again_at)
    }

    /// Handles the leader's reply to the `ReadIndex` request `number`, where no `index` means a
    /// rejection. Returns `false` and changes nothing if that request is not in flight.
    pub(crate) fn on_reply(&mut self, number: u64, index: Option<LogIndex>) -> bool {
        let Some(follower) = &mut self.follower else { return false };
        if !follower.end_request(number) {
            return false;
        }

        while let Some(read) = self.follower.as_mut().and_then(|follower| follower.pop_covered()) {
            match index {
                Some(index) => {
                    self.confirmed(ConfirmedRead { index: index.max(read.index), ..read })
                }
                None => self.failed.push((read.ticket, ReadFailure::NotConfirmed)),
            }
        }
        true
    }

    /// Records the `ReadIndex` request of the follower `from`, which `index` answers once a round
    /// confirms it. Without an index, the request is rejected.
    pub(crate) fn on_request(&mut self, from: NodeId, context: RoundId, index: Option<LogIndex>) {
        self.follower.get_or_insert_default().on_request(from, context, index);
    }

    /// Removes and returns the replies to the `ReadIndex` requests whose round is at most
    /// `quorum_round`, and to those that cannot be confirmed.
    pub(crate) fn take_replies(&mut self, quorum_round: u64) -> Vec<(NodeId, ReadIndexReply)> {
        match &mut self.follower {
            Some(follower) => follower.take_replies(quorum_round),
            None => Vec::new(),
        }
    }

    /// Returns the earliest time at which a read may expire or a request must be repeated.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let again_at = self.follower.as_ref().and_then(|follower| follower.again_at());
        earliest(self.deadline, again_at)
    }

    /// Fails the overdue reads, and repeats an unanswered request every `period_ns` nanoseconds.
    pub(crate) fn on_tick(&mut self, now: Instant, period_ns: u64) {
        self.expire(now);
        if let Some(follower) = &mut self.follower {
            follower.on_tick(now, period_ns);
        }
    }
}

digest_fields!(ReadQueue {
    open,
    waiting,
    ready: whole,
    failed: whole,
    follower,
    deadline,
    minted
});

digest_fields!(PendingRead { ticket: whole, index, round, deadline });
digest_fields!(ConfirmedRead { index, ticket: whole, level: whole, deadline, led });
