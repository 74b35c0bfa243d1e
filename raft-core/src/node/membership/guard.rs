//! The leader's checks that members are responsive and caught up before a membership change (thesis
//! §4.2.1).
//!
//! Removing a healthy voter or adding a dead one can leave the group without a majority, and
//! therefore unable to undo the change. Before appending a configuration, the leader checks that
//! the recently responsive voters form a quorum of it.

use crate::{
    membership::{
        change::ChangeError,
        configuration::{Configuration, has},
        guard::{Readiness, data_copies_needed, drops_data},
        plan::leave,
    },
    node::Node,
    peer::Peer,
    role::state::RoleState,
    types::{LogIndex, NodeId, Role},
};

impl Node {
    /// Returns whether `peer` has responded to this leader within the check-quorum period.
    pub(crate) fn replied_recently(&self, peer: &Peer) -> bool {
        peer.replied_at.get().is_some_and(|at| self.now.since(at) < self.options.quorum_period())
    }

    /// Returns whether `peer` would be able to vote immediately if it were promoted.
    ///
    /// A node that joined by snapshot reports an applied index of 0 until it has caught up, which
    /// it learns from an entry of the current term. Nodes at protocol level 0 always report 0, so
    /// they qualify once they store such an entry beyond any snapshot that they were sent.
    fn can_peer_vote(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let matched = peer.progress.matched;
        let supply = &peer.progress.supply;

        self.configuration.is_voter(peer.id)
            || peer.highest_applied() > LogIndex::ZERO
            || (matched > supply.sent && matched >= self.commit.max(leader.opening))
    }

    /// Whether a voter may be unable to vote, because its disk was wiped or because it was promoted
    /// before it caught up. The latter reports no applied index. A voter at protocol level 0 never
    /// reports one either, so a voter is also trusted once it has acknowledged everything that is
    /// committed.
    fn may_lack_vote(&self, peer: &Peer) -> bool {
        if peer.seems_wiped() {
            return true;
        }

        let configuration_index = self.markers.history.newest().index;
        let needed =
            if peer.caught_up { configuration_index } else { self.commit.max(configuration_index) };
        let behind = peer.progress.matched < needed;
        peer.highest_applied() == LogIndex::ZERO && behind
    }

    /// Records what stays true of the peers when they fall behind again. A peer that has acknowledged
    /// everything that is committed can vote. One that has acknowledged entries as a data member has
    /// the data.
    pub(crate) fn note_peer_progress(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let needed = self.commit.max(leader.opening);
        for peer in &mut self.peers {
            peer.caught_up |= peer.progress.matched >= needed;

            let has_data = peer.seat.holds_data() && peer.counted_match() > LogIndex::ZERO;
            peer.may_hold_stubs &= !has_data;
        }
    }

    /// Returns whether the leader should append a no-op so that `peer` can show that it is able to
    /// vote. In an idle group no entry follows the snapshot that the peer received, and at protocol
    /// level 0 acknowledging such an entry is the only evidence.
    pub(crate) fn needs_an_entry(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };

