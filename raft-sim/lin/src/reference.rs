//! A brute-force reference implementation of the checker, and small random histories for comparing
//! the two.
//!
//! The reference follows the definition of linearizability (Herlihy and Wing 1990) literally. It
//! repeatedly places any operation that no unplaced completed operation precedes, until all
//! completed ones are placed, and so tries every order of every subset. It has no memoization,
//! state numbering or pruning. Every other decision procedure must agree with it.

mod blame;
mod draw;
mod every;
mod key_value;
mod objects;
mod subjects;
mod transactions;

use core::fmt;

pub use every::every_register_history;
pub use key_value::random_kv;
pub use subjects::Subject;

use super::{
    Budget, Illegal, Verdict, check_model, contradiction,
    explain::without,
    generate::Dice,
    history::Operation,
    initial::initial_state,
    local,
    model::Model,
    search::{Answer, Lookahead, search, search_plainly, search_wide},
    space::Interned,
    split::{Part, by_key},
    stream::{self, Progress},
    window::{Finding, SplitHistory, Window, Work, with_unknown_outcome},
};

/// Returns whether `history`, which may span several keys, is linearizable according to brute
/// force. This takes exponential time, so use it only for a handful of operations per key.
pub fn linearizable<M: Model>(model: &M, history: &[Operation<M::Call, M::Reply>]) -> bool {
    by_key(model, history).values().all(|part| one_key(model, part))
}

/// Returns whether the operations of one key are linearizable according to brute force.
fn one_key<M: Model>(model: &M, part: &Part<'_, M>) -> bool {
    place_rest(model, part, &mut vec![false; part.len()], &initial_state(model, part))
}

fn place_rest<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
    placed: &mut [bool],
    state: &M::State,
) -> bool {
    if part.iter().zip(&*placed).all(|(op, placed)| *placed || op.returned.is_none()) {
        return true;
    }

    for next in 0..part.len() {
        let precedes =
            |other: usize| part[other].returned.is_some_and(|at| at < part[next].invoked);
        if placed[next] || (0..part.len()).any(|other| !placed[other] && precedes(other)) {
            continue;
        }

        let mut after = state.clone();
        if model.apply(&mut after, &part[next].call, part[next].reply.as_ref()) {
            placed[next] = true;
            if place_rest(model, part, placed, &after) {
                return true;
            }
            placed[next] = false;
        }
    }
    false
}

/// A history on which a decision procedure disagrees with the brute-force reference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    /// The name of the decision procedure that disagrees.
    pub decider: &'static str,
    /// Whether the history is linearizable according to brute force.
    pub linearizable: bool,
    /// The history, in its `Debug` representation.
    pub history: String,
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { decider, linearizable, history } = self;
        write!(
            f,
            "bug in the checker: {decider} disagrees with the brute-force reference \
             (linearizable: {linearizable}); please report this history: {history}"
        )
    }
}

