//! The state space for transactions over several lists or registers.
//!
//! As in the state space for a single list, each list is represented only by what the reads in the
//! history can distinguish. Transaction orders that no read can tell apart thus lead to the same
//! state, which keeps the search small.

use super::tree::{EMPTY, Tree};
use crate::{
    hash::FixedMap,
    space::{ClassId, Space, StateId, Traits},
};

/// One step of a transaction on one list. A register is treated as a list with at most one element.
#[derive(Clone, Copy, Debug)]
pub(super) enum TxnStep<'a> {
    /// A read and the list that it returned.
    Read(&'a [u64]),
    /// A read whose result is unknown.
    ReadUnseen,
    Append(u64),
    /// A write that replaces the whole list with one value.
    Write(u64),
}

/// A transaction step with its lists replaced by state ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum InternedStep {
    Get(StateId),
    GetAny,
    Append(u64),
    Set(StateId),
}

/// The combined state of all lists, each given as a node in the prefix tree of the lists that were
/// read.
type Nodes = Box<[StateId]>;

/// The place of one list in a state and in the prefix tree.
#[derive(Clone, Copy)]
struct Cell {
    /// The index of the list in [`Nodes`].
    index: u32,
    /// The node that represents this list when it is empty.
    root: StateId,
}

/// A state space containing only the states that the transactions' replies can distinguish.
#[derive(Debug)]
pub(super) struct Cells {
    class_of: Vec<ClassId>,
    /// The steps of each class (a set of interchangeable transactions), as pairs of list index and
    /// action.
    class_steps: Vec<Vec<(u32, InternedStep)>>,
    tree: Tree,
    states: Vec<Nodes>,
    ids: FixedMap<Nodes, StateId>,
    transitions: FixedMap<u64, Option<StateId>>,
}

impl Cells {
    /// Builds the state space for `transactions`. `first` gives the initial contents of lists by
    /// key.
    pub(super) fn new<'a>(
        transactions: &[Vec<(u64, TxnStep<'a>)>],
        first: impl Iterator<Item = (u64, &'a [u64])>,
    ) -> Self {
        let mut tree = Tree::new();
        // Each list gets its own branch of the prefix tree.
        let mut cells: FixedMap<u64, Cell> = FixedMap::default();
        let mut nodes: Vec<StateId> = Vec::new();
        for &(key, step) in transactions.iter().flatten() {
            let Cell { root, .. } = *cells.entry(key).or_insert_with(|| {
                let index = nodes.len() as u32;
                let root = tree.grow(EMPTY, u64::from(index));
                nodes.push(root);
                Cell { index, root }
            });
            if let TxnStep::Read(seen) = step {
                tree.insert(root, seen.iter().copied());
            }
        }

        let path =
            |root, values: &[u64]| values.iter().fold(root, |node, &value| tree.walk(node, value));
        let intern = |&(key, step): &(u64, TxnStep<'_>)| {
            let Cell { index, root } = cells[&key];
            let interned = match step {
                TxnStep::Read(seen) => InternedStep::Get(path(root, seen)),
                TxnStep::ReadUnseen => InternedStep::GetAny,
                TxnStep::Append(value) => InternedStep::Append(value),
                TxnStep::Write(value) => InternedStep::Set(path(root, &[value])),
            };
            (index, interned)
        };

        let mut classes: FixedMap<Vec<(u32, InternedStep)>, ClassId> = FixedMap::default();
        let mut class_steps = Vec::new();
        let mut class_of = Vec::with_capacity(transactions.len());
        for steps in transactions {
            let steps: Vec<(u32, InternedStep)> = steps.iter().map(intern).collect();
            let fresh = class_steps.len() as ClassId;
            let class = *classes.entry(steps.clone()).or_insert(fresh);
            if class == fresh {
                class_steps.push(steps);
            }
            class_of.push(class);
        }

        for (key, values) in first {
            if let Some(&Cell { index, root }) = cells.get(&key) {
                nodes[index as usize] = path(root, values);
            }
        }
        let nodes = nodes.into_boxed_slice();
        let mut ids = FixedMap::default();
        ids.insert(nodes.clone(), 0);
        Self {
            class_of,
            class_steps,
            tree,
            states: vec![nodes],
            ids,
            transitions: FixedMap::default(),
        }
    }

    /// Returns the id of the state `nodes`, which is stored if it is new.
    fn intern(&mut self, nodes: Nodes) -> StateId {
        let fresh = self.states.len() as StateId;
        let id = *self.ids.entry(nodes.clone()).or_insert(fresh);
        if id == fresh {
            self.states.push(nodes);
        }
        id
    }

    /// Returns the lists after a transaction of `class` runs in `state`, or `None` if one of its
    /// reads does not match.
    fn apply(&self, state: StateId, class: ClassId) -> Option<Nodes> {
        let mut nodes = self.states[state as usize].clone();
        for &(cell, interned) in &self.class_steps[class as usize] {
            let node = &mut nodes[cell as usize];
            match interned {
                InternedStep::Get(wanted) if *node != wanted => return None,
                InternedStep::Get(_) | InternedStep::GetAny => {}
                InternedStep::Append(value) => *node = self.tree.walk(*node, value),
                InternedStep::Set(next) => *node = next,
            }
        }
        Some(nodes)
    }
}

impl Space for Cells {
    fn initial(&self) -> StateId {
        0
    }

    fn class(&self, position: usize) -> ClassId {
        self.class_of[position]
    }

    fn classes(&self) -> usize {
        self.class_steps.len()
    }

    fn traits(&self, class: ClassId) -> Traits {
        let reads = |(_, interned): &(u32, InternedStep)| {
            matches!(interned, InternedStep::Get(_) | InternedStep::GetAny)
        };
        Traits { read: self.class_steps[class as usize].iter().all(reads), ..Traits::default() }
    }

    fn step(&mut self, state: StateId, class: ClassId) -> Option<StateId> {
        let key = (u64::from(state) << 32) | u64::from(class);
        if let Some(known) = self.transitions.get(&key) {
            return *known;
        }

        let next = self.apply(state, class).map(|nodes| self.intern(nodes));
        self.transitions.insert(key, next);
        next
    }

    fn bytes(&self) -> u64 {
        // Each state is stored twice, in the vector and as a map key.
        let state = self.states[0].len() * 4 + 24;
        let states = self.states.len() * 2 * state + self.transitions.len() * 24;
        self.tree.bytes() + (states + self.class_of.len() * 4) as u64
    }
}
