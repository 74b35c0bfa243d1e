//! Whom a node speaks to: the members of the configuration in force, a few unknown senders that
//! spoke first, and at a leader those that are on their way out.

use alloc::vec::Vec;

use crate::{
    input::Changed,
    membership::seat::Seat,
    node::Node,
    output::{ConfigChanged, Output},
    peer::{Peer, progress::Progress, silence::Silence},
    role::state::RoleState,
    types::{Incarnation, LogIndex, NodeId, Role},
};

/// Whether any disk of a member may answer: it has no vote, and `pinned` states no incarnation.
fn is_unstated(seat: Seat, pinned: Incarnation) -> bool {
    seat.is_member() && !seat.is_voter() && pinned == Incarnation(0)
}

/// Senders that are no members and are remembered nevertheless.
const UNKNOWN_MAX: usize = 8;

impl Node {
    /// The newest configuration of the log is another one, because an entry was appended or because
    /// newer ones were cut off or replaced by a snapshot's: seats and peers follow it, and what
    /// counts them counts anew.
    pub(crate) fn activate_configuration(&mut self, appended: Option<LogIndex>) {
        let newest = self.markers.history.newest().1.clone();
        let before = core::mem::replace(&mut self.configuration, newest);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.in_force_since = self.now;
        }
        self.sync_peers();
        self.changed(Changed::CONFIGURATION);
        self.on_configuration_activated(&before, appended);
    }

    /// Brings seats and peers in line with the configuration in force.
    pub(crate) fn sync_peers(&mut self) {
        let own = self.hard.node;
        self.own_seat = self.configuration.seat(own);
        let configuration = self.configuration.clone();
        let (index, _) = self.markers.history.newest();
        let leads = self.role() == Role::Leader;
        let departure = leads.then(|| self.departure(index));
        let start = || {
            let last = self.log.last_index();
            if leads { Progress::start(last) } else { Progress::default() }
        };

        for peer in &mut self.peers {
            let was = core::mem::replace(&mut peer.seat, configuration.seat(peer.id));
            let now = peer.seat;
            let pinned = configuration.incarnation(peer.id);
            let heard = peer.incarnation;
            let other_incarnation =
                pinned != Incarnation(0) && heard != Incarnation(0) && pinned != heard;
            if now.is_member() && (!was.is_member() || other_incarnation) {
                let owed = peer.replies.incarnation;
                let speaks_as = if owed == Incarnation(0) { heard } else { owed };
                peer.reset_for_incarnation(pinned, start());
                if self.leader == Some(peer.id) && ![Incarnation(0), speaks_as].contains(&pinned) {
                    // It leads by a newer configuration, and goes on being heard.
                    peer.replies.incarnation = speaks_as;
                }
            } else if now.is_member() && pinned != Incarnation(0) {
                peer.incarnation = pinned;
            }
            peer.unstated = is_unstated(now, pinned);
            if was.is_member() && !now.is_member() {
                peer.departing.set(departure);
            }
            if leads && now.holds_data() && (other_incarnation || !was.holds_data()) {
                if peer.is_level_0_witness() {
                    peer.progress.supply.held = Incarnation(0);
                }
                peer.counts_from = index;
                // What a witness has applied no machine of its own has seen.
                peer.forget_applied();
            }
        }
        let unmet = |node: &NodeId| *node != own && self.peer(*node).is_none();
        let unmet: Vec<NodeId> = configuration.members().into_iter().filter(unmet).collect();
        // A host has many groups and each few peers: no room for more of them than there are.
        self.peers.reserve_exact(unmet.len());
        for node in unmet {
            let mut peer = Peer::new(node, configuration.seat(node));
            peer.incarnation = configuration.incarnation(node);
            peer.unstated = is_unstated(peer.seat, peer.incarnation);
            if leads {
                peer.progress = Progress::start(self.log.last_index());
                peer.counts_from = if peer.seat.holds_data() { index } else { LogIndex::ZERO };
                peer.silence = Silence::start(self.now);
            }
            let at = self.peers.partition_point(|other| other.id < node);
            self.peers.insert(at, peer);
        }
        while self.forget_unknown(UNKNOWN_MAX) {}
        debug_assert!(self.peer(own).is_none(), "a node is not its own peer");
    }

    /// The incarnation of a peer's disk, as it shows it or the configuration states it; 0 if
    /// neither. Of one that is no member and has not answered this leader, all that is known may be of
    /// a disk long gone.
    pub(crate) fn known_incarnation(&self, node: NodeId) -> Incarnation {
        let known = |peer: &&Peer| peer.seat.is_member() || peer.heard_at.get().is_some();
        self.peer(node).filter(known).map_or(Incarnation(0), |peer| peer.incarnation)
    }

    /// Forgets the lowest unknown sender if there are more than `max`; never the leader, who may be
    /// leading while it leaves. Returns whether one was forgotten.
    fn forget_unknown(&mut self, max: usize) -> bool {
        let leader = self.leader;
        let unknown = |peer: &&Peer| !peer.is_replicated_to() && Some(peer.id) != leader;
        if self.peers.iter().filter(unknown).count() <= max {
            return false;
        }
        let lowest = self.peers.iter().position(|peer| unknown(&peer));
        lowest.map(|at| self.peers.remove(at)).is_some()
    }

    /// Makes room for a sender that is no member here, so that it can be answered. Of more
    /// of them than there is room for, the lowest goes.
    pub(crate) fn admit_unknown(&mut self, from: NodeId) {
        if self.peer(from).is_some() {
            return;
        }
        self.forget_unknown(UNKNOWN_MAX.saturating_sub(1));
        let at = self.peers.partition_point(|other| other.id < from);
        self.peers.insert(at, Peer::new(from, Seat::default()));
    }

    /// Tells the driver which configuration is in force.
    pub(crate) fn announce_configuration(&mut self) {
        let (index, configuration) = self.markers.history.newest();
        let now = (index, index <= self.commit);
        if now == self.markers.announced {
            return;
        }
        let changed =
            ConfigChanged { configuration: configuration.clone(), index, committed: now.1 };
        self.markers.announced = now;
        self.outbox.push_back(Output::ConfigChanged(alloc::boxed::Box::new(changed)));
    }
}
