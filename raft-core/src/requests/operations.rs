//! Tracking of pending operator requests, each of which ends exactly once.
//!
//! An operation ends when its effect can no longer be undone: when its entry is committed or, if it
//! affects only this node, when its write is durable.

use alloc::vec::Vec;

use crate::{
    base::{
        digest::{Digest, Digested, digest_fields},
        lazy::Empty,
    },
    error::{OperationFailure, UnknownReason},
    log::committed::CommittedLog,
    output::Output,
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

/// The maximum number of pending operations, apart from membership or settings changes and
/// leadership transfers. Further ones are rejected as busy.
const OPERATIONS_MAX: usize = 16;

/// The index of the entry that completed an operation, or the reason why the operation failed.
pub(crate) type OperationResult = Result<LogIndex, OperationFailure>;

/// The condition that completes a pending operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndCondition {
    /// The commit index reaches this position.
    Committed(LogPosition),
    /// This many writes of the current boot are durable, without gaps.
    Written(u64),
}

/// An operation whose result is not known yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PendingOperation {
    ticket: OperationTicket,
    until: EndCondition,
    /// The log index to report on success.
    index: LogIndex,
    /// When the operation ends with an unknown outcome. Set after leadership is lost.
    expires: Option<Instant>,
}

impl PendingOperation {
    /// Returns the result, or `None` if neither the committed `log` nor the `written` writes decide it.
    fn result(&self, log: &CommittedLog<'_>, written: u64) -> Option<OperationResult> {
        match self.until {
            EndCondition::Committed(at) if log.is_superseded(at) => {
                Some(Err(OperationFailure::Superseded))
            }
            EndCondition::Committed(at) if log.covers(at.index) => match log.term_at(at.index) {
                Some(_) => Some(Ok(self.index)),
                // The entry was compacted, so its term can no longer be compared.
                None => Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))),
            },
            EndCondition::Written(upto) if written >= upto => Some(Ok(self.index)),
            EndCondition::Committed(_) | EndCondition::Written(_) => None,
        }
    }
}

/// The administrative operations that are pending, those that have ended but are not yet reported,
/// and the counter for their handles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Operations {
    minted: u64,
    open: Vec<PendingOperation>,
    ended: Vec<(OperationTicket, OperationResult)>,
}

impl Empty for Operations {
    const EMPTY: &'static Self = &Self { minted: 0, open: Vec::new(), ended: Vec::new() };
}

impl Operations {
    /// Returns whether the limit on pending operations is reached.
    pub(crate) const fn is_full(&self) -> bool {
        self.open.len() >= OPERATIONS_MAX
    }

    /// Returns whether no operation is pending or waiting to be reported.
    pub(crate) const fn is_idle(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty()
    }

    pub(crate) const fn open_count(&self) -> u64 {
        self.open.len() as u64
    }

    /// Allocates the ticket of a new operation.
    pub(crate) const fn mint(&mut self) -> OperationTicket {
        self.minted = self.minted.saturating_add(1);
        OperationTicket(self.minted)
    }

    /// Starts an operation that ends, with `index` as its result, when the condition `until` holds.
    pub(crate) fn begin(&mut self, ticket: OperationTicket, until: EndCondition, index: LogIndex) {
        assert!(!self.is_full(), "the caller checked for room for the operation (inv:bounded)");
        self.open.push(PendingOperation { ticket, until, index, expires: None });
    }

    /// Ends an operation that another part tracks, such as a membership change or a transfer.
    pub(crate) fn end(&mut self, ticket: OperationTicket, result: OperationResult) {
        debug_assert!(
            self.ended.iter().all(|(ended, _)| *ended != ticket),
            "an operation ends only once"
        );
        self.ended.push((ticket, result));
    }

    /// Like [`Operations::end`], for several operations.
    pub(crate) fn end_each(&mut self, ended: Vec<(OperationTicket, OperationResult)>) {
        for (ticket, result) in ended {
            self.end(ticket, result);
        }
    }

    /// Ends the operations whose entry is committed, or whose write is among the first `written`.
    pub(crate) fn decide(&mut self, log: &CommittedLog<'_>, written: u64) {
        self.end_where(|operation| operation.result(log, written));
    }

    /// Sets a timeout on the operations that wait for a commit, after this node has lost
    /// leadership.
    pub(crate) fn lose_leadership(&mut self, expires: Instant) {
        for operation in &mut self.open {
            if matches!(operation.until, EndCondition::Committed(_)) {
                operation.expires.get_or_insert(expires);
            }
        }
    }

    /// Returns the earliest time at which an operation from a lost leadership expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.open.iter().filter_map(|operation| operation.expires).min()
    }

    /// Ends the operations that have expired at `now` with an unknown outcome.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.end_where(|operation| match operation.expires {
            Some(at) if now >= at => {
                Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)))
            }
            _ => None,
        });
    }

    /// Ends all pending operations with an unknown outcome.
    pub(crate) fn end_all(&mut self, reason: UnknownReason) {
        self.end_where(|_| Some(Err(OperationFailure::Unknown(reason))));
    }

    /// Ends each pending operation for which `decide` returns a result.
    fn end_where(&mut self, decide: impl Fn(&PendingOperation) -> Option<OperationResult>) {
        self.open.retain(|operation| {
            let Some(result) = decide(operation) else { return true };
            self.ended.push((operation.ticket, result));
            false
        });
    }

    /// Removes the ended operations, and returns the outputs that report them.
    pub(crate) fn take_reports(&mut self) -> impl Iterator<Item = Output> {
        self.ended.drain(..).map(|(ticket, result)| Output::OperationEnded { ticket, result })
    }

    /// Checks the limit on pending operations.
    pub(crate) const fn check(&self) -> Result<(), &'static str> {
        if self.open.len() > OPERATIONS_MAX {
            return Err("at most 16 operations are pending");
        }
        Ok(())
    }
}

digest_fields!(Operations { minted, open, ended: whole });
digest_fields!(PendingOperation { ticket: whole, until, index, expires });

impl Digested for EndCondition {
    fn add_to(&self, digest: &mut Digest) {
        match self {
            Self::Committed(position) => digest.whole(position),
            Self::Written(upto) => digest.write_number(upto),
        }
    }
}
