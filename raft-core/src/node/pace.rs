//! The timeouts that a node uses while its log holds settings that it does not know to be committed.
//!
//! Other members may already use those settings. If a leader's heartbeats were then further apart
//! than a follower's election timeout, the follower would depose it. With slow disks that happens
//! before the leader can commit, so the members would never come to agree.

use crate::{
    membership::markers::Markers, node::Node, role::election::ElectionRange, types::NodeId,
};

impl Node {
    /// Returns the interval between this leader's heartbeats.
    pub(crate) fn heartbeat_interval_ns(&self) -> u64 {
        let pending = self.markers.pending_settings().map(|settings| settings.heartbeat_ns);
        pending.fold(self.options.heartbeat_ns, u64::min)
    }

    /// Returns the shortest election timeout that this leader's followers are known to use.
    pub(crate) fn followers_election_min_ns(&self) -> u64 {
        let pending = self.markers.pending_settings().map(|settings| settings.election_min_ns);
        pending.fold(self.options.election_min_ns, u64::min)
    }

    /// Returns the range of election timeouts, before they are scaled by the node's priority.
    #[inline(always)]
    pub(crate) fn election_range(&self) -> ElectionRange {
        let own = ElectionRange::of(&self.options.settings());
        if !self.markers.has_pending_settings() {
            return own;
        }

        self.slower_leader_range().unwrap_or(own)
    }

    /// Returns the election timeouts of the pending initial settings, if this node follows a leader
    /// and its own timeouts are shorter.
    ///
    /// A leader proposes its own options as the initial settings, so it uses them before they are
    /// committed. It uses later settings only once its appends announce their commit.
    #[cold]
    fn slower_leader_range(&self) -> Option<ElectionRange> {
        let follows_a_leader = self.leader.is_some_and(|leader| leader != self.hard.node);
        let initial = self.markers.pending_settings().filter(|settings| settings.version == 0);
        let slowest = initial.max_by_key(|settings| settings.election_min_ns)?;

        let is_slower = slowest.election_min_ns > self.options.election_min_ns;
        (follows_a_leader && is_slower).then(|| ElectionRange::of(slowest))
    }

    /// Applies a `change` to the pending settings, and restarts the election timer if that changes
    /// the range from which it was sampled.
    pub(crate) fn change_pending_settings(&mut self, change: impl FnOnce(&mut Markers)) {
        let before = self.election_range();
        change(&mut self.markers);
        if self.election_range() != before {
            self.retime_election();
        }
    }

    /// Sets the known leader. If this node has waited longer than usual for the previous one, the
    /// wait now ends within its own timeouts.
    pub(crate) fn set_leader(&mut self, leader: Option<NodeId>) {
        let before = self.election_range();
        self.leader = leader;
        if self.election_range().min_ns < before.min_ns {
            let old_deadline = self.election.deadline();
            self.restart_election_timer();
            self.election.advance_to(old_deadline);
        }
    }
}
