//! The two losses of data after which no implementation could pass: a quorum of the disks, and a
//! rollback that no leader had a chance to notice.

use raft_core::{Configuration, NodeId, driver::NodeState};

use super::super::{World, server_set::Servers, servers::Server};
use crate::{
    oracle::{Phase, coverage::Point},
    runtime::Application,
};

impl Servers {
    /// Returns whether the intact disks form a quorum of every configuration that may be in effect, or
    /// can elect a leader that overwrites the uncommitted ones.
    pub(in crate::runtime::world) fn is_recoverable(&self) -> bool {
        let nodes = || self.iter().filter_map(Server::node);
        let committed = || nodes().filter(|node| node.configuration_index <= node.commit);
        let oldest = committed().map(|node| node.configuration_index).max().unwrap_or_default();

        let has_every_quorum = nodes()
            .filter(|node| node.configuration_index >= oldest)
            .all(|node| self.has_quorum(&node.configuration, |_| true));
        let can_overwrite = |node: &NodeState| {
            let lacks_newer = |voter| {
                self.node_of(voter).is_some_and(|voter| voter.configuration_index == oldest)
            };
            let configuration = &node.configuration;

            node.configuration_index == oldest
                && !configuration.is_blank()
                && self.has_quorum(configuration, lacks_newer)
        };

        has_every_quorum || committed().any(can_overwrite)
    }

    /// Returns whether the intact voters of `configuration` for which `counts` holds can commit an entry.
    fn has_quorum(&self, configuration: &Configuration, counts: impl Fn(NodeId) -> bool) -> bool {
        [configuration.voters(), configuration.outgoing()].into_iter().all(|voters| {
            let is_available =
                |voter: &NodeId| self.is_intact(configuration, *voter) && counts(*voter);
            let intact: Vec<NodeId> = voters.iter().copied().filter(is_available).collect();

            let has_data = intact.iter().any(|voter| !self.is_blank(*voter));
            let has_majority =
                intact.len() == voters.len() || (2 * intact.len() > voters.len() && has_data);
            has_majority && self.has_enough_data(configuration, voters, &intact)
        })
    }

    fn is_blank(&self, voter: NodeId) -> bool {
        self.node_of(voter).is_none_or(|node| node.configuration.is_blank())
    }

    /// Returns `false` if `voters` have lost a disk, and the `intact` witnesses cannot make up for that.
    /// They help only if a data voter has all their entries. With the option `witness_after_data_copy`,
    /// a second data voter must be intact too, if there is one.
    fn has_enough_data(
        &self,
        configuration: &Configuration,
        voters: &[NodeId],
        intact: &[NodeId],
    ) -> bool {
        let nodes = intact.iter().filter_map(|voter| self.node_of(*voter));
        let (witnesses, data): (Vec<&NodeState>, Vec<&NodeState>) =
            nodes.partition(|node| configuration.is_witness(node.id));
        if witnesses.is_empty() || witnesses.len() + data.len() == voters.len() {
            return true;
        }

        let needs_two = data.iter().any(|node| node.options.witness_after_data_copy);
        let data_voters = voters.iter().filter(|voter| !configuration.is_witness(**voter)).count();
        let data_min = if needs_two { data_voters.min(2) } else { 1 };

        let newest = |nodes: &[&NodeState]| nodes.iter().map(|node| node.last).max();
        newest(&data) >= newest(&witnesses) && data.len() >= data_min
    }
}

impl<A: Application> World<'_, A> {
    /// Ends the run, because Raft guarantees nothing once `node` acts without its durable writes.
    pub(in crate::runtime::world) fn excuse_rollback(&mut self, node: NodeId, loss: &str) {
        self.count(Point::LostInRollback);
        self.phases.excuse(format!("data was lost in a rollback of {node}: {loss}"));
        self.phases.end_run();
    }

    /// Excuses the run, which is not [recoverable](Servers::is_recoverable), from the goal of `phase`.
    pub(in crate::runtime::world) fn excuse_lost_quorum(&mut self, phase: Phase, missing: &str) {
        self.count(Point::LostQuorum);
        self.phases.excuse(format!("the data of a quorum was lost: {phase:?}: {missing}"));
    }
}
