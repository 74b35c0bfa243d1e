//! A few late operations that contradict each other whatever came before them.
//!
//! Take a moment. What had returned by then can only have left some state behind; what was still open
//! may have taken effect before or after it, or never; what was invoked later are the facts. If the
//! facts have no order from any state that the calls before can lead to, the whole has none: in an
//! order of the whole, what lies behind the moment would be one. The search for it is small and
//! plain, however long the history is.

use core::cell::Cell;

use super::{
    Budget,
    history::Operation,
    initial::first_state,
    model::Model,
    planted::{Mistake, planted},
    search::{Answer, search, search_plainly},
    space::{ClassId, Space, StateId, Traits},
};
use crate::hash::FixedSet;

/// States followed from the beginning for each operation of the window, and in all; with more, it
/// says nothing.
const STATES_EACH: usize = 8;
const STATES_MAX: usize = 2_000;
/// Steps taken for that.
const STEPS_MAX: usize = 1 << 18;
/// Situations visited to judge one choice of facts.
const CONFIGURATIONS_MAX: u64 = 20_000;

/// One key's operations, apart by a moment.
#[derive(Debug)]
pub(super) struct SplitHistory<'a, C, R> {
    /// Returned by then.
    before: Vec<&'a Operation<C, R>>,
    /// Open then, or invoked later; in order of invocation.
    pub(super) within: Vec<&'a Operation<C, R>>,
    /// The same as if nobody had seen their outcome.
    loose: Vec<Operation<C, R>>,
    /// Those invoked later are behind this place.
    pub(super) first_fact: usize,
}

impl<'a, C: Clone, R: Clone> SplitHistory<'a, C, R> {
    /// With the last `facts` operations of `part`, which is in order of invocation.
    pub(super) fn new(part: &[&'a Operation<C, R>], facts: usize) -> Self {
        let from = part.len().saturating_sub(facts);
        let moment = part.get(from).map_or(u64::MAX, |operation| operation.invoked);
        let over = |op: &&&Operation<C, R>| op.returned.is_some_and(|end| end < moment);
        let (before, open): (Vec<_>, Vec<_>) = part[..from].iter().partition(over);
        let first_fact = open.len();
        let within: Vec<_> = open.into_iter().chain(part[from..].iter().copied()).collect();
        let loose = within.iter().map(|&operation| with_unknown_outcome(operation)).collect();
        Self { before, within, loose, first_fact }
    }

    /// All that can be facts.
    pub(super) fn facts(&self) -> Vec<bool> {
        (0..self.within.len()).map(|place| place >= self.first_fact).collect()
    }
}

/// An operation as if nobody had seen its outcome: it may have taken effect at any time after its
/// invocation, or never. Whatever has an order keeps it.
pub(super) fn with_unknown_outcome<C: Clone, R: Clone>(
    operation: &Operation<C, R>,
) -> Operation<C, R> {
    Operation { returned: None, reply: None, ..operation.clone() }
}

/// An operation as if nobody had heard its answer: it took effect while it was open, whatever it saw.
pub(super) fn with_unknown_reply<C: Clone, R: Clone>(
    operation: &Operation<C, R>,
) -> Operation<C, R> {
    Operation { reply: None, ..operation.clone() }
}

/// What a choice of facts comes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// They contradict each other.
    Contradiction,
    /// An order: operations before the window that lead to where it begins, then places in it.
    Order(Vec<u64>),
    /// Not decided.
    TooMuch,
}

/// Situations visited so far to answer questions of one kind.
pub(super) type Work = Cell<u64>;

/// A [`SplitHistory`] ready for questions.
pub(super) struct Window<'a, C, R> {
    work: &'a Work,
    room: &'a SplitHistory<'a, C, R>,
    space: Box<dyn Space + 'a>,
    /// Whether an operation does something even if nobody saw its outcome.
    acts: Vec<bool>,
    /// The states it can begin in, each with the one it came from and the class that led on.
    starts: Vec<(StateId, Option<(usize, ClassId)>)>,
}

impl<'a, C, R> Window<'a, C, R> {
    /// `None` if there are too many states to begin in.
    pub(super) fn new<M: Model<Call = C, Reply = R>>(
        model: &'a M,
        room: &'a SplitHistory<'a, C, R>,
        work: &'a Work,
    ) -> Option<Self> {
        let SplitHistory { before, within, loose, .. } = room;
        // Each operation twice: as it was, and loosened.
        let both: Vec<&Operation<C, R>> = within.iter().copied().chain(loose).collect();
        let first = first_state(model, if before.is_empty() { within } else { before });
        let space = model.space_behind(&both, before, first);
        let acts = loose.iter().map(|operation| !model.is_read(&operation.call, None)).collect();
        let mut window = Self { work, room, space, acts, starts: Vec::new() };
        window.find_starts().then_some(window)
    }

