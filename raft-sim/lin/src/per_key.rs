//! Checks the operations of a single key, using the model's specialized algorithm if it has one and
//! a search otherwise.
//!
//! Before a violation found by the search is reported, a second search without lookahead pruning
//! tries to confirm it. The budget of that search grows with the length of the history.

use core::fmt::Debug;
use std::collections::BTreeSet;

use super::{
    Budget, Exhausted, Illegal,
    cut::truncate_at,
    history::Operation,
    initial::initial_state,
    local::Scan,
    model::Model,
    quick::Quick,
    search::{Answer, Cost, Stuck, search, search_furthest, search_plainly, search_watched},
    split::Part,
    window::with_unknown_reply,
};
use crate::hash::{FixedMap, FixedSet};

/// The verdict for one key.
#[derive(Debug)]
pub(super) enum KeyVerdict {
    /// A valid order exists.
    Legal,
    /// No valid order exists.
    Illegal(Illegal),
    /// The budget ran out, or the search was stopped, before a decision was reached.
    OutOf(Exhausted),
}

/// The verdict for one key and the cost of reaching it.
#[derive(Debug)]
pub(super) struct CheckResult {
    pub(super) verdict: KeyVerdict,
    /// Whether the model's specialized algorithm reached the verdict, rather than a search.
    pub(super) sorted: bool,
    pub(super) cost: Cost,
}

/// Checks `part`, which holds the operations of `key` in order of invocation.
pub(super) fn check_key<M: Model>(
    model: &M,
    key: &M::Key,
    part: &Part<'_, M>,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> CheckResult {
    let budget = &budget.scaled_for(part.len());
    let mut cost = Cost::default();

    match model.decide(part) {
        Quick::Ok => {
            return CheckResult { verdict: KeyVerdict::Legal, sorted: true, cost };
        }
        Quick::Illegal(core) => {
            let (illegal, spent) = verify_conflict(model, key, part, &core, budget, stop);
            cost.add(spent);
            if let Some(illegal) = illegal {
                let verdict = KeyVerdict::Illegal(illegal);
                return CheckResult { verdict, sorted: true, cost };
            }
            // The specialized algorithm reported a conflict that has a valid order, which would be
            // a bug. Release builds fall back to the search.
            debug_assert!(
                false,
                "key {key:?}: the conflicting operations {core:?} have a valid order"
            );
        }
        Quick::NotApplicable => {}
    }

    if part.len() as u64 > CHEAP_CONFIGURATIONS
        && let Some((position, _)) = model.seems_to_begin(part)
    {
        let (stuck, spent) = unexplained_read(model, part, position, budget, stop);
        cost.add(spent);
        if let Some(stuck) = stuck {
            let verdict = KeyVerdict::Illegal(illegal(key, part, &stuck));
            return CheckResult { verdict, sorted: false, cost };
        }
    }

    let verdict = search_key(model, key, part, budget, stop, &mut cost);
    CheckResult { verdict, sorted: false, cost }
}

/// Searches the orders of `part`, and looks for a local conflict whenever the search stalls. Adds
/// the work to `cost`.
fn search_key<M: Model>(
    model: &M,
    key: &M::Key,
    part: &Part<'_, M>,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
    cost: &mut Cost,
) -> KeyVerdict {
    let mut scan = Scan::new(model, part, budget);
    let mut watch = |position| stop() || scan.poll(position);
    let (answer, spent) = search_watched(part, &mut *model.space(part), budget, &mut watch);
    cost.add(spent);

    match answer {
        Answer::Order(_) => KeyVerdict::Legal,
        Answer::Impossible(stuck) => {
            let remaining = budget.configurations.saturating_sub(cost.configurations);
            let remaining = Budget { configurations: remaining, ..*budget };
            let (answer, spent) = confirm(model, part, stuck, &remaining, stop);
            cost.add(spent);
            match answer {
                Answer::Order(_) => KeyVerdict::Legal,
                Answer::Impossible(stuck) => KeyVerdict::Illegal(illegal(key, part, &stuck)),
                Answer::OutOf(exhausted) => KeyVerdict::OutOf(exhausted),
            }
        }
        Answer::OutOf(exhausted) => {
            scan.finish(stop);
            match scan.conflict {
                Some(conflict) => KeyVerdict::Illegal(unordered(key, part, &conflict)),
                None => KeyVerdict::OutOf(exhausted),
            }
        }
    }
}

