//! Plans, which specify the kinds of faults in a run and their rates.
//!
//! A [`Plan`] is generated from the seed before the run starts. It contains the cluster size, the
//! Raft settings, and the intensity of each kind of fault, or [`AxisId`]. All values are integers:
//! durations are in nanoseconds of simulated time, probabilities in parts per 2^32, and clock drift
//! in parts per billion.

use raft_json::{Value, json};
use serde::{Deserialize, Serialize};

pub use super::axis::AxisId;
use super::{is_default, regions::Regions};
pub use crate::units::Chance;
use crate::units::Ns;

/// The Raft settings of a run. Each system maps them to its own options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Knobs {
    /// The minimum election timeout in nanoseconds, also called `E`.
    pub election_ns: Ns,
    /// The range of the randomized election timeout, which is sampled from
    /// `[election_ns, election_ns + election_jitter_ns]`.
    pub election_jitter_ns: Ns,
    /// The heartbeat interval, in nanoseconds.
    pub heartbeat_ns: Ns,
    /// Whether Pre-Vote is enabled.
    pub pre_vote: bool,
    /// Whether check-quorum and leader stickiness are enabled.
    pub check_quorum: bool,
    /// The maximum number of appends in flight to one peer.
    pub inflight_messages: u32,
    /// The maximum payload bytes in flight to one peer.
    pub inflight_bytes: u64,
    /// The maximum number of entries in one append.
    pub append_entries: u32,
    /// The maximum payload bytes in one append.
    pub append_bytes: u64,
    /// The maximum number of disk writes in flight.
    pub persist_inflight: u32,
    /// The maximum number of entries passed to the state machine and not yet applied.
    pub apply_inflight: u32,
    /// The limit on the payload bytes of log entries cached in memory.
    pub tail_bytes: u64,
    /// Whether leader leases are enabled when the group is bootstrapped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: bool,
    /// The maximum clock drift that leases assume, in parts per million. 0 selects the default of
    /// 1,000.
    #[serde(default, skip_serializing_if = "is_default")]
    pub clock_error_ppm: u32,
}

impl Knobs {
    /// Returns the effective maximum clock drift that leases assume, in parts per million.
    #[must_use]
    pub const fn clock_error(&self) -> u32 {
        if self.clock_error_ppm == 0 { 1_000 } else { self.clock_error_ppm }
    }
}

/// The distributions of message delays and network faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetPlan {
    /// The minimum delay of a message, in nanoseconds.
    pub delay_min_ns: Ns,
    /// The mean of the exponentially distributed delay that is added to the minimum, in
    /// nanoseconds.
    pub delay_mean_ns: Ns,
    /// The probability that a message gets an additional tail latency.
    pub tail: Chance,
    /// The minimum tail latency, in nanoseconds.
    pub tail_min_ns: Ns,
    /// The maximum tail latency, in nanoseconds.
    pub tail_max_ns: Ns,
    /// The probability that a message is dropped.
    pub loss: Chance,
    /// The length of a loss burst in messages, or 0 or 1 for independent losses.
    pub loss_burst: u32,
    /// The probability that a message is duplicated.
    pub duplicate: Chance,
    /// The maximum number of duplicates of one message, at most 3.
    pub duplicate_max: u32,
    /// The limit on the delay that a late duplicate has in addition to `delay_min_ns`, in nanoseconds.
    /// Half of all duplicates are late.
    pub duplicate_late_ns: Ns,
    /// The probability that a message is held back for a long time.
    pub hold: Chance,
    /// The maximum time for which a message is held back, in nanoseconds.
    pub hold_max_ns: Ns,
}

/// The distributions of disk latencies and disk faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskPlan {
    /// The minimum latency of a write, in nanoseconds.
    pub latency_min_ns: Ns,
    /// The mean of the exponentially distributed latency that is added to the minimum, in
    /// nanoseconds.
    pub latency_mean_ns: Ns,
    /// The probability that a disk operation stalls.
    pub stall: Chance,
    /// The minimum duration of a stall, in nanoseconds.
    pub stall_min_ns: Ns,
    /// The maximum duration of a stall, in nanoseconds.
    pub stall_max_ns: Ns,
    /// Whether writes may complete out of order.
    pub reorder: bool,
    /// The mean time to apply one entry, in nanoseconds.
    pub apply_mean_ns: Ns,
    /// The id of the node with a slow disk and state machine, or 0 for none.
    pub slow_node: u64,
    /// The factor by which the slow node's latencies are multiplied.
    pub slow_factor: u32,
}

