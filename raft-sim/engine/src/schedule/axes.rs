//! Manual selection of fault axes, as with `--only` and `--without`.
//!
//! Each axis owns some fields of the plan. Disabling the axis resets them to fault-free values, and
//! enabling it keeps the values that the seed generated. One seed can therefore be run under each
//! axis in isolation.

use core::fmt;

use crate::{
    schedule::{
        check::CLOCK_ERROR_MAX_PPM,
        plan::{
            AdmissionPlan, AxisId, ConditionPlan, DisablePlan, FoundingPlan, Plan, PoisonPlan,
            PolicyPlan, PressurePlan, RecoveryPlan, ReplacePlan, SnapshotPlan, UnreachablePlan,
            VersionPlan,
        },
    },
    units::Chance,
};

/// The kinds of fault (axes) that a caller forces on or off. The default leaves the choice to the
/// seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AxisFilter {
    /// The only kinds of fault to enable. If this is empty, the seed chooses them.
    pub only: Vec<AxisId>,
    /// The kinds of fault to disable, even if they are in `only`.
    pub without: Vec<AxisId>,
}

impl AxisFilter {
    /// Returns the kinds of fault that are enabled after this filter is applied to `selected`, the
    /// kinds that the seed chose.
    #[must_use]
    pub fn apply(&self, selected: &[AxisId]) -> Vec<AxisId> {
        let wanted = if self.only.is_empty() { selected } else { &self.only };
        let is_on = |axis: &AxisId| wanted.contains(axis) && !self.without.contains(axis);
        AxisId::ALL.iter().copied().filter(is_on).collect()
    }
}

impl AxisId {
    /// Returns whether generated plans drop `other` if they have this axis. Harsh profiles ignore
    /// the exclusions of `replace`.
    ///
    /// - `replace` and `recovery` exclude random membership changes. Adding a node after a loss
    ///   requires its current incarnation and must avoid dead nodes, and random changes know
    ///   neither.
    /// - `recovery` also excludes `disable` and `founding`, because a survivor that is disabled or
    ///   not yet in a group cannot take part in a recovery.
    #[must_use]
    pub const fn excludes(self, other: Self) -> bool {
        let changes = matches!(other, Self::Membership | Self::ConditionalChanges);
        match self {
            Self::Replace => changes,
            Self::Recovery => changes || matches!(other, Self::Disable | Self::Founding),
            _ => false,
        }
    }
}

/// The error returned when a string does not name a kind of fault. It contains the rejected name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownAxis(pub String);

impl fmt::Display for UnknownAxis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known: Vec<&str> = AxisId::ALL.iter().map(|axis| axis.name()).collect();
        write!(f, "unknown axis {:?}; use one of: {}", self.0, known.join(", "))
    }
}

impl core::error::Error for UnknownAxis {}

impl core::str::FromStr for AxisId {
    type Err = UnknownAxis;

    fn from_str(name: &str) -> Result<Self, UnknownAxis> {
        Self::ALL
            .iter()
            .copied()
            .find(|axis| axis.name() == name)
            .ok_or_else(|| UnknownAxis(name.to_owned()))
    }
}

impl Plan {
    /// Disables every axis that is not in `on` by resetting its fields to fault-free values.
    ///
    /// An axis in `on` whose fields are already fault-free injects nothing, but is still listed as
    /// enabled.
    pub fn keep_only(&mut self, on: &[AxisId]) {
        for &axis in AxisId::ALL {
            if !on.contains(&axis) {
                self.switch_off(axis);
            }
        }

        if !on.contains(&AxisId::Crash) && !on.contains(&AxisId::PowerLoss) {
            self.timed.crash_gap_ns = 0;
            self.timed.down_max_ns = 0;
        }
        // With two voters or fewer, any crash loses the quorum, so that must be allowed.
        if self.voters <= 2 && self.timed.crash_gap_ns > 0 {
            self.timed.quorum_loss = true;
        }
        self.bound_slow_node();
        self.bound_clocks();

        // Healing only a quorum is itself a fault, because the other nodes stay isolated forever.
        let members_change =
            [AxisId::Membership, AxisId::ConditionalChanges, AxisId::Replace, AxisId::Recovery]
                .iter()
                .any(|axis| on.contains(axis));
        self.heal_quorum_only &= !on.is_empty() && !members_change;

        let nodes = u64::from(self.nodes());
        self.versions.old.retain(|node| *node <= nodes);
        self.axes = AxisId::ALL
            .iter()
            .filter(|axis| on.contains(axis))
            .map(|axis| axis.name().to_owned())
            .collect();
    }

    /// Caps the slow node's slowdown factor, so that it still responds before clients time out.
    #[doc(hidden)]
    pub fn bound_slow_node(&mut self) {
        if self.disk.slow_node != 0 {
            let bound = self.knobs.election_ns / 2 / self.disk.latency_mean_ns.max(1);
            let bound = u32::try_from(bound).unwrap_or(u32::MAX).max(2);
            self.disk.slow_factor = self.disk.slow_factor.min(bound);
        }
    }

    /// Sets the clock error that leases and staleness bounds assume to the plan's actual maximum
    /// drift, with no extra margin.
    #[doc(hidden)]
    pub fn bound_clocks(&mut self) {
        let ppm = self.timed.drift_ppb.div_ceil(1_000).max(1);
        let ppm_max = u32::try_from(CLOCK_ERROR_MAX_PPM).unwrap_or(u32::MAX);
        self.knobs.clock_error_ppm = ppm.min(ppm_max);
    }

