//! The maintenance requests that the operator makes after healing, in strict runs.

use std::collections::VecDeque;

use crate::{
    schedule::{Fault, Operation, Schedule},
    world::node::hosts::Hosts,
};

/// The maximum number of attempts for a maintenance request that is rejected.
const ATTEMPTS_MAX: u32 = 4;

/// A maintenance request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The id of the node to ask, or [`Fault::TO_LEADER`].
    pub(super) node: u64,
    pub(super) operation: Operation,
}

/// The requests that the operator has yet to make.
#[derive(Debug)]
pub(crate) struct Upkeep {
    requests: VecDeque<Request>,
    /// How often the first request has been rejected.
    attempts: u32,
}

impl Upkeep {
    pub(crate) fn of(schedule: &Schedule) -> Self {
        let requests = schedule.faults.iter().filter_map(|timed| {
            let Fault::Upkeep { node, what } = &timed.fault else { return None };
            let node = if *node == Fault::LEADER { Fault::TO_LEADER } else { *node };
            Some(Request { node, operation: what.clone() })
        });
        Self { requests: requests.collect(), attempts: 0 }
    }

    /// Returns whether a remaining request adds a member or gives one a new role.
    pub(crate) fn adds_members(&self) -> bool {
        self.requests.iter().any(|request| !request.operation.newcomers().is_empty())
    }

    /// Returns the request to make next.
    pub(super) fn next(&self) -> Option<&Request> {
        self.requests.front()
    }

    /// Records an attempt of the next request, which ends if it is `accepted` or was the last attempt.
    pub(super) fn on_attempt(&mut self, accepted: bool) {
        self.attempts += 1;
        if accepted || self.attempts >= ATTEMPTS_MAX {
            self.requests.pop_front();
            self.attempts = 0;
        }
    }

    /// Asks the leader for `operation` again, before all other requests.
    pub(super) fn repeat_first(&mut self, operation: Operation) {
        self.requests.push_front(Request { node: Fault::TO_LEADER, operation });
    }

    /// Keeps only the requests for snapshots and settings. This follows the loss of a majority, because
    /// a membership change cannot readmit the lost nodes.
    pub(super) fn drop_membership_changes(&mut self) {
        self.requests.retain(|request| {
            matches!(request.operation, Operation::TakeSnapshot | Operation::Settings { .. })
        });
    }

    /// Drops the requests that a responsible operator would no longer make. `leader_id` is the latest
    /// leader, and `leader` is its host index if it is running.
    pub(super) fn drop_unsafe_requests(
        &mut self,
        hosts: &Hosts,
        leader_id: Option<u64>,
        leader: Option<usize>,
    ) {
        // Skip requests that would give a role to a member that is permanently faulty.
        let faulty =
            |id: &u64| hosts.iter().any(|host| host.condition.unrepaired && host.id.0 == *id);
        self.requests.retain(|request| !request.operation.newcomers().iter().any(faulty));

        // Skip requests that would remove a voter that is needed for a quorum because another voter
        // is faulty.
        let keeps_quorum =
            |aimed: Operation| leader.is_none_or(|leader| hosts.keep_quorum_after(&aimed, leader));
        while let Some(Request { operation, .. }) = self.requests.front()
            && !operation.aimed_at(leader_id).is_some_and(keeps_quorum)
        {
            self.requests.pop_front();
        }
    }
}
