//! The replicated clock: nanoseconds led under quorum contact.
//!
//! Layers above need a clock that all replicas agree on and that no outage can rush. The leader
//! stamps each entry with the stamp it took over plus the time it has led while a quorum answered.

use crate::types::Instant;

/// The clock of one leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct LeaderClock {
    stamp: u64,
    counted_until: Instant,
}

impl LeaderClock {
    /// Takes over at `now` from a log whose last stamp is `stamp`.
    pub(crate) const fn start(stamp: u64, now: Instant) -> Self {
        Self { stamp, counted_until: now }
    }

    /// Counts up to `now`, of which only the time before `contact + period` was led.
    pub(crate) fn advance(&mut self, now: Instant, contact: Instant, period_ns: u64) -> u64 {
        let until = now.min(contact.plus(period_ns));
        self.stamp = self.stamp.saturating_add(until.since(self.counted_until));
        self.counted_until = self.counted_until.max(until);
        self.stamp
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

    /// A newer contact: the gap before it, if any, was not led.
    pub(crate) fn on_contact(&mut self, contact: Instant) {
        self.counted_until = self.counted_until.max(contact);
    }
}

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
        assert_eq!(clock.advance(Instant(195), Instant(190), 30), 1_040, "never back");
    }
}
