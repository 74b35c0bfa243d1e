//! A schedule: everything exceptional that will happen in a run, as data.
//!
//! The schedule alone reproduces a run: client operations, timed faults with ids,
//! and those fates that differ from the ordinary. What it does not list happens the ordinary way,
//! drawn by key from `key`. It can be edited by hand: no line depends on another's position.

mod admission;
pub mod axes;
pub mod check;
pub(crate) mod driver;
mod focus;
mod harsh;
pub mod keep;
mod kinds;
mod leanings;
mod operate;
mod ops;
mod partition;
pub mod plan;
pub mod strike;
pub mod swarm;
mod timed;
mod upgrade;

use serde::{Deserialize, Serialize};

use crate::{
    random::prf::RunKey,
    schedule::{
        keep::Kept,
        plan::{Axis, Plan},
        strike::{Demand, Hanging, Moment, Oddity, Strike},
    },
    units::Ns,
    workload::{kv::Call, reads::ReadHow, terms::Terms},
};

/// One client operation: what client `client` does as its `number`-th, `think_ns` after the
/// previous one ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOp {
    /// Client, from 0.
    pub client: u32,
    /// Number within the client, from 0.
    pub number: u32,
    /// Pause before it.
    pub think_ns: Ns,
    /// What it does.
    pub call: Call,
    /// A read: how it is asked for.
    #[serde(default, skip_serializing_if = "ReadHow::is_ordinary")]
    pub how: ReadHow,
    /// What it says besides.
    #[serde(default, skip_serializing_if = "Terms::is_ordinary")]
    pub with: Terms,
}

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
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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
        #[serde(skip_serializing_if = "is_false")]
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
        #[serde(skip_serializing_if = "is_false")]
        alive: bool,
        /// How long until the operator gives them up.
        plan_after_ns: Ns,
        /// How long after that they are heard again; 0 for never.
        #[serde(skip_serializing_if = "is_zero")]
        back_after_ns: Ns,
    },
    /// The next command that any machine comes to makes every machine fail.
    Poison {},
    /// From now on this waits for its moment, and then strikes once.
    AtMoment {
        /// What has to happen.
        moment: Moment,
        /// To which node; 0 for any.
        #[serde(skip_serializing_if = "is_zero")]
        node: u64,
        /// How many outputs of that step are still carried out.
        #[serde(skip_serializing_if = "is_zero")]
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
        #[serde(skip_serializing_if = "is_false")]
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
        #[serde(skip_serializing_if = "is_zero")]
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
        #[serde(skip_serializing_if = "Vec::is_empty")]
        also: Vec<Demand>,
    },
    /// Anything this version does not know: kept as it is, applied as nothing, counted as refused.
    #[serde(skip)]
    Unknown(serde_json::Value),
}

