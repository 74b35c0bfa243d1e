//! The phases of a run: fault injection, healing, and checks that the cluster has recovered.
//!
//! Safety is checked throughout. Liveness is checked only after the faults have stopped, and only
//! if the fault plan left the cluster able to recover.

use raft_core::{LogIndex, Role};

use super::{Event, World, node::host::Host, queue::Class};
use crate::{
    oracle::{Observation, Phase},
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

/// The current phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Faults are injected while clients run their operations.
    Chaos,
    /// The faults have healed, and a probe write must commit.
    Settle,
    /// The pending client operations must complete.
    Drain,
    /// All members of the healed cluster must apply the same entries.
    Quiesce,
    /// Every key is read once.
    FinalReads,
    /// The run has ended.
    Over,
    /// In strict runs, the operator makes maintenance requests. This phase runs between `Quiesce`
    /// and `FinalReads`, but is listed last because digests contain the numbers of the other
    /// variants.
    Upkeep,
}

impl Stage {
    const fn phase(self) -> Phase {
        match self {
            Self::Chaos => Phase::Chaos,
            Self::Settle => Phase::Settle,
            Self::Drain => Phase::Drain,
            Self::Quiesce => Phase::Quiesce,
            Self::Upkeep | Self::FinalReads | Self::Over => Phase::FinalReads,
        }
    }
}

/// The entries that were committed before healing. A node that has restarted without a snapshot must apply
/// them all again, which after a long run takes longer than any fixed deadline.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The highest commit index at the time of healing, or 0 before that.
    end: LogIndex,
    /// When a node last applied some of these entries, but not the last one.
    advanced_at: Option<Ns>,
    /// Since when a node that can take over leadership has had all of them applied.
    successor_since: Option<Ns>,
}

impl Backlog {
    /// Returns how much longer a phase that usually takes `timeout` may last. `needs_all` is set if
    /// it waits for every member. The entries are finite, so the extensions end.
    fn extension(&self, now: Ns, election: Ns, timeout: Ns, needs_all: bool) -> Option<Ns> {
        self.advanced_at.filter(|at| now.saturating_sub(*at) <= election)?;

        match self.successor_since {
            Some(since) if !needs_all => {
                Some(since.saturating_add(timeout).saturating_sub(now)).filter(|left| *left > 0)
            }
            _ => Some(timeout),
        }
    }
}

