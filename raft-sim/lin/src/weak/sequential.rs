//! Checks sequential consistency (Lamport 1979): a single order of all operations that respects
//! each client's own order.
//!
//! The search interleaves the clients' operation sequences. A search state consists of each
//! client's progress and the state of each key. A read that is next for its client and valid is
//! placed immediately, because it changes nothing and blocks no other operation.
//!
//! Unlike linearizability, sequential consistency cannot be established key by key, although one
//! key without a valid order is enough to refute it. The problem is NP-complete (Gibbons and Korach
//! 1997), so the search has a budget.

use std::collections::BTreeMap;

use super::ALL_KEYS;
use crate::{
    Budget, Exhausted, How, Illegal, Verdict,
    hash::FixedSet,
    history::Operation,
    model::Model,
    search::{Cost, STATES_PER_POLL},
    space::{ClassId, Space, StateId},
};

/// Checks each key of `history` separately, and then all keys together.
pub(super) fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Call, M::Reply>],
    clients: &[Vec<u32>],
    budget: &Budget,
    stop: &mut dyn FnMut() -> bool,
) -> (Verdict, Cost) {
    let mut keys: BTreeMap<M::Key, Vec<u32>> = BTreeMap::new();
    for position in 0..history.len() as u32 {
        keys.entry(model.key(&history[position as usize].call))
            .or_insert_with(Vec::new)
            .push(position);
    }

    let mut cost = Cost::default();
    let mut run = |wanted: Option<&M::Key>, stop: &mut dyn FnMut() -> bool| {
        let of_key =
            |&at: &u32| wanted.is_none_or(|key| model.key(&history[at as usize].call) == *key);
        let programs: Vec<Vec<u32>> = clients
            .iter()
            .map(|program| program.iter().copied().filter(|at| of_key(at)).collect::<Vec<u32>>())
            .filter(|program| !program.is_empty())
            .collect();
        let parts = keys.iter().filter(|(key, _)| wanted.is_none_or(|wanted| wanted == *key));
        let name = wanted.map_or_else(|| ALL_KEYS.to_owned(), |key| format!("{key:?}"));

        let mut walk = Walk::new(model, history, programs, parts.map(|(_, part)| part));
        let verdict = walk.run(&name, budget, stop);
        cost.add(walk.cost);
        verdict
    };

    let mut unknown = None;
    if keys.len() > 1 {
        for key in keys.keys() {
            match run(Some(key), stop) {
                Verdict::Ok { .. } => {}
                illegal @ Verdict::Illegal(_) => return (illegal, cost),
                undecided @ Verdict::Unknown { .. } => {
                    unknown.get_or_insert(undecided);
                }
            }
        }
    }

    let verdict = match unknown {
        Some(unknown) => unknown,
        None => run(None, stop),
    };
    (verdict, cost)
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct SearchState {
    /// The number of operations placed for each client.
    placed: Box<[u32]>,
    /// The state of each key.
    states: Box<[StateId]>,
}

/// The last operation of an explored order, and the index of the link before it.
struct Link {
    parent: usize,
    op: u32,
}

/// The link index that stands for the empty order.
const EMPTY_ORDER: usize = usize::MAX;

/// The longest order found so far.
struct Longest {
    length: u32,
    last_link: usize,
    /// A completed operation that the order lacks.
    stuck: u32,
}

/// The place of an operation in the state spaces of a [`Walk`].
#[derive(Clone, Copy, Default)]
struct SpaceClass {
    /// The index of the state space of the operation's key.
    space: u32,
    /// The class of the operation in that space.
    class: ClassId,
}

/// A depth-first search over the interleavings of the clients' operations.
struct Walk<'a, C, R> {
    history: &'a [Operation<C, R>],
    /// For each client, the positions of its operations in order of invocation.
    programs: Vec<Vec<u32>>,
    spaces: Vec<Box<dyn Space + 'a>>,
    class_of: Vec<SpaceClass>,
    seen: FixedSet<SearchState>,
    cost: Cost,
}

impl<'a, C, R> Walk<'a, C, R> {
    fn new<M: Model<Call = C, Reply = R>>(
        model: &'a M,
        history: &'a [Operation<C, R>],
        programs: Vec<Vec<u32>>,
        parts: impl Iterator<Item = &'a Vec<u32>>,
    ) -> Self {
        let mut spaces = Vec::new();
        let mut class_of = vec![SpaceClass::default(); history.len()];
        for part in parts {
            let operations: Vec<&Operation<C, R>> =
                part.iter().map(|&at| &history[at as usize]).collect();
            let space = model.space(&operations);
            for (local, &at) in part.iter().enumerate() {
                class_of[at as usize] =
                    SpaceClass { space: spaces.len() as u32, class: space.class(local) };
            }
            spaces.push(space);
        }
        Self {
            history,
            programs,
            spaces,
            class_of,
            seen: FixedSet::default(),
            cost: Cost::default(),
        }
    }

