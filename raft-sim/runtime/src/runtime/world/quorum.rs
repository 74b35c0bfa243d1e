//! Healing only a majority of the voters at first, which must be enough for progress.

use super::{World, partitions::links_of, servers::Server, tasks::Duty};
use crate::{
    oracle::{About, Phase},
    runtime::Application,
    units::Ns,
};

impl<A: Application> World<'_, A> {
    /// Returns whether the schedule's majority is certain to be a quorum that needs no other server.
    fn is_majority_enough(&self) -> bool {
        let plan = &self.schedule.plan;
        let voters = plan.voters as usize;
        let is_initial_voter = |server: &Server| {
            let configuration = server.node().map(|node| &node.configuration);
            let is_bootstrapped =
                configuration.is_some_and(|members| members.voters().len() == voters);
            is_bootstrapped
                && server.damage.is_none()
                && self.servers.has_first_disk(server.id, &self.reporter)
        };

        // After a poison command, progress also depends on the operator's skip.
        plan.heal_quorum_only
            && !plan.members_change()
            && self.ledger.lock().poisoned.is_empty()
            && 2 * self.schedule.core.iter().filter(|id| **id <= voters as u64).count() > voters
            && self.servers[..voters].iter().all(is_initial_voter)
    }

    /// Partitions the servers outside the schedule's majority from all hosts, if that is harmless.
    pub(super) fn isolate_minority(&mut self) {
        if !self.is_majority_enough() {
            return;
        }

        for host in 0..self.servers.len() {
            let id = self.servers[host].id;
            if !self.schedule.core.contains(&id.0) {
                self.note(|| format!("{id} stays partitioned").about(&[&id]));
                self.partitions.isolate(host);
                self.cut(links_of(host, self.hosts.len()), Ns::MAX);
            }
        }
    }

    /// Heals the minority too, once all processes on the majority's side have made progress.
    pub(super) fn check_majority(&mut self) {
        if self.has_tasks(Duty::Progress) {
            return;
        }

        self.begin_event("operator", self.operator());
        self.note(|| "the remaining servers are reconnected".to_owned().about(&[]));

        self.partitions.heal(&mut self.net, self.watch.now);
        let mut hosts = self.partitions.take_isolated();
        if !self.groups.is_empty() {
            hosts = (0..self.hosts.len()).collect(); // No process has used a named group yet.
        }
        hosts.into_iter().for_each(|host| self.demand_progress(host));
        self.set_limit(Phase::Settle);
    }
}