/// What operators ask for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Operation {
    /// Add a member that does not vote.
    AddLearner {
        /// Who.
        member: u64,
        /// Without data.
        witness: bool,
    },
    /// Add a member that votes as soon as it has caught up.
    AddVoter {
        /// Who.
        member: u64,
        /// Without data.
        witness: bool,
        /// Which life of its disk; 0 for whichever is heard first.
        #[serde(skip_serializing_if = "is_zero")]
        life: u64,
    },
    /// Let a learner vote.
    Promote {
        /// Who.
        member: u64,
    },
    /// Let a learner vote, whatever it still lacks.
    PromoteNow {
        /// Who.
        member: u64,
    },
    /// A voter stays as a learner.
    Demote {
        /// Who.
        member: u64,
    },
    /// A member leaves.
    Remove {
        /// Who.
        member: u64,
    },
    /// A voter drops its data.
    ToWitness {
        /// Who.
        member: u64,
    },
    /// All voters at once.
    ReplaceVoters {
        /// The new ones, ascending.
        voters: Vec<u64>,
        /// Leaving the joint configuration is a request of its own.
        explicit_leave: bool,
    },
    /// Leave a joint configuration.
    LeaveJoint,
    /// Append the configuration once more.
    Refresh,
    /// Other settings: election timeouts in percent of the plan's, leases on or off.
    Settings {
        /// Percent.
        election_percent: u32,
        /// Leases.
        lease: bool,
    },
    /// Hand leadership over; 0 for the best target.
    Transfer {
        /// To whom.
        to: u64,
        /// Instead of a transfer under way.
        replace: bool,
    },
    /// No transfer after all.
    CancelTransfer,
    /// Campaign now.
    Campaign {
        /// In a term at least so far above the node's own; 0 for the next.
        ahead: u64,
    },
    /// Step down.
    StepDown,
    /// Follow nobody.
    ForgetLeader,
    /// Election priority and whether the node may lead.
    Eligibility {
        /// 0 to 10.
        priority: u8,
        /// May it?
        can_lead: bool,
    },
    /// Leases on or off, and nothing else.
    Lease {
        /// On.
        on: bool,
    },
    /// A change of membership or settings, with a condition.
    Conditional {
        /// What is said to hold.
        expect: Expectation,
        /// Even if too few of the voters that would be left answer.
        force: bool,
        /// The change.
        what: Box<Self>,
    },
    /// Take a snapshot now.
    TakeSnapshot,
    /// Pass over the entry at which the machine failed.
    SkipEntry,
    /// What the store can take: 2 everything, 1 configurations only, 0 nothing.
    Capacity {
        /// Which.
        level: u8,
    },
    /// The transport cannot reach this peer.
    Unreachable {
        /// Which; 0 for whoever in truth cannot be reached.
        peer: u64,
    },
    /// The next write fails.
    FailWrite,
    /// Out of service, or back.
    Disable {
        /// Out of service.
        off: bool,
    },
    /// End in good order, to be started again soon.
    Shutdown,
}

/// What a change says that the configuration is: the present one, or surely another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expectation {
    /// It does not say.
    Nothing,
    /// The index of the present one.
    Index,
    /// The present voters.
    Voters,
    /// Another index.
    OtherIndex,
    /// Other voters.
    OtherVoters,
}

impl Expectation {
    /// Whether it holds.
    #[must_use]
    pub const fn holds(self) -> bool {
        !matches!(self, Self::OtherIndex | Self::OtherVoters)
    }
}

impl Operation {
    /// Those who are to count from then on, or to lead.
    #[must_use]
    pub fn newcomers(&self) -> &[u64] {
        match self {
            Self::AddLearner { member, .. }
            | Self::AddVoter { member, .. }
            | Self::Promote { member }
            | Self::PromoteNow { member }
            | Self::Transfer { to: member, .. } => core::slice::from_ref(member),
            Self::ReplaceVoters { voters, .. } => voters,
            Self::Conditional { what, .. } => what.newcomers(),
            _ => &[],
        }
    }

    /// What it asks for, on whatever condition.
    #[must_use]
    pub const fn unconditional(&self) -> &Self {
        let mut what = self;
        while let Self::Conditional { what: inner, .. } = what {
            what = inner;
        }
        what
    }

    /// The axis it belongs to.
    #[must_use]
    pub const fn axis(&self) -> Axis {
        match self {
            Self::Transfer { .. }
            | Self::CancelTransfer
            | Self::Campaign { .. }
            | Self::Lease { .. }
            | Self::StepDown
            | Self::ForgetLeader
            | Self::Eligibility { .. } => Axis::Leadership,
            Self::TakeSnapshot => Axis::SnapshotPolicy,
            Self::Conditional { .. } => Axis::ConditionalChanges,
            Self::SkipEntry => Axis::Poison,
            Self::Capacity { .. } | Self::FailWrite => Axis::StorePressure,
            Self::Unreachable { .. } => Axis::Unreachable,
            Self::Disable { .. } | Self::Shutdown => Axis::Disable,
            _ => Axis::Membership,
        }
    }
}

