//! Deterministic randomness for timeouts: the `n`th sample depends only on the boot seed and `n`.
//!
//! Randomized timeouts must differ between nodes but repeat in a replay. Hashing a counter with the
//! seed gives both, independently of any other user of randomness. The hash is the finalizer of
//! SplitMix64 (Steele, Lea, Flood 2014).

/// A counter-based random number generator, seeded once per boot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Jitter {
    seed: u64,
    drawn: u64,
}

/// Hashes a seed and a counter into 64 well-distributed bits.
pub(crate) const fn mix(seed: u64, n: u64) -> u64 {
    let mut z = seed.wrapping_add(n.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Jitter {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed, drawn: 0 }
    }

    /// Returns a random number in `low..=high`, or `low` if the range is empty.
    #[inline(always)]
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        let sample = mix(self.seed, self.drawn);
        self.drawn = self.drawn.wrapping_add(1);

        let width = u128::from(high.saturating_sub(low)).saturating_add(1);
        // The high half of a 64 x 64-bit product is uniform enough for widths below 2^62 and needs
        // no rejection loop. The product cannot overflow, because the sample is below 2^64 and the
        // width is at most 2^64.
        let offset = u128::from(sample).wrapping_mul(width) >> 64;
        low.saturating_add(u64::try_from(offset).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_vectors() {
        assert_eq!(mix(0, 0), 0xe220_a839_7b1d_cdaf);
        assert_eq!(mix(0, 1), 0x6e78_9e6a_a1b9_65f4);
        assert_eq!(mix(1_234_567, 0), 0x599e_d017_fb08_fc85);
    }

    #[test]
    fn draws_cover_the_range_and_differ_between_seeds() {
        let mut a = Jitter::new(1);
        let mut b = Jitter::new(2);
        let mut tenths = [0_u32; 10];
        let mut equal = 0;
        for _ in 0..1_000 {
            let x = a.between(150, 299);
            let y = b.between(150, 299);
            assert!((150..=299).contains(&x));
            tenths[(x as usize - 150) / 15] += 1;
            equal += u32::from(x == y);
        }

        assert!(tenths.iter().all(|n| (60..140).contains(n)), "{tenths:?}");
        assert!(equal < 30, "two seeds gave equal samples {equal} times in 1000");
        assert_eq!(Jitter::new(9).between(7, 7), 7);
    }
}
