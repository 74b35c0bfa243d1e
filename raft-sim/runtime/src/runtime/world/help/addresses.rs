//! The addresses on the command line of each process, which change only where the manual says so.

use raft_runtime::engine::Start;

use super::super::{World, servers::Server, tasks::Duty};
use crate::{
    oracle::{About, coverage::Point},
    runtime::Application,
};

/// The time for which the calls of a process must fail before the operator looks at its addresses, in
/// rounds of an election.
const FAILING_ROUNDS: u64 = 10;

impl<A: Application> World<'_, A> {
    /// Writes the current addresses into the command line of `host`. The operator does so when it sets
    /// a process up, and when it moves a server.
    pub(in crate::runtime::world) fn configure_addresses(&mut self, host: usize) {
        self.hosts[host].seeds = self.servers.iter().map(Server::address).collect();
    }

    /// Restarts each process that cannot find the cluster, because all members have moved away.
    pub(super) fn restart_stranded_processes(&mut self) {
        for host in 0..self.hosts.len() {
            let now = self.now();
            let since = self.is_stranded(host).then(|| self.hosts[host].stranded_at.unwrap_or(now));
            self.hosts[host].stranded_at = since;

            if since.is_some_and(|since| now - since >= FAILING_ROUNDS * self.sizes.round_ns) {
                self.restart_with_new_addresses(host);
            }
        }
    }

    /// Returns whether the process on `host` needs the cluster, is not isolated, and has never had the
    /// address of a running member. A member is never stranded, because the one that has moved last can
    /// reach all.
    pub(in crate::runtime::world) fn is_stranded(&self, host: usize) -> bool {
        let Some(process) = &self.hosts[host].process else { return false };
        let duties = [Duty::Calls, Duty::Progress, Duty::Watch, Duty::Repair];
        let changes_group = host == self.operator() && self.groups.is_any_changing();
        let has_calls =
            changes_group || duties.into_iter().any(|duty| process.caller.tasks.has(duty));
        let is_joining = self.servers.get(host).is_some_and(|server| {
            let is_blank = server.node().is_some_and(|node| node.configuration.is_blank());
            server.replacement.must_join()
                || server.is_being_repaired
                || (server.start == Start::Join && is_blank)
        });
        let needs_cluster = has_calls || is_joining;
        if !needs_cluster || self.partitions.isolated().contains(&host) {
            return false;
        }

        let mut members = self.cluster().members();
        members.retain(|member| {
            self.hosts[*member].node().is_some() && !self.partitions.isolated().contains(member)
        });
        let is_known = |member: &usize| {
            let address = self.servers[*member].address();
            self.hosts[host].seeds.contains(&address) || process.dialed.contains(&address)
        };
        !members.is_empty() && !members.iter().any(is_known)
    }

    fn restart_with_new_addresses(&mut self, host: usize) {
        self.count(Point::HelpNewAddresses);
        self.begin_event("operator", host);
        self.watch.note(|| format!("{} gets new addresses", self.hosts[host].name).about(&[]));

        self.kill(host, 0);
        self.configure_addresses(host);
        self.start(host);

        // The experiment may have stopped a host that another group cannot do without.
        match self.groups.in_experiment() {
            Some(group) => self.use_group(group, host),
            None => self.demand_progress(host),
        }
    }
}