/// The rates and durations of clogs, partitions, crashes and pauses, and the clock drift. An
/// interval of 0 disables that fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedPlan {
    /// The mean interval between the clogs of each link, in nanoseconds. A clog makes the link hold its
    /// messages back. All links together get at most one clog per election timeout on average.
    pub clog_gap_ns: Ns,
    /// The mean duration of a clog, in nanoseconds.
    pub clog_mean_ns: Ns,
    /// The number of messages that a clogged link holds. Further messages are dropped.
    pub clog_capacity: u32,
    /// The mean interval between partitions, in nanoseconds.
    pub partition_gap_ns: Ns,
    /// The minimum duration of a partition, in nanoseconds.
    pub partition_min_ns: Ns,
    /// The mean of the exponentially distributed time that is added to a partition's minimum
    /// duration, in nanoseconds.
    pub partition_mean_ns: Ns,
    /// Whether about half of the partitions also drop the messages that are in flight.
    pub partition_drops: bool,
    /// The mean interval between crashes, in nanoseconds.
    pub crash_gap_ns: Ns,
    /// The maximum downtime after a crash, in nanoseconds. After 30% of crashes the node restarts
    /// immediately.
    pub down_max_ns: Ns,
    /// Whether a crash may be a process kill.
    pub kill: bool,
    /// Whether a crash may be a power loss.
    pub power_loss: bool,
    /// The mean interval between power losses of the whole cluster, in nanoseconds.
    pub cluster_power_gap_ns: Ns,
    /// Whether the crashes generated from `crash_gap_ns` may take down a quorum. Other faults may do
    /// so regardless.
    pub quorum_loss: bool,
    /// The mean interval between process pauses, in nanoseconds.
    pub pause_gap_ns: Ns,
    /// The maximum duration of a pause, in nanoseconds.
    pub pause_max_ns: Ns,
    /// The maximum clock drift, in parts per billion.
    pub drift_ppb: u32,
}

/// The snapshot settings and snapshot faults of a run. With all fields at 0, the number of entries
/// triggers no snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPlan {
    /// The number of applied entries between snapshots.
    pub every_entries: u32,
    /// The number of entries that are retained before a snapshot when the log is compacted.
    pub keep_entries: u32,
    /// One in this many attempts to take a snapshot fails. 0 means never.
    pub fail_one_in: u32,
    /// One in this many snapshot transfers is rejected by an overloaded receiver. 0 means never.
    pub refuse_one_in: u32,
}

/// The rates of membership and leadership requests. An interval of 0 disables those requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatePlan {
    /// The mean interval between changes of membership or settings, in nanoseconds.
    pub change_gap_ns: Ns,
    /// The number of spare nodes that may be added. Their ids follow those of the initial voters.
    pub spares: u32,
    /// Whether witnesses (members without data) may be added.
    pub witnesses: bool,
    /// The mean interval between leadership requests, in nanoseconds.
    pub lead_gap_ns: Ns,
}

/// The protocol versions (levels) of the nodes in a mixed-version run. By default all nodes run the
/// newest version and messages are not serialized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionPlan {
    /// The nodes that start with the previous protocol version, in ascending order.
    pub old: Vec<u64>,
    /// The mean interval between upgrades or downgrades, in nanoseconds.
    pub gap_ns: Ns,
    /// Whether operators break the upgrade rules. They then downgrade to a level that cannot read
    /// existing entries, and skip an entry while some node does not support skips.
    pub hostile: bool,
    /// Whether all nodes are upgraded to the newest protocol version when fault injection ends.
    /// Otherwise they are upgraded only if an older version could keep the cluster from recovering,
    /// for example because a log contains an entry that needs the newest.
    pub finish: bool,
}

/// The rate of poison commands, which no state machine can apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoisonPlan {
    /// The mean interval between poison commands in nanoseconds, or 0 for none.
    pub gap_ns: Ns,
}

/// The rate of permanent disk losses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacePlan {
    /// The mean interval between disk losses in nanoseconds, or 0 for none. Only one node is
    /// replaced at a time.
    pub gap_ns: Ns,
}

/// The timing of the permanent loss of a majority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// The mean time until the majority is lost in nanoseconds, or 0 for never. This happens at
    /// most once per run.
    pub gap_ns: Ns,
}

