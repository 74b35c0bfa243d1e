//! Founding a group, and going on with one that lost its majority.

use alloc::vec::Vec;
use core::fmt;

use crate::{
    base::text,
    membership::configuration::{Configuration, ConfigurationError},
    options::OptionsError,
    settings::Settings,
    snapshot::meta::SnapshotMeta,
    types::{Incarnation, Lifecycle, LogIndex, LogPosition, NodeId, RecoveryEpoch, StageId, Term},
};

/// What a group is born with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Bootstrap {
    /// The members. Of several voters each one's incarnation is stated
    /// ([`Configuration::with_lives`]): one that is reached by a leader before it is founded could
    /// otherwise not be told from one that lost its disk, and would have no vote.
    pub configuration: Configuration,
    /// Where its log begins: after a synthetic snapshot here. Usually 1/1.
    pub position: LogPosition,
    /// The group's settings; `None` takes them from the options, which must then be the same on all
    /// disks that found it: they are part of the cluster's identity.
    pub settings: Option<Settings>,
    /// The machine's first data, staged by the driver; `None` for an empty machine.
    pub stage: Option<StageId>,
    /// Digest of that data; part of the cluster's identity.
    pub digest: u64,
    /// Bytes of that data.
    pub size_bytes: u64,
}

impl Bootstrap {
    /// These members, and an empty machine.
    #[must_use]
    pub const fn new(configuration: Configuration) -> Self {
        let position = LogPosition::new(Term(1), LogIndex(1));
        Self { configuration, position, settings: None, stage: None, digest: 0, size_bytes: 0 }
    }

    /// Begins with the data of a snapshot of another group, which lies in the file of `stage`.
    #[must_use]
    pub fn with_data(self, stage: StageId, of: &SnapshotMeta) -> Self {
        let SnapshotMeta { position, digest, size_bytes, .. } = *of;
        Self { position, stage: Some(stage), digest, size_bytes, ..self }
    }
}

/// Why a configuration, or what comes with it, cannot found a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Unfit {
    /// It is blank.
    Blank,
    /// It is joint: a group is not born in the middle of a change.
    Joint,
    /// It lists recoveries that a new group cannot have been through.
    Recoveries,
    /// It states another incarnation of this disk.
    Incarnation(Incarnation),
    /// It does not state the incarnation of this voter's disk.
    Life(NodeId),
    /// The position needs a term and an index above 0, below a quarter of the number range.
    Position(LogPosition),
    /// The settings contradict each other or this node's options.
    Settings(OptionsError),
    /// The size of the machine's first data is not filled in
    /// ([`SnapshotMeta::SIZE_UNKNOWN`](crate::SnapshotMeta::SIZE_UNKNOWN)).
    SizeUnknown,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => f.write_str("the configuration has no members"),
            Self::Joint => f.write_str("the configuration is joint; pass a single set of voters"),
            Self::Recoveries => f.write_str(
                "the configuration lists unsafe recoveries, which a new group cannot have",
            ),
            Self::Incarnation(other) => write!(
                f,
                "the configuration lists this node with incarnation {other}, but its disk has \
                 another"
            ),
            Self::Life(node) => write!(
                f,
                "the configuration has no incarnation for {node}; use \
                 `Configuration::with_lives`"
            ),
            Self::Position(at) => write!(
                f,
                "a log cannot start at position {at}; term and index must be above 0 and within \
                 range"
            ),
            Self::Settings(error) => write!(f, "{error}"),
            Self::SizeUnknown => {
                f.write_str("size_bytes is not set; pass the size of the initial data")
            }
        }
    }
}

/// What stands in the way of a bootstrap on a disk that should be empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Leftover {
    /// A term: a leader of some group was heard here.
    Term(Term),
    /// A recovery epoch.
    Epoch(RecoveryEpoch),
}

impl fmt::Display for Leftover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Term(term) => write!(f, "term {term}"),
            Self::Epoch(epoch) => write!(f, "recovery epoch {}", epoch.number),
        }
    }
}

/// Why a bootstrap was refused. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum BootstrapError {
    /// The node already belongs to a group.
    AlreadyBootstrapped,
    /// The disk is not empty: wipe it, or let its group take the node in.
    NotEmpty(Leftover),
    /// This node is not among the voters that hold data; bootstrap one that is.
    SelfNotVoter,
    /// Correct the arguments.
    InvalidConfig(Unfit),
    /// The node is out of service or halted.
    WrongRole(Lifecycle),
    /// Too many operations are open; wait for one to end.
    Busy,
}

