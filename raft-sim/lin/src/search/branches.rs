//! Bookkeeping for pruning rule 7 of the search: which branches of the state space are still
//! needed, and when they can be re-entered.
//!
//! A read needs the branch that contains the value that it returned. If it must be placed before
//! any operation that leads back into that branch is invoked, leaving the branch is a dead end.

use super::{Layout, NONE};

/// For each branch, the reads that need it in order of return, and the operations that lead into it
/// in order of invocation.
///
/// Both kinds of time are expressed as ranks of returns: the return at which a read ends, and the
/// first return before which the other operation is available.
#[derive(Debug)]
pub(super) struct Branches {
    pub(super) needs: RankedOperations,
    pub(super) supplies: RankedOperations,
}

impl Branches {
    pub(super) fn new(layout: &Layout, branches: usize) -> Self {
        let (mut needs, mut supplies) = (Vec::new(), Vec::new());
        if branches > 0 {
            let mut note = |position: u32, from: u32, rank: Option<u32>| {
                let class = layout.class_of[position as usize] as usize;
                if let (Some(branch), Some(rank)) = (layout.needs[class], rank) {
                    needs.push((branch, rank, position));
                }
                if let Some(branch) = layout.supplies[class] {
                    supplies.push((branch, from, position));
                }
            };
            // Completed operations are sorted by invocation, so one pass finds the first return
            // before which each is available.
            let mut from = 0;
            for (number, known) in layout.known.iter().enumerate() {
                while layout.entered[from as usize] as usize <= number {
                    from += 1;
                }
                note(known.position, from, Some(known.rank));
            }
            for &(position, from) in layout.groups.iter().flat_map(|group| &group.members) {
                note(position, from, None);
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
    pub(super) fn holds(&mut self, branch: u32) -> bool {
        let Some(needed) = self.needs.first(branch) else { return false };
        self.supplies.first(branch).is_none_or(|from| from > needed)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.needs.bytes() + self.supplies.bytes()
    }
}

/// An index of operations by branch and rank, for finding the first unplaced one in a branch.
#[derive(Debug)]
pub(super) struct RankedOperations {
    /// Each operation's rank and whether it is placed, sorted by branch and then by rank.
    pub(super) items: Vec<(u32, bool)>,
    /// For each branch, the end of its range in `items`, and the index before which all of its
    /// items are known to be placed.
    pub(super) branches: Vec<(u32, u32)>,
    /// For each position in the history, the operation's index in `items` and its branch.
    pub(super) item_of: Vec<(u32, u32)>,
}

impl RankedOperations {
    pub(super) fn new(mut sorted: Vec<(u32, u32, u32)>, branches: usize, positions: usize) -> Self {
        sorted.sort_unstable();
        let mut item_of = vec![(NONE, 0); if sorted.is_empty() { 0 } else { positions }];
        let mut ranges = vec![(0, 0); branches];
        for (item, &(branch, _, position)) in sorted.iter().enumerate() {
            let item = item as u32;
            item_of[position as usize] = (item, branch);
            let (end, placed) = &mut ranges[branch as usize];
            if *end == 0 {
                *placed = item;
            }
            *end = item + 1;
        }
        let items = sorted.into_iter().map(|(_, rank, _)| (rank, false)).collect();
        Self { items, branches: ranges, item_of }
    }

    pub(super) fn place(&mut self, position: u32) {
        if let Some(&(item, _)) = self.item_of.get(position as usize)
            && item != NONE
        {
            self.items[item as usize].1 = true;
        }
    }

    pub(super) fn undo(&mut self, position: u32) {
        if let Some(&(item, branch)) = self.item_of.get(position as usize)
            && item != NONE
        {
            self.items[item as usize].1 = false;
            let (_, placed) = &mut self.branches[branch as usize];
            *placed = (*placed).min(item);
        }
    }

    /// Returns the lowest rank among the unplaced operations of `branch`.
    pub(super) fn first(&mut self, branch: u32) -> Option<u32> {
        let (end, placed) = self.branches.get_mut(branch as usize)?;
        while *placed < *end && self.items[*placed as usize].1 {
            *placed += 1;
        }
        (*placed < *end).then(|| self.items[*placed as usize].0)
    }

    pub(super) fn bytes(&self) -> u64 {
        ((self.items.len() + self.branches.len() + self.item_of.len()) * 8) as u64
    }
}
