//! A set model, with add, remove, contains and read.
//!
//! Elements are independent, so if the history never reads a whole set, each element is checked as
//! a separate key (locality, Herlihy and Wing 1990).
//!
//! A fast path handles grow-only sets in which each element is added once and reads return the
//! whole set. The reads must then form a chain of supersets, and each add falls just before the
//! first read that contains its element. These constraints form a precedence graph of linear size.

use std::collections::BTreeSet;

use crate::{
    Budget,
    graph::Graph,
    hash::FixedMap,
    history::Operation,
    model::Model,
    planted::{Mistake, planted},
    quick::{Quick, illegal},
    search::{Answer, search_furthest},
};

/// A request to a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Adds an element.
    Add {
        /// The set to add to.
        key: u64,
        /// The element to add.
        value: u64,
    },
    /// Removes an element.
    Remove {
        /// The set to remove from.
        key: u64,
        /// The element to remove.
        value: u64,
    },
    /// Tests whether an element is present.
    Contains {
        /// The set to search.
        key: u64,
        /// The element to look for.
        value: u64,
    },
    /// Reads all elements.
    Read {
        /// The set to read.
        key: u64,
    },
}

/// A reply from a set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The add or remove completed, without saying whether it changed the set.
    Done,
    /// For `Contains`, whether the element was present. For `Add` and `Remove`, whether the set
    /// changed.
    Is(bool),
    /// The elements that a read returned.
    All(BTreeSet<u64>),
}

/// The model of independent sets that are initially empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Set {
    whole: bool,
}

impl Set {
    /// A model that checks each element separately. It rejects histories with a completed read of a
    /// whole set.
    pub const BY_ELEMENT: Self = Self { whole: false };
    /// A model that checks each set as a whole, which works for any history.
    pub const WHOLE: Self = Self { whole: true };

    /// Returns the model that checks each element separately, unless `history` reads a whole set.
    #[must_use]
    pub fn of(history: &[Operation<Call, Reply>]) -> Self {
        Self { whole: history.iter().any(|op| matches!(op.call, Call::Read { .. })) }
    }
}

/// The maximum product of elements and operations that `refute` examines.
const PROJECTED_MAX: usize = 20_000_000;

const fn element(call: &Call) -> Option<u64> {
    match *call {
        Call::Add { value, .. } | Call::Remove { value, .. } | Call::Contains { value, .. } => {
            Some(value)
        }
        Call::Read { .. } => None,
    }
}

/// Checks the element `value` alone, with each read of the whole set as a test for that element.
/// Returns the positions of operations that have no valid order.
fn refute_element(history: &[&Operation<Call, Reply>], value: u64) -> Option<Vec<u32>> {
    let project = |operation: &Operation<Call, Reply>| {
        let (call, reply) = match (operation.call, &operation.reply) {
            (Call::Read { key }, Some(Reply::All(all))) => {
                (Call::Contains { key, value }, Some(Reply::Is(all.contains(&value))))
            }
            (call, reply) if element(&call) == Some(value) => (call, reply.clone()),
            _ => return None,
        };
        Some(Operation { call, reply, ..*operation })
    };

    let (positions, projected): (Vec<u32>, Vec<_>) =
        (0..).zip(history).filter_map(|(at, operation)| Some((at, project(operation)?))).unzip();
    let projected: Vec<_> = projected.iter().collect();

    let budget = Budget { configurations: 1_000 + 8 * positions.len() as u64, ..Budget::default() };
    let mut space = Set::BY_ELEMENT.space(&projected);
    let (Answer::Impossible(_), _, Some(last)) =
        search_furthest(&projected, &mut *space, &budget, &mut || false)
    else {
        return None;
    };

    let end = projected[last as usize].returned?;
    Some(positions[..projected.partition_point(|operation| operation.invoked < end)].to_vec())
}

impl Model for Set {
    type Call = Call;
    type Reply = Reply;
    type State = BTreeSet<u64>;
    type Key = (u64, Option<u64>);

    fn key(&self, call: &Call) -> Self::Key {
        match *call {
            Call::Add { key, value }
            | Call::Remove { key, value }
            | Call::Contains { key, value } => (key, (!self.whole).then_some(value)),
            Call::Read { key } => (key, None),
        }
    }

