//! Builds the structured explanation of a minimized conflict: the operation to blame, a valid order
//! of the operations before it, and the state after that order.

use super::{
    CONFIGURATIONS_MAX, Contradiction, Explanation, Right, blame::order_before, choose, draw,
    minimize::ConflictSet, observed::ObservedState,
};
use crate::{
    Budget,
    hash::FixedSet,
    history::Operation,
    initial::initial_state,
    model::Model,
    search::{Answer, search_plainly},
    window::with_unknown_outcome,
};

type Op<M> = Operation<<M as Model>::Call, <M as Model>::Reply>;
/// The result of replaying an order, and that order.
type ReplayedOrder<'a, M> = (Replay<<M as Model>::State>, Vec<&'a Op<M>>);

/// The maximum number of writes that are added to a conflict to show how the state arose.
const CONTEXT_MAX: usize = 12;
/// The number of operations at the end of an order for which the state before and after is
/// compared. Copying a large state for every operation would take quadratic time.
const TRACKED_MAX: usize = 256;

/// Builds the explanation for the operations in `conflict`, which have no valid order from the
/// initial state or from the `observed` one.
pub(super) fn build<M: Model>(
    model: &M,
    part: &[&Op<M>],
    mut conflict: ConflictSet,
    observed: Option<ObservedState<'_, M>>,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Contradiction<M::State>> {
    // The conflict does not exist until its last reply arrives.
    let facts = part.iter().filter(|operation| conflict.facts.contains(&operation.op));
    let stuck = *facts.max_by_key(|operation| operation.returned)?;
    let initial = initial_state(model, part);

    let real_order = order_in_history(model, part, &conflict, stuck, &initial, stop);
    let met = real_order.is_some();
    let mut added = Vec::new();
    let (Replay { state, since, right }, order) = match real_order {
        Some((replay, order)) => {
            // A reader starts from the reply that shows the whole state, if there is one.
            let start = observed.as_ref().and_then(|ObservedState { by, state }| {
                Some((order.iter().position(|operation| operation.op == by.op)? + 1, state))
            });
            let (from, start) = start.unwrap_or((0, &initial));
            if conflict.len() > 1 {
                added = context(model, &order[from..], &conflict, stuck, start);
                conflict.sources.extend(&added);
            }
            (replay, order)
        }
        None => order_in_isolation(model, &choose(part, &conflict), &conflict, stuck, observed),
    };

    let core = choose(part, &conflict);
    let prefix: Vec<u64> =
        order.iter().map(|op| op.op).filter(|&op| conflict.contains(op)).collect();
    let ids = || core.iter().map(|operation| operation.op);
    let explanation = Explanation {
        core: ids().collect(),
        minimal: conflict.minimal,
        candidates: draw::candidates(model, &core, &prefix, met.then_some(&state)),
        prefix,
        timeline: draw::timeline(&core),
        drawn: Vec::new(),
    };

    Some(Contradiction {
        explanation,
        facts: ids().filter(|op| conflict.facts.contains(op)).collect(),
        sources: ids().filter(|op| conflict.sources.contains(op)).collect(),
        context: ids().filter(|op| added.contains(op)).collect(),
        stuck: stuck.op,
        state,
        met,
        since,
        right,
    })
}

/// Returns a valid order of the history before `stuck` that makes the reply of `stuck` wrong.
fn order_in_history<'a, M: Model>(
    model: &M,
    part: &[&'a Op<M>],
    conflict: &ConflictSet,
    stuck: &Op<M>,
    initial: &M::State,
    stop: &mut dyn FnMut() -> bool,
) -> Option<ReplayedOrder<'a, M>> {
    let order = order_before(model, part, stuck, stop)?;

    // Prefer the state at the invocation of `stuck` to one that concurrent operations produced.
    let is_needed = |op: &&Op<M>| {
        conflict.contains(op.op) || op.returned.is_some_and(|end| end < stuck.invoked)
    };
    let needed = order.iter().rposition(is_needed).map_or(0, |last| last + 1);
    for length in [needed, order.len()] {
        let order = order[..length].to_vec();
        let order = with_pending(model, order, &choose(part, conflict), stuck, initial);
        let replay = Replay::of(model, &order, conflict, stuck, initial.clone());
        if !is_valid_in(model, &replay.state, stuck) {
            return Some((replay, order));
        }
    }
    None
}

fn is_valid_in<M: Model>(model: &M, state: &M::State, operation: &Op<M>) -> bool {
    model.apply(&mut state.clone(), &operation.call, operation.reply.as_ref())
}

/// The result of applying the operations of an order, with the meanings of [`Contradiction`].
struct Replay<S> {
    state: S,
    since: Option<u64>,
    right: Right,
}