/// Returns the violation that the operations at the positions `conflict` prove, and blames the last
/// of them to return.
fn unordered<K: Debug, C, R>(key: &K, part: &[&Operation<C, R>], conflict: &[u32]) -> Illegal {
    let subset: Vec<_> = conflict.iter().map(|&at| part[at as usize]).collect();
    let last = (0..subset.len()).max_by_key(|&at| subset[at].returned).unwrap_or_default();
    illegal(key, &subset, &Stuck { prefix: Vec::new(), stuck: last as u32 })
}

fn illegal<K: Debug, C, R>(key: &K, part: &[&Operation<C, R>], stuck: &Stuck) -> Illegal {
    let id = |position: &u32| part[*position as usize].op;
    Illegal {
        key: format!("{key:?}"),
        ops: part.iter().map(|operation| operation.op).collect(),
        prefix: stuck.prefix.iter().map(id).collect(),
        stuck: id(&stuck.stuck),
    }
}

/// The maximum number of search states for checking a small set of operations.
const SUBSET_CONFIGURATIONS: u64 = 20_000;

/// Verifies the conflict `core` that a model's specialized algorithm reported, and finds its longest
/// valid order. The conflict is trusted if the search ends without a result. Returns `None` if the
/// operations can be ordered after all.
///
/// The writes that `core` may have observed are included too. They are first given unknown
/// outcomes, because what they observed themselves is irrelevant to the conflict.
fn verify_conflict<M: Model>(
    model: &M,
    key: &M::Key,
    part: &Part<'_, M>,
    core: &[u32],
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Option<Illegal>, Cost) {
    let named: BTreeSet<u32> = core.iter().copied().collect();
    let is_observed = |other: &Operation<_, _>| {
        !model.is_read(&other.call, other.reply.as_ref())
            && named.iter().any(|&observer| model.may_see(part[observer as usize], other))
    };
    let is_relevant = |at: &usize| named.contains(&(*at as u32)) || is_observed(part[*at]);
    let chosen: Vec<usize> = (0..part.len()).filter(is_relevant).collect();

    let mut cost = Cost::default();
    let budget =
        &Budget { configurations: SUBSET_CONFIGURATIONS.min(budget.configurations), ..*budget };
    let mut undecided = None;
    for ignore_replies in [true, false] {
        let subset: Vec<Operation<_, _>> = chosen
            .iter()
            .map(|&at| {
                let is_named = named.contains(&(at as u32));
                if is_named || !ignore_replies {
                    part[at].clone()
                } else {
                    with_unknown_reply(part[at])
                }
            })
            .collect();
        let subset: Part<'_, M> = subset.iter().collect();

        let (answer, spent) = search_plainly(&subset, &mut *model.space(&subset), budget, stop);
        cost.add(spent);
        match answer {
            // Once their replies are included, the observed writes may lack an order only because
            // the writes that they observed in turn are missing, so this result proves nothing.
            Answer::Impossible(_) if undecided.is_some() => {}
            Answer::Impossible(stuck) => return (Some(illegal(key, &subset, &stuck)), cost),
            Answer::OutOf(_) => {
                let named = (0..subset.len()).filter(|&at| named.contains(&(chosen[at] as u32)));
                let last = named.max_by_key(|&at| subset[at].returned).unwrap_or_default();
                let stuck = Stuck { prefix: Vec::new(), stuck: last as u32 };
                undecided.get_or_insert_with(|| illegal(key, &subset, &stuck));
            }
            Answer::Order(_) if ignore_replies => {}
            Answer::Order(_) => return (None, cost),
        }
    }
    (undecided, cost)
}

