//! The phases of a run: fault injection, healing, and checks that the cluster has recovered.
//!
//! Safety is checked throughout. Liveness is checked only after the faults have stopped, and only
//! if the fault plan left the cluster able to recover.

mod state;

use raft_core::Role;
pub(crate) use state::{Phases, Stage};

use super::{Event, World, excuses::HealedCluster, node::host::Host, queue::Class};
use crate::{
    evidence::Evidence,
    oracle::Observation,
    process::Input,
    schedule::{Operation, plan::AxisId, strike::Demand},
    units::Ns,
    workload::kv::Call,
};

/// The usual deadline of a phase after healing, in election timeouts.
pub(super) const PHASE_TIMEOUTS: u64 = 30;
/// The deadline for all members to apply the same entries, in election timeouts.
const QUIESCE_TIMEOUTS: u64 = 60;
/// The deadline for the probe write if an election or the probe is delayed, in election timeouts.
const SLOW_SETTLE_TIMEOUTS: u64 = 90;
/// The number of election timeouts after healing for which a pause may still delay a node's work.
/// This is the longest pause of a generated plan, which [`PHASE_TIMEOUTS`] allows for.
const POSTPONED_TIMEOUTS: u64 = 20;
/// The number of consecutive slow writes for which a deadline allows.
const SLOW_WRITES_PER_PHASE: u64 = 60;
/// The election priority that healing gives to a node.
const HEALED_PRIORITY: u8 = 10;
/// The value of the probe write, which differs from every value of the workload.
const PROBE_VALUE: u64 = 1 << 62;
/// Marks the end of a phase in the run digest. The low byte is the number of the phase.
const PHASE_END_TAG: u64 = 16 << 8;

