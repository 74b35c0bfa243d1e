//! Tracking of pending operator requests, each of which ends exactly once.
//!
//! An operation ends when its effect can no longer be undone: when its entry is committed or, if it
//! affects only this node, when its write is durable.

use alloc::vec::Vec;

use crate::{
    base::lazy::Empty,
    error::OperationFailure,
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

/// The maximum number of pending operations, apart from membership or settings changes and
/// leadership transfers. Further ones are rejected as busy.
pub(crate) const OPERATIONS_MAX: usize = 16;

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
pub(crate) struct PendingOperation {
    pub(crate) ticket: OperationTicket,
    pub(crate) until: EndCondition,
    /// The log index to report on success.
    pub(crate) index: LogIndex,
    /// When the operation ends with an unknown outcome. Set after leadership is lost.
    pub(crate) expires: Option<Instant>,
}

/// The administrative operations that are pending, those that have ended but are not yet reported,
/// and the counter for their handles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Operations {
    pub(crate) minted: u64,
    pub(crate) open: Vec<PendingOperation>,
    pub(crate) ended: Vec<(OperationTicket, Result<LogIndex, OperationFailure>)>,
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
}