/// Checks whether the reply at `position` is impossible whatever the other operations did. If so,
/// returns a valid order that ends just before it, provided that one is found.
///
/// The full search would reach the same verdict, but only after trying every order of the earlier
/// operations.
fn unexplained_read<M: Model>(
    model: &M,
    part: &Part<'_, M>,
    position: u32,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Option<Stuck>, Cost) {
    let read = part[position as usize];
    // Ignore the replies of the writes that it may have observed, because what they observed is
    // irrelevant here.
    let observed = part.iter().filter(|other| other.op != read.op && model.may_see(read, other));
    let observed: Vec<Operation<_, _>> = observed.map(|other| with_unknown_reply(other)).collect();
    let mut subset: Part<'_, M> = observed.iter().chain([read]).collect();
    subset.sort_by_key(|operation| operation.invoked);

    let small_budget =
        Budget { configurations: SUBSET_CONFIGURATIONS.min(budget.configurations), ..*budget };
    let (answer, mut cost) =
        search_plainly(&subset, &mut *model.space(&subset), &small_budget, stop);
    if !matches!(answer, Answer::Impossible(_)) {
        return (None, cost);
    }

    let Some(end) = read.returned else { return (None, cost) };
    let mut pending = Vec::new();
    let mut known = truncate_at(part, end, &mut pending);
    known.retain(|operation| operation.op != read.op);
    let (answer, spent) = search(&known, &mut *model.space(&known), budget, stop);
    cost.add(spent);
    let Answer::Order(order) = answer else { return (None, cost) };

    let positions: FixedMap<u64, u32> = part.iter().zip(0..).map(|(op, at)| (op.op, at)).collect();
    let order = order.iter().map(|&at| positions[&known[at as usize].op]);
    let prefix = replay_with_replies(model, part, order, end);
    (prefix.map(|prefix| Stuck { prefix, stuck: position }), cost)
}

/// Replays `order`, which was found for the history truncated at time `end`, with the later replies
/// restored. Drops reads whose reply no longer matches, and returns `None` if a write's reply does
/// not match.
fn replay_with_replies<M: Model>(
    model: &M,
    part: &Part<'_, M>,
    order: impl Iterator<Item = u32>,
    end: u64,
) -> Option<Vec<u32>> {
    let mut state = initial_state(model, part);
    let mut prefix = Vec::new();
    for place in order {
        let operation = part[place as usize];
        if operation.returned.is_none_or(|at| at >= end) {
            let mut after = state.clone();
            if model.apply(&mut after, &operation.call, operation.reply.as_ref()) {
                state = after;
            } else if model.is_read(&operation.call, None) {
                continue;
            } else {
                return None;
            }
        } else {
            model.apply(&mut state, &operation.call, operation.reply.as_ref());
        }
        prefix.push(place);
    }
    Some(prefix)
}

/// A number of search states that is small enough for a search without lookahead to be cheap.
const CHEAP_CONFIGURATIONS: u64 = 5_000;
/// The additional search states per operation that the confirming search may visit.
const CONFIRMATION_PER_OPERATION: u64 = 2;
/// The budget for extending the longest valid order of a non-linearizable history.
const EXTENSION_BUDGET: Budget = Budget { configurations: 1_000_000, memory_bytes: 512 << 20 };

/// Searches `part` again without lookahead pruning, after the first search ended at `stuck`. This
/// either confirms the violation or finds a valid order. If the budget runs out, the first verdict
/// stands and only its reported order is extended.
fn confirm<M: Model>(
    model: &M,
    part: &Part<'_, M>,
    stuck: Stuck,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Answer, Cost) {
    let limit = CHEAP_CONFIGURATIONS + CONFIRMATION_PER_OPERATION * part.len() as u64;
    let bound = Budget { configurations: limit.min(budget.configurations), ..*budget };
    match search_plainly(part, &mut *model.space(part), &bound, stop) {
        (Answer::OutOf(_), cost) => {
            let extended = extend_prefix(model, part, stuck, &EXTENSION_BUDGET, &mut || false);
            (Answer::Impossible(extended.stuck), cost)
        }
        decided => decided,
    }
}