impl World<'_> {
    pub(super) fn election(&self) -> Ns {
        self.schedule.plan.knobs.election_ns.max(1)
    }

    /// Returns the working nodes of the healed cluster that store data according to the leader's
    /// configuration, or all working nodes if that is unknown.
    pub(super) fn members(&self) -> impl Iterator<Item = &Host> {
        let leader = self.watch.oracles.leader_now().and_then(|node| self.hosts.index_of(node));
        let leader = leader.map(|at| &self.hosts[usize::from(at)].view.members);
        self.hosts.healed().filter(move |host| {
            let member = |members: &Vec<_>| members.is_empty() || members.contains(&host.id);
            !host.condition.unrepaired && leader.is_none_or(member)
        })
    }

    /// Sets the deadline of the current phase to `after` from now, plus an allowance for slow
    /// disks and distant regions.
    pub(super) fn set_deadline(&mut self, after: Ns) {
        let slow_disks = self.strict.write_ns.saturating_mul(SLOW_WRITES_PER_PHASE);
        let allowance = slow_disks.saturating_add(self.wide_allowance());
        let at = self.watch.now.saturating_add(after).saturating_add(allowance);
        let phase = self.phases.stage() as u8;
        self.push(at, Class::World, u64::MAX, u64::from(phase), Event::PhaseLimit { phase });
    }

    /// Ends the current phase if its goal has been reached. Called after every event that may have
    /// made progress.
    pub(crate) fn check_goal(&mut self) {
        let reached = match self.phases.stage() {
            Stage::Chaos => {
                let waits = self.schedule.plan.until_heal || self.manual.was_used();
                let is_done = !waits && self.clients.have_all_finished();
                // Leave a quarter of the run's events for the phases after healing.
                is_done || self.watch.events >= self.schedule.plan.events_max / 4 * 3
            }
            Stage::Settle if self.phases.withholds_probe() => {
                if self.has_converged() {
                    self.send_probe();
                }
                false
            }
            Stage::Settle => self.clients.has_probe_finished(),
            Stage::Drain => self.drain.is_complete(&self.clients, &self.history),
            Stage::Quiesce => self.has_converged(),
            // Check convergence again, because the promotion of a learner may have appended another
            // entry since.
            Stage::FinalReads => self.clients.has_probe_finished() && self.has_converged(),
            Stage::Upkeep | Stage::Over => return,
        };

        if reached {
            self.end_phase(true);
        }
    }

    /// Returns whether all members of the healed cluster have applied all committed entries and have
    /// no others, and no disk replacement or obligation of the state machine layer is pending.
    fn has_converged(&self) -> bool {
        let Some(commit) = self.hosts.healed().map(|host| host.view.commit).max() else {
            return true;
        };
        if self.replacement.is_in_progress() {
            return false;
        }

        let is_caught_up = |host: &Host| {
            host.process.is_some()
                && host.machine.applied() == commit
                && host.view.applied == commit
                && host.view.last.index == commit
                && host.apply_queue.is_empty()
        };
        self.members().all(is_caught_up)
    }

    /// Describes why the current phase has not reached its goal: a summary followed by the state of
    /// each node.
    fn describe_stall(&self) -> String {
        let mut text = format!("{}; ", self.diagnose().text());
        for host in self.hosts.healed() {
            let view = &host.view;
            let down = if host.process.is_some() { "" } else { " (down)" };
            let members = match view.members.as_slice() {
                [] => String::new(),
                all => format!(", data members {}", crate::evidence::nodes(all)),
            };
            text.push_str(&format!(
                "{}{down}: {} in term {}, log to {}, commit {}, applied {}{members}; ",
                host.id,
                view.role,
                view.term,
                view.last,
                view.commit,
                host.machine.applied()
            ));
        }

        let pending = self.clients.all_pending().count();
        text.push_str(&format!("{pending} operations pending"));
        if self.kind.liberties.runs_tasks && self.watch.oracles.terms() == 0 {
            text.push_str(
                "; if the library reads a clock of `std::time`, its timeouts never expire",
            );
        }
        text
    }

    /// Handles the deadline of `phase`, if that phase is still running.
    pub(crate) fn on_phase_limit(&mut self, phase: u8) {
        if phase != self.phases.stage() as u8 {
            return;
        }
        if self.phases.stage() == Stage::Drain && self.extend_draining() {
            return;
        }

        let timeout = self.settle_timeout();
        if let Some(extension) = self.phases.extension(self.watch.now, self.election(), timeout) {
            self.set_deadline(extension);
            return;
        }

        let leaders =
            self.hosts.healed().map(|host| &host.view).filter(|view| view.role == Role::Leader);
        let newest_leader = leaders.max_by_key(|view| view.term);
        if self.phases.withholds_probe()
            && let Some(view) = newest_leader
        {
            if view.last.term < view.term {
                // A leader without an entry of its own term needs a write before it can commit.
                self.set_deadline(self.election().saturating_mul(PHASE_TIMEOUTS));
                self.send_probe();
                return;
            }
            self.phases.enter(Stage::Quiesce);
        }

        // Only the fault phase is meant to end by its deadline.
        let reached = self.phases.in_chaos();
        self.end_phase(reached);
    }

    fn end_phase(&mut self, reached: bool) {
        let excuse = HealedCluster::new(&self.hosts, &self.schedule.plan.knobs).excuse();
        let recoverable = excuse.is_none();
        let missing = if reached { String::new() } else { self.describe_stall() };
        let phase = self.phases.stage().phase();

        self.watch.digest.word(PHASE_END_TAG | self.phases.stage() as u64);
        if self.phases.stage() == Stage::Chaos {
            self.watch.note(|| Evidence::Healing {});
        }
        self.watch.see(Observation::PhaseEnded { phase, reached, recoverable, missing: &missing });

        if !reached {
            // Skip the final checks, because the cluster has not converged.
            self.phases.give_up(excuse.map(|excuse| format!("{excuse}; {phase:?}: {missing}")));
            return;
        }

        let election = self.election();
        match self.phases.stage() {
            Stage::Chaos => self.heal(),
            Stage::Settle => {
                self.phases.enter(Stage::Drain);
                self.begin_draining();
                self.check_goal();
            }
            Stage::Drain => {
                self.phases.enter(Stage::Quiesce);
                self.set_deadline(election.saturating_mul(QUIESCE_TIMEOUTS));
                self.check_goal();
            }
            Stage::Quiesce if self.strict.on => self.begin_upkeep(),
            Stage::Quiesce => self.begin_final_reads(),
            Stage::Upkeep | Stage::FinalReads | Stage::Over => self.report_final_states(),
        }
    }

    /// Starts the final phase, in which every key is read once.
    pub(super) fn begin_final_reads(&mut self) {
        self.phases.enter(Stage::FinalReads);

        // Include the key after the workload's last key, which the probe writes use.
        for key in 0..=self.schedule.plan.work.keys {
            self.clients.add_probe(Call::Get { key });
        }
        self.wake_after(self.clients.probe(), 0);
        self.set_deadline(self.election().saturating_mul(PHASE_TIMEOUTS));
    }

    /// Returns the simulated time at which the fault phase ends at the latest.
    pub(super) fn heals_at(&self) -> Ns {
        if self.script.is_whole_run {
            return self.script.ended_at;
        }
        self.script.ended_at + self.schedule.heal_at_ns.min(self.schedule.plan.chaos_ns.max(1))
    }

    /// Ends the faults, and starts the phase in which a probe write must commit.
    fn heal(&mut self) {
        self.phases.heal(self.hosts.iter().map(|host| host.view.commit).max().unwrap_or_default());
        self.manual.stop_recording();
        let election = self.election();
        let link_ns = (election / 100).max(1);
        let disk_ns = (election / 1000).max(1);
        self.fates.heal(link_ns, disk_ns);
        self.net.heal_regions(election);
        self.select_healed_nodes();
        self.end_manual_control();

        self.triggers.disarm();
        self.old_messages.discard();
        self.heal_member_faults();
        let endures = self.strict.demands(Demand::Endurance);
        if !endures && self.hosts.iter().all(|host| host.condition.passive) {
            self.hosts.iter_mut().for_each(|host| host.condition.passive = false);
        }
        for n in 0..self.hosts.len() {
            if !self.hosts[n].excluded {
                self.heal_node(n);
            }
        }
        self.release_postponed_work();
        self.poison.disarm();
        self.finish_upgrades();

        // A write wakes every task, and would hide that one has missed its signal.
        if self.kind.liberties.runs_tasks && !self.has_converged() {
            self.phases.withhold_probe();
        }
        self.set_deadline(self.settle_timeout());
        if !self.phases.withholds_probe() {
            self.send_probe();
        }
    }

    /// Completes the drivers' work now if a pause may have postponed it for too long. Nodes wait for
    /// these events without a timeout, whereas they retry a postponed message.
    fn release_postponed_work(&mut self) {
        let now = self.watch.now;
        let delay_max = self.election().saturating_mul(POSTPONED_TIMEOUTS);
        if self.hosts.last_pause_end().saturating_sub(now) <= delay_max {
            return;
        }

        let work = self.queue.remove_where(|event| {
            matches!(
                event,
                Event::WriteAck { .. }
                    | Event::ReadDone { .. }
                    | Event::SnapshotDone { .. }
                    | Event::SnapshotArrives(_)
                    | Event::Transfer { .. }
                    | Event::Bootstrap { .. }
            )
        });
        for event in work {
            self.push(now, Class::Storage, 0, 0, event);
        }
    }

    fn heal_node(&mut self, n: usize) {
        if self.hosts[n].paused_until > self.watch.now {
            self.resume_now(n);
        }
        self.speed_up_disk(n);
        self.heal_driver_faults(n);

        let host = &self.hosts[n];
        let may_be_ineligible = self.schedule.plan.has(AxisId::Leadership) || host.condition.barred;
        if may_be_ineligible && host.process.is_some() {
            // Allow every node to lead again, because liveness could not be required otherwise.
            // Strict runs leave some nodes at priority 0, with which the group must also work.
            let stays_passive = self.strict.on && host.condition.passive;
            let priority = if stays_passive { 0 } else { HEALED_PRIORITY };
            self.step(n, Input::Operate(Operation::Eligibility { priority, can_lead: true }), None);
        }

        if self.hosts[n].process.is_none() && !self.hosts[n].boot_failed {
            let event = Event::Boot { node: n as u8, again_after: 0, down: 0 };
            self.push(self.watch.now, Class::World, n as u64, 1, event);
        }
    }

    /// Returns the time that the healed cluster gets to elect a leader and commit the probe write.
    fn settle_timeout(&self) -> Ns {
        let election = self.election();
        let lengths = || self.hosts.healed().map(|host| host.disk.image.last().0);

        let lag = lengths().max().unwrap_or(0) - lengths().min().unwrap_or(0);
        let batch = u64::from(self.schedule.plan.knobs.append_entries.max(1));
        let round_trip = election / 50 + 1;
        let catch_up = round_trip.saturating_mul(3).saturating_mul(lag / batch + 1);

        // Some members may use longer election timeouts than the plan specifies.
        let longest =
            if self.strict.on { self.strict.longest_election.max(election) } else { election };
        // Nodes with priority 0 wait much longer before they campaign, so extend the deadline.
        let has_passive = self.strict.demands(Demand::Endurance)
            && self.hosts.iter().any(|host| host.condition.passive);
        let timeouts = if has_passive || self.phases.withholds_probe() {
            SLOW_SETTLE_TIMEOUTS
        } else {
            PHASE_TIMEOUTS
        };

        longest.saturating_mul(timeouts).saturating_add(catch_up)
    }

    fn send_probe(&mut self) {
        self.phases.release_probe();

        let probe = Call::Put { key: self.schedule.plan.work.keys, value: PROBE_VALUE };
        self.clients.add_probe(probe);
        self.wake_after(self.clients.probe(), 0);
    }

    /// Heals the links within the healed cluster, and permanently partitions all other nodes.
    pub(super) fn select_healed_nodes(&mut self) {
        for n in self.recovery.readmit_partitioned_nodes() {
            self.hosts[n].gone = false;
        }

        let healed = &self.schedule.core;
        let mut cut_off = Vec::new();
        for n in 0..self.hosts.len() {
            // An empty list means that all nodes are healed.
            let is_listed = healed.is_empty() || healed.contains(&self.hosts[n].id.0);
            let is_excluded = !is_listed || self.recovery.is_lost(n);
            self.hosts[n].excluded = is_excluded;
            if is_excluded {
                cut_off.push(n);
            }
        }

        self.net.heal(&cut_off);
        self.clients.restrict_targets((0..self.hosts.len()).filter(|n| !cut_off.contains(n)));
    }

    /// Ends the run, and reports the final state of each member of the healed cluster to the
    /// oracles.
    fn report_final_states(&mut self) {
        self.phases.enter(Stage::Over);
        let members: Vec<usize> = self
            .members()
            .filter(|host| host.process.is_some())
            .filter_map(|host| self.hosts.index_of(host.id))
            .map(usize::from)
            .collect();

        for n in members {
            if self.bootstrap_position().is_some() {
                self.fork(n);
            }
            let host = &self.hosts[n];
            self.watch.see(Observation::Final {
                node: host.id,
                applied: host.machine.applied(),
                machine: host.machine.digest(),
                view: &host.view,
            });
        }
    }
}
