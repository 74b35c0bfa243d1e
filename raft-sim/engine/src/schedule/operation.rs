//! The requests that an operator makes during a run.

use serde::{Deserialize, Serialize};

use super::{is_default, plan::AxisId, target};

/// A request from an operator, or a report from a driver, to one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Operation {
    /// Add a non-voting member.
    AddLearner {
        /// The node to add.
        #[serde(with = "target")]
        member: u64,
        /// Whether the member is a witness, which stores no data.
        witness: bool,
    },
    /// Add a member that becomes a voter once it has caught up.
    AddVoter {
        /// The node to add.
        #[serde(with = "target")]
        member: u64,
        /// Whether the member is a witness, which stores no data.
        witness: bool,
        /// The expected incarnation of the node's disk, or 0 to accept the first one that responds.
        #[serde(default, skip_serializing_if = "is_default")]
        life: u64,
    },
    /// Promote a learner to a voter, if it has caught up.
    Promote {
        /// The learner to promote.
        #[serde(with = "target")]
        member: u64,
    },
    /// Promote a learner to a voter, even if it has not caught up.
    PromoteNow {
        /// The learner to promote.
        #[serde(with = "target")]
        member: u64,
    },
    /// Demote a voter to a learner.
    Demote {
        /// The voter to demote.
        #[serde(with = "target")]
        member: u64,
    },
    /// Remove a member from the group.
    Remove {
        /// The member to remove.
        #[serde(with = "target")]
        member: u64,
    },
    /// Convert a voter to a witness, which drops its data.
    ToWitness {
        /// The voter to convert to a witness.
        #[serde(with = "target")]
        member: u64,
    },
    /// Replace the whole set of voters in one change.
    ReplaceVoters {
        /// The new voters, in ascending order.
        #[serde(with = "target")]
        voters: Vec<u64>,
        /// Whether leaving the joint configuration requires a separate request.
        explicit_leave: bool,
    },
    /// Leave a joint configuration.
    LeaveJoint,
    /// Append the current configuration to the log again.
    Refresh,
    /// Change the group's timeouts, and enable or disable leases.
    Settings {
        /// The new election, heartbeat and check-quorum timeouts, as a percentage of those in the
        /// plan.
        election_percent: u32,
        /// Whether leases are enabled.
        lease: bool,
    },
    /// Transfer leadership to another node.
    Transfer {
        /// The target node, or 0 to let the leader choose.
        #[serde(with = "target")]
        to: u64,
        /// Whether this request replaces a transfer that is in progress.
        replace: bool,
    },
    /// Cancel the leadership transfer that is in progress.
    CancelTransfer,
    /// Start an election immediately.
    Campaign {
        /// The minimum amount by which the election's term exceeds the node's current term, or 0
        /// for the next term.
        #[serde(default)]
        ahead: u64,
    },
    /// Make the leader step down.
    StepDown,
    /// Make the node forget its current leader.
    ForgetLeader,
    /// Set the node's election priority and whether it may become leader.
    Eligibility {
        /// The election priority, from 0 to 10.
        priority: u8,
        /// Whether the node may become leader.
        can_lead: bool,
    },
    /// Enable or disable leases without changing any other setting.
    Lease {
        /// Whether leases are enabled.
        on: bool,
    },
    /// Change the membership or settings only if a precondition holds.
    Conditional {
        /// The precondition on the current configuration.
        expect: Expectation,
        /// Whether to make the change even if too few of the resulting voters are responsive.
        force: bool,
        /// The change to make.
        what: Box<Self>,
    },
    /// Take a snapshot now.
    TakeSnapshot,
    /// Skip the entry on which the state machine failed.
    SkipEntry,
    /// Report how much room the node's store has.
    Capacity {
        /// 2 if the store accepts all entries, 1 if it accepts only configurations, and 0 if it
        /// accepts nothing.
        level: u8,
    },
    /// Report that the transport cannot reach a peer.
    Unreachable {
        /// The peer to report, or 0 for a peer that really is unreachable.
        #[serde(with = "target")]
        peer: u64,
    },
    /// Make the node's next disk write fail. In the system `runtime`, a sync or read may fail instead.
    FailWrite,
    /// Disable the node, or enable it again.
    Disable {
        /// `true` to disable the node, and `false` to enable it.
        off: bool,
    },
    /// Shut the node down gracefully. It restarts soon afterwards.
    Shutdown,
}

/// The precondition of a conditional change. It is built from the node's current configuration, and
/// either matches it or deliberately does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expectation {
    /// The change has no precondition.
    Nothing,
    /// The change expects the index of the current configuration.
    Index,
    /// The change expects the current voters.
    Voters,
    /// The change expects a wrong configuration index.
    OtherIndex,
    /// The change expects a wrong set of voters.
    OtherVoters,
}

impl Expectation {
    /// Returns whether the current configuration satisfies this precondition.
    #[must_use]
    pub const fn holds(self) -> bool {
        !matches!(self, Self::OtherIndex | Self::OtherVoters)
    }
}

impl Operation {
    /// The `to` of a transfer whose target the leader chooses.
    #[doc(hidden)]
    pub const ANY_TARGET: u64 = 0;

    /// Returns the nodes that this request adds, promotes, lists as voters or chooses as the next
    /// leader. For a transfer whose target the leader chooses, that is the id 0.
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

    /// Returns the request without any enclosing [`Operation::Conditional`].
    #[must_use]
    pub const fn unconditional(&self) -> &Self {
        let mut what = self;
        while let Self::Conditional { what: inner, .. } = what {
            what = inner;
        }
        what
    }

    /// Returns the kind of fault under which this operator request is enabled and counted.
    #[must_use]
    pub const fn axis(&self) -> AxisId {
        match self {
            Self::Transfer { .. }
            | Self::CancelTransfer
            | Self::Campaign { .. }
            | Self::Lease { .. }
            | Self::StepDown
            | Self::ForgetLeader
            | Self::Eligibility { .. } => AxisId::Leadership,
            Self::TakeSnapshot => AxisId::SnapshotPolicy,
            Self::Conditional { .. } => AxisId::ConditionalChanges,
            Self::SkipEntry => AxisId::Poison,
            Self::Capacity { .. } | Self::FailWrite => AxisId::StorePressure,
            Self::Unreachable { .. } => AxisId::Unreachable,
            Self::Disable { .. } | Self::Shutdown => AxisId::Disable,
            _ => AxisId::Membership,
        }
    }
}
