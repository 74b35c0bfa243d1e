//! Minimizes a violation by delta debugging (Zeller and Hildebrandt, 2002).
//!
//! Operations are *loosened* rather than removed. A loosened operation has an unknown outcome, so
//! it may take effect at any time after its invocation, or never. As many operations as possible
//! are loosened while the history remains non-linearizable. The rest are the *facts*, which
//! conflict whatever the others did.
//!
//! Some loosened operations are still needed to understand the conflict. For example, a read makes
//! no sense without the write that it observed. These *sources* are found by loosening one fact at
//! a time and collecting the operations that the resulting valid order uses.

use std::collections::BTreeSet;

use crate::{
    Budget,
    history::Operation,
    model::Model,
    quick::Quick,
    search::{Answer, Lookahead, search, search_plainly},
    window::{Finding, Work, with_unknown_outcome},
};

/// The ids of a small set of operations that demonstrates a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConflictSet {
    /// The operations that conflict with each other.
    pub(super) facts: BTreeSet<u64>,
    /// The other operations to report, such as those whose effects the facts observed.
    pub(super) sources: BTreeSet<u64>,
    /// Whether the conflict is known to disappear if the outcome of any one conflicting operation
    /// is treated as unknown.
    pub(super) minimal: bool,
}

impl ConflictSet {
    pub(super) fn len(&self) -> usize {
        self.facts.len() + self.sources.len()
    }

    /// Returns for each of `operations` whether it is a fact.
    pub(super) fn fact_mask<C, R>(&self, operations: &[&Operation<C, R>]) -> Vec<bool> {
        operations.iter().map(|operation| self.facts.contains(&operation.op)).collect()
    }

    pub(super) fn contains(&self, op: u64) -> bool {
        self.facts.contains(&op) || self.sources.contains(&op)
    }
}

/// A function that checks whether a subset of the operations, given as a mask, is in conflict.
type SubsetCheck<'a> = dyn FnMut(&[bool]) -> Finding + 'a;

/// The maximum number of facts whose sources are found although minimization was stopped.
const UNFINISHED_MAX: usize = 60;

/// Loosens as many of `facts` as possible, trying them in the given `order`. `ids` holds the
/// operation id for each index. Stops early when `keep_going` returns `false`.
pub(super) fn shrink(
    ids: &[u64],
    mut facts: Vec<bool>,
    order: &[usize],
    check: &mut SubsetCheck<'_>,
    keep_going: &mut dyn FnMut() -> bool,
) -> ConflictSet {
    let mut minimal = true;
    let mut remaining: Vec<usize> =
        order.iter().copied().filter(|&position| facts[position]).collect();
    let mut chunk = remaining.len().div_ceil(2).max(1);
    'all: loop {
        let mut at = 0;
        let length_before = remaining.len();
        while at < remaining.len() {
            let end = (at + chunk).min(remaining.len());
            if !keep_going() {
                minimal = false;
                break 'all;
            }

            for &position in &remaining[at..end] {
                facts[position] = false;
            }
            if check(&facts) == Finding::Contradiction {
                remaining.drain(at..end);
            } else {
                for &position in &remaining[at..end] {
                    facts[position] = true;
                }
                at = end;
            }
        }

        if chunk > 1 {
            chunk = chunk.div_ceil(2);
        } else if remaining.len() == length_before {
            break;
        }
    }

    // Finding the sources takes one check per fact, and is not interrupted.
    if !minimal && remaining.len() > UNFINISHED_MAX {
        let facts = remaining.iter().map(|&position| ids[position]).collect();
        return ConflictSet { facts, sources: BTreeSet::new(), minimal };
    }

    let mut sources = BTreeSet::new();
    for &position in &remaining {
        facts[position] = false;
        match check(&facts) {
            Finding::Order(used) => sources.extend(used),
            Finding::Contradiction | Finding::Undecided => minimal = false,
        }
        facts[position] = true;
    }

    let facts: BTreeSet<u64> = remaining.iter().map(|&position| ids[position]).collect();
    for op in facts.iter() {
        sources.remove(op);
    }
    ConflictSet { facts, sources, minimal }
}

/// Returns the indexes of `part` in the preferred order for loosening: reads first, and older
/// operations before newer ones.
pub(super) fn relaxation_order<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
) -> Vec<usize> {
    let read = |&at: &usize| model.is_read(&part[at].call, part[at].reply.as_ref());
    let (reads, others): (Vec<usize>, Vec<usize>) = (0..part.len()).partition(read);
    reads.into_iter().chain(others).collect()
}

