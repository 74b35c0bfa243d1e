//! Faults that are triggered by protocol events, per-node overrides, and the optional checks of a
//! strict run.
//!
//! Many bugs need a coincidence, such as a membership change, a lost log suffix and a returning
//! disk. Faults at random times rarely produce one, so triggered faults fire in the very step in
//! which the chosen event occurs.

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{IntoDeserializer, value},
};

use crate::point::Point;

/// A protocol event on a node that can trigger a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Moment {
    /// The node becomes leader.
    Elected,
    /// The node writes a configuration entry.
    ChangeWritten,
    /// The node accepts an operator's request. In the system `runtime`, only a change of membership
    /// or settings and a leadership transfer count.
    OperationAccepted,
    /// The node accepts a client command.
    ProposalAccepted,
    /// The node writes its vote for another node.
    VoteWritten,
    /// The node truncates its log.
    TailCut,
    /// The node writes a snapshot, which may replace its log.
    SnapshotWritten,
    /// The node passes a snapshot to its state machine for installation.
    InstallBegun,
    /// A server of the runtime or a driver is recovering its data directory after a restart.
    Recovering,
    /// A server of the runtime or a driver creates a file, such as the next segment of its log.
    FileCreated,
    /// A server of the runtime or a driver reads entries from its disk.
    DiskRead,
    /// A driver boots its node from a disk that has a log.
    Booted,
    /// The run reaches this coverage point, such as a decision of the runtime. A schedule gives the name of
    /// the point. Drivers do not have these moments.
    #[serde(skip)]
    Point(Point),
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Point(point) => point.serialize(serializer),
            _ => Self::serialize(self, serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Moment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let point: Result<_, value::Error> = Point::deserialize(name.as_str().into_deserializer());
        point.map(Self::Point).or_else(|_| Self::deserialize(name.into_deserializer()))
    }
}

/// The fault that is injected on a node when a [`Moment`] occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Strike {
    /// The node's process is killed.
    Kill,
    /// The node loses power. Some of its pending writes and all of its in-flight messages are lost.
    PowerLoss,
    /// All nodes lose power.
    PowerLossOfAll,
    /// The node is partitioned. Its in-flight messages are lost, except in the system `runtime`.
    CutOff,
    /// The node receives old messages again, possibly from much earlier terms. The system `runtime`
    /// resets the node's connections instead.
    OldMessages,
    /// All idle clients immediately send requests to the node, and skip their think time for a while.
    /// The system `runtime` resets the node's connections instead.
    Rush,
}

/// A way in which one node differs from the others for the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Oddity {
    /// The node's size limits are a fraction of those in the plan.
    Smaller {
        /// The divisor applied to the limits.
        by: u32,
    },
    /// The timeouts in the node's own options differ from those in the group's settings.
    Timeouts {
        /// The node's timeouts, as a percentage of those in the plan.
        percent: u32,
    },
    /// The node's state machine is durable and survives restarts.
    DurableMachine,
    /// The node's store never compacts its log, even when allowed to.
    KeepsAll,
    /// The node's store has limited room for the log, and its driver reports when it is full.
    SmallStore {
        /// The capacity of the store, in bytes.
        bytes: u64,
    },
    /// The node has its own byte limits for its log.
    LogBytes(LogBytes),
    /// The node is started without being given the label (the number attached by the proposer) of
    /// its last log entry.
    TellsNoLabel,
    /// The node's driver omits the configuration and settings entries when the node starts, until
    /// an error prompts it to supply them.
    ForgetsMarks,
    /// If the node loses its disk, it restarts with an empty one before its old incarnation is
    /// removed from the group.
    ComesUnannounced,
    /// The node has option overrides that a plan cannot express.
    Tuned(Tuning),
    /// The first attempt at each snapshot installation fails, and the driver reports the failure.
    FailsInstalls,
    /// If the node loses a disk that all other nodes have bound, it restarts with an empty one under
    /// its old incarnation. In a run with such a node, all disks have ids.
    KeepsIncarnation,
}

/// Option overrides for one node. A value of 0 keeps the option as the plan sets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tuning {
    /// The maximum number of entries retained for lagging members.
    pub retained_entries: u64,
    /// The number of entries by which the node must be behind to report itself as lagging.
    pub lagging_entries: u64,
    /// The number of entries by which a member may lag and still be promoted or receive leadership.
    pub ready_lag: u64,
    /// The maximum number of distinct terms in the node's log.
    pub term_runs: u32,
    /// Whether the node's request timeout is shorter than the heartbeat interval.
    pub impatient: bool,
    /// Whether low-priority proposals on this node also get a label, which is a sequence number
    /// attached to the entry.
    pub labels_all: bool,
}

/// The byte limits of one node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogBytes {
    /// The payload bytes retained before the newest snapshot.
    pub keep: u64,
    /// The payload bytes retained for lagging members, and after a snapshot that is being sent to
    /// one.
    pub retained: u64,
    /// A snapshot is taken when the log has grown to this multiple of the size of the last snapshot. The
    /// plan's multiple applies instead if it is larger, and the trigger is off if both are 0.
    pub growth: u32,
}

/// A component of a node that can hang without reporting an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hanging {
    /// The disk: writes do not complete.
    Disk,
    /// The state machine: entries are not applied.
    Machine,
}

/// An optional check of a strict run.
///
/// A schedule lists the checks that it enables, so adding a new check does not change the verdict
/// of a stored schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Demand {
    /// The staleness that a local read reports must bound the age of the data, not merely the time
    /// since the last message from a leader.
    DataAge,
    /// A snapshot request that was accepted must produce a snapshot, even if nothing is written
    /// afterwards.
    PromisedSnapshots,
    /// A slow disk or peer must not be treated as failed: a read or transfer is not repeated over
    /// and over while the first attempt is in flight.
    Frugality,
    /// A read is confirmed only after a quorum has responded to a message that was sent after the
    /// read arrived.
    ConfirmedReads,
    /// A quorum of healthy, connected members must commit client requests, even while other members
    /// are faulty.
    Progress,
    /// A node must not wait for something that cannot happen:
    ///
    /// - A sole voter starts its election immediately.
    /// - Pending requests end when the state machine that they wait for fails.
    /// - A read does not wait long for an uncommitted index.
    /// - A vote promise expires.
    Promptness,
    /// The entries after a snapshot are retained while it is being transferred, and a returning
    /// member that needs a snapshot gets one immediately.
    Supply,
    /// A joining member does not vote too early, a member drops its data only after that change is
    /// committed, and witnesses do not get ahead of the replicated data.
    Seats,
    /// No more data is in flight to a peer than it can hold, and the log is read from disk in
    /// reasonably large batches.
    Portions,
    /// A node's reported lag, lease state and leadership transfer state are accurate.
    Truth,
    /// The simulator repairs less and avoids fewer situations:
    ///
    /// - A state machine that failed on only one node stays failed.
    /// - Members join while old releases are running, and return without an explicit incarnation.
    /// - Reads from a hanging disk hang too.
    Endurance,
    /// Every rejection gives a true reason, the leader rejects requests that it knows to be
    /// harmful, and a voter never waits for a snapshot while non-voters are served first.
    Reasons,
}
