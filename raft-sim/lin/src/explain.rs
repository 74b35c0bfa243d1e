//! Explains a violation with a small set of operations that have no valid order.
//!
//! A violation among a thousand operations is hard to verify by hand. This module minimizes it by
//! *loosening* operations, that is, by treating their outcome as unknown. The operations that
//! cannot be loosened are the *facts*, and the writes that they observed are the *sources*. The
//! history is first truncated at the earliest reply that leaves it without a valid order, and that
//! reply is blamed. The module then looks for the facts in this order:
//!
//! 1. Among the last operations, if those conflict regardless of the earlier history, unless the
//!    model's own algorithm has found a conflict among unrelated writes.
//! 2. After a reply that reveals the whole state.
//! 3. Among all operations.
//!
//! The result is verified. The reported operations alone have no valid order, and if the result is
//! minimal, loosening any one fact gives them one.

mod blame;
mod build;
mod draw;
mod minimize;
mod observed;
mod removal;
#[cfg(test)]
mod tests;

use core::mem;
use std::collections::BTreeSet;

pub(super) use blame::budget_for;
use blame::first_invalid_time;
use build::build;
pub(super) use draw::{DEAD_END, NO_ORDER, TOO_EARLY, bars, draw};
use minimize::{ConflictSet, FullHistoryCheck, relaxation_order, shrink};
use observed::conflict_since_last_read;
use removal::reduce;
pub(super) use removal::without;

use super::{
    Budget, Illegal,
    cut::truncate_at,
    history::Operation,
    model::Model,
    per_key::{KeyVerdict, check_key, last_needed, suspected_times},
    quick::Quick,
    search::Lookahead,
    window::{Finding, Window, Work, contradiction},
};

/// A small subset of a non-linearizable history, called the *core*, that is not linearizable by
/// itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The ids of a small set of operations (the *core*) that is not linearizable by itself, in
    /// order of invocation.
    pub core: Vec<u64>,
    /// Whether the reported set of conflicting operations is minimal. If this is `false`,
    /// minimization did not finish and a smaller set may exist.
    pub minimal: bool,
    /// The ids of the operations of `core` that precede the blamed operation in one valid order.
    pub prefix: Vec<u64>,
    /// Each operation of `core` that is not in `prefix`, with the reason why it cannot come next.
    pub candidates: Vec<(u64, String)>,
    /// A text diagram of the conflicting operations, one per line.
    pub timeline: String,
    /// The conflicting operations and their neighbours on the same key, in order of invocation, for
    /// display in a diagram. The function `explain` of this module leaves this list empty.
    pub drawn: Vec<Drawn>,
}

/// An operation prepared for display in a diagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drawn {
    /// The id of the operation.
    pub op: u64,
    /// The client that invoked the operation.
    pub client: u64,
    /// The invocation time.
    pub invoked: u64,
    /// The return time, or `None` if the outcome is unknown.
    pub returned: Option<u64>,
    /// A description of the call and its reply.
    pub text: String,
    /// The log index that the operation reported, if any.
    pub index: Option<u64>,
    /// Whether the operation is one of those that demonstrate the violation, rather than a
    /// neighbour shown for context.
    pub core: bool,
    /// The operation's position in the `prefix` of the explanation, counting from 1, or `None` if it
    /// is not in that order.
    pub place: Option<usize>,
}

/// A violation in structured form, from which a caller can build its own description. `S` is the
/// model's state type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contradiction<S> {
    /// The conflicting operations and a valid order of some of them.
    pub explanation: Explanation,
    /// The core operations that conflict regardless of whether and when the others took effect. If
    /// the explanation is minimal, a valid order exists as soon as the outcome of any one of them
    /// is unknown.
    pub facts: Vec<u64>,
    /// The other operations of the explanation, which are included only because one of the
    /// conflicting operations in `facts` observed their effect, or because they led to `state`.
    pub sources: Vec<u64>,
    /// The `sources` that are included only because they led to `state`. The conflict exists, and
    /// was minimized, without them.
    pub context: Vec<u64>,
    /// The operation that cannot be placed after the explanation's `prefix`. The history had a valid
    /// order until this operation returned, unless the budget was too small to find an earlier
    /// violation.
    pub stuck: u64,
    /// The state that `stuck` encounters in one valid order of the earlier history, which includes
    /// the operations that the explanation omits.
    pub state: S,
    /// Whether `stuck` could really have encountered `state`. This is `false` if no valid order of
    /// the earlier history was found within the budget. `state`, `since` and `right` then describe
    /// only the operations of the explanation, and the object may never have had that state.
    pub met: bool,
    /// The last operation that changed the part of `state` on which `stuck` depends, or `None` if
    /// that part is the initial one or has not changed for hundreds of operations.
    pub since: Option<u64>,
    /// The last state in which the reply of `stuck` would have been correct, along the order that
    /// leads to `state`.
    pub right: Right,
}

