//! Builds the visual parts of an explanation: the neighbouring operations, the reasons why no
//! operation can come next, and a text timeline.

use core::fmt::{Debug, Write};
use std::collections::BTreeSet;

use super::Drawn;
use crate::{hash::FixedMap, history::Operation, model::Model};

/// The number of neighbouring operations shown before and after those that demonstrate the
/// violation.
const NEIGHBOURS: usize = 50;
/// The maximum number of operations shown. If the conflicting operations span more, operations in
/// between are omitted.
const DRAWN_MAX: usize = 400;

/// Selects the core and its neighbours from `history`, which holds one key's operations in order
/// of invocation. Only the end of a very large core is included.
pub(crate) fn draw<C: Debug, R: Debug>(
    history: &[&Operation<C, R>],
    core: &[u64],
    prefix: &[u64],
) -> Vec<Drawn> {
    let core = &core[core.len().saturating_sub(DRAWN_MAX)..];
    let core_ids: BTreeSet<u64> = core.iter().copied().collect();
    let position_in_prefix: FixedMap<u64, usize> = prefix.iter().copied().zip(1..).collect();
    let is_core = |at: usize| core_ids.contains(&history[at].op);

    let mut chosen: BTreeSet<usize> = (0..history.len()).filter(|&at| is_core(at)).collect();
    let (Some(&first), Some(&last)) = (chosen.iter().next(), chosen.iter().last()) else {
        return Vec::new();
    };

    let from = first.saturating_sub(NEIGHBOURS);
    let to = last.saturating_add(NEIGHBOURS + 1).min(history.len());
    let room = DRAWN_MAX.saturating_sub(chosen.len());
    // Prefer the neighbours closest to the first or last conflicting operation.
    let mut near: Vec<usize> = (from..to).filter(|&at| !is_core(at)).collect();
    near.sort_by_key(|&at| at.abs_diff(last).min(at.abs_diff(first)));
    chosen.extend(near.into_iter().take(room));

    chosen
        .into_iter()
        .map(|at| {
            let operation = history[at];
            Drawn {
                op: operation.op,
                client: operation.client,
                invoked: operation.invoked,
                returned: operation.returned,
                text: describe(operation),
                index: operation.index,
                core: is_core(at),
                place: position_in_prefix.get(&operation.op).copied(),
            }
        })
        .collect()
}

fn describe<C: Debug, R: Debug>(operation: &Operation<C, R>) -> String {
    match &operation.reply {
        Some(reply) => format!("{:?} -> {reply:?}", operation.call),
        None => format!("{:?} -> unknown", operation.call),
    }
}

/// The reason given for an operation that has to wait for another.
pub(crate) const TOO_EARLY: &str =
    "is too early: it was invoked after another remaining operation had returned";
/// The reason given for an operation that is not known to be wrong in the current state.
pub(crate) const DEAD_END: &str = "leaves no valid order for the remaining operations";
/// The reason given if the current state is unknown.
pub(crate) const NO_ORDER: &str = "does not lead to a valid order of these operations";

/// Returns each operation of `core` that is not in `prefix`, with the reason why it cannot come
/// next. `state` is the state after `prefix`, if it is known.
pub(super) fn candidates<M: Model>(
    model: &M,
    core: &[&Operation<M::Call, M::Reply>],
    prefix: &[u64],
    state: Option<&M::State>,
) -> Vec<(u64, String)> {
    let placed: BTreeSet<u64> = prefix.iter().copied().collect();
    let remaining = || core.iter().filter(|operation| !placed.contains(&operation.op));
    let first_return = remaining().filter_map(|operation| operation.returned).min();

    let reason = |Operation { call, reply, invoked, .. }: &Operation<_, _>| match (state, reply) {
        _ if first_return.is_some_and(|at| at < *invoked) => TOO_EARLY.to_owned(),
        (None, _) => NO_ORDER.to_owned(),
        (Some(state), _) if model.apply(&mut state.clone(), call, reply.as_ref()) => {
            DEAD_END.to_owned()
        }
        (Some(state), Some(reply)) => format!("cannot return {reply:?} in state {state:?}"),
        (Some(state), None) => format!("cannot take effect in state {state:?}"),
    };
    remaining().map(|operation| (operation.op, reason(operation))).collect()
}

/// The width of the timeline, in characters.
const COLUMNS: usize = 48;

/// Draws one bar per operation on a common scale. The bar of an operation with an unknown outcome
/// extends to the right edge.
pub(crate) fn bars<C, R>(columns: usize, operations: &[&Operation<C, R>]) -> Vec<String> {
    let mut endpoints: Vec<u64> =
        operations.iter().flat_map(|op| [Some(op.invoked), op.returned]).flatten().collect();
    endpoints.sort();

    // The endpoints are spread evenly, with the first in column 0 and the last in `columns - 1`.
    let gaps = endpoints.len().max(2) - 1;
    let column_of = |time: u64| {
        let rank = endpoints.partition_point(|&endpoint| endpoint < time);
        rank * (columns - 1) / gaps
    };

    let bar = |operation: &Operation<C, R>| -> String {
        let start = column_of(operation.invoked);
        let end = operation.returned.map_or(columns, |time| column_of(time).max(start + 1));
        let close = if operation.returned.is_some() { '|' } else { '>' };
        let mark = |at: usize| match at {
            _ if at == start => '|',
            _ if at == end => close,
            _ if start < at && at < end => '-',
            _ => ' ',
        };
        (0..=columns).map(mark).collect()
    };
    operations.iter().copied().map(bar).collect()
}

/// Draws one line per operation with its client, interval, call and reply. Positions reflect the
/// order of events, not their durations.
pub(super) fn timeline<C: Debug, R: Debug>(operations: &[&Operation<C, R>]) -> String {
    let mut text = String::new();
    for (operation, bar) in operations.iter().zip(bars(COLUMNS, operations)) {
        let Operation { op, client, .. } = operation;
        writeln!(text, "client {client:>4} {bar} op {op}: {}", describe(operation))
            .expect("writing to a string cannot fail");
    }
    text
}
