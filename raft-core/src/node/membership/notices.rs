//! The notices that a leader sends to former members that may have missed their removal.
//!
//! Such a node may know no peer that could tell it. A leader therefore sends `NotMember`, without
//! being asked, to the former members that are still in its list of peers. That message has no reply,
//! so the notices end only if this leader has seen the node confirm its removal.

use core::mem::take;

use super::removal::DEPARTURE_TIMEOUTS;
use crate::{
    base::optional_instant::OptionalInstant, message::Message, node::Node, peer::Peer,
    role::state::RoleState, types::Incarnation,
};

/// The interval between notices grows to the time for which the leader has used its configuration,
/// divided by this. A node that is gone for good thus gets ever fewer of them.
const INTERVAL_DIVISOR: u64 = 16;

impl Node {
    /// Schedules the removal notices that are due at this leader's heartbeat.
    pub(crate) fn schedule_removal_notices(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let now = self.now;
        let is_due = |peer: &Peer| {
            let notify_at = peer.removal.notify_at.get();
            notify_at.is_some_and(|at| now >= at) && !peer.is_replicated_to()
        };
        if !self.peers.iter().any(is_due) {
            return;
        }
        if self.markers.history.newest().index > self.commit {
            return;
        }

        let shortest_ns = self.options.election_max_ns.saturating_mul(DEPARTURE_TIMEOUTS);
        let interval_ns = shortest_ns.max(now.since(leader.configuration_since) / INTERVAL_DIVISOR);
        for peer in self.peers.iter_mut().filter(|peer| is_due(peer)) {
            peer.request_due = true;
            peer.removal.notify_at = OptionalInstant::some(now.plus(interval_ns));
        }
        self.leave_fast_path();
    }

    /// Sends this leader's scheduled removal notices.
    pub(crate) fn send_removal_notices(&mut self) {
        let notice = self.removal_notice();
        self.with_peers(|node, peer| {
            if take(&mut peer.request_due) && node.is_non_member(peer.id) {
                // The notice holds for every disk with that id, and the recorded one may be gone.
                node.send_to((peer.id, Incarnation::NONE), Message::NotMember(notice));
            }
        });
    }
}
