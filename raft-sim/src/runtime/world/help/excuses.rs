//! The two losses of data after which no implementation could pass: a quorum of the disks, and a
//! rollback that no leader had a chance to notice.

use raft_core::{Configuration, Node, NodeId};

use super::super::{World, servers::Server};
use crate::{
    oracle::{Phase, coverage::Point},
    runtime::Application,
};

impl<A: Application> World<'_, A> {
    /// Ends the run, because Raft guarantees nothing once `node` acts without its durable writes.
    pub(in crate::runtime::world) fn excuse_rollback(&mut self, node: NodeId, loss: &str) {
        self.count(Point::LostInRollback);
        self.excused = Some(format!("data was lost in a rollback of {node}: {loss}"));
        self.phase = None;
    }

    /// Excuses the run, which is not [recoverable](World::is_recoverable), from the goal of `phase`.
    pub(in crate::runtime::world) fn excuse_lost_quorum(&mut self, phase: Phase, missing: &str) {
        self.count(Point::LostQuorum);
        self.excused = Some(format!("the data of a quorum was lost: {phase:?}: {missing}"));
    }

    /// Returns whether the intact disks form a quorum of every configuration that may be in effect.
    pub(in crate::runtime::world) fn is_recoverable(&self) -> bool {
        let nodes = || self.servers.iter().filter_map(Server::node);
        let committed = nodes().filter(|node| node.configuration_index() <= node.commit());
        let oldest = committed.map(Node::configuration_index).max().unwrap_or_default();

        nodes().filter(|node| node.configuration_index() >= oldest).all(|node| {
            let configuration = node.configuration_in_force_ref();
            let has_majority = |voters: &[NodeId]| {
                let intact = voters.iter().filter(|voter| self.is_intact(configuration, **voter));
                let has_data = intact.clone().any(|voter| !self.is_blank(*voter));
                let count = intact.count();
                count == voters.len() || (2 * count > voters.len() && has_data)
            };

            has_majority(configuration.voters())
                && has_majority(configuration.outgoing())
                && self.has_enough_data(configuration)
        })
    }

    fn is_blank(&self, voter: NodeId) -> bool {
        let node = self.servers[voter.0 as usize - 1].node();
        node.is_none_or(|node| node.configuration_in_force_ref().is_blank())
    }

    /// Returns `false` if `configuration` has lost a disk, and its witnesses cannot make up for that.
    /// They help only if a data voter has all their entries, and with the option
    /// `witness_after_data_copy` only if there are two data voters.
    fn has_enough_data(&self, configuration: &Configuration) -> bool {
        [configuration.voters(), configuration.outgoing()].into_iter().all(|voters| {
            let intact = voters.iter().filter(|voter| self.is_intact(configuration, **voter));
            let nodes = intact.filter_map(|voter| self.servers[voter.0 as usize - 1].node());
            let (witnesses, data): (Vec<&Node>, Vec<&Node>) =
                nodes.partition(|node| configuration.is_witness(node.id()));

            let newest = |nodes: &[&Node]| nodes.iter().map(|node| node.last()).max();
            let needs_two = data.iter().any(|node| node.options().witness_after_data_copy);
            let data_min = if needs_two { 2 } else { 1 };
            let are_all_intact = witnesses.len() + data.len() == voters.len();
            let can_witnesses_help = newest(&data) >= newest(&witnesses) && data.len() >= data_min;
            witnesses.is_empty() || are_all_intact || can_witnesses_help
        })
    }
}