impl World<'_> {
    pub(super) fn election(&self) -> Ns {
        self.schedule.plan.knobs.election_ns.max(1)
    }

    pub(super) fn healed_nodes(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| !host.excluded)
    }

    /// Returns the working nodes of the healed cluster that store data according to the leader's
    /// configuration, or all working nodes if that is unknown.
    pub(super) fn members(&self) -> impl Iterator<Item = &Host> {
        let leader = self.watch.oracles.leader_now().and_then(|node| self.host_index(node));
        let leader = leader.map(|at| &self.hosts[usize::from(at)].view.members);
        self.healed_nodes().filter(move |host| {
            let member = |members: &Vec<_>| members.is_empty() || members.contains(&host.id);
            !host.condition.unrepaired && leader.is_none_or(member)
        })
    }

    /// Sets the deadline of the current phase to `after` from now, plus an allowance for slow
    /// disks and distant regions.
    pub(super) fn set_deadline(&mut self, after: Ns) {
        let slow_disks = self.strict.write_ns.saturating_mul(SLOW_WRITES_PER_PHASE);
        let allowance = slow_disks
            .saturating_add(self.wide_allowance())
            .saturating_add(self.session_allowance());
        let at = self.watch.now.saturating_add(after).saturating_add(allowance);
        let phase = self.stage as u8;
        self.push(at, Class::World, u64::MAX, u64::from(phase), Event::PhaseLimit { phase });
    }

    /// Ends the current phase if its goal has been reached. Called after every event that may have
    /// made progress.
    pub(crate) fn check_goal(&mut self) {
        let reached = match self.stage {
            Stage::Chaos => {
                let waits = self.schedule.plan.until_heal || self.manual.was_used;
                let is_done = !waits && self.clients.iter().all(|client| client.finished());
                // Leave a quarter of the run's events for the phases after healing.
                is_done || self.watch.events >= self.schedule.plan.events_max / 4 * 3
            }
            Stage::Settle if self.withholds_probe => {
                if self.has_converged() {
                    self.send_probe();
                }
                false
            }
            Stage::Settle => self.clients[self.probe_client()].finished(),
            Stage::Drain => self.is_drained(),
            Stage::Quiesce => self.has_converged(),
            // Check convergence again, because the promotion of a learner may have appended another
            // entry since.
            Stage::FinalReads => {
                self.clients[self.probe_client()].finished() && self.has_converged()
            }
            Stage::Upkeep | Stage::Over => return,
        };

        if reached {
            self.end_phase(true);
        }
    }

    /// Returns whether all members of the healed cluster have applied all committed entries and have
    /// no others, and no disk replacement or obligation of the state machine layer is pending.
    fn has_converged(&self) -> bool {
        let Some(commit) = self.healed_nodes().map(|host| host.view.commit).max() else {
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
                && host.apply_queue_is_empty()
        };
        self.members().all(is_caught_up) && self.layer_is_idle()
    }

    /// Describes why the current phase has not reached its goal: a summary followed by the state of
    /// each node.
    fn describe_stall(&self) -> String {
        let mut text = format!("{}: ", self.diagnose().text());
        for host in self.healed_nodes() {
            let view = &host.view;
            let down = if host.process.is_some() { "" } else { " (down)" };
            text.push_str(&format!(
                "{}{down}: {} in term {}, log to {}, commit {}, applied {}, data members {:?}; ",
                host.id,
                view.role,
                view.term,
                view.last,
                view.commit,
                host.machine.applied(),
                view.members.iter().map(|node| node.0).collect::<Vec<_>>()
            ));
        }

        let pending = self.clients.iter().filter(|client| client.pending.is_some()).count();
        text.push_str(&format!("{pending} operations pending"));
        if self.kind.liberties.runs_tasks && self.watch.oracles.terms() == 0 {
            text.push_str(
                "; if the library reads a clock of `std::time`, its timeouts never expire",
            );
        }
        text
    }

    /// Records that node `n` has applied the entries up to `upto`.
    pub(super) fn advance_backlog(&mut self, n: usize, upto: LogIndex) {
        if upto < self.backlog.end {
            self.backlog.advanced_at = Some(self.watch.now);
        } else if self.backlog.successor_since.is_none()
            && !self.in_chaos()
            && self.can_take_over(n)
        {
            self.backlog.successor_since = Some(self.watch.now);
        }
    }

    /// Returns whether the system promises that a leader can hand over to node `n`.
    fn can_take_over(&self, n: usize) -> bool {
        let Host { id, view, condition, excluded, .. } = &self.hosts[n];
        let is_data_voter = view.voters.contains(id) && view.members.contains(id);
        let is_eligible = !excluded && !condition.unrepaired && !condition.passive;

        is_data_voter && is_eligible && self.hosts[n].runs_core()
    }

    /// Handles the deadline of `phase`, if that phase is still running.
    pub(crate) fn on_phase_limit(&mut self, phase: u8) {
        if phase != self.stage as u8 {
            return;
        }
        if self.stage == Stage::Drain && self.extend_draining() {
            return;
        }

        let needs_all = self.stage >= Stage::Quiesce || self.withholds_probe;
        let timeout = self.settle_timeout();
        if let Some(extension) =
            self.backlog.extension(self.watch.now, self.election(), timeout, needs_all)
        {
            self.set_deadline(extension);
            return;
        }

        let leaders =
            self.healed_nodes().map(|host| &host.view).filter(|view| view.role == Role::Leader);
        let newest_leader = leaders.max_by_key(|view| view.term);
        if self.withholds_probe
            && let Some(view) = newest_leader
        {
            if view.last.term < view.term {
                // A leader without an entry of its own term needs a write before it can commit.
                self.set_deadline(self.election().saturating_mul(PHASE_TIMEOUTS));
                self.send_probe();
                return;
            }
            self.stage = Stage::Quiesce;
        }

        if self.stage == Stage::Quiesce {
            self.check_layer_obligations();
        }
        // Only the fault phase is meant to end by its deadline.
        let reached = self.stage == Stage::Chaos;
        self.end_phase(reached);
    }

    fn end_phase(&mut self, reached: bool) {
        let excuse = self.excuse();
        let recoverable = excuse.is_none();
        let missing = if reached { String::new() } else { self.describe_stall() };
        let phase = self.stage.phase();

        self.watch.digest.word(PHASE_END_TAG | self.stage as u64);
        self.watch.note(|| format!("{phase:?} ends; goal reached: {reached}"));
        self.watch.see(Observation::PhaseEnded { phase, reached, recoverable, missing: &missing });

        if !reached {
            if let Some(excuse) = excuse {
                self.excused.get_or_insert(format!("{excuse}; {phase:?}: {missing}"));
            }
            // Skip the final checks, because the cluster has not converged.
            self.stage = Stage::Over;
            return;
        }

        let election = self.election();
        match self.stage {
            Stage::Chaos => self.heal(),
            Stage::Settle => {
                self.stage = Stage::Drain;
                self.begin_draining();
                self.check_goal();
            }
            Stage::Drain => {
                self.stage = Stage::Quiesce;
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
        self.stage = Stage::FinalReads;
        let client = self.probe_client();
        // Include the key after the workload's last key, which the probe writes use.
        for key in 0..=self.schedule.plan.work.keys {
            self.clients[client].extra.push_back(Call::Get { key });
        }
        self.wake_after(client, 0);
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
        self.stage = Stage::Settle;
        self.backlog.end = self.hosts.iter().map(|host| host.view.commit).max().unwrap_or_default();
        let election = self.election();
        let link_ns = (election / 100).max(1);
        let disk_ns = (election / 1000).max(1);
        self.fates.heal(link_ns, disk_ns);
        if let Some(wide) = &mut self.wide {
            wide.heal(election);
        }
        self.select_healed_nodes();
        self.end_manual_control();

        self.triggers.disarm();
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
        self.withholds_probe = self.kind.liberties.runs_tasks && !self.has_converged();
        self.set_deadline(self.settle_timeout());
        if !self.withholds_probe {
            self.send_probe();
        }
    }

    /// Completes the drivers' work now if a pause may have postponed it for too long. Nodes wait for
    /// these events without a timeout, whereas they retry a postponed message.
    fn release_postponed_work(&mut self) {
        let now = self.watch.now;
        let delay_max = self.election().saturating_mul(POSTPONED_TIMEOUTS);
        if self.last_pause_end.saturating_sub(now) <= delay_max {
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
        let lengths = || self.healed_nodes().map(|host| host.disk.image.last().0);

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
        let timeouts =
            if has_passive || self.withholds_probe { SLOW_SETTLE_TIMEOUTS } else { PHASE_TIMEOUTS };

        longest.saturating_mul(timeouts).saturating_add(catch_up)
    }

    fn send_probe(&mut self) {
        self.withholds_probe = false;
        let client = self.probe_client();
        let probe = Call::Put { key: self.schedule.plan.work.keys, value: PROBE_VALUE };
        self.clients[client].extra.push_back(probe);
        self.wake_after(client, 0);
    }

    /// Heals the links within the healed cluster, and permanently partitions all other nodes.
    pub(super) fn select_healed_nodes(&mut self) {
        self.readmit_partitioned_nodes();

        let healed = &self.schedule.core;
        let mut cut_off = Vec::new();
        for n in 0..self.hosts.len() {
            // An empty list means that all nodes are healed.
            let is_listed = healed.is_empty() || healed.contains(&self.hosts[n].id.0);
            let is_excluded = !is_listed || self.is_lost(n);
            self.hosts[n].excluded = is_excluded;
            if is_excluded {
                cut_off.push(n);
            }
        }

        self.net.heal(&cut_off);
        self.targets =
            (0..self.hosts.len()).filter(|n| !cut_off.contains(n)).map(|n| n as u8).collect();
    }

    /// Ends the run, and reports the final state of each member of the healed cluster to the
    /// oracles.
    fn report_final_states(&mut self) {
        self.stage = Stage::Over;
        let members: Vec<usize> = self
            .members()
            .filter(|host| host.process.is_some())
            .filter_map(|host| self.host_index(host.id))
            .map(usize::from)
            .collect();

        for n in members {
            if self.bootstrap_position().is_some() && self.layer.is_none() {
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

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Ns = 10;
    const TIMEOUT: Ns = 300;

    #[test]
    fn only_a_replay_that_advances_extends_a_deadline() {
        let backlog = Backlog { advanced_at: Some(995), ..Backlog::default() };

        assert_eq!(backlog.extension(1_000, ELECTION, TIMEOUT, false), Some(TIMEOUT));
        assert_eq!(backlog.extension(1_010, ELECTION, TIMEOUT, true), None);
        assert_eq!(Backlog::default().extension(0, ELECTION, TIMEOUT, true), None);
    }

    #[test]
    fn service_is_due_one_timeout_after_a_successor_has_caught_up() {
        let with_successor = |since| Backlog {
            advanced_at: Some(1_000),
            successor_since: Some(since),
            ..Backlog::default()
        };

        assert_eq!(with_successor(800).extension(1_000, ELECTION, TIMEOUT, false), Some(100));
        assert_eq!(with_successor(700).extension(1_000, ELECTION, TIMEOUT, false), None);
        assert_eq!(with_successor(700).extension(1_000, ELECTION, TIMEOUT, true), Some(TIMEOUT));
    }
}
