//! Injects the schedule's timed faults and operator requests, and ends them.
//!
//! A timed fault names nodes and durations, never a state of the protocol. The only dynamic target
//! is the current leader, which is looked up when the fault starts. A fault that cannot be injected
//! is counted as refused instead of being dropped silently.

use raft_json::json;

use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation, RequestKind},
    process::Input,
    schedule::{Fault, Operation, TimedFault, plan::AxisId},
    units::Ns,
    world::{
        Event, World, event::tie, faults::triggers::TriggeredFault, net::partition::all_links_of,
        node::driver::HaltReason, queue::Class,
    },
};

impl World<'_> {
    /// Counts a fault as injected if it was `applied`, and as refused otherwise.
    pub(crate) fn count_fault(&mut self, axis: AxisId, applied: bool) {
        self.faults.count(axis, applied);
        if !applied {
            self.watch.record_evidence(|| [Evidence::FaultSkipped {}]);
        }
    }

    /// Injects the fault at index `at` of the schedule. Returns `false` if the fault phase is
    /// already over.
    pub(crate) fn on_fault(&mut self, at: u32) -> bool {
        if !self.phases.in_chaos() {
            return false;
        }
        let schedule = self.schedule;
        self.inject(&schedule.faults[at as usize]);
        true
    }

    /// Injects a fault now, as one event.
    pub(crate) fn inject(&mut self, timed: &TimedFault) {
        self.watch.begin(self.event_code, "fault", 0);
        self.watch.digest.word(timed.id);
        let aimed = timed.fault.aimed_at(self.watch.oracles.leader_now().map(|node| node.0));
        self.watch.field("fault", || json!(aimed.as_ref().unwrap_or(&timed.fault)));
        let Some(fault) = &aimed else {
            if timed.fault.is_timed() {
                self.watch.note(|| Evidence::FaultMissed {});
                self.count_fault(timed.fault.axis_if_missed(), false);
            }
            return;
        };

        self.start_fault(timed.id, fault);
        self.note_faults();
    }

    fn start_fault(&mut self, id: u64, fault: &Fault) {
        let now = self.watch.now;
        match fault {
            Fault::Cut { shape, links, for_ns, drop_inflight } => {
                let pairs = self.partitioned_links(shape, links);
                // `Fault::LEADER` may have made both ends of a link the same node.
                self.count_fault(AxisId::Partition, pairs.iter().any(|(from, to)| from != to));
                let number = self.net.partition(pairs, *drop_inflight);
                let event = Event::CutEnds { number };
                self.push(now.saturating_add(*for_ns), Class::World, tie::PARTITION_END, id, event);
            }
            Fault::Clog { from, to, for_ns, capacity } => {
                let link = self.hosts.at(*from).zip(self.hosts.at(*to));
                if let Some((from, to)) = link {
                    self.net.clog(from, to, now.saturating_add(*for_ns), *capacity);
                }
                self.count_fault(AxisId::Clog, link.is_some() && from != to);
            }
            Fault::Kill { node, down_ns, again_after_ns } => {
                self.inject_kill(*node, *down_ns, *again_after_ns)
            }
            Fault::PowerLoss { nodes, down_ns } => self.inject_power_loss(nodes, down_ns),
            Fault::Pause { node, for_ns } => self.inject_pause(*node, *for_ns),
            Fault::Operate { node, what } => {
                let applied = self.operate(*node, what);
                self.count_fault(what.axis(), applied);
            }
            Fault::Relevel { node, level, down_ns, hostile } => {
                let applied = match self.hosts.at(*node) {
                    Some(n) => self.restart_at_level(n, *level, *down_ns, *hostile),
                    None => false,
                };
                self.count_fault(AxisId::MixedVersions, applied);
            }
            Fault::Poison {} => {
                let applied = self.kind.promises.operable && self.poison.arm();
                self.count_fault(AxisId::Poison, applied);
            }
            Fault::LoseDisk { node } => {
                let applied = self.hosts.at(*node).is_some_and(|n| self.lose_disk(n));
                self.count_fault(AxisId::Replace, applied);
            }
            Fault::WipeRemoved { node } => {
                let applied = self.hosts.at(*node).is_some_and(|n| self.wipe_removed(n));
                self.count_fault(AxisId::Replace, applied);
            }
            Fault::LoseMajority { nodes, alive, plan_after_ns, back_after_ns } => {
                let applied = self.lose_majority(nodes, *alive, *plan_after_ns, *back_after_ns);
                self.count_fault(AxisId::Recovery, applied);
            }
            &Fault::AtMoment { moment, node, after_outputs, strike, for_ns } => {
                let fault = TriggeredFault { moment, node, after_outputs, strike, for_ns };
                self.triggers.arm(fault, self.watch.oracles.hits());
            }
            Fault::Hang { node, what, for_ns } => {
                let target = self.hosts.at(*node);
                if let Some(n) = target {
                    self.hosts[n].condition.hang(*what, now, *for_ns);
                }
                let applied = target.is_some_and(|n| self.hosts[n].process.is_some());
                self.count_fault(AxisId::DiskLatency, applied);
            }
            Fault::BreakMachine { node, skipped } => {
                let applied = self.hosts.at(*node).is_some_and(|n| self.break_machine(n, *skipped));
                self.count_fault(AxisId::Poison, applied);
            }
            // These faults are active from the start of the run, or are handled in the final
            // phases.
            Fault::Unlike { .. }
            | Fault::Upkeep { .. }
            | Fault::SlowDisks { .. }
            | Fault::Chunks { .. }
            | Fault::Strict { .. } => {}
            Fault::Incident { what, .. } => self.count_fault(what.axis(), false),
            // A fault of an unknown kind is preserved in the schedule file but has no effect.
            Fault::Unknown(_) => {}
        }
    }

    fn inject_kill(&mut self, node: u64, down: Ns, again_after: Ns) {
        let target = self.hosts.running(node);
        if let Some(n) = target {
            self.crash(n, false);
            self.boot_later(n, down, again_after);
        }
        self.count_fault(AxisId::Crash, target.is_some());
    }

    fn inject_power_loss(&mut self, nodes: &[u64], down_ns: &[Ns]) {
        let mut applied = false;
        for (index, node) in nodes.iter().enumerate() {
            let Some(n) = self.hosts.running(*node) else { continue };
            self.crash(n, true);
            self.boot_later(n, down_ns.get(index).copied().unwrap_or(0), 0);
            applied = true;
        }

        let hits_all = nodes.len() == self.hosts.len() && nodes.len() > 1;
        let axis = if hits_all { AxisId::ClusterPowerLoss } else { AxisId::PowerLoss };
        self.count_fault(axis, applied);
    }

    fn inject_pause(&mut self, node: u64, duration: Ns) {
        let target = self.hosts.running(node);
        if let Some(n) = target {
            self.hosts.pause(n, self.watch.now.saturating_add(duration));
        }
        self.count_fault(AxisId::Pause, target.is_some());
    }

    /// Returns the host index of `node`, which may be [`Fault::TO_LEADER`], if that node is running.
    pub(crate) fn operator_target(&self, node: u64) -> Option<usize> {
        let id = if node == Fault::TO_LEADER { self.watch.oracles.leader_now()?.0 } else { node };
        self.hosts.running(id)
    }

    /// Sends the operator request `operation` to `node`, which may be [`Fault::TO_LEADER`]. Returns whether
    /// the request was accepted.
    pub(crate) fn operate(&mut self, node: u64, operation: &Operation) -> bool {
        let Some(n) = self.operator_target(node) else { return false };

        // The operator does not assign a role to a member whose disk or log is lost. It also does not
        // name a node that is being replaced in a change that cannot carry the new incarnation.
        let omits_incarnations =
            matches!(operation.unconditional(), Operation::ReplaceVoters { .. });
        let is_unavailable = |member: &u64| {
            let at = self.hosts.at(*member);
            at.is_some_and(|at| {
                let host = &self.hosts[at];
                let is_lost = host.is_lost() || host.condition.lost_log;
                is_lost || (omits_incarnations && self.replacement.is_of(at))
            })
        };
        if self.hosts[n].paused_until > self.watch.now
            || operation.newcomers().iter().any(is_unavailable)
        {
            return false;
        }

        // After the loss of a disk or a log, the leader may not know that a change would break the
        // quorum.
        let is_replacing = self.strict.on && self.replacement.is_in_progress();
        let lacks_a_log = operation.unconditional().axis() == AxisId::Membership
            && self.hosts.iter().any(|host| host.condition.lost_log);
        if (is_replacing || lacks_a_log)
            && let Some(leader) = self.operator_target(Fault::TO_LEADER)
            && !self.hosts.keep_quorum_after(operation, leader)
        {
            return false;
        }

        let Some(operation) = &self.resolve_operation(n, operation) else { return false };
        self.perform_operation(n, operation)
    }

    /// Carries out `operation` on the driver of node `n` and on the node. Returns whether it was
    /// accepted.
    pub(crate) fn perform_operation(&mut self, n: usize, operation: &Operation) -> bool {
        match operation {
            Operation::FailWrite => {
                self.hosts[n].write_fails = true;
                return true;
            }
            // Update the capacity first, because deferred proposals may be appended in the same
            // step that reports the free space.
            Operation::Capacity { level } => self.hosts[n].capacity = *level,
            Operation::Unreachable { peer } => {
                if let Some(peer) = self.hosts.at(*peer) {
                    self.report(n, Fact::PeerUnreachable { peer });
                }
            }
            Operation::Shutdown => {
                self.halt(n, HaltReason::Shutdown, Input::Operate(operation.clone()));
                return true;
            }
            _ => {}
        }

        self.submit_operation(n, operation)
    }

    /// Passes the operator request `operation` to node `n`. Returns whether the request was
    /// accepted.
    pub(crate) fn submit_operation(&mut self, n: usize, operation: &Operation) -> bool {
        let newest_before = self.hosts[n].operations.last().copied();
        self.operation_accepted = false;
        let earlier_transfer = self.hosts[n].transfer.take();

        self.report(n, Fact::OperationRequested(operation));
        self.step(n, Input::Operate(operation.clone()), None);
        let accepted = self.operation_accepted;
        self.report(n, Fact::OperationAnswered { what: operation, accepted });

        let host = &mut self.hosts[n];
        let still_pending = earlier_transfer.filter(|ticket| host.operations.contains(ticket));
        let displaced = earlier_transfer.is_some() && still_pending.is_none();
        host.transfer = match operation {
            Operation::Transfer { .. } if accepted => host.operations.last().copied(),
            _ => still_pending,
        };
        self.watch.see(Observation::Operated { what: operation, accepted, displaced });

        if accepted
            && let Operation::PromoteNow { member } = operation
            && let Some(host) = self.hosts.iter_mut().find(|host| host.id.0 == *member)
        {
            host.condition.is_early_voter |= host.cannot_vote();
        }
        // A triggered fault may have crashed the node in this step, which cancels the operation.
        if accepted && self.hosts[n].process.is_some() {
            let newest = self.hosts[n].operations.last().copied();
            let started =
                newest.is_some_and(|newest| newest_before.is_none_or(|before| newest > before));
            self.on_operation_accepted(n, operation, started);
        }
        accepted
    }

    /// Records that the operator request with id `ticket`, such as a configuration change or a
    /// leadership transfer, has ended on node `n`.
    pub(crate) fn operation_ended(&mut self, n: usize, ticket: u64) {
        let host = &mut self.hosts[n];
        self.watch.record_ticket(host.id, ticket, false);

        if let Some(at) = host.operations.iter().position(|pending| *pending == ticket) {
            host.operations.remove(at);
        } else {
            self.report(n, Fact::UnknownTicketCompleted(RequestKind::Operation, ticket));
        }
    }

    /// Returns the directed links that a partition affects, as pairs of host indexes.
    fn partitioned_links(&self, shape: &str, links: &[(u64, u64)]) -> Vec<(u8, u8)> {
        if links.is_empty() && shape == "isolate-leader" {
            let leader = self.watch.oracles.leader_now().and_then(|node| self.hosts.index_of(node));
            return leader
                .map(|leader| all_links_of(usize::from(leader), self.hosts.len()))
                .unwrap_or_default();
        }

        let host_index = |id: u64| self.hosts.at(id).map(|at| at as u8);
        links.iter().filter_map(|(from, to)| Some((host_index(*from)?, host_index(*to)?))).collect()
    }

    /// Schedules a boot of node `n` after a tenth of an election timeout.
    pub(crate) fn boot_soon(&mut self, n: usize) {
        self.boot_later(n, self.schedule.plan.knobs.election_ns / 10, 0);
    }

    /// Schedules a boot of node `n` after `down`. Unless `again_after` is 0 or the faults have ended,
    /// the node is killed again that long after the boot.
    pub(crate) fn boot_later(&mut self, n: usize, down: Ns, again_after: Ns) {
        let at = self.watch.now.saturating_add(down);
        let event = Event::Boot { node: n as u8, again_after, down };
        self.push(at, Class::World, n as u64, 0, event);
    }

    /// Boots a node, unless it is running, permanently down, or excluded from the healed cluster.
    /// Returns whether the node was booted.
    pub(crate) fn on_boot(&mut self, node: u8, again_after: Ns, down: Ns) -> bool {
        let n = usize::from(node);
        let host = &self.hosts[n];
        if host.process.is_some() || host.boot_failed || host.excluded || host.gone {
            return false;
        }

        self.begin("boot", n);
        self.boot(n);
        self.phases.request_goal_check();

        if again_after > 0 && self.phases.in_chaos() {
            self.kill_later(n, again_after, down);
        }
        true
    }

    /// Schedules the end of the current boot of node `n` after `delay`. The node stays down for `down`.
    pub(crate) fn kill_later(&mut self, n: usize, delay: Ns, down: Ns) {
        let event = Event::KillAgain { node: n as u8, boot: self.hosts[n].boot, down };
        self.push(self.watch.now.saturating_add(delay), Class::World, n as u64, 2, event);
    }

    /// Kills a node, and schedules its next boot. The node loses power instead if its disk holds writes
    /// that have failed or were never synced.
    pub(crate) fn on_kill_again(&mut self, node: u8, boot: u64, down: Ns) -> bool {
        let n = usize::from(node);
        if !self.phases.in_chaos() || !self.is_current_boot(n, boot) {
            return false;
        }

        let host = &self.hosts[n];
        if host.disk.has_unsynced() || host.disk.failures() > 0 {
            let fault = Fault::PowerLoss { nodes: vec![host.id.0], down_ns: vec![down] };
            self.inject(&TimedFault { id: 0, at_ns: self.watch.now, fault });
            return true;
        }

        self.begin("kill-again", n);
        self.crash(n, false);
        self.boot_later(n, down, 0);
        self.count_fault(AxisId::Crash, true);
        true
    }

    /// Resumes the paused node `n` immediately.
    pub(crate) fn resume_now(&mut self, n: usize) {
        // Events that the pause postponed stay queued for its original end, so new events overtake
        // them, unless `release_postponed_work` moves them.
        self.hosts[n].paused_until = self.hosts[n].paused_until.min(self.watch.now);
        self.hosts[n].timer.cancel();
        self.arm_timer(n);
    }
}
