//! Operations: what an operator asked for, each ending exactly once.
//!
//! An operation ends when what it did can no longer be undone: when its entry is committed, or, for
//! what concerns this node alone, when the write that carries it is durable.

use alloc::vec::Vec;

use crate::{
    base::lazy::Empty,
    error::OperationFailure,
    types::{Instant, LogIndex, LogPosition, OperationTicket},
};

/// Operations open at once; one more is refused as busy.
const OPEN_MAX: usize = 16;

/// What an open operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum EndCondition {
    /// Commit passes this entry.
    Committed(LogPosition),
    /// So many writes of this boot are durable, in order.
    Written(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct PendingOperation {
    pub(crate) ticket: OperationTicket,
    pub(crate) until: EndCondition,
    /// What success names.
    pub(crate) index: LogIndex,
    /// When it ends as unknown: the patience after a lost leadership.
    pub(crate) expires: Option<Instant>,
}

/// Tickets minted, operations open, and those ended but not yet reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Operations {
    pub(crate) minted: u64,
    pub(crate) open: Vec<PendingOperation>,
    pub(crate) ended: Vec<(OperationTicket, Result<LogIndex, OperationFailure>)>,
}

impl Empty for Operations {
    const EMPTY: &'static Self = &Self { minted: 0, open: Vec::new(), ended: Vec::new() };
}

impl Operations {
    /// Whether no more can be begun.
    pub(crate) const fn is_full(&self) -> bool {
        self.open.len() >= OPEN_MAX
    }

    /// Whether nothing is open and nothing to be told.
    pub(crate) const fn is_idle(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty()
    }

    pub(crate) const fn open_count(&self) -> u64 {
        self.open.len() as u64
    }

    /// Everything that decides what is told next.
    pub(crate) fn fold(&self, now: Instant, written: u64, mut word: impl FnMut(u64)) {
        for open in &self.open {
            let numbers = match open.until {
                EndCondition::Committed(at) => [1, at.term.0, at.index.0],
                EndCondition::Written(upto) => [2, upto.saturating_sub(written), 0],
            };
            numbers.into_iter().for_each(&mut word);
            word(open.index.0);
            word(open.expires.map_or(u64::MAX, |at| at.since(now)));
        }
    }
}
