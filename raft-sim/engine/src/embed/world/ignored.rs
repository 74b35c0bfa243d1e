//! Counts the parts of a schedule that no run of a driver supports, so that a replay can report them.

use super::{World, operator::changes_members};
use crate::{
    outcome::DriverStats,
    process::MessageKind,
    schedule::{DiskOpId, Exception, Fault, Operation, strike::Strike},
};

impl World<'_> {
    /// Returns the statistics of the driver, with the ignored parts of the schedule.
    pub(super) fn driver_stats(&self) -> DriverStats {
        let faults = self.schedule.faults.iter().filter(|timed| self.ignores(&timed.fault));
        let exceptions = self.schedule.exceptions.iter().filter(|it| is_of_bare_nodes(it));
        DriverStats {
            ignored_faults: faults.count() as u64,
            ignored_exceptions: exceptions.count() as u64,
            ..self.stats.driver
        }
    }

    fn ignores(&self, fault: &Fault) -> bool {
        match fault {
            Fault::Cut { .. }
            | Fault::Clog { .. }
            | Fault::Kill { .. }
            | Fault::PowerLoss { .. }
            | Fault::Pause { .. }
            | Fault::LoseDisk { .. } => false,
            Fault::Operate { what, .. } => self.ignores_request(what),
            Fault::Poison {} | Fault::BreakMachine { .. } | Fault::Hang { .. } => {
                self.application.is_none()
            }
            Fault::AtMoment { strike, .. } => matches!(strike, Strike::OldMessages | Strike::Rush),
            Fault::Relevel { .. }
            | Fault::LoseMajority { .. }
            | Fault::WipeRemoved { .. }
            | Fault::Unlike { .. }
            | Fault::Upkeep { .. }
            | Fault::SlowDisks { .. }
            | Fault::Chunks { .. }
            | Fault::Strict { .. }
            | Fault::Incident { .. }
            | Fault::Unknown(_) => true,
        }
    }

    fn ignores_request(&self, what: &Operation) -> bool {
        match what {
            Operation::FailWrite => false,
            Operation::Conditional { what, .. } => self.ignores_request(what),
            Operation::PromoteNow { .. }
            | Operation::LeaveJoint
            | Operation::ReplaceVoters { explicit_leave: true, .. } => true,
            Operation::AddLearner { witness: true, .. }
            | Operation::AddVoter { witness: true, .. }
            | Operation::ToWitness { .. } => self.application.is_none(),
            _ => self.application.is_none() && !changes_members(what),
        }
    }
}

/// Returns whether `exception` names something other than a frame or a file operation.
fn is_of_bare_nodes(exception: &Exception) -> bool {
    match exception {
        Exception::Message { id, .. } => id.kind != MessageKind::FRAME.0,
        Exception::Disk { id, .. } => (id.kind, id.first, id.last) != (DiskOpId::WRITE, 0, 0),
        Exception::Redraw { .. } | Exception::Record | Exception::Unknown(_) => false,
        _ => true,
    }
}
