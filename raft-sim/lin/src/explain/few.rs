//! Which few operations are enough for a contradiction.
//!
//! An operation is loosened rather than removed: nobody saw its outcome, so it may have taken effect
//! at any time after its invocation, or never. Loosen as many as possible while the rest still
//! contradicts itself; what cannot be loosened are the facts. Whatever the others did, the facts
//! cannot all be true. Some of the others are needed to see that: without the write, a read of it
//! would contradict itself alone. Those are the sources. They are found by loosening one fact at a
//! time: what the order uses that exists then, is one. Zeller and Hildebrandt 2002 (delta debugging).

use std::collections::BTreeSet;

use crate::{
    Budget,
    history::Operation,
    model::Model,
    quick::Quick,
    search::{Answer, search, search_plainly},
    window::{Finding, Work, with_unknown_outcome},
};

/// Operations that are enough, by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConflictSet {
    /// They contradict each other.
    pub(super) facts: BTreeSet<u64>,
    /// What the facts saw comes from them.
    pub(super) sources: BTreeSet<u64>,
    /// Whether no fact can be loosened any more.
    pub(super) minimal: bool,
}

impl ConflictSet {
    pub(super) fn len(&self) -> usize {
        self.facts.len() + self.sources.len()
    }
}

/// Answers which choices of facts contradict themselves.
type SubsetCheck<'a> = dyn FnMut(&[bool]) -> Finding + 'a;

/// Loosens as many of `facts` as possible, of which `ids` are the names; those first in `order`
/// before others. `None` from `again` ends it.
pub(super) fn shrink(
    ids: &[u64],
    mut facts: Vec<bool>,
    order: &[usize],
    judge: &mut SubsetCheck<'_>,
    again: &mut dyn FnMut() -> bool,
) -> ConflictSet {
    let mut minimal = true;
    let mut left: Vec<usize> = order.iter().copied().filter(|&place| facts[place]).collect();
    let mut chunk = left.len().div_ceil(2).max(1);
    'all: loop {
        let mut at = 0;
        let before = left.len();
        while at < left.len() {
            let end = (at + chunk).min(left.len());
            if !again() {
                minimal = false;
                break 'all;
            }
            left[at..end].iter().for_each(|&place| facts[place] = false);
            if judge(&facts) == Finding::Contradiction {
                left.drain(at..end);
            } else {
                left[at..end].iter().for_each(|&place| facts[place] = true);
                at = end;
            }
        }
        if chunk > 1 {
            chunk = chunk.div_ceil(2);
        } else if left.len() == before {
            break;
        }
    }
    let mut sources = BTreeSet::new();
    for &place in &left {
        facts[place] = false;
        match judge(&facts) {
            Finding::Order(used) => sources.extend(used),
            Finding::Contradiction | Finding::TooMuch => minimal = false,
        }
        facts[place] = true;
    }
    let facts: BTreeSet<u64> = left.iter().map(|&place| ids[place]).collect();
    for op in facts.iter() {
        sources.remove(op);
    }
    ConflictSet { facts, sources, minimal }
}

/// The places of `part` in the order in which they are better loosened: reads first, then the
/// oldest.
pub(super) fn relaxation_order<M: Model>(
    model: &M,
    part: &[&Operation<M::Call, M::Reply>],
) -> Vec<usize> {
    let read = |&at: &usize| model.is_read(&part[at].call, part[at].reply.as_ref());
    let (reads, others): (Vec<usize>, Vec<usize>) = (0..part.len()).partition(read);
    reads.into_iter().chain(others).collect()
}

/// Situations one question may take where there is no window.
const CONFIGURATIONS_MAX: u64 = 50_000;
/// Of up to this many operations whose outcome is forgotten only those are looked at that matter.
const SIFTED_MAX: usize = 250;

/// Judges choices of facts among `part`, which is one key's in order of invocation, from its
/// beginning or from `first`. `around` may have happened as well.
pub(super) struct FullHistoryCheck<'a, M: Model> {
    work: &'a Work,
    model: &'a M,
    part: &'a [&'a Operation<M::Call, M::Reply>],
    loose: Vec<Operation<M::Call, M::Reply>>,
    around: Vec<Operation<M::Call, M::Reply>>,
    first: Option<M::State>,
}

impl<'a, M: Model> FullHistoryCheck<'a, M> {
    pub(super) fn new(
        model: &'a M,
        part: &'a [&'a Operation<M::Call, M::Reply>],
        around: &[&Operation<M::Call, M::Reply>],
        work: &'a Work,
    ) -> Self {
        let loose = part.iter().map(|operation| with_unknown_outcome(operation)).collect();
        let around = around.iter().map(|operation| with_unknown_outcome(operation)).collect();
        Self { work, model, part, loose, around, first: None }
    }

    /// The same from `first` on.
    pub(super) fn from(self, first: M::State) -> Self {
        Self { first: Some(first), ..self }
    }

    pub(super) fn judge(&self, facts: &[bool], plainly: bool) -> Finding {
        let Self { work, model, part, loose, around, first } = self;
        let acts = |operation: &&Operation<_, _>| !model.is_read(&operation.call, None);
        let mut chosen: Vec<&Operation<_, _>> = (0..part.len())
            .map(|place| if facts[place] { part[place] } else { &loose[place] })
            .chain(around)
            .filter(|operation| operation.returned.is_some() || acts(operation))
            .collect();
        drop_unobserved(*model, &mut chosen);
        chosen.sort_by_key(|operation| operation.invoked);
        if !plainly && first.is_none() && matches!(model.decide(&chosen), Quick::Illegal(_)) {
            return Finding::Contradiction;
        }
        let budget = Budget { configurations: CONFIGURATIONS_MAX, ..Budget::default() };
        let mut space = match first {
            Some(first) => model.space_from(&chosen, first.clone()),
            None => model.space(&chosen),
        };
        let (answer, cost) = if plainly {
            search_plainly(&chosen, &mut *space, &budget, &mut || false)
        } else {
            search(&chosen, &mut *space, &budget, &mut || false)
        };
        work.set(work.get() + cost.configurations + chosen.len() as u64 / 8);
        match answer {
            Answer::Impossible(_) => Finding::Contradiction,
            Answer::Order(order) => {
                Finding::Order(order.iter().map(|&at| chosen[at as usize].op).collect())
            }
            Answer::OutOf(_) => Finding::TooMuch,
        }
    }
}

/// Leaves out what may have happened and nobody can have seen: if there is an order with it, there is
/// one without.
fn drop_unobserved<M: Model>(model: &M, chosen: &mut Vec<&Operation<M::Call, M::Reply>>) {
    let (mut seen, mut optional): (Vec<_>, Vec<_>) =
        chosen.iter().copied().partition(|operation| operation.returned.is_some());
    if optional.len() > SIFTED_MAX {
        return;
    }
    let mut next = 0;
    while let Some(&reader) = seen.get(next) {
        next += 1;
        optional.retain(|other| {
            let matters = model.may_see(reader, other);
            if matters {
                seen.push(other);
            }
            !matters
        });
    }
    *chosen = seen;
}
