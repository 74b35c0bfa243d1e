//! How a leader with full storage gives way to a voter that has declined its transfer.
//!
//! A healthy voter of priority 0 declines every transfer, and takes over only if the leader steps
//! down. A refusal does not say why it was made, so the leader steps down ever more rarely.

use crate::{
    node::Node,
    types::{Instant, Role},
};

/// The factor by which a leader with full storage stays longer each time that it has stepped down.
const BACKOFF_FACTOR: u64 = 4;

/// A node's attempts to let another voter lead since its storage became full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GivingWay {
    pub(crate) step_downs: u32,
    pub(crate) has_offered: bool,
}

impl GivingWay {
    pub(crate) const NONE: Self = Self { step_downs: 0, has_offered: false };
}

impl Node {
    /// Records an offer of leadership if this node's storage is full.
    pub(super) fn note_offer_when_full(&mut self) {
        if self.stalls().store {
            self.watchdog.giving_way.has_offered = true;
        }
    }

    /// Records that this node steps down because its storage is full.
    pub(super) fn note_step_down_when_full(&mut self) {
        let giving_way = &mut self.watchdog.giving_way;
        giving_way.step_downs = giving_way.step_downs.saturating_add(1);
    }

    /// Returns when a new leader may first offer leadership. If leadership has come back to a node with
    /// full storage, the others are probably full too, and each election would append to their logs.
    pub(crate) fn first_offer_at(&self) -> Instant {
        if self.watchdog.giving_way.has_offered {
            self.now.plus(self.default_stall_timeout())
        } else {
            self.now
        }
    }

    /// Returns whether this leader should step down for a voter that has declined, because its own
    /// storage is full. It does so ever more rarely, because that voter may be unable to lead, and a
    /// leader with full storage still serves reads and membership changes.
    pub(super) fn should_give_way_when_full(&self) -> bool {
        let factor = BACKOFF_FACTOR.saturating_pow(self.watchdog.giving_way.step_downs);
        let patience_ns = self.default_stall_timeout().saturating_mul(factor.saturating_sub(1));
        let has_served_long = self.now.since(self.role_since) >= patience_ns;
        let has_fallback = self.peers.iter().any(|peer| self.is_ready_but_declined(peer));

        self.stalls().store && has_served_long && has_fallback && self.options.can_lead
    }

    /// Returns whether this node has stepped down because of its storage, which is still full.
    pub(crate) fn has_given_way_when_full(&self) -> bool {
        self.watchdog.giving_way.step_downs > 0 && self.stalls().store
    }

    /// Ends the long wait before the next campaign, if this node has stepped down only for lack of room.
    pub(crate) fn stop_giving_way(&mut self) {
        if self.role() == Role::Follower && self.leader.is_none() && !self.is_broken() {
            let soon = self.now.plus(self.options.election_max_ns);
            self.election.at = self.election.at.min(soon);
        }
    }
}
