//! Routine operations after healing, in strict runs.
//!
//! The operator waits until the group is healthy, makes one request, and waits again. When no
//! request is left, the operator compares each member with a copy restarted from its disk.

use crate::{
    evidence::Evidence,
    oracle::{Defect, LeaderInTerm, Rule, compare_restart},
    schedule::{Fault, Operation},
    world::{Event, World, event::tie, operator::requests::Request, phases::Stage, queue::Class},
};

impl World<'_> {
    /// Starts the maintenance phase after the cluster has converged. In this phase the operator
    /// makes its requests one at a time.
    pub(crate) fn begin_upkeep(&mut self) {
        self.phases.enter(Stage::Upkeep);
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
        if self.phases.stage() != Stage::Upkeep {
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
            self.upkeep.repeat_first(operation);
        }

        if self.make_next_request() {
            self.schedule_inspection();
        } else {
            self.compare_restarts();
            self.begin_final_reads();
        }
        true
    }

    /// Makes the next maintenance request. Returns `false` if none is left.
    fn make_next_request(&mut self) -> bool {
        let leader_id = self.watch.oracles.leader_now().map(|node| node.0);
        let leader = self.operator_target(Fault::TO_LEADER);
        if self.recovery.has_begun() {
            self.upkeep.drop_membership_changes();
        }
        self.upkeep.drop_unsafe_requests(&self.hosts, leader_id, leader);
        let Some(Request { node, operation }) = self.upkeep.next().cloned() else {
            return false;
        };
        let request = operation.aimed_at(leader_id).unwrap_or(operation);

        let leader = leader.map(|n| LeaderInTerm { n, term: self.hosts[n].view.term });
        let accepted = self.operate(node, &request);
        self.watch.note(|| Evidence::Upkeep { what: request.clone(), is_accepted: accepted });

        self.upkeep.on_attempt(accepted);
        self.monitors.borrow_mut().healthy.on_request(self, &request, accepted, leader);
        true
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
