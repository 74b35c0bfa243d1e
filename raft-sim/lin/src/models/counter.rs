//! A counter model, with add and read.
//!
//! Additions commute, so the state is just their sum. Additions of the same amount are
//! interchangeable, so the search always picks the one that returns first. If every addition is 1,
//! the search has no choices left and the check is a single pass over the history.

use std::collections::BTreeSet;

use super::bounds;
use crate::{
    history::{Endpoint, Operation, sorted_endpoints},
    model::Model,
};

/// A request to a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Adds an amount to a counter.
    Add {
        /// The counter to add to.
        key: u64,
        /// The amount to add, which may be negative.
        by: i64,
    },
    /// Reads a counter.
    Read {
        /// The counter to read.
        key: u64,
    },
}

/// A reply from a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The addition succeeded.
    Done,
    /// The value that a read returned, or the new value after an addition.
    Sum(i128),
}

/// The model of independent counters that each start at 0.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter;

impl Model for Counter {
    type Call = Call;
    type Reply = Reply;
    type State = i128;
    type Key = u64;

    fn key(&self, call: &Call) -> u64 {
        match *call {
            Call::Add { key, .. } | Call::Read { key } => key,
        }
    }

    fn initial(&self) -> i128 {
        0
    }

    fn apply(&self, state: &mut i128, call: &Call, reply: Option<&Reply>) -> bool {
        if let Call::Add { by, .. } = *call {
            // The initial value may be near a limit. Unlike saturation, wrapping commutes.
            *state = state.wrapping_add(by.into());
        }
        match reply {
            None => true,
            Some(Reply::Done) => matches!(call, Call::Add { .. }),
            Some(Reply::Sum(sum)) => sum == state,
        }
    }

    fn is_read(&self, call: &Call, _reply: Option<&Reply>) -> bool {
        matches!(call, Call::Read { .. } | Call::Add { by: 0, .. })
    }

    fn refute(&self, history: &[&Operation<Call, Reply>]) -> Option<Vec<u32>> {
        let added = |operation: &Operation<Call, Reply>| match operation.call {
            Call::Add { by, .. } => by.into(),
            Call::Read { .. } => 0,
        };
        bounds::conflict(history, added, |operation| self.shows(&operation.call, &operation.reply?))
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        // Every observed sum depends on every nonzero addition.
        matches!(other.reply, Some(Reply::Sum(_)))
            && matches!(write.call, Call::Add { by, .. } if by != 0)
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        matches!(call, Call::Add { .. }) || matches!(reply, Reply::Sum(_))
    }

    fn heap_bytes(&self, _state: &i128) -> usize {
        0
    }

    fn shows(&self, _call: &Call, reply: &Reply) -> Option<i128> {
        match reply {
            Reply::Sum(sum) => Some(*sum),
            Reply::Done => None,
        }
    }

    fn seems_to_begin(&self, history: &[&Operation<Call, Reply>]) -> Option<(u32, i128)> {
        let (position, added) = quiet_read(history).or_else(|| {
            let read = |&at: &usize| matches!(history[at].reply, Some(Reply::Sum(_)));
            let first = (0..history.len()).filter(read).min_by_key(|&at| history[at].returned)?;
            Some((first, 0))
        })?;

        let Some(Reply::Sum(sum)) = history[position].reply else { return None };
        let first = sum.wrapping_sub(added);
        (first != 0).then_some((position as u32, first))
    }
}

/// Returns the index in `history` of the first read that overlaps no addition, and the sum of the
/// additions before that read.
fn quiet_read(history: &[&Operation<Call, Reply>]) -> Option<(usize, i128)> {
    let mut added = 0;
    let mut pending_adds = 0;
    // The reads that began while no addition was pending, and that no addition has overlapped
    // since.
    let mut quiet = BTreeSet::new();

    for Endpoint { is_return, position, .. } in sorted_endpoints(history.iter().copied()) {
        match (history[position].call, is_return) {
            (Call::Add { .. }, false) => {
                pending_adds += 1;
                quiet = BTreeSet::new();
            }
            (Call::Add { by, .. }, true) => {
                pending_adds -= 1;
                added += i128::from(by);
            }
            (Call::Read { .. }, false) if pending_adds == 0 => {
                quiet.insert(position);
            }
            (Call::Read { .. }, true) if quiet.contains(&position) => {
                return Some((position, added));
            }
            (Call::Read { .. }, _) => {}
        }
    }
    None
}