/// Returns the index in `part` of an operation whose return no valid order gets past, given the
/// violation `illegal`.
pub(super) fn last_needed<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    keep_going: &mut dyn FnMut() -> bool,
) -> Option<u32> {
    if illegal.ops.len() < part.len() {
        // The violation names only a subset of the operations, so it is established once the last
        // of them returns.
        let named: FixedSet<u64> = illegal.ops.iter().copied().collect();
        let named_positions = (0..part.len()).filter(|&at| named.contains(&part[at].op));
        return named_positions.max_by_key(|&at| part[at].returned).map(|at| at as u32);
    }

    let mut stop = || !keep_going();
    let positions: FixedMap<u64, u32> = part.iter().zip(0..).map(|(op, at)| (op.op, at)).collect();
    let stuck = *positions.get(&illegal.stuck)?;
    if part.len() as u64 <= CHEAP_CONFIGURATIONS {
        let (_, _, last) =
            search_furthest(part, &mut *model.space(part), &EXTENSION_BUDGET, &mut stop);
        return Some(last.unwrap_or(stuck));
    }

    let prefix = illegal.prefix.iter().filter_map(|op| positions.get(op).copied()).collect();
    let stuck = Stuck { prefix, stuck };
    Some(extend_prefix(model, part, stuck, &EXTENSION_BUDGET, &mut stop).last_needed)
}

/// Returns, in ascending order, the times at which the violation at the return of `last` may become
/// provable. These are that return and the returns of the operations pending at that time, whose
/// replies may be needed for the proof.
pub(super) fn suspected_times<C, R>(part: &[&Operation<C, R>], last: u32) -> Vec<u64> {
    let Some(end) = part[last as usize].returned else { return Vec::new() };
    let begun = part.partition_point(|operation| operation.invoked < end);
    let pending = part[..begun].iter().filter_map(|operation| operation.returned);
    let mut suspected_times: Vec<u64> = pending.filter(|&returned| returned >= end).collect();
    suspected_times.sort();
    suspected_times
}

/// The number of operations at the end of an order that are searched again when the order is
/// extended.
const RECONSIDERED: usize = 64;

/// The result of [`extend_prefix`].
struct Extension {
    stuck: Stuck,
    /// The position of the operation whose return the extended search could not get past.
    last_needed: u32,
}

/// Extends the longest order that the search found, which may be short because lookahead makes the
/// search backtrack early.
fn extend_prefix<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    stuck: Stuck,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> Extension {
    let kept = &stuck.prefix[..stuck.prefix.len().saturating_sub(RECONSIDERED)];
    let mut state = initial_state(model, part);
    let mut is_placed = vec![false; part.len()];
    for &position in kept {
        let operation = part[position as usize];
        model.apply(&mut state, &operation.call, operation.reply.as_ref());
        is_placed[position as usize] = true;
    }
    let remaining: Vec<u32> =
        (0..part.len() as u32).filter(|&at| !is_placed[at as usize]).collect();

    // Include more and more of the later operations until the search gets stuck again.
    let mut ahead = 4 * RECONSIDERED;
    loop {
        let from = remaining.partition_point(|&position| position <= stuck.stuck);
        let included = &remaining[..(from + ahead).min(remaining.len())];
        let Some(&last) = included.last() else { break };
        let mut pending = Vec::new();
        let rest: Part<'_, M> = included.iter().map(|&position| part[position as usize]).collect();
        let rest = truncate_at(&rest, part[last as usize].invoked, &mut pending);

        let mut space = model.space_from(&rest, state.clone());
        match search_furthest(&rest, &mut *space, budget, stop) {
            (Answer::Order(_), ..) if from + ahead < remaining.len() => ahead *= 8,
            (Answer::Impossible(further), _, last) => {
                let to_position = |&at: &u32| remaining[at as usize];
                let prefix =
                    kept.iter().copied().chain(further.prefix.iter().map(to_position)).collect();
                let stuck = to_position(&further.stuck);
                let last_needed = last.as_ref().map_or(stuck, to_position);
                return Extension { stuck: Stuck { prefix, stuck }, last_needed };
            }
            (Answer::Order(_) | Answer::OutOf(_), ..) => break,
        }
    }

    Extension { last_needed: stuck.stuck, stuck }
}
