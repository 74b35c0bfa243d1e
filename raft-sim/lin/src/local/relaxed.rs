//! Checks a window of operations while every other operation may take effect any number of times.
//!
//! The operations of the window that have a reply are the *facts*. Operations that returned before
//! the window may take effect before the first fact. All others may take effect at any time after
//! their invocation. Any valid order of the history obeys these rules.
//!
//! Since nothing is used up, a search state is only the set of placed facts and the state of the
//! object. The cost therefore does not depend on how many operations have an unknown outcome.

use core::ops::Range;

use super::Op;
use crate::{
    hash::FixedSet,
    history::Operation,
    initial::initial_state,
    model::Model,
    planted::{Mistake, planted},
    space::{ClassId, Space},
};

/// The maximum number of steps for one search of a window. Following a transition is one step.
const STEPS_MAX: u64 = 50_000;
/// A state space that grows by this many bytes is charged one step, because the states of some
/// objects, such as queues, grow without bound and take ever longer to copy.
const BYTES_PER_STEP: u64 = 32;
/// A kind of window is abandoned after this many in a row had too many transitions. For example, a
/// counter has infinitely many states under these rules.
const FAILURES_MAX: u8 = 8;

/// The check of windows, with a summary of the operations before them.
pub(super) struct Relaxed<'a, M: Model> {
    model: &'a M,
    part: &'a [&'a Op<M>],
    /// The number of operations that `distinct` and `pending` summarize.
    summarized: usize,
    /// One of each kind of write that has returned or that will never return.
    distinct: Vec<&'a Op<M>>,
    /// The writes that had not yet returned at the end of the summary.
    pending: Vec<&'a Op<M>>,
    kinds: FixedSet<(&'a M::Call, Option<&'a M::Reply>)>,
    /// For each kind of window, the number of consecutive checks without a result.
    failures: [u8; super::WINDOWS.len()],
    pub(super) steps_max: u64,
}

impl<'a, M: Model> Relaxed<'a, M> {
    pub(super) fn new(model: &'a M, part: &'a [&'a Op<M>]) -> Self {
        Self {
            model,
            part,
            summarized: 0,
            distinct: Vec::new(),
            pending: Vec::new(),
            kinds: FixedSet::default(),
            failures: Default::default(),
            steps_max: STEPS_MAX,
        }
    }

    /// Extends the summary to the first `count` operations. Later windows must start after those.
    pub(super) fn summarize(&mut self, count: usize) {
        let Self { model, part, distinct, pending, kinds, .. } = self;
        let is_write = |op: &&&Op<M>| !model.is_read(&op.call, op.reply.as_ref());
        pending.extend(part[self.summarized..count].iter().filter(is_write));
        self.summarized = count;

        pending.retain(|&op| {
            let is_pending = op.returned.is_some_and(|end| end > part[count].invoked);
            if !is_pending && kinds.insert((&op.call, op.reply.as_ref())) {
                distinct.push(op);
            }
            is_pending
        });
    }

    /// Returns the positions of facts in `window` that have no valid order, and adds the work to
    /// `steps`. `kind` identifies the size of the window.
    pub(super) fn conflict(
        &mut self,
        kind: usize,
        window: Range<usize>,
        steps: &mut u64,
    ) -> Option<Vec<u32>> {
        let mut facts: Vec<usize> = window.filter(|&at| self.part[at].reply.is_some()).collect();
        if facts.is_empty() || self.failures[kind] == FAILURES_MAX {
            return None;
        }

        let has_order = self.has_order(&facts, steps);
        self.failures[kind] = if has_order.is_some() { 0 } else { self.failures[kind] + 1 };
        if has_order? {
            return None;
        }

        for at in (0..facts.len()).rev() {
            let fact = facts.remove(at);
            if facts.is_empty() || self.has_order(&facts, steps) != Some(false) {
                facts.insert(at, fact);
            }
        }
        Some(facts.into_iter().map(|at| at as u32).collect())
    }

    /// Returns whether the operations at the positions `facts` have a valid order under the relaxed
    /// rules, or `None` if there are too many transitions.
    fn has_order(&self, facts: &[usize], steps: &mut u64) -> Option<bool> {
        let Self { model, part, .. } = *self;
        let chosen: Vec<&Op<M>> = facts.iter().map(|&at| part[at]).collect();
        let start = chosen[0].invoked;
        let end = chosen.iter().filter_map(|op| op.returned).max()?;

        let nearby = (self.summarized..part.len())
            .take_while(|&at| part[at].invoked < end)
            .filter(|at| facts.binary_search(at).is_err())
            .map(|at| part[at])
            .filter(|op| !model.is_read(&op.call, op.reply.as_ref()))
            .filter(|op| op.invoked < start || !planted(Mistake::LaterWritesForgotten));
        let others: Vec<&Op<M>> =
            self.distinct.iter().chain(&self.pending).copied().chain(nearby).collect();
        *steps += 4 * (chosen.len() + others.len()) as u64;

        let mut space = model.space_behind(&chosen, &others, initial_state(model, part));
        let mut moves: Vec<Move> = (others.iter().zip(chosen.len()..))
            .map(|(op, position)| Move {
                class: space.class(position),
                is_past: op.returned.is_some_and(|returned| returned < start),
                invoked: op.invoked,
            })
            .collect();
        // Keep the least restricted move of each class.
        moves.sort_unstable();
        moves.dedup_by_key(|step| (step.class, step.is_past));

        explore(&chosen, &moves, &mut *space, self.steps_max, steps)
    }
}

/// A class of operations that may take effect any number of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Move {
    class: ClassId,
    /// Whether the operations must precede all facts.
    is_past: bool,
    invoked: u64,
}