impl fmt::Display for BootstrapError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyBootstrapped => {
                f.write_str("this node already belongs to a group and needs no bootstrap")
            }
            Self::NotEmpty(what) => write!(
                f,
                "the disk is not empty: it holds {what}; wipe it, or add the node to its group"
            ),
            Self::SelfNotVoter => f.write_str(
                "this node is not a voter with data in the configuration; bootstrap a node that \
                 is",
            ),
            Self::InvalidConfig(why) => write!(f, "the bootstrap arguments are invalid: {why}"),
            Self::WrongRole(lifecycle) => {
                write!(f, "this node is {lifecycle}; only a running node can be bootstrapped")
            }
            Self::Busy => f.write_str(text::BUSY),
        }
    }
}

impl core::error::Error for BootstrapError {}

/// An operator's plan to go on without a majority; the same for every survivor.
/// [`RecoveryPlan::choose`] makes one from what was found on the survivors' disks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RecoveryPlan {
    /// The operator accepts that committed data may be lost.
    pub data_may_be_lost: bool,
    /// Who is left, ascending.
    pub survivors: Vec<NodeId>,
    /// Who carries it out: the survivor with the highest last position.
    pub keep: NodeId,
    /// Its last position as inspected.
    pub last: LogPosition,
    /// The highest term of any survivor.
    pub term: Term,
    /// The epoch it founds.
    pub epoch: RecoveryEpoch,
}

/// Why a recovery was refused. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum RecoveryError {
    /// The plan does not say that data may be lost.
    NotAcknowledged,
    /// The plan is carried out at another node, and accepted here.
    NotKeeper {
        /// Where.
        keep: NodeId,
    },
    /// This node carries the plan out; it does not accept it.
    IsKeeper,
    /// This node, or the one that carries the plan out, is not among the survivors.
    NotSurvivor(NodeId),
    /// A survivor is no member of the configuration in force here.
    NotMember(NodeId),
    /// The node to carry it out holds no data.
    KeeperIsWitness,
    /// The log ends elsewhere than the plan says: inspect again.
    LogMoved {
        /// Where it ends.
        last: LogPosition,
    },
    /// The end of the log is not durable yet; try again.
    NotDurable,
    /// The term is above the plan's: inspect again.
    TermMoved {
        /// The term.
        term: Term,
    },
    /// The plan's epoch is not above the one in force here. Of two plans with one number the first
    /// holds; a plan with a greater number replaces it.
    OldEpoch {
        /// The epoch in force.
        have: RecoveryEpoch,
    },
    /// The survivors are no configuration.
    Configuration(ConfigurationError),
    /// This node does not take part, or belongs to no group.
    WrongLifecycle(Lifecycle),
    /// This disk belongs to no group.
    NotInGroup,
    /// Term or index are at the end of their range, or the log holds too many terms.
    NumberRange,
    /// Too many operations are open; wait for one to end.
    Busy,
}

impl fmt::Display for RecoveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAcknowledged => f.write_str(
                "unsafe recovery can lose data; set data_may_be_lost in the plan to confirm",
            ),
            Self::NotKeeper { keep } => write!(
                f,
                "the plan keeps the log of {keep}; call `accept_recovery` on this node instead"
            ),
            Self::IsKeeper => f.write_str(
                "the plan keeps this node's log; call `unsafe_recover` on this node instead",
            ),
            Self::NotSurvivor(node) => {
                write!(f, "{node} is not among the plan's survivors; make a plan that includes it")
            }
            Self::NotMember(node) => write!(
                f,
                "survivor {node} is not a member according to this node's log; leave it out"
            ),
            Self::KeeperIsWitness => f.write_str(
                "the plan keeps the log of a node without data; choose a survivor with data",
            ),
            Self::LogMoved { last } => write!(
                f,
                "this node's log ends at {last}, which does not fit the plan; inspect the \
                 survivors again"
            ),
            Self::NotDurable => {
                f.write_str("the end of this node's log is not durable yet; retry later")
            }
            Self::TermMoved { term } => write!(
                f,
                "this node is in term {term}, above the plan's term; inspect the survivors \
                 again"
            ),
            Self::OldEpoch { have } => write!(
                f,
                "this node is already in epoch {} (plan {}); a new plan needs a higher epoch",
                have.number, have.plan_id
            ),
            Self::Configuration(error) => {
                write!(f, "the survivors do not form a valid configuration: {error}")
            }
            Self::WrongLifecycle(lifecycle) => {
                write!(f, "this node is {lifecycle} and cannot take part in the recovery")
            }
            Self::NotInGroup => {
                f.write_str("this node's disk belongs to no group; leave it out of the plan")
            }
            Self::NumberRange => f.write_str(text::NUMBER_RANGE),
            Self::Busy => f.write_str(text::BUSY),
        }
    }
}

impl core::error::Error for RecoveryError {}
