//! How a leader with full storage gives way to a voter that has declined its transfer.
//!
//! A healthy voter of priority 0 declines every transfer, and takes over only if the leader steps
//! down. A refusal does not say why it was made, so the leader steps down ever more rarely.

use crate::{
    node::Node,
    types::{Instant, Role},
};

impl Node {
    /// Returns when a new leader may first offer leadership. If leadership has come back to a node with
    /// full storage, the others are probably full too, and each election would append to their logs.
    pub(crate) fn first_offer_at(&self) -> Instant {
        if self.watchdog.has_offered() {
            self.now.plus(self.default_stall_timeout())
        } else {
            self.now
        }
    }

    /// Returns whether this leader should step down for a voter that has declined, because its own
    /// storage is full. It does so ever more rarely, because that voter may be unable to lead, and a
    /// leader with full storage still serves reads and membership changes.
    pub(super) fn should_give_way_when_full(&self) -> bool {
        let patience_ns = self.watchdog.patience_ns(self.default_stall_timeout());
        let has_served_long = self.now.since(self.role_since) >= patience_ns;
        let has_fallback = self.peers.iter().any(|peer| self.is_ready_but_declined(peer));

        self.stalls().store && has_served_long && has_fallback && self.options.can_lead
    }

    /// Returns whether this node has stepped down because of its storage, which is still full.
    pub(crate) fn has_given_way_when_full(&self) -> bool {
        self.watchdog.has_stepped_down() && self.stalls().store
    }

    /// Ends the long wait before the next campaign, if this node has stepped down only for lack of room.
    pub(crate) fn stop_giving_way(&mut self) {
        if self.role() == Role::Follower && self.leader.is_none() && !self.is_broken() {
            let soon = self.now.plus(self.options.election_max_ns);
            self.election.advance_to(soon);
        }
    }
}
