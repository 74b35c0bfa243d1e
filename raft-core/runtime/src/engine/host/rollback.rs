//! Detecting that a follower's disk has lost what it had acknowledged.
//!
//! A directory that is replaced with an older copy of itself passes all checks of the store. But the
//! node has to connect again afterwards, so a present or former leader starts every connection with
//! a reminder of what that incarnation has acknowledged. The node compares the reminder with its own
//! log. A reminder stays true forever, so no delay can make it wrong.

use raft_core::{Instant, LogIndex, NodeId, Role};

use super::{Host, Phase};
use crate::engine::{
    ConnectionId,
    network::{
        Network,
        frame::{Acknowledged, Control},
    },
};

impl Host {
    /// On the leader, records the followers' progress, which the node forgets when it steps down.
    pub(super) fn note_acknowledged(&mut self) {
        let node = self.group.node();
        if node.role() != Role::Leader {
            return;
        }
        for peer in node.peers().filter(|peer| peer.matched > LogIndex::ZERO) {
            let (incarnation, matched) = (peer.incarnation, peer.matched);
            let earlier =
                self.acknowledged.get(&peer.peer).filter(|it| it.incarnation == incarnation);
            let committed = matched.min(node.commit());
            let committed = earlier.map_or(committed, |earlier| earlier.committed.max(committed));
            let (group, term) = (node.origin().group, node.term());
            let acknowledged = Acknowledged { group, incarnation, term, matched, committed };
            self.acknowledged.insert(peer.peer, acknowledged);
        }
        self.acknowledged.retain(|peer, _| node.configuration_in_force_ref().is_member(*peer));
    }

    /// Reminds `node`, which has just connected, of what it has acknowledged.
    pub(super) fn remind(
        &mut self,
        now: Instant,
        network: &mut Network,
        (node, connection): (NodeId, ConnectionId),
    ) {
        self.note_acknowledged();
        let is_extended = self.peers.greeting(node).is_some_and(|it| it.extension.is_some());
        if let Some(acknowledged) = self.acknowledged.get(&node).filter(|_| is_extended) {
            network.send(now, connection, &Control::Acknowledged(*acknowledged).encode());
        }
    }

    /// Fails the node if it lacks something that it has acknowledged to `leader`.
    pub(super) fn on_reminder(&mut self, leader: NodeId, reminder: Acknowledged) {
        let Acknowledged { group, incarnation, term, matched, committed } = reminder;
        let (node, last) = (self.node(), self.node().last().index);
        let needed = if node.term() > term { committed } else { matched.max(committed) };
        let is_meant = (group, incarnation) == (node.origin().group, self.incarnation);
        if is_meant && (node.term() < term || last < needed) && self.phase != Phase::Ended {
            let cause = format!(
                "it has gone back to an older state: {} acknowledged index {needed} to {leader} in \
                 term {term}, but now has term {} and a log that ends at index {last}",
                node.id(),
                node.term()
            );
            self.failure.get_or_insert(self.disk.corruption(cause).into());
        }
    }
}
