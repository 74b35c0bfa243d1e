//! The sizes of messages on links of limited bandwidth, and the time that regions add to deadlines.

use super::World;
use crate::{
    process::{MessageKind, MessageLabel},
    units::Ns,
    world::net::wide::ENTRY_BYTES,
};

/// The number of round trips that a phase may need in addition to one per entry and three per key.
const ROUND_TRIPS_PER_PHASE: u64 = 60;

impl World<'_> {
    /// Estimates the payload of a message from node `n`. The simulator does not encode messages, so
    /// every entry counts with the mean size of a command.
    pub(super) fn payload_bytes(&self, n: usize, label: &MessageLabel) -> u64 {
        match label.kind {
            _ if !self.net.has_regions() => 0,
            MessageKind::APPEND => {
                let entries = label.last.0.saturating_sub(label.first.0).saturating_add(1);
                entries.saturating_mul(self.entry_bytes())
            }
            MessageKind::SNAPSHOT => self.hosts[n].machine.size_bytes(),
            _ => 0,
        }
    }

    pub(super) fn entry_bytes(&self) -> u64 {
        ENTRY_BYTES + u64::from(self.schedule.plan.work.padding) / 2
    }

    /// Returns the time that regions add to the deadline of a phase after healing. At worst, a
    /// member catches up by one entry per round trip, and a read takes three round trips.
    pub(super) fn wide_allowance(&self) -> Ns {
        if !self.net.has_regions() {
            return 0;
        }

        let entries = self.hosts.iter().map(|host| host.view.last.index.0).max().unwrap_or(0);
        let reads = 3 * u64::from(self.schedule.plan.work.keys);
        let round_trips = entries.saturating_add(reads + ROUND_TRIPS_PER_PHASE);
        self.strict.healed_link_ns.saturating_mul(2).saturating_mul(round_trips)
    }
}
