//! The search for a valid order of one key's operations.
//!
//! The search processes returns in time order and builds the order incrementally. Adding an
//! operation to the order is called *placing* it. The *awaited* operation is the unplaced one that
//! returns first. It must be placed before its return, as must everything that has to precede it,
//! and every operation invoked by then is a candidate.
//!
//! The search is depth first, backtracks on wrong choices, and memoizes the search states that led
//! nowhere. A search state consists of the next return, the pending operations that are already
//! placed, the model state, and the unknown-outcome operations used so far.
//!
//! Nine rules prune the search. Each is justified by the argument given with it, which usually
//! transforms a *completion* (a valid order of the remaining operations) into one that obeys the
//! rule. Tests compare all of them with plain enumeration.
//!
//! 1. *Place reads immediately.* A candidate that is valid now and changes nothing is placed
//!    without branching. Moving it to the front of any completion changes no state, and respects
//!    real time because no unplaced operation returned before it was invoked.
//! 2. *Unknown-outcome operations are optional.* A search state that has used a subset of them
//!    subsumes an otherwise equal one that has used more, because any completion of the latter also
//!    completes the former. Among equivalent ones, the first invoked is used first, because
//!    swapping two of them changes nothing else.
//! 3. *Skip an unknown-outcome operation that changes nothing.* This follows from rule 2. The
//!    exception is an overwrite while dead writes are pending, because it lets them be placed (rule
//!    4).
//! 4. *Place dead writes just before an overwrite.* A dead write is one that no reply can observe
//!    (see [`Traits`](super::space::Traits)). It is placed just before the next overwrite, or when
//!    it becomes the awaited operation. If a completion places it elsewhere, the operations between
//!    it and the next overwrite observe nothing, so they stay valid without it. Just before an
//!    overwrite, nothing observes it either.
//! 5. *Drop dead writes with an unknown outcome.* The argument for rule 4 also shows that they can
//!    be omitted entirely.
//! 6. *Keep the awaited read reachable.* No new candidate appears until the awaited operation is
//!    placed. If that is a read, a candidate is pruned when its resulting state cannot grow into
//!    the value read and no operation that could jump there remains.
//! 7. *Stay in a branch that is still needed.* Suppose that the first unplaced read that needs the
//!    current branch of states returns before any unplaced operation that could re-enter the branch
//!    is invoked. Then the branch must not be left yet, because that read could no longer be
//!    placed.
//! 8. *Among equivalent pending operations, take the first to return.* Those with an unknown
//!    outcome come last. If a completion has two of them in the opposite order, they can be
//!    swapped: the one moved later stays pending longer, and the one moved earlier is already
//!    pending.
//! 9. *Use an unknown-outcome operation only if it matters.* In a completion that uses as few as
//!    possible, each of them changes the behaviour of what follows it, or it could be omitted. So
//!    it is a candidate only if it affects a pending operation, or another unknown-outcome
//!    operation that is itself useful (see `Space::helpers`). If dead writes are pending, the
//!    comparison is with the state that they would leave.
//!
//! The search is that of Wing and Gong 1993, with the memoization of Lowe 2017. Pending operations
//! are kept in slots, as in just-in-time linearization.

mod branches;
mod layout;
pub(super) mod mask;
mod unknown;
mod used;

use branches::Branches;
use layout::{Group, Layout, NONE, UNKNOWN};
use mask::{Mask, Wide};
use used::UsageCounts;

use super::{
    Budget, Exhausted,
    history::Operation,
    space::{ClassId, Space, StateId},
};
use crate::hash::FixedMap;

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A valid order, as positions in the history. Unknown-outcome operations that it omits are
    /// treated as never having taken effect.
    Order(Vec<u32>),
    /// No valid order exists.
    Impossible(Stuck),
    /// The budget ran out, or the search was stopped, before it reached a result.
    OutOf(Exhausted),
}

/// The furthest point reached by a search that found no valid order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The longest valid partial order that was found, as positions in the history.
    pub prefix: Vec<u32>,
    /// The position of the operation that had to come next but could not be placed.
    pub stuck: u32,
}

/// The resources that a search used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// The number of search states visited.
    pub configurations: u64,
    /// The peak estimated memory use, in bytes.
    pub bytes: u64,
}

impl Cost {
    /// Adds the cost of another search, by summing the search states and keeping the higher memory
    /// peak.
    pub(super) fn add(&mut self, other: Self) {
        self.configurations += other.configurations;
        self.bytes = self.bytes.max(other.bytes);
    }
}

