//! Explaining a violation: a few operations that are enough, and why nothing works.
//!
//! A history of a thousand operations convinces nobody. Which few are enough is found by loosening
//! the others (`few.rs`), among the last operations if they contradict each other whatever came
//! before (`window.rs`), else behind an answer that shows all of the state (`shown.rs`), else among
//! all. What is told was checked: these operations alone have no order, and with the outcome of any
//! one of the facts unknown they have.

mod draw;
mod few;
mod removal;
mod shown;
mod tell;
#[cfg(test)]
mod tests;

use core::mem;

pub(super) use draw::{bars, draw};
use few::{ConflictSet, FullHistoryCheck, relaxation_order, shrink};
use removal::reduce;
pub(super) use removal::without;
use std::collections::BTreeSet;

use shown::conflict_since_last_read;
use tell::tell;

use super::{
    Budget, Illegal,
    cut::until,
    history::Operation,
    judge::{KeyVerdict, judge, last_needed, moments},
    model::Model,
    window::{Finding, Window, Work, contradiction},
};

/// A small part of an illegal history that is illegal by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Ids of its operations, in order of invocation.
    pub core: Vec<u64>,
    /// Whether no single removal is possible any more; `false`: the budget was hit first.
    pub minimal: bool,
    /// The longest legal order of the core, as ids.
    pub prefix: Vec<u64>,
    /// What could come next behind the prefix, and why it cannot: one line each.
    pub candidates: Vec<(u64, String)>,
    /// The core as a drawing, one operation a line.
    pub timeline: String,
    /// The core among its neighbours on the same key, in order of invocation.
    pub drawn: Vec<Drawn>,
}

/// An operation as it is drawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drawn {
    /// Its id.
    pub op: u64,
    /// Who asked.
    pub client: u64,
    /// When it was invoked.
    pub invoked: u64,
    /// When it returned; `None`: never.
    pub returned: Option<u64>,
    /// Call and reply, in words.
    pub text: String,
    /// The log index it claims.
    pub index: Option<u64>,
    /// Whether it belongs to the core.
    pub core: bool,
    /// Its place in the longest legal order of the core, from 1.
    pub place: Option<usize>,
}

/// A violation with what it takes to tell it in other words than ours.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contradiction<S> {
    /// The operations and their longest legal order.
    pub explanation: Explanation,
    /// Of its core, the operations that contradict each other whatever the others did and when:
    /// were the outcome of any one of them unknown too, there would be an order.
    pub facts: Vec<u64>,
    /// The others of its core, which are there because a fact saw what they did.
    pub sources: Vec<u64>,
    /// The operation that has no place behind the longest legal order.
    pub stuck: u64,
    /// The state it would find there.
    pub state: S,
    /// Whether it can have found that state. `false`: it contradicts whatever the others did, and
    /// there are too many to say what they did.
    pub met: bool,
    /// The operation that left that state; `None`: it was so from the beginning.
    pub since: Option<u64>,
    /// Where in that order its answer would have been right.
    pub right: Right,
}

/// Where in an order an answer would have been right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Nowhere.
    Never,
    /// Only before anything happened.
    AtFirst,
    /// The last time behind this operation.
    Behind(u64),
}

/// Situations the whole may take to be judged once more.
const JUDGED_MAX: u64 = 20_000_000;
/// Choices of facts that are judged.
const ATTEMPTS_MAX: usize = 2_000;
/// Situations visited for them in all.
const WORK_MAX: u64 = 1_000_000;
/// Situations one search of what was chosen may take.
const CONFIGURATIONS_MAX: u64 = 200_000;
/// With more sources than this all are told.
const TRIMMED_MAX: usize = 100;
/// Moments at which the last operations are looked at.
const MOMENTS_MAX: usize = 24;
/// With more operations than this and no few late ones that are enough, all are told.
const SHRUNK_MAX: usize = 4_000;

/// Explains why one key's `part` (in order of invocation, illegal) has no order. `None` if the
/// budget does not suffice to show that it has none.
pub fn explain<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    stop: &mut dyn FnMut() -> bool,
) -> Option<Explanation> {
    let key = model.key(&part.first()?.call);
    let budget = Budget { configurations: JUDGED_MAX, ..Budget::default() };
    match judge(model, &key, &part.to_vec(), &budget, stop).judgement {
        KeyVerdict::Illegal(illegal) => {
            why(model, part, &illegal, stop).map(|found| found.explanation)
        }
        KeyVerdict::Legal | KeyVerdict::OutOf(_) => None,
    }
}

