//! Phases of a run: chaos, then healing, then proof that the cluster recovered.
//!
//! Safety is judged throughout; liveness only once faults have stopped, and only
//! after asking whether the plan itself left the cluster a way to recover.

use raft_core::{NodeId, Role};

use super::{Event, World, node::host::Host, queue::Class};
use crate::{
    oracle::{Observation, Phase},
    process::Input,
    schedule::{
        Operation,
        {plan::Axis, strike::Demand},
    },
    units::Ns,
    workload::kv::Call,
};

/// Where a run stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Faults and clients.
    Chaos,
    /// Healed; a probe write must commit.
    Settle,
    /// Open operations end.
    Drain,
    /// All members of the core apply the same.
    Quiesce,
    /// Every key is read.
    FinalReads,
    /// Over.
    Over,
    /// A strict run: operators work on. It comes between the two last phases, and has the last
    /// number, since digests hold those of the others.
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

impl World<'_> {
    pub(super) fn election(&self) -> Ns {
        self.schedule.plan.knobs.election_ns.max(1)
    }

    pub(super) fn healed_nodes(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| !host.excluded)
    }

    /// Whether the core can recover: a quorum of processes that started from intact disks, by the
    /// configuration of any of them.
    fn recoverable(&self) -> bool {
        let alive =
            |node: &NodeId| self.healed_nodes().any(|host| !host.refused && host.id == *node);
        let majority =
            |half: &[NodeId]| half.iter().filter(|node| alive(node)).count() * 2 > half.len();
        // Who missed a configuration that is committed wins no election by the one before it.
        let committed =
            self.healed_nodes().map(|host| &host.view).filter(|v| v.configuration <= v.commit);
        let newest = committed.map(|view| view.configuration).max().unwrap_or_default();
        let counts = |host: &&Host| !host.refused && host.view.configuration >= newest;
        self.healed_nodes().filter(counts).any(|host| {
            let view = &host.view;
            let voters = if view.voters.is_empty() { &self.voters } else { &view.voters };
            majority(voters) && (view.outgoing.is_empty() || majority(&view.outgoing))
        })
    }

    /// Whether somebody may depose every leader for ever: without Pre-Vote a node that was removed
    /// and does not know it raises the terms of whoever it asks (thesis §4.2.3).
    fn has_disruptive_node(&self) -> bool {
        let newest =
            self.healed_nodes().max_by_key(|host| (host.view.last.term, host.view.last.index));
        let Some(newest) = newest.filter(|_| !self.schedule.plan.knobs.pre_vote) else {
            return false;
        };
        let votes = |node| newest.view.voters.contains(node) || newest.view.outgoing.contains(node);
        let campaigns = |host: &Host| host.view.role == Role::Candidate;
        !newest.view.voters.is_empty() && self.healed_nodes().any(|h| campaigns(h) && !votes(&h.id))
    }

    /// Those of the core that hold data by the configuration of whoever leads; all of it where
    /// membership never changes.
    pub(super) fn members(&self) -> impl Iterator<Item = &Host> {
        let leader = self.watch.oracles.leader_now().and_then(|node| self.place(node));
        let leader = leader.map(|at| &self.hosts[usize::from(at)].view.members);
        self.healed_nodes().filter(move |host| {
            let member = |members: &Vec<_>| members.is_empty() || members.contains(&host.id);
            !host.condition.unrepaired && leader.is_none_or(member)
        })
    }

    /// Sets the limit of the present phase, `after` from now.
    pub(super) fn limit(&mut self, after: Ns) {
        let slow = self.strict.write_ns.saturating_mul(60);
        let at = self.watch.now.saturating_add(after).saturating_add(slow);
        let phase = self.stage as u8;
        self.push(at, Class::World, u64::MAX, u64::from(phase), Event::PhaseLimit { phase });
    }

    /// Looks whether the goal of the present phase is reached; called after every event that may
    /// have brought it nearer.
    pub(crate) fn check_goal(&mut self) {
        let reached = match self.stage {
            Stage::Chaos => {
                self.clients.iter().all(|client| client.finished())
                    || self.watch.events >= self.schedule.plan.events_max / 4 * 3
            }
            Stage::Settle => self.clients[self.probe_client()].finished(),
            Stage::Drain => self.is_drained(),
            Stage::Quiesce => self.has_converged(),
            // A learner may have been promoted since all was quiet, which is one entry more.
            Stage::FinalReads => {
                self.clients[self.probe_client()].finished() && self.has_converged()
            }
            Stage::Upkeep | Stage::Over => return,
        };
        if reached {
            self.end_phase(true);
        }
    }

    /// Whether all members of the core have applied the same and everything committed.
    fn has_converged(&self) -> bool {
        let Some(commit) = self.healed_nodes().map(|host| host.view.commit).max() else {
            return true;
        };
        if self.replacing.is_open() {
            return false;
        }
        let rests = |host: &Host| {
            host.process.is_some()
                && host.machine.applied() == commit
                && host.view.applied == commit
                && host.view.last.index == commit
                && host.apply_queue_is_empty()
        };
        self.members().all(rests) && self.layer_is_idle()
    }

    /// What the present phase waits for, for people: first in kind, then in detail.
    fn missing(&self) -> String {
        let mut text = format!("{}: ", self.diagnose().text());
        for host in self.healed_nodes() {
            let view = &host.view;
            let life = if host.process.is_some() { "" } else { " (down)" };
            text.push_str(&format!(
                "{}{life}: {} in term {}, log to {}, commit {}, applied {}, data members {:?}; ",
                host.id,
                view.role,
                view.term,
                view.last,
                view.commit,
                host.machine.applied(),
                view.members.iter().map(|node| node.0).collect::<Vec<_>>()
            ));
        }
        let open = self.clients.iter().filter(|client| client.open.is_some()).count();
        text.push_str(&format!("{open} operations pending"));
        text
    }

    /// The time of a phase is up.
    pub(crate) fn on_phase_limit(&mut self, phase: u8) {
        if phase != self.stage as u8 || (self.stage == Stage::Drain && self.extend_draining()) {
            return;
        }
        if self.stage == Stage::Quiesce {
            self.check_layer_obligations();
        }
        self.end_phase(self.stage == Stage::Chaos);
    }

    fn end_phase(&mut self, reached: bool) {
        let recoverable = self.recoverable() && !self.has_disruptive_node();
        let missing = if reached { String::new() } else { self.missing() };
        let phase = self.stage.phase();
        self.watch.digest.word(self.stage as u64 | 16 << 8);
        self.watch.note(|| format!("{phase:?} ends; goal reached: {reached}"));
        self.watch.see(Observation::PhaseEnded { phase, reached, recoverable, missing: &missing });
        if !reached {
            if !recoverable {
                self.excused.get_or_insert(format!("{phase:?}: {missing}"));
            }
            // Nobody can be held to a final state that was not waited for.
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
                self.limit(election.saturating_mul(60));
                self.check_goal();
            }
            Stage::Quiesce if self.strict.on => self.begin_upkeep(),
            Stage::Quiesce => self.read_all(),
            Stage::Upkeep | Stage::FinalReads | Stage::Over => self.report_final_states(),
        }
    }

    /// Every key is read once.
    pub(super) fn read_all(&mut self) {
        self.stage = Stage::FinalReads;
        let keeper = self.probe_client();
        // The key above the plan's is the one that probes write.
        for key in 0..=self.schedule.plan.work.keys {
            self.clients[keeper].extra.push_back(Call::Get { key });
        }
        self.wake_after(keeper, 0);
        self.limit(self.election().saturating_mul(30));
    }

    /// Ends all faults: links and disks are quick and faithful, the core is up.
    /// When all faults end.
    pub(super) fn heals_at(&self) -> Ns {
        self.schedule.heal_at_ns.min(self.schedule.plan.chaos_ns.max(1))
    }

    fn heal(&mut self) {
        self.stage = Stage::Settle;
        let election = self.election();
        self.fates.heal((election / 100).max(1), (election / 1000).max(1));
        self.select_healed_nodes();
        self.triggers.disarm();
        self.heal_member_faults();
        let endures = self.strict.demands(Demand::Endurance);
        if !endures && self.hosts.iter().all(|host| host.condition.passive) {
            self.hosts.iter_mut().for_each(|host| host.condition.passive = false);
        }
        for n in 0..self.hosts.len() {
            if self.hosts[n].excluded {
                continue;
            }
            if self.hosts[n].paused_until > self.watch.now {
                self.resume_now(n);
            }
            self.speed_up_disk(n);
            self.heal_driver_faults(n);
            let asked = self.schedule.plan.has(Axis::Leadership) || self.hosts[n].condition.barred;
            if asked && self.hosts[n].process.is_some() {
                // What operators forbade they allow again, or nobody could be held to lead. Strict
                // runs leave some without the wish to: the group must do with those as well.
                let priority =
                    if self.strict.on && self.hosts[n].condition.passive { 0 } else { 10 };
                let back = Operation::Eligibility { priority, can_lead: true };
                self.step(n, Input::Operate(back), None);
            }
            if self.hosts[n].process.is_none() && !self.hosts[n].refused {
                let event = Event::Boot { node: n as u8, again_after: 0, down: 0 };
                self.push(self.watch.now, Class::World, n as u64, 1, event);
            }
        }
        self.poison.disarm();
        self.finish_upgrades();
        let lengths = || self.healed_nodes().map(|host| host.disk.image.last().0);
        let lag = lengths().max().unwrap_or(0) - lengths().min().unwrap_or(0);
        let batch = u64::from(self.schedule.plan.knobs.append_entries.max(1));
        let round_trip = election / 50 + 1;
        let catch_up = round_trip.saturating_mul(3).saturating_mul(lag / batch + 1);
        // Members may go by longer timeouts than the plan's.
        let longest =
            if self.strict.on { self.strict.longest_election.max(election) } else { election };
        // Those of priority 0 leave twice as long to others.
        let passive = endures && self.hosts.iter().any(|host| host.condition.passive);
        self.limit(longest.saturating_mul(if passive { 90 } else { 30 }).saturating_add(catch_up));
        let keeper = self.probe_client();
        let probe = Call::Put { key: self.schedule.plan.work.keys, value: 1 << 62 };
        self.clients[keeper].extra.push_back(probe);
        self.wake_after(keeper, 0);
    }

    /// Heals the links within the core, and cuts all others for good.
    pub(super) fn select_healed_nodes(&mut self) {
        let lost = self.permanently_lost();
        let core = &self.schedule.core;
        let mut cut_off = Vec::new();
        for (n, host) in self.hosts.iter_mut().enumerate() {
            // An empty list names everyone.
            host.excluded = (!core.is_empty() && !core.contains(&host.id.0)) || lost.contains(&n);
            if host.excluded {
                cut_off.push(n);
            }
        }
        self.net.heal(&cut_off);
        self.targets =
            (0..self.hosts.len()).filter(|n| !cut_off.contains(n)).map(|n| n as u8).collect();
    }

    /// Reports where every member of the core ended.
    fn report_final_states(&mut self) {
        self.stage = Stage::Over;
        let members: Vec<usize> = self
            .members()
            .filter(|host| host.process.is_some())
            .filter_map(|host| self.place(host.id))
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