/// Whether a search applies pruning rules 4 to 7 and 9, which rely on hints from the state space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookahead {
    On,
    /// The search is slower, but its result does not depend on those hints.
    Off,
}

/// Searches for a valid order of one key's `history`, given in order of invocation, using the state
/// space `space`.
///
/// `stop` is polled every 4,096 search states, and returning `true` ends the search. Within a
/// simulated run it must always return `false`, so that the result is deterministic.
pub fn search<C, R>(
    history: &[&Operation<C, R>],
    space: &mut dyn Space,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Answer, Cost) {
    search_watched(history, space, budget, &mut |_| stop())
}

/// Searches like [`search`], and passes `stop` the position of the first operation whose return the
/// search has not yet got past.
pub(super) fn search_watched<C, R>(
    history: &[&Operation<C, R>],
    space: &mut dyn Space,
    budget: &Budget,
    stop: &mut dyn FnMut(u32) -> bool,
) -> (Answer, Cost) {
    let layout = Layout::new(history, space, Lookahead::On);
    if layout.slots <= 64 {
        search_in::<u64>(layout, space, budget, GROUPS_AT_ONCE, stop)
    } else {
        search_in::<Wide>(layout, space, budget, GROUPS_AT_ONCE, stop)
    }
}

/// Runs the search, in two passes if there are many groups of unknown-outcome operations.
///
/// The first pass uses only those that directly help a pending operation. Most histories need no
/// others, and trying all of them can mean exploring a huge number of subsets. An order from the
/// first pass is valid, but a failure proves nothing, so the second pass tries them all.
fn search_in<M: Mask>(
    layout: Layout,
    space: &mut dyn Space,
    budget: &Budget,
    groups_at_once: usize,
    stop: &mut dyn FnMut(u32) -> bool,
) -> (Answer, Cost) {
    if layout.groups.len() <= groups_at_once {
        return Search::<M>::new(layout, space, budget, Lookahead::On).run(stop);
    }

    let first_limit = 4 * layout.returns.len() as u64 + 100_000;
    let first_budget =
        Budget { configurations: first_limit.min(budget.configurations / 4), ..*budget };
    let mut search = Search::<M>::new(layout.clone(), space, &first_budget, Lookahead::On);
    search.direct_helpers_only = true;
    let (answer, first) = search.run(stop);
    if matches!(answer, Answer::Order(_) | Answer::OutOf(Exhausted::Stopped)) {
        return (answer, first);
    }

    let configurations = budget.configurations.saturating_sub(first.configurations);
    let rest = Budget { configurations, ..*budget };
    let mut search = Search::<M>::new(layout, space, &rest, Lookahead::On);
    search.groups_at_once = groups_at_once;
    let (answer, second) = search.run(stop);
    let configurations = first.configurations + second.configurations;
    (answer, Cost { configurations, bytes: first.bytes.max(second.bytes) })
}

/// Searches for a valid order like [`search`], but without lookahead pruning.
///
/// Only pruning rules 1, 2, 3 and 8 apply, which hold for every model regardless of the hints from
/// its state space. This is slower but relies on fewer assumptions. If no valid order exists, the
/// reported prefix is the longest possible one.
pub fn search_plainly<C, R>(
    history: &[&Operation<C, R>],
    space: &mut dyn Space,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Answer, Cost) {
    let (answer, cost, _) = search_furthest(history, space, budget, stop);
    (answer, cost)
}

/// Searches without lookahead pruning, and also returns the operation whose return no explored path
/// got past, if any. The history known at that point already contains the conflict.
pub(super) fn search_furthest<C, R>(
    history: &[&Operation<C, R>],
    space: &mut dyn Space,
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Answer, Cost, Option<u32>) {
    fn run<M: Mask>(
        mut search: Search<'_, M>,
        stop: &mut dyn FnMut() -> bool,
    ) -> (Answer, Cost, Option<u32>) {
        let (answer, cost) = search.run(&mut |_| stop());
        (answer, cost, search.furthest_position())
    }

    let layout = Layout::new(history, space, Lookahead::Off);
    if layout.slots <= 64 {
        run(Search::<u64>::new(layout, space, budget, Lookahead::Off), stop)
    } else {
        run(Search::<Wide>::new(layout, space, budget, Lookahead::Off), stop)
    }
}