    fn initial(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    fn apply(&self, state: &mut BTreeSet<u64>, call: &Call, reply: Option<&Reply>) -> bool {
        let result = match call {
            Call::Add { value, .. } => state.insert(*value),
            Call::Remove { value, .. } => state.remove(value),
            Call::Contains { value, .. } => state.contains(value),
            Call::Read { .. } => {
                return match reply {
                    None => true,
                    Some(Reply::All(all)) => all == state,
                    Some(_) => false,
                };
            }
        };

        match reply {
            None => true,
            Some(Reply::Done) => !matches!(call, Call::Contains { .. }),
            Some(Reply::Is(returned)) => *returned == result,
            Some(Reply::All(_)) => false,
        }
    }

    fn is_read(&self, call: &Call, reply: Option<&Reply>) -> bool {
        matches!(call, Call::Contains { .. } | Call::Read { .. })
            || reply == Some(&Reply::Is(false))
    }

    fn decide(&self, history: &[&Operation<Call, Reply>]) -> Quick {
        decide(history)
    }

    fn refute(&self, history: &[&Operation<Call, Reply>]) -> Option<Vec<u32>> {
        if !self.whole {
            return None;
        }

        let mut known = BTreeSet::new();
        let elements = history.iter().flat_map(|operation| {
            let all = if let Some(Reply::All(all)) = &operation.reply { Some(all) } else { None };
            all.into_iter().flatten().copied().chain(element(&operation.call))
        });
        elements
            .filter(|&value| known.insert(value))
            .take(PROJECTED_MAX / history.len().max(1))
            .find_map(|value| refute_element(history, value))
    }

    fn may_see(&self, other: &Operation<Call, Reply>, write: &Operation<Call, Reply>) -> bool {
        let (Call::Add { value, .. } | Call::Remove { value, .. }) = write.call else {
            return true;
        };
        let adds = matches!(write.call, Call::Add { .. });
        match (&other.call, &other.reply) {
            (_, None | Some(Reply::Done)) => false,
            // A whole-set read depends on an add only if it contains the element, but it may depend
            // on any remove.
            (_, Some(Reply::All(all))) => !adds || all.contains(&value),
            (
                Call::Add { value: own, .. }
                | Call::Remove { value: own, .. }
                | Call::Contains { value: own, .. },
                _,
            ) => *own == value,
            (Call::Read { .. }, Some(Reply::Is(_))) => true,
        }
    }

    fn may_affect(&self, write: &Call, other: &Call) -> bool {
        element(other).is_none_or(|value| element(write) == Some(value))
    }

    fn fits(&self, call: &Call, reply: &Reply) -> bool {
        match call {
            Call::Add { .. } | Call::Remove { .. } => !matches!(reply, Reply::All(_)),
            Call::Contains { .. } => matches!(reply, Reply::Is(_)),
            Call::Read { .. } => self.whole && matches!(reply, Reply::All(_)),
        }
    }

    fn heap_bytes(&self, state: &BTreeSet<u64>) -> usize {
        state.len() * 16
    }
}

/// Decides a grow-only set in which each element is added once.
fn decide(history: &[&Operation<Call, Reply>]) -> Quick {
    let mut adds: FixedMap<u64, u32> = FixedMap::default();
    let mut reads: Vec<(u32, &BTreeSet<u64>)> = Vec::new();
    for (position, operation) in history.iter().enumerate() {
        match (&operation.call, &operation.reply) {
            (Call::Add { value, .. }, None | Some(Reply::Done)) => {
                if adds.insert(*value, position as u32).is_some() {
                    return Quick::NotApplicable;
                }
            }
            (Call::Read { .. }, Some(Reply::All(all))) => reads.push((position as u32, all)),
            (Call::Read { .. }, None) => {}
            _ => return Quick::NotApplicable,
        }
    }

    reads.sort_by_key(|(_, all)| all.len());
    check_chain(history, &adds, &reads)
}

/// Checks that `reads`, sorted by size, form a chain that agrees with real time. `adds` maps each
/// element to the position of its add.
fn check_chain(
    history: &[&Operation<Call, Reply>],
    adds: &FixedMap<u64, u32>,
    reads: &[(u32, &BTreeSet<u64>)],
) -> Quick {
    let mut graph = Graph::new(history.len() as u32);
    let mut took_effect: Vec<bool> = history.iter().map(|op| op.returned.is_some()).collect();
    let mut seen: BTreeSet<u64> = BTreeSet::new();

    // Each distinct read result gets a pair of auxiliary nodes. Reads with that result lie between
    // `from` and `to`, and the adds of further elements come after `to`.
    let mut from = graph.node();
    let mut to = graph.node();
    graph.edge(from, to);
    let mut last: Option<u32> = None;
    // For each auxiliary node, a read that represents it in a reported conflict.
    let mut representative: FixedMap<u32, u32> = FixedMap::default();

    for &(read, all) in reads {
        if *all != seen {
            if !seen.is_subset(all) {
                return illegal(last.into_iter().chain([read]));
            }

            let next_from = graph.node();
            let next_to = graph.node();
            graph.edge(to, next_from);
            graph.edge(next_from, next_to);
            for element in all.difference(&seen) {
                let Some(&add) = adds.get(element) else { return Quick::Illegal(vec![read]) };
                took_effect[add as usize] = true;
                graph.edge(to, add);
                graph.edge(add, next_from);
            }
            seen.clone_from(all);
            from = next_from;
            to = next_to;
        }

        representative.entry(from).or_insert(read);
        representative.entry(to).or_insert(read);
        graph.edge(from, read);
        graph.edge(read, to);
        last = Some(read);
    }

    for (position, operation) in history.iter().enumerate() {
        if let Call::Add { value, .. } = operation.call
            && took_effect[position]
            && !planted(Mistake::HiddenAddsFree)
            && !seen.contains(&value)
        {
            graph.edge(to, position as u32);
        }
    }
    graph.real_time(history, |at| took_effect[at].then_some(at as u32));

    match graph.order() {
        Ok(_) => Quick::Ok,
        Err(cycle) => illegal(cycle.into_iter().filter_map(|node| {
            let is_operation = (node as usize) < history.len();
            if is_operation { Some(node) } else { representative.get(&node).copied() }
        })),
    }
}
