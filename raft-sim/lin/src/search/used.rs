//! Compact sets of the unknown-outcome operations that were used to reach a search state.
//!
//! A history can have thousands of groups of such operations, while two search states usually
//! differ in only one or two. Each set is therefore a hash-consed radix tree (Ershov 1958). Adding
//! an operation creates only a few nodes, equal sets have equal ids, and a comparison skips shared
//! subtrees.

use crate::{
    hash::FixedMap,
    planted::{Mistake, planted},
};

const FANOUT: usize = 8;

/// A tree node, which holds counts at the lowest level and child ids above it. On every level, the
/// all-zero node has id 0.
type Node = [u32; FANOUT];

/// An interner for sets of used operations, each stored as a count per group. Id 0 is the empty
/// set.
#[derive(Debug)]
pub(super) struct UsageCounts {
    nodes: Vec<Node>,
    ids: FixedMap<Node, u32>,
    levels: u32,
}

impl UsageCounts {
    pub(super) fn new(groups: usize) -> Self {
        let mut levels = 1;
        while FANOUT.pow(levels) < groups {
            levels += 1;
        }

        let mut ids = FixedMap::default();
        ids.insert([0; FANOUT], 0);
        Self { nodes: vec![[0; FANOUT]], ids, levels }
    }

    pub(super) fn count(&self, set: u32, group: usize) -> u32 {
        let mut at = set;
        for level in (0..self.levels).rev() {
            at = self.nodes[at as usize][digit(group, level)];
        }
        at
    }

    /// Returns the set that extends `set` by one more operation of `group`.
    pub(super) fn add(&mut self, set: u32, group: usize) -> u32 {
        self.add_below(set, group, self.levels - 1)
    }

    fn add_below(&mut self, at: u32, group: usize, level: u32) -> u32 {
        let mut node = self.nodes[at as usize];
        let child = digit(group, level);
        node[child] = match level {
            0 => node[child] + 1,
            _ => self.add_below(node[child], group, level - 1),
        };

        let fresh = self.nodes.len() as u32;
        let id = *self.ids.entry(node).or_insert(fresh);
        if id == fresh {
            self.nodes.push(node);
        }
        id
    }

    /// Returns whether `inner` is a subset of `outer`. Comparing counts is enough, because the
    /// members of a group are always used in order of invocation.
    pub(super) fn within(&self, inner: u32, outer: u32) -> bool {
        planted(Mistake::SearchCoversTooMuch) || self.within_below(inner, outer, self.levels - 1)
    }

    fn within_below(&self, inner: u32, outer: u32, level: u32) -> bool {
        if inner == outer || inner == 0 {
            return true;
        }

        let pairs = self.nodes[inner as usize].iter().zip(&self.nodes[outer as usize]);
        match level {
            0 => pairs.into_iter().all(|(inner, outer)| inner <= outer),
            _ => {
                pairs.into_iter().all(|(&inner, &outer)| self.within_below(inner, outer, level - 1))
            }
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.nodes.len() * size_of::<Node>() * 3) as u64
    }
}

const fn digit(group: usize, level: u32) -> usize {
    group / FANOUT.pow(level) % FANOUT
}

#[cfg(feature = "formats")]
#[test]
fn sets_count_and_compare_like_plain_ones() {
    for groups in [1, 8, 9, 70, 600] {
        let mut used = UsageCounts::new(groups);
        let mut dice = crate::generate::Dice::new(groups as u64);
        let mut sets = vec![(0, vec![0; groups])];

        for _ in 0..200 {
            let (id, mut counts) = sets[dice.below(sets.len() as u64) as usize].clone();
            let group = dice.below(groups as u64) as usize;
            counts[group] += 1;
            let id = used.add(id, group);

            for (group, count) in counts.iter().enumerate() {
                assert_eq!(used.count(id, group), *count);
            }
            for (other, plain) in &sets {
                let within = plain.iter().zip(&counts).all(|(inner, outer)| inner <= outer);
                assert_eq!(used.within(*other, id), within);
                assert_eq!(*other == id, *plain == counts);
            }
            sets.push((id, counts));
        }
    }
}
