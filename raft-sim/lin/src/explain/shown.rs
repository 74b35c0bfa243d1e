//! Few operations where a state comes from thousands, as in a counter or a bank.
//!
//! Every addition is behind a sum, so no few of them are enough. But an answer may show all of the
//! state. Whatever returned before its operation began is in there, and whatever began after it
//! returned is not: from there on few operations matter.

use super::few::{ConflictSet, FullHistoryCheck, relaxation_order, shrink};
use crate::{
    history::Operation,
    model::Model,
    window::{Finding, Work},
};

/// Answers that are tried, the latest first.
const ANSWERS_MAX: usize = 12;
/// Operations behind them.
const BEHIND_MAX: usize = 250;

/// An answer that shows a state, with that state.
pub(super) struct ObservedState<'a, M: Model> {
    pub(super) by: &'a Operation<M::Call, M::Reply>,
    pub(super) state: M::State,
}

/// A few operations that contradict what was shown before the one at `wrong` began. `part` is known
/// until that one returned.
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
        // What was open beside it may be in what it shows already.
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
