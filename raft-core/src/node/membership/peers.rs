//! Maintenance of the peer list.
//!
//! The list contains the other members of the active configuration, a few non-members that sent
//! requests, and, on a leader, removed members that are still being told of their removal.

use alloc::vec::Vec;

use crate::{
    base::optional_instant::OptionalInstant,
    input::Changed,
    membership::seat::Seat,
    message::{AppendReply, AppendResult},
    node::Node,
    peer::{Peer, progress::Progress, silence::Silence},
    role::state::RoleState,
    types::{Incarnation, LogIndex, NodeId, Role},
};

/// Returns whether a peer is a learner for which the configuration lists no incarnation. Any
/// incarnation is accepted for such a peer.
fn is_learner_without_incarnation(seat: Seat, listed: Incarnation) -> bool {
    seat.is_member() && !seat.is_voter() && listed == Incarnation::NONE
}

/// The maximum number of non-members kept in the peer list.
const NON_MEMBERS_MAX: usize = 8;

impl Node {
    /// Activates the newest configuration of the log, updates the peers, and re-evaluates all
    /// quorums. `appended` is the index of the new entry, or `None` after a truncation or a
    /// snapshot.
    pub(crate) fn activate_configuration(&mut self, appended: Option<LogIndex>) {
        let newest = self.markers.history.newest().configuration.clone();
        let before = core::mem::replace(&mut self.configuration, newest);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.configuration_since = self.now;
        }

