//! The timer of a replica that repeats its requests.

use raft_core::{Instant, Options};

/// The number of times that the pause between rounds doubles.
const BACKOFF_ROUNDS_MAX: u32 = 3;
/// The round at which a replica logs why it still waits.
const WARNING_ROUND: u32 = 4;

#[derive(Default)]
pub(super) struct Rounds {
    count: u32,
    next_at: Instant,
}

impl Rounds {
    pub(super) const fn next_at(&self) -> Instant {
        self.next_at
    }

    /// Begins a round if one is due, and returns whether it did.
    pub(super) fn begin(&mut self, now: Instant, options: &Options) -> bool {
        if now < self.next_at {
            return false;
        }
        let backoff = 1 << self.count.min(BACKOFF_ROUNDS_MAX);
        self.next_at = now.plus(options.election_min_ns.saturating_mul(backoff));
        self.count = self.count.saturating_add(1);
        true
    }

    /// Returns the number of rounds that have begun.
    pub(super) const fn count(&self) -> u32 {
        self.count
    }

    pub(super) const fn is_time_to_warn(&self) -> bool {
        self.count == WARNING_ROUND
    }
}
