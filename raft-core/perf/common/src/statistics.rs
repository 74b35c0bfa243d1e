//! Percentiles and medians.

use std::time::Duration;

/// The latencies of the requests of one measurement.
pub struct Latencies {
    sorted: Vec<Duration>,
}

impl Latencies {
    /// Takes latencies in any order.
    pub fn new(mut latencies: Vec<Duration>) -> Self {
        latencies.sort_unstable();
        Self { sorted: latencies }
    }

    /// Returns the number of latencies.
    pub fn count(&self) -> usize {
        self.sorted.len()
    }

    /// Returns a percentile from 0 to 100, which is zero if there are no latencies.
    pub fn percentile(&self, percent: usize) -> Duration {
        let latency = self.sorted.get(self.count() * percent / 100).or(self.sorted.last());
        latency.copied().unwrap_or_default()
    }
}

/// Returns the item that has the median `key`. Panics if there are no items.
pub fn median_by<T>(mut items: Vec<T>, key: impl Fn(&T) -> f64) -> T {
    items.sort_by(|a, b| key(a).total_cmp(&key(b)));
    items.swap_remove(items.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_range_from_the_shortest_to_the_longest_latency() {
        let latencies = Latencies::new((0..200).rev().map(Duration::from_millis).collect());
        let millis = [0, 50, 99, 100].map(|percent| latencies.percentile(percent).as_millis());
        assert_eq!(millis, [0, 100, 198, 199]);
        assert_eq!(Latencies::new(Vec::new()).percentile(50), Duration::ZERO);
    }
}
