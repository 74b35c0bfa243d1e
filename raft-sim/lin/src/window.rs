//! Finds a conflict among the last few operations of a key that holds regardless of the earlier
//! history.
//!
//! The history is divided at a point in time. Operations that had returned by then matter only
//! through the state that they left. Those still pending may take effect before that point, after
//! it, or never. Those invoked later are the *facts*, whose replies must be explained.
//!
//! If the facts have no valid order from any state that the earlier calls can produce, the whole
//! history has none, because the end of such an order would be a valid order of the facts. The
//! search needed for this is small and simple, however long the history is.

use core::cell::Cell;

use super::{
    Budget,
    history::Operation,
    initial::initial_state,
    model::Model,
    planted::{Mistake, planted},
    search::{Answer, Lookahead, search, search_plainly},
    space::{ClassId, Space, StateId, Traits},
};
use crate::hash::FixedSet;

/// The maximum number of start states per operation in the window.
const STATES_PER_OPERATION: usize = 8;
/// The overall maximum number of start states. A window that exceeds this limit or the one from
/// `STATES_PER_OPERATION` gives no result.
const STATES_MAX: usize = 2_000;
/// The maximum number of transitions to follow when enumerating start states.
const STEPS_MAX: usize = 1 << 18;
/// The maximum number of search states for checking whether one subset of the operations is in
/// conflict.
const CONFIGURATIONS_MAX: u64 = 20_000;

/// One key's operations, divided at the point in time where the window begins.
#[derive(Debug)]
pub(super) struct SplitHistory<'a, C, R> {
    /// The operations that returned before the window.
    before: Vec<&'a Operation<C, R>>,
    /// The operations that were pending when the window began or were invoked later, in order of
    /// invocation.
    pub(super) within: Vec<&'a Operation<C, R>>,
    /// Copies of the operations in `within`, each with an unknown outcome.
    loosened: Vec<Operation<C, R>>,
    /// The index in `within` of the first operation that was invoked inside the window.
    pub(super) first_fact: usize,
}

impl<'a, C: Clone, R: Clone> SplitHistory<'a, C, R> {
    /// Divides `part`, which must be in order of invocation, so that its last `facts` operations
    /// are invoked inside the window.
    pub(super) fn new(part: &[&'a Operation<C, R>], facts: usize) -> Self {
        let from = part.len().saturating_sub(facts);
        let start = part.get(from).map_or(u64::MAX, |operation| operation.invoked);
        let has_returned = |op: &&&Operation<C, R>| op.returned.is_some_and(|end| end < start);
        let (before, pending): (Vec<_>, Vec<_>) = part[..from].iter().partition(has_returned);

        let first_fact = pending.len();
        let within: Vec<_> = pending.into_iter().chain(part[from..].iter().copied()).collect();
        let loosened = within.iter().map(|&operation| with_unknown_outcome(operation)).collect();
        Self { before, within, loosened, first_fact }
    }

    /// Returns a mask over `within` that selects all operations invoked inside the window.
    pub(super) fn facts(&self) -> Vec<bool> {
        (0..self.within.len()).map(|place| place >= self.first_fact).collect()
    }
}

/// Returns a copy of `operation` with an unknown outcome, so that it may take effect at any time
/// after its invocation, or never. This change never makes a linearizable history non-linearizable.
pub(super) fn with_unknown_outcome<C: Clone, R: Clone>(
    operation: &Operation<C, R>,
) -> Operation<C, R> {
    Operation { returned: None, reply: None, ..operation.clone() }
}

/// Returns a copy of `operation` without its reply. It must still take effect within its interval,
/// but may have any result.
pub(super) fn with_unknown_reply<C: Clone, R: Clone>(
    operation: &Operation<C, R>,
) -> Operation<C, R> {
    Operation { reply: None, ..operation.clone() }
}

/// The result of checking whether one subset of the operations is in conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The selected operations have no valid order from any start state.
    Contradiction,
    /// A valid order, as operation ids: first the earlier operations that produce the start state,
    /// then those in the window.
    Order(Vec<u64>),
    /// The budget ran out before a decision was reached.
    Undecided,
}

/// A shared counter of the search states visited across related checks.
pub(super) type Work = Cell<u64>;

