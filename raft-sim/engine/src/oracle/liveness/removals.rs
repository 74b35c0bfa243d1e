//! Which removed nodes must learn of their removal for the group to count as healthy.
//!
//! A node must learn of it if it knows a peer that can tell it, or if the leader has known it as a
//! member. Otherwise neither side knows whom to contact, because a configuration omits former members.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use super::healthy::DEADLINE_ROUNDS;
use crate::{
    oracle::{Cluster, NodeState},
    units::Ns,
};

/// The number of non-members that a node must be able to remember.
const REMEMBERED_MAX: usize = 8;
/// The interval between a leader's notices may grow to the age of its configuration, divided by this.
const NOTICE_DIVISOR: u64 = 16;

/// The record of the configurations that a node has used since it last started or received a snapshot.
#[derive(Debug, Default)]
struct Memory {
    members: BTreeSet<NodeId>,
    /// The time at which its configuration last changed.
    changed_at: Ns,
}

#[derive(Debug, Default)]
pub(crate) struct Removals(BTreeMap<NodeId, Memory>);

impl Removals {
    /// Records that node `n` has started or received a snapshot, and so may lack earlier configurations.
    pub(crate) fn on_history_lost(&mut self, cluster: &impl Cluster, n: usize) {
        self.0.remove(&cluster.node(n).id);
        self.on_configuration(cluster, n);
    }

    /// Records the members of the configuration that node `n` now uses.
    pub(crate) fn on_configuration(&mut self, cluster: &impl Cluster, n: usize) {
        let NodeState { id, view, .. } = cluster.node(n);
        let memory = self.0.entry(id).or_default();

        memory.members.extend(view.members.iter().chain(&view.voters).chain(&view.outgoing));
        memory.changed_at = cluster.now();
    }

    /// Returns whether any node can tell the removed `node` of its removal.
    pub(super) fn can_be_told(
        &self,
        cluster: &impl Cluster,
        leader: &NodeState<'_>,
        node: &NodeState<'_>,
    ) -> bool {
        has_peer_to_ask(cluster, node) || self.is_owed_notice(cluster, leader, node)
    }

    /// Returns whether `leader` must send `node` a convincing notice before the deadline.
    fn is_owed_notice(
        &self,
        cluster: &impl Cluster,
        leader: &NodeState<'_>,
        node: &NodeState<'_>,
    ) -> bool {
        let Some(memory) = self.0.get(&leader.id) else { return false };
        let non_members = cluster.nodes().filter(|other| !lists_member(leader, other.id)).count();
        let is_remembered = memory.members.contains(&node.id) && non_members <= REMEMBERED_MAX;

        let interval = cluster.now().saturating_sub(memory.changed_at) / NOTICE_DIVISOR;
        let is_in_time =
            interval < cluster.strictness().round().saturating_mul(DEADLINE_ROUNDS / 2);

        is_remembered && is_in_time && leader.view.commit >= node.view.configuration
    }
}

/// Returns whether the configuration of `node` lists `id` as a voter or as a member with data.
pub(super) fn lists_member(node: &NodeState<'_>, id: NodeId) -> bool {
    let view = node.view;
    view.members.contains(&id) || view.voters.contains(&id) || view.outgoing.contains(&id)
}

/// Returns whether the removed `node`, or any peer that it knows, has the configuration that removes
/// it. Otherwise the node has no peer to ask.
fn has_peer_to_ask(cluster: &impl Cluster, node: &NodeState<'_>) -> bool {
    let nodes = (0..cluster.size()).map(|n| cluster.node(n));
    let mut peers = nodes.filter(|peer| lists_member(node, peer.id));
    let holds_removal =
        |peer: NodeState<'_>| !peer.view.voters.is_empty() && !lists_member(&peer, node.id);

    // A joining node can have a configuration from before its addition, which omits it too.
    let holds_addition = |peer: NodeState<'_>| {
        peer.view.configuration > node.view.configuration && lists_member(&peer, node.id)
    };
    let is_joining = peers.clone().any(holds_addition);
    let holds_own_removal = !lists_member(node, node.id) && !is_joining;

    holds_own_removal || peers.any(holds_removal)
}
