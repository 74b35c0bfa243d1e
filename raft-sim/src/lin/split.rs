//! Splitting a history by key.
//!
//! Keys do not affect each other, and linearizability is local: a history is linearizable exactly
//! when each key's part is. Concurrency is divided by the number of keys, and the cost of a search
//! is exponential in concurrency. Herlihy and Wing 1990, theorem 1 (locality); Horn and Kroening
//! 2015 (splitting).

use std::collections::BTreeMap;

use super::{history::Operation, model::Model};
use crate::collections::{OrderedMap, tree};

/// The operations of one key in order of invocation.
pub type Part<'a, M> = Vec<&'a Operation<<M as Model>::Call, <M as Model>::Reply>>;

/// The parts of `history`, by key.
pub fn by_key<'a, M: Model>(
    model: &M,
    history: &'a [Operation<M::Call, M::Reply>],
) -> BTreeMap<M::Key, Part<'a, M>> {
    tree(parts_of(model, history))
}

/// The same, at less cost to the compiler.
pub(super) fn parts_of<'a, M: Model>(
    model: &M,
    history: &'a [Operation<M::Call, M::Reply>],
) -> OrderedMap<M::Key, Part<'a, M>> {
    let mut parts: OrderedMap<M::Key, Part<'a, M>> = OrderedMap::new();
    for operation in history {
        parts.or_default(model.key(&operation.call)).push(operation);
    }
    parts.values_mut().for_each(by_time);
    parts
}

/// Puts operations in order of invocation.
pub(super) fn by_time<C, R>(part: &mut Vec<&Operation<C, R>>) {
    // Most histories come sorted; a check is cheaper than a sort.
    if part.is_sorted_by_key(|operation| operation.invoked) {
        return;
    }
    // Numbers are sorted, since a sort is much code, made anew for every type.
    let mut order: Vec<(u64, u32)> =
        part.iter().zip(0..).map(|(operation, at)| (operation.invoked, at)).collect();
    order.sort_unstable();
    *part = order.iter().map(|&(_, at)| part[at as usize]).collect();
}