        self.sync_peers();
        self.changed(Changed::CONFIGURATION);
        self.on_configuration_activated(&before, appended);
    }

    /// Updates this node's own role and the peer list to match the active configuration.
    pub(crate) fn sync_peers(&mut self) {
        self.own_seat = self.configuration.seat(self.hard.node);
        self.update_existing_peers();
        self.add_new_peers();
        while self.evict_non_member(NON_MEMBERS_MAX) {}

        debug_assert!(self.peer(self.hard.node).is_none(), "a node is not its own peer");
    }

    /// Gives each peer its role and incarnation in the active configuration.
    fn update_existing_peers(&mut self) {
        let configuration = &self.configuration;
        let index = self.markers.history.newest().index;
        let is_leader = self.role() == Role::Leader;
        let round = self.last_ended_round();
        let departure = self.departure(index);
        let start = || {
            let last = self.log.last_index();
            if is_leader { Progress::start(last) } else { Progress::default() }
        };

        for peer in &mut self.peers {
            let old_seat = core::mem::replace(&mut peer.seat, configuration.seat(peer.id));
            peer.may_hold_stubs |= old_seat.is_witness();
            peer.knows_disks = false;

            let seat = peer.seat;
            let listed = configuration.incarnation(peer.id);
            let observed = peer.incarnation;
            let other_incarnation =
                listed != Incarnation::NONE && observed != Incarnation::NONE && listed != observed;

            if seat.is_member() && (!old_seat.is_member() || other_incarnation) {
                let reply_to = peer.replies.requester();
                let sender_incarnation =
                    if reply_to == Incarnation::NONE { observed } else { reply_to };
                peer.reset_for_incarnation(listed, start());
                if self.leader == Some(peer.id)
                    && ![Incarnation::NONE, sender_incarnation].contains(&listed)
                {
                    // The leader's incarnation differs from the recorded one because it has a newer
                    // configuration. Keep responding to it.
                    peer.replies.redirect_to(sender_incarnation);
                }
            } else if seat.is_member() && listed != Incarnation::NONE {
                peer.incarnation = listed;
            }

            peer.incarnation_unlisted = is_learner_without_incarnation(seat, listed);
            if let Some(round) = round.filter(|_| !old_seat.is_member()) {
                peer.distrust_rounds_upto(round);
            }
            if old_seat.is_member() && !seat.is_member() {
                peer.removal.departure = is_leader.then_some(departure);
                peer.removal.notify_at = OptionalInstant::some(departure.deadline());
            } else if let Some(at) = peer.removal.notify_at.get() {
                // The interval between removal notices starts to grow again.
                peer.removal.notify_at = OptionalInstant::some(at.min(departure.deadline()));
            }

            if is_leader && seat.holds_data() && (other_incarnation || !old_seat.holds_data()) {
                if peer.may_be_level_0_witness() {
                    peer.progress.supply.former_incarnation = Incarnation::NONE;
                }
                peer.counts_from = index;
                // Reset the applied index, because a witness reports entries as applied without
                // executing them.
                peer.forget_applied();
            }
        }
    }

    /// Adds the members of the active configuration that are not yet in the peer list.
    fn add_new_peers(&mut self) {
        let configuration = &self.configuration;
        let index = self.markers.history.newest().index;
        let is_leader = self.role() == Role::Leader;
        let round = self.last_ended_round();
        let is_new = |node: &NodeId| *node != self.hard.node && self.peer(*node).is_none();
        let new_members: Vec<NodeId> = configuration.members().into_iter().filter(is_new).collect();

        // Reserve exactly, because a host may run many groups with few peers each.
        self.peers.reserve_exact(new_members.len());
        for node in new_members {
            let mut peer = Peer::new(node, configuration.seat(node));
            peer.incarnation = configuration.incarnation(node);
            peer.incarnation_unlisted = is_learner_without_incarnation(peer.seat, peer.incarnation);
            if is_leader {
                peer.progress = Progress::start(self.log.last_index());
                peer.counts_from = if peer.seat.holds_data() { index } else { LogIndex::ZERO };
                peer.silence = Silence::start(self.now);
            }
            if let Some(round) = round {
                peer.distrust_rounds_upto(round);
            }

            let at = self.peers.partition_point(|other| other.id < node);
            self.peers.insert(at, peer);
        }
    }

    /// Returns the heartbeat round that precedes the current one, or `None` if this node does not
    /// lead.
    fn last_ended_round(&self) -> Option<u64> {
        let RoleState::Leader(leader) = &self.role else { return None };
        Some(leader.rounds.latest().saturating_sub(1))
    }

    /// Returns the incarnation that the configuration records for a peer, or with which the peer has
    /// responded to this leader, and otherwise 0. Any other message may be a delayed one from a disk
    /// that no longer exists.
    pub(crate) fn known_incarnation(&self, node: NodeId) -> Incarnation {
        let known = |peer: &&Peer| {
            // A request for a snapshot is a response too, but does not count as contact.
            let gets_snapshot =
                peer.needs_snapshot() || peer.progress.supply.delivered > LogIndex::ZERO;
            peer.replied_at.get().is_some()
                || (peer.seat.is_member() && (!peer.incarnation_unlisted || gets_snapshot))
        };
        self.peer(node).filter(known).map_or(Incarnation::NONE, |peer| peer.incarnation)
    }

    /// Returns whether `reply` predates the addition of `node`, and would yet be taken as news of its disk.
    ///
    /// The first reply reveals the incarnation, but that disk may no longer exist. A request for a
    /// snapshot shows a wiped disk, but may date from before the disk was filled. A returning disk may
    /// have been wiped since its acknowledgement.
    pub(crate) fn would_misjudge_disk(&self, node: NodeId, reply: &AppendReply) -> bool {
        let Some(peer) = self.peer(node) else { return false };
        if !peer.was_added_after(reply.round) {
            return false;
        }

        reply.result == AppendResult::NeedSnapshot
            || peer.progress.supply.former_incarnation != Incarnation::NONE
            || self.known_incarnation(node) == Incarnation::NONE
    }

    /// Removes the non-member with the lowest id if there are more than `max`, and returns whether
    /// it did. Peers that this node replicates to are exempt. So is the current leader, because it
    /// may still lead while being removed.
    fn evict_non_member(&mut self, max: usize) -> bool {
        let leader = self.leader;
        let is_evictable = |peer: &&Peer| !peer.is_replicated_to() && Some(peer.id) != leader;
        if self.peers.iter().filter(is_evictable).count() <= max {
            return false;
        }

        let Some(lowest) = self.peers.iter().position(|peer| is_evictable(&peer)) else {
            return false;
        };
        self.peers.remove(lowest);
        true
    }

    /// Adds a non-member to the peer list so that it can be sent a reply, evicting the non-member
    /// with the lowest id if the list is full.
    pub(crate) fn admit_non_member(&mut self, from: NodeId) {
        if self.peer(from).is_some() {
            return;
        }

        self.evict_non_member(NON_MEMBERS_MAX.saturating_sub(1));
        let at = self.peers.partition_point(|other| other.id < from);
        self.peers.insert(at, Peer::new(from, Seat::default()));
    }
}