/// The same for `part` that was found `illegal`, with what it takes to tell it in other words.
pub(super) fn why<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    illegal: &Illegal,
    stop: &mut dyn FnMut() -> bool,
) -> Option<Contradiction<M::State>> {
    let work = Work::default();
    let mut attempts = 0;
    let mut again = || {
        attempts += 1;
        attempts <= ATTEMPTS_MAX && work.get() <= WORK_MAX && !stop()
    };
    let last = last_needed(model, part, illegal, &mut again)?;
    let mut moments = moments(part, last);
    moments.truncate(MOMENTS_MAX);
    let mut look = |at: u64| {
        let mut open = Vec::new();
        let few = again()
            .then(|| conflict_near_end(model, &until(part, at, &mut open), &work, &mut again))??;
        tell(model, part, &few, None)
    };
    // What a few operations show early, they still show when all is known.
    if let [first, between @ .., end] = &moments[..] {
        if let Some(told) = look(*first) {
            return Some(told);
        }
        if let Some(told) = look(*end) {
            return between.iter().find_map(|&at| look(at)).or(Some(told));
        }
    } else if let Some(told) = moments.first().and_then(|&at| look(at)) {
        return Some(told);
    }
    let mut open = Vec::new();
    let seen = until(part, *moments.last().unwrap_or(&u64::MAX), &mut open);
    if seen.len() > SHRUNK_MAX
        && let Some((shown, few)) =
            conflict_since_last_read(model, &seen, part[last as usize], &work, &mut again)
        && let Some(told) = tell(model, part, &few, Some(shown))
    {
        return Some(told);
    }
    let few = conflict_anywhere(model, &seen, &illegal.ops, &work, &mut again);
    few.and_then(|few| tell(model, part, &few, None)).or_else(|| {
        let facts = seen.iter().map(|operation| operation.op).collect();
        tell(model, part, &ConflictSet { facts, sources: BTreeSet::new(), minimal: false }, None)
    })
}

/// A few of the last operations, if they are enough.
fn conflict_near_end<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    work: &Work,
    again: &mut dyn FnMut() -> bool,
) -> Option<ConflictSet> {
    let room = contradiction(model, part)?;
    let mut window = Window::new(model, &room, work)?;
    let mut judge = |facts: &[bool]| window.judge(facts, false);
    Some(settle(model, part, &room.within, room.facts(), &mut judge, work, again))
}

/// A few of all operations. `core` are enough, as far as is known.
fn conflict_anywhere<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    core: &[u64],
    work: &Work,
    again: &mut dyn FnMut() -> bool,
) -> Option<ConflictSet> {
    let core: BTreeSet<u64> = core.iter().copied().collect();
    let (mut inside, mut outside): (Vec<_>, Vec<_>) =
        part.iter().partition(|operation| core.contains(&operation.op));
    if inside.len() > SHRUNK_MAX {
        return None;
    }
    if outside.is_empty() {
        // Nothing is known but that all of it has no order. Taking out what nothing else can tell
        // leaves less to think about than loosening it.
        inside = reduce(model, &inside, &mut |rest| {
            again().then(|| {
                let whole = FullHistoryCheck::new(model, rest, &[], work);
                whole.judge(&vec![true; rest.len()], false) == Finding::Contradiction
            })
        });
    }
    loop {
        // What the chosen ones may have seen; what none of them can see does not matter.
        let seen = |other: &&Operation<_, _>| inside.iter().any(|one| model.may_see(one, other));
        let (around, rest): (Vec<_>, Vec<_>) = mem::take(&mut outside).into_iter().partition(seen);
        let whole = FullHistoryCheck::new(model, &inside, &around, work);
        let facts = vec![true; inside.len()];
        let mut judge = |facts: &[bool]| whole.judge(facts, false);
        if judge(&facts) == Finding::Contradiction {
            return Some(settle(model, part, &inside, facts, &mut judge, work, again));
        }
        // When those took place matters as well.
        if around.is_empty() || inside.len() + around.len() > SHRUNK_MAX || !again() {
            return None;
        }
        inside.extend(around);
        inside.sort_by_key(|operation| operation.invoked);
        outside = rest;
    }
}

/// As few as possible of `facts`, which are among `inside`; `judge` says whether they are enough.
/// Then looks at these few alone, as they were: should they contradict each other even if the outcome
/// of one fact is unknown, others of them may be enough. They are taken if that makes fewer.
fn settle<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    inside: &[&Operation<M::Call, M::Reply>],
    facts: Vec<bool>,
    judge: &mut dyn FnMut(&[bool]) -> Finding,
    work: &Work,
    again: &mut dyn FnMut() -> bool,
) -> ConflictSet {
    let places: Vec<u64> = inside.iter().map(|operation| operation.op).collect();
    let can_be_fact = facts.clone();
    let few = shrink(&places, facts, &relaxation_order(model, inside), judge, again);
    let mut few = with_needed_sources(model, part, few, work);
    while few.minimal {
        let chosen = choose(part, &few);
        let whole = FullHistoryCheck::new(model, &chosen, &[], work);
        let ids: Vec<u64> = chosen.iter().map(|operation| operation.op).collect();
        let order = relaxation_order(model, &chosen);
        let fewer = (0..chosen.len()).filter(|&at| few.facts.contains(&ids[at])).find_map(|at| {
            let mut needed = vec![true; chosen.len()];
            needed[at] = false;
            if whole.judge(&needed, true) != Finding::Contradiction {
                return None;
            }
            let other = shrink(&ids, needed, &order, &mut |facts| whole.judge(facts, true), again);
            let given: Vec<bool> = places.iter().map(|op| other.facts.contains(op)).collect();
            let known = given.iter().zip(&can_be_fact).all(|(given, can)| !given || *can);
            let all = given.iter().filter(|given| **given).count() == other.facts.len();
            let fewer = other.minimal && other.len() < chosen.len() && known && all;
            // What is left out may have mattered.
            (fewer && judge(&given) == Finding::Contradiction).then_some(other)
        });
        match fewer {
            Some(fewer) => few = with_needed_sources(model, part, fewer, work),
            None => break,
        }
    }
    let few = with_past(model, part, few, work);
    with_sources_of_sources(model, part, few, work)
}