    fn run(&mut self, key: &str, budget: &Budget, stop: &mut dyn FnMut() -> bool) -> Verdict {
        let initial = SearchState {
            placed: vec![0; self.programs.len()].into(),
            states: self.spaces.iter().map(|space| space.initial()).collect(),
        };
        // Search depth first, recording how each search state was reached so that the longest order
        // can be reported.
        let mut stack = vec![(initial, None)];
        let mut links: Vec<Link> = Vec::new();
        let mut longest: Option<Longest> = None;

        while let Some((mut current, link)) = stack.pop() {
            self.cost.configurations += 1;
            if let Some(exhausted) = self.over_budget(stack.len() + links.len(), budget, stop) {
                return Verdict::Unknown { key: key.to_owned(), exhausted };
            }

            let mut last_link = EMPTY_ORDER;
            if let Some(link) = link {
                last_link = links.len();
                links.push(link);
            }
            self.place_reads(&mut current, &mut links, &mut last_link);
            let Some(stuck) = self.waiting(&current) else {
                return Verdict::Ok { how: How::Search };
            };

            let length: u32 = current.placed.iter().sum();
            if longest.as_ref().is_none_or(|longest| length > longest.length) {
                longest = Some(Longest { length, last_link, stuck });
            }

            if !self.seen.insert(current.clone()) {
                continue;
            }
            for client in (0..self.programs.len()).rev() {
                if let Some((next, op)) = self.step(&current, client) {
                    stack.push((next, Some(Link { parent: last_link, op })));
                }
            }
        }

        let longest = longest.expect("the initial search state was visited");
        Verdict::Illegal(self.violation(key, &links, &longest))
    }

    /// Returns the limit that the search has reached, if any. `retained` is the number of stack
    /// entries and links.
    fn over_budget(
        &mut self,
        retained: usize,
        budget: &Budget,
        stop: &mut dyn FnMut() -> bool,
    ) -> Option<Exhausted> {
        let state_bytes = self.programs.len() * 4 + self.spaces.len() * 4 + 64;
        let bytes = ((self.seen.len() * 2 + retained) * state_bytes) as u64
            + self.spaces.iter().map(|space| space.bytes()).sum::<u64>();
        self.cost.bytes = self.cost.bytes.max(bytes);

        if self.cost.configurations > budget.configurations {
            Some(Exhausted::Configurations)
        } else if bytes > budget.memory_bytes {
            Some(Exhausted::Memory)
        } else if self.cost.configurations.is_multiple_of(STATES_PER_POLL) && stop() {
            Some(Exhausted::Stopped)
        } else {
            None
        }
    }

    fn violation(&self, key: &str, links: &[Link], longest: &Longest) -> Illegal {
        let mut prefix = Vec::new();
        let mut at = longest.last_link;
        while let Some(link) = links.get(at) {
            prefix.push(self.history[link.op as usize].op);
            at = link.parent;
        }
        prefix.reverse();

        let ops = self.programs.iter().flatten().map(|&at| self.history[at as usize].op).collect();
        let stuck = self.history[longest.stuck as usize].op;
        Illegal { key: key.to_owned(), ops, prefix, stuck }
    }

    /// Returns a completed operation that has not been placed yet, if there is one.
    fn waiting(&self, current: &SearchState) -> Option<u32> {
        self.programs.iter().zip(&current.placed).find_map(|(program, &at)| {
            let next = *program.get(at as usize)?;
            self.history[next as usize].returned.map(|_| next)
        })
    }

    fn step(&mut self, current: &SearchState, client: usize) -> Option<(SearchState, u32)> {
        let op = *self.programs[client].get(current.placed[client] as usize)?;
        let SpaceClass { space, class } = self.class_of[op as usize];
        let state = current.states[space as usize];
        let next = self.spaces[space as usize].step(state, class)?;
        if self.history[op as usize].returned.is_none() && next == state {
            return None; // An unknown-outcome operation that changes nothing can be omitted.
        }

        let mut after = current.clone();
        after.placed[client] += 1;
        after.states[space as usize] = next;
        Some((after, op))
    }

    fn place_reads(
        &mut self,
        current: &mut SearchState,
        links: &mut Vec<Link>,
        last_link: &mut usize,
    ) {
        let mut moved = true;
        while moved {
            moved = false;
            for client in 0..self.programs.len() {
                while let Some(&op) = self.programs[client].get(current.placed[client] as usize) {
                    let SpaceClass { space, class } = self.class_of[op as usize];
                    let state = current.states[space as usize];
                    let space = &mut self.spaces[space as usize];
                    if !space.traits(class).read || space.step(state, class).is_none() {
                        break;
                    }

                    current.placed[client] += 1;
                    links.push(Link { parent: *last_link, op });
                    *last_link = links.len() - 1;
                    moved = true;
                }
            }
        }
    }
}
