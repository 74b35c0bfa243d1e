//! Bit sets that record which pending operations the search has placed.
//!
//! Search states are memoized by value, so these sets must be small and fast to compare. Up to 64
//! slots fit in one word. Memoizing with bit sets follows Lowe 2017.

use core::hash::Hash;

/// A set of pending operations, each identified by the slot number that it occupies while it is
/// pending.
pub(crate) trait Mask: Clone + Eq + Hash {
    fn empty(slots: usize) -> Self;
    fn has(&self, slot: u32) -> bool;
    fn set(&mut self, slot: u32);
    fn clear(&mut self, slot: u32);
    /// Returns the number of pending operations in the set.
    fn count(&self) -> u32;
    fn heap_bytes(&self) -> usize;
}

impl Mask for u64 {
    fn empty(_slots: usize) -> Self {
        0
    }

    fn has(&self, slot: u32) -> bool {
        (self >> slot) & 1 == 1
    }

    fn set(&mut self, slot: u32) {
        *self |= 1 << slot;
    }

    fn clear(&mut self, slot: u32) {
        *self &= !(1 << slot);
    }

    fn count(&self) -> u32 {
        self.count_ones()
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

/// A set of pending operations, for histories in which more than 64 are pending at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Wide(Box<[u64]>);

impl Mask for Wide {
    fn empty(slots: usize) -> Self {
        Self(vec![0; slots.div_ceil(64)].into_boxed_slice())
    }

    fn has(&self, slot: u32) -> bool {
        (self.0[slot as usize / 64] >> (slot % 64)) & 1 == 1
    }

    fn set(&mut self, slot: u32) {
        self.0[slot as usize / 64] |= 1 << (slot % 64);
    }

    fn clear(&mut self, slot: u32) {
        self.0[slot as usize / 64] &= !(1 << (slot % 64));
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    fn heap_bytes(&self) -> usize {
        self.0.len() * 8 + 16
    }
}