/// Searches for an order of the 1 to 64 `facts`, with any `moves` between them.
fn explore<C, R>(
    facts: &[&Operation<C, R>],
    moves: &[Move],
    space: &mut dyn Space,
    steps_max: u64,
    steps: &mut u64,
) -> Option<bool> {
    let limit = *steps + steps_max;
    let mut bytes = space.bytes();
    let all_facts = u64::MAX >> (64 - facts.len());
    let mut seen = FixedSet::default();
    let mut stack = vec![(all_facts, space.initial())];

    while let Some((unplaced, state)) = stack.pop() {
        if unplaced == 0 {
            return Some(true);
        }

        let grown = space.bytes().saturating_sub(bytes) / BYTES_PER_STEP;
        bytes += grown * BYTES_PER_STEP;
        *steps += grown;
        if *steps > limit {
            return None;
        }

        let remaining = || (0..facts.len()).filter(|at| (unplaced >> at) & 1 == 1);
        let deadline = remaining().filter_map(|at| facts[at].returned).min()?;
        let mut next = Vec::new();
        for step in moves {
            if step.invoked < deadline
                && (!step.is_past || unplaced == all_facts)
                && let Some(after) = space.step(state, step.class)
            {
                next.push((unplaced, after));
            }
        }
        *steps += 1 + moves.len() as u64;

        for at in remaining().rev().filter(|&at| facts[at].invoked < deadline) {
            *steps += 1;
            let class = space.class(at);
            let Some(state) = space.step(state, class) else { continue };
            // A valid read can always go next, unless that would exclude the moves of the past.
            let is_forced = space.traits(class).read && unplaced != all_facts;
            if is_forced {
                next.clear();
            }
            next.push((unplaced & !(1 << at), state));
            if is_forced {
                break;
            }
        }
        for successor in next {
            if seen.insert(successor) {
                stack.push(successor);
            }
        }
    }
    Some(false)
}

#[cfg(feature = "formats")]
#[test]
fn states_that_grow_without_bound_are_charged_by_their_size() {
    use crate::models::queue::{self, Queue};
    let enqueue = |op| Operation {
        op,
        client: op,
        invoked: op,
        returned: None,
        call: queue::Call::Enqueue { key: 0, value: 1 },
        reply: None,
        index: None,
    };
    let call = queue::Call::Dequeue { key: 0 };
    let reply = Some(queue::Reply::Taken(Some(2)));
    let history = [enqueue(0), Operation { call, reply, returned: Some(2), ..enqueue(1) }];
    let part: Vec<_> = history.iter().collect();
    let mut space = Queue.space(&[part[1], part[0]]);
    let moves = [Move { class: space.class(1), is_past: false, invoked: 0 }];

    assert_eq!(explore(&part[1..], &moves, &mut *space, STEPS_MAX, &mut 0), None);
    assert!(space.bytes() < super::WINDOW_BYTES, "{}", space.bytes());
}
