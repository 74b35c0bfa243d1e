//! Requests and errors for bootstrapping a group and for recovering one that has lost its majority.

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

/// The initial state of a new group, passed to `Node::bootstrap`.
///
/// All nodes that bootstrap the same group must use identical values, apart from `stage`, because
/// the cluster id is derived from them.
///
/// # Examples
///
/// ```
/// use raft_core::{Boot, BootId, Bootstrap, ClusterId, Configuration, GroupId, HardState};
/// use raft_core::{Incarnation, Instant, Node, NodeId, Options};
///
/// // Cluster id 0 marks a disk that belongs to no group yet.
/// let disk = HardState::new(ClusterId(0), GroupId(1), NodeId(1), Incarnation(1));
/// let mut node = Node::boot(Options::default(), Boot::blank(BootId(1), 42, disk), Instant(0))?;
///
/// let members = Configuration::with_lives([(NodeId(1), Incarnation(1))])?;
/// node.bootstrap(Instant(0), Bootstrap::new(members))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Bootstrap {
    /// The initial members.
    ///
    /// If there are several voters, each one's incarnation must be given
    /// ([`Configuration::with_lives`]). Otherwise a voter that a leader contacts before it is
    /// bootstrapped could not be distinguished from one that lost its disk, and would not be
    /// allowed to vote.
    pub configuration: Configuration,
    /// The position of the initial snapshot, after which the log starts. Usually term 1, index 1.
    pub position: LogPosition,
    /// The group's initial settings, or `None` to take them from this node's options. They are part
    /// of the cluster id, so they must be equal on all nodes that bootstrap the group.
    pub settings: Option<Settings>,
    /// The id under which the driver has durably stored the initial state machine data, or `None`
    /// for an empty state machine.
    pub stage: Option<StageId>,
    /// The digest of the initial data, or 0 if there is none.
    pub digest: u64,
    /// The size of the initial data in bytes, or 0 if there is none.
    pub size_bytes: u64,
}

impl Bootstrap {
    /// Creates the arguments for a group with the given members and an empty state machine.
    #[must_use]
    pub const fn new(configuration: Configuration) -> Self {
        let position = LogPosition::new(Term(1), LogIndex(1));
        Self { configuration, position, settings: None, stage: None, digest: 0, size_bytes: 0 }
    }

    /// Makes the group start from another group's snapshot, such as a backup. `of` is that
    /// snapshot's metadata, and `stage` is the id under which the driver has stored its data.
    #[must_use]
    pub fn with_data(self, stage: StageId, of: &SnapshotMeta) -> Self {
        let SnapshotMeta { position, digest, size_bytes, .. } = *of;
        Self { position, stage: Some(stage), digest, size_bytes, ..self }
    }
}

/// The reason why bootstrap arguments are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Unfit {
    /// The configuration has no members.
    Blank,
    /// The configuration is joint.
    Joint,
    /// The configuration records unsafe recoveries, which a new group cannot have had.
    Recoveries,
    /// The configuration lists this incarnation for the bootstrapping node, whose disk has a
    /// different one.
    Incarnation(Incarnation),
    /// The configuration has several voters, and lists no incarnation for this one.
    Life(NodeId),
    /// The term and index of the starting position must be above 0 and below 2^62 - 1.
    Position(LogPosition),
    /// The settings are inconsistent with each other or with this node's options.
    Settings(OptionsError),
    /// The size of the initial data is
    /// [`SnapshotMeta::SIZE_UNKNOWN`](crate::SnapshotMeta::SIZE_UNKNOWN).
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

impl core::error::Error for Unfit {}

/// State found on a disk that must be empty in order to bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Leftover {
    /// The disk has this nonzero term, so the node has been in contact with some group.
    Term(Term),
    /// The disk has this nonzero recovery epoch, so it comes from a group that went through a
    /// forced recovery from a lost majority.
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

/// The error returned when `Node::bootstrap` is rejected. The node is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum BootstrapError {
    /// The node already belongs to a group.
    AlreadyBootstrapped,
    /// The disk is not empty. Wipe it, or let its existing group add the node.
    NotEmpty(Leftover),
    /// This node is not a voter with data in the given configuration. Bootstrap a node that is.
    SelfNotVoter,
    /// The bootstrap arguments are invalid.
    InvalidConfig(Unfit),
    /// The node is disabled, quarantined or halted.
    WrongRole(Lifecycle),
    /// Too many operations are pending. Retry after one has ended.
    Busy,
}

