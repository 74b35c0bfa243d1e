//! Detection of a wiped disk that has kept its incarnation.
//!
//! Every message and snapshot names its sender's disk. The first one that a node accepts binds the
//! sender's incarnation to that disk, in the hard state. Followers rarely hear from each other, so
//! a leader also exchanges its bindings with each peer. A message from any other disk takes no
//! effect, and is answered with the bindings, from which that disk learns to quarantine itself.

use crate::{
    error::Rejected,
    input::Changed,
    membership::disks::{Bindings, find},
    message::{DiskBinding, Disks, Envelope, Message},
    node::{Node, validate::check_message},
    peer::Peer,
    role::state::RoleState,
    storage::{DisableReason, HardState},
    types::{DiskId, Incarnation, Role, Term},
};

impl Node {
    /// Returns this node's disk, as its snapshots name it, unless the disk has no id.
    pub(crate) fn own_disk(&self) -> Option<DiskBinding> {
        let HardState { node, incarnation, disk, .. } = *self.hard;
        Some(DiskBinding { node, incarnation, disk }).filter(DiskBinding::is_complete)
    }

    /// Returns whether `sender` is another disk than its incarnation is bound to.
    pub(crate) fn is_wiped_disk(&self, sender: DiskBinding) -> bool {
        let bound = self.hard.disk_of(sender.node, sender.incarnation);
        bound.is_some_and(|disk| !disk.admits(sender.disk))
    }

    /// Tells `sender` that it was wiped, and lets a leader report that.
    #[cold]
    pub(crate) fn refuse_wiped_disk(&mut self, sender: DiskBinding) {
        let round = match &self.role {
            RoleState::Leader(leader) => Some(leader.rounds.latest()),
            _ => None,
        };
        self.admit_non_member(sender.node);
        self.leave_fast_path();
        let Some(peer) = self.peer_mut(sender.node) else { return };
        peer.replies.queue_disks();

        if let Some(round) = round
            && peer.incarnation == sender.incarnation
        {
            peer.doubt_disk(round);
            peer.progress.supply.wiped_round = round;
            self.changed(Changed::PROGRESS);
        }
    }

    /// Records the disk that has sent an accepted message or snapshot in `term`.
    pub(crate) fn on_disk_heard(&mut self, sender: DiskBinding, term: Term) {
        // The id of a new disk becomes durable with its first term, so it can still change in
        // term 0. Such a disk has no vote or entry to lose.
        if term == Term::ZERO {
            return;
        }

        if sender.disk != DiskId::NONE {
            self.bind(sender);
        }
        if self.hard.disk != DiskId::NONE
            && let Some(peer) = self.peer_mut(sender.node)
        {
            peer.lacks_disk_id = sender.disk == DiskId::NONE;
        }
        if let Some(peer) = self.peer_mut(sender.node)
            && peer.incarnation == sender.incarnation
            && peer.disk != sender.disk
        {
            peer.disk = sender.disk;
            peer.knows_disks = false;
            self.offer_disks();
        }
    }

    /// Merges `binding` into the hard state, unless this node's own disk has no id.
    fn bind(&mut self, binding: DiskBinding) {
        if self.hard.disk == DiskId::NONE || self.hard.bindings.contains(binding) {
            return;
        }

        self.hard.change(&mut self.writes).bindings.add(binding, &self.configuration);
        self.leave_fast_path();
        for peer in &mut self.peers {
            peer.knows_disks = false;
            if peer.id == binding.node && peer.incarnation == binding.incarnation {
                // The disk that was heard last may no longer be admitted.
                peer.disk = DiskId::NONE;
            }
        }
        self.offer_disks();
    }

    /// Forgets all bindings, because the operator chooses the group's disks in a forced recovery.
    pub(crate) fn forget_disks(&mut self) {
        self.hard.change(&mut self.writes).bindings = Bindings::new();
        for peer in &mut self.peers {
            peer.disk = DiskId::NONE;
        }
    }

    /// Handles the bindings of a peer. They hold in any term, so the term is not adopted.
    #[cold]
    pub(crate) fn on_disks(&mut self, envelope: &Envelope, disks: &Disks) -> Result<(), Rejected> {
        self.check_address(envelope)?;
        let Envelope { from, from_incarnation, term, .. } = *envelope;
        let (own_id, own_incarnation) = (self.hard.node, self.hard.incarnation);
        if from == own_id {
            return Err(Rejected::UnknownSender);
        }
        if from_incarnation == Incarnation::NONE {
            return Err(Rejected::WrongIncarnation);
        }
        check_message(&envelope.message, term)?;
        self.counters.received(envelope.message.kind());

        let own_binding = find(&disks.bindings, own_id, own_incarnation);
        if own_binding.is_some_and(|disk| !disk.admits(self.hard.disk)) {
            self.disable_for(DisableReason::MustRejoin);
            return Ok(());
        }

        self.on_disk_heard(envelope.sender(), term);
        for binding in disks.bindings.iter().filter(|binding| binding.node != own_id) {
            self.bind(*binding);
        }

        let is_from_leader = self.leader == Some(from) && term == self.hard.term;
        let knows_all = self.hard.bindings.is_known_to(from, &disks.bindings, &self.configuration);
        if let Some(peer) = self.peer_mut(from) {
            peer.knows_disks |= knows_all && peer.incarnation == from_incarnation;
            if is_from_leader {
                peer.replies.queue_disks();
                self.leave_fast_path();
            }
        }
        Ok(())
    }

    /// Returns whether this node leads, and has bindings for a peer that has not confirmed them.
    pub(crate) fn has_disks_to_offer(&self) -> bool {
        self.hard.disk != DiskId::NONE
            && self.options.level > 0
            && self.role() == Role::Leader
            && self.peers.iter().any(Peer::awaits_disks)
    }

    /// Schedules a leader's bindings for each peer that has not confirmed them.
    pub(crate) fn offer_disks(&mut self) {
        if !self.has_disks_to_offer() {
            return;
        }

        for peer in self.peers.iter_mut().filter(|peer| peer.awaits_disks()) {
            peer.replies.queue_disks();
        }
        self.leave_fast_path();
    }

    /// Sends the scheduled bindings once they are durable, because a leader does not repeat the
    /// bindings that a peer has shown.
    pub(crate) fn send_disks(&mut self) {
        if self.writes.durable_hard(&self.hard).bindings != self.hard.bindings.digest() {
            return;
        }

        self.with_peers(|node, peer| {
            if peer.replies.allocated().is_some_and(|replies| replies.take_disks()) {
                let bindings = node.hard.bindings.for_peer(peer.id, &node.configuration);
                node.send_to((peer.id, Incarnation::NONE), Message::Disks(Disks { bindings }));
            }
        });
    }
}