/// The last state along an order in which a reply would have been correct.
///
/// Only the initial state and the states that the conflicting operations or the last few hundred
/// operations produced are examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// The reply is correct in none of the examined states.
    Never,
    /// The reply is correct in the initial state, and in no other examined state.
    AtFirst,
    /// The reply was last correct in the state that the operation with this id produced.
    Behind(u64),
}

/// The budget, in search states, for checking the whole input again before it is explained.
const RECHECK_CONFIGURATIONS_MAX: u64 = 20_000_000;
/// The maximum number of subsets of operations to check while minimizing a violation.
const ATTEMPTS_MAX: usize = 2_000;
/// The total budget, in search states, for checking all candidates.
const WORK_MAX: u64 = 1_000_000;
/// The work, in search states, that a conflict which the checker has already narrowed down gets even
/// after `stop`. In a long history, finding the operation to blame can use up all the time.
const WORK_MIN: u64 = 20_000;
/// The budget, in search states, for one search of the selected operations.
const CONFIGURATIONS_MAX: u64 = 200_000;
/// The maximum number of sources that are minimized. If there are more, all are reported.
const TRIMMED_MAX: usize = 100;
/// The maximum number of operations that are minimized as a whole. A longer conflict without a small
/// local conflict is reported in full.
const SHRUNK_MAX: usize = 4_000;

/// Explains why `part` is not linearizable. `part` must hold the operations of one key in order of
/// invocation.
///
/// Returns `None` if `part` is linearizable, or if the budget runs out or `stop` returns `true`
/// before a violation is established.
pub fn explain<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    stop: &mut dyn FnMut() -> bool,
) -> Option<Explanation> {
    let key = model.key(&part.first()?.call);
    let budget = Budget { configurations: RECHECK_CONFIGURATIONS_MAX, ..Budget::default() };
    match check_key(model, &key, &part.to_vec(), &budget, stop).verdict {
        KeyVerdict::Illegal(illegal) => {
            explain_illegal(model, part, &illegal, stop).map(|found| found.explanation)
        }
        KeyVerdict::Legal | KeyVerdict::OutOf(_) => None,
    }
}

/// Builds a structured explanation for `part`, which is already known to be `illegal`.
pub(super) fn explain_illegal<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Contradiction<M::State>> {
    let work = Work::default();
    let last = last_needed(model, part, illegal, &mut || !stop())?;
    let (end, earliest) = first_invalid_time(model, part, &suspected_times(part, last), stop)
        .unwrap_or((u64::MAX, None));
    let mut pending = Vec::new();
    let known = truncate_at(part, end, &mut pending);

    let mut attempts = 0;
    let mut keep_going = || {
        attempts += 1;
        attempts <= ATTEMPTS_MAX && work.get() <= WORK_MAX && !stop()
    };

    let start = &earliest.as_ref().unwrap_or(illegal).ops;
    let is_narrowed = start.len() < known.len();
    if keep_going()
        && !(is_narrowed && may_be_distant(model, &known))
        && let Some(conflict) = conflict_near_end(model, &known, &work, &mut keep_going)
    {
        return build(model, part, conflict, None, stop);
    }

    if known.len() > SHRUNK_MAX
        && let Some(last_reply) = known.iter().max_by_key(|operation| operation.returned)
        && let Some((observed, conflict)) =
            conflict_since_last_read(model, &known, last_reply, &work, &mut keep_going)
    {
        return build(model, part, conflict, Some(observed), stop);
    }

    let mut keep_going = || (is_narrowed && work.get() <= WORK_MIN) || keep_going();
    let conflict =
        conflict_anywhere(model, &known, start, &work, &mut keep_going).unwrap_or_else(|| {
            let (facts, sources): (Vec<&Operation<_, _>>, Vec<_>) =
                known.iter().partition(|operation| operation.returned.is_some());
            let ids = |some: Vec<&Operation<_, _>>| some.iter().map(|op| op.op).collect();
            ConflictSet { facts: ids(facts), sources: ids(sources), minimal: false }
        });
    build(model, part, conflict, None, stop)
}

/// Returns whether the model's own algorithm finds a conflict in `part`, and some writes do not
/// affect the last reply. The conflicting operations can then be far apart, and a window would
/// explain them through the unrelated writes in between.
fn may_be_distant<M: Model>(model: &M, part: &[&Operation<M::Call, M::Reply>]) -> bool {
    let Some(last) = part.iter().max_by_key(|operation| operation.returned) else { return false };
    part.iter().any(|op| !model.is_read(&op.call, None) && !model.may_affect(&op.call, &last.call))
        && matches!(model.decide(part), Quick::Illegal(_))
}

