//! Finds the operations with an unknown outcome that could be useful in a given state of the
//! key-value model.
//!
//! Such an operation matters only if it affects a later one. Working backwards from the states that
//! pending operations require, through the operations that could produce those states, yields the
//! few relevant ones however many there are in total.

use super::{
    kv::Step,
    tree::{ELSEWHERE, Tree},
};
use crate::{
    hash::FixedMap,
    space::{ClassId, StateId},
};

/// The maximum number of positions in the prefix tree at which an appended token is traced. Beyond
/// this, the result is reported as incomplete.
const PLACES_MAX: usize = 32;

/// One key's operations with an unknown outcome, indexed by the state that they produce.
#[derive(Debug, Default)]
pub(super) struct Helpers {
    sets: FixedMap<StateId, ClassId>,
    /// Compare-and-sets, indexed by the new state. Each entry holds the expected state and the
    /// class id that all such interchangeable operations share.
    tries: FixedMap<StateId, Vec<(StateId, ClassId)>>,
    appends: FixedMap<u64, ClassId>,
    /// For each token, the states that it extends in the prefix tree.
    before: FixedMap<u64, Vec<StateId>>,
    any: bool,
    targets: Targets,
}

/// The current state of the search, and the context needed to interpret it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place<'a> {
    pub(super) tree: &'a Tree,
    /// Whether the history has no failed compare-and-set.
    pub(super) blind: bool,
    pub(super) state: StateId,
}

/// A deduplicated work list of the states that pending operations require.
#[derive(Debug, Default)]
struct Targets {
    list: Vec<StateId>,
    /// For each state, the number of the last query that added it. This avoids clearing the set
    /// between queries.
    stamps: Vec<u32>,
    stamp: u32,
}

impl Targets {
    fn begin(&mut self, nodes: usize) {
        self.list.clear();
        self.stamps.resize(nodes, 0);
        self.stamp += 1;
    }

    fn want(&mut self, target: StateId, state: StateId) {
        if target != state && self.stamps[target as usize] != self.stamp {
            self.stamps[target as usize] = self.stamp;
            self.list.push(target);
        }
    }
}

impl Helpers {
    pub(super) fn add(&mut self, class: ClassId, step: Step) {
        self.any = true;
        match step {
            Step::Set(to) => drop(self.sets.insert(to, class)),
            Step::Try { old, new } => {
                let from = self.tries.entry(new).or_default();
                if !from.contains(&(old, class)) {
                    from.push((old, class));
                }
            }
            Step::Append(token) => drop(self.appends.insert(token, class)),
            _ => {}
        }
    }

    /// Builds the token index. Call this after all operations have been added.
    pub(super) fn seal(&mut self, tree: &Tree) {
        if self.any {
            for node in tree.named() {
                self.before.entry(tree.token(node)).or_default().push(tree.parent(node));
            }
        }
    }

    /// See [`Space::helpers`](crate::space::Space::helpers).
    pub(super) fn find(
        &mut self,
        Place { tree, blind, state }: Place<'_>,
        open: impl Iterator<Item = Step>,
        deep: bool,
        helpers: &mut Vec<ClassId>,
    ) -> bool {
        let Self { sets, tries, appends, before, targets, .. } = self;
        targets.begin(tree.nodes());
        let (mut all, mut buries) = (true, false);
        for step in open {
            match step {
                // A pending write that no reply observes can be hidden by an overwrite that
                // restores the current state.
                Step::Set(ELSEWHERE) if blind => buries = true,
                Step::Get(target) | Step::Swap { old: target, .. } => targets.want(target, state),
                // A failed compare-and-set that expects the current state becomes valid after any
                // change.
                Step::Refused { old } if old == state => all = false,
                // Any change before this append could lead to a list in which a failed
                // compare-and-set is valid.
                Step::Append(token) if !blind && tree.walk(state, token) != ELSEWHERE => {
                    all = false;
                }
                Step::Append(token) => {
                    let places = before.get(&token).map_or(&[][..], Vec::as_slice);
                    if places.len() > PLACES_MAX {
                        all = false;
                    } else {
                        places.iter().for_each(|&target| targets.want(target, state));
                    }
                }
                _ => {}
            }
        }
        if deep && !all {
            return false;
        }
        if buries {
            helpers.extend(sets.get(&state));
        }
        let asked = targets.list.len();
        let mut at = 0;
        while let Some(&target) = targets.list.get(at) {
            at += 1;
            if at > asked && !deep {
                return false;
            }
            helpers.extend(sets.get(&target));
            for &(old, class) in tries.get(&target).into_iter().flatten() {
                if old == state { helpers.push(class) } else { targets.want(old, state) }
            }
            if let Some(parent) = tree.parent_of(target)
                && let Some(&class) = appends.get(&tree.token(target))
            {
                if parent == state { helpers.push(class) } else { targets.want(parent, state) }
            }
        }
        all
    }
}
