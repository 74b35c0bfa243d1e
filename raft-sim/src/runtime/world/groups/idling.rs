//! Checks the state in which a group goes idle.

use raft_core::{LogPosition, Node, Role};

use super::super::World;
use crate::{oracle::Defect, runtime::Application, units::Ns};

/// A replica as of its host's last turn.
#[derive(Clone, Copy)]
pub(super) struct Observed {
    last: LogPosition,
    is_idle: bool,
    running_since: Ns,
    /// When the replica last woke or changed its log. A leader's current offer is newer.
    active_at: Ns,
}

impl<A: Application> World<'_, A> {
    /// Checks each leader on `host` that has just gone idle.
    pub(in crate::runtime::world) fn observe_groups(&mut self, host: usize) {
        let now = self.now();
        for group in
            (0..self.groups.all.len()).filter(|_| host < self.servers.len()).collect::<Vec<_>>()
        {
            let Some((node, is_idle)) = self.replica(group, host) else {
                self.groups.all[group].observed[host] = None;
                continue;
            };
            let (last, is_leader) = (node.last(), node.role() == Role::Leader);
            let mut observed = Observed { last, is_idle, running_since: now, active_at: now };
            let earlier = self.groups.all[group].observed[host];
            if let Some(earlier) = earlier {
                observed.running_since = earlier.running_since;
                if earlier.last == last && (is_idle || !earlier.is_idle) {
                    observed.active_at = earlier.active_at;
                }
            }
            self.groups.all[group].observed[host] = Some(observed);
            if is_leader && is_idle && earlier.is_some_and(|earlier| !earlier.is_idle) {
                self.check_idle_leader(group, host, observed);
            }
        }
    }

    fn check_idle_leader(&mut self, group: usize, host: usize, leader: Observed) {
        let (Some(process), Some((node, _))) =
            (&self.hosts[host].process, self.replica(group, host))
        else {
            return;
        };
        let (id, all) = (node.id(), &self.groups.all[group]);
        // A replica that was opened after the offer may have responded that it is absent.
        let is_live = |other: usize, member: &Node| {
            node.configuration_in_force_ref().is_member(member.id())
                && process.engine.is_host_alive(member.id())
                && all.observed[other].is_some_and(|it| it.running_since < leader.active_at)
        };
        let lagging = all.members.iter().find_map(|other| {
            let (member, _) = self.replica(group, *other)?;
            (is_live(*other, member) && member.applied() < leader.last.index).then_some(member)
        });
        let problem = lagging.map(|member| {
            let (name, last, applied) = (&all.name, leader.last.index, member.applied());
            format!(
                "{id} leads group {name} and went idle at index {last}, but {} is running and has \
                 applied only index {applied}",
                member.id()
            )
        });
        let name = all.name.clone();
        self.note(|| format!("group {name} goes idle under {id}"));
        self.check(Defect::IdleWhileLagging, Some(id), problem);
    }

    /// Returns whether all members of all groups are voters, have applied everything and are idle.
    pub(super) fn are_groups_at_rest(&self) -> bool {
        (0..self.groups.all.len()).all(|group| {
            let Some((_, leader)) = self.group_leader(group) else { return false };
            let (last, configuration) = (leader.last(), leader.configuration_in_force_ref());
            self.groups.all[group].members.iter().all(|host| {
                self.replica(group, *host).is_some_and(|(node, is_idle)| {
                    is_idle && node.applied() == last.index && configuration.is_voter(node.id())
                })
            })
        })
    }

    /// Describes the replicas of the given group.
    pub(super) fn describe_group(&self, group: usize) -> String {
        let describe = |host: &usize| match self.replica(group, *host) {
            Some((node, true)) => format!("{}, idle", node.status()),
            Some((node, false)) => format!("{}, awake", node.status()),
            None => format!("{} has no running replica", self.servers[*host].id),
        };
        let replicas: Vec<_> = self.groups.all[group].members.iter().map(describe).collect();
        format!("group {}: {}", self.groups.all[group].name, replicas.join("; "))
    }
}
