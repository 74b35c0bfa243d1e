//! A sample of the delivered messages, which [`Strike::OldMessages`] delivers again.

use crate::{
    process::erased::AnyMessage,
    schedule::{Fault, Schedule, strike::Strike},
    world::event::Flight,
};

/// The maximum number of old messages that are kept for replay to each receiver.
const KEPT_MAX: usize = 64;
/// One in this many messages is kept for replay, so that the kept messages span a long time.
const KEPT_ONE_IN: u64 = 4;
/// The maximum number of old messages that one fault replays.
const REPLAYED_MAX: usize = 12;

/// The messages that are kept for replay.
#[derive(Debug, Default)]
pub(crate) struct OldMessages {
    /// A sample of the messages delivered to each node. Empty if the schedule never replays old
    /// messages.
    delivered: Vec<Vec<Flight<AnyMessage>>>,
}

impl OldMessages {
    pub(crate) fn new(schedule: &Schedule, nodes: usize) -> Self {
        let replays = schedule.faults.iter().any(|timed| {
            matches!(timed.fault, Fault::AtMoment { strike: Strike::OldMessages, .. })
        });
        Self { delivered: if replays { vec![Vec::new(); nodes] } else { Vec::new() } }
    }

    /// Records a delivered message, which may be kept for replay.
    pub(crate) fn record(&mut self, flight: &Flight<AnyMessage>) {
        let Some(delivered) = self.delivered.get_mut(usize::from(flight.to)) else { return };
        if !flight.number.is_multiple_of(KEPT_ONE_IN) {
            return;
        }

        if delivered.len() < KEPT_MAX {
            delivered.push(flight.clone());
        } else {
            // Replace a pseudorandom message, chosen by a multiplicative hash, so that some old
            // messages remain.
            let slot = (flight.number / KEPT_ONE_IN).wrapping_mul(0x9e37_79b9) >> 7;
            delivered[slot as usize % KEPT_MAX] = flight.clone();
        }
    }

    /// Returns copies of some of the messages that node `n` has received.
    pub(crate) fn of(&self, n: usize) -> Vec<Flight<AnyMessage>> {
        self.delivered.get(n).into_iter().flatten().take(REPLAYED_MAX).cloned().collect()
    }

    /// Discards the kept messages, and keeps no further ones.
    pub(crate) fn discard(&mut self) {
        self.delivered.clear();
    }
}
