//! Requests to change the membership or settings of a group, and their errors.

use alloc::vec::Vec;
use core::fmt;

use crate::{
    base::text,
    membership::{
        configuration::{Configuration, ConfigurationError},
        guard::Readiness,
    },
    options::OptionsError,
    settings::Settings,
    types::{Incarnation, LogIndex, NodeId, OperationTicket, Term},
};

/// A request to change the group's membership or settings, passed to `Node::change` on the leader.
///
/// # Examples
///
/// ```
/// use raft_core::{ConfigAction, ConfigChange, Incarnation, NodeId};
///
/// // Add node 4 as a learner, and promote it once it has caught up.
/// let change = ConfigChange {
///     expect: None,
///     action: ConfigAction::AddVoter {
///         node: NodeId(4),
///         incarnation: Incarnation(1),
///         witness: false,
///     },
///     force: false,
/// };
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigChange {
    /// An optional precondition. If it does not hold, the change fails with
    /// [`ChangeError::ConfigMismatch`], unless the change is already in effect.
    pub expect: Option<ConfigExpect>,
    /// The change to make.
    pub action: ConfigAction,
    /// Skips the check that enough of the remaining voters are responsive, able to vote and have
    /// the data, and that a new voter waits for no snapshot that the leader cannot take. All other
    /// checks still apply.
    ///
    /// Forcing a change onto voters that fail this check can leave the group unable to elect a
    /// leader or to commit. Only an unsafe recovery repairs that.
    pub force: bool,
}

/// A precondition on the current configuration, which makes a change a compare-and-swap.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ConfigExpect {
    /// The current configuration entry must have this log index.
    Index(LogIndex),
    /// The voters must be exactly these nodes, in ascending order.
    Voters(Vec<NodeId>),
}

/// A change of the group's membership or settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ConfigAction {
    /// Adds a learner, which receives the log but does not vote.
    AddLearner {
        /// The node to add.
        node: NodeId,
        /// The incarnation of the node's disk. With 0, the leader accepts the highest incarnation
        /// that the node reports, and records it in the configuration on promotion.
        incarnation: Incarnation,
        /// Whether the node is a witness, which stores no command payloads and has no state
        /// machine.
        witness: bool,
    },
    /// Promotes a learner to voter.
    Promote {
        /// The learner to promote.
        node: NodeId,
        /// Whether to reject the change if the learner has not caught up.
        if_ready: bool,
    },
    /// Adds a node as a learner, and promotes it to voter as soon as it has caught up.
    AddVoter {
        /// The node to add.
        node: NodeId,
        /// The incarnation of the node's disk. With 0, the leader accepts the highest incarnation
        /// that the node reports, and records it in the configuration on promotion.
        incarnation: Incarnation,
        /// Whether the node is a witness, which stores no command payloads and has no state
        /// machine.
        witness: bool,
    },
    /// Demotes a voter to learner.
    Demote {
        /// The voter to demote.
        node: NodeId,
    },
    /// Removes a voter or learner from the group. The leader cannot remove itself this way.
    Remove {
        /// The voter or learner to remove.
        node: NodeId,
    },
    /// Turns a voter into a witness, which discards its data but continues to vote.
    ToWitness {
        /// The voter to turn into a witness.
        node: NodeId,
    },
    /// Replaces the whole set of voters, using joint consensus if more than one voter changes.
    /// Current voters that are not listed leave the group.
    ///
    /// In a joint configuration, listing exactly the old voters reverts the change in progress. The
    /// nodes that it added remain as learners, up to the limit on learners.
    ReplaceVoters {
        /// The new voters, in ascending order.
        voters: Vec<NodeId>,
        /// Whether to always use a joint configuration, and to stay in it until a `LeaveJoint`
        /// change.
        explicit_leave: bool,
    },
    /// Leaves a joint configuration that was entered with `explicit_leave`. Like any change, it is
    /// rejected if too few of the remaining voters are available.
    LeaveJoint,
    /// Appends the current configuration to the log again, unchanged.
    Refresh,
    /// Replaces the group's replicated settings. The node assigns the new version number itself.
    SetSettings(Settings),
}

impl ConfigAction {
    /// Whether this action asks for a configuration in which `member` does not vote.
    pub(crate) fn denies_vote_to(&self, member: NodeId) -> bool {
        match self {
            Self::Remove { node } | Self::Demote { node } => *node == member,
            Self::ReplaceVoters { voters, .. } => !voters.contains(&member),
            _ => false,
        }
    }
}

