//! Who is to lead: transfers and campaigns on request.
//!
//! An election on request is an ordinary one. Nobody leads who has not the votes and the log.

use core::fmt;

use crate::base::text;
use crate::types::{Instant, NodeId, Role, Term};

/// To whom leadership is to go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TransferRequest {
    /// Named, or the most caught-up ready data voter.
    pub to: Option<NodeId>,
    /// Replace a transfer under way, which then ends as cancelled.
    pub replace: bool,
}

/// Why a transfer is not possible. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum TransferError {
    /// Ask the node hinted at.
    NotLeader {
        /// Who leads, as this node believes.
        hint: Option<NodeId>,
    },
    /// No such member.
    NotMember,
    /// A witness holds no data.
    TargetIsWitness,
    /// Learners do not lead; promote it first.
    TargetIsLearner,
    /// It has not answered lately; wait, or name another.
    TargetUnresponsive,
    /// Its log or its machine is too far behind; wait, or name another.
    TargetLagging {
        /// By how many entries.
        behind: u64,
    },
    /// Another transfer is under way; cancel it, or ask to replace it.
    TransferInProgress {
        /// To whom.
        to: NodeId,
    },
    /// A change of configuration is under way; wait for it.
    ChangeInProgress,
    /// Nobody is ready.
    NoCandidate,
    /// The transfer to be cancelled has already been told to its target.
    TooLate,
    /// There is no transfer to cancel.
    NoTransfer,
    /// Restart the node from disk.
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

/// A transfer under way, as status shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct TransferStatus {
    /// To whom.
    pub to: NodeId,
    /// Whether the target was told to campaign; then it cannot be cancelled any more.
    pub told: bool,
    /// When this leader gives up and takes requests again.
    pub deadline: Instant,
}

/// Why a campaign, or forgetting the leader, was refused. Definite: nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum CampaignError {
    /// Only data voters campaign.
    NotVoter,
    /// It was told not to lead, has priority 0, or is out of service.
    Ineligible,
    /// The term asked for is not in the future, or beyond all terms.
    StaleTerm {
        /// The current term.
        term: Term,
    },
    /// It leads or campaigns already.
    WrongRole {
        /// What it is.
        role: Role,
    },
    /// This node promised a leader, who may hold a lease, to elect nobody until then.
    LeaseHeld {
        /// By this node's clock.
        until: Instant,
    },
    /// Restart the node from disk.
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
