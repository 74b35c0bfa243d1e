//! Checks by brute force what an explanation claims about the whole history.

use super::{Part, one_key};
use crate::{Contradiction, cut::truncate_at, history::Operation, model::Model, split::by_key};

/// Returns whether `found` blames the first reply that leaves its key without a valid order, and, if
/// `found.met` is set, whether that operation can have met the reported state, produced by the
/// reported write.
pub(super) fn is_true<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    found: &Contradiction<M::State>,
) -> bool {
    let Some(stuck) = history.iter().find(|op| op.op == found.stuck) else { return false };
    let Some(end) = stuck.returned else { return false };
    let key = model.key(&stuck.call);
    let part = &by_key(model, history)[&key];

    let is_valid_at = |time: u64| {
        let mut pending = Vec::new();
        let known = truncate_at(part, time, &mut pending);
        known.is_empty() || one_key(model, &known)
    };
    if is_valid_at(end) || !end.checked_sub(1).is_none_or(is_valid_at) {
        return false;
    }

    let mut orders = Orders { model, part, found, stuck, order: Vec::new() };
    !found.met
        || (!model.apply(&mut found.state.clone(), &stuck.call, stuck.reply.as_ref())
            && orders.reach(&model.initial_of(&key), None))
}

/// An enumeration of the valid orders that can precede `stuck`.
struct Orders<'a, M: Model> {
    model: &'a M,
    part: &'a Part<'a, M>,
    found: &'a Contradiction<M::State>,
    stuck: &'a Operation<M::Call, M::Reply>,
    order: Vec<u64>,
}

impl<M: Model> Orders<'_, M> {
    /// Returns whether the current order, which ends in `state`, extends to one that `found`
    /// describes.
    fn reach(&mut self, state: &M::State, since: Option<u64>) -> bool {
        let Self { model, part, found, stuck, .. } = *self;
        let unplaced: Part<'_, M> =
            part.iter().copied().filter(|op| !self.order.contains(&op.op)).collect();
        let can_be_next = |next: &Operation<_, _>| {
            unplaced.iter().all(|other| other.returned.is_none_or(|end| end >= next.invoked))
        };

        let listed = self.order.iter().filter(|op| found.explanation.core.contains(op));
        if can_be_next(stuck)
            && (state, since) == (&found.state, found.since)
            && listed.eq(&found.explanation.prefix)
        {
            return true;
        }

        unplaced.iter().filter(|next| next.op != stuck.op && can_be_next(next)).any(|next| {
            let mut after = state.clone();
            if !model.apply(&mut after, &next.call, next.reply.as_ref()) {
                return false;
            }
            self.order.push(next.op);
            let matters = after != *state && model.may_affect(&next.call, &stuck.call);
            let reached = self.reach(&after, if matters { Some(next.op) } else { since });
            self.order.pop();
            reached
        })
    }
}