/// One exceptional fate, keyed by what it is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Exception {
    /// A message that is lost, copied, or takes another time than the ordinary.
    Message {
        /// Which message.
        id: MessageId,
        /// Lost altogether.
        #[serde(skip_serializing_if = "is_false")]
        lost: bool,
        /// Delay instead of the ordinary one.
        #[serde(skip_serializing_if = "Option::is_none")]
        delay_ns: Option<Ns>,
        /// Extra copies, each with its delay.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        copies_ns: Vec<Ns>,
    },
    /// A disk operation that takes another time than the ordinary.
    Disk {
        /// Which operation.
        id: DiskOpId,
        /// Latency instead.
        latency_ns: Ns,
    },
    /// What power loss leaves of a node's unfinished writes.
    PowerLoss {
        /// Node.
        node: u64,
        /// Which start of the node it ended.
        boot: u64,
        /// How many of the unfinished writes survive, as a prefix.
        keep: u64,
    },
    /// From the end of an event on, chance is another. What was before stays as it was.
    Redraw {
        /// Number of the event.
        after: u64,
        /// Key of all draws from then on.
        key: RunKey,
        /// What is listed counts no more, and the plan's laws draw exceptional fates.
        #[serde(skip_serializing_if = "is_false")]
        drawn: bool,
    },
    /// Anything this version does not know: kept, counted as not applied.
    #[serde(skip)]
    Unknown(serde_json::Value),
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this shape")]
fn is_zero(n: &u64) -> bool {
    *n == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this shape")]
fn is_false(b: &bool) -> bool {
    !*b
}

/// Identity of a message: `nth` counts earlier messages with the same other fields since the
/// sender last changed role or booted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId {
    /// Sender.
    pub from: u64,
    /// Receiver.
    pub to: u64,
    /// Kind number.
    pub kind: u8,
    /// Sender's term.
    pub term: u64,
    /// First log index it is about.
    pub first: u64,
    /// Last log index it is about.
    pub last: u64,
    /// Which one of its like.
    pub nth: u64,
}

/// Identity of a disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskOpId {
    /// Node.
    pub node: u64,
    /// Which start of the node.
    pub boot: u64,
    /// 1 write, 2 read, 3 apply.
    pub kind: u8,
    /// First index touched.
    pub first: u64,
    /// Last index touched.
    pub last: u64,
    /// Which one of its like in this boot.
    pub nth: u64,
}

impl DiskOpId {
    /// A write of hard state, truncation and entries.
    pub const WRITE: u8 = 1;
    /// Reading entries back.
    pub const READ: u8 = 2;
    /// Applying entries to the machine.
    pub const APPLY: u8 = 3;
}

impl Schedule {
    /// The version this code writes and reads.
    pub const VERSION: u32 = 1;

    /// This schedule with every exceptional fate listed, so that it replays without the plan's
    /// laws. Exceptions of unknown kind stay.
    #[must_use]
    pub fn materialised(&self, exceptions: Vec<Exception>) -> Self {
        let unknown = self.exceptions.iter().filter(|e| matches!(e, Exception::Unknown(_)));
        let exceptions = exceptions.into_iter().chain(unknown.cloned()).collect();
        Self { drawn: false, exceptions, ..self.clone() }
    }
}

/// One schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Format version; readers refuse another major version.
    pub version: u32,
    /// System it was made for.
    pub system: String,
    /// Seed token it came from, if any; information only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Key of ordinary draws; as text 32 hex digits.
    pub key: RunKey,
    /// Sizes, tunables and laws of ordinary fates.
    pub plan: Plan,
    /// Whether exceptional fates are drawn by the plan's laws (a fresh seed) or only those listed
    /// below happen (a materialised schedule).
    pub drawn: bool,
    /// World time at which healing begins.
    pub heal_at_ns: Ns,
    /// Nodes of the core that is healed; all others stay down or cut off.
    pub core: Vec<u64>,
    /// Clock rate error of each node, parts per billion, node 1 first.
    pub drift_ppb: Vec<i64>,
    /// Client operations.
    pub ops: Vec<ClientOp>,
    /// Timed faults.
    pub faults: Vec<TimedFault>,
    /// Exceptional fates; only with `drawn: false`.
    #[serde(default)]
    pub exceptions: Vec<Exception>,
    /// Fields this version does not know, kept on rewrite.
    #[serde(flatten)]
    pub unknown: serde_json::Map<String, serde_json::Value>,
    /// Fields deeper inside that this version does not know, kept on rewrite by `trace/files.rs`.
    #[serde(skip)]
    pub kept: Kept,
}
