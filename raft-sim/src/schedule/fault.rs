//! The faults that a schedule injects at fixed times.

use serde::{Deserialize, Serialize};

use super::{
    Operation, is_default,
    strike::{Demand, Hanging, Moment, Oddity, Strike},
};
use crate::units::Ns;

/// A fault that begins at a time. Kinds are an open enumeration: unknown ones are kept and
/// reported as not applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedFault {
    /// Id within the schedule; stable under edits.
    pub id: u64,
    /// World time it begins.
    pub at_ns: Ns,
    /// What happens.
    pub fault: Fault,
}

/// Kinds of timed faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Fault {
    /// One-way links `from → to` stop delivering until `for_ns` has passed.
    Cut {
        /// Shape it came from, for people (`isolate-one`, `bridge`, …).
        shape: String,
        /// Directed pairs that are cut. Empty with shape `isolate-leader`: all links of whoever
        /// leads at that moment.
        links: Vec<(u64, u64)>,
        /// How long.
        for_ns: Ns,
        /// Whether messages already under way on these links are dropped.
        drop_inflight: bool,
    },
    /// A link keeps its messages and delivers them at the end; above `capacity` they are dropped.
    Clog {
        /// Sender.
        from: u64,
        /// Receiver.
        to: u64,
        /// How long.
        for_ns: Ns,
        /// Messages kept.
        capacity: u32,
    },
    /// The process is killed; writes already handed to the disk complete.
    Kill {
        /// Node.
        node: u64,
        /// Time down.
        down_ns: Ns,
        /// Dies again while recovering, this long after its restart; 0 for no.
        again_after_ns: Ns,
    },
    /// Power loss: writes not yet complete are subject to the power-loss fate.
    PowerLoss {
        /// Nodes, all at the same instant.
        nodes: Vec<u64>,
        /// Time down of each, in the order of `nodes`.
        down_ns: Vec<Ns>,
    },
    /// The process stands still; inputs and timers wait.
    Pause {
        /// Node.
        node: u64,
        /// How long.
        for_ns: Ns,
    },
    /// An operator's request.
    Operate {
        /// Which node is asked; 0 for whoever leads at that moment.
        node: u64,
        /// What for.
        what: Operation,
    },
    /// The node is stopped, and started with the release of another protocol level.
    Relevel {
        /// Node.
        node: u64,
        /// Its level from now on.
        level: u8,
        /// Time down.
        down_ns: Ns,
        /// Even below the level of entries that are in some log already.
        #[serde(default, skip_serializing_if = "is_default")]
        hostile: bool,
    },
    /// The node stops and its disk is gone for good; an operator replaces it.
    LoseDisk {
        /// Node.
        node: u64,
    },
    /// So many nodes are lost that the others are no quorum, and an operator has those go on by
    /// plan. The lost are never taken back.
    LoseMajority {
        /// Who is lost.
        nodes: Vec<u64>,
        /// They are not dead: their links to the survivors are cut, and they go on.
        #[serde(default, skip_serializing_if = "is_default")]
        alive: bool,
        /// How long until the operator gives them up.
        plan_after_ns: Ns,
        /// How long after that they are heard again; 0 for never.
        #[serde(default, skip_serializing_if = "is_default")]
        back_after_ns: Ns,
    },
    /// The next command that any machine comes to makes every machine fail.
    Poison {},
    /// From now on this waits for its moment, and then strikes once.
    AtMoment {
        /// What has to happen.
        moment: Moment,
        /// To which node; 0 for any.
        #[serde(default, skip_serializing_if = "is_default")]
        node: u64,
        /// How many outputs of that step are still carried out.
        #[serde(default, skip_serializing_if = "is_default")]
        after_outputs: u64,
        /// What strikes it.
        strike: Strike,
        /// How long it is down, cut off or rushed.
        for_ns: Ns,
    },
    /// A disk or a machine hangs without an error.
    Hang {
        /// Whose.
        node: u64,
        /// Which of them.
        what: Hanging,
        /// How long; 0 for good, if the others are a quorum.
        for_ns: Ns,
    },
    /// The machine of one node fails at the next command, as without memory; those of others
    /// run it.
    BreakMachine {
        /// Whose.
        node: u64,
        /// An operator takes the command for one that no machine can run, and has it skipped.
        #[serde(default, skip_serializing_if = "is_default")]
        skipped: bool,
    },
    /// The disk of a node that was removed for good is emptied, and the node goes on under the name
    /// and the life that it had.
    WipeRemoved {
        /// Whose.
        node: u64,
    },
    /// One member is unlike the others, from the start to the end.
    Unlike {
        /// Which.
        node: u64,
        /// In what.
        how: Oddity,
    },
    /// Work of an operator when all is mended: one after the other, under a leader that stays.
    Upkeep {
        /// Who is asked; 0 for whoever leads.
        #[serde(default, skip_serializing_if = "is_default")]
        node: u64,
        /// What for.
        what: Operation,
    },
    /// Every write takes at least so long, on each disk, and also when all else is mended.
    SlowDisks {
        /// So long.
        write_ns: Ns,
    },
    /// Snapshots travel in chunks, where the system's drivers can do that.
    Chunks {
        /// Bytes of one.
        bytes: u32,
        /// So many on their way at once.
        window: u32,
    },
    /// The run is held to all that is promised: `healthy` and `same-after-restart` judge it, and
    /// others by their stricter forms.
    Strict {
        /// What else is asked for.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        also: Vec<Demand>,
    },
    /// Anything this version does not know: kept as it is, applied as nothing, counted as refused.
    #[serde(skip)]
    Unknown(serde_json::Value),
}
