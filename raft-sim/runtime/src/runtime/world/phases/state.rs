//! The phase that a run is in, and its deadline.

use crate::{oracle::Phase, units::Ns};

/// The progress of a run through its phases.
pub(in crate::runtime::world) struct Phases {
    /// The current phase, or `None` once the run is over.
    current: Option<Phase>,
    /// The time by which the current phase must reach its goal.
    limit_at: Ns,
    /// The number of operator requests after healing that are still to come.
    upkeep_left: u64,
    /// The reason why the run gets no verdict.
    excuse: Option<String>,
}

impl Phases {
    pub(in crate::runtime::world) const fn new() -> Self {
        Self { current: Some(Phase::Chaos), limit_at: 0, upkeep_left: 0, excuse: None }
    }

    /// Returns the current phase, or `None` once the run is over.
    pub(in crate::runtime::world) const fn current(&self) -> Option<Phase> {
        self.current
    }

    pub(in crate::runtime::world) fn is_in(&self, phase: Phase) -> bool {
        self.current == Some(phase)
    }

    pub(in crate::runtime::world) const fn enter(&mut self, phase: Phase) {
        self.current = Some(phase);
    }

    pub(in crate::runtime::world) const fn end_run(&mut self) {
        self.current = None;
    }

    /// Sets the deadline of the current phase, which replaces any earlier deadline.
    pub(in crate::runtime::world) const fn set_limit(&mut self, at: Ns) {
        self.limit_at = at;
    }

    /// Returns whether `phase` is still running at `now`, although its latest deadline has passed.
    pub(in crate::runtime::world) fn is_overdue(&self, phase: Phase, now: Ns) -> bool {
        self.is_in(phase) && now >= self.limit_at
    }

    /// Counts an operator request that `Drain` has to wait for. Returns the number of earlier ones.
    pub(in crate::runtime::world) const fn add_upkeep(&mut self) -> u64 {
        self.upkeep_left += 1;
        self.upkeep_left - 1
    }

    pub(in crate::runtime::world) const fn on_upkeep_started(&mut self) {
        self.upkeep_left -= 1;
    }

    pub(in crate::runtime::world) const fn has_upkeep_left(&self) -> bool {
        self.upkeep_left > 0
    }

    /// Records the `reason` why no implementation could pass this run.
    pub(in crate::runtime::world) fn excuse(&mut self, reason: String) {
        self.excuse = Some(reason);
    }

    pub(in crate::runtime::world) const fn take_excuse(&mut self) -> Option<String> {
        self.excuse.take()
    }
}
