//! An approximate mapping from log indexes to payload bytes, for size-based compaction.
//!
//! The log is compacted by index, but retention limits are in bytes. Instead of tracking every
//! entry, the node records a sample of the total bytes applied at each snapshot, and compacts at
//! one of those samples.

use alloc::collections::VecDeque;

use crate::{base::lazy::Lazy, types::LogIndex};

/// The maximum number of samples. When it is reached, every second sample is dropped.
const SAMPLES_MAX: usize = 32;

/// Samples of the cumulative payload bytes emitted for applying since the process started, by log
/// index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sizes(Lazy<VecDeque<(LogIndex, u64)>>);

impl Sizes {
    /// Records that a total of `bytes` had been emitted up to `index`.
    pub(crate) fn note(&mut self, index: LogIndex, bytes: u64) {
        if self.0.back().is_some_and(|(newest, _)| *newest >= index) {
            return;
        }

        if self.0.is_empty() && bytes > 0 {
            // Add an initial sample, because nothing was emitted before the start of the log.
            self.0.push_back((LogIndex::ZERO, 0));
        }
        if self.0.len() >= SAMPLES_MAX {
            let mut at = 0_usize;
            self.0.retain(|_| {
                at = at.saturating_add(1);
                at % 2 == 1
            });
        }

        self.0.push_back((index, bytes));
    }

    /// Returns the byte total of the newest sample.
    pub(crate) fn newest(&self) -> u64 {
        self.0.back().map_or(0, |(_, bytes)| *bytes)
    }

    /// Drops the samples made obsolete by compaction to `base`, keeping the newest one at or below
    /// it.
    pub(crate) fn cut(&mut self, base: LogIndex) {
        while self.0.get(1).is_some_and(|(next, _)| *next <= base) {
            self.0.pop_front();
        }
    }

    /// Returns the lowest sampled index after which at most `max` of the `total` bytes lie, or the
    /// newest sample's index if there is none. Returns 0 if the whole log is within `max`, as far
    /// as is known.
    pub(crate) fn above(&self, total: u64, max: u64) -> LogIndex {
        let fits = |(_, bytes): &(LogIndex, u64)| total.saturating_sub(*bytes) <= max;
        if self.0.front().is_none_or(fits) {
            return LogIndex::ZERO;
        }

        let sample = self.0.iter().find(|sample| fits(sample)).or_else(|| self.0.back());
        sample.map_or(LogIndex::ZERO, |(index, _)| *index)
    }

    /// Returns how many of the `total` bytes lie after `index`, measured from the nearest sample at
    /// or below it, or else from the oldest sample.
    pub(crate) fn since(&self, index: LogIndex, total: u64) -> u64 {
        let sample = self.0.iter().rev().find(|(at, _)| *at <= index).or_else(|| self.0.front());
        sample.map_or(0, |(_, bytes)| total.saturating_sub(*bytes))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn sampled(samples: &[(u64, u64)]) -> Sizes {
        let mut sizes = Sizes::default();
        samples.iter().for_each(|(index, bytes)| sizes.note(LogIndex(*index), *bytes));
        sizes
    }

    #[test]
    fn above_returns_the_lowest_sample_after_which_the_log_fits() {
        let sizes = sampled(&[(10, 0), (20, 100), (30, 150), (40, 400)]);
        for (total, max, want) in [
            (500, 500, 0),
            (500, 499, 20),
            (500, 400, 20),
            (500, 399, 30),
            (500, 349, 40),
            (500, 99, 40),
            (900, 100, 40),
            (900, u64::MAX, 0),
        ] {
            assert_eq!(sizes.above(total, max), LogIndex(want), "{max} of {total}");
        }

        assert_eq!(Sizes::default().above(900, 1), LogIndex::ZERO, "nothing is known");
    }

    #[test]
    fn bytes_after_an_index_are_measured_from_the_sample_below() {
        let sizes = sampled(&[(10, 0), (20, 100), (30, 150)]);
        let above = [5, 10, 19, 20, 35].map(|at| sizes.since(LogIndex(at), 200));
        assert_eq!(above, [200, 200, 200, 100, 50]);
    }

    #[test]
    fn compaction_keeps_the_newest_sample_at_or_below_the_base() {
        let mut sizes = sampled(&[(10, 0), (20, 100), (30, 150)]);
        let indexes = |sizes: &Sizes| sizes.0.iter().map(|(index, _)| index.0).collect::<Vec<_>>();

        sizes.cut(LogIndex(25));
        assert_eq!(indexes(&sizes), [20, 30]);

        sizes.cut(LogIndex(90));
        assert_eq!(indexes(&sizes), [30]);
    }

    #[test]
    fn samples_are_bounded_and_include_the_newest() {
        let all: Vec<(u64, u64)> = (1..=10_000).map(|at| (at, at * 10)).collect();
        let sizes = sampled(&all);
        assert!(sizes.0.len() <= SAMPLES_MAX);
        assert_eq!(sizes.0.front(), Some(&(LogIndex(0), 0)));
        assert_eq!(sizes.0.back(), Some(&(LogIndex(10_000), 100_000)));
    }
}
