//! A plan: which kinds of trouble a run has and how much of each.
//!
//! A plan is what the seed decides before anything happens: sizes, tunables, and
//! one intensity for each fault axis. All numbers are integers; durations are nanoseconds of world
//! time, probabilities are parts per 2^32, clock rates parts per billion.

use serde::{Deserialize, Serialize};

use super::is_default;
pub use super::{
    axis::{Axis, AxisId},
    extension::{ExtendedPlan, PlanExtension},
};
pub use crate::units::Chance;
use crate::units::Ns;

/// Tunables given to the processes; the system maps them to its own options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Knobs {
    /// `E`: the base (minimum) election timeout.
    pub election_ns: Ns,
    /// Timeouts are drawn from `[election_ns, election_ns + election_jitter_ns]`.
    pub election_jitter_ns: Ns,
    /// Heartbeat period.
    pub heartbeat_ns: Ns,
    /// Pre-Vote.
    pub pre_vote: bool,
    /// Check-quorum and leader stickiness.
    pub check_quorum: bool,
    /// Appends in flight to one peer.
    pub inflight_messages: u32,
    /// Payload bytes in flight to one peer.
    pub inflight_bytes: u64,
    /// Entries in one append.
    pub append_entries: u32,
    /// Payload bytes in one append.
    pub append_bytes: u64,
    /// Writes open at once.
    pub persist_inflight: u32,
    /// Entries handed to apply at once.
    pub apply_inflight: u32,
    /// Payload bytes of log held in memory beyond what must be.
    pub tail_bytes: u64,
    /// Leases, from the founding on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: bool,
    /// Bound on each clock's rate error that leases count with, in millionths; 0 for 1,000.
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock_error_ppm: u32,
}

impl Knobs {
    /// The bound on clocks in force.
    #[must_use]
    pub const fn clock_error(&self) -> u32 {
        if self.clock_error_ppm == 0 { 1_000 } else { self.clock_error_ppm }
    }
}

/// Trouble in the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetPlan {
    /// Every message takes at least this long.
    pub delay_min_ns: Ns,
    /// Mean of the exponential part of the delay.
    pub delay_mean_ns: Ns,
    /// Chance of a tail delay, and its range.
    pub tail: Chance,
    /// Shortest tail delay.
    pub tail_min_ns: Ns,
    /// Longest tail delay.
    pub tail_max_ns: Ns,
    /// Chance of loss for one message.
    pub loss: Chance,
    /// Mean length of a burst of losses in messages; 0 or 1 for independent losses.
    pub loss_burst: u32,
    /// Chance of extra copies.
    pub duplicate: Chance,
    /// Most extra copies, 1 to 3.
    pub duplicate_max: u32,
    /// Half of the copies come this late at most.
    pub duplicate_late_ns: Ns,
    /// Chance of being held.
    pub hold: Chance,
    /// Longest hold.
    pub hold_max_ns: Ns,
}

/// Trouble on disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskPlan {
    /// Every write takes at least this long.
    pub latency_min_ns: Ns,
    /// Mean of the exponential part.
    pub latency_mean_ns: Ns,
    /// Chance of a stall.
    pub stall: Chance,
    /// Shortest stall.
    pub stall_min_ns: Ns,
    /// Longest stall.
    pub stall_max_ns: Ns,
    /// Whether writes may complete out of order (else completions keep their order).
    pub reorder: bool,
    /// Mean time one entry takes to apply.
    pub apply_mean_ns: Ns,
    /// The slow node, 1-based; 0 for none.
    pub slow_node: u64,
    /// How many times slower it is.
    pub slow_factor: u32,
}

