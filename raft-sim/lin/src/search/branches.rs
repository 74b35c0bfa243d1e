//! Bookkeeping for pruning rule 7 of the search: which branches of the state space are still
//! needed, and when they can be re-entered.
//!
//! A read needs the branch that contains the value that it returned. If it must be placed before
//! any operation that leads back into that branch is invoked, leaving the branch is a dead end.

use core::ops::Range;

use super::{Layout, NONE};

/// For each branch, the reads that need it in order of return, and the operations that lead into it
/// in order of invocation.
///
/// Both kinds of time are expressed as ranks of returns: the return at which a read ends, and the
/// first return before which the other operation is available.
#[derive(Debug)]
pub(super) struct Branches {
    needs: RankedOperations,
    supplies: RankedOperations,
}

impl Branches {
    pub(super) fn new(layout: &Layout, branches: usize) -> Self {
        let mut needs = Vec::new();
        let mut supplies = Vec::new();

        if branches > 0 {
            let mut record = |position: u32, from: u32, rank: Option<u32>| {
                let class = layout.class_of[position as usize] as usize;
                if let (Some(branch), Some(rank)) = (layout.needs[class], rank) {
                    needs.push(Entry { branch, rank, position });
                }
                if let Some(branch) = layout.supplies[class] {
                    supplies.push(Entry { branch, rank: from, position });
                }
            };

            // Completed operations are sorted by invocation, so one pass finds the first return
            // before which each is available.
            let mut from = 0;
            for (number, known) in layout.known.iter().enumerate() {
                while layout.entered[from as usize] as usize <= number {
                    from += 1;
                }
                record(known.position, from, Some(known.rank));
            }
            for member in layout.groups.iter().flat_map(|group| &group.members) {
                record(member.position, member.available_from, None);
            }
        }

        let positions = layout.class_of.len();
        Self {
            needs: RankedOperations::new(needs, branches, positions),
            supplies: RankedOperations::new(supplies, branches, positions),
        }
    }

    pub(super) fn place(&mut self, position: u32) {
        self.needs.place(position);
        self.supplies.place(position);
    }

    pub(super) fn undo(&mut self, position: u32) {
        self.needs.undo(position);
        self.supplies.undo(position);
    }

    /// Returns whether the search must stay in `branch`, because a read needs it before any
    /// operation could re-enter it.
    pub(super) fn must_stay_in(&mut self, branch: u32) -> bool {
        let Some(needed) = self.needs.first(branch) else { return false };
        self.supplies.first(branch).is_none_or(|from| from > needed)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.needs.bytes() + self.supplies.bytes()
    }
}

/// An operation to be indexed. The order of the fields is the order of the index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    branch: u32,
    rank: u32,
    position: u32,
}

#[derive(Debug)]
struct Item {
    rank: u32,
    is_placed: bool,
}

/// The place of an operation in [`RankedOperations`].
#[derive(Clone, Copy, Debug)]
struct Location {
    /// The index in `items`, or `NONE` if the operation is not indexed.
    item: u32,
    branch: u32,
}

/// An index of operations by branch and rank, for finding the first unplaced one in a branch.
#[derive(Debug)]
struct RankedOperations {
    /// The operations, sorted by branch and then by rank.
    items: Vec<Item>,
    /// For each branch, its range in `items` without the leading ones that are known to be placed.
    branches: Vec<Range<u32>>,
    /// The location of the operation at each position in the history. Empty if `items` is empty.
    item_of: Vec<Location>,
}

impl RankedOperations {
    fn new(mut entries: Vec<Entry>, branches: usize, positions: usize) -> Self {
        entries.sort_unstable();

        let unindexed = Location { item: NONE, branch: 0 };
        let mut item_of = vec![unindexed; if entries.is_empty() { 0 } else { positions }];
        let mut ranges = vec![0..0; branches];
        for (item, entry) in (0..).zip(&entries) {
            item_of[entry.position as usize] = Location { item, branch: entry.branch };
            let range = &mut ranges[entry.branch as usize];
            if range.end == 0 {
                range.start = item;
            }
            range.end = item + 1;
        }

        let items = entries.into_iter().map(|entry| Item { rank: entry.rank, is_placed: false });
        Self { items: items.collect(), branches: ranges, item_of }
    }

    fn place(&mut self, position: u32) {
        if let Some(&Location { item, .. }) = self.item_of.get(position as usize)
            && item != NONE
        {
            self.items[item as usize].is_placed = true;
        }
    }

    fn undo(&mut self, position: u32) {
        if let Some(&Location { item, branch }) = self.item_of.get(position as usize)
            && item != NONE
        {
            self.items[item as usize].is_placed = false;
            let range = &mut self.branches[branch as usize];
            range.start = range.start.min(item);
        }
    }

    /// Returns the lowest rank among the unplaced operations of `branch`.
    fn first(&mut self, branch: u32) -> Option<u32> {
        let range = self.branches.get_mut(branch as usize)?;
        while range.start < range.end {
            let item = &self.items[range.start as usize];
            if !item.is_placed {
                return Some(item.rank);
            }
            range.start += 1;
        }
        None
    }

    fn bytes(&self) -> u64 {
        ((self.items.len() + self.branches.len() + self.item_of.len()) * 8) as u64
    }
}
