//! Builds the structured explanation of a minimized conflict: its longest valid order, and the
//! state that the unplaceable operation would encounter.

use std::collections::BTreeSet;

use super::{
    CONFIGURATIONS_MAX, Contradiction, Explanation, Right, SHRUNK_MAX, choose, draw,
    few::ConflictSet, shown::ObservedState,
};
use crate::{
    Budget,
    cut::until,
    history::Operation,
    initial::first_state,
    model::Model,
    search::{Answer, Stuck, search, search_plainly},
    window::{with_unknown_outcome, with_unknown_reply},
};

/// A transformation that may drop the reply or return time of an operation that is not itself part
/// of the conflict.
type Relaxation<M> = fn(
    &Operation<<M as Model>::Call, <M as Model>::Reply>,
) -> Operation<<M as Model>::Call, <M as Model>::Reply>;

/// Builds the explanation for the operations in `few`, starting from the initial state or from the
/// `shown` one.
pub(super) fn tell<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    few: &ConflictSet,
    shown: Option<ObservedState<'_, M>>,
) -> Option<Contradiction<M::State>> {
    let core = choose(part, few);
    let timeline = draw::timeline(&core);
    let is_fact = |op: u64| few.facts.contains(&op);
    let (by, first) = match shown {
        Some(ObservedState { by, state }) => (Some(by.op), state),
        None => (None, first_state(model, &core)),
    };
    let behind: Vec<&Operation<_, _>> =
        core.iter().copied().filter(|operation| Some(operation.op) != by).collect();
    // Keep the observed operations unchanged if the search then blames one of the conflicting
    // operations. Otherwise drop their replies, and as a last resort their return times too.
    let ways: [Relaxation<M>; 3] = [Clone::clone, with_unknown_reply, with_unknown_outcome];
    let (told, prefix, stuck) = ways.iter().enumerate().find_map(|(number, way)| {
        let told: Vec<Operation<_, _>> = behind
            .iter()
            .map(
                |&operation| if is_fact(operation.op) { operation.clone() } else { way(operation) },
            )
            .collect();
        let all: Vec<&Operation<_, _>> = told.iter().collect();
        let budget = Budget { configurations: CONFIGURATIONS_MAX, ..Budget::default() };
        let mut space = model.space_from(&all, first.clone());
        let (answer, _) = search_plainly(&all, &mut *space, &budget, &mut || false);
        drop(space);
        let Answer::Impossible(Stuck { prefix, stuck }) = answer else { return None };
        let blamed = is_fact(told[stuck as usize].op) || number + 1 == ways.len();
        blamed.then_some((told, prefix, stuck as usize))
    })?;
    let told: Vec<&Operation<_, _>> = told.iter().collect();
    let stuck = told[stuck];
    let is_right =
        |state: &M::State| model.apply(&mut state.clone(), &stuck.call, stuck.reply.as_ref());
    let mut right = if is_right(&first) { Right::AtFirst } else { Right::Never };
    let (mut state, mut since) = (first, by);
    for &position in &prefix {
        let operation = told[position as usize];
        let before = state.clone();
        model.apply(&mut state, &operation.call, operation.reply.as_ref());
        if state != before {
            since = Some(operation.op);
            if is_right(&state) {
                right = Right::Behind(operation.op);
            }
        }
    }
    let mut met = true;
    if core.len() == 1 {
        match state_seen_by(model, part, stuck) {
            Some(found) => (state, since) = found,
            None => met = false,
        }
    }
    let order = prefix.iter().map(|&position| told[position as usize].op);
    let explanation = Explanation {
        core: core.iter().map(|operation| operation.op).collect(),
        minimal: few.minimal,
        prefix: by.into_iter().chain(order).collect(),
        candidates: draw::candidates(model, &told, &prefix, &state),
        timeline,
        drawn: Vec::new(),
    };
    let named = |some: &BTreeSet<u64>| {
        core.iter().map(|operation| operation.op).filter(|op| some.contains(op)).collect()
    };
    Some(Contradiction {
        explanation,
        facts: named(&few.facts),
        sources: named(&few.sources),
        stuck: stuck.op,
        state,
        met,
        since,
        right,
    })
}

/// For a `fact` that is wrong regardless of the other operations, returns the state after a valid
/// order of the operations known by its return, and the operation that produced that state.
fn state_seen_by<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    fact: &Operation<M::Call, M::Reply>,
) -> Option<(M::State, Option<u64>)> {
    let mut open = Vec::new();
    let mut others = until(part, fact.returned?, &mut open);
    others.retain(|operation| operation.op != fact.op);
    if others.len() > SHRUNK_MAX {
        return None;
    }
    let mut state = model.initial_of(&model.key(&fact.call));
    let budget = Budget { configurations: CONFIGURATIONS_MAX, ..Budget::default() };
    let mut space = model.space_from(&others, state.clone());
    let (answer, _) = search(&others, &mut *space, &budget, &mut || false);
    let Answer::Order(order) = answer else { return None };
    let mut since = None;
    for position in order {
        let operation = others[position as usize];
        let before = state.clone();
        model.apply(&mut state, &operation.call, operation.reply.as_ref());
        if state != before {
            since = Some(operation.op);
        }
    }
    Some((state, since))
}