/// Looks for a small conflict among the last operations of `part`.
fn conflict_near_end<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    work: &Work,
    keep_going: &mut dyn FnMut() -> bool,
) -> Option<ConflictSet> {
    let split = contradiction(model, part)?;
    let mut window = Window::new(model, &split, work)?;
    let mut check = |facts: &[bool]| window.check(facts, Lookahead::On);
    Some(minimize(model, part, &split.within, split.facts(), &mut check, work, keep_going))
}

/// Looks for a small conflict among all operations, starting from `core`, the ids that the checker
/// blamed.
fn conflict_anywhere<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    core: &[u64],
    work: &Work,
    keep_going: &mut dyn FnMut() -> bool,
) -> Option<ConflictSet> {
    let core: BTreeSet<u64> = core.iter().copied().collect();
    let (mut inside, mut outside): (Vec<_>, Vec<_>) =
        part.iter().partition(|operation| core.contains(&operation.op));
    if inside.len() > SHRUNK_MAX {
        return None;
    }

    if outside.is_empty() {
        // The checker blamed the whole history. First remove operations that no remaining one can
        // have observed, which shrinks the search more than loosening them would.
        inside = reduce(model, &inside, &mut |rest| {
            if !keep_going() {
                return None;
            }
            let checker = FullHistoryCheck::new(model, rest, &[], work);
            let facts = vec![true; rest.len()];
            Some(checker.check(&facts, Lookahead::On) == Finding::Contradiction)
        });
    }

    loop {
        // Include the operations that the selected ones may have observed. The others cannot affect
        // the result.
        let is_observed =
            |other: &&Operation<_, _>| inside.iter().any(|observer| model.may_see(observer, other));
        let (around, rest): (Vec<_>, Vec<_>) =
            mem::take(&mut outside).into_iter().partition(is_observed);
        let checker = FullHistoryCheck::new(model, &inside, &around, work);
        let facts = vec![true; inside.len()];
        let mut check = |facts: &[bool]| checker.check(facts, Lookahead::On);
        if check(&facts) == Finding::Contradiction {
            return Some(minimize(model, part, &inside, facts, &mut check, work, keep_going));
        }

        // The timing of the observed operations matters too, so let them become part of the
        // conflicting set.
        if around.is_empty() || inside.len() + around.len() > SHRUNK_MAX || !keep_going() {
            return None;
        }
        inside.extend(around);
        inside.sort_by_key(|operation| operation.invoked);
        outside = rest;
    }
}

/// Minimizes `facts`, a mask over `inside`, using `check` to test whether a set still conflicts.
///
/// It then checks the result in isolation. If the selected operations still conflict with one fact
/// loosened, it switches to that conflict, provided that it is smaller.
fn minimize<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    inside: &[&Operation<M::Call, M::Reply>],
    facts: Vec<bool>,
    check: &mut dyn FnMut(&[bool]) -> Finding,
    work: &Work,
    keep_going: &mut dyn FnMut() -> bool,
) -> ConflictSet {
    let inside_ids: Vec<u64> = inside.iter().map(|operation| operation.op).collect();
    let can_be_fact = facts.clone();
    let conflict = shrink(&inside_ids, facts, &relaxation_order(model, inside), check, keep_going);
    let mut conflict = with_needed_sources(model, part, conflict, work);

    while conflict.minimal {
        let chosen = choose(part, &conflict);
        let checker = FullHistoryCheck::new(model, &chosen, &[], work);
        let ids: Vec<u64> = chosen.iter().map(|operation| operation.op).collect();
        let order = relaxation_order(model, &chosen);

        let mut fact_positions = (0..chosen.len()).filter(|&at| conflict.facts.contains(&ids[at]));
        let smaller = fact_positions.find_map(|at| {
            let mut needed = vec![true; chosen.len()];
            needed[at] = false;
            if checker.check(&needed, Lookahead::Off) != Finding::Contradiction {
                return None;
            }

            let mut check_in_isolation = |facts: &[bool]| checker.check(facts, Lookahead::Off);
            let other = shrink(&ids, needed, &order, &mut check_in_isolation, keep_going);
            let mask: Vec<bool> = inside_ids.iter().map(|op| other.facts.contains(op)).collect();
            let all_allowed =
                mask.iter().zip(&can_be_fact).all(|(&is_fact, &allowed)| !is_fact || allowed);
            let all_inside = mask.iter().filter(|&&is_fact| is_fact).count() == other.facts.len();
            let is_better =
                other.minimal && other.len() < chosen.len() && all_allowed && all_inside;

            // Verify the smaller set in context, because the omitted operations may matter.
            (is_better && check(&mask) == Finding::Contradiction).then_some(other)
        });

        let Some(smaller) = smaller else { break };
        conflict = with_needed_sources(model, part, smaller, work);
    }

    let conflict = with_promoted_sources(model, part, conflict, work);
    with_sources_of_sources(model, part, conflict, work)
}

