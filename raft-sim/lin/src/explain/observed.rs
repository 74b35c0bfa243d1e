//! Finds a small conflict in objects whose state depends on thousands of operations, such as a
//! counter or a bank.
//!
//! Every addition contributes to a sum, so no small subset explains a wrong one. However, a reply
//! may reveal the whole state. That state includes every operation that returned before the reply's
//! invocation, and excludes every operation invoked after its return. Starting from there, only a
//! few operations matter.

use super::minimize::{ConflictSet, FullHistoryCheck, relaxation_order, shrink};
use crate::{
    history::Operation,
    model::Model,
    search::Lookahead,
    window::{Finding, Work},
};

/// The maximum number of state-revealing replies to try, latest first.
const REPLIES_MAX: usize = 12;
/// The maximum number of operations concurrent with or after such a reply.
const LATER_OPERATIONS_MAX: usize = 250;

/// An operation whose reply reveals the whole state, and that state.
pub(super) struct ObservedState<'a, M: Model> {
    pub(super) by: &'a Operation<M::Call, M::Reply>,
    pub(super) state: M::State,
}

/// Looks for a small conflict with a state that was revealed before `culprit` was invoked. `part`
/// must be truncated at the return of `culprit`.
pub(super) fn conflict_since_last_read<'a, M: Model>(
    model: &M,
    part: &[&'a Operation<M::Call, M::Reply>],
    culprit: &Operation<M::Call, M::Reply>,
    work: &Work,
    keep_going: &mut dyn FnMut() -> bool,
) -> Option<(ObservedState<'a, M>, ConflictSet)> {
    let observation = |&by: &&'a Operation<_, _>| {
        if by.returned? >= culprit.invoked {
            return None;
        }
        Some(ObservedState::<M> { by, state: model.shows(&by.call, by.reply.as_ref()?)? })
    };

    part.iter().rev().filter_map(observation).take(REPLIES_MAX).find_map(|observed| {
        let ObservedState { by, state } = &observed;
        let is_earlier = |op: &Operation<_, _>| op.returned.is_some_and(|end| end < by.invoked);
        let rest = part.iter().copied().filter(|op| op.op != by.op && !is_earlier(op));
        // Concurrent operations are loosened, because the revealed state may or may not include
        // them.
        let (later, concurrent): (Vec<_>, Vec<_>) =
            rest.partition(|op| by.returned.is_some_and(|end| end < op.invoked));
        if later.len() + concurrent.len() > LATER_OPERATIONS_MAX || !keep_going() {
            return None;
        }

        let checker =
            FullHistoryCheck::new(model, &later, &concurrent, work).starting_from(state.clone());
        let facts = vec![true; later.len()];
        if checker.check(&facts, Lookahead::Off) != Finding::Contradiction {
            return None;
        }

        let ids: Vec<u64> = later.iter().map(|operation| operation.op).collect();
        let mut check = |facts: &[bool]| checker.check(facts, Lookahead::Off);
        let mut conflict =
            shrink(&ids, facts, &relaxation_order(model, &later), &mut check, keep_going);
        conflict.facts.insert(by.op);
        Some((observed, conflict))
    })
}