/// A [`SplitHistory`] with its state space and possible start states, ready for checking subsets of
/// its last operations for conflicts.
pub(super) struct Window<'a, C, R> {
    work: &'a Work,
    split: &'a SplitHistory<'a, C, R>,
    /// The state space. Its positions are those of `split.within`, then those of `split.loosened`,
    /// and then those of `split.before`.
    space: Box<dyn Space + 'a>,
    /// For each operation in the window, whether it may change the state when its outcome is
    /// unknown.
    may_write: Vec<bool>,
    starts: Vec<Start>,
}

/// A state that the object may have when the window begins.
struct Start {
    state: StateId,
    /// The index of the preceding start state, and the class of the operation that led from there.
    origin: Option<(usize, ClassId)>,
}

impl<'a, C, R> Window<'a, C, R> {
    /// Prepares the window, or returns `None` if it has too many possible start states.
    pub(super) fn new<M: Model<Call = C, Reply = R>>(
        model: &'a M,
        split: &'a SplitHistory<'a, C, R>,
        work: &'a Work,
    ) -> Option<Self> {
        let SplitHistory { before, within, loosened, .. } = split;
        // Include each operation twice: once as recorded, and once with an unknown outcome.
        let both: Vec<&Operation<C, R>> = within.iter().copied().chain(loosened).collect();
        let first = initial_state(model, if before.is_empty() { within } else { before });
        let space = model.space_behind(&both, before, first);
        let may_write =
            loosened.iter().map(|operation| !model.is_read(&operation.call, None)).collect();
        let mut window = Self { work, split, space, may_write, starts: Vec::new() };
        if !window.find_starts() {
            return None;
        }
        Some(window)
    }

    /// Enumerates the states that calls from before the window can reach, in any order and with any
    /// repetition. Returns `false` if there are too many.
    fn find_starts(&mut self) -> bool {
        let within = self.split.within.len();
        let pending = within..within + self.split.first_fact;
        let before = 2 * within..2 * within + self.split.before.len();
        let mut seen = FixedSet::default();
        let mut classes: Vec<ClassId> =
            pending.chain(before).map(|position| self.space.class(position)).collect();
        classes.retain(|&class| !self.space.traits(class).read && seen.insert(class));

        let first = self.space.initial();
        let mut reached = FixedSet::default();
        reached.insert(first);
        self.starts.push(Start { state: first, origin: None });
        let states_max = (STATES_PER_OPERATION * within).min(STATES_MAX);
        // An overwrite gives the same result in every state, so apply it only to the first.
        let state_dependent: Vec<ClassId> =
            classes.iter().copied().filter(|&class| !self.space.traits(class).overwrites).collect();

        let mut at = 0;
        let mut steps = 0;
        while let Some(&Start { state, .. }) = self.starts.get(at) {
            let classes = if at == 0 { &classes } else { &state_dependent };
            steps += classes.len();
            if self.starts.len() > states_max || steps > STEPS_MAX {
                return false;
            }

            for &class in classes {
                if let Some(next) = self.space.step(state, class)
                    && reached.insert(next)
                {
                    self.starts.push(Start { state: next, origin: Some((at, class)) });
                }
            }
            at += 1;
        }
        true
    }

    /// Checks whether the operations selected by the mask `facts` conflict, whatever the others
    /// did.
    pub(super) fn check(&mut self, facts: &[bool], lookahead: Lookahead) -> Finding {
        let within = self.split.within.len();
        let mut chosen = Vec::with_capacity(within);
        let mut classes = Vec::with_capacity(within);
        for (place, &fact) in facts.iter().enumerate() {
            if fact {
                chosen.push(self.split.within[place]);
                classes.push(self.space.class(place));
            } else if self.may_write[place] && !planted(Mistake::OpenForgotten) {
                chosen.push(&self.split.loosened[place]);
                classes.push(self.space.class(within + place));
            }
        }

        let mut remaining = CONFIGURATIONS_MAX;
        for start in 0..self.starts.len() {
            let first = self.starts[start].state;
            let mut space = ResumedSpace { inner: &mut *self.space, classes: &classes, first };
            let budget = Budget { configurations: remaining, ..Budget::default() };
            let run_search = if lookahead == Lookahead::Off { search_plainly } else { search };
            let (answer, cost) = run_search(&chosen, &mut space, &budget, &mut || false);

            // Also charge for setting up the search.
            let spent = cost.configurations + 1 + within as u64 / 8;
            self.work.set(self.work.get() + spent);

            match answer {
                Answer::Impossible(_) => remaining = remaining.saturating_sub(spent),
                Answer::OutOf(_) => return Finding::Undecided,
                Answer::Order(order) => {
                    let mut ids = self.path_to(start);
                    ids.extend(order.iter().map(|&at| chosen[at as usize].op));
                    return Finding::Order(ids);
                }
            }
        }
        Finding::Contradiction
    }

