//! Finds the operation to blame for a violation, and the state that this operation met.
//!
//! Both are statements about the whole history, so both are computed from the whole history. A
//! minimized conflict is not enough. For example, it may omit a delete, and replaying the rest then
//! gives a value that the key never held and makes a correct read look wrong.

use crate::{
    Budget, Illegal,
    cut::truncate_at,
    history::Operation,
    model::Model,
    per_key::{KeyVerdict, check_key},
    search::{Answer, search},
    window::with_unknown_outcome,
};

type Op<M> = Operation<<M as Model>::Call, <M as Model>::Reply>;

/// The maximum number of searches for an order that also agrees with later replies.
const HORIZONS_MAX: usize = 8;
/// The search states that each operation adds to the budget of a check.
const CONFIGURATIONS_PER_OPERATION: u64 = 20;

/// Returns the budget for one check of a history of this many `operations`.
pub(crate) fn budget_for(operations: usize) -> Budget {
    let configurations =
        super::CONFIGURATIONS_MAX + CONFIGURATIONS_PER_OPERATION * operations as u64;
    Budget { configurations, ..Budget::default() }
}

/// Returns the earliest time at which the replies received so far have no valid order, given the
/// `suspected` times in ascending order, of which the last is known to have none. If the
/// result is an earlier time than that, also returns the violation at that time.
///
/// If a check exceeds its budget, the result is the earliest such time that was proven.
pub(super) fn first_invalid_time<M: Model>(
    model: &M,
    part: &[&Op<M>],
    suspected: &[u64],
    stop: &mut dyn FnMut() -> bool,
) -> Option<(u64, Option<Illegal>)> {
    let key = model.key(&part.first()?.call);
    let mut verdict_at = |at: u64| {
        let mut pending = Vec::new();
        let known = truncate_at(part, at, &mut pending);
        check_key(model, &key, &known, &budget_for(known.len()), stop).verdict
    };

    let mut returns: Vec<u64> = part.iter().filter_map(|operation| operation.returned).collect();
    returns.sort();
    returns.dedup();
    let position = |time: &u64| returns.partition_point(|end| end < time);
    let first = position(suspected.first()?);
    let last = position(suspected.last()?);

    // The first suspect is usually right, which two checks confirm. Otherwise bisect.
    let mut guesses = [first.saturating_sub(1), first].into_iter();
    let mut low = 0;
    let mut high = last;
    let mut earliest = None;
    while low < high {
        let at = guesses.find(|at| (low..high).contains(at)).unwrap_or(low.midpoint(high));
        if let KeyVerdict::Illegal(illegal) = verdict_at(returns[at]) {
            earliest = Some(illegal);
            high = at;
        } else {
            low = at + 1;
        }
    }
    Some((*returns.get(high)?, earliest))
}

/// Returns a valid order of operations of `part` after which `culprit` could come next in real
/// time, or `None` if none is found within the budget.
///
/// The order omits no operation that had returned before one of its operations, or `culprit`, was
/// invoked. It agrees with the reply of each of its operations, even if that reply arrived later.
pub(super) fn order_before<'a, M: Model>(
    model: &M,
    part: &[&'a Op<M>],
    culprit: &Op<M>,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Vec<&'a Op<M>>> {
    let end = culprit.returned?;
    let loosened = with_unknown_outcome(culprit);

    let mut horizon = end;
    for _ in 0..HORIZONS_MAX {
        let mut pending = Vec::new();
        let mut known = truncate_at(part, horizon, &mut pending);
        // Concurrent operations may have observed the culprit's effect, so it cannot be removed.
        *known.iter_mut().find(|operation| operation.op == culprit.op)? = &loosened;

        let (answer, _) = search(&known, &mut *model.space(&known), &budget_for(known.len()), stop);
        let Answer::Order(order) = answer else { return None };
        let order: Vec<&Op<M>> = (order.iter().map(|&at| part[at as usize]))
            .take_while(|operation| operation.op != culprit.op && operation.invoked <= end)
            .collect();

        let mut state = model.initial_of(&model.key(&culprit.call));
        match order.iter().find(|op| !model.apply(&mut state, &op.call, op.reply.as_ref())) {
            // The search used a pending operation in a way that its later reply rules out.
            Some(contradicted) => horizon = contradicted.returned?,
            None => return Some(order),
        }
    }
    None
}
