//! All pending requests of a node, and the events that concern several kinds of them.

use crate::{
    base::{digest::digest_fields, lazy::Lazy},
    error::{ReadFailure, UnknownReason},
    output::Outcome,
    requests::{
        deferred::Deferred, operations::Operations, outcomes::Outcomes, proposal::DeferredRefusal,
        read_queue::ReadQueue, tickets::Tickets,
    },
    types::{Instant, LogIndex, earliest},
};

/// The pending proposals, reads and operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
// `repr(C)` keeps the fields that replication needs first.
#[repr(C)]
pub(crate) struct Requests {
    pub(crate) tickets: Tickets,
    pub(crate) ended: Outcomes,
    pub(crate) deferred: Lazy<Deferred>,
    pub(crate) operations: Lazy<Operations>,
    pub(crate) reads: Lazy<ReadQueue>,
}

impl Requests {
    /// Returns whether nothing but appended proposals is pending.
    pub(crate) fn are_only_proposals(&self) -> bool {
        self.reads.is_idle() && self.operations.is_idle() && self.deferred.is_idle()
    }

    /// Fails the reads that depend on this node's leadership, which has ended. The proposals and
    /// operations that wait for a commit stay pending until `expires`.
    pub(crate) fn lose_leadership(&mut self, expires: Instant) {
        if let Some(operations) = self.operations.allocated() {
            operations.lose_leadership(expires);
        }
        if let Some(reads) = self.reads.allocated() {
            reads.lose_leadership();
        }
        self.tickets.lose_leadership(expires);
    }

    /// Fails the reads that wait for a `ReadIndex` reply, because this follower has lost its
    /// leader.
    pub(crate) fn fail_forwarded_reads(&mut self) {
        if let Some(reads) = self.reads.allocated() {
            reads.fail_forwarded();
        }
    }

    /// Ends all proposals and reads that wait for the state machine, which has failed and applies
    /// nothing more until a restart. `last` is the last index of the log.
    pub(crate) fn fail_awaiting_apply(&mut self, last: LogIndex) {
        let outcome = Outcome::Unknown(UnknownReason::ApplyHalted);
        self.tickets.end_covered(last, self.ended.record(outcome));

        self.refuse_deferred(DeferredRefusal::ApplyHalted);
        if let Some(reads) = self.reads.allocated() {
            reads.fail_waiting(ReadFailure::ApplyHalted);
        }
    }

    /// Refuses all deferred proposals with `reason`, for example after losing leadership or
    /// an election.
    pub(crate) fn refuse_deferred(&mut self, reason: DeferredRefusal) {
        if !self.deferred.is_empty() {
            self.ended.refuse(&self.deferred.take_all(), reason);
        }
    }

    /// Refuses the deferred proposals whose deadline has passed.
    pub(crate) fn refuse_overdue(&mut self, now: Instant) {
        if let Some(deferred) = self.deferred.allocated() {
            self.ended.refuse(&deferred.take_overdue(now), DeferredRefusal::DeadlinePassed);
        }
    }

    /// Returns the earliest timer of the deferred proposals, the reads and the operations.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        earliest(
            earliest(self.deferred.deadline(), self.reads.deadline()),
            self.operations.deadline(),
        )
    }

    /// Runs the timers of the deferred proposals, the reads and the operations.
    pub(crate) fn on_tick(&mut self, now: Instant, heartbeat_ns: u64) {
        if let Some(deferred) = self.deferred.allocated() {
            deferred.on_tick(now);
        }
        self.refuse_overdue(now);

        if let Some(reads) = self.reads.allocated() {
            reads.on_tick(now, heartbeat_ns);
        }
        if let Some(operations) = self.operations.allocated() {
            operations.expire(now);
        }
    }
}

digest_fields!(Requests { tickets, ended: whole, deferred, operations, reads });
