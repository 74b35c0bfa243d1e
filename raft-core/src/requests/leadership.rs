//! Requests and errors for leadership transfers and operator-triggered elections.
//!
//! Both lead to a regular election, which a node wins only with an up-to-date log and a quorum of
//! votes.

use core::fmt;

use crate::{
    base::text,
    types::{Instant, NodeId, Role, Term},
};

/// A request to transfer leadership, passed to `Node::transfer`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TransferRequest {
    /// The target, or `None` to choose the most up-to-date voter that is ready.
    pub to: Option<NodeId>,
    /// Whether to replace a transfer in progress, which then ends as cancelled. Naming the leader
    /// itself as the target then just cancels that transfer, unless its target has already been
    /// told to campaign or `can_lead` is off.
    pub replace: bool,
}

/// The error returned when a leadership transfer cannot be started or cancelled. The node is
/// unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum TransferError {
    /// This node is not the leader. Retry at the hinted node.
    NotLeader {
        /// The current leader, as far as this node knows.
        hint: Option<NodeId>,
    },
    /// The target is not a member, or is leaving the group.
    NotMember,
    /// The target is a witness, which has no data and cannot lead.
    TargetIsWitness,
    /// The target is a learner. Promote it first.
    TargetIsLearner,
    /// The target has not responded recently, or its disk was wiped. Retry later, or choose another
    /// target.
    TargetUnresponsive,
    /// The target's log or state machine is too far behind. Retry later, or choose another target.
    TargetLagging {
        /// The number of entries by which the target trails the leader's log.
        behind: u64,
    },
    /// Another transfer is in progress. Cancel it, or set [`TransferRequest::replace`].
    TransferInProgress {
        /// The target of the transfer in progress.
        to: NodeId,
    },
    /// A configuration has not been committed yet. Retry when it has.
    ChangeInProgress,
    /// No other voter is ready to take over.
    NoCandidate,
    /// The transfer cannot be cancelled, because its target has already been told to campaign.
    TooLate,
    /// There is no transfer to cancel.
    NoTransfer,
    /// The node has halted and must be restarted from disk.
    Halted,
}

impl fmt::Display for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { hint } => text::not_leader(f, *hint),
            Self::NotMember => f.write_str(
                "the transfer target is not a member, or is leaving the group; choose another \
                 target",
            ),
            Self::TargetIsWitness => f.write_str(
                "the transfer target is a witness and cannot lead; choose a voter with data",
            ),
            Self::TargetIsLearner => {
                f.write_str("the transfer target is a learner; promote it first")
            }
            Self::TargetUnresponsive => f.write_str(
                "the transfer target has not replied recently; wait, or choose another target",
            ),
            Self::TargetLagging { behind } => write!(
                f,
                "the transfer target is {behind} entries behind; wait, or choose another target"
            ),
            Self::TransferInProgress { to } => {
                write!(
                    f,
                    "a leadership transfer to {to} is in progress; cancel it, or set `replace`"
                )
            }
            Self::ChangeInProgress => {
                f.write_str("a membership change is in progress; retry when it has ended")
            }
            Self::NoCandidate => f.write_str(
                "no other voter with data is ready to lead; retry when one has caught up",
            ),
            Self::TooLate => f.write_str(
                "the transfer target was already asked to start an election; wait for the \
                 result",
            ),
            Self::NoTransfer => f.write_str("there is no leadership transfer to cancel"),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for TransferError {}

/// The state of a leadership transfer in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct TransferStatus {
    /// The target of the transfer.
    pub to: NodeId,
    /// Whether `TimeoutNow` has been sent to the target, after which the transfer cannot be
    /// cancelled.
    pub told: bool,
    /// The time at which the leader aborts the transfer and accepts requests again.
    pub deadline: Instant,
}

/// The error returned when `Node::campaign` or `Node::forget_leader` is rejected. The node is
/// unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum CampaignError {
    /// This node is not a caught-up voter with data, so it cannot campaign.
    NotVoter,
    /// This node is not eligible to lead, for example because `can_lead` is off, its priority is 0,
    /// or it is disabled.
    Ineligible,
    /// The requested term is not above the current term, or is too large.
    StaleTerm {
        /// This node's current term.
        term: Term,
    },
    /// This node is already the leader or a candidate.
    WrongRole {
        /// This node's current role.
        role: Role,
    },
    /// This node has promised not to help elect another node, and a leader's lease may depend on
    /// that promise.
    LeaseHeld {
        /// When this node's promise not to elect another leader expires, on its own clock.
        until: Instant,
    },
    /// The node has halted and must be restarted from disk.
    Halted,
}

impl fmt::Display for CampaignError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotVoter => f.write_str(
                "this node is not a voter with data and cannot campaign; choose another node",
            ),
            Self::Ineligible => f.write_str(
                "this node is not eligible to lead; check can_lead, its priority and its \
                 lifecycle",
            ),
            Self::StaleTerm { term } => write!(
                f,
                "min_term is not above the current term, {term}, or is too large; pass 0 for \
                 the next term"
            ),
            Self::WrongRole { role } => {
                write!(f, "this node is a {role}; send the request to a follower")
            }
            Self::LeaseHeld { until } => write!(
                f,
                "this node has promised a leader not to vote until {} ns; retry after that",
                until.0
            ),
            Self::Halted => f.write_str(text::HALTED),
        }
    }
}

impl core::error::Error for CampaignError {}
