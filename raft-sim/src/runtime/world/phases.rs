//! The phases of a run, and the goals that the cluster must reach once the faults have ended.
//!
//! | phase | goal |
//! |---|---|
//! | `Settle` | All calls have ended, and every process with a handle has completed a write and a read. |
//! | `Drain` | The operator's last requests have ended. |
//! | `FinalReads` | Every watch has returned the latest answer, and the leader has reported its commands. The operator has used a session, and has taken a backup or seen the status of all members. |
//! | `Quiesce` | All sessions have ended, and every member is ready and has applied the whole log. |

use core::fmt::Write;

use raft_core::{LogIndex, Node};

use super::{Event, World, servers::Server, tasks::Duty};
use crate::{
    oracle::{Observation, Phase, goals::Overdue},
    runtime::{Application, ledger::operation, stream::Link},
    schedule::Fault,
};

/// The number of rounds within which each phase after healing must reach its goal, in addition to a
/// session's lifetime. Each round is extended by the longest election timeout.
const PHASE_ROUNDS_MAX: u64 = 60;

impl<A: Application> World<'_, A> {
    pub(super) fn has_tasks(&self, duty: Duty) -> bool {
        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        processes.any(|process| process.caller.tasks.has(duty))
    }

    /// Ends the current phase if it has reached its goal.
    pub(super) fn check_goal(&mut self) {
        if !self.isolated.is_empty() {
            self.check_majority();
            return;
        }

        let is_busy = self.has_tasks(Duty::Calls)
            || self.has_tasks(Duty::Progress)
            || self.ledger.lock().has_pending_calls();
        if is_busy {
            return;
        }
        let Some(phase) = self.phase else { return };

        let mut scripts = self.hosts.iter().flat_map(|host| &host.scripts);
        let is_reached = match phase {
            Phase::Chaos => !self.until_heal && scripts.all(|script| script.borrow().is_empty()),
            Phase::Settle => true,
            Phase::Drain => {
                self.upkeep_left == 0 && self.servers.iter().all(|server| server.restart.is_none())
            }
            Phase::FinalReads => !self.has_tasks(Duty::Watch) && self.unreported().is_none(),
            Phase::Quiesce => {
                self.have_groups_passed()
                    && self.has_converged()
                    && self.ledger.lock().open_session().is_none()
            }
        };
        if is_reached {
            self.end_phase(phase, true);
        }
    }

    pub(super) fn on_phase_limit(&mut self, phase: Phase) {
        if self.phase != Some(phase) || self.now() < self.limit_at {
            return;
        }

        self.begin_event("given-up", self.operator());
        self.record_overdue(phase);
        self.overdue(phase).into_iter().for_each(|goal| self.record(goal.report()));
        self.end_phase(phase, phase == Phase::Chaos);
    }

    /// Returns the goals of `phase` that are missing although the members agree, or could do so.
    fn overdue(&self, phase: Phase) -> Vec<Overdue> {
        let mut goals = Vec::new();
        if !self.isolated.is_empty() {
            goals.push(Overdue::Majority(self.describe()));
        } else if phase == Phase::FinalReads && self.has_converged() {
            let watches = |host: &usize| {
                self.caller(*host).is_some_and(|caller| caller.tasks.has(Duty::Watch))
            };
            let watcher = (0..self.hosts.len()).find(watches);
            if let Some(index) = self.unreported() {
                goals.push(Overdue::AppliedCommand(index));
            }
            if let Some(goal) = watcher.and_then(|host| self.overdue_watches(host)) {
                goals.push(goal);
            }
        } else if phase == Phase::Quiesce && self.has_converged() {
            if !self.have_groups_passed() {
                goals.push(Overdue::Groups(self.describe_groups()));
            }
            if let Some(session) = self.ledger.lock().open_session() {
                goals.push(Overdue::Session(session));
            }
        }
        goals
    }

    fn overdue_watches(&self, host: usize) -> Option<Overdue> {
        let caller = self.caller(host)?;
        let watches = caller.watches.borrow().iter().map(|(call, _)| operation(*call)).collect();
        Some(Overdue::Watch(self.hosts[host].name.clone(), watches))
    }

    /// Returns a command that the leader has applied, and that its handle has not reported.
    fn unreported(&self) -> Option<LogIndex> {
        self.ledger.lock().unreported_by(self.servers[self.leader()?].id)
    }

    /// Returns the hosts of the members that store data, or none if no configuration is settled.
    pub(super) fn members(&self) -> Vec<usize> {
        let Some(configuration) = self.settled_configuration() else { return Vec::new() };
        let members = configuration.members().into_iter();
        members.filter(|id| !configuration.is_witness(*id)).map(|id| id.0 as usize - 1).collect()
    }

    pub(super) fn has_converged(&self) -> bool {
        let Some(leader) = self.leader().and_then(|host| self.node(host)) else { return false };
        let last = leader.last();
        let is_current = |node: &Node| node.last() == last && node.applied() == last.index;
        let has_joined = |server: &Server| leader.configuration_in_force_ref().is_voter(server.id);
        let has_roles =
            |members: &_| self.servers.iter().all(|server| server.has_its_role(members));

        self.settled_configuration().is_some_and(has_roles)
            && self.members().into_iter().all(|host| self.node(host).is_some_and(is_current))
            && self.servers.iter().all(|server| !server.disk.is_deleted())
            && self
                .servers
                .iter()
                .all(|server| !server.is_lost && (!server.must_join || has_joined(server)))
    }

    /// Describes what is still pending, and the state of each server.
    pub(super) fn describe(&self) -> String {
        let is_waiting = |host: &&super::Host<'_, A>| {
            host.process.as_ref().is_some_and(|process| {
                process.caller.tasks.has(Duty::Calls) || process.caller.tasks.has(Duty::Progress)
            })
        };
        let waiting: Vec<_> =
            self.hosts.iter().filter(is_waiting).map(|host| &host.name[..]).collect();

        let summary = if self.leader().is_none() {
            "there is no leader"
        } else if self.has_converged() {
            "the members agree"
        } else {
            "the members differ from the leader"
        };

        let mut text = summary.to_owned();
        if !waiting.is_empty() {
            let _infallible = write!(text, "; waiting: {}", waiting.join(", "));
        }
        for (host, server) in self.servers.iter().enumerate() {
            let _infallible = match self.node(host) {
                Some(node) => write!(text, "; {}", node.status()),
                None => write!(text, "; {} is down", server.id),
            };
        }
        if self.groups.has_catalogue {
            let _infallible = write!(text, ". {}", self.describe_groups());
        }
        text
    }

    fn end_phase(&mut self, phase: Phase, reached: bool) {
        let recoverable = reached || self.is_recoverable();
        let missing = &if reached { String::new() } else { self.describe() };
        self.watch.note(|| format!("{phase:?} ends; goal reached: {reached}"));
        self.watch.see(Observation::PhaseEnded { phase, reached, recoverable, missing });
        if !recoverable {
            self.excuse_lost_quorum(phase, missing);
        }

        self.phase = match phase {
            _ if !reached => None,
            Phase::Chaos => Some(Phase::Settle),
            Phase::Settle => Some(Phase::Drain),
            Phase::Drain => Some(Phase::FinalReads),
            Phase::FinalReads => Some(Phase::Quiesce),
            Phase::Quiesce => {
                for host in self.members() {
                    self.check_files(host);
                    self.check_caches(host);
                }
                None
            }
        };

        let Some(phase) = self.phase else { return };
        match phase {
            Phase::Chaos | Phase::Settle => self.heal(),
            Phase::Drain => self.schedule_upkeep(),
            Phase::FinalReads => self.start_final_reads(),
            Phase::Quiesce => self.stop_clients(),
        }
        self.set_limit(phase);
        self.check_goal();
    }

    fn start_final_reads(&mut self) {
        // The watches of a faulty state machine may never catch up.
        self.check_replay();
        for host in 0..self.hosts.len() {
            self.spawn_client(host, Duty::Watch, async |client| client.catch_up_watches().await);
        }

        let operator = self.operator();
        self.spawn_client(operator, Duty::Calls, async |client| client.use_session().await);

        let takes_backup = (self.schedule.key.k0 >> 12) & 1 == 0;
        if takes_backup {
            self.spawn_client(operator, Duty::Calls, async |client| client.complete_backup().await);
        } else {
            self.spawn(operator, Duty::Calls, async |caller| caller.await_status().await);
        }
    }

    /// Gives `phase` a new deadline, counted from now.
    pub(super) fn set_limit(&mut self, phase: Phase) {
        // An operator may make the election timeout up to eight times as long.
        let nodes = self.servers.iter().filter_map(Server::node);
        let election_ns = nodes.map(|node| node.options().election_max_ns).max().unwrap_or(0);
        let round_ns = self.sizes.round_ns.saturating_add(election_ns);
        let limit_ns = round_ns.saturating_mul(PHASE_ROUNDS_MAX);
        let limit_ns = limit_ns.saturating_add(self.sizes.session_ttl_ns);

        self.limit_at = self.now().saturating_add(limit_ns);
        self.push_at(self.limit_at, Event::PhaseLimit(phase));
    }

    /// Ends all faults, and may then isolate a minority. Connections that have died without notice
    /// stay dead.
    fn heal(&mut self) {
        let now = self.now();
        let election_ns = self.schedule.plan.knobs.election_ns;
        self.fates.heal(election_ns / 100, election_ns / 1_000);
        self.net.set_link(Link {
            latency_ns: (election_ns / 200, election_ns / 100),
            ..self.sizes.link
        });
        self.net.regions.values_mut().for_each(|route| *route = route.healed(election_ns));
        self.net.heal(now);
        self.cuts.clear();

        self.triggers.clear();
        self.ledger.lock().is_calm = false;
        self.ledger.lock().poisons_next = false;
        self.client_ledger().lock().fails_next_read = false;
        self.client_ledger().lock().fails_next_capture = false;
        self.client_ledger().lock().breaking.clear();

        for server in &self.servers {
            server.disk.fail(None);
            server.disk.cancel_crash();
            server.disk.set_free_bytes(None);
        }

        (0..self.servers.len()).for_each(|host| self.reconfigure(host, None));
        for host in 0..self.hosts.len() {
            self.hosts[host].scripts.iter().for_each(|script| script.borrow_mut().clear());
            self.throttle(host, None);
            self.resume(host);
            self.start(host);
        }

        self.isolate_minority();
        (0..self.hosts.len()).for_each(|host| self.demand_progress(host));
    }

    pub(super) fn demand_progress(&mut self, host: usize) {
        let is_client = host == self.operator() || !self.hosts[host].scripts.is_empty();
        if !is_client || self.isolated.contains(&host) {
            return;
        }

        if self.groups.has_catalogue {
            self.spawn(host, Duty::Progress, |caller| async move { caller.list_groups().await });
        }
        // A majority of the hosts need not include a majority of a named group.
        if !self.groups.has_catalogue || self.isolated.is_empty() {
            self.spawn_client(host, Duty::Progress, |client| async move {
                client.write_and_read().await
            });
        }
    }

    fn schedule_upkeep(&mut self) {
        for (index, timed) in self.schedule.faults.iter().enumerate() {
            if matches!(timed.fault, Fault::Upkeep { .. }) {
                self.push_after(self.upkeep_left as u64 * self.sizes.round_ns, Event::Fault(index));
                self.upkeep_left += 1;
            }
        }
    }

    /// Ends the work of all clients, so that their sessions end, and asks each member for its health.
    fn stop_clients(&mut self) {
        for host in 0..self.hosts.len() {
            if let Some(caller) = self.caller(host) {
                caller.tasks.cancel();
            }
            if let Some(client) = self.client(host) {
                client.spare_session.set(None);
            }
            self.ledger.lock().excuse(host);
            self.groups.excuse(host);
            if host > self.operator() {
                self.spawn(host, Duty::Background, |caller| caller.shutdown());
            }
            self.drive(host);
        }

        for host in self.members() {
            self.spawn(host, Duty::Calls, |caller| async move { caller.await_ready().await });
        }
    }
}
