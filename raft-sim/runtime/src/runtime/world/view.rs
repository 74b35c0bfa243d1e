//! Read-only access to the running cluster, which does not depend on the type of the application.
//!
//! The code that only inspects nodes is therefore compiled once, and not for each state machine.

use raft_core::{Configuration, Node, Role};
use raft_runtime::engine::Engine;

use super::{
    groups::{Groups, Opening},
    partitions::Partitions,
    phases::Phases,
    server_set::Servers,
    servers::Server,
};
use crate::units::Ns;

/// The processes on the hosts.
pub(super) trait Processes {
    /// Returns the engine of the process on `host`, if one is running.
    fn engine(&self, host: usize) -> Option<&Engine>;

    /// Returns how the process on `host` has opened the named group with the number `group`.
    fn opening(&self, group: usize, host: usize) -> Option<Opening>;
}

/// The cluster as it is now. Its methods concern the main group, unless they name other groups.
#[derive(Clone, Copy)]
pub(super) struct ClusterView<'w> {
    pub(super) processes: &'w dyn Processes,
    pub(super) servers: &'w Servers,
    pub(super) groups: &'w Groups,
    pub(super) partitions: &'w Partitions,
    pub(super) phases: &'w Phases,
    pub(super) now: Ns,
}

impl<'w> ClusterView<'w> {
    /// Returns the node on `host`, if it is running.
    pub(super) fn node(&self, host: usize) -> Option<&'w Node> {
        self.processes.engine(host)?.node()
    }

    /// Returns the node of [`Self::leader`].
    pub(super) fn leader_node(&self) -> Option<&'w Node> {
        self.node(self.leader()?)
    }

    /// Returns the host of the leader with the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let term =
            |host| self.node(host).filter(|node| node.role() == Role::Leader).map(Node::term);
        let (_, host) =
            (0..self.servers.len()).filter_map(|host| Some((term(host)?, host))).max()?;
        Some(host)
    }

    /// Returns the leader's configuration, if it is committed and no log has an entry of a later term.
    pub(super) fn settled_configuration(&self) -> Option<&'w Configuration> {
        let leader = self.leader_node()?;
        let mut others = self.servers.iter().filter_map(Server::node);
        let is_current = others.all(|node| node.last.term <= leader.term());
        let is_committed = leader.configuration_index() <= leader.commit();
        (is_current && is_committed).then(|| leader.configuration_in_force_ref())
    }
}