    /// Returns the ids of earlier operations that lead to the start state with index `start`.
    fn path_to(&self, start: usize) -> Vec<u64> {
        let mut path = Vec::new();
        let mut at = start;
        while let Some((from, class)) = self.starts[at].origin {
            path.push(self.earlier_operation_of(class).unwrap_or_default());
            at = from;
        }

        path.reverse();
        path
    }

    /// Returns the id of the latest operation of `class` that returned before the window, or else
    /// of the latest that was pending when the window began.
    fn earlier_operation_of(&self, class: ClassId) -> Option<u64> {
        let SplitHistory { before, within, first_fact, .. } = self.split;
        let loosened_start = within.len();
        let before_start = 2 * within.len();
        let has_class = |position: usize| self.space.class(position) == class;

        if let Some(at) = (0..before.len()).rfind(|&at| has_class(before_start + at)) {
            return Some(before[at].op);
        }
        let at = (0..*first_fact).rfind(|&at| has_class(loosened_start + at))?;
        Some(within[at].op)
    }
}

/// A view of a state space with a different initial state and a subset of its operations.
struct ResumedSpace<'a> {
    inner: &'a mut dyn Space,
    classes: &'a [ClassId],
    first: StateId,
}

impl Space for ResumedSpace<'_> {
    fn initial(&self) -> StateId {
        self.first
    }

    fn class(&self, position: usize) -> ClassId {
        self.classes[position]
    }

    fn classes(&self) -> usize {
        self.inner.classes()
    }

    fn traits(&self, class: ClassId) -> Traits {
        self.inner.traits(class)
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        self.inner.step(state, class)
    }

    fn bytes(&self) -> u64 {
        self.inner.bytes()
    }

    fn grows_into(&self, state: StateId, class: ClassId) -> bool {
        self.inner.grows_into(state, class)
    }

    fn branch(&self, state: StateId) -> u32 {
        self.inner.branch(state)
    }

    fn branches(&self) -> usize {
        self.inner.branches()
    }

    fn needs(&self, class: ClassId) -> Option<u32> {
        self.inner.needs(class)
    }

    fn supplies(&self, class: ClassId) -> Option<u32> {
        self.inner.supplies(class)
    }

    fn helpers(
        &mut self,
        state: StateId,
        pending: &[ClassId],
        deep: bool,
        helpers: &mut Vec<ClassId>,
    ) -> bool {
        self.inner.helpers(state, pending, deep, helpers)
    }
}

/// The window sizes to try, in operations.
const WINDOW_SIZES: [usize; 4] = [8, 32, 128, 512];

/// Returns the smallest of the tried windows at the end of `part` whose operations conflict
/// regardless of the earlier history.
pub(super) fn contradiction<'a, M: Model>(
    model: &M,
    part: &[&'a Operation<M::Call, M::Reply>],
) -> Option<SplitHistory<'a, M::Call, M::Reply>> {
    let has_conflict = |split: &SplitHistory<'a, M::Call, M::Reply>| {
        let work = Work::default();
        Window::new(model, split, &work).is_some_and(|mut window| {
            window.check(&split.facts(), Lookahead::Off) == Finding::Contradiction
        })
    };

    // All windows that cover the whole history are equivalent, so try only the first of them.
    let last = WINDOW_SIZES
        .iter()
        .position(|&facts| facts >= part.len())
        .unwrap_or(WINDOW_SIZES.len() - 1);
    WINDOW_SIZES[..=last].iter().map(|&facts| SplitHistory::new(part, facts)).find(has_conflict)
}
