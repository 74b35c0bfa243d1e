//! The queues of pending reads.

use alloc::{boxed::Box, collections::VecDeque, vec::Vec};

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    error::ReadFailure,
    requests::{
        follower_reads::{FollowerReads, ForwardedRead},
        read::ReadLevel,
    },
    types::{Instant, LogIndex, ReadTicket},
};

/// A linearizable read on the leader that is waiting for a heartbeat round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingRead {
    pub(crate) ticket: ReadTicket,
    pub(crate) index: LogIndex,
    /// The round that a quorum must acknowledge, or 0 if none has started since the read arrived.
    pub(crate) round: u64,
    pub(crate) deadline: Option<Instant>,
}

/// A confirmed read that is waiting for the state machine to reach its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConfirmedRead {
    pub(crate) index: LogIndex,
    pub(crate) ticket: ReadTicket,
    pub(crate) level: ReadLevel,
    pub(crate) deadline: Option<Instant>,
    /// Whether this node confirmed the read as leader, in which case it fails if leadership is
    /// lost.
    pub(crate) led: bool,
}

/// All pending reads of a node. Each read is in exactly one of the queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadQueue {
    /// The reads waiting for a heartbeat round, in order of arrival and therefore of round.
    pub(crate) open: VecDeque<PendingRead>,
    /// The confirmed reads waiting for the state machine, in ascending order of index.
    pub(crate) waiting: VecDeque<ConfirmedRead>,
    /// The reads to report as ready when outputs are next built.
    pub(crate) ready: Vec<(ReadTicket, LogIndex, ReadLevel)>,
    pub(crate) failed: Vec<(ReadTicket, ReadFailure)>,
    /// The state for follower reads, allocated on first use.
    pub(crate) follower: Option<Box<FollowerReads>>,
    /// A lower bound on the deadlines of all pending reads.
    pub(crate) deadline: Option<Instant>,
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

    /// Clears the timer if no read is pending.
    pub(crate) fn forget_deadline(&mut self) {
        if self.len() == 0 {
            self.deadline = None;
        }
    }

    pub(crate) fn mint(&mut self) -> ReadTicket {
        self.minted = self.minted.saturating_add(1);
        ReadTicket(self.minted)
    }

    /// Sets the timer to `deadline` if that is earlier than its current value.
    pub(crate) fn watch(&mut self, deadline: Option<Instant>) {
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
    pub(crate) fn fail_leader_reads(
        &mut self,
        reason: ReadFailure,
        affects: impl Fn(ReadLevel) -> bool,
    ) {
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
    pub(crate) fn confirmed(&mut self, read: ConfirmedRead) {
        let at = self.waiting.partition_point(|other| other.index <= read.index);
        self.waiting.insert(at, read);
        self.watch(read.deadline);
    }

    /// Fails the reads whose deadline has passed at `now`, and recomputes the timer.
    pub(crate) fn expire(&mut self, now: Instant) {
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
        let follower = self.follower.get_or_insert_default();
        follower.forwarded.push_back(ForwardedRead { ticket, min_index, context: 0, deadline });
        self.watch(Some(deadline));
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
