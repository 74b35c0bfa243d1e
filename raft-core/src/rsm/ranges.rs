//! An interval tree that finds the watched key ranges that contain a given key.
//!
//! It is an AA tree ordered by the start of each range. Every node also stores the greatest range
//! end in its subtree, so a search skips all subtrees that end before the key.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;

use super::watch::WatchId;

/// The exclusive upper bound of a range, which may be unbounded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Below(Bytes),
    Never,
}

impl End {
    fn of(to: Option<Bytes>) -> Self {
        to.map_or(Self::Never, Self::Below)
    }

    fn is_beyond(&self, key: &Bytes) -> bool {
        match self {
            Self::Below(to) => key < to,
            Self::Never => true,
        }
    }
}

/// A set of key ranges, each belonging to a watch.
#[derive(Clone, Debug, Default)]
pub(super) struct Ranges(Branch);

type Branch = Option<Box<Fork>>;

#[derive(Clone, Debug)]
struct Fork {
    from: Bytes,
    watch: WatchId,
    to: End,
    /// The greatest range end in this subtree.
    reach: End,
    level: u8,
    lower: Branch,
    upper: Branch,
}

impl Ranges {
    pub(super) fn insert(&mut self, watch: WatchId, from: Bytes, to: Option<Bytes>) {
        let to = End::of(to);
        let reach = to.clone();
        let new = Fork { from, watch, to, reach, level: 1, lower: None, upper: None };
        self.0 = Some(insert(self.0.take(), Box::new(new)));
    }

    pub(super) fn remove(&mut self, watch: WatchId, from: &Bytes) {
        self.0 = remove(self.0.take(), (from, watch));
    }

    /// Returns the watches whose range contains `key`.
    pub(super) fn covering(&self, key: &Bytes) -> Vec<WatchId> {
        let mut found = Vec::new();
        search(&self.0, key, &mut found);
        found
    }
}

fn search(branch: &Branch, key: &Bytes, found: &mut Vec<WatchId>) {
    let Some(node) = branch.as_ref().filter(|node| node.reach.is_beyond(key)) else { return };
    search(&node.lower, key, found);
    if node.from <= *key {
        if node.to.is_beyond(key) {
            found.push(node.watch);
        }
        search(&node.upper, key, found);
    }
}

fn level(branch: &Branch) -> u8 {
    branch.as_ref().map_or(0, |node| node.level)
}

impl Fork {
    const fn name(&self) -> (&Bytes, WatchId) {
        (&self.from, self.watch)
    }

    /// Recomputes the greatest range end after the children have changed.
    fn measure(&mut self) {
        let below = [&self.lower, &self.upper].into_iter().flatten().map(|node| &node.reach);
        self.reach = below.fold(&self.to, Ord::max).clone();
    }
}

/// Performs the AA tree's skew: rotates right if the left child has the same level.
fn skew(mut node: Box<Fork>) -> Box<Fork> {
    if level(&node.lower) != node.level {
        return node;
    }
    let Some(mut top) = node.lower.take() else { return node };
    node.lower = top.upper.take();
    node.measure();
    top.upper = Some(node);
    top.measure();
    top
}

/// Performs the AA tree's split: rotates left if two consecutive right children have the same
/// level.
fn split(mut node: Box<Fork>) -> Box<Fork> {
    if node.upper.as_ref().map_or(0, |upper| level(&upper.upper)) != node.level {
        return node;
    }
    let Some(mut top) = node.upper.take() else { return node };
    node.upper = top.lower.take();
    node.measure();
    top.lower = Some(node);
    top.level = top.level.saturating_add(1);
    top.measure();
    top
}

fn insert(branch: Branch, new: Box<Fork>) -> Box<Fork> {
    let Some(mut node) = branch else { return new };
    let side = if new.name() < node.name() { &mut node.lower } else { &mut node.upper };
    *side = Some(insert(side.take(), new));
    node.measure();
    split(skew(node))
}

fn remove(branch: Branch, name: (&Bytes, WatchId)) -> Branch {
    let mut node = branch?;
    if name < node.name() {
        node.lower = remove(node.lower.take(), name);
    } else if name > node.name() {
        node.upper = remove(node.upper.take(), name);
    } else {
        // Replace the node with its in-order successor.
        let (lower, upper) = (node.lower.take(), node.upper.take());
        let Some(upper) = upper else { return lower };
        let (rest, mut next) = take_first(upper);
        (next.level, next.lower, next.upper) = (node.level, lower, rest);
        node = next;
    }
    Some(sink(node))
}

fn take_first(mut node: Box<Fork>) -> (Branch, Box<Fork>) {
    match node.lower.take() {
        None => (node.upper.take(), node),
        Some(lower) => {
            let (rest, first) = take_first(lower);
            node.lower = rest;
            (Some(sink(node)), first)
        }
    }
}

/// Rebalances a node after a deletion in its subtree.
fn sink(mut node: Box<Fork>) -> Box<Fork> {
    let most = level(&node.lower).min(level(&node.upper)).saturating_add(1);
    node.level = node.level.min(most);
    if let Some(upper) = &mut node.upper {
        upper.level = upper.level.min(most);
    }
    node.measure();
    node = skew(node);
    node.upper = node.upper.take().map(|upper| {
        let mut upper = skew(upper);
        upper.upper = upper.upper.take().map(skew);
        upper
    });
    node = split(node);
    node.upper = node.upper.take().map(split);
    node
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;
    use crate::{base::rng::mix, rsm::SessionId};

    fn depth(branch: &Branch) -> u32 {
        branch.as_ref().map_or(0, |node| 1 + depth(&node.lower).max(depth(&node.upper)))
    }

    #[test]
    fn it_finds_what_covers_a_key_and_stays_flat() {
        let (mut ranges, mut model) = (Ranges::default(), BTreeMap::new());
        let key = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes()[6..]);
        for step in 0..20_000_u64 {
            // Insert in ascending order at first, which would degenerate an unbalanced tree.
            let from = if step < 4_000 { step } else { mix(1, step) % 4_000 };
            let watch = WatchId { session: SessionId(1), number: step };
            let to = (!mix(2, step).is_multiple_of(50)).then(|| key(from + mix(3, step) % 40));
            ranges.insert(watch, key(from), to.clone());
            model.insert(watch, (key(from), to));
            if step % 3 > 0 && step > 4_000 {
                let (gone, (from, _)) = model.pop_first().unwrap();
                ranges.remove(gone, &from);
            }
            if step % 97 == 0 {
                let key = key(mix(4, step) % 4_000);
                let covers = |(from, to): &(Bytes, Option<Bytes>)| {
                    *from <= key && to.as_ref().is_none_or(|to| key < *to)
                };
                let expected = model.iter().filter(|(_, range)| covers(range));
                let mut found = ranges.covering(&key);
                found.sort_unstable();
                assert!(found.iter().eq(expected.map(|(watch, _)| watch)), "step {step}");
                let most = 2 * (model.len() + 1).ilog2() + 2;
                assert!(depth(&ranges.0) <= most, "{} at {}", depth(&ranges.0), model.len());
            }
        }
        for (watch, (from, _)) in model {
            ranges.remove(watch, &from);
        }
        assert!(ranges.0.is_none());
    }
}