/// Searches using the code paths for many pending and unknown-outcome operations, so that small
/// test histories exercise them.
pub(super) fn search_wide<C, R>(
    history: &[&Operation<C, R>],
    space: &mut dyn Space,
    budget: &Budget,
) -> Answer {
    let layout = Layout::new(history, space, Lookahead::On);
    let groups_at_once = 0;
    let (answer, _) = search_in::<Wide>(layout, space, budget, groups_at_once, &mut |_| false);
    answer
}

/// A placeholder candidate for the remaining unknown-outcome operations. There may be thousands, so
/// it is expanded only after all other candidates have failed.
const REST: u32 = u32::MAX - 1;
/// The maximum number of unknown-outcome groups for which all candidates are listed immediately,
/// without the placeholder.
const GROUPS_AT_ONCE: usize = 64;
/// The number of search states between two polls of the `stop` callback.
pub(super) const STATES_PER_POLL: u64 = 4096;
/// The bit of a candidate's rank that puts it after those that make the awaited operation valid.
const RANK_UNHELPFUL_BIT: u32 = 34;
/// The bit of a candidate's rank that puts an unknown-outcome operation after the completed ones.
const RANK_UNKNOWN_BIT: u32 = 33;

/// Returns the part of a candidate's rank that depends on whether it enables the awaited operation.
const fn base_rank(enables_awaited: bool) -> u64 {
    if enables_awaited { 0 } else { 1 << RANK_UNHELPFUL_BIT }
}

/// An operation that could be placed next. The lowest candidate is tried first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    rank: u64,
    /// The number of a completed operation, a group marked with `UNKNOWN`, or `REST`.
    code: u32,
    /// The model state after the operation.
    next: StateId,
}

impl Candidate {
    const fn without_rank(&self) -> Choice {
        Choice { code: self.code, next: self.next }
    }
}

/// A [`Candidate`] on the candidate stack, where its position replaces its rank.
#[derive(Clone, Copy, Debug)]
struct Choice {
    code: u32,
    next: StateId,
}

/// One visit of a search state, as an element of the linked list of its visits.
#[derive(Clone, Copy, Debug)]
struct Visit {
    /// The id of the set of unknown-outcome operations that had been used.
    used: u32,
    /// The index of the previous visit of the same search state, or `NONE`.
    previous: u32,
}

/// How far an order got. The order of the fields is the order in which they are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Reach {
    completed_operations: u32,
    returns_passed: u32,
}

/// A search state, excluding the set of unknown-outcome operations used to reach it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct SearchState<M> {
    next_return: u32,
    state: StateId,
    placed: M,
}

/// A search state on the current path, with its untried candidates.
#[derive(Debug)]
struct Frame<M> {
    search_state: SearchState<M>,
    /// The id of the set of unknown-outcome operations that had been used.
    used: u32,
    order_len: u32,
    /// The start of the untried range in the candidate stack.
    candidate: u32,
    /// The end of the untried range in the candidate stack.
    candidates_end: u32,
}

struct Search<'a, M> {
    layout: Layout,
    space: &'a mut dyn Space,
    budget: &'a Budget,

    // The current search state.
    next_return: u32,
    state: StateId,
    placed: M,
    used: u32,
    order: Vec<u32>,
    /// The pending operations by slot number, including those already added to the order being
    /// built.
    pending: Vec<u32>,
    branches: Branches,

    // The path to the current search state.
    frames: Vec<Frame<M>>,
    /// The candidates of all frames.
    candidates: Vec<Choice>,
    /// The candidates of the frame that is being built.
    scratch: Vec<Candidate>,
    /// The classes of the pending operations that are not yet placed, for which rule 9 looks up
    /// useful unknown-outcome operations.
    pending_classes: Vec<ClassId>,
    /// Whether there are pending dead writes, which an overwrite would hide.
    has_dead_writes: bool,
    helpers: Vec<ClassId>,
    /// For each class of equivalent operations, the id of the last search frame that had a
    /// candidate of that class. A frame tries only one candidate per class (pruning rule 8).
    last_tried_in: Vec<u32>,
    frame_id: u32,

    // The memo of visited search states. Each maps to the index in `visits` of its latest visit.
    seen: FixedMap<SearchState<M>, u32>,
    visits: Vec<Visit>,
    sets: UsageCounts,

    // The longest order found so far, and the length of its common prefix with the current order.
    best: Vec<u32>,
    best_shared: usize,
    best_stuck: u32,
    best_reached: Reach,
    /// The highest number of returns passed on any path.
    furthest: u32,

    lookahead: Lookahead,
    groups_at_once: usize,
    /// Whether to try only the unknown-outcome operations that directly help a pending one. An
    /// order found this way is valid, but a failure proves nothing.
    direct_helpers_only: bool,
    cost: Cost,
}

