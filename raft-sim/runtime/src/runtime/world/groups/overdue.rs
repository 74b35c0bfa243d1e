//! Finds the named group that is stuck in a stalled run, and the goal that it has missed.

use super::{super::view::ClusterView, GroupView, changes::Stage};
use crate::{evidence::Overdue, oracle::Phase};

impl GroupView<'_> {
    fn missing_leader(&self) -> Option<Overdue> {
        if self.group.stage.is_deletion() {
            let text = "the deletion of the group had to finish".to_owned();
            return Some(Overdue { text, ..Overdue::default() });
        }

        self.leader().is_none().then(Overdue::default)
    }

    fn missing_member(&self) -> Option<Overdue> {
        let (_, leader) = self.leader()?;
        let configuration = leader.configuration_in_force_ref();
        let wanted = self.group;

        self.servers.iter().enumerate().find_map(|(host, server)| {
            let id = server.id;
            let must_vote = wanted.layout.voters.contains(&host);
            let step = match self.node(host) {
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

    fn missing_rest(&self) -> Option<Overdue> {
        if self.group.stage != Stage::Serving {
            let text = "the operator's change of the members had to finish".to_owned();
            return Some(Overdue { text, ..Overdue::default() });
        }

        let mut replicas = (0..self.servers.len()).filter_map(|host| self.replica(host));
        let awake = replicas.find(|replica| !replica.is_idle)?.node;
        Some(Overdue::of(awake.id().0, "go idle"))
    }
}

impl ClusterView<'_> {
    /// Returns the most basic goal of `phase` that a named group has not reached.
    pub(in crate::runtime::world) fn overdue_group(&self, phase: Phase) -> Option<Overdue> {
        let awaited = self.awaited_groups(phase);
        if awaited == 0 {
            return None;
        }

        let searches =
            [GroupView::missing_leader, GroupView::missing_member, GroupView::missing_rest];
        let searches = if phase == Phase::Quiesce { &searches[..] } else { &searches[..2] };
        let found = searches.iter().find_map(|search| {
            (0..awaited).find_map(|group| Some((group, search(&self.group(group))?)))
        });

        let (group, overdue) = found.unwrap_or_else(|| (0, Overdue::default()));
        Some(Overdue { group: Some(self.groups.all[group].name.clone()), ..overdue })
    }

    /// Returns whether the main group, or a named group for which `phase` waits, has no leader. A group
    /// that is being deleted needs none.
    pub(in crate::runtime::world) fn lacks_leader(&self, phase: Phase) -> bool {
        let is_leaderless = |group: usize| {
            !self.groups.all[group].stage.is_deletion() && self.group(group).leader().is_none()
        };
        self.leader().is_none() || (0..self.awaited_groups(phase)).any(is_leaderless)
    }

    /// Returns the number of named groups, counted from the first, for which `phase` waits.
    fn awaited_groups(&self, phase: Phase) -> usize {
        match phase {
            Phase::Quiesce => self.groups.all.len(),
            // The earlier phases wait only for the clients, which use the first group unless a
            // minority is isolated.
            _ if !self.groups.is_empty() && self.partitions.isolated().is_empty() => 1,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{super::World, changes::Deletion},
        *,
    };
    use crate::{outcome::RunOptions, runtime::sample::Sample, schedule::swarm};

    /// Calls `test` with a cluster that has named groups and no faults, and has not run yet.
    fn with_cluster(test: impl FnOnce(&mut World<'_, Sample>)) {
        let plan = swarm::plan("groups-corruption", 1).unwrap();
        let mut schedule = swarm::schedule(plan, 1, "runtime");
        schedule.faults.clear();
        let sample = Sample { padding: 0, ballast: 0, uses_calendar: false };
        let options = RunOptions::default();

        let mut world = World::new(&sample, &schedule, &options);
        world.queue_schedule();
        test(&mut world);
    }

    fn elect_leaders(world: &mut World<'_, Sample>) {
        for round in 1..=100 {
            world.run_until(round * world.sizes.round_ns);
            if !world.cluster().lacks_leader(Phase::Quiesce) {
                return;
            }
        }
        panic!("the groups have not elected leaders");
    }

    fn close_everywhere(world: &mut World<'_, Sample>, group: usize) {
        for host in 0..world.servers.len() {
            world.close_group(group, host);
        }
        while world.group(group).leader().is_some() {
            let before = world.now();
            world.run_until(before + 1);
            assert!(world.now() > before, "the run has ended, but the group is still open");
        }
    }

    #[test]
    fn the_main_group_needs_a_leader_although_no_named_group_is_awaited() {
        with_cluster(|world| {
            world.partitions.isolate(0);
            assert!(world.cluster().lacks_leader(Phase::Settle));
        });
    }

    #[test]
    fn only_the_last_phase_waits_for_the_last_group() {
        with_cluster(|world| {
            elect_leaders(world);
            close_everywhere(world, world.groups.all.len() - 1);

            assert!(world.cluster().lacks_leader(Phase::Quiesce));
            assert!(!world.cluster().lacks_leader(Phase::Settle));
        });
    }

    #[test]
    fn the_first_group_needs_a_leader_only_while_the_clients_use_it() {
        with_cluster(|world| {
            elect_leaders(world);
            close_everywhere(world, 0);
            assert!(world.cluster().lacks_leader(Phase::Settle));

            world.partitions.isolate(0);
            assert!(!world.cluster().lacks_leader(Phase::Settle));
        });
    }

    #[test]
    fn a_group_needs_a_leader_for_a_move_but_not_for_its_deletion() {
        with_cluster(|world| {
            elect_leaders(world);
            close_everywhere(world, 1);

            world.groups.all[1].stage = Stage::Removing(0);
            assert!(world.cluster().lacks_leader(Phase::Quiesce));

            for step in [Stage::Closing, Stage::Deleting] {
                world.groups.all[1].stage = step(Deletion::Everywhere);
                assert!(!world.cluster().lacks_leader(Phase::Quiesce));
            }
        });
    }
}