/// A node's admission limits for writes and reads. With all fields at 0, the system uses its
/// defaults, which the workload never reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionPlan {
    /// The maximum number of proposals that are accepted but not yet applied.
    pub proposals: u32,
    /// The maximum number of deferred proposals, which wait to be appended because they have low
    /// priority or the node is a candidate.
    pub deferred: u32,
    /// The maximum payload bytes of deferred proposals.
    pub deferred_bytes: u64,
    /// The maximum number of pending reads.
    pub reads: u32,
    /// The number of committed but unapplied entries at which new requests are rejected.
    pub apply_queue: u32,
    /// The payload bytes of committed but unapplied entries at which new requests are rejected.
    pub apply_queue_bytes: u64,
    /// The maximum payload bytes passed to the state machine and not yet applied.
    pub apply_inflight_bytes: u64,
    /// The maximum number of entries held in memory. It is raised to the size of one append if
    /// necessary.
    pub tail_entries: u32,
    /// The time for which low-priority proposals are collected into a batch, in nanoseconds.
    pub batch_ns: Ns,
    /// The number of low-priority proposals at which a batch is appended without further delay.
    pub batch: u32,
    /// Whether a candidate buffers proposals until its election is decided.
    pub keep: bool,
}

/// The rate of full stores and failed writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PressurePlan {
    /// The mean interval between these faults in nanoseconds, or 0 for none.
    pub gap_ns: Ns,
    /// The mean time until a full store has room again, in nanoseconds.
    pub full_mean_ns: Ns,
}

/// The rate at which the transport reports unreachable peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachablePlan {
    /// The mean interval between reports in nanoseconds, or 0 for none.
    pub gap_ns: Ns,
}

/// The rate at which operators disable nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisablePlan {
    /// The mean interval between requests to disable or shut down a node in nanoseconds, or 0 for
    /// none.
    pub gap_ns: Ns,
    /// The maximum time for which a node stays disabled, in nanoseconds.
    pub off_max_ns: Ns,
}

/// Snapshot triggers other than the entry count, and the limit on transfers. With all fields at 0,
/// there are no other triggers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyPlan {
    /// A snapshot is taken when the log has grown to this multiple of the size of the last
    /// snapshot.
    pub growth: u32,
    /// The maximum number of concurrent snapshot transfers to peers.
    pub sends: u32,
    /// The mean interval between operator requests for a snapshot, in nanoseconds.
    pub ask_gap_ns: Ns,
}

/// The rate and options of conditional membership changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionPlan {
    /// The mean interval between conditional changes in nanoseconds, or 0 for none.
    pub gap_ns: Ns,
    /// Whether voters may be converted to witnesses.
    pub witnesses: bool,
    /// Whether a witness receives an entry only after a voter other than the leader has stored its
    /// data.
    pub after_copy: bool,
    /// The number of entries by which a peer may lag and still count as caught up.
    pub ready_lag: u32,
}

/// The parameters for bootstrapping the group during the run. If `index` is 0, the group already
/// exists when the run starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundingPlan {
    /// The index of the initial snapshot, after which the group's log starts.
    pub index: u64,
    /// The term of the initial snapshot.
    pub term: u64,
    /// The maximum delay between a node's start and its bootstrap by an operator, in nanoseconds.
    pub late_max_ns: Ns,
}

/// The parameters of the client workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkPlan {
    /// The number of clients.
    pub clients: u32,
    /// The number of distinct keys.
    pub keys: u32,
    /// The total number of operations of all clients.
    pub ops: u32,
    /// The mean pause between a client's operations, in nanoseconds.
    pub think_mean_ns: Ns,
    /// The number of operations in a burst, or 0 for no bursts.
    pub burst: u32,
    /// The time after which a client abandons an attempt, in nanoseconds.
    pub timeout_ns: Ns,
    /// The maximum padding added to a command, in bytes.
    pub padding: u32,
}

