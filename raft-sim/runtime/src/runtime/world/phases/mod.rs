//! The phases of a run, and the goals that the cluster must reach once the faults have ended.
//!
//! A run starts in `Chaos`, in which faults are injected. The other phases follow in this order,
//! and each must reach its goal before a deadline:
//!
//! 1. `Settle`: All calls have ended, and every process with a handle has completed a write and a
//!    read.
//! 2. `Drain`: The operator's last requests have ended.
//! 3. `FinalReads`: Every watch has returned the latest answer, and the leader has reported its
//!    commands. The operator has used a session, and has taken a backup or seen the status of all
//!    members.
//! 4. `Quiesce`: All sessions have ended, and every member is ready and has applied the whole log.

mod convergence;
mod diagnostics;
mod healing;
mod state;
mod workload;

use raft_core::LogIndex;

pub(super) use self::state::Phases;
use super::{Event, World, servers::Server, tasks::Duty};
use crate::{
    evidence::Evidence,
    oracle::{Observation, Phase},
    runtime::Application,
};

/// The number of rounds within which each phase after healing must reach its goal, in addition to a
/// session's lifetime. Each round is extended by the longest election timeout.
const PHASE_ROUNDS_MAX: u64 = 60;

/// The way in which a phase ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Reached,
    /// The deadline has passed, which ends the run.
    Missed,
}

/// Returns the phase that follows `phase`, or `None` after the last phase.
const fn next_phase(phase: Phase) -> Option<Phase> {
    match phase {
        Phase::Chaos => Some(Phase::Settle),
        Phase::Settle => Some(Phase::Drain),
        Phase::Drain => Some(Phase::FinalReads),
        Phase::FinalReads => Some(Phase::Quiesce),
        Phase::Quiesce => None,
    }
}

impl<A: Application> World<'_, A> {
    /// Returns whether any running process has an unfinished task with `duty`.
    pub(super) fn has_tasks(&self, duty: Duty) -> bool {
        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        processes.any(|process| process.caller.tasks.has(duty))
    }

    /// Ends the current phase if it has reached its goal.
    pub(super) fn check_goal(&mut self) {
        if !self.partitions.isolated().is_empty() {
            self.check_majority();
            return;
        }

        let is_busy = self.has_tasks(Duty::Calls)
            || self.has_tasks(Duty::Progress)
            || self.ledger.lock().has_pending_calls();
        if is_busy {
            return;
        }
        let Some(phase) = self.phases.current() else { return };

        if self.has_reached_goal(phase) {
            self.end_phase(phase, Goal::Reached);
        }
    }

    /// Returns whether `phase` has reached its goal, provided that all calls have ended.
    fn has_reached_goal(&self, phase: Phase) -> bool {
        match phase {
            Phase::Chaos => {
                let mut scripts = self.hosts.iter().flat_map(|host| &host.scripts);
                !self.schedule.plan.until_heal && scripts.all(|script| script.borrow().is_empty())
            }
            Phase::Settle => true,
            Phase::Drain => {
                !self.phases.has_upkeep_left()
                    && self.servers.iter().all(|server| server.restart.is_none())
            }
            Phase::FinalReads => {
                !self.has_tasks(Duty::Watch) && self.unreported_command().is_none()
            }
            Phase::Quiesce => {
                self.groups.have_passed()
                    && self.cluster().has_converged()
                    && self.ledger.lock().open_session().is_none()
            }
        }
    }

    /// Returns the index of a command that the leader has applied and its handle has not reported.
    fn unreported_command(&self) -> Option<LogIndex> {
        let leader = self.servers[self.cluster().leader()?].id;
        self.ledger.lock().unreported_by(leader)
    }

    /// Gives `phase` a new deadline, counted from now.
    pub(super) fn set_limit(&mut self, phase: Phase) {
        // An operator may make the election timeout up to eight times as long.
        let nodes = self.servers.iter().filter_map(Server::node);
        let election_ns = nodes.map(|node| node.options.election_max_ns).max().unwrap_or(0);
        let round_ns = self.sizes.round_ns.saturating_add(election_ns);
        let limit_ns = round_ns.saturating_mul(PHASE_ROUNDS_MAX);
        let limit_ns = limit_ns.saturating_add(self.sizes.session_ttl_ns);

        let at = self.now().saturating_add(limit_ns);
        self.phases.set_limit(at);
        self.push_at(at, Event::PhaseLimit(phase));
    }

    /// Ends `phase` at its deadline, unless it has already ended or has been given a later one.
    pub(super) fn on_phase_limit(&mut self, phase: Phase) {
        if !self.phases.is_overdue(phase, self.now()) {
            return;
        }

        self.begin_event("given-up", self.operator());
        self.record_overdue(phase);
        for overdue in self.overdue_goals(phase) {
            self.record(overdue.report());
        }

        // `Chaos` cannot miss a goal, because its deadline is simply the time of healing.
        let goal = if phase == Phase::Chaos { Goal::Reached } else { Goal::Missed };
        self.end_phase(phase, goal);
    }

    /// Ends `phase`, and starts the next phase or ends the run.
    fn end_phase(&mut self, phase: Phase, goal: Goal) {
        self.report_phase_end(phase, goal);
        if goal == Goal::Missed {
            self.phases.end_run();
            return;
        }

        match next_phase(phase) {
            Some(next) => self.start_phase(next),
            None => {
                self.run_final_checks();
                self.phases.end_run();
            }
        }
    }

    /// Reports the end of `phase` to the oracles. A missed goal is excused if the data of a quorum
    /// was lost.
    fn report_phase_end(&mut self, phase: Phase, goal: Goal) {
        let reached = goal == Goal::Reached;
        let recoverable = reached || self.servers.is_recoverable();
        let missing = &if reached { String::new() } else { self.describe() };

        if phase == Phase::Chaos {
            self.note(|| Evidence::Healing {});
        }
        self.watch.see(Observation::PhaseEnded { phase, reached, recoverable, missing });
        if !recoverable {
            self.excuse_lost_quorum(phase, missing);
        }
    }

    fn start_phase(&mut self, phase: Phase) {
        self.phases.enter(phase);
        match phase {
            Phase::Chaos | Phase::Settle => self.heal(),
            Phase::Drain => self.schedule_upkeep(),
            Phase::FinalReads => self.start_final_reads(),
            Phase::Quiesce => self.stop_clients(),
        }

        self.set_limit(phase);
        self.check_goal();
    }

    /// Checks the files and caches of each member once the last phase has reached its goal.
    fn run_final_checks(&mut self) {
        for host in self.cluster().members() {
            self.check_files(host);
            self.record(self.cluster().check_caches(host, self.sizes.storage.cache_bytes));
        }
    }
}
