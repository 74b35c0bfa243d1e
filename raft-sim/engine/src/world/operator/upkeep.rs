//! Routine operations after healing, in strict runs.
//!
//! The operator waits until the group is healthy, makes one request, and waits again. When no
//! request is left, the operator compares each member with a copy restarted from its disk.

use std::collections::VecDeque;

use crate::{
    oracle::{Defect, LeaderInTerm, Rule, compare_restart},
    schedule::{Fault, Operation, Schedule},
    world::{Event, World, event::tie, phases::Stage, queue::Class},
};

/// The maximum number of attempts for a maintenance request that is rejected.
const ATTEMPTS_MAX: u32 = 4;

/// A maintenance request.
#[derive(Clone, Debug)]
struct Request {
    /// The id of the node to ask, or [`Fault::TO_LEADER`].
    node: u64,
    operation: Operation,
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
}

impl World<'_> {
    /// Starts the maintenance phase after the cluster has converged. In this phase the operator
    /// makes its requests one at a time.
    pub(crate) fn begin_upkeep(&mut self) {
        self.stage = Stage::Upkeep;
        self.monitors.borrow_mut().healthy.restart_deadline(self);
        self.schedule_inspection();
    }

    fn schedule_inspection(&mut self) {
        let at = self.watch.now.saturating_add(self.schedule.plan.knobs.election_ns / 4 + 1);
        self.push(at, Class::World, tie::INSPECTION, 0, Event::Inspection);
    }

    /// Checks the group's health and, if it is healthy, makes the next maintenance request. Returns
    /// whether this counts as an event.
    pub(crate) fn on_inspection(&mut self) -> bool {
        if self.stage != Stage::Upkeep {
            return false;
        }

        self.watch.begin(self.event_code, "look", 0);
        self.monitors.borrow_mut().healthy.note_catch_up(self);
        let health = self.monitors.borrow().health(self);
        if let Err(problem) = health {
            if problem.is(Defect::LeaveJointIgnored) {
                self.operate(Fault::TO_LEADER, &Operation::LeaveJoint);
            }
            if self.monitors.borrow().healthy.is_final(self, &problem) {
                self.watch.report(&problem);
            } else {
                self.schedule_inspection();
            }
            return true;
        }
        self.watch.record(Rule::Healthy, Ok(()));

        let ineffective = self.monitors.borrow_mut().healthy.take_ineffective_request(self);
        if let Some((operation, check)) = ineffective {
            if let Err(problem) = check {
                self.watch.report(&problem);
                return true;
            }
            self.upkeep.requests.push_front(Request { node: Fault::TO_LEADER, operation });
        }

        if self.make_next_request() {
            self.schedule_inspection();
        } else {
            self.compare_restarts();
            self.begin_final_reads();
        }
        true
    }

    /// Drops the maintenance requests that a responsible operator would no longer make.
    fn drop_unsafe_requests(&mut self, leader: Option<u64>) {
        // After the loss of a majority, keep only the requests for snapshots and settings, because
        // a membership change cannot readmit the lost nodes.
        let changes_members = |request: &Operation| {
            !matches!(request, Operation::TakeSnapshot | Operation::Settings { .. })
        };
        if self.recovery.has_begun() {
            self.upkeep.requests.retain(|request| !changes_members(&request.operation));
        }

        // Skip requests that would give a role to a member that is permanently faulty.
        let hosts = &self.hosts;
        let faulty =
            |id: &u64| hosts.iter().any(|host| host.condition.unrepaired && host.id.0 == *id);
        self.upkeep.requests.retain(|request| !request.operation.newcomers().iter().any(faulty));

        // Skip requests that would remove a voter that is needed for a quorum because another voter
        // is faulty.
        while let Some(Request { operation, .. }) = self.upkeep.requests.front()
            && !operation.aimed_at(leader).is_some_and(|aimed| self.leaves_a_quorum(&aimed))
        {
            self.upkeep.requests.pop_front();
        }
    }

    /// Makes the next maintenance request. Returns `false` if none is left.
    fn make_next_request(&mut self) -> bool {
        let leader_id = self.watch.oracles.leader_now().map(|node| node.0);
        self.drop_unsafe_requests(leader_id);
        let Some(Request { node, operation }) = self.upkeep.requests.front().cloned() else {
            return false;
        };
        let request = operation.aimed_at(leader_id).unwrap_or(operation);

        self.upkeep.attempts += 1;
        let leader = self
            .operator_target(Fault::TO_LEADER)
            .map(|n| LeaderInTerm { n, term: self.hosts[n].view.term });
        let accepted = self.operate(node, &request);
        self.watch.note(|| format!("an operator asks for {request:?}: {accepted}"));

        if accepted || self.upkeep.attempts >= ATTEMPTS_MAX {
            self.upkeep.requests.pop_front();
            self.upkeep.attempts = 0;
        }
        self.monitors.borrow_mut().healthy.on_request(self, &request, accepted, leader);
        true
    }

    /// Returns whether the voters after `request` would still form a quorum without the nodes that
    /// are faulty or lost. Returns `true` if no leader is running.
    pub(crate) fn leaves_a_quorum(&self, request: &Operation) -> bool {
        let Some(leader) = self.operator_target(Fault::TO_LEADER) else { return true };
        let request = request.unconditional();
        let leaving = match request {
            Operation::Remove { member }
            | Operation::Demote { member }
            | Operation::ToWitness { member } => Some(*member),
            _ => None,
        };
        let voters = match request {
            Operation::ReplaceVoters { voters, .. } => voters.clone(),
            _ => self.hosts[leader].view.voters.iter().map(|node| node.0).collect(),
        };

        let remaining = voters.iter().filter(|voter| Some(**voter) != leaving);
        let cannot_work = |n: usize| self.hosts[n].condition.unrepaired || self.hosts[n].is_lost();
        let unrepaired = |id: &&u64| self.node_at(**id).is_some_and(cannot_work);
        let lost = remaining.clone().filter(unrepaired).count();
        let total = remaining.count();
        lost == 0 || 2 * (total - lost) > total
    }

    /// Boots a copy of each idle node from its disk, and checks that the copy recovers the same
    /// persistent state as the running node has.
    fn compare_restarts(&mut self) {
        let Some(leader) = self.operator_target(Fault::TO_LEADER) else { return };
        // Check members first, because a violation on a removed node is less important.
        let mut order: Vec<usize> = (0..self.hosts.len()).collect();
        order.sort_by_key(|n| !self.hosts[leader].view.members.contains(&self.hosts[*n].id));

        for n in order {
            let host = &self.hosts[n];
            let idle = !host.excluded && !host.condition.unrepaired && host.disk.pending.is_empty();
            // The run waits only for members, so another node may not have handled its completed writes.
            let is_member = self.hosts[leader].view.members.contains(&host.id);
            if !idle || (!is_member && host.view.durable < host.view.last.index) {
                continue;
            }
            let Some(process) = &host.process else { continue };
            let Some(status) = process.standing() else { continue };

            let restarted = self.process_from_disk(n).map(|mut copy| {
                while copy.poll().is_some() {}
                copy.lasting()
            });

            // Ignore values that the driver omitted at boot, which the copy cannot know until a
            // leader sends them.
            let mut omitted = Vec::new();
            if host.overrides.no_label {
                omitted.push("label");
            }
            if host.overrides.no_marks && status.as_founded {
                omitted.push("settings");
            }

            let restarted = restarted.as_deref().map_err(|refused| refused.0.as_str());
            let check = compare_restart(host.id, &process.lasting(), restarted, &omitted);
            self.watch.record(Rule::SameAfterRestart, check);
        }
    }
}
