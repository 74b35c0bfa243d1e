//! A deadline that needs an event in the queue.

use crate::units::Ns;

/// The time of the earliest event that has been queued for a deadline that moves.
#[derive(Default)]
pub(super) struct Alarm(Option<Ns>);

impl Alarm {
    /// Returns whether `deadline` needs a new event, because no earlier one is queued.
    pub(super) fn arm(&mut self, deadline: Ns) -> bool {
        if self.0.is_some_and(|armed| armed <= deadline) {
            return false;
        }

        self.0 = Some(deadline);
        true
    }

    /// Records that an event has arrived at `now`. Returns whether the alarm was due.
    pub(super) fn fire(&mut self, now: Ns) -> bool {
        self.0.take_if(|armed| *armed <= now).is_some()
    }
}
