//! The faults that a schedule injects at fixed times.

use serde::{Deserialize, Serialize};

use super::{
    Incident, Operation, is_default,
    strike::{Demand, Hanging, Moment, Oddity, Strike},
    target,
};
use crate::units::Ns;

/// A fault with its start time. A fault of an unknown kind is preserved and reported as not
/// applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedFault {
    /// The id of the fault, which is unique within the schedule and stable under edits.
    pub id: u64,
    /// The simulated time at which the fault starts, in nanoseconds.
    pub at_ns: Ns,
    /// The fault to inject.
    pub fault: Fault,
}

/// A fault or operator action in a schedule. Nodes are identified by their ids, which start at 1,
/// or by [`Fault::LEADER`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Fault {
    /// A network partition: the given directed links deliver nothing for `for_ns`.
    Cut {
        /// The name of the partition's shape, such as `isolate-one` or `bridge`.
        shape: String,
        /// The `(from, to)` links to cut. If this is empty and the shape is `isolate-leader`, all
        /// links of the current leader are cut.
        #[serde(with = "target")]
        links: Vec<(u64, u64)>,
        /// The duration of the partition, in nanoseconds.
        for_ns: Ns,
        /// Whether messages already in flight on these links are dropped.
        drop_inflight: bool,
    },
    /// A link holds its messages back and delivers them when the fault ends. Messages beyond
    /// `capacity` are dropped.
    Clog {
        /// The sending node.
        #[serde(with = "target")]
        from: u64,
        /// The receiving node.
        #[serde(with = "target")]
        to: u64,
        /// The duration of the clog, in nanoseconds.
        for_ns: Ns,
        /// The maximum number of messages that the link holds.
        capacity: u32,
    },
    /// A node's process is killed. Writes that were already submitted to the disk still complete.
    Kill {
        /// The node to kill.
        #[serde(with = "target")]
        node: u64,
        /// The time until the node restarts, in nanoseconds.
        down_ns: Ns,
        /// The time after the restart at which the node is killed again, in nanoseconds, or 0 for
        /// never.
        again_after_ns: Ns,
    },
    /// Nodes lose power, so writes that are not yet durable may be lost.
    PowerLoss {
        /// The nodes that lose power, all at the same instant.
        #[serde(with = "target")]
        nodes: Vec<u64>,
        /// The time until each node restarts, in nanoseconds and in the order of `nodes`.
        down_ns: Vec<Ns>,
    },
    /// A node's process is paused. Its inputs and timers are delayed until it resumes.
    Pause {
        /// The node to pause.
        #[serde(with = "target")]
        node: u64,
        /// The duration of the pause, in nanoseconds.
        for_ns: Ns,
    },
    /// An operator sends a request to a node.
    Operate {
        /// The node that receives the request, or 0 for the current leader.
        #[serde(with = "target")]
        node: u64,
        /// The request.
        what: Operation,
    },
    /// A node is stopped and restarted with another protocol version, as in an upgrade or
    /// downgrade.
    Relevel {
        /// The node to restart.
        #[serde(with = "target")]
        node: u64,
        /// The protocol version with which the node restarts.
        level: u8,
        /// The time until the node restarts, in nanoseconds.
        down_ns: Ns,
        /// Whether to downgrade even if some log already contains entries that need a newer
        /// protocol version.
        #[serde(default, skip_serializing_if = "is_default")]
        hostile: bool,
    },
    /// A node stops and loses its disk permanently. An operator then replaces it.
    LoseDisk {
        /// The node that loses its disk.
        #[serde(with = "target")]
        node: u64,
    },
    /// Enough nodes are lost that the survivors have no quorum, and an operator recovers the
    /// survivors with a recovery plan. The lost nodes never join the recovered group.
    LoseMajority {
        /// The nodes that are lost.
        #[serde(with = "target")]
        nodes: Vec<u64>,
        /// Whether the lost nodes keep running and are only partitioned from the survivors.
        #[serde(default, skip_serializing_if = "is_default")]
        alive: bool,
        /// The time until the operator starts the recovery, in nanoseconds.
        plan_after_ns: Ns,
        /// The time from the recovery until the lost nodes can reach the survivors again, in
        /// nanoseconds, or 0 for never.
        #[serde(default, skip_serializing_if = "is_default")]
        back_after_ns: Ns,
    },
    /// The next command that any state machine reaches becomes a poison command, on which every
    /// state machine fails.
    Poison {},
    /// A fault that is armed at its start time and fires once, when the given protocol event
    /// occurs.
    AtMoment {
        /// The event that triggers the fault.
        moment: Moment,
        /// The node on which the event must occur, or 0 for any node.
        #[serde(default, skip_serializing_if = "is_default", with = "target")]
        node: u64,
        /// The number of outputs of the triggering step that are executed before a kill or power loss.
        /// For `Recovering` and `FileCreated`, and for every moment of a driver, this counts disk
        /// operations.
        #[serde(default, skip_serializing_if = "is_default")]
        after_outputs: u64,
        /// The fault to inject on that node.
        strike: Strike,
        /// The duration of the outage, partition or client rush, in nanoseconds.
        for_ns: Ns,
    },
    /// A node's disk or state machine hangs without reporting an error.
    Hang {
        /// The affected node.
        #[serde(with = "target")]
        node: u64,
        /// The component that hangs.
        what: Hanging,
        /// The duration of the hang in nanoseconds. 0 means forever, provided that the other nodes form
        /// a quorum. In the system `runtime`, 0 means until healing.
        for_ns: Ns,
    },
    /// One node's state machine fails on its next command, as if it were out of memory. The other
    /// nodes apply the command normally.
    BreakMachine {
        /// The node whose state machine fails.
        #[serde(with = "target")]
        node: u64,
        /// Whether an operator mistakes the command for a poison command and has the group skip it.
        #[serde(default, skip_serializing_if = "is_default")]
        skipped: bool,
    },
    /// The disk of a permanently removed node is wiped, and the node restarts with its old id and,
    /// except in the system `runtime`, its old incarnation.
    WipeRemoved {
        /// The node whose disk is wiped.
        #[serde(with = "target")]
        node: u64,
    },
    /// One node has different options or driver behaviour from the others, for the whole run.
    Unlike {
        /// The affected node.
        #[serde(with = "target")]
        node: u64,
        /// How the node differs.
        how: Oddity,
    },
    /// An operator request that a strict run issues after all faults are healed. These requests run
    /// one at a time, under a stable leader. The system `runtime` issues them in any run, at fixed
    /// intervals.
    Upkeep {
        /// The node that receives the request, or 0 for the current leader.
        #[serde(default, skip_serializing_if = "is_default", with = "target")]
        node: u64,
        /// The request.
        what: Operation,
    },
    /// Every write on every disk has a minimum latency, even after the other faults are healed.
    SlowDisks {
        /// The minimum latency of a write, in nanoseconds.
        write_ns: Ns,
    },
    /// Snapshots are transferred in chunks, if the system supports that.
    Chunks {
        /// The size of one chunk, in bytes.
        bytes: u32,
        /// The maximum number of chunks in flight.
        window: u32,
    },
    /// Makes the run strict: enables the `healthy` and `same-after-restart` oracles and the
    /// stricter forms of the others.
    Strict {
        /// The optional checks to enable as well.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        also: Vec<Demand>,
    },
    /// Something happens around a server or client of `raft-runtime`. Other systems ignore it.
    Incident {
        /// The affected node, or 0 for none. An incident that needs a server then affects n1.
        #[serde(default, skip_serializing_if = "is_default", with = "target")]
        node: u64,
        /// The incident that occurs.
        what: Incident,
        /// The duration of the incident, or the time until a stopped process starts again, in
        /// nanoseconds.
        #[serde(default, skip_serializing_if = "is_default")]
        for_ns: Ns,
    },
    /// A fault of a kind that this version does not know. It is preserved, has no effect, and is
    /// counted as not applied.
    #[serde(skip)]
    Unknown(raft_json::Value),
}

impl Fault {
    /// The `node` of an operator request that goes to the current leader.
    #[doc(hidden)]
    pub const TO_LEADER: u64 = 0;
    /// The `node` of a triggered fault whose moment may occur anywhere.
    #[doc(hidden)]
    pub const ANY_NODE: u64 = 0;
    /// An `after_outputs` that lets a step of ordinary size finish before the fault.
    pub(crate) const AFTER_STEP: u64 = 64;

    /// Returns whether this fault occurs at its start time. The others configure the whole run,
    /// follow healing or are unknown.
    #[doc(hidden)]
    pub const fn is_timed(&self) -> bool {
        !matches!(
            self,
            Self::Unlike { .. }
                | Self::Upkeep { .. }
                | Self::SlowDisks { .. }
                | Self::Chunks { .. }
                | Self::Strict { .. }
                | Self::Unknown(_)
        )
    }
}
