//! The requests of an operator, other than a plain change of the voters.

use raft_core::Configuration;
use raft_sim::schedule::Operation;

use crate::NodeId;

/// A request of an operator. It may go to any node and may be out of date, so the library must cope
/// with one that makes no sense, such as a transfer to a node that is no member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperatorRequest {
    /// Add this node as a learner.
    AddLearner(NodeId),
    /// Remove this learner.
    RemoveLearner(NodeId),
    /// Make this learner a voter.
    Promote(NodeId),
    /// Make this voter a learner.
    Demote(NodeId),
    /// Transfer leadership to this node.
    Transfer(NodeId),
    /// Start an election without waiting for the timeout.
    Campaign,
    /// Take a snapshot, and compact the log.
    TakeSnapshot,
}

impl OperatorRequest {
    /// Translates `operation` for the node `id`, whose log ends with the configuration `current`.
    pub(crate) fn of(operation: &Operation, id: NodeId, current: &Configuration) -> Option<Self> {
        let is_learner = |member: u64| current.parts().learners.contains(&NodeId(member));
        let other_voter = |except: NodeId| current.voters().iter().find(|voter| **voter != except);
        Some(match *operation {
            Operation::AddLearner { member, witness: false } => Self::AddLearner(NodeId(member)),
            Operation::Remove { member } if is_learner(member) => {
                Self::RemoveLearner(NodeId(member))
            }
            Operation::Promote { member } if is_learner(member) => Self::Promote(NodeId(member)),
            Operation::Demote { member } if other_voter(NodeId(member)).is_some() => {
                Self::Demote(NodeId(member))
            }
            Operation::Transfer { to: Operation::ANY_TARGET, .. } => {
                Self::Transfer(*other_voter(id)?)
            }
            Operation::Transfer { to, .. } => Self::Transfer(NodeId(to)),
            Operation::Campaign { .. } => Self::Campaign,
            Operation::TakeSnapshot => Self::TakeSnapshot,
            _ => return None,
        })
    }

    pub(crate) const fn changes_members(self) -> bool {
        !matches!(self, Self::Transfer(_) | Self::Campaign | Self::TakeSnapshot)
    }
}