/// The error returned when a configuration change is rejected. Nothing was appended, and the change
/// will never take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChangeError {
    /// This node is not the leader. Retry at the hinted node.
    NotLeader {
        /// The current leader, as far as this node knows.
        hint: Option<NodeId>,
    },
    /// An election is in progress. Retry after an election timeout.
    ElectionInProgress {
        /// The term of the election.
        term: Term,
    },
    /// This node has not joined a group yet, or was removed from it. Retry at a member.
    NotInGroup,
    /// This node is disabled or quarantined. Retry at another node.
    OutOfService,
    /// A leadership transfer is in progress. Retry at the target.
    Transferring {
        /// The target of the leadership transfer.
        to: NodeId,
    },
    /// The leader has not yet committed an entry of its own term. Retry shortly.
    NoQuorumInTerm,
    /// An earlier change is not yet committed, the configuration is joint, a pending `AddVoter` is
    /// repeated while many changes are pending, or a witness that is to return as a data voter is
    /// still leaving. Retry when that change has finished.
    ChangeInProgress {
        /// The log index of the newest configuration, or of an uncommitted settings entry.
        index: LogIndex,
    },
    /// The precondition in [`ConfigChange::expect`] does not hold.
    ConfigMismatch {
        /// The log index of the current configuration entry.
        index: LogIndex,
        /// The current configuration.
        configuration: Configuration,
    },
    /// The node is already a voter, but not in the requested form, for example with a different
    /// incarnation.
    AlreadyVoter,
    /// The node is already a learner with a different incarnation. Remove it first.
    AlreadyLearner,
    /// The node is already a voting witness. To make it hold data, demote it and then add it as a
    /// voter again.
    AlreadyWitness,
    /// The node was requested as a witness, but is already a voter with data. Use `ToWitness` to
    /// convert it.
    NotWitness,
    /// The node named in the change is not a member. `ReplaceVoters` fails in this way if a new voter
    /// must catch up as a learner first, such as a former witness.
    NotMember,
    /// The node named in the change is a learner, not a voter. Promote it first.
    NotVoter,
    /// The leader does not know this node's incarnation, because the configuration does not list it
    /// and the node has not responded. Without it, a wiped disk could vote in the node's place. Add
    /// the node as a learner first, and either specify its incarnation or wait until it responds.
    LifeUnknown(NodeId),
    /// The node has not caught up. Retry later, or use `AddVoter`, which waits for it. If the
    /// leader's state machine has failed at a command, skip that command first.
    NotReady(Readiness),
    /// `Remove`, `Demote` or `ToWitness` names the leader itself. Transfer leadership first.
    CannotRemoveLeader,
    /// Too few of the voters in the new configuration are responsive, able to vote and able to store
    /// the data. [`ConfigChange::force`] overrides this check.
    WouldBreakQuorum {
        /// The number of those voters that pass the check, which may include the leader itself.
        responsive: usize,
        /// The number of responsive voters required.
        needed: usize,
    },
    /// The change would produce an invalid configuration.
    InvalidConfiguration(ConfigurationError),
    /// The new settings are inconsistent with each other or with this node's options.
    InvalidSettings(OptionsError),
    /// The leader accepts no change now: too much of the log is not yet durable, too many changes
    /// are pending, or the driver reported `Capacity::None`. Retry later.
    CommitStalled,
    /// The node has halted and must be restarted from disk.
    Halted,
    /// The leader waits for a copy of committed entries that are corrupt on its disk, and the change would
    /// take the data of a member that may have the last one. [`ConfigChange::force`] overrides this check.
    MayLoseLastCopy,
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint } => text::not_leader(f, *hint),
            Self::ElectionInProgress { term } => text::election(f, *term),
            Self::NotInGroup => f.write_str(text::NOT_IN_GROUP),
            Self::Transferring { to } => text::transferring(f, Some(*to)),
            Self::CommitStalled => f.write_str(text::COMMIT_STALLED),
            Self::OutOfService => f.write_str(
                "this node is disabled or quarantined; send the request to another node",
            ),
            Self::NoQuorumInTerm => {
                f.write_str("the leader has not yet committed an entry in its term; retry later")
            }
            Self::ChangeInProgress { index } => write!(
                f,
                "the change at index {index} is still in progress; retry when it has ended"
            ),
            Self::ConfigMismatch { index, .. } => write!(
                f,
                "the current configuration (index {index}) is not the expected one; read it and \
                 decide again"
            ),
            Self::AlreadyVoter => {
                f.write_str("the node is already a voter; demote or remove it first")
            }
            Self::AlreadyLearner => f.write_str(
                "the node is already a learner with another incarnation; remove it first",
            ),
            Self::AlreadyWitness => f.write_str(
                "the node is a voting witness; to give it data, demote it and add it again",
            ),
            Self::NotWitness => {
                f.write_str("the node is a voter with data; use `ToWitness` to make it a witness")
            }
            Self::NotMember => f.write_str("the node is not a member; add it first"),
            Self::NotVoter => f.write_str("the node is a learner; promote it first"),
            Self::LifeUnknown(node) => write!(
                f,
                "the incarnation of {node} is unknown; add the node as a learner first and wait \
                 until it replies"
            ),
            Self::NotReady(readiness) => write!(f, "the node is not ready to vote: {readiness}"),
            Self::MayLoseLastCopy => f.write_str(
                "the leader has corrupt entries, and this member may have the last copy; start the \
                 members that are down, and retry once the leader is ready",
            ),
            Self::CannotRemoveLeader => f.write_str(
                "the leader cannot remove, demote or make a witness of itself; transfer \
                 leadership first",
            ),
            Self::WouldBreakQuorum { responsive, needed } => write!(
                f,
                "the new configuration needs {needed} available voters but would have \
                 {responsive}; wait for the others, or set `force`"
            ),
            Self::InvalidConfiguration(error) => {
                write!(f, "the new configuration is invalid: {error}")
            }
            Self::InvalidSettings(error) => write!(f, "the new settings are invalid: {error}"),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for ChangeError {}

/// The result of an accepted configuration change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// The requested change was already in effect, so nothing was appended. Contains the log index
    /// of the current configuration.
    ///
    /// This is the leader's own knowledge, which is outdated if the leader has been deposed without
    /// noticing. A linearizable read that starts afterwards on the same node confirms it.
    Unchanged(LogIndex),
    /// The change has started. An `Output::OperationEnded` that carries this handle will report the
    /// result.
    Begun(OperationTicket),
}