/// Runs every decision procedure on `history` and compares it with brute force. Returns whether the
/// history is linearizable.
///
/// The procedures are the full pipeline, the streaming checker, the checks of windows, and four
/// variants of the search: with generic states, with the model's own state space, with the code
/// paths for large histories, and without lookahead. This also verifies that every returned order is
/// valid and that explanations are sound.
///
/// # Errors
/// Returns the first disagreement. An unknown verdict counts as a disagreement.
pub fn compare<M: Model + Clone>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
) -> Result<bool, Disagreement> {
    let expected = linearizable(model, history);
    let budget = Budget::default();
    let disagreement = |decider| Disagreement {
        decider,
        linearizable: expected,
        history: format!("{history:#?}"),
    };
    let agree = |decider, verdict: Option<bool>| {
        if verdict == Some(expected) { Ok(()) } else { Err(disagreement(decider)) }
    };

    let report = check_model(model, history, &budget, &mut || false)
        .map_err(|_| disagreement("the well-formedness check"))?;
    agree(
        "the pipeline",
        match &report.verdict {
            Verdict::Ok { .. } => Some(true),
            Verdict::Illegal(_) => Some(false),
            Verdict::Unknown { .. } => None,
        },
    )?;

    if let Verdict::Illegal(illegal) = &report.verdict
        && !is_explained(model, history, illegal)
    {
        return Err(disagreement("the explanation"));
    }

    let parts = by_key(model, history);
    if expected && parts.values().any(|part| late_contradiction(model, part)) {
        return Err(disagreement("the check of the last operations"));
    }
    if expected && parts.values().any(|part| local::finds_conflict(model, part)) {
        return Err(disagreement("the check of a few operations"));
    }

    let each = |search: &dyn Fn(&Part<'_, M>) -> Answer| search_all(model, parts.values(), search);

    agree(
        "the search over plain states",
        each(&|part| search(part, &mut Interned::new(model, part), &budget, &mut || false).0),
    )?;
    agree(
        "the search over the model's space",
        each(&|part| search(part, &mut *model.space(part), &budget, &mut || false).0),
    )?;
    agree(
        "the search for many clients",
        each(&|part| search_wide(part, &mut *model.space(part), &budget)),
    )?;
    agree(
        "the search without looking ahead",
        each(&|part| search_plainly(part, &mut *model.space(part), &budget, &mut || false).0),
    )?;

    agree(
        "the stream",
        match stream::replay(model.clone(), history, &budget) {
            Ok(Progress::Ok { .. }) => Some(true),
            Ok(Progress::Illegal { .. }) => Some(false),
            Ok(Progress::Unknown { .. }) | Err(_) => None,
        },
    )?;

    // The removals used to minimize an explanation must never make a linearizable history
    // non-linearizable.
    if expected && !removals_are_sound(model, history) {
        return Err(disagreement("the removal of operations from explanations"));
    }
    Ok(expected)
}

/// Returns whether `search` finds an order for each of `parts`, or `None` if it runs out of budget
/// or returns an invalid order.
fn search_all<'a, M: Model + 'a>(
    model: &M,
    parts: impl Iterator<Item = &'a Part<'a, M>>,
    search: &dyn Fn(&Part<'_, M>) -> Answer,
) -> Option<bool> {
    let mut is_linearizable = true;
    for part in parts {
        match search(part) {
            Answer::Order(order) if is_order(model, part, &order) => {}
            Answer::Order(_) | Answer::OutOf(_) => return None,
            Answer::Impossible(_) => is_linearizable = false,
        }
    }
    Some(is_linearizable)
}

/// Returns whether a linearizable history stays linearizable when the minimizer removes any one
/// operation together with its dependents.
fn removals_are_sound<M: Model>(model: &M, history: &[Operation<M::Call, M::Reply>]) -> bool {
    by_key(model, history).values().all(|part| {
        (0..part.len())
            .all(|at| without(model, part, at..at + 1).is_none_or(|rest| one_key(model, &rest)))
    })
}

/// Returns whether the check of a key's last few operations reports a conflict, for any of several
/// window sizes.
fn late_contradiction<M: Model>(model: &M, part: &Part<'_, M>) -> bool {
    [1, 2, 4].into_iter().any(|facts| {
        let split = SplitHistory::new(part, facts);
        Window::new(model, &split, &Work::default()).is_some_and(|mut window| {
            [Lookahead::Off, Lookahead::On]
                .into_iter()
                .any(|lookahead| window.check(&split.facts(), lookahead) == Finding::Contradiction)
        })
    })
}

/// Returns whether the explanation of `illegal` is correct and minimal.
///
/// Its core must have no valid order by itself, and its facts (the operations whose outcomes it
/// relies on) must conflict whatever the other operations did. Making the outcome of any one fact
/// unknown must give the core a valid order. Its blame must hold in the whole history.
fn is_explained<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    illegal: &Illegal,
) -> bool {
    let Some(found) = contradiction(model, history, illegal, &mut || false) else { return false };
    let core = &found.explanation.core;
    let in_core = |operation: &&Operation<_, _>| core.contains(&operation.op);
    let core_ops: Vec<Operation<_, _>> = history.iter().filter(in_core).cloned().collect();

    let has_order_given = |operations: &[Operation<_, _>], facts: &[u64]| {
        let loosen = |operation: &Operation<_, _>| {
            if facts.contains(&operation.op) {
                operation.clone()
            } else {
                with_unknown_outcome(operation)
            }
        };
        linearizable(model, &operations.iter().map(loosen).collect::<Vec<_>>())
    };

    found.explanation.minimal
        && blame::is_true(model, history, &found)
        && !linearizable(model, &core_ops)
        && !has_order_given(history, &found.facts)
        && (0..found.facts.len()).all(|at| {
            let mut facts = found.facts.clone();
            facts.remove(at);
            has_order_given(&core_ops, &facts)
        })
}

/// Returns whether `order` is a linearization: it respects real time, reproduces every reply, and
/// contains each completed operation exactly once.
fn is_order<M: Model>(model: &M, part: &Part<'_, M>, order: &[u32]) -> bool {
    let mut state = initial_state(model, part);
    let mut placed = vec![false; part.len()];
    for (at, &position) in order.iter().enumerate() {
        let operation = part[position as usize];
        let violates_real_time = |earlier: &u32| {
            operation.returned.is_some_and(|returned| returned < part[*earlier as usize].invoked)
        };
        if placed[position as usize]
            || order[..at].iter().any(violates_real_time)
            || !model.apply(&mut state, &operation.call, operation.reply.as_ref())
        {
            return false;
        }
        placed[position as usize] = true;
    }
    part.iter().zip(placed).all(|(operation, placed)| placed || operation.returned.is_none())
}

/// Counts of the histories that were compared with brute force.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The total number of histories.
    pub histories: u64,
    /// The number of histories that were not linearizable.
    pub illegal: u64,
    /// The number of histories with at least one unknown outcome.
    pub unknown: u64,
}

impl Tally {
    /// Adds the counts of `other` to these.
    pub const fn add(&mut self, other: Self) {
        self.histories += other.histories;
        self.illegal += other.illegal;
        self.unknown += other.unknown;
    }
}

/// Generates `runs` random histories of `subject` from `seed`, and compares every decision
/// procedure with brute force on each.
///
/// # Errors
/// Returns the first disagreement.
pub fn campaign(subject: Subject, seed: u64, runs: u64) -> Result<Tally, Box<Disagreement>> {
    let mut tally = Tally::default();
    let mut dice = Dice::new(seed);
    for run in 0..runs {
        tally.add(subject.run(&mut dice, run)?);
    }
    Ok(tally)
}