/// Timed trouble: mean gaps and durations; 0 switches an axis off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedPlan {
    /// Mean gap between clogs of one link.
    pub clog_gap_ns: Ns,
    /// Mean length of a clog.
    pub clog_mean_ns: Ns,
    /// Messages a clogged link keeps; the rest is dropped.
    pub clog_capacity: u32,
    /// Mean gap between partitions.
    pub partition_gap_ns: Ns,
    /// Shortest partition.
    pub partition_min_ns: Ns,
    /// Mean of the exponential part on top.
    pub partition_mean_ns: Ns,
    /// Whether a partition drops what is under way.
    pub partition_drops: bool,
    /// Mean gap between crashes.
    pub crash_gap_ns: Ns,
    /// Longest time down (0 in 30 of 100).
    pub down_max_ns: Ns,
    /// Whether crashes may be process kills.
    pub kill: bool,
    /// Whether crashes may be power losses.
    pub power_loss: bool,
    /// Mean gap between power losses of the whole cluster.
    pub cluster_power_gap_ns: Ns,
    /// Whether a majority may be down at once.
    pub quorum_loss: bool,
    /// Mean gap between pauses.
    pub pause_gap_ns: Ns,
    /// Longest pause.
    pub pause_max_ns: Ns,
    /// Largest clock rate error in parts per billion.
    pub drift_ppb: u32,
}

/// Snapshots; all 0 takes none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPlan {
    /// One is taken after this many applied entries.
    pub every_entries: u32,
    /// Entries kept below it.
    pub keep_entries: u32,
    /// Taking one fails once in this many times; 0 for never.
    pub fail_one_in: u32,
    /// A receiver has too much to do once in this many times; 0 for never.
    pub refuse_one_in: u32,
}

/// What operators do; a gap of 0 for nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatePlan {
    /// Mean gap between changes of membership or settings.
    pub change_gap_ns: Ns,
    /// Nodes beyond the first voters that may be added; ids follow theirs.
    pub spares: u32,
    /// Whether members without data may be added.
    pub witnesses: bool,
    /// Mean gap between requests about leadership.
    pub lead_gap_ns: Ns,
}

/// Protocol levels; with everything at its default all nodes are of the newest, and messages do
/// not travel as bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionPlan {
    /// Nodes that start with the level before the newest, ascending.
    pub old: Vec<u64>,
    /// Mean gap between changes of level.
    pub gap_ns: Ns,
    /// Whether operators do what they were told not to: go back to a level that does not know
    /// what is in the log, and skip an entry while some node does not know what a skip is.
    pub hostile: bool,
    /// Whether healing ends with all nodes of the newest level. If not, that is so only where some
    /// log needs it.
    pub finish: bool,
}

/// Commands that no machine can apply; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoisonPlan {
    /// Mean gap between them.
    pub gap_ns: Ns,
}

/// Disks that are lost for good; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacePlan {
    /// Mean gap between them. Only one node at a time is replaced.
    pub gap_ns: Ns,
}

/// A majority that is lost; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// Mean time until it is. It happens once in a run.
    pub gap_ns: Ns,
}

/// Limits that writes and reads meet at a node; all 0 for the system's own, which nobody reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionPlan {
    /// Proposals accepted and not yet applied.
    pub proposals: u32,
    /// Proposals of low priority, or kept by a candidate, that wait to be appended.
    pub deferred: u32,
    /// Their payload bytes.
    pub deferred_bytes: u64,
    /// Open reads.
    pub reads: u32,
    /// Entries committed and not applied before requests are refused.
    pub apply_queue: u32,
    /// Payload bytes of such entries.
    pub apply_queue_bytes: u64,
    /// Payload bytes handed to apply at once.
    pub apply_inflight_bytes: u64,
    /// Entries held in memory; at least those of one append.
    pub tail_entries: u32,
    /// How long proposals of low priority gather.
    pub batch_ns: Ns,
    /// So many of them wait no longer.
    pub batch: u32,
    /// Whether candidates keep proposals until their election is decided.
    pub keep: bool,
}

/// Stores that fill up or fail; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PressurePlan {
    /// Mean gap between them.
    pub gap_ns: Ns,
    /// Mean time until there is room again.
    pub full_mean_ns: Ns,
}

/// What transports say of peers; a gap of 0 for nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachablePlan {
    /// Mean gap between reports.
    pub gap_ns: Ns,
}

/// Nodes that are taken out of service; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisablePlan {
    /// Mean gap between them.
    pub gap_ns: Ns,
    /// Longest time out of service.
    pub off_max_ns: Ns,
}

/// When snapshots are taken beside every so many entries; all 0 for never.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyPlan {
    /// One is taken once the log has grown to so many times the size of the last.
    pub growth: u32,
    /// Snapshots on their way to peers at once.
    pub sends: u32,
    /// Mean gap between requests for one.
    pub ask_gap_ns: Ns,
}

