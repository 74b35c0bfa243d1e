//! The state machine's timer: when its tick runs, and what a skipped entry does to it.
//!
//! The deadline is part of the state machine's own state. A tick that panics therefore cannot be
//! removed by skipping one entry, because the next entry would run the tick again. Instead a skip
//! suspends the timer, and that suspension is replicated state.

use super::{
    codec::codec,
    format::Format,
    machine::{Applying, Machine},
    state::State,
};

/// The maximum number of ticks at one entry.
const TICKS_MAX: usize = 1_024;
/// The minimum time before the leader appends an entry for a timer that is not suspended.
const WAIT_MIN_NS: u64 = 1_000_000;
/// The time before the leader appends an entry for a tick that did not advance its deadline.
const WAIT_STUCK_NS: u64 = 1_000_000_000;

/// The effect that skipped entries have on the timer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Suspension {
    #[default]
    None,
    /// The tick may have caused a panic. It runs only at an entry with no other call to the state
    /// machine, so that another panic identifies it without costing a command.
    Suspected,
    /// The tick for this deadline has caused a panic, and does not run.
    Skipped(u64),
}

codec!(enum Suspension { 0 None {}, 1 Suspected {}, 2 Skipped(deadline) });

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timer {
    pub(super) suspension: Suspension,
    /// The deadline after the last applied entry. Reports use this copy, because they must not call
    /// a state machine that may have panicked.
    pub(super) deadline: Option<u64>,
    /// The deadline that the latest tick failed to advance. It affects only when this node appends
    /// entries, so it is not replicated.
    stuck_at: Option<u64>,
}

impl Timer {
    pub(super) fn new(machine: &impl Machine, suspension: Suspension) -> Self {
        Self { suspension, deadline: machine.replicated_deadline_ns(), stuck_at: None }
    }

    /// Records the state machine's deadline after an entry, and lifts a suspension that no longer
    /// applies.
    pub(super) fn update(&mut self, deadline: Option<u64>, clock: u64) {
        self.deadline = deadline;
        let applies = match self.suspension {
            Suspension::None => true,
            Suspension::Suspected => deadline.is_some_and(|deadline| deadline <= clock),
            Suspension::Skipped(skipped) => deadline == Some(skipped),
        };
        if !applies {
            self.suspension = Suspension::None;
        }
    }

    /// Returns the time after `clock` at which the timer needs an entry.
    pub(super) fn wait_ns(&self, clock: u64) -> Option<u64> {
        let remaining_ns = self.deadline?.saturating_sub(clock);
        match self.suspension {
            Suspension::Skipped(_) => None,
            Suspension::Suspected => Some(0),
            Suspension::None if remaining_ns == 0 && self.stuck_at == self.deadline => {
                Some(WAIT_STUCK_NS)
            }
            Suspension::None => Some(remaining_ns.max(WAIT_MIN_NS)),
        }
    }
}

impl<M: Format> State<M> {
    /// Returns the state machine's deadline if replicated time `clock` has reached it.
    #[inline]
    pub(super) fn due_tick(&self, clock: u64) -> Option<u64> {
        self.machine.replicated_deadline_ns().filter(|deadline| *deadline <= clock)
    }

    /// Runs the ticks that are due from `deadline` on. `is_alone` says that the entry causes no
    /// other call to the state machine.
    #[inline(never)]
    pub(super) fn tick(
        &mut self,
        at: &mut Applying,
        mut deadline: u64,
        is_alone: bool,
        skipped: bool,
    ) {
        let suspension = &mut self.timer.suspension;
        let must_wait = *suspension == Suspension::Suspected && !is_alone;
        if must_wait || *suspension == Suspension::Skipped(deadline) {
            return;
        }
        if skipped {
            *suspension =
                if is_alone { Suspension::Skipped(deadline) } else { Suspension::Suspected };
            return;
        }

        *suspension = Suspension::None;
        self.timer.stuck_at = None;
        for _ in 0..TICKS_MAX {
            self.calls.begin(at);
            self.effects.begin(at);
            self.machine.replicated_tick(at);
            self.effects.add(at.touched.take());

            match self.due_tick(self.clock) {
                Some(next) if next > deadline => deadline = next,
                stuck_at => {
                    self.timer.stuck_at = stuck_at;
                    return;
                }
            }
        }
    }
}