    /// Disables the kinds of fault in `axes` and leaves the others unchanged.
    pub fn without(&mut self, axes: &[AxisId]) {
        let stays_on = |axis: &AxisId| self.has(*axis) && !axes.contains(axis);
        let on: Vec<AxisId> = AxisId::ALL.iter().copied().filter(stays_on).collect();
        self.keep_only(&on);
    }

    fn switch_off(&mut self, axis: AxisId) {
        let election_ns = self.knobs.election_ns;
        match axis {
            AxisId::Snapshots => self.snapshots = SnapshotPlan::default(),
            AxisId::Membership => {
                self.operate.change_gap_ns = 0;
                self.operate.spares = 0;
                self.operate.witnesses = false;
            }
            AxisId::Leadership => {
                self.operate.lead_gap_ns = 0;
                self.knobs.lease = false;
            }
            AxisId::MixedVersions => self.versions = VersionPlan::default(),
            AxisId::Poison => self.poison = PoisonPlan::default(),
            AxisId::Replace => self.replace = ReplacePlan::default(),
            AxisId::Recovery => self.recovery = RecoveryPlan::default(),
            AxisId::Admission => self.admission = AdmissionPlan::default(),
            AxisId::StorePressure => self.pressure = PressurePlan::default(),
            AxisId::Unreachable => self.unreachable = UnreachablePlan::default(),
            AxisId::Disable => self.disable = DisablePlan::default(),
            AxisId::SnapshotPolicy => self.policy = PolicyPlan::default(),
            AxisId::ConditionalChanges => self.conditions = ConditionPlan::default(),
            AxisId::Founding => self.founding = FoundingPlan::default(),
            AxisId::Loss => {
                self.net.loss = Chance(0);
                self.net.loss_burst = 0;
            }
            AxisId::Duplicate => {
                self.net.duplicate = Chance(0);
                self.net.duplicate_max = 0;
                self.net.duplicate_late_ns = 0;
            }
            AxisId::Delay => {
                self.net.delay_min_ns = election_ns / 1000;
                self.net.delay_mean_ns = election_ns / 200;
                self.net.tail = Chance(0);
                self.net.tail_min_ns = 0;
                self.net.tail_max_ns = 0;
            }
            AxisId::Hold => {
                self.net.hold = Chance(0);
                self.net.hold_max_ns = 0;
            }
            AxisId::Clog => {
                self.timed.clog_gap_ns = 0;
                self.timed.clog_mean_ns = 0;
                self.timed.clog_capacity = 0;
            }
            AxisId::Partition => {
                self.timed.partition_gap_ns = 0;
                self.timed.partition_min_ns = 0;
                self.timed.partition_mean_ns = 0;
                self.timed.partition_drops = false;
            }
            AxisId::Crash => self.timed.kill = false,
            AxisId::PowerLoss => self.timed.power_loss = false,
            AxisId::ClusterPowerLoss => self.timed.cluster_power_gap_ns = 0,
            AxisId::Pause => {
                self.timed.pause_gap_ns = 0;
                self.timed.pause_max_ns = 0;
            }
            AxisId::Drift => self.timed.drift_ppb = 0,
            AxisId::DiskLatency => {
                self.disk.latency_min_ns = election_ns / 10_000;
                self.disk.latency_mean_ns = election_ns / 1000;
                self.disk.stall = Chance(0);
                self.disk.stall_min_ns = 0;
                self.disk.stall_max_ns = 0;
                self.disk.apply_mean_ns = election_ns / 100_000;
            }
            AxisId::DiskReorder => self.disk.reorder = false,
            AxisId::SlowNode => {
                self.disk.slow_node = 0;
                self.disk.slow_factor = 0;
            }
            // These have no settings.
            AxisId::Connections
            | AxisId::ClientFaults
            | AxisId::Operations
            | AxisId::Corruption => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::swarm::{plan, plan_with};

    #[test]
    fn axes_parse_from_their_names() {
        for axis in AxisId::ALL {
            assert_eq!(axis.name().parse(), Ok(*axis));
        }
    }

    #[test]
    fn an_unknown_name_is_rejected_with_the_known_ones() {
        let error = "losss".parse::<AxisId>().unwrap_err().to_string();
        assert!(
            error.starts_with("unknown axis \"losss\"; use one of: loss, duplicate"),
            "{error}"
        );
    }

    #[test]
    fn without_takes_precedence_over_only() {
        for seed in 0..200 {
            let only = AxisFilter {
                only: vec![AxisId::Loss, AxisId::Crash],
                without: vec![AxisId::Crash],
            };
            let alone = plan_with("default", seed, &only).unwrap();
            assert_eq!(alone.axes, ["loss"]);
            assert!(alone.net.loss.0 > 0);
            assert_eq!(alone.timed.crash_gap_ns, 0);
        }
    }

    #[test]
    fn generating_without_an_axis_equals_switching_it_off_afterwards() {
        for seed in 0..200 {
            let without = AxisFilter { only: vec![], without: vec![AxisId::Partition] };
            let reduced = plan_with("default", seed, &without).unwrap();
            let mut full = plan("default", seed).unwrap();
            full.without(&[AxisId::Partition]);
            assert_eq!(reduced, full, "seed {seed}");
        }
    }

    #[test]
    fn switching_one_axis_off_leaves_the_others_alone() {
        for seed in 0..200 {
            let full = plan("default", seed).unwrap();
            let mut reduced = full.clone();
            reduced.without(&[AxisId::Loss]);

            assert_eq!(reduced.net.delay_mean_ns, full.net.delay_mean_ns);
            assert_eq!(reduced.timed, full.timed);
            assert_eq!(reduced.work, full.work);
            assert_eq!(reduced.knobs, full.knobs);
        }
    }
}
