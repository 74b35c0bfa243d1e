//! The timer event of a node.

use crate::{units::Ns, world::clock::Clock};

/// The delay before a node is ticked again if its tick did not advance its deadline.
const RETICK_NS: Ns = 1000;

/// The one active timer event of a node. The queue cannot remove an event, so each event carries a
/// generation, and only the latest generation counts.
#[derive(Debug)]
pub(crate) struct Timer {
    /// The simulated time of the active event.
    at: Ns,
    /// The node's local deadline for which the active event was scheduled.
    deadline: Ns,
    generation: u32,
}

/// A timer event that has to be queued.
pub(super) struct Wakeup {
    pub(super) at: Ns,
    pub(super) generation: u32,
}

impl Timer {
    pub(super) const fn new() -> Self {
        Self { at: Ns::MAX, deadline: Ns::MAX, generation: 0 }
    }

    /// Invalidates all queued events.
    pub(crate) const fn cancel(&mut self) {
        self.deadline = Ns::MAX;
        self.replace_event(Ns::MAX);
    }

    /// Returns the event that is needed to wake the node by its local `deadline`, if any.
    pub(super) fn arm(&mut self, deadline: Ns, clock: &Clock, now: Ns) -> Option<Wakeup> {
        // If the deadline has moved later, keep the earlier event, which re-arms the timer when it
        // fires.
        if deadline >= self.deadline {
            return None;
        }

        self.deadline = deadline;
        Some(self.replace_event(clock.world(deadline).max(now)))
    }

    /// Ends the active event if it has this `generation`, and returns whether it has.
    pub(super) const fn fire(&mut self, generation: u32) -> bool {
        if self.generation != generation {
            return false;
        }

        self.cancel();
        true
    }

    /// Returns an event one microsecond later if a tick at `now` has not advanced the node's deadline,
    /// so that simulated time keeps moving.
    pub(super) const fn postpone_if_due(&mut self, now: Ns) -> Option<Wakeup> {
        if self.at != now {
            return None;
        }
        Some(self.replace_event(now.saturating_add(RETICK_NS)))
    }

    const fn replace_event(&mut self, at: Ns) -> Wakeup {
        self.at = at;
        self.generation = self.generation.wrapping_add(1);
        Wakeup { at, generation: self.generation }
    }
}
