//! Translates the operator requests of a schedule into `raft-core` inputs.
//!
//! A schedule refers to members by number and gives timeouts as percentages, so that it is easy to
//! write by hand.

use raft_core::{
    Capacity, ConfigAction, ConfigChange, ConfigExpect, DisableReason, Incarnation, Input, NodeId,
    Settings, Term, TransferRequest, driver::NodeState,
};

use crate::schedule::{Expectation, Operation};

/// Returns the input that performs `operation` on `node`, or `None` if no input corresponds to it.
/// `planned` holds the settings from the run's plan.
pub fn operation_of(operation: &Operation, node: &NodeState, planned: &Settings) -> Option<Input> {
    match *operation {
        Operation::AddLearner { member, witness } => {
            let node = NodeId(member);
            change(ConfigAction::AddLearner { node, incarnation: Incarnation(0), witness })
        }
        Operation::AddVoter { member, witness, life } => {
            let node = NodeId(member);
            change(ConfigAction::AddVoter { node, incarnation: Incarnation(life), witness })
        }
        Operation::Promote { member } => {
            change(ConfigAction::Promote { node: NodeId(member), if_ready: true })
        }
        Operation::PromoteNow { member } => {
            change(ConfigAction::Promote { node: NodeId(member), if_ready: false })
        }
        Operation::Demote { member } => change(ConfigAction::Demote { node: NodeId(member) }),
        Operation::Remove { member } => change(ConfigAction::Remove { node: NodeId(member) }),
        Operation::ToWitness { member } => change(ConfigAction::ToWitness { node: NodeId(member) }),
        Operation::ReplaceVoters { ref voters, explicit_leave } => {
            let voters = voters.iter().copied().map(NodeId).collect();
            change(ConfigAction::ReplaceVoters { voters, explicit_leave })
        }
        Operation::LeaveJoint => change(ConfigAction::LeaveJoint),
        Operation::Refresh => change(ConfigAction::Refresh),
        Operation::Settings { election_percent, lease } => {
            let mut settings = with_scaled_timeouts(node, planned, election_percent);
            settings.lease = lease;
            change(ConfigAction::SetSettings(settings))
        }
        Operation::Transfer { to, replace } => {
            let to = (to != Operation::ANY_TARGET).then_some(NodeId(to));
            Some(Input::TransferLeader(TransferRequest { to, replace }))
        }
        Operation::CancelTransfer => Some(Input::CancelTransfer),
        Operation::Campaign { ahead: 0 } => Some(Input::Campaign { min_term: Term::ZERO }),
        Operation::Campaign { ahead } => {
            Some(Input::Campaign { min_term: Term(node.term.0.saturating_add(ahead)) })
        }
        Operation::Lease { on } => {
            let mut settings = node.options.settings();
            settings.lease = on;
            change(ConfigAction::SetSettings(settings))
        }
        Operation::StepDown => Some(Input::StepDown),
        Operation::ForgetLeader => Some(Input::ForgetLeader),
        Operation::Eligibility { priority, can_lead } => {
            Some(Input::SetEligibility { priority, can_lead })
        }
        Operation::Conditional { expect, force, ref what } => {
            let Some(Input::ChangeConfig(change)) = operation_of(what, node, planned) else {
                return None;
            };
            let expect = expected(expect, node);
            Some(Input::ChangeConfig(Box::new(ConfigChange { expect, force, ..*change })))
        }
        Operation::TakeSnapshot => Some(Input::TakeSnapshot),
        Operation::SkipEntry => {
            let failure = node.apply_halted?;
            Some(Input::SkipEntry { index: failure.index, digest: failure.digest? })
        }
        Operation::Capacity { level } => Some(Input::Capacity(match level {
            0 => Capacity::None,
            1 => Capacity::ConfigOnly,
            _ => Capacity::All,
        })),
        Operation::Unreachable { peer } => Some(Input::Unreachable(NodeId(peer))),
        Operation::Disable { off: true } => Some(Input::Disable(DisableReason::Operator(1))),
        Operation::Disable { off: false } => Some(Input::Enable),
        Operation::Shutdown => Some(Input::Shutdown),
        // This affects only the simulated disk, not the node.
        Operation::FailWrite => None,
    }
}

fn change(action: ConfigAction) -> Option<Input> {
    Some(Input::ChangeConfig(Box::new(ConfigChange { expect: None, action, force: false })))
}

/// Returns the settings of `node` with `percent` of the `planned` timeouts. Scaling the current ones
/// instead would compound into timeouts longer than the run.
fn with_scaled_timeouts(node: &NodeState, planned: &Settings, percent: u32) -> Settings {
    let scale = |ns: u64| (ns / 100).saturating_mul(u64::from(percent)).max(1);

    let mut settings = node.options.settings();
    settings.election_min_ns = scale(planned.election_min_ns);
    settings.election_max_ns = scale(planned.election_max_ns);
    settings.heartbeat_ns = scale(planned.heartbeat_ns);
    settings.check_quorum_ns = scale(planned.check_quorum_ns);
    settings
}

/// Returns the precondition that `expect` describes for the configuration of `node`.
pub(crate) fn expected(expect: Expectation, node: &NodeState) -> Option<ConfigExpect> {
    let index = node.configuration_index;
    let voters = node.configuration.voters();
    match expect {
        Expectation::Nothing => None,
        Expectation::Index => Some(ConfigExpect::Index(index)),
        Expectation::Voters => Some(ConfigExpect::Voters(voters.to_vec())),
        Expectation::OtherIndex => Some(ConfigExpect::Index(index.next())),
        Expectation::OtherVoters => Some(ConfigExpect::Voters(Vec::new())),
    }
}
