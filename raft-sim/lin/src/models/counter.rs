//! A counter: add, read.
//!
//! Additions commute, so only how much has been added matters. Equal additions are
//! of one class, of which the search takes the first to return: with additions of 1 nothing is
//! left to guess and a check is a walk over the history.

use std::collections::BTreeSet;

use crate::{history::Operation, model::Model};

/// What clients ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Add.
    Add {
        /// Which counter.
        key: u64,
        /// How much; may be negative.
        by: i64,
    },
    /// Read.
    Read {
        /// Which counter.
        key: u64,
    },
}

/// What clients are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// Added.
    Done,
    /// What a read saw, or the sum after an addition.
    Sum(i128),
}

/// The model; counters start at 0.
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
            // At most 2^30 operations of 64 bits each: no overflow.
            *state += i128::from(by);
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

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        // Every sum depends on every addition that is not nothing.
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
        let first = sum - added;
        (first != 0).then_some((position as u32, first))
    }
}

/// The first read during which nothing was added, and how much had been added before.
fn quiet_read(history: &[&Operation<Call, Reply>]) -> Option<(usize, i128)> {
    let mut ends: Vec<(u64, bool, usize)> = Vec::with_capacity(history.len() * 2);
    for (position, operation) in history.iter().enumerate() {
        ends.push((operation.invoked, false, position));
        ends.extend(operation.returned.map(|at| (at, true, position)));
    }
    ends.sort();
    let (mut added, mut adding) = (0, 0);
    // Reads that began in the quiet since the last addition.
    let mut quiet = BTreeSet::new();
    for (_, returns, position) in ends {
        match (history[position].call, returns) {
            (Call::Add { .. }, false) => {
                adding += 1;
                quiet = BTreeSet::new();
            }
            (Call::Add { by, .. }, true) => {
                adding -= 1;
                added += i128::from(by);
            }
            (Call::Read { .. }, false) if adding == 0 => drop(quiet.insert(position)),
            (Call::Read { .. }, true) if quiet.contains(&position) => {
                return Some((position, added));
            }
            (Call::Read { .. }, _) => {}
        }
    }
    None
}
