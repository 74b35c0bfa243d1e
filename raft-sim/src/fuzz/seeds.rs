//! Sets of seeds, stored as intervals.
//!
//! A report lists the ranges of seeds that were requested and completed. This lets shards be
//! merged, and lets nightly runs avoid repeating seeds.

use core::{fmt, ops::Range};

use serde::{Deserialize, Serialize};

/// A set of seeds, stored as sorted half-open intervals that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<[u64; 2]>", try_from = "Vec<[u64; 2]>")]
pub struct SeedSet {
    intervals: Vec<Range<u64>>,
}

impl SeedSet {
    /// Adds one seed, unless it is `u64::MAX`. Adding seeds in ascending order is fastest.
    pub fn add(&mut self, seed: u64) {
        // A half-open interval cannot contain `u64::MAX`.
        let Some(after) = seed.checked_add(1) else { return };
        let at = self.intervals.partition_point(|interval| interval.end < seed);
        match self.intervals.get_mut(at) {
            Some(interval) if interval.contains(&seed) => {}
            Some(interval) if interval.end == seed => interval.end = after,
            Some(interval) if interval.start == after => interval.start = seed,
            _ => self.intervals.insert(at, seed..after),
        }

        let end = (at + 2).min(self.intervals.len());
        if let [.., left, right] = &mut self.intervals[..end]
            && left.end == right.start
        {
            left.end = right.end;
            self.intervals.remove(at + 1);
        }
    }

    /// Adds all seeds in `range`.
    pub fn add_range(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }

        // Merge all intervals that overlap or touch the range.
        let from = self.intervals.partition_point(|interval| interval.end < range.start);
        let to = self.intervals.partition_point(|interval| interval.start <= range.end);
        let touched = self.intervals.get(from..to).unwrap_or_default();
        let start = touched.first().map_or(range.start, |first| first.start.min(range.start));
        let end = touched.last().map_or(range.end, |last| last.end.max(range.end));
        self.intervals.splice(from..to, core::iter::once(start..end));
    }

    /// Adds all seeds in `other`.
    pub fn join(&mut self, other: &Self) {
        for interval in &other.intervals {
            self.add_range(interval.clone());
        }
    }

    /// Returns the number of seeds in the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.intervals.iter().map(|interval| interval.end - interval.start).sum()
    }

    /// Returns the lowest seed that is in both sets, if any.
    #[must_use]
    pub fn first_common(&self, other: &Self) -> Option<u64> {
        self.intervals.iter().find_map(|own| {
            let at = other.intervals.partition_point(|theirs| theirs.end <= own.start);
            let theirs = other.intervals.get(at).filter(|theirs| theirs.start < own.end)?;
            Some(own.start.max(theirs.start))
        })
    }

    /// Returns whether this set contains every seed in `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.intervals.iter().all(|theirs| {
            let at = self.intervals.partition_point(|own| own.end < theirs.end);
            self.intervals.get(at).is_some_and(|own| own.start <= theirs.start)
        })
    }

    /// Returns the intervals in ascending order.
    #[must_use]
    pub fn intervals(&self) -> &[Range<u64>] {
        &self.intervals
    }
}

impl From<SeedSet> for Vec<[u64; 2]> {
    fn from(seeds: SeedSet) -> Self {
        seeds.intervals.iter().map(|interval| [interval.start, interval.end]).collect()
    }
}

impl TryFrom<Vec<[u64; 2]>> for SeedSet {
    type Error = String;

    fn try_from(intervals: Vec<[u64; 2]>) -> Result<Self, String> {
        let mut seeds = Self::default();
        for [start, end] in intervals {
            if start >= end {
                return Err(format!(
                    "the range of seeds [{start}, {end}] does not end after its start"
                ));
            }
            seeds.add_range(start..end);
        }
        Ok(seeds)
    }
}

impl fmt::Display for SeedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: Vec<String> =
            self.intervals.iter().map(|i| format!("{}..{}", i.start, i.end)).collect();
        f.write_str(&text.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::SeedSet;

    #[test]
    fn any_order_of_adding_gives_the_same_intervals() {
        let seeds = [5_u64, 3, 4, 9, 0, 1, 10, 5, 7, 8, 2, 20];
        let mut set = SeedSet::default();
        let mut reference = BTreeSet::new();
        for seed in seeds {
            set.add(seed);
            reference.insert(seed);
            let listed: Vec<u64> = set.intervals().iter().cloned().flatten().collect();
            assert_eq!(listed, reference.iter().copied().collect::<Vec<_>>());
            assert!(set.intervals().windows(2).all(|w| w[0].end < w[1].start), "{set}");
        }
        assert_eq!(set.to_string(), "0..6, 7..11, 20..21");
    }

    /// Compares every pair of subsets of eight seeds with the equivalent bit operations.
    #[test]
    fn sets_are_joined_and_compared_like_lists() {
        let set = |bits: u16| {
            let mut set = SeedSet::default();
            (0..8).filter(|seed| (bits >> seed) & 1 == 1).for_each(|seed| set.add(seed));
            set
        };

        for left in 0..256 {
            for right in 0..256 {
                let a = set(left);
                let b = set(right);
                let mut both = a.clone();
                both.join(&b);
                assert_eq!(both, set(left | right), "{a} and {b}");
                assert_eq!(both.count(), u64::from((left | right).count_ones()));
                assert_eq!(a.covers(&b), (left & right) == right, "{a} and {b}");
                let common =
                    ((left & right) > 0).then(|| u64::from((left & right).trailing_zeros()));
                assert_eq!(a.first_common(&b), common, "{a} and {b}");
            }
        }
    }

    #[test]
    fn the_largest_seed_leaves_no_empty_interval() {
        let mut set = SeedSet::default();
        set.add(u64::MAX);
        assert_eq!(set, SeedSet::default());
    }
}
