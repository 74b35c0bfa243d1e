//! The goals that the runtime must reach in bounded time once the faults have ended.

use raft_core::{LogIndex, rsm::SessionId};

use super::{About, Checked, Defect, Op};

/// Something that is still outstanding at the deadline of a phase.
pub enum Overdue {
    /// A connected majority, in the described state, has not completed a write and a read.
    Majority(String),
    /// The leader's handle has not reported the command at this index.
    AppliedCommand(LogIndex),
    /// A watch of the process with this name, one of these operations, has not returned the latest answer.
    Watch(String, Vec<Op>),
    /// The named groups, in the described state, have not converged and gone idle.
    Groups(String),
    Session(SessionId),
}

impl Overdue {
    pub fn report(self) -> Checked {
        let (defect, problem) = match self {
            Self::Majority(state) => (Defect::NoProgress, state.about(&[])),
            Self::AppliedCommand(index) => {
                (Defect::FalseStatus, format!("`applied` omitted index {index}").about(&[&index]))
            }
            Self::Watch(owner, watches) => (
                Defect::WatchBehind,
                format!("a watch of {owner} still differs from a read").about(&[&watches]),
            ),
            Self::Groups(state) => (Defect::GroupNeverRests, state.about(&[])),
            Self::Session(session) => {
                (Defect::SessionNeverEnds, format!("{session} is still open").about(&[&session]))
            }
        };
        defect.check(None, Some(problem))
    }
}