impl<S: Clone + Eq> Replay<S> {
    fn of<M: Model<State = S>>(
        model: &M,
        order: &[&Op<M>],
        conflict: &ConflictSet,
        stuck: &Op<M>,
        initial: S,
    ) -> Self {
        let right = if is_valid_in(model, &initial, stuck) { Right::AtFirst } else { Right::Never };
        let mut replay = Self { state: initial, since: None, right };

        let affects = |operation: &Op<M>| model.may_affect(&operation.call, &stuck.call);
        let mut remaining = order.iter().filter(|operation| affects(operation)).count();
        for operation in order {
            if !affects(operation) {
                model.apply(&mut replay.state, &operation.call, operation.reply.as_ref());
                continue;
            }

            let is_tracked = remaining <= TRACKED_MAX || conflict.contains(operation.op);
            remaining -= 1;
            let before = is_tracked.then(|| replay.state.clone());
            model.apply(&mut replay.state, &operation.call, operation.reply.as_ref());
            match before {
                Some(before) if before != replay.state => {
                    replay.since = Some(operation.op);
                    if is_valid_in(model, &replay.state, stuck) {
                        replay.right = Right::Behind(operation.op);
                    }
                }
                None if !model.is_read(&operation.call, operation.reply.as_ref()) => {
                    replay.since = None;
                }
                _ => {}
            }
        }
        replay
    }
}

/// Extends `order` with the operations of `core` that were pending and could have taken effect
/// before `stuck`, because the search leaves out pending operations that it does not need.
fn with_pending<'a, M: Model>(
    model: &M,
    mut order: Vec<&'a Op<M>>,
    core: &[&'a Op<M>],
    stuck: &Op<M>,
    initial: &M::State,
) -> Vec<&'a Op<M>> {
    let placed: FixedSet<u64> = order.iter().map(|operation| operation.op).collect();
    let mut state = initial.clone();
    for operation in &order {
        model.apply(&mut state, &operation.call, operation.reply.as_ref());
    }

    // The order includes everything that had returned by this time.
    let now = order.iter().map(|operation| operation.invoked).fold(stuck.invoked, u64::max);
    for &operation in core {
        let mut after = state.clone();
        if operation.op != stuck.op
            && !placed.contains(&operation.op)
            && operation.invoked <= now
            && model.apply(&mut after, &operation.call, operation.reply.as_ref())
        {
            state = after;
            order.push(operation);
        }
    }
    order
}

/// Returns the last writes of `order` that a reader needs in addition to `conflict` to arrive at the
/// state that `stuck` met. Returns none if more than [`CONTEXT_MAX`] would be needed.
fn context<M: Model>(
    model: &M,
    order: &[&Op<M>],
    conflict: &ConflictSet,
    stuck: &Op<M>,
    initial: &M::State,
) -> Vec<u64> {
    let is_relevant =
        |op: &&Op<M>| conflict.contains(op.op) || model.may_affect(&op.call, &stuck.call);
    let order: Vec<&Op<M>> = order.iter().copied().filter(is_relevant).collect();
    let mut state = initial.clone();
    for operation in &order {
        model.apply(&mut state, &operation.call, operation.reply.as_ref());
    }

    let is_write = |op: &Op<M>| !model.is_read(&op.call, op.reply.as_ref());
    let omitted = order.iter().rev().filter(|op| is_write(op) && !conflict.contains(op.op));
    let omitted: Vec<u64> = omitted.map(|operation| operation.op).take(CONTEXT_MAX).collect();

    let reaches_state = |added: &[u64]| {
        let mut reached = initial.clone();
        let mut listed =
            order.iter().filter(|op| conflict.contains(op.op) || added.contains(&op.op));
        listed.all(|op| model.apply(&mut reached, &op.call, op.reply.as_ref())) && reached == state
    };
    let enough =
        (0..=omitted.len()).map(|count| &omitted[..count]).find(|added| reaches_state(added));
    let mut added = enough.unwrap_or_default().to_vec();

    for at in (0..added.len()).rev() {
        let write = added.remove(at);
        if !reaches_state(&added) {
            added.insert(at, write);
        }
    }
    added
}

/// Returns the longest valid order of `core` alone that stops short of `stuck`. The state after
/// that order need not be one that the object ever had.
fn order_in_isolation<'a, M: Model>(
    model: &M,
    core: &[&'a Op<M>],
    conflict: &ConflictSet,
    stuck: &Op<M>,
    observed: Option<ObservedState<'a, M>>,
) -> ReplayedOrder<'a, M> {
    let (by, initial) = match observed {
        Some(ObservedState { by, state }) => (Some(by), state),
        None => (None, initial_state(model, core)),
    };

    let rest: Vec<&Op<M>> =
        core.iter().copied().filter(|op| by.is_none_or(|by| by.op != op.op)).collect();
    let relax = |&op: &&Op<M>| {
        if conflict.facts.contains(&op.op) { op.clone() } else { with_unknown_outcome(op) }
    };
    let relaxed: Vec<Op<M>> = rest.iter().map(relax).collect();
    let relaxed: Vec<&Op<M>> = relaxed.iter().collect();

    let budget = Budget { configurations: CONFIGURATIONS_MAX, ..Budget::default() };
    let mut space = model.space_from(&relaxed, initial.clone());
    let longest = match search_plainly(&relaxed, &mut *space, &budget, &mut || false).0 {
        Answer::Impossible(found) => found.prefix,
        Answer::Order(_) | Answer::OutOf(_) => Vec::new(),
    };

    let order: Vec<&Op<M>> =
        longest.iter().map(|&at| rest[at as usize]).take_while(|op| op.op != stuck.op).collect();
    let mut replay = Replay::of(model, &order, conflict, stuck, initial);
    replay.since = replay.since.or(by.map(|by| by.op));
    (replay, by.into_iter().chain(order).collect())
}
