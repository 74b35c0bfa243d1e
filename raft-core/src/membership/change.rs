//! Changes of membership and settings: what can be wanted, and why it is refused.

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

/// A wanted change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigChange {
    /// Only if this still holds.
    pub expect: Option<ConfigExpect>,
    /// What to do.
    pub action: ConfigAction,
    /// Skip the check that the remaining voters answer, can vote and hold the data; nothing else. A
    /// group that is forced onto voters that cannot may elect nobody, or commit nothing more: then only
    /// an unsafe recovery helps.
    pub force: bool,
}

/// What must still hold for a change to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ConfigExpect {
    /// The configuration's entry has this index.
    Index(LogIndex),
    /// The voters are exactly these, ascending.
    Voters(Vec<NodeId>),
}

/// A change of membership or settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ConfigAction {
    /// Add a member that only listens.
    AddLearner {
        /// Who.
        node: NodeId,
        /// The incarnation of its disk; 0 believes the first it shows, and states that when it is
        /// promoted.
        incarnation: Incarnation,
        /// Without data.
        witness: bool,
    },
    /// Let a learner vote.
    Promote {
        /// Who.
        node: NodeId,
        /// Refuse unless it is caught up.
        if_ready: bool,
    },
    /// Add a learner and promote it as soon as it is caught up.
    AddVoter {
        /// Who.
        node: NodeId,
        /// The incarnation of its disk; 0 believes the first it shows, and states that when it is
        /// promoted.
        incarnation: Incarnation,
        /// Without data.
        witness: bool,
    },
    /// A voter stays as a learner.
    Demote {
        /// Who.
        node: NodeId,
    },
    /// A member leaves.
    Remove {
        /// Who.
        node: NodeId,
    },
    /// A voter drops its data and goes on voting.
    ToWitness {
        /// Who.
        node: NodeId,
    },
    /// All voters at once, through joint consensus if more than one vote changes. Voters that are
    /// not named leave. In a joint configuration those of the old half take the change back: who
    /// came with it stays as a learner.
    ReplaceVoters {
        /// The new ones, ascending.
        voters: Vec<NodeId>,
        /// Go through a joint configuration in any case, and stay there until `LeaveJoint`.
        explicit_leave: bool,
    },
    /// Leave a joint configuration that waits for it.
    LeaveJoint,
    /// Append the present configuration once more.
    Refresh,
    /// Replace the group's settings; the version is counted up by the core.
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

/// Why a change was refused. Definite: nothing was appended, now or later.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChangeError {
    /// Ask the node hinted at.
    NotLeader {
        /// Who leads, as this node believes.
        hint: Option<NodeId>,
    },
    /// Try again after an election timeout.
    ElectionInProgress {
        /// The term of the election.
        term: Term,
    },
    /// The node belongs to no group: it is blank, or was removed. Ask a member.
    NotInGroup,
    /// The node is disabled or quarantined. Ask another.
    OutOfService,
    /// Leadership is being handed over; ask the target.
    Transferring {
        /// To whom.
        to: NodeId,
    },
    /// No entry of this leader's term is committed yet; try again when one is.
    NoQuorumInTerm,
    /// An earlier change is not yet committed, or the configuration is joint; wait for it.
    ChangeInProgress {
        /// The index of its newest entry.
        index: LogIndex,
    },
    /// What was expected does not hold; look at what does, and decide again.
    ConfigMismatch {
        /// The index of the present configuration's entry.
        index: LogIndex,
        /// The present configuration.
        configuration: Configuration,
    },
    /// The node is a voter already, in another way than asked for.
    AlreadyVoter,
    /// The node is a learner already, with another incarnation of its disk. Remove it first.
    AlreadyLearner,
    /// The node votes as a witness: to hold data it must be demoted and added again.
    AlreadyWitness,
    /// The node votes and holds data; ask a voter to become a witness with `ToWitness`.
    NotWitness,
    /// The node is no member.
    NotMember,
    /// The node is a learner; promote it first.
    NotVoter,
    /// Nothing was heard of this node, and the configuration does not state the incarnation of its
    /// disk: add it as a learner first, stating the incarnation or waiting until it answers.
    /// Without that a wiped disk could vote in its place.
    LifeUnknown(NodeId),
    /// The node is not caught up; wait, or add it with `AddVoter`.
    NotReady(Readiness),
    /// The leader cannot take away its own vote or data in one step; hand leadership over first.
    CannotRemoveLeader,
    /// Too few of the voters that would be left answer; `force` goes on all the same.
    WouldBreakQuorum {
        /// How many answered lately, this node included.
        responsive: usize,
        /// How many are needed.
        needed: usize,
    },
    /// What is wanted is no configuration.
    InvalidConfiguration(ConfigurationError),
    /// The settings contradict each other or this node's options.
    InvalidSettings(OptionsError),
    /// Wait for the store: too much is not yet durable, or its driver said that it takes nothing at
    /// all (`Capacity::None`).
    CommitStalled,
    /// Restart the node from disk.
    Halted,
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

/// An accepted change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// The group is as wanted already; this is the index of its configuration. Nothing was
    /// appended.
    Unchanged(LogIndex),
    /// Begun; `OperationEnded` tells how it ends.
    Begun(OperationTicket),
}
