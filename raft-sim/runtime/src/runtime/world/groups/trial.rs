//! The end of a run with named groups, which shows that an idle group is as available as an active one.
//!
//! 1. All groups must go idle by themselves, with all members up to date.
//! 2. Each group must process a write and a read, and go idle again.
//! 3. The host of one idle leader usually fails, and a client writes to that group. A follower must
//!    give up the leader within one election timeout, as it would after missing heartbeats, and the
//!    write may take only as long as the elections and the client's own timeouts explain.
//! 4. The host returns, and all groups must go idle once more.

use raft_core::Term;

use super::{
    super::{World, partitions::links_of},
    CHOOSE_TRIAL, Duty, Finale, GROUPS, Groups,
};
use crate::{
    oracle::{About, InGroup, Phase, groups::Awakening},
    runtime::Application,
    units::Ns,
};

#[derive(Clone, Copy, Default)]
pub(super) enum Trial {
    #[default]
    Settling,
    Used,
    Running(Experiment),
    Recovering,
    Passed,
}

#[derive(Clone, Copy)]
pub(super) struct Experiment {
    group: usize,
    /// The host of the idle leader.
    leader: usize,
    term: Term,
    has_failed: bool,
    /// Whether a member's host has been under repair since the experiment began.
    has_seen_repair: bool,
    began_at: Ns,
    /// When the write is to start, or when it started if `has_written`.
    write_at: Ns,
    has_written: bool,
}

/// The fault that the experiment injects on the host of the idle leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaderFault {
    None,
    Kill,
    PowerLoss,
    Partition,
}

impl LeaderFault {
    const ALL: [Self; 4] = [Self::None, Self::Kill, Self::PowerLoss, Self::Partition];

    const fn phrase(self) -> &'static str {
        match self {
            Self::None => "stays up",
            Self::Kill => "is killed",
            Self::PowerLoss => "loses power",
            Self::Partition => "is partitioned",
        }
    }
}

impl Groups {
    /// Returns the group of the experiment, while that runs.
    pub(in crate::runtime::world) const fn in_experiment(&self) -> Option<usize> {
        match self.trial {
            Trial::Running(experiment) => Some(experiment.group),
            _ => None,
        }
    }

    /// Tells a running experiment that a repair has begun on `host`. It may end before the next check.
    pub(in crate::runtime::world) fn on_repair(&mut self, host: usize) {
        if let Trial::Running(experiment) = &mut self.trial {
            experiment.has_seen_repair |= self.all[experiment.group].layout.has_member(host);
        }
    }

    /// Returns whether the trial and the finale are over, or the run has no named groups.
    pub(in crate::runtime::world) const fn have_passed(&self) -> bool {
        self.is_empty() || matches!(self.finale, Finale::Passed)
    }
}