impl fmt::Display for BootstrapError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyBootstrapped => {
                f.write_str("this node already belongs to a group and needs no bootstrap")
            }
            Self::NotEmpty(leftover) => write!(
                f,
                "the disk is not empty: it holds {leftover}; wipe it, or add the node to its group"
            ),
            Self::SelfNotVoter => f.write_str(
                "this node is not a voter with data in the configuration; bootstrap a node that \
                 is",
            ),
            Self::InvalidConfig(reason) => {
                write!(f, "the bootstrap arguments are invalid: {reason}")
            }
            Self::WrongRole(lifecycle) => {
                write!(f, "this node is {lifecycle}; only a running node can be bootstrapped")
            }
            Self::Busy => f.write_str(text::BUSY),
        }
    }
}

impl core::error::Error for BootstrapError {}

/// An operator's plan for continuing a group that has permanently lost its majority.
///
/// [`RecoveryPlan::choose`] makes a plan from the survivors' disks. Pass the same plan to
/// `Node::unsafe_recover` on the node `keep`, and to `Node::accept_recovery` on every other
/// survivor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RecoveryPlan {
    /// The operator's confirmation that committed data may be lost. Nodes reject the plan unless
    /// this is `true`.
    pub data_may_be_lost: bool,
    /// The surviving members, in ascending order.
    pub survivors: Vec<NodeId>,
    /// The survivor whose log the group keeps, and which carries out the plan. It has the most
    /// up-to-date log.
    pub keep: NodeId,
    /// The position of the last entry of `keep` when its disk was inspected.
    pub last: LogPosition,
    /// The highest term of any survivor.
    pub term: Term,
    /// The recovery epoch that the survivors adopt. It identifies this forced recovery, and
    /// separates them from nodes that took no part in it.
    pub epoch: RecoveryEpoch,
}

/// The error returned when a node rejects a recovery plan. The node is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum RecoveryError {
    /// The plan's `data_may_be_lost` field is not set.
    NotAcknowledged,
    /// The plan must be carried out on another node. Call `Node::accept_recovery` on this one.
    NotKeeper {
        /// The node that must carry out the plan.
        keep: NodeId,
    },
    /// This node must carry out the plan. Call `Node::unsafe_recover` instead of
    /// `Node::accept_recovery`.
    IsKeeper,
    /// The given node, which is this node or the plan's `keep`, is not listed among the survivors.
    NotSurvivor(NodeId),
    /// This survivor is not a member of the node's active configuration.
    NotMember(NodeId),
    /// The node that is to carry out the plan is a witness or lacks data.
    KeeperIsWitness,
    /// This node's log does not fit the plan, for example because it has changed since. Inspect the
    /// disks again and make a new plan.
    LogMoved {
        /// The position of this node's last entry.
        last: LogPosition,
    },
    /// The end of this node's log is not durable yet. Retry later.
    NotDurable,
    /// This node's term is higher than the plan's. Inspect the disks again and make a new plan.
    TermMoved {
        /// This node's current term.
        term: Term,
    },
    /// The plan's epoch number, which increases with each forced recovery, is not higher than this
    /// node's. A recovery plan can be replaced only by one with a higher number.
    OldEpoch {
        /// This node's recovery epoch, which identifies the latest forced recovery that it knows
        /// of.
        have: RecoveryEpoch,
    },
    /// The survivors do not form a valid configuration.
    Configuration(ConfigurationError),
    /// The node is halted, disabled or quarantined.
    WrongLifecycle(Lifecycle),
    /// This node has not joined a group.
    NotInGroup,
    /// The term or the log index has reached its maximum, or the log contains too many terms.
    NumberRange,
    /// Too many operations are pending. Retry after one has ended.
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
                "the recovery plan keeps the log of {keep}; call `accept_recovery` on this node \
                 instead"
            ),
            Self::IsKeeper => f.write_str(
                "the recovery plan keeps this node's log; call `unsafe_recover` on this node \
                 instead",
            ),
            Self::NotSurvivor(node) => {
                write!(f, "{node} is not among the plan's survivors; make a plan that includes it")
            }
            Self::NotMember(node) => write!(
                f,
                "survivor {node} is not a member according to this node's log; leave it out"
            ),
            Self::KeeperIsWitness => f.write_str(
                "the recovery plan keeps the log of a node without data; \
                 choose a survivor with data",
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
                "this node is already in forced-recovery epoch {} (plan {}); a new recovery plan \
                 needs a higher epoch",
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
