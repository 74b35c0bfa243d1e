//! Checks whether the members of the main group have converged on the leader's state.

use raft_core::{Configuration, Node};

use super::super::{host_of, servers::Server, view::ClusterView};

impl ClusterView<'_> {
    /// Returns the hosts of the members that store data, or none if no configuration is settled.
    pub(in crate::runtime::world) fn members(&self) -> Vec<usize> {
        let Some(configuration) = self.settled_configuration() else { return Vec::new() };
        let members = configuration.members().into_iter();
        members.filter(|id| !configuration.is_witness(*id)).map(host_of).collect()
    }

    /// Returns whether the cluster has a leader and a settled configuration, all members that store
    /// data have applied the leader's whole log, and no server awaits a repair.
    pub(in crate::runtime::world) fn has_converged(&self) -> bool {
        let Some(leader) = self.leader_node() else { return false };
        let Some(configuration) = self.settled_configuration() else { return false };

        self.servers.iter().all(|server| is_fully_repaired(server, configuration))
            && self.have_members_caught_up(leader)
            && self.have_members_repaired_their_entries()
    }

    /// Returns whether every member that stores data is running, has the same last entry as
    /// `leader`, and has applied that entry.
    fn have_members_caught_up(&self, leader: &Node) -> bool {
        let last = leader.last();
        let is_caught_up = |node: &Node| node.last() == last && node.applied() == last.index;
        self.members().into_iter().all(|host| self.node(host).is_some_and(is_caught_up))
    }
}

/// Returns whether `server` has recovered from any corruption or loss of its disk, and has its
/// expected place in `configuration`.
fn is_fully_repaired(server: &Server, configuration: &Configuration) -> bool {
    let lacks_disk = server.disk.is_deleted() || server.replacement.is_lost();
    let is_joining = server.replacement.must_join() && !configuration.is_voter(server.id);
    server.has_its_role(configuration) && !lacks_disk && !is_joining
}