impl<A: Application> World<'_, A> {
    pub(super) fn advance_trial(&mut self) {
        let is_at_rest = !self.has_tasks(Duty::Progress) && self.cluster().are_groups_at_rest();
        self.groups.trial = match self.groups.trial {
            Trial::Running(experiment) => match self.run_experiment(experiment) {
                Some(experiment) => {
                    self.groups.trial = Trial::Running(experiment);
                    return;
                }
                None => Trial::Recovering,
            },
            _ if !is_at_rest || !self.cluster().has_converged() => return,
            Trial::Settling => {
                (0..self.groups.all.len()).for_each(|group| self.use_group(group, self.operator()));
                Trial::Used
            }
            Trial::Used => self.begin_experiment().map_or(Trial::Used, Trial::Running),
            Trial::Recovering | Trial::Passed => {
                self.groups.trial = Trial::Passed;
                return;
            }
        };

        self.set_limit(Phase::Quiesce);
    }

    pub(in crate::runtime::world) fn use_group(&mut self, group: usize, host: usize) {
        if let Some(caller) = self.group_caller(group, host) {
            self.spawn(host, Duty::Progress, |_| async move { caller.write_and_read().await });
        }
    }

    fn begin_experiment(&mut self) -> Option<Experiment> {
        let word = self.fates.choose(CHOOSE_TRIAL, 0, u64::MAX);
        let group = (word % GROUPS) as usize;
        let (host, leader) = self.group(group).leader()?;
        let id = leader.id();
        let term = leader.term();
        let name = self.groups.all[group].name.clone();

        let tolerates_fault = self.groups.all[group].layout.voters.len() >= 3;
        let fault = if tolerates_fault {
            LeaderFault::ALL[(word >> 8) as usize % LeaderFault::ALL.len()]
        } else {
            LeaderFault::None
        };

        self.begin_event("operator", host);
        self.note(|| {
            format!("{id}, which leads the idle group {name}, {}", fault.phrase())
                .about(&[&id, &InGroup(&name)])
        });
        match fault {
            LeaderFault::None => {}
            LeaderFault::Kill => _ = self.kill(host, Ns::MAX),
            LeaderFault::PowerLoss => _ = self.power_off(host, Ns::MAX),
            LeaderFault::Partition => _ = self.cut(links_of(host, self.hosts.len()), Ns::MAX),
        }

        let members = self.groups.all[group].layout.members();
        Some(Experiment {
            group,
            leader: host,
            term,
            has_failed: fault != LeaderFault::None,
            has_seen_repair: members.iter().any(|host| self.servers[*host].is_being_repaired),
            began_at: self.now(),
            write_at: self.now() + (word >> 16) % (3 * self.sizes.round_ns),
            has_written: false,
        })
    }

    /// Checks the experiment, and returns it unless it has ended.
    fn run_experiment(&mut self, mut experiment: Experiment) -> Option<Experiment> {
        let Experiment { group, leader, write_at, has_written, .. } = experiment;
        let members = self.groups.all[group].layout.members();

        // A member that finds corruption only now is a second failure, and its repair changes the
        // membership of the group.
        let has_stopped = |host: &usize| {
            *host != leader
                && self.servers[*host].damage.is_some()
                && self.hosts[*host].node().is_none()
        };
        let is_disturbed = experiment.has_seen_repair || members.iter().any(has_stopped);
        // The group is not to blame either if its client knows only the address of the failed host.
        if is_disturbed || self.is_stranded(self.operator()) {
            self.end_experiment(leader);
            return None;
        }

        let name = &self.groups.all[group].name;
        self.record(self.awakening(experiment).check(name, || self.group(group).describe()));

        if !has_written && write_at <= self.now() {
            let member = members.into_iter().find(|host| *host != leader);
            let writer = match member {
                Some(host) if write_at % 2 == 0 => host,
                _ => self.operator(),
            };
            self.use_group(group, writer);
            experiment.write_at = self.now();
            experiment.has_written = true;
        } else if has_written && !self.has_tasks(Duty::Progress) {
            self.end_experiment(leader);
            return None;
        }
        Some(experiment)
    }

    /// Brings the host of the former `leader` back.
    fn end_experiment(&mut self, leader: usize) {
        self.partitions.heal(&mut self.net, self.watch.now);
        self.start(leader);
    }

    fn awakening(&self, experiment: Experiment) -> Awakening<'_> {
        let Experiment { group, leader, term, has_failed, began_at, write_at, has_written, .. } =
            experiment;
        let others = self.groups.all[group].layout.voters.iter().filter(|host| **host != leader);
        let is_pending = has_written && self.has_tasks(Duty::Progress);

        Awakening {
            leader: self.servers[leader].id,
            term,
            other_voters: others.filter_map(|host| self.group(group).node(*host)).collect(),
            silence_ns: has_failed.then(|| self.now() - began_at),
            waited_ns: is_pending.then(|| self.now() - write_at),
            disk_write_ns: self.sizes.write_ns,
            search_ns: self.servers.len() as u64 * self.sizes.link_timeout_ns,
        }
    }
}
