//! The progress of the procedure in which the operator replaces the lost disk of one server.

use raft_core::{Configuration, NodeId};

/// The operator's view of a server whose disk is being replaced, or has been.
#[derive(Default)]
pub(super) struct Replacement {
    is_held: bool,
    is_lost: bool,
    is_removal_requested: bool,
    /// Whether the latest call to remove a lost disk has yet to return.
    is_removal_pending: bool,
    /// Whether the new disk has reported damage before the removal of the lost disk was complete.
    is_damaged_too_early: bool,
    /// Whether such a server has logged that its repair has no role to restore.
    has_reported_removal: bool,
    must_join: bool,
}

impl Replacement {
    /// Returns whether the operator keeps the server down.
    pub(super) const fn is_held(&self) -> bool {
        self.is_held
    }

    /// Returns whether the operator still has to remove the server's lost disk from the cluster.
    pub(super) const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Returns whether the operator has made a call that can remove the server's current disk.
    pub(super) const fn is_removal_requested(&self) -> bool {
        self.is_removal_requested
    }

    /// Returns whether the server has been told to join, and must therefore become a voter.
    pub(super) const fn must_join(&self) -> bool {
        self.must_join
    }

    /// Starts the procedure. Unless the operator `is_eager`, the server stays down for now.
    pub(super) const fn begin(&mut self, is_eager: bool) {
        self.is_lost = true;
        self.is_held = !is_eager;
        self.must_join = true;
        self.is_damaged_too_early = false;
        self.has_reported_removal = false;
    }

    /// Lets the server start although its lost disk may still be a member.
    pub(super) const fn release(&mut self) {
        self.is_held = false;
    }

    /// Records that the cluster lists an earlier disk of the server, and so rejects the current one.
    pub(super) const fn on_rejected(&mut self) {
        self.is_lost = true;
    }

    /// Records a call to remove the lost disk.
    pub(super) const fn on_removal_requested(&mut self) {
        self.is_removal_requested = true;
        self.is_removal_pending = true;
    }

    /// Records that the operator has no pending call that could remove the disk.
    pub(super) const fn on_calls_returned(&mut self) {
        self.is_removal_pending = false;
    }

    /// Records that the lost disk is no longer a member, so that the server may start.
    pub(super) const fn on_removed(&mut self) {
        self.is_lost = false;
        self.is_held = false;
        self.is_removal_requested = false;
    }

    /// Records a membership change of the schedule, which overrides the order to join. `may_remove`
    /// specifies whether the change can remove this server.
    pub(super) const fn on_other_change(&mut self, may_remove: bool) {
        self.must_join = false;
        self.is_removal_requested |= may_remove;
    }

    /// Returns whether the removal of the lost disk can still hit the new one.
    pub(super) const fn awaits_removal(&self) -> bool {
        self.is_lost || self.is_removal_pending
    }

    /// Records that the new disk has been damaged while it [awaits the removal](Self::awaits_removal),
    /// and may have lost `MEMBERS`.
    ///
    /// Without that file, it cannot be told from the lost member, so it is repaired in that member's
    /// place. The removal then applies to it, as it must if an operator retires a damaged server.
    pub(super) const fn on_early_damage(&mut self) {
        self.is_damaged_too_early = true;
    }

    /// Notes that the server has logged that its repair will not add it to the cluster.
    pub(super) const fn on_removal_reported(&mut self) {
        self.has_reported_removal |= self.is_damaged_too_early;
    }

    /// Returns whether the server `id` has to start on an empty directory again, because it was damaged
    /// too early and the removal has left it out of `configuration`. Forgets the damage once it is decided.
    pub(super) fn decide_new_start(
        &mut self,
        id: NodeId,
        configuration: &Configuration,
        is_being_repaired: bool,
    ) -> bool {
        if !self.is_damaged_too_early || self.is_removal_pending {
            return false;
        }
        if configuration.is_voter(id) || !self.must_join {
            self.is_damaged_too_early = false;
            self.has_reported_removal = false;
            return false;
        }

        // A repair itself takes the server out of the configuration for a moment.
        let may_return = is_being_repaired && !self.has_reported_removal;
        !configuration.is_member(id) && !may_return
    }
}