impl<'a, M: Mask> Search<'a, M> {
    fn new(
        layout: Layout,
        space: &'a mut dyn Space,
        budget: &'a Budget,
        lookahead: Lookahead,
    ) -> Self {
        let state = space.initial();
        let branch_count = match lookahead {
            Lookahead::On => space.branches(),
            Lookahead::Off => 0,
        };
        let branches = Branches::new(&layout, branch_count);
        let mut search = Self {
            branches,
            space,
            budget,
            next_return: 0,
            state,
            placed: M::empty(layout.slots),
            used: 0,
            order: Vec::with_capacity(layout.known.len()),
            pending: vec![NONE; layout.slots],
            frames: Vec::new(),
            candidates: Vec::new(),
            scratch: Vec::new(),
            pending_classes: Vec::new(),
            has_dead_writes: false,
            helpers: Vec::new(),
            last_tried_in: vec![0; layout.traits.len()],
            frame_id: 0,
            seen: FixedMap::default(),
            visits: Vec::new(),
            sets: UsageCounts::new(layout.groups.len()),
            best: Vec::new(),
            best_shared: 0,
            best_stuck: NONE,
            best_reached: Reach::default(),
            furthest: 0,
            lookahead,
            groups_at_once: GROUPS_AT_ONCE,
            direct_helpers_only: false,
            cost: Cost::default(),
            layout,
        };
        search.enter(0, search.layout.entered[0]);
        search
    }

    fn run(&mut self, stop: &mut dyn FnMut(u32) -> bool) -> (Answer, Cost) {
        self.settle();
        loop {
            self.furthest = self.furthest.max(self.next_return);
            if self.next_return as usize == self.layout.returns.len() {
                return (Answer::Order(core::mem::take(&mut self.order)), self.cost);
            }

            self.cost.configurations += 1;
            if let Some(exhausted) = self.over_budget(stop) {
                return (Answer::OutOf(exhausted), self.cost);
            }

            if self.visit() {
                self.push_frame();
            } else {
                self.record_dead_end(self.placed.count());
            }

            if !self.take_next() {
                let prefix = core::mem::take(&mut self.best);
                let stuck = Stuck { prefix, stuck: self.best_stuck };
                return (Answer::Impossible(stuck), self.cost);
            }
            self.settle();
        }
    }

    /// Returns the position of the first operation whose return no explored path has got past.
    fn furthest_position(&self) -> Option<u32> {
        let op = self.layout.returns.get(self.furthest as usize)?;
        Some(self.layout.known[*op as usize].position)
    }

    fn over_budget(&mut self, stop: &mut dyn FnMut(u32) -> bool) -> Option<Exhausted> {
        if self.cost.configurations > self.budget.configurations {
            return Some(Exhausted::Configurations);
        }

        let search_state = size_of::<(SearchState<M>, u32)>() + self.placed.heap_bytes();
        let frame = size_of::<Frame<M>>() + self.placed.heap_bytes();
        let bytes = self.layout.bytes()
            + self.space.bytes()
            + self.sets.bytes()
            + self.branches.bytes()
            + (self.seen.len() * (search_state + 1) * 2) as u64
            + (self.visits.len() * size_of::<Visit>()) as u64
            + (self.frames.len() * frame) as u64
            + (self.candidates.len() * size_of::<Choice>()) as u64
            + ((self.order.len() + self.best.len()) * size_of::<u32>()) as u64;
        self.cost.bytes = self.cost.bytes.max(bytes);

        if bytes > self.budget.memory_bytes {
            return Some(Exhausted::Memory);
        }
        if self.cost.configurations.is_multiple_of(STATES_PER_POLL)
            && stop(self.furthest_position().unwrap_or(0))
        {
            return Some(Exhausted::Stopped);
        }
        None
    }

    /// Enters the operations `from..to`, all of which have replies, into the table of pending
    /// operations.
    fn enter(&mut self, from: u32, to: u32) {
        for op in from..to {
            self.pending[self.layout.known[op as usize].slot as usize] = op;
        }
    }

    fn place(&mut self, op: u32) {
        let known = self.layout.known[op as usize];
        self.placed.set(known.slot);
        self.append(known.position);
    }

    /// Appends the operation at `position` to the current order.
    fn append(&mut self, position: u32) {
        self.order.push(position);
        self.branches.place(position);
    }

