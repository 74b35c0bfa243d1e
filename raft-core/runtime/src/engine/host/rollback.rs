//! Detecting that a follower's disk has lost what it had acknowledged.
//!
//! A directory that is replaced with an older copy of itself passes all checks of the store. So a
//! present or former leader reminds a member that may have restarted of what that incarnation has
//! acknowledged, and the member compares the reminder with its own log. A reminder stays true forever,
//! so no delay can make it wrong.

use std::collections::BTreeMap;

use raft_core::{Instant, LogIndex, Node, NodeId, Role};

use crate::engine::{group::Group, network::frame::Acknowledged};

/// The progress that each follower has acknowledged while this replica was the leader.
#[derive(Default)]
pub(super) struct Reminders {
    acknowledged: BTreeMap<NodeId, Acknowledged>,
    /// The commit index at which `acknowledged` was last updated.
    commit: LogIndex,
    /// When each follower of a named group last replied. The node's own record is of no use here, because
    /// the pulses of a host advance it.
    replied_at: BTreeMap<NodeId, Instant>,
}

impl Reminders {
    /// Returns whether `node` has committed entries since the last call of [`Reminders::record`].
    pub(super) fn is_outdated(&self, node: &Node) -> bool {
        node.commit() != self.commit
    }

    /// On the leader, records the followers' progress, which the node forgets when it steps down.
    pub(super) fn record(&mut self, node: &Node) {
        self.commit = node.commit();
        if node.role() != Role::Leader {
            return;
        }

        for peer in node.peers().filter(|peer| peer.matched > LogIndex::ZERO) {
            let earlier = self.acknowledged.get(&peer.peer);
            let earlier = earlier.filter(|it| it.incarnation == peer.incarnation);
            let committed = peer.matched.min(node.commit());
            let acknowledged = Acknowledged {
                group: node.origin().group,
                incarnation: peer.incarnation,
                term: node.term(),
                matched: peer.matched,
                committed: earlier.map_or(committed, |earlier| earlier.committed.max(committed)),
            };
            self.acknowledged.insert(peer.peer, acknowledged);
        }

        let configuration = node.configuration_in_force_ref();
        self.acknowledged.retain(|peer, _| configuration.is_member(*peer));
        self.replied_at.retain(|peer, _| configuration.is_member(*peer));
    }

    pub(super) fn on_reply(&mut self, now: Instant, peer: NodeId) {
        self.replied_at.insert(peer, now);
    }

    pub(super) fn replied_at(&self, peer: NodeId) -> Option<Instant> {
        self.replied_at.get(&peer).copied()
    }

    /// Returns the reminder for `peer`, if it has acknowledged anything to `node`.
    pub(super) fn for_peer(&mut self, node: &Node, peer: NodeId) -> Option<Acknowledged> {
        self.record(node);
        self.acknowledged.get(&peer).copied()
    }
}

/// Describes what `replica` lacks of the log that it has acknowledged to `leader`, if anything.
pub(super) fn find_loss(
    replica: &dyn Group,
    leader: NodeId,
    reminder: Acknowledged,
) -> Option<String> {
    let Acknowledged { group, incarnation, term, matched, committed } = reminder;
    let node = replica.node();
    let last = node.last().index;
    let needed = if node.term() > term { committed } else { matched.max(committed) };

    let is_meant = group == node.origin().group && incarnation == replica.incarnation();
    (is_meant && (node.term() < term || last < needed)).then(|| {
        format!(
            "it has gone back to an older state: {} acknowledged index {needed} to {leader} in term \
             {term}, but now has term {} and a log that ends at index {last}",
            node.id(),
            node.term()
        )
    })
}
