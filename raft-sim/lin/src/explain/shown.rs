//! Finds a small conflict in objects whose state depends on thousands of operations, such as a
//! counter or a bank.
//!
//! Every addition contributes to a sum, so no small subset explains a wrong one. However, a reply
//! may reveal the whole state. That state includes every operation that returned before the reply's
//! invocation, and excludes every operation invoked after its return. Starting from there, only a
//! few operations matter.

use super::few::{ConflictSet, FullHistoryCheck, relaxation_order, shrink};
use crate::{
    history::Operation,
    model::Model,
    window::{Finding, Work},
};

/// The maximum number of state-revealing replies to try, latest first.
const ANSWERS_MAX: usize = 12;
/// The maximum number of operations concurrent with or after such a reply.
const BEHIND_MAX: usize = 250;

/// An operation whose reply reveals the whole state, and that state.
pub(super) struct ObservedState<'a, M: Model> {
    pub(super) by: &'a Operation<M::Call, M::Reply>,
    pub(super) state: M::State,
}

/// Looks for a small conflict with a state that was revealed before `wrong` was invoked. `part`
/// must be truncated at the return of `wrong`.
pub(super) fn conflict_since_last_read<'a, M: Model>(
    model: &M,
    part: &[&'a Operation<M::Call, M::Reply>],
    wrong: &Operation<M::Call, M::Reply>,
    work: &Work,
    again: &mut dyn FnMut() -> bool,
) -> Option<(ObservedState<'a, M>, ConflictSet)> {
    let shown = |&by: &&'a Operation<_, _>| {
        by.returned.filter(|&end| end < wrong.invoked)?;
        Some(ObservedState::<M> { by, state: model.shows(&by.call, by.reply.as_ref()?)? })
    };
    part.iter().rev().filter_map(shown).take(ANSWERS_MAX).find_map(|shown| {
        let ObservedState { by, state } = &shown;
        let over = |op: &Operation<_, _>| op.returned.is_some_and(|end| end < by.invoked);
        let rest = part.iter().copied().filter(|op| op.op != by.op && !over(op));
        // Concurrent operations are loosened, because the revealed state may or may not include
        // them.
        let (behind, beside): (Vec<_>, Vec<_>) =
            rest.partition(|op| by.returned.is_some_and(|end| end < op.invoked));
        if behind.len() + beside.len() > BEHIND_MAX || !again() {
            return None;
        }
        let whole = FullHistoryCheck::new(model, &behind, &beside, work).from(state.clone());
        let facts = vec![true; behind.len()];
        if whole.judge(&facts, true) != Finding::Contradiction {
            return None;
        }
        let ids: Vec<u64> = behind.iter().map(|operation| operation.op).collect();
        let mut judge = |facts: &[bool]| whole.judge(facts, true);
        let mut few = shrink(&ids, facts, &relaxation_order(model, &behind), &mut judge, again);
        few.facts.insert(by.op);
        Some((shown, few))
    })
}