        // Wait first, because a peer that uses a newer protocol version will soon report an applied
        // index.
        let has_waited = self.now.since(leader.configuration_since) > self.default_stall_timeout();
        let idle = self.is_log_idle() && peer.progress.matched == self.log.last_index();
        has_waited && idle && !self.can_peer_vote(peer) && self.replied_recently(peer)
    }

    /// Returns whether `peer` is responsive and caught up enough to be promoted or to take over
    /// leadership.
    pub(crate) fn readiness(&self, peer: &Peer) -> Readiness {
        let supply = &peer.progress.supply;
        if supply.emptied && supply.former_incarnation == peer.incarnation {
            return Readiness::Emptied;
        }
        if !self.replied_recently(peer) || peer.silence.is_silent() || peer.seems_wiped() {
            return Readiness::Unheard;
        }

        // Measure the lag against the voters' progress instead of the leader's last index. On
        // high-latency links, a busy group has more than `ready_lag_max` entries in flight to every
        // peer.
        let minus_allowed_lag =
            |done: u64| LogIndex(done.saturating_sub(self.options.ready_lag_max));
        let needed = minus_allowed_lag(self.commit.0);
        let matched = peer.progress.matched;
        let applied = peer.applied;
        // Protocol version 0 does not report applied indexes.
        let needs_applied = match self.options.level {
            0 => LogIndex::ZERO,
            _ => minus_allowed_lag(
                self.reached(self.machine.applied().0, |voter| voter.highest_applied().0),
            ),
        };

        // The peer must have the newest configuration, because only that tells it whether it needs
        // real data in place of stubs from its time as a witness.
        let configuration_index = self.markers.history.newest().index;
        if matched >= needed.max(configuration_index)
            && applied >= needs_applied
            && self.can_peer_vote(peer)
        {
            Readiness::Ready
        } else {
            Readiness::Lagging { matched, applied, needed: needed.max(configuration_index) }
        }
    }

    /// Returns whether the member `peer` is ready to be promoted or to take over leadership.
    /// Returns `None` if this node is not the leader or `peer` is not another member.
    #[must_use]
    pub fn peer_readiness(&self, peer: NodeId) -> Option<Readiness> {
        let peer = self.peer(peer).filter(|peer| peer.seat.is_member())?;
        (self.role() == Role::Leader).then(|| self.readiness(peer))
    }

    /// Checks that enough voters of `after` are responsive to form a quorum and to keep the data.
    /// Removing one unresponsive voter without losing a data copy is allowed even if others are
    /// unresponsive too, provided that the remaining voters can elect a leader when they return.
    pub(crate) fn check_quorum_after(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        // A joint configuration keeps all data copies, so check the configuration that follows it.
        let after_joint = leave(after);
        let drops_copy = drops_data(before, after_joint.as_ref().unwrap_or(after));
        if !after.is_joint() && !drops_copy && self.keeps_available_voters(before, after) {
            return Ok(());
        }

        self.check_majorities(before, after)?;
        if drops_copy {
            self.check_data_copies(before, after)?;
        }
        Ok(())
    }

    /// Returns whether `node` is responsive and fit for the role that the change from `before` to
    /// `after` gives it.
    fn is_available(&self, node: NodeId, before: &Configuration, after: &Configuration) -> bool {
        if node == self.hard.node {
            return true;
        }
        let Some(peer) = self.peer(node) else { return false };

        // A voter that is only in the new half of a joint configuration has not proved itself yet.
        let was_voter = match before.outgoing() {
            [] => before.is_voter(node),
            old => has(old, node),
        };
        let was_data_voter = was_voter && !before.is_witness(node);
        let becomes_data_voter = after.is_voter(node) && !after.is_witness(node) && !was_data_voter;

        // A node that becomes a data voter counts as responsive only if it is already a member and
        // has acknowledged the newest configuration. A disk with stubs never acknowledges it: it
        // first needs a snapshot, possibly of entries that cannot be committed without it.
        let configuration_index = self.markers.history.newest().index;
        let was_data_member = before.is_member(node) && !before.is_witness(node);
        let is_prepared = was_data_member && peer.progress.matched >= configuration_index;

        // A voter that became a data member under this leader may still lack the data.
        let counts = after.is_witness(node) || peer.progress.matched >= peer.counts_from;
        self.replied_recently(peer)
            && counts
            && self.can_peer_vote(peer)
            && (!becomes_data_voter || is_prepared)
    }

    /// Returns whether `node` is available and its disk is not in doubt. A doubt is a reason not to
    /// rely on a voter, but no proof that the group can do without it.
    fn is_reliable(&self, node: NodeId, before: &Configuration, after: &Configuration) -> bool {
        self.is_available(node, before, after) && !self.peer(node).is_some_and(Peer::seems_wiped)
    }

    /// Returns whether a change to a configuration that is not joint leaves the voters as they are,
    /// or only removes an unavailable voter that no election needs.
    fn keeps_available_voters(&self, before: &Configuration, after: &Configuration) -> bool {
        if after.voters().iter().any(|node| !has(before.voters(), *node)) {
            return false;
        }

        match before.voters().iter().find(|node| !has(after.voters(), **node)) {
            Some(removed) => !self.is_available(*removed, before, after) && self.can_elect(after),
            // Once a joint configuration has ended, its old voters can no longer take over again.
            None => !before.is_joint(),
        }
    }

    /// Checks that a majority of each half of `after` can vote and acknowledge entries.
    fn check_majorities(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        let halves = [after.voters(), after.outgoing()];
        let is_reliable = |node: &NodeId| self.is_reliable(*node, before, after);

        // With `witness_after_data_copy`, witnesses receive no entries while no second data voter
        // is available, so they do not help to form a quorum.
        let is_data_peer = |node: &&NodeId| !after.is_witness(**node) && **node != self.hard.node;
        let mut data_peers = halves.into_iter().flatten().filter(is_data_peer).peekable();
        let witnesses_starve = self.options.witness_after_data_copy
            && data_peers.peek().is_some()
            && !data_peers.any(is_reliable);

        let is_doubtful = |peer: &Peer| self.may_lack_vote(peer) || peer.silence.is_silent();
        let helps = |node: &NodeId| {
            is_reliable(node)
                && !self.peer(*node).is_some_and(is_doubtful)
                && !(witnesses_starve && after.is_witness(*node))
        };
        for half in halves {
            let responsive = half.iter().filter(|node| helps(node)).count();
            let needed = (half.len() / 2).saturating_add(1);
            if !half.is_empty() && responsive < needed {
                return Err(ChangeError::WouldBreakQuorum { responsive, needed });
            }
        }
        Ok(())
    }

    /// Checks that enough data voters of `after` can store the log, without which a change that
    /// removes a copy of the data cannot commit.
    fn check_data_copies(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        // A voter that has not acknowledged the newest configuration may lack data, and the
        // snapshot that it needs could cover entries that cannot be committed without it.
        let configuration_index = self.markers.history.newest().index;
        let can_store = |node: &&NodeId| {
            let peer = self.peer(**node);
            self.is_reliable(**node, before, after)
                && peer.is_none_or(|peer| peer.progress.matched >= configuration_index)
        };

        let data_voters = after.voters().iter().filter(|node| !after.is_witness(**node));
        let responsive = data_voters.clone().filter(can_store).count();
        let needed = data_copies_needed(after.voters().len(), data_voters.count());
        if responsive < needed {
            return Err(ChangeError::WouldBreakQuorum { responsive, needed });
        }
        Ok(())
    }

    /// Returns whether a majority of the voters of `configuration` are known to be able to vote. A
    /// voter that was promoted early cannot vote until a leader has caught it up, so a group that
    /// depends on its vote may never elect that leader.
    fn can_elect(&self, configuration: &Configuration) -> bool {
        let voters = configuration.voters();
        let can_vote =
            |node: &&NodeId| !self.peer(**node).is_some_and(|peer| self.may_lack_vote(peer));
        voters.iter().filter(can_vote).count() > voters.len() / 2
    }

    /// Returns whether every quorum of the active configuration includes a data voter that has
    /// durably stored `index`. Valid only on a leader.
    pub(crate) fn data_quorums_hold(&self, index: LogIndex) -> bool {
        let configuration = &self.configuration;
        let has_copy = |node: &NodeId| {
            if *node == self.hard.node {
                return self.writes.durable() >= index;
            }
            self.peer(*node).is_some_and(|peer| peer.counted_match() >= index)
        };

        [configuration.voters(), configuration.outgoing()].into_iter().all(|half| {
            let data_voters = half.iter().filter(|node| !configuration.is_witness(**node));
            let needed = data_copies_needed(half.len(), data_voters.clone().count());
            half.is_empty() || data_voters.filter(|node| has_copy(node)).count() >= needed
        })
    }
}
