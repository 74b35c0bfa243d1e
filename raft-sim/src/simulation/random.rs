//! The random generator that closures receive.

use rand_chacha::rand_core::TryRng;

use crate::random::stream::Stream;

/// A deterministic source of random numbers for the generators of a [`Simulation`](crate::Simulation).
///
/// It is also an `Rng` of the `rand` crate, version 0.10.
#[derive(Debug)]
pub struct Random(pub(super) Stream);

impl Random {
    /// Returns a uniform sample in `0..n`, or 0 if `n` is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        self.0.below(n)
    }

    /// Returns `true` with probability `1 / n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.0.one_in(1, n)
    }
}

impl TryRng for Random {
    type Error = !;

    fn try_next_u32(&mut self) -> Result<u32, !> {
        Ok(self.0.word() as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, !> {
        Ok(self.0.word())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), !> {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.0.word().to_le_bytes()[..chunk.len()]);
        }
        Ok(())
    }
}
