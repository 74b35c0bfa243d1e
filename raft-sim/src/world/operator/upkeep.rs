//! Routine operations after healing, in strict runs.
//!
//! The operator waits until the group is healthy, makes one request, and waits again. When no
//! request is left, the operator compares each member with a copy restarted from its disk.

use std::collections::VecDeque;

use crate::{
    oracle::{Defect, OracleId, compare_restart},
    schedule::{Fault, Operation, Schedule},
    world::{Event, World, phases::Stage, queue::Class},
};

/// The maximum number of attempts for a maintenance request that is rejected.
const TRIES: u32 = 4;

/// The requests that the operator has yet to make.
#[derive(Debug)]
pub(crate) struct Upkeep {
    /// The remaining requests, each with the id of the node to ask, or 0 for the leader.
    requests: VecDeque<(u64, Operation)>,
    /// How often the first request has been rejected.
    tries: u32,
}

impl Upkeep {
    pub(crate) fn of(schedule: &Schedule) -> Self {
        let requests = schedule.faults.iter().filter_map(|timed| match &timed.fault {
            Fault::Upkeep { node: Fault::LEADER, what } => Some((0, what.clone())),
            Fault::Upkeep { node, what } => Some((*node, what.clone())),
            _ => None,
        });
        Self { requests: requests.collect(), tries: 0 }
    }

    /// Returns whether a remaining request adds a member or gives one a new role.
    pub(crate) fn brings_in_members(&self) -> bool {
        self.requests.iter().any(|(_, what)| !what.newcomers().is_empty())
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
        self.push(at, Class::World, 7 << 32, 0, Event::Look);
    }

    /// Checks the group's health and, if it is healthy, makes the next maintenance request. Returns
    /// whether this counts as an event.
    pub(crate) fn on_look(&mut self) -> bool {
        if self.stage != Stage::Upkeep {
            return false;
        }
        self.watch.begin(self.event_code, "look", 0);
        self.monitors.borrow_mut().healthy.note_catch_up(self);
        let health = self.monitors.borrow().health(self);
        if let Err(problem) = health {
            if problem.is(Defect::LeaveJointIgnored) {
                self.operate(0, &Operation::LeaveJoint);
            }
            if self.monitors.borrow().healthy.is_final(self, &problem) {
                self.watch.report(&problem);
            } else {
                self.schedule_inspection();
            }
            return true;
        }
        self.watch.record(OracleId::Healthy, Ok(()));
        let ineffective = self.monitors.borrow_mut().healthy.ineffective_request(self);
        if let Some((what, check)) = ineffective {
            if let Err(problem) = check {
                self.watch.report(&problem);
                return true;
            }
            self.upkeep.requests.push_front((0, what));
        }
        if self.make_next_request() {
            self.schedule_inspection();
        } else {
            self.compare_restarts();
            self.read_all();
        }
        true
    }

    /// Makes the next maintenance request. Returns `false` if none is left.
    fn make_next_request(&mut self) -> bool {
        // After the loss of a majority, skip membership requests, because they cannot readmit the
        // lost nodes.
        let members = |what: &Operation| {
            !matches!(what, Operation::TakeSnapshot | Operation::Settings { .. })
        };
        if self.recovering.has_begun() {
            self.upkeep.requests.retain(|(_, what)| !members(what));
        }
        // Skip requests that would give a role to a member that is permanently faulty.
        let hosts = &self.hosts;
        let faulty =
            |id: &u64| hosts.iter().any(|host| host.condition.unrepaired && host.id.0 == *id);
        self.upkeep.requests.retain(|(_, what)| !what.newcomers().iter().any(faulty));
        // Skip requests that would remove a voter that is needed for a quorum because another voter
        // is faulty.
        let leader = self.watch.oracles.leader_now().map(|node| node.0);
        while let Some((_, what)) = self.upkeep.requests.front()
            && !what.aimed_at(leader).is_some_and(|what| self.leaves_a_quorum(&what))
        {
            self.upkeep.requests.pop_front();
        }
        let Some((node, what)) = self.upkeep.requests.front().cloned() else { return false };
        let what = what.aimed_at(leader).unwrap_or(what);
        self.upkeep.tries += 1;
        let leader = self.operator_target(0).map(|n| (n, self.hosts[n].view.term));
        let accepted = self.operate(node, &what);
        self.watch.note(|| format!("an operator asks for {what:?}: {accepted}"));
        if accepted || self.upkeep.tries >= TRIES {
            self.upkeep.requests.pop_front();
            self.upkeep.tries = 0;
        }
        self.monitors.borrow_mut().healthy.on_request(self, &what, accepted, leader);
        true
    }

    /// Returns whether the voters after `what` would still form a quorum without the nodes that are
    /// faulty or lost.
    pub(crate) fn leaves_a_quorum(&self, what: &Operation) -> bool {
        let Some(leader) = self.operator_target(0) else { return true };
        let what = what.unconditional();
        let gone = match what {
            Operation::Remove { member }
            | Operation::Demote { member }
            | Operation::ToWitness { member } => Some(*member),
            _ => None,
        };
        let voters = match what {
            Operation::ReplaceVoters { voters, .. } => voters.clone(),
            _ => self.hosts[leader].view.voters.iter().map(|node| node.0).collect(),
        };
        let left = voters.iter().filter(|voter| Some(**voter) != gone);
        let cannot_work = |n: usize| self.hosts[n].condition.unrepaired || self.hosts[n].is_lost();
        let unrepaired = |id: &&u64| self.node_at(**id).is_some_and(cannot_work);
        let lost = left.clone().filter(unrepaired).count();
        let all = left.count();
        lost == 0 || 2 * (all - lost) > all
    }

    /// Boots a copy of each idle node from its disk, and checks that the copy recovers the same
    /// persistent state as the running node has.
    fn compare_restarts(&mut self) {
        let Some(leader) = self.operator_target(0) else { return };
        // Check members first, because a violation on a removed node is less important.
        let mut order: Vec<usize> = (0..self.hosts.len()).collect();
        order.sort_by_key(|n| !self.hosts[leader].view.members.contains(&self.hosts[*n].id));
        for n in order {
            let host = &self.hosts[n];
            let idle = !host.excluded && !host.condition.unrepaired && host.disk.open.is_empty();
            // The run waits only for members, so another node may not have handled its completed writes.
            let is_member = self.hosts[leader].view.members.contains(&host.id);
            let idle = idle && (is_member || host.view.durable >= host.view.last.index);
            let Some(process) = host.process.as_ref().filter(|_| idle) else { continue };
            let Some(standing) = process.standing() else { continue };
            let restarted = self.process_from_disk(n).map(|mut copy| {
                while copy.poll().is_some() {}
                copy.lasting()
            });
            // Ignore values that the driver omitted at boot, which the copy cannot know until a
            // leader sends them.
            let mut omitted = Vec::new();
            omitted.extend(host.overrides.no_label.then_some("label"));
            omitted.extend((host.overrides.no_marks && standing.as_founded).then_some("settings"));
            let restarted = restarted.as_deref().map_err(|refused| refused.0.as_str());
            let check = compare_restart(host.id, &process.lasting(), restarted, &omitted);
            self.watch.record(OracleId::SameAfterRestart, check);
        }
    }
}