    /// Follows every call from before the window, in any order and number.
    fn find_starts(&mut self) -> bool {
        let within = self.room.within.len();
        let open = within..within + self.room.first_fact;
        let before = 2 * within..2 * within + self.room.before.len();
        let mut seen = FixedSet::default();
        let mut classes: Vec<ClassId> =
            open.chain(before).map(|position| self.space.class(position)).collect();
        classes.retain(|&class| !self.space.traits(class).read && seen.insert(class));
        let first = self.space.initial();
        let mut reached = FixedSet::default();
        reached.insert(first);
        self.starts.push((first, None));
        let states_max = (STATES_EACH * within).min(STATES_MAX);
        // What overwrites leads from everywhere to the same state: once is enough.
        let each: Vec<ClassId> =
            classes.iter().copied().filter(|&class| !self.space.traits(class).overwrites).collect();
        let (mut at, mut steps) = (0, 0);
        while let Some(&(state, _)) = self.starts.get(at) {
            let classes = if at == 0 { &classes } else { &each };
            steps += classes.len();
            if self.starts.len() > states_max || steps > STEPS_MAX {
                return false;
            }
            for &class in classes {
                if let Some(next) = self.space.step(state, class)
                    && reached.insert(next)
                {
                    self.starts.push((next, Some((at, class))));
                }
            }
            at += 1;
        }
        true
    }

    /// Whether the operations of `facts` (places within the window) contradict each other, whatever
    /// the others did. `plainly`: by a search that rests on nothing the space foresees.
    pub(super) fn judge(&mut self, facts: &[bool], plainly: bool) -> Finding {
        let within = self.room.within.len();
        let mut chosen = Vec::with_capacity(within);
        let mut classes = Vec::with_capacity(within);
        for (place, &fact) in facts.iter().enumerate() {
            if fact {
                chosen.push(self.room.within[place]);
                classes.push(self.space.class(place));
            } else if self.acts[place] && !planted(Mistake::OpenForgotten) {
                chosen.push(&self.room.loose[place]);
                classes.push(self.space.class(within + place));
            }
        }
        let mut left = CONFIGURATIONS_MAX;
        for start in 0..self.starts.len() {
            let first = self.starts[start].0;
            let mut space = ResumedSpace { inner: &mut *self.space, classes: &classes, first };
            let budget = Budget { configurations: left, ..Budget::default() };
            let search = if plainly { search_plainly } else { search };
            let (answer, cost) = search(&chosen, &mut space, &budget, &mut || false);
            // Beginning costs something too.
            let spent = cost.configurations + 1 + within as u64 / 8;
            self.work.set(self.work.get() + spent);
            match answer {
                Answer::Impossible(_) => left = left.saturating_sub(spent),
                Answer::OutOf(_) => return Finding::TooMuch,
                Answer::Order(order) => {
                    let mut ids = self.path_to(start);
                    ids.extend(order.iter().map(|&at| chosen[at as usize].op));
                    // The next question is likely answered from here as well.
                    return Finding::Order(ids);
                }
            }
        }
        Finding::Contradiction
    }

    /// Operations from before that lead to a start: of several that do the same, the latest.
    fn path_to(&self, start: usize) -> Vec<u64> {
        let within = self.room.within.len();
        let mut way = Vec::new();
        let mut at = start;
        while let Some((from, class)) = self.starts[at].1 {
            let open = (0..self.room.first_fact).map(|place| (within + place, place));
            let behind = (0..self.room.before.len()).map(|place| (2 * within + place, place));
            let of_class = |&(position, _): &(usize, usize)| self.space.class(position) == class;
            let op = match behind.rev().find(of_class) {
                Some((_, place)) => self.room.before[place].op,
                None => {
                    open.rev().find(of_class).map_or(0, |(_, place)| self.room.within[place].op)
                }
            };
            way.push(op);
            at = from;
        }
        way.reverse();
        way
    }
}

/// A space that begins in another state, for some of its operations.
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
        open: &[ClassId],
        deep: bool,
        helpers: &mut Vec<ClassId>,
    ) -> bool {
        self.inner.helpers(state, open, deep, helpers)
    }
}

/// Sizes of windows that are tried.
const FACTS: [usize; 4] = [8, 32, 128, 512];

/// The fewest of the last operations of `part` that contradict each other whatever came before.
pub(super) fn contradiction<'a, M: Model>(
    model: &M,
    part: &[&'a Operation<M::Call, M::Reply>],
) -> Option<SplitHistory<'a, M::Call, M::Reply>> {
    let enough = |room: &SplitHistory<'a, M::Call, M::Reply>| {
        let work = Work::default();
        Window::new(model, room, &work)
            .is_some_and(|mut window| window.judge(&room.facts(), true) == Finding::Contradiction)
    };
    // Those that are larger than the history are all alike.
    let larger = FACTS.iter().position(|&facts| facts >= part.len()).unwrap_or(FACTS.len() - 1);
    FACTS[..=larger].iter().map(|&facts| SplitHistory::new(part, facts)).find(enough)
}