/// The budget, in search states, for checking one candidate outside a window.
const CONFIGURATIONS_MAX: u64 = 50_000;
/// The number of facts and of loosened operations beyond which it takes too long to filter out the
/// unobservable ones before a search.
const FILTERED_MAX: usize = 250;

/// A checker for candidate sets of facts within one key's operations.
///
/// It starts from the initial state or from `initial`. The operations in `around` are always
/// loosened, so they may or may not have taken effect.
pub(super) struct FullHistoryCheck<'a, M: Model> {
    work: &'a Work,
    model: &'a M,
    part: &'a [&'a Operation<M::Call, M::Reply>],
    loosened: Vec<Operation<M::Call, M::Reply>>,
    around: Vec<Operation<M::Call, M::Reply>>,
    initial: Option<M::State>,
}

impl<'a, M: Model> FullHistoryCheck<'a, M> {
    pub(super) fn new(
        model: &'a M,
        part: &'a [&'a Operation<M::Call, M::Reply>],
        around: &[&Operation<M::Call, M::Reply>],
        work: &'a Work,
    ) -> Self {
        let loosened = part.iter().map(|operation| with_unknown_outcome(operation)).collect();
        let around = around.iter().map(|operation| with_unknown_outcome(operation)).collect();
        Self { work, model, part, loosened, around, initial: None }
    }

    /// Sets `initial` as the state from which the search starts.
    pub(super) fn starting_from(self, initial: M::State) -> Self {
        Self { initial: Some(initial), ..self }
    }

    /// Checks `part` with every operation loosened except those that the mask `facts` selects.
    /// Without `lookahead`, the model's specialized algorithm is not used either.
    pub(super) fn check(&self, facts: &[bool], lookahead: Lookahead) -> Finding {
        let Self { work, model, part, loosened, around, initial } = self;
        let may_write = |operation: &&Operation<_, _>| !model.is_read(&operation.call, None);
        let mut chosen: Vec<&Operation<_, _>> = (0..part.len())
            .map(|position| if facts[position] { part[position] } else { &loosened[position] })
            .chain(around)
            .filter(|operation| operation.returned.is_some() || may_write(operation))
            .collect();
        drop_unobserved(*model, &mut chosen);
        chosen.sort_by_key(|operation| operation.invoked);
        // Also charge for setting up the check.
        work.set(work.get() + 1 + chosen.len() as u64 / 8);

        if lookahead == Lookahead::On
            && initial.is_none()
            && matches!(model.decide(&chosen), Quick::Illegal(_))
        {
            return Finding::Contradiction;
        }

        let budget = Budget { configurations: CONFIGURATIONS_MAX, ..Budget::default() };
        let mut space = match initial {
            Some(initial) => model.space_from(&chosen, initial.clone()),
            None => model.space(&chosen),
        };
        let (answer, cost) = match lookahead {
            Lookahead::On => search(&chosen, &mut *space, &budget, &mut || false),
            Lookahead::Off => search_plainly(&chosen, &mut *space, &budget, &mut || false),
        };
        work.set(work.get() + cost.configurations);

        match answer {
            Answer::Impossible(_) => Finding::Contradiction,
            Answer::Order(order) => {
                Finding::Order(order.iter().map(|&at| chosen[at as usize].op).collect())
            }
            Answer::OutOf(_) => Finding::Undecided,
        }
    }
}

/// Removes the operations with an unknown outcome that no completed operation can have observed,
/// even indirectly. If a valid order exists with them, one also exists without them.
/// Does nothing if more than [`FILTERED_MAX`] outcomes are unknown and as many are known.
fn drop_unobserved<M: Model>(model: &M, chosen: &mut Vec<&Operation<M::Call, M::Reply>>) {
    let (mut relevant, mut optional): (Vec<_>, Vec<_>) =
        chosen.iter().copied().partition(|operation| operation.returned.is_some());
    if optional.len().min(relevant.len()) > FILTERED_MAX {
        return;
    }

    let mut next = 0;
    while let Some(&reader) = relevant.get(next) {
        next += 1;
        optional.retain(|other| {
            let matters = model.may_see(reader, other);
            if matters {
                relevant.push(other);
            }
            !matters
        });
    }
    *chosen = relevant;
}