/// Changes of membership with conditions; a gap of 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionPlan {
    /// Mean gap between them.
    pub gap_ns: Ns,
    /// Whether voters may drop their data.
    pub witnesses: bool,
    /// Whether witnesses get an entry only once another voter than the leader holds its data.
    pub after_copy: bool,
    /// How many entries a peer may lack to count as ready.
    pub ready_lag: u32,
}

/// A group that is founded in the run; an index of 0 for one that was before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingPlan {
    /// Where its log begins.
    pub index: u64,
    /// The term it begins with.
    pub term: u64,
    /// An operator comes to a node so long after its start at the latest.
    pub late_max_ns: Ns,
}

/// What clients do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkPlan {
    /// Clients.
    pub clients: u32,
    /// Keys.
    pub keys: u32,
    /// Operations in all.
    pub ops: u32,
    /// Mean think time.
    pub think_mean_ns: Ns,
    /// Size of a burst, 0 for none.
    pub burst: u32,
    /// A client gives up on an attempt after this long.
    pub timeout_ns: Ns,
    /// Longest payload padding in bytes.
    pub padding: u32,
}

/// One plan.
///
/// This struct never gains a field. Newer settings are in [`ExtendedPlan`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Profile it was drawn from.
    pub profile: String,
    /// Voters, ids 1 to this.
    pub voters: u32,
    /// Which stratum: `calm`, `single-axis`, `everything` or `swarm`.
    pub stratum: String,
    /// Axes that are on, by name, in the order of [`AxisId::ALL`].
    pub axes: Vec<String>,
    /// Chaos ends after this much world time at the latest.
    pub chaos_ns: Ns,
    /// The run ends as inconclusive after this many events.
    pub events_max: u64,
    /// Whether only a random quorum is healed.
    pub heal_quorum_only: bool,
    /// Whether faults begin at once rather than after the first leader.
    pub chaos_from_start: bool,
    /// Tunables.
    pub knobs: Knobs,
    /// Network.
    pub net: NetPlan,
    /// Disks.
    pub disk: DiskPlan,
    /// Timed faults.
    pub timed: TimedPlan,
    /// Clients.
    pub work: WorkPlan,
    /// Snapshots.
    #[serde(default, skip_serializing_if = "is_default")]
    pub snapshots: SnapshotPlan,
    /// Operators.
    #[serde(default, skip_serializing_if = "is_default")]
    pub operate: OperatePlan,
    /// Protocol levels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: VersionPlan,
    /// Commands that no machine can apply.
    #[serde(default, skip_serializing_if = "is_default")]
    pub poison: PoisonPlan,
    /// Lost disks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replace: ReplacePlan,
    /// A lost majority.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recovery: RecoveryPlan,
    /// Limits at the door.
    #[serde(default, skip_serializing_if = "is_default")]
    pub admission: AdmissionPlan,
    /// Full stores.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pressure: PressurePlan,
    /// Reports of transports.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreachable: UnreachablePlan,
    /// Nodes out of service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disable: DisablePlan,
    /// Snapshots beside every so many entries.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: PolicyPlan,
    /// Changes with conditions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub conditions: ConditionPlan,
    /// The founding of the group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub founding: FoundingPlan,
}

impl Plan {
    /// All nodes: the first voters, then the spares.
    #[must_use]
    pub const fn nodes(&self) -> u32 {
        self.voters + self.operate.spares
    }

    /// Entries kept for members that lag, at most.
    #[must_use]
    pub fn retained_entries(&self) -> u64 {
        u64::from(self.snapshots.keep_entries).saturating_mul(4).max(64)
    }

    /// Whether members come and go at random.
    #[must_use]
    pub fn members_change(&self) -> bool {
        self.has(Axis::Membership) || self.has(Axis::ConditionalChanges)
    }

    /// Whether `axis` is on.
    #[must_use]
    pub fn has(&self, axis: Axis) -> bool {
        self.is_on(axis.into())
    }

    /// Returns whether `axis` is switched on. Unlike [`Plan::has`], this accepts newer axes too.
    #[must_use]
    pub fn is_on(&self, axis: AxisId) -> bool {
        self.axes.iter().any(|name| name == axis.name())
    }
}
