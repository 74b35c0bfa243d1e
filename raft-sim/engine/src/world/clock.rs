//! The local clocks of nodes, each with its own origin and drift rate.
//!
//! A node's clock is a linear function of simulated time. Rates are in parts per billion and all
//! arithmetic uses integers, so results are identical on every computer.

use crate::units::Ns;

const BILLION: u64 = 1_000_000_000;

/// The local clock of one node.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Ns,
    /// The absolute drift rate, in parts per billion.
    ppb: u64,
    slow: bool,
}

/// Returns the time that the clock of node `n` shows at the start of a run. Each clock has its own
/// origin, so that code that compares the clocks of two nodes fails visibly.
pub(crate) const fn origin(n: usize) -> Ns {
    1_000_000_007 * (n as u64 + 1)
}

impl Clock {
    /// Creates a clock that reads `origin` at simulated time 0 and runs `ppb` parts per billion
    /// fast, or slow if `ppb` is negative. The drift is capped at 50 %.
    pub fn new(origin: Ns, ppb: i64) -> Self {
        Self { origin, ppb: ppb.unsigned_abs().min(BILLION / 2), slow: ppb < 0 }
    }

    /// Makes the clock jump forward by `time`.
    pub(crate) const fn advance(&mut self, time: Ns) {
        self.origin = self.origin.saturating_add(time);
    }

    /// Returns a clock with the same rate that reads `origin` at simulated time 0.
    pub(crate) const fn with_origin(self, origin: Ns) -> Self {
        Self { origin, ..self }
    }

    /// Returns how much the clock gains or loses during `time`.
    fn error(&self, time: Ns) -> u64 {
        let seconds = time / BILLION;
        let nanos = time % BILLION;
        seconds.saturating_mul(self.ppb).saturating_add(nanos * self.ppb / BILLION)
    }

    /// Returns the clock's reading at simulated time `time`.
    pub fn local(&self, time: Ns) -> Ns {
        let drifted = match (self.ppb, self.slow) {
            (0, _) => time,
            (_, false) => time.saturating_add(self.error(time)),
            (_, true) => time.saturating_sub(self.error(time)),
        };
        self.origin.saturating_add(drifted)
    }

    /// Returns the earliest simulated time at which the clock reads at least `local`.
    pub fn world(&self, local: Ns) -> Ns {
        let target = local.saturating_sub(self.origin);
        if self.ppb == 0 {
            return target;
        }

        let target = self.origin.saturating_add(target);
        let elapsed = target - self.origin;
        // Each step advances as far as is certain not to overshoot, and shrinks the gap by a factor
        // of the squared drift rate. Two or three steps usually suffice.
        let mut time = 0u64;
        let mut gap = elapsed;
        while gap > 0 {
            let error = self.error(gap);
            let stride = if self.slow { gap.saturating_add(error) } else { gap - error };
            time = time.saturating_add(stride.max(1));
            gap = target.saturating_sub(self.local(time));
        }

        while time > 0 && self.local(time - 1) >= target {
            time -= 1;
        }
        time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn world_returns_the_earliest_time_with_a_given_reading() {
        for ppb in [0, 1, -1, 1_000_000, -1_000_000, 50_000_000, -50_000_000, 499_999_999] {
            let clock = Clock::new(77, ppb);
            for local in [77, 78, 1000, 123_456_789, 9_876_543_210, 250_000_000_000] {
                let time = clock.world(local);
                assert!(clock.local(time) >= local, "{ppb} {local}");
                assert!(time == 0 || clock.local(time - 1) < local, "{ppb} {local}");
            }
        }
    }

    #[test]
    fn a_time_before_the_origin_is_reached_at_once() {
        assert_eq!(Clock::new(100, 5).world(3), 0);
    }

    #[test]
    fn rates_are_exact() {
        let clock = Clock::new(0, 1_000_000);
        assert_eq!(clock.local(1_000_000_000), 1_001_000_000);
        assert_eq!(Clock::new(0, -1_000_000).local(1_000_000_000), 999_000_000);
    }
}
