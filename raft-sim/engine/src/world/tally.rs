//! The counters from which the statistics of a run are made.

use raft_core::LogIndex;

use crate::{
    outcome::{AxisCount, RunStats},
    schedule::{Schedule, plan::AxisId},
};

/// The numbers of faults of each kind that a run has injected, and that it could not apply.
#[derive(Debug)]
pub struct FaultCounts {
    axes: Vec<AxisCount>,
}

impl Default for FaultCounts {
    fn default() -> Self {
        Self { axes: vec![AxisCount::default(); AxisId::ALL.len()] }
    }
}

impl FaultCounts {
    /// Counts a fault as injected if it `is_applied`, and as refused otherwise.
    pub fn count(&mut self, axis: AxisId, is_applied: bool) {
        let count = &mut self.axes[axis as usize];
        if is_applied {
            count.injected += 1;
        } else {
            count.refused += 1;
        }
    }

    /// Counts one injected fault for each bit that is set in `axes`.
    pub(crate) fn count_each(&mut self, mut axes: u32) {
        while axes != 0 {
            let at = axes.trailing_zeros() as usize;
            axes &= !(1 << at);
            if let Some(count) = self.axes.get_mut(at) {
                count.injected += 1;
            }
        }
    }

    /// Returns the number of faults of all kinds that could not be applied.
    pub(super) fn refused(&self) -> u64 {
        self.axes.iter().map(|count| count.refused).sum()
    }

    /// Returns the statistics for each kind of fault. They also show which kinds `schedule` enables,
    /// and include the drifting clocks, which are not injected as events.
    pub fn summary(&self, schedule: &Schedule) -> Vec<AxisCount> {
        let mut axes = self.axes.clone();
        for (count, axis) in axes.iter_mut().zip(AxisId::ALL) {
            count.on = schedule.plan.has(*axis);
        }

        let drifting = schedule.drift_ppb.iter().filter(|ppb| **ppb != 0);
        axes[AxisId::Drift as usize].injected += drifting.count() as u64;
        axes
    }
}

/// The work of disks and state machines that the statistics report.
#[derive(Debug, Default)]
pub(super) struct Tally {
    reordered_writes: u64,
    snapshots_installed: u64,
    config_changes: u64,
    /// The index of the newest configuration entry that has been counted.
    config_changed_at: LogIndex,
}

impl Tally {
    pub(super) const fn on_reordered_write(&mut self) {
        self.reordered_writes += 1;
    }

    pub(super) const fn on_snapshot_installed(&mut self) {
        self.snapshots_installed += 1;
    }

    /// Counts the configuration entry at `index`, unless another node has applied it first.
    pub(super) fn on_configuration_applied(&mut self, index: LogIndex) {
        if index > self.config_changed_at {
            self.config_changed_at = index;
            self.config_changes += 1;
        }
    }

    /// Records an unsafe recovery that keeps the log up to `last`, so that later indexes are reused.
    pub(super) fn begin_epoch(&mut self, last: LogIndex) {
        self.config_changed_at = self.config_changed_at.min(last);
    }

    /// Returns statistics that contain only these counts and those of the `faults`.
    pub(super) fn stats(&self, faults: &FaultCounts, schedule: &Schedule) -> RunStats {
        let mut axes = faults.summary(schedule);
        let reorder = &mut axes[AxisId::DiskReorder as usize];
        reorder.injected += self.reordered_writes;
        // A disk that gets one write at a time has nothing to reorder.
        reorder.on &= schedule.plan.knobs.persist_inflight > 1 || self.reordered_writes > 0;

        RunStats {
            config_changes: self.config_changes,
            snapshots: self.snapshots_installed,
            axes,
            ..RunStats::empty()
        }
    }
}
