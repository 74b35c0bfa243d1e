//! The words for an operator's request.

use super::Operation;

impl Operation {
    /// Describes this request as a phrase that follows "asks n1 to".
    #[doc(hidden)]
    #[must_use]
    pub fn phrase(&self) -> String {
        let list = |ids: &[u64]| {
            crate::plain::nodes(&ids.iter().copied().map(raft_core::NodeId).collect::<Vec<_>>())
        };
        let on = |on: bool| if on { "on" } else { "off" };
        let data = |witness: &bool| if *witness { " (a witness, without data)" } else { "" };

        match self {
            Self::AddLearner { member, witness } => {
                format!("add n{member} as a learner{}", data(witness))
            }
            Self::AddVoter { member, witness, .. } => {
                format!("add n{member} as a voter{}", data(witness))
            }
            Self::Promote { member } => {
                format!("promote n{member} to voter once it has caught up")
            }
            Self::PromoteNow { member } => format!("promote n{member} to voter immediately"),
            Self::Demote { member } => format!("demote n{member} to learner"),
            Self::Remove { member } => format!("remove n{member}"),
            Self::ToWitness { member } => {
                format!("make n{member} a witness (a voter without data)")
            }
            Self::ReplaceVoters { voters, .. } => format!("make {} the voters", list(voters)),
            Self::LeaveJoint => "leave the joint configuration".to_owned(),
            Self::Refresh => "append the current configuration again".to_owned(),
            Self::Settings { election_percent, lease } => {
                format!(
                    "set election timeouts to {election_percent} % and turn leases {}",
                    on(*lease)
                )
            }
            Self::Transfer { to: 0, .. } => "transfer leadership to any voter".to_owned(),
            Self::Transfer { to, .. } => format!("transfer leadership to n{to}"),
            Self::CancelTransfer => "cancel the leadership transfer".to_owned(),
            Self::Campaign { .. } => "start an election".to_owned(),
            Self::StepDown => "step down".to_owned(),
            Self::ForgetLeader => "forget the current leader".to_owned(),
            Self::Eligibility { priority, can_lead } => {
                let eligible = if *can_lead { "eligible" } else { "ineligible" };
                format!("set its election priority to {priority} and become {eligible} as leader")
            }
            Self::Lease { on: lease } => format!("switch leases {}", on(*lease)),
            Self::Conditional { what, .. } => {
                format!("{} (as a conditional change)", what.phrase())
            }
            Self::TakeSnapshot => "take a snapshot".to_owned(),
            Self::SkipEntry => "skip the entry that makes state machines fail".to_owned(),
            Self::Capacity { level: 0 } => {
                "reject all writes because its storage is full".to_owned()
            }
            Self::Capacity { level: 1 } => {
                "accept only membership changes because its storage is nearly full".to_owned()
            }
            Self::Capacity { .. } => {
                "accept all writes again because its storage has free space".to_owned()
            }
            Self::Unreachable { peer: 0 } => "mark peers as unreachable".to_owned(),
            Self::Unreachable { peer } => format!("mark n{peer} as unreachable"),
            Self::FailWrite => "simulate a failure of its next disk write".to_owned(),
            Self::Disable { off: true } => "disable itself".to_owned(),
            Self::Disable { off: false } => "enable itself again".to_owned(),
            Self::Shutdown => "shut down gracefully".to_owned(),
        }
    }
}
