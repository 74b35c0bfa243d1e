//! Recognises the moments of triggered faults in the inputs and outputs of a node.

use raft_core::{EntryKind, Input, NodeId, Output, Role};

use crate::schedule::strike::Moment;

/// Returns the moment that occurs if a node acts on `input`.
pub const fn moment_of_input(input: &Input) -> Option<Moment> {
    match input {
        Input::Propose(_) | Input::ProposeWith(_) => Some(Moment::ProposalAccepted),
        Input::ChangeConfig(_) | Input::TransferLeader(_) => Some(Moment::OperationAccepted),
        _ => None,
    }
}

/// Returns whether `output` of the node `id` marks `moment`.
pub fn is_moment(moment: Moment, id: NodeId, output: &Output) -> bool {
    match (moment, output) {
        (Moment::Elected, Output::RoleChanged { role, .. }) => *role == Role::Leader,
        (Moment::ChangeWritten, Output::Persist(write)) => {
            write.entries.iter().any(|at| at.entry.kind.base() == EntryKind::CONFIGURATION)
        }
        (Moment::VoteWritten, Output::Persist(write)) => {
            write.hard_state().and_then(|hard| hard.vote).is_some_and(|vote| vote != id)
        }
        (Moment::TailCut, Output::Persist(write)) => write.truncate_from().is_some(),
        (Moment::SnapshotWritten, Output::Persist(write)) => write.snapshot().is_some(),
        (Moment::InstallBegun, Output::InstallSnapshot(_))
        | (Moment::DiskRead, Output::ReadEntries(_)) => true,
        _ => false,
    }
}
