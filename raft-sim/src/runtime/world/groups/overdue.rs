//! Finds the named group that is stuck in a stalled run, and the goal that it has missed.

use super::{super::World, changes::Stage};
use crate::{explain::evidence::Overdue, oracle::Phase, runtime::Application};

impl<A: Application> World<'_, A> {
    /// Returns the most basic goal of `phase` that a named group has not reached.
    pub(in crate::runtime::world) fn overdue_group(&self, phase: Phase) -> Option<Overdue> {
        // The earlier phases wait only for the clients, which use the first group.
        let is_last = phase == Phase::Quiesce;
        if self.groups.is_empty() || (!is_last && !self.groups.has_catalogue) {
            return None;
        }
        let awaited = if is_last { self.groups.all.len() } else { 1 };

        let searches = [Self::missing_leader, Self::missing_member, Self::missing_rest];
        let searches = if is_last { &searches[..] } else { &searches[..2] };
        let found = searches
            .iter()
            .find_map(|search| (0..awaited).find_map(|group| Some((group, search(self, group)?))));

        let (group, overdue) = found.unwrap_or_else(|| (0, Overdue::default()));
        Some(Overdue { group: Some(self.groups.all[group].name.clone()), ..overdue })
    }

    /// Returns whether the group `name` has a leader.
    pub(in crate::runtime::world) fn group_has_leader(&self, name: &str) -> bool {
        let group = self.groups.all.iter().position(|group| group.name == name);
        group.and_then(|group| self.group_leader(group)).is_some()
    }

    fn missing_leader(&self, group: usize) -> Option<Overdue> {
        if matches!(self.groups.all[group].stage, Stage::Closing(_) | Stage::Deleting(_)) {
            let text = "the deletion of the group had to finish".to_owned();
            return Some(Overdue { text, ..Overdue::default() });
        }

        self.group_leader(group).is_none().then(Overdue::default)
    }

    fn missing_member(&self, group: usize) -> Option<Overdue> {
        let (_, leader) = self.group_leader(group)?;
        let configuration = leader.configuration_in_force_ref();
        let wanted = &self.groups.all[group];

        self.servers.iter().enumerate().find_map(|(host, server)| {
            let id = server.id;
            let must_vote = wanted.layout.voters.contains(&host);
            let step = match self.replica_node(group, host) {
                _ if wanted.places[host].leftover.is_some() => "delete its outdated replica",
                _ if !wanted.layout.has_member(host) => {
                    configuration.is_member(id).then_some("be removed from the configuration")?
                }
                None => "run a replica of the group",
                Some(node) if configuration.incarnation(id) != node.status().incarnation => {
                    "be listed in the configuration with its current incarnation"
                }
                Some(_) if must_vote && !configuration.is_voter(id) => "become a voter",
                Some(_) if !must_vote && configuration.is_voter(id) => "become a learner",
                Some(node) if node.applied() < leader.last().index => "apply the whole log",
                Some(_) => return None,
            };
            Some(Overdue::of(id.0, step))
        })
    }

    fn missing_rest(&self, group: usize) -> Option<Overdue> {
        if self.groups.all[group].stage != Stage::Serving {
            let text = "the operator's change of the members had to finish".to_owned();
            return Some(Overdue { text, ..Overdue::default() });
        }

        let mut replicas = (0..self.servers.len()).filter_map(|host| self.replica(group, host));
        let awake = replicas.find(|replica| !replica.is_idle)?.node;
        Some(Overdue::of(awake.id().0, "go idle"))
    }
}