/// Leaves out sources without which there still is an order as soon as one fact is loosened: an order
/// that was found may use more than it needs.
fn with_needed_sources<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    mut few: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let enough = |few: &ConflictSet| {
        let chosen = choose(part, few);
        let whole = FullHistoryCheck::new(model, &chosen, &[], work);
        let facts: Vec<bool> = chosen.iter().map(|op| few.facts.contains(&op.op)).collect();
        (0..chosen.len()).filter(|&at| facts[at]).all(|at| {
            let mut facts = facts.clone();
            facts[at] = false;
            matches!(whole.judge(&facts, false), Finding::Order(_))
        })
    };
    if few.minimal && few.sources.len() <= TRIMMED_MAX && enough(&few) {
        for source in few.sources.clone() {
            few.sources.remove(&source);
            if !enough(&few) {
                few.sources.insert(source);
            }
        }
    }
    few
}

/// What came before a window counts as past there. Alone it must be a fact as well, if the others
/// could agree had it happened later.
fn with_past<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    mut few: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let chosen = choose(part, &few);
    let whole = FullHistoryCheck::new(model, &chosen, &[], work);
    let mut facts: Vec<bool> = chosen.iter().map(|op| few.facts.contains(&op.op)).collect();
    if whole.judge(&facts, true) == Finding::Contradiction {
        return few;
    }
    let sources: Vec<usize> = (0..chosen.len()).filter(|&at| !facts[at]).collect();
    sources.iter().for_each(|&at| facts[at] = true);
    for at in sources {
        facts[at] = false;
        if whole.judge(&facts, true) != Finding::Contradiction {
            facts[at] = true;
            few.sources.remove(&chosen[at].op);
            few.facts.insert(chosen[at].op);
        }
    }
    few
}

/// Operations added at most so that the sources are explained too.
const ADDED_MAX: usize = 12;

/// What a source saw itself has nothing to do with the contradiction. But alone it would be one, so
/// its own sources are added, if they are few.
fn with_sources_of_sources<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    few: ConflictSet,
    work: &Work,
) -> ConflictSet {
    let mut all = few.clone();
    let mut fresh: Vec<u64> = few.sources.iter().copied().collect();
    while let Some(op) = fresh.pop() {
        let Some(&source) = part.iter().find(|operation| operation.op == op) else { continue };
        if source.reply.is_none() {
            continue;
        }
        let given = choose(part, &all);
        let given: Vec<_> = given.into_iter().filter(|operation| operation.op != op).collect();
        if matches!(
            FullHistoryCheck::new(model, &[source], &given, work).judge(&[true], false),
            Finding::Order(_)
        ) {
            continue;
        }
        let seen = |other: &&&Operation<_, _>| other.op != op && model.may_see(source, other);
        let around: Vec<_> = part.iter().filter(seen).copied().collect();
        let whole = FullHistoryCheck::new(model, &[source], &around, work).judge(&[true], false);
        let Finding::Order(used) = whole else { return few };
        for used in used {
            if used != op && !all.facts.contains(&used) && all.sources.insert(used) {
                fresh.push(used);
            }
        }
        if all.sources.len() > few.sources.len() + ADDED_MAX {
            return few;
        }
    }
    // What was added may also make room for an order.
    let chosen = choose(part, &all);
    let facts: Vec<bool> = chosen.iter().map(|op| all.facts.contains(&op.op)).collect();
    let stands = FullHistoryCheck::new(model, &chosen, &[], work).judge(&facts, true)
        == Finding::Contradiction;
    if stands { all } else { few }
}

fn choose<'a, C, R>(part: &[&'a Operation<C, R>], few: &ConflictSet) -> Vec<&'a Operation<C, R>> {
    let chosen =
        |op: &&&Operation<C, R>| few.facts.contains(&op.op) || few.sources.contains(&op.op);
    part.iter().filter(chosen).copied().collect()
}
