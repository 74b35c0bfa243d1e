//! The procedures of the manual for named groups and replicas that cannot recover by themselves.

use std::rc::Rc;

use raft_runtime::{Result, Runtime};

use super::super::{World, clients::Caller, groups::Stage};
use crate::{oracle::coverage::Point, runtime::Application};

/// The time for which a group stays without its quorum after healing, before the operator deletes it,
/// in rounds of an election. An empty replica that would create the group again does so in this time.
const LOST_ROUNDS: u64 = 20;

impl<A: Application> World<'_, A> {
    /// Returns the step that gives the group the members that the operator has asked for, if it needs one.
    pub(in crate::runtime::world) fn correct_members(&mut self, group: usize) -> Option<Stage> {
        if let Some(host) = self.group(group).returned_member() {
            self.count(Point::HelpRepeatRemoval);
            return Some(Stage::Removing(host));
        }

        let host = self.group(group).deleted_learner()?;
        self.count(Point::HelpAddLearner);
        Some(Stage::AddingLearner(host))
    }

    /// Decides whether to delete the replica on `host` although no procedure asks for that.
    pub(in crate::runtime::world) fn give_up_replica(&mut self, group: usize, host: usize) -> bool {
        let is_useless = self.group(group).is_replica_useless(host);
        if is_useless {
            self.count(Point::HelpDeleteReplica);
        }
        is_useless
    }

    /// After healing, deletes the group if it has been without its quorum for long enough.
    pub(in crate::runtime::world) fn give_up_if_lost(&mut self, group: usize) {
        let Some(lost_ns) = self.track_loss(group) else { return };
        if lost_ns < LOST_ROUNDS * self.sizes.round_ns {
            return;
        }

        self.count(Point::LostGroup);
        self.delete_lost_group(group);

        // A generation that fails without a new loss is not given up, so the phase still ends.
        if let Some(phase) = self.phases.current() {
            self.set_limit(phase);
        }
    }
}

/// Deletes the group `name` if the catalogue still lists it. That can be needed if a host has left the
/// cluster before it has deleted its replica, because such a host may not change the catalogue.
pub(in crate::runtime::world) async fn delete_if_listed<A: Application>(
    caller: Rc<Caller<'_, A>>,
    runtime: Runtime,
    name: String,
) -> Result<()> {
    let groups = caller.call(|| "asks for all groups".to_owned(), runtime.all_groups()).await?;
    if !groups.iter().any(|group| group.name == name) {
        return Ok(());
    }

    caller.ledger.lock().points.push(Point::HelpDeleteGroup);
    caller.call(|| format!("asks to delete group {name}"), runtime.delete_group(&name)).await
}
