//! The requests that an operator makes during a run.

use serde::{Deserialize, Serialize};

use super::{is_default, plan::Axis};

/// What operators ask for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        #[serde(default, skip_serializing_if = "is_default")]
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
        #[serde(default)]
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
