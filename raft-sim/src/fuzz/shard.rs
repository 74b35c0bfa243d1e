//! Splits a fuzz campaign into shards that can run on separate hosts.
//!
//! Each shard takes a contiguous range of seeds rather than every n-th seed. Its report then lists
//! a single interval, and an interrupted shard's seeds are a prefix of its rerun's.

use core::fmt;

/// The number of seeds reserved for each shard of a fuzz campaign that is limited only by time.
const STRIDE: u64 = 1 << 32;

/// One shard of a fuzz campaign, numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    number: u32,
    of: u32,
}

impl Shard {
    /// The maximum number of shards.
    pub const MAX: u32 = 100_000;

    /// Creates shard `number` out of `of`. Returns `None` unless 1 ≤ `number` ≤ `of` ≤
    /// [`Shard::MAX`].
    #[must_use]
    pub const fn new(number: u32, of: u32) -> Option<Self> {
        if number >= 1 && number <= of && of <= Self::MAX {
            Some(Self { number, of })
        } else {
            None
        }
    }

    /// Returns the number of this shard, counting from 1.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.number
    }

    /// Returns the total number of shards.
    #[must_use]
    pub const fn of(self) -> u32 {
        self.of
    }

    /// Returns this shard's first seed and number of seeds, given those of the whole fuzz campaign.
    /// Returns `None` if the exclusive end of the shard's range would not fit in 64 bits.
    #[must_use]
    pub fn seeds(self, first: u64, count: Option<u64>) -> Option<(u64, Option<u64>)> {
        let before = u64::from(self.number - 1);
        let Some(count) = count else {
            let last = before.checked_add(1)?.checked_mul(STRIDE)?.checked_add(first);
            return last.map(|last| (last - STRIDE, None));
        };

        let end = |parts: u64| {
            let seeds = u128::from(count) * u128::from(parts) / u128::from(self.of);
            u64::try_from(seeds).unwrap_or(count)
        };
        let start = end(before);
        let after = end(before + 1);
        first.checked_add(after)?;
        Some((first + start, Some(after - start)))
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

#[cfg(test)]
mod tests {
    use super::Shard;

    #[test]
    fn shards_cover_all_seeds_without_overlap() {
        for (count, of) in [(1_000, 16), (16, 16), (5, 16), (0, 3), (7, 1), (u64::MAX, 7)] {
            let mut next = 0;
            for number in 1..=of {
                let (first, part) = Shard::new(number, of).unwrap().seeds(0, Some(count)).unwrap();
                assert_eq!(first, next, "{number}/{of} of {count}");
                next += part.unwrap();
                assert!(part.unwrap() <= count.div_ceil(u64::from(of)));
            }
            assert_eq!(next, count);
        }
    }

    #[test]
    fn shards_without_a_run_count_do_not_overlap() {
        let shard = |number| Shard::new(number, 4).unwrap();
        assert_eq!(shard(1).seeds(5, None), Some((5, None)));
        assert_eq!(shard(3).seeds(5, None), Some((5 + (2 << 32), None)));
        assert_eq!(shard(4).seeds(u64::MAX - 9, None), None);
    }

    #[test]
    fn numbers_count_from_one() {
        assert_eq!(Shard::new(0, 4), None);
        assert_eq!(Shard::new(5, 4), None);
        assert_eq!(Shard::new(1, 0), None);
        assert_eq!(Shard::new(4, 4).unwrap().to_string(), "4/4");
    }

    #[test]
    fn the_end_of_a_shard_must_fit_in_64_bits() {
        let shard = Shard::new(1, 1).unwrap();
        assert_eq!(shard.seeds(u64::MAX - 2, Some(2)), Some((u64::MAX - 2, Some(2))));
        assert_eq!(shard.seeds(u64::MAX - 2, Some(3)), None);
    }
}
