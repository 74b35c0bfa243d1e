//! The replicated clock, which counts the nanoseconds during which a leader had contact with a
//! quorum.
//!
//! Features such as session expiry need a clock that all replicas agree on and that does not jump
//! after an outage. The leader stamps each entry with the last timestamp that it inherited, plus
//! the time for which it has led with quorum contact.

use crate::{base::digest::digest_fields, types::Instant};

/// The replicated clock during one term as leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderClock {
    stamp: u64,
    counted_until: Instant,
}

impl LeaderClock {
    /// Starts the clock at local time `now`, continuing from the log's last timestamp `stamp`.
    pub(crate) const fn start(stamp: u64, now: Instant) -> Self {
        Self { stamp, counted_until: now }
    }

    /// Advances the clock to `now` and returns the timestamp. Time after `contact + period_ns` is
    /// not counted.
    pub(crate) fn advance(&mut self, now: Instant, contact: Instant, period_ns: u64) -> u64 {
        let until = now.min(contact.plus(period_ns));
        self.stamp = self.stamp.saturating_add(until.since(self.counted_until));
        self.counted_until = self.counted_until.max(until);
        self.stamp
    }

    /// Returns the timestamp for an entry that is appended at `now`, like [`LeaderClock::advance`].
    ///
    /// Time before the entry that has not been counted is never counted later, even if delayed
    /// replies prove contact during that time. The timestamps of two entries therefore never differ
    /// by more than the time between their appends, on which the expiry of sessions relies.
    pub(crate) fn read(&mut self, now: Instant, contact: Instant, period_ns: u64) -> u64 {
        let stamp = self.advance(now, contact, period_ns);
        self.counted_until = now;
        stamp
    }

    /// Moves the clock forward to `stamp` if it is behind.
    pub(crate) fn raise(&mut self, stamp: u64) {
        self.stamp = self.stamp.max(stamp);
    }

    /// The timestamp that the clock has counted up to.
    #[cfg(feature = "rsm")]
    pub(crate) const fn stamp(&self) -> u64 {
        self.stamp
    }

    /// Records quorum contact at `contact`, skipping any uncounted gap before it.
    pub(crate) fn on_contact(&mut self, contact: Instant) {
        self.counted_until = self.counted_until.max(contact);
    }
}

digest_fields!(LeaderClock { stamp, counted_until });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_does_not_count() {
        let mut clock = LeaderClock::start(1_000, Instant(50));
        assert_eq!(clock.advance(Instant(60), Instant(50), 30), 1_010);
        assert_eq!(clock.advance(Instant(200), Instant(50), 30), 1_030, "led until 80 only");
        clock.on_contact(Instant(190));
        assert_eq!(clock.advance(Instant(200), Instant(190), 30), 1_040);
        assert_eq!(clock.advance(Instant(195), Instant(190), 30), 1_040, "the clock is monotonic");
    }

    #[test]
    fn delayed_replies_do_not_count_the_time_before_an_entry() {
        let mut clock = LeaderClock::start(0, Instant(0));
        assert_eq!(clock.read(Instant(100), Instant(0), 30), 30);
        for began in [20, 40, 60, 80, 100] {
            clock.on_contact(Instant(began));
            clock.advance(Instant(110), Instant(began), 30);
        }
        assert_eq!(clock.read(Instant(110), Instant(100), 30), 40);
    }
}
