//! Read-only access to one named group and its running replicas.

use raft_core::{Node, Role};

use super::{
    super::{
        phases::Phases,
        server_set::Servers,
        view::{ClusterView, Processes},
    },
    Group, Opening, RunningReplica,
    layout::Pool,
};
use crate::units::Ns;

/// One named group as it is now. Each file of this directory adds the queries of its subject.
pub(in crate::runtime::world) struct GroupView<'w> {
    pub(super) group: &'w Group,
    index: usize,
    pub(super) pool: &'w Pool,
    pub(super) processes: &'w dyn Processes,
    pub(super) servers: &'w Servers,
    pub(super) phases: &'w Phases,
    pub(super) now: Ns,
}

impl<'w> ClusterView<'w> {
    pub(in crate::runtime::world) fn group(&self, index: usize) -> GroupView<'w> {
        let Self { processes, servers, groups, phases, now, .. } = *self;
        GroupView {
            group: &groups.all[index],
            index,
            pool: &groups.pool,
            processes,
            servers,
            phases,
            now,
        }
    }

    /// Returns whether all named groups are [at rest](GroupView::is_at_rest).
    pub(super) fn are_groups_at_rest(&self) -> bool {
        (0..self.groups.all.len()).all(|index| self.group(index).is_at_rest())
    }

    /// Describes the replicas of all named groups.
    pub(in crate::runtime::world) fn describe_groups(&self) -> String {
        let groups: Vec<_> =
            (0..self.groups.all.len()).map(|index| self.group(index).describe()).collect();
        groups.join(". ")
    }
}

impl<'w> GroupView<'w> {
    /// Returns how the process on `host` has opened the group, unless the group is closed there.
    pub(super) fn opening(&self, host: usize) -> Option<Opening> {
        self.processes.opening(self.index, host)
    }

    /// Returns the running replica of the group's last generation on `host`.
    pub(super) fn replica(&self, host: usize) -> Option<RunningReplica<'w>> {
        let current = Opening::Member(self.group.generation());
        if self.opening(host) != Some(current) {
            return None;
        }
        self.any_replica(host)
    }

    /// Returns the node of [`Self::replica`].
    pub(super) fn node(&self, host: usize) -> Option<&'w Node> {
        Some(self.replica(host)?.node)
    }

    /// Returns the host and the node of the group's leader with the highest term.
    pub(super) fn leader(&self) -> Option<(usize, &'w Node)> {
        let hosts = 0..self.servers.len();
        let nodes = hosts.filter_map(|host| Some((host, self.node(host)?)));
        nodes.filter(|(_, node)| node.role() == Role::Leader).max_by_key(|(_, node)| node.term())
    }

    /// Returns the running replica of any generation on `host`.
    pub(super) fn any_replica(&self, host: usize) -> Option<RunningReplica<'w>> {
        let engine = self.processes.engine(host)?;
        let (node, is_idle) = engine.group_node(&self.group.name)?;
        Some(RunningReplica { node, is_idle })
    }

    /// Returns whether the replica on `host` is empty, or `None` if none is running.
    pub(super) fn is_replica_blank(&self, host: usize) -> Option<bool> {
        Some(self.any_replica(host)?.node.configuration_in_force_ref().is_blank())
    }

    /// Returns whether the open replica on `host` is empty, or may become so by loading or by a repair.
    pub(super) fn may_start_empty(&self, host: usize) -> bool {
        self.is_replica_blank(host) != Some(false) || self.servers[host].damage.is_some()
    }
}