/// The settings of one run: the cluster size, the Raft settings, the workload and the fault rates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The name of the profile from which the plan was generated.
    pub profile: String,
    /// The number of initial voters. Their ids are 1 to this value.
    pub voters: u32,
    /// The strategy by which the common kinds of fault were chosen: `calm` (none), `single-axis`
    /// (one), `everything` (all) or `swarm` (a random subset). A focused plan has the name of its
    /// theme instead, such as `elections`.
    pub stratum: String,
    /// The names of the enabled kinds of fault, in the order of [`AxisId::ALL`].
    pub axes: Vec<String>,
    /// The maximum duration of the fault phase, in nanoseconds.
    pub chaos_ns: Ns,
    /// The number of events after which the run ends as inconclusive.
    pub events_max: u64,
    /// Whether only a random quorum is healed after the fault phase, rather than all nodes. The
    /// system `runtime` heals the other nodes once the quorum has made progress, or immediately if the
    /// quorum may need them.
    pub heal_quorum_only: bool,
    /// Whether generated faults may start immediately, rather than after three election timeouts.
    pub chaos_from_start: bool,
    /// The Raft settings.
    pub knobs: Knobs,
    /// The message delays and network faults.
    pub net: NetPlan,
    /// The disk latencies and disk faults.
    pub disk: DiskPlan,
    /// The rates of clogs, partitions, crashes and pauses, and the clock drift.
    pub timed: TimedPlan,
    /// The client workload.
    pub work: WorkPlan,
    /// The snapshot frequency and snapshot faults.
    #[serde(default, skip_serializing_if = "is_default")]
    pub snapshots: SnapshotPlan,
    /// The rates of membership and leadership requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub operate: OperatePlan,
    /// The nodes' protocol versions, and their upgrades and downgrades, in a mixed-version run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: VersionPlan,
    /// The rate of commands that no state machine can apply.
    #[serde(default, skip_serializing_if = "is_default")]
    pub poison: PoisonPlan,
    /// The rate of permanent disk losses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replace: ReplacePlan,
    /// The timing of the permanent loss of a majority.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recovery: RecoveryPlan,
    /// The admission limits for client requests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub admission: AdmissionPlan,
    /// The rate of full stores and failed writes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pressure: PressurePlan,
    /// The rate at which the transport reports unreachable peers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreachable: UnreachablePlan,
    /// The rate at which operators disable nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disable: DisablePlan,
    /// The snapshot triggers other than the entry count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: PolicyPlan,
    /// The rate and options of conditional membership changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub conditions: ConditionPlan,
    /// The parameters for bootstrapping the group during the run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub founding: FoundingPlan,
    /// The locations of nodes and clients, and the latency and bandwidth between them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub regions: Regions,
    /// Whether faults continue until the time of healing even if all clients have finished.
    #[serde(default, skip_serializing_if = "is_default")]
    pub until_heal: bool,
    /// Whether clients send every read without `ReadHow::anywhere` to the presumed leader.
    /// Otherwise one such read in four goes to a random node, to expose stale reads.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reads_at_leader: bool,
}

impl Plan {
    /// Returns the total number of nodes: the initial voters plus the spares.
    #[must_use]
    pub const fn nodes(&self) -> u32 {
        self.voters + self.operate.spares
    }

    /// Returns the maximum number of entries that are retained for lagging members.
    #[must_use]
    pub fn retained_entries(&self) -> u64 {
        u64::from(self.snapshots.keep_entries).saturating_mul(4).max(64)
    }

    /// Returns whether the plan includes random membership changes.
    #[must_use]
    pub fn members_change(&self) -> bool {
        self.has(AxisId::Membership) || self.has(AxisId::ConditionalChanges)
    }

    /// Returns whether this plan enables the kind of fault `axis`.
    #[must_use]
    pub fn has(&self, axis: AxisId) -> bool {
        self.axes.iter().any(|name| name == axis.name())
    }

    /// Serializes this plan with every field, including those that files omit.
    #[doc(hidden)]
    pub fn with_all_fields(&self) -> Value {
        let mut tree = json!(self);
        tree["knobs"]["lease"] = json!(self.knobs.lease);
        tree["knobs"]["clock_error_ppm"] = json!(self.knobs.clock_error_ppm);
        tree["snapshots"] = json!(self.snapshots);
        tree["operate"] = json!(self.operate);
        tree["versions"] = json!(self.versions);
        tree["poison"] = json!(self.poison);
        tree["replace"] = json!(self.replace);
        tree["recovery"] = json!(self.recovery);
        tree["admission"] = json!(self.admission);
        tree["pressure"] = json!(self.pressure);
        tree["unreachable"] = json!(self.unreachable);
        tree["disable"] = json!(self.disable);
        tree["policy"] = json!(self.policy);
        tree["conditions"] = json!(self.conditions);
        tree["founding"] = json!(self.founding);
        tree["regions"] = json!(self.regions);
        tree["until_heal"] = json!(self.until_heal);
        tree["reads_at_leader"] = json!(self.reads_at_leader);
        tree
    }

    /// Reads the result of [`Plan::with_all_fields`], or returns `None` if a value does not fit its field.
    #[doc(hidden)]
    pub fn of_all_fields(tree: &Value) -> Option<Self> {
        Self::deserialize(tree).ok()
    }
}
