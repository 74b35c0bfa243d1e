//! The seeded random generator that all tests share.

use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;

/// A random generator whose output depends only on its seed, on every platform.
#[derive(Clone, Debug)]
pub struct Random(ChaCha8Rng);

impl Random {
    /// Creates the generator for `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Returns a number in `0..bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.random_range(0..bound.max(1))
    }

    /// Returns an index into a list of `len` elements, or 0 if `len` is 0.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns `true` with probability `1 / count`.
    pub fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// Returns `true` with probability 1/2.
    pub fn flip(&mut self) -> bool {
        self.0.random()
    }

    /// Picks one of `choices` with a probability proportional to its weight. Returns `None` if all
    /// weights are 0.
    pub fn weighted<'a, T>(&mut self, choices: &'a [(u64, T)]) -> Option<&'a T> {
        choices.choose_weighted(&mut self.0, |(weight, _)| *weight).ok().map(|(_, choice)| choice)
    }
}