    /// Places `op` if it is a read that is valid in the current state (rule 1).
    fn place_read(&mut self, op: u32) {
        let known = self.layout.known[op as usize];
        if self.layout.traits[known.class as usize].read
            && !self.placed.has(known.slot)
            && self.space.step(self.state, known.class).is_some()
        {
            self.place(op);
        }
    }

    /// Places every read that is valid in the current state, and advances past each return whose
    /// operation is placed.
    fn settle(&mut self) {
        for slot in 0..self.pending.len() {
            if self.pending[slot] != NONE {
                self.place_read(self.pending[slot]);
            }
        }

        while let Some(&op) = self.layout.returns.get(self.next_return as usize) {
            let slot = self.layout.known[op as usize].slot;
            if !self.placed.has(slot) {
                break;
            }

            self.placed.clear(slot);
            self.pending[slot as usize] = NONE;
            let from = self.layout.entered[self.next_return as usize];
            self.next_return += 1;
            let to = self.layout.entered[self.next_return as usize];
            self.enter(from, to);
            for op in from..to {
                self.place_read(op);
            }
        }
    }

    /// Rewinds the table of pending operations to the point where `next_return` is the next return
    /// to process.
    fn retreat(&mut self, next_return: u32) {
        while self.next_return > next_return {
            let to = self.layout.entered[self.next_return as usize];
            self.next_return -= 1;
            let from = self.layout.entered[self.next_return as usize];
            for op in from..to {
                self.pending[self.layout.known[op as usize].slot as usize] = NONE;
            }
            let op = self.layout.returns[self.next_return as usize];
            self.pending[self.layout.known[op as usize].slot as usize] = op;
        }
    }

    fn search_state(&self) -> SearchState<M> {
        SearchState {
            next_return: self.next_return,
            state: self.state,
            placed: self.placed.clone(),
        }
    }

    /// Records the current search state. Returns `false` if it was already visited with the same
    /// unknown-outcome operations or a subset of them.
    fn visit(&mut self) -> bool {
        let search_state = self.search_state();
        let head = self.seen.entry(search_state).or_insert(NONE);

        let mut link = *head;
        while link != NONE {
            let visit = self.visits[link as usize];
            if self.sets.within(visit.used, self.used) {
                return false;
            }
            link = visit.previous;
        }

        self.visits.push(Visit { used: self.used, previous: *head });
        *head = self.visits.len() as u32 - 1;
        true
    }

    /// Pushes a frame with the candidates of the current search state.
    fn push_frame(&mut self) {
        let awaited = self.layout.returns[self.next_return as usize];
        let awaited_class = self.layout.known[awaited as usize].class;

        let jumps = self.collect_completed(awaited, awaited_class);
        self.push_unknown(awaited_class);
        if self.lookahead == Lookahead::On {
            self.prune_by_lookahead(awaited_class, jumps);
        }
        self.scratch.sort_unstable();
        self.keep_first_of_each_class();

        let start = self.candidates.len() as u32;
        self.candidates.extend(self.scratch.iter().map(Candidate::without_rank));
        self.frames.push(Frame {
            search_state: self.search_state(),
            used: self.used,
            order_len: self.order.len() as u32,
            candidate: start,
            candidates_end: self.candidates.len() as u32,
        });
    }

    /// Starts a new list of candidates with the completed operations that are worth placing next.
    /// Returns how many of all the unplaced operations in `pending` can jump.
    fn collect_completed(&mut self, awaited: u32, awaited_class: ClassId) -> u32 {
        self.scratch.clear();
        self.pending_classes.clear();
        self.has_dead_writes = false;

        let mut jumps = 0;
        for slot in 0..self.pending.len() {
            let op = self.pending[slot];
            if op == NONE || self.placed.has(slot as u32) {
                continue;
            }

            let known = self.layout.known[op as usize];
            let traits = self.layout.traits[known.class as usize];
            self.pending_classes.push(known.class);
            self.has_dead_writes |= traits.dead;
            if traits.jumps {
                jumps += 1;
            }

            if traits.read || (traits.dead && op != awaited) {
                continue;
            }
            if let Some(next) = self.space.step(self.state, known.class) {
                let enables_awaited =
                    op == awaited || self.space.step(next, awaited_class).is_some();
                let rank = base_rank(enables_awaited) | u64::from(known.rank);
                self.scratch.push(Candidate { rank, code: op, next });
            }
        }
        jumps
    }