/// Removes each source that is not needed for an order to exist when any one fact is loosened. The
/// orders that identified the sources may have used more operations than necessary. Does nothing
/// unless the conflict is minimal and has at most `TRIMMED_MAX` sources.
fn with_needed_sources<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    mut conflict: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let has_enough_sources = |conflict: &ConflictSet| {
        let chosen = choose(part, conflict);
        let checker = FullHistoryCheck::new(model, &chosen, &[], work);
        let facts = conflict.fact_mask(&chosen);
        (0..chosen.len()).filter(|&at| facts[at]).all(|at| {
            let mut facts = facts.clone();
            facts[at] = false;
            matches!(checker.check(&facts, Lookahead::On), Finding::Order(_))
        })
    };

    if conflict.minimal && conflict.sources.len() <= TRIMMED_MAX && has_enough_sources(&conflict) {
        for source in conflict.sources.clone() {
            conflict.sources.remove(&source);
            if !has_enough_sources(&conflict) {
                conflict.sources.insert(source);
            }
        }
    }
    conflict
}

/// Promotes sources to facts where their timing matters. In a window, earlier operations are
/// assumed to be in the past, but in isolation a loosened one could take effect later and resolve
/// the conflict.
fn with_promoted_sources<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    mut conflict: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let chosen = choose(part, &conflict);
    let checker = FullHistoryCheck::new(model, &chosen, &[], work);
    let mut facts = conflict.fact_mask(&chosen);
    if checker.check(&facts, Lookahead::Off) == Finding::Contradiction {
        return conflict;
    }

    let sources: Vec<usize> = (0..chosen.len()).filter(|&at| !facts[at]).collect();
    facts.fill(true);
    for at in sources {
        facts[at] = false;
        if checker.check(&facts, Lookahead::Off) != Finding::Contradiction {
            facts[at] = true;
            conflict.sources.remove(&chosen[at].op);
            conflict.facts.insert(chosen[at].op);
        }
    }
    conflict
}

/// The maximum number of operations added to explain what the sources themselves observed.
const ADDED_MAX: usize = 12;

/// Adds the writes that the sources observed, if there are only a few. They are unrelated to the
/// conflict, but without them a source would itself appear to be a violation.
fn with_sources_of_sources<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    conflict: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let mut extended = conflict.clone();
    let mut unvisited: Vec<u64> = conflict.sources.iter().copied().collect();
    while let Some(op) = unvisited.pop() {
        let Some(&source) = part.iter().find(|operation| operation.op == op) else { continue };
        if source.reply.is_none() {
            continue;
        }

        let others = choose(part, &extended);
        let others: Vec<_> = others.into_iter().filter(|operation| operation.op != op).collect();
        let finding = check_single(model, source, &others, work);
        if matches!(finding, Finding::Order(_)) {
            continue;
        }

        let is_observed =
            |other: &&&Operation<_, _>| other.op != op && model.may_see(source, other);
        let around: Vec<_> = part.iter().filter(is_observed).copied().collect();
        let finding = check_single(model, source, &around, work);
        let Finding::Order(used) = finding else { return conflict };
        for write in used {
            if write != op && !extended.contains(write) {
                extended.sources.insert(write);
                unvisited.push(write);
            }
        }
        if extended.sources.len() > conflict.sources.len() + ADDED_MAX {
            return conflict;
        }
    }

    // Verify the conflict again, because the added operations may permit an order.
    let chosen = choose(part, &extended);
    let facts = extended.fact_mask(&chosen);
    let finding = FullHistoryCheck::new(model, &chosen, &[], work).check(&facts, Lookahead::Off);
    if finding == Finding::Contradiction { extended } else { conflict }
}

/// Checks `fact` as the only fact, with all operations in `around` loosened.
fn check_single<M: Model>(
    model: &M,
    fact: &Operation<M::Call, M::Reply>,
    around: &[&Operation<M::Call, M::Reply>],
    work: &Work,
) -> Finding {
    let part = [fact];
    let checker = FullHistoryCheck::new(model, &part, around, work);
    checker.check(&[true], Lookahead::On)
}

/// Returns the operations of `part` that belong to `conflict`.
fn choose<'a, C, R>(
    part: &[&'a Operation<C, R>],
    conflict: &ConflictSet,
) -> Vec<&'a Operation<C, R>> {
    part.iter().filter(|operation| conflict.contains(operation.op)).copied().collect()
}
