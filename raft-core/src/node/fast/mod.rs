//! The fast path: what a node does while nothing but replication is under way.
//!
//! Between elections, changes, reads, snapshots and transfers a settle would ask two dozen
//! questions and hear "nothing" from each. Whether all of them would is worked out once, after a
//! settle that asked them, and remembered as one bit. Whatever could change one of the answers
//! clears the bit; entries, their answers, finished writes and applied indexes cannot.
//!
//! Leave this folder out and a node says and does the same, only slower: `twin.rs` runs both ways
//! side by side.

mod settle;
mod step;
#[cfg(test)]
mod twin;

use crate::{
    input::{Changed, Input},
    node::Node,
    peer::Peer,
    role::state::RoleState,
    types::Incarnation,
};

/// What a step or settle may not change without leaving the fast path.
pub(crate) const LEAVES: Changed = Changed(
    Changed::TERM.0
        | Changed::VOTE.0
        | Changed::ROLE.0
        | Changed::LIFECYCLE.0
        | Changed::CONFIGURATION.0
        | Changed::SNAPSHOT.0,
);

/// Whether plain replication consists of such inputs; whatever else happens may bring work that the
/// fast path does not look for.
pub(crate) const fn is_replication(input: &Input) -> bool {
    matches!(
        input,
        Input::Tick
            | Input::Receive(_)
            | Input::Persisted(_)
            | Input::Applied(_)
            | Input::Propose(_)
    )
}

impl Node {
    /// Something other than plain replication is under way: the next settle looks at everything.
    pub(crate) const fn leave_fast_path(&mut self) {
        self.fast = false;
    }

    /// Whether all that `Node::fast` stands for holds.
    // Cold: asked after elections and the like, and by debug builds.
    #[cold]
    #[inline(never)]
    pub(crate) fn may_go_fast(&self) -> bool {
        self.is_role_settled()
            && self.is_membership_settled()
            && self.is_disk_settled()
            && self.notes.is_empty()
            && self.can_serve()
            && self.watchdog.writes_upto.is_none()
            && self.skips.are_passed()
            && self.requests.reads.is_idle()
            && self.requests.operations.is_idle()
            && self.requests.deferred.is_idle()
            && self.handover.is_idle()
    }

    /// Nobody is elected, nobody hands over, nobody is owed an answer of an election.
    fn is_role_settled(&self) -> bool {
        let role = match &self.role {
            RoleState::Leader(leader) => {
                leader.transfer.is_none()
                    && leader.aborted_transfers.are_none()
                    && !self.must_leave()
                    && !self.leads_as_witness()
            }
            RoleState::Follower => true,
            RoleState::PreCandidate { .. } | RoleState::Candidate => false,
        };
        role && self.announced == (self.role(), self.hard.term)
    }

    /// One configuration counts, it is committed and told, and no peer is owed anything. One that needs
    /// a snapshot is looked after with each round, which leaves the fast path.
    fn is_membership_settled(&self) -> bool {
        let idle = |peer: &Peer| {
            !peer.has_pending_messages()
                && peer.replies.incarnation == Incarnation(0)
                && peer.departing.is_none()
        };
        self.markers.is_settled(self.commit)
            && !self.configuration.is_joint()
            && !self.configuration.is_blank()
            && self.changes.is_idle()
            && self.peers.iter().all(idle)
    }

    /// This node is in service, all of its hard state is durable, and no snapshot is on its way
    /// into the disk or the machine.
    fn is_disk_settled(&self) -> bool {
        self.halted.is_none()
            && self.speaks()
            && self.hard.disabled == *self.told_disabled
            && self.writes.is_settled(&self.hard)
            && !self.is_record_behind()
            && !self.hard.newcomer
            && self.snapshots.is_idle()
    }
}
