//! The facts about a node's own membership that the configurations in its log do not show.

use crate::{membership::configuration::Configuration, storage::HardState, types::LogIndex};

/// A node's knowledge of its own removal, and of whether the group recognises its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnMembership {
    /// Whether any configuration that was active during this boot included this node.
    was_member: bool,
    /// Whether this node knows of its removal, from a `NotMember` message or from its hard state.
    knows_removal: bool,
    /// Whether the active configuration denies this disk its vote: it lists a different
    /// incarnation, or none for a voter that joined later.
    other_incarnation: bool,
    /// Whether the latest append was addressed to this node's current incarnation. If so, the
    /// leader knows that incarnation and will send a configuration that lists it, even if the part
    /// of the log received so far lists an earlier one. Updated only while `other_incarnation` is
    /// set.
    addressed: bool,
    /// Whether this node, which has no configuration yet, has received a leader's message addressed
    /// to the disk that it replaced.
    unannounced: bool,
}

impl OwnMembership {
    /// Returns whether this node is neither removed nor excluded, and so needs no special handling.
    pub(crate) const fn is_ordinary(self) -> bool {
        !self.knows_removal && !self.other_incarnation
    }

    /// Returns whether any configuration that was active during this boot included this node.
    pub(crate) const fn was_member(self) -> bool {
        self.was_member
    }

    pub(crate) const fn knows_removal(self) -> bool {
        self.knows_removal
    }

    /// Returns whether the active configuration denies this disk its vote.
    pub(crate) const fn is_excluded(self) -> bool {
        self.other_incarnation
    }

    /// Returns whether the leader of an excluded disk has shown that it knows that disk.
    pub(crate) const fn is_addressed(self) -> bool {
        self.addressed
    }

    /// Returns whether this disk has replaced another one that the group may still count on.
    pub(crate) const fn replaces_other_disk(self) -> bool {
        self.other_incarnation || self.unannounced
    }

    /// Records a change of the active configuration. `is_included` is whether the old or the new one
    /// includes this node, and `removed` is the removal index in the hard state, or 0.
    pub(crate) fn on_configuration(&mut self, is_included: bool, removed: LogIndex) {
        self.was_member |= is_included;
        self.knows_removal = removed > LogIndex::ZERO;
    }

    /// Records whether `configuration` denies its vote to the disk with the hard state `hard`.
    pub(crate) fn check_exclusion(&mut self, hard: &HardState, configuration: &Configuration) {
        self.other_incarnation = hard.is_excluded_by(configuration);
    }

    /// Records a notice of this node's removal, and returns whether the removal was unknown.
    pub(crate) const fn learn_removal(&mut self) -> bool {
        !core::mem::replace(&mut self.knows_removal, true)
    }

    /// Forgets the removal, because a forced recovery includes every survivor.
    pub(crate) const fn forget_removal(&mut self) {
        self.knows_removal = false;
    }

    /// Records a leader's message to the disk that this one replaced. Returns whether it is the first.
    pub(crate) const fn on_message_for_old_disk(&mut self) -> bool {
        !core::mem::replace(&mut self.unannounced, true)
    }

    /// Records an accepted message from a leader, which may have been `addressed` to this very disk.
    /// Returns whether the leader's previous message was for the disk that this one replaced.
    pub(crate) const fn on_leader_message(&mut self, addressed: bool) -> bool {
        if self.other_incarnation {
            self.addressed = addressed;
        }
        core::mem::replace(&mut self.unannounced, false)
    }
}