    /// Applies rules 6 and 7 to the candidates. `jumps` is the result of `collect_completed`.
    fn prune_by_lookahead(&mut self, awaited_class: ClassId, jumps: u32) {
        let Self { scratch, space, layout, .. } = self;

        // Rule 6: keep the awaited read reachable. A completed candidate is used up once placed, so
        // its own jump does not count.
        if layout.traits[awaited_class as usize].read {
            let has_unknown_jump = layout.unknown_jump(awaited_class) <= self.next_return;
            scratch.retain(|&Candidate { code, next, .. }| {
                if code == REST {
                    return true;
                }
                let jumps_itself =
                    code & UNKNOWN == 0 && layout.traits[layout.class(code) as usize].jumps;
                let has_other_jump = if jumps_itself { jumps > 1 } else { jumps > 0 };
                has_unknown_jump || has_other_jump || space.grows_into(next, awaited_class)
            });
        }

        // Rule 7: stay in a branch that a read still needs.
        let branch = space.branch(self.state);
        if self.branches.must_stay_in(branch) {
            scratch.retain(|&Candidate { code, next, .. }| {
                code == REST || space.branch(next) == branch
            });
        }
    }

    /// Applies rule 8 to the sorted candidates, in which the first of a class returns first.
    fn keep_first_of_each_class(&mut self) {
        self.frame_id += 1;
        self.scratch.retain(|candidate| {
            if candidate.code == REST {
                return true;
            }
            let last_tried = &mut self.last_tried_in[self.layout.class(candidate.code) as usize];
            let is_first = *last_tried != self.frame_id;
            *last_tried = self.frame_id;
            is_first
        });
    }

    /// Places the next untried candidate, backtracking as far as necessary. Returns `false` if none
    /// is left.
    fn take_next(&mut self) -> bool {
        loop {
            let Some(frame) = self.frames.last_mut() else { return false };
            if frame.candidate == frame.candidates_end {
                let placed = frame.search_state.placed.count();
                self.record_dead_end(placed);
                let frame = self.frames.pop().expect("the stack has a top frame");
                let earlier = self.frames.last().map_or(0, |below| below.candidates_end);
                debug_assert!(earlier <= frame.candidate);
                self.candidates.truncate(earlier as usize);
                if let Some(below) = self.frames.last() {
                    self.undo_to(below.search_state.next_return, below.order_len);
                }
                continue;
            }

            let Choice { code, next } = self.candidates[frame.candidate as usize];
            frame.candidate += 1;
            let next_return = frame.search_state.next_return;
            let order_len = frame.order_len;
            self.placed = frame.search_state.placed.clone();
            self.used = frame.used;
            self.undo_to(next_return, order_len);

            if code == REST {
                self.state = next;
                self.expand_rest();
                continue;
            }
            self.take(code);
            self.state = next;
            return true;
        }
    }

    fn undo_to(&mut self, next_return: u32, order_len: u32) {
        self.retreat(next_return);
        for position in self.order.drain(order_len as usize..) {
            self.branches.undo(position);
        }
        self.best_shared = self.best_shared.min(order_len as usize);
    }

    fn take(&mut self, code: u32) {
        let class = self.layout.class(code);
        if self.layout.traits[class as usize].overwrites {
            // Rule 4: place the pending dead writes just before this overwrite.
            for slot in 0..self.pending.len() {
                let op = self.pending[slot];
                if op != NONE && op != code && !self.placed.has(slot as u32) {
                    let class = self.layout.known[op as usize].class;
                    if self.layout.traits[class as usize].dead {
                        self.place(op);
                    }
                }
            }
        }

        if code & UNKNOWN == 0 {
            self.place(code);
        } else {
            let group = (code & !UNKNOWN) as usize;
            let count = self.sets.count(self.used, group);
            self.append(self.layout.groups[group].members[count as usize].position);
            self.used = self.sets.add(self.used, group);
        }
    }

    /// Saves the current order if it is the longest so far, copying only the part that has changed.
    ///
    /// Orders are ranked by the number of completed operations placed, and then by the number of
    /// returns passed. `placed` is the number of operations that are placed but have not returned
    /// yet.
    fn record_dead_end(&mut self, placed: u32) {
        let reached = Reach {
            completed_operations: self.next_return + placed,
            returns_passed: self.next_return,
        };
        if reached > self.best_reached || self.best_stuck == NONE {
            self.best_reached = reached;
            self.best.truncate(self.best_shared);
            self.best.extend_from_slice(&self.order[self.best_shared..]);
            self.best_shared = self.order.len();
            let awaited = self.layout.returns[self.next_return as usize];
            self.best_stuck = self.layout.known[awaited as usize].position;
        }
    }
}
