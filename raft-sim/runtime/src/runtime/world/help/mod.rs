//! Everything that the simulated operator does for the cluster, and every reason to end a run without a
//! verdict.
//!
//! Help can hide a bug. The operator therefore follows only the manual, uses only what a real operator
//! has, and waits until the product has reported the need. Each kind of help is a [`Point`], whose
//! documentation gives the reason, so that the summary of a fuzz campaign counts it.

mod addresses;
mod excuses;
mod groups;
mod procedures;

pub(super) use self::groups::delete_if_listed;
use super::World;
use crate::{
    oracle::{Observation, Phase, coverage::Point},
    runtime::Application,
};

impl<A: Application> World<'_, A> {
    /// Takes the next step towards a working cluster, if one is needed.
    pub(super) fn help(&mut self) {
        self.restart_failed_machines();
        self.track_lost_disks();
        self.make_next_request();
        if !self.phases.is_in(Phase::Chaos) {
            self.restart_stranded_processes();
        }
    }

    pub(super) fn count(&mut self, point: Point) {
        self.watch.see(Observation::Met { mark: point });
    }
}
