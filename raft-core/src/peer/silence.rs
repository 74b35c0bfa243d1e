//! Detection of unresponsive peers, and backoff of probes to them.
//!
//! A dead peer should cost almost nothing. The leader sends it single empty appends at growing
//! intervals until it replies.

use crate::{base::digest::digest_fields, types::Instant};

/// The responsiveness of a peer, and the probe schedule while it is unresponsive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Silence {
    /// The start of the response timeout: the peer's last reply, or the first round after it had
    /// acknowledged all earlier ones.
    since: Instant,
    /// The number of heartbeats between probes, or 0 if the peer is responsive.
    distance: u16,
    /// The number of heartbeats until the next probe.
    left: u16,
    /// Whether a probe may be sent now.
    due: bool,
}

impl Silence {
    pub(crate) const fn start(now: Instant) -> Self {
        Self { since: now, distance: 0, left: 0, due: false }
    }

    /// Marks the peer as responsive after a reply at `now`.
    pub(crate) const fn mark_responsive(&mut self, now: Instant) {
        *self = Self::start(now);
    }

    /// Returns whether the peer is considered unresponsive and is only probed.
    pub(crate) const fn is_silent(&self) -> bool {
        self.distance > 0
    }

    /// Restarts the response timeout at `now`, because the peer has acknowledged all earlier rounds.
    pub(crate) const fn restart_timeout(&mut self, now: Instant) {
        self.since = now;
    }

    /// Returns whether the response timeout has run for `timeout_ns` nanoseconds.
    pub(crate) fn has_lasted(&self, now: Instant, timeout_ns: u64) -> bool {
        now.since(self.since) >= timeout_ns
    }

    /// Makes a probe due without waiting for its turn.
    pub(crate) const fn probe_now(&mut self) {
        self.due = true;
    }

    pub(crate) const fn is_probe_due(&self) -> bool {
        self.due
    }

    /// Returns whether a probe is due, and clears that flag.
    pub(crate) const fn take_due(&mut self) -> bool {
        core::mem::replace(&mut self.due, false)
    }

    /// Marks the peer as unresponsive, keeping the probe schedule if it already is.
    pub(crate) const fn mark_silent(&mut self) {
        if self.distance == 0 {
            *self = Self { since: self.since, distance: 1, left: 0, due: false };
        }
    }

    /// Advances the probe schedule by one heartbeat. The interval doubles up to `interval_max`
    /// heartbeats.
    pub(crate) fn on_heartbeat(&mut self, interval_max: u16) {
        self.left = self.left.saturating_sub(1);
        if self.left == 0 {
            self.left = self.distance;
            self.distance = self.distance.saturating_mul(2).clamp(1, interval_max);
            self.due = true;
        }
    }
}

digest_fields!(Silence { since, distance, left, due });

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn probe_intervals_double_up_to_the_maximum() {
        let mut silence = Silence::start(Instant(5));
        silence.mark_silent();

        let mut probes = Vec::new();
        for heartbeat in 0..30 {
            silence.on_heartbeat(4);
            if silence.take_due() {
                probes.push(heartbeat);
            }
        }
        assert_eq!(probes, [0, 1, 3, 7, 11, 15, 19, 23, 27]);

        silence.mark_responsive(Instant(9));
        assert!(!silence.is_silent());
    }
}
