//! The order of a map's entries, without knowing what they are.

use core::cmp::Ordering;

/// A page that grows to this many places is split. An insertion moves at most so many.
const PAGE_MAX: usize = 512;

/// Tells how the key at a place compares to the one that is looked for.
pub(super) type Probe<'a> = &'a dyn Fn(usize) -> Ordering;

/// Where a key stands, or would: the page, and how far into it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rank(usize, usize);

/// Places in a list of entries, ascending by their keys, in pages of which none is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Places(Vec<Vec<usize>>);

impl Places {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// The rank of the key, and its place if it is there.
    #[inline(never)]
    pub(super) fn find(&self, probe: Probe<'_>) -> (Rank, Option<usize>) {
        let Some((_, earlier)) = self.0.split_last() else { return (Rank(0, 0), None) };
        let page = earlier.partition_point(|page| probe(page[page.len() - 1]).is_lt());
        match self.0[page].binary_search_by(|&place| probe(place)) {
            Ok(at) => (Rank(page, at), Some(self.0[page][at])),
            Err(at) => (Rank(page, at), None),
        }
    }

    #[inline(never)]
    pub(super) fn insert(&mut self, Rank(page, at): Rank, place: usize) {
        if self.0.is_empty() {
            self.0.push(Vec::new());
        }
        self.0[page].insert(at, place);
        if self.0[page].len() == PAGE_MAX {
            let upper = self.0[page].split_off(PAGE_MAX / 2);
            self.0.insert(page + 1, upper);
        }
    }

    #[inline(never)]
    pub(super) fn remove(&mut self, Rank(page, at): Rank) {
        self.0[page].remove(at);
        if self.0[page].is_empty() {
            self.0.remove(page);
        }
    }

    /// The entry that `probe` looks for moves to `place`.
    #[inline(never)]
    pub(super) fn moved(&mut self, probe: Probe<'_>, place: usize) {
        if let (Rank(page, at), Some(_)) = self.find(probe) {
            self.0[page][at] = place;
        }
    }

    pub(super) fn ascending(&self) -> Ascending<'_> {
        Ascending { page: &[], later: &self.0 }
    }

    #[inline(never)]
    pub(super) fn to_vec(&self) -> Vec<usize> {
        self.0.concat()
    }
}

/// All places, in order.
#[derive(Clone, Debug)]
pub(super) struct Ascending<'a> {
    page: &'a [usize],
    later: &'a [Vec<usize>],
}

impl Iterator for Ascending<'_> {
    type Item = usize;

    #[inline(never)]
    fn next(&mut self) -> Option<usize> {
        if self.page.is_empty() {
            self.page = self.later.split_off_first()?;
        }
        self.page.split_off_first().copied()
    }
}
