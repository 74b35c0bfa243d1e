//! The fast path for steady-state log replication.
//!
//! When building outputs, the slow path checks about two dozen conditions for elections, membership
//! changes, reads, snapshots and transfers, all of which are false in steady state. After a
//! slow-path pass finds that, the node sets a flag and skips the checks. Any event that could
//! affect one of the conditions clears the flag. New commands, append replies, completed writes and
//! applied indexes normally affect none of them.
//!
//! The fast path is purely an optimization and produces the same outputs as the slow path. The
//! tests in `twin.rs` compare the two.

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

/// The state changes that force the node off the fast path.
pub(crate) const SLOW_PATH_CHANGES: Changed = Changed(
    Changed::TERM.0
        | Changed::VOTE.0
        | Changed::ROLE.0
        | Changed::LIFECYCLE.0
        | Changed::CONFIGURATION.0
        | Changed::SNAPSHOT.0,
);

/// Returns whether `input` is of a kind that occurs in steady-state replication. Other inputs may
/// create work that the fast path does not check for.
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
    /// Leaves the fast path, so that the next pass that builds outputs checks every condition.
    pub(crate) const fn leave_fast_path(&mut self) {
        self.fast = false;
    }

    /// Returns whether all preconditions of the fast path hold.
    // Cold, because it runs only on the slow path and in debug assertions.
    #[cold]
    #[inline(never)]
    pub(crate) fn may_go_fast(&self) -> bool {
        let has_aborted_transfer =
            matches!(&self.role, RoleState::Leader(leader) if !leader.aborted_transfers.is_empty());
        // The fast path addresses every reply to the incarnation on record.
        let redirects_replies =
            self.peers.iter().any(|peer| peer.replies.requester() != Incarnation(0));

        !has_aborted_transfer && !redirects_replies && self.is_settled()
    }

    /// Returns whether nothing but ordinary replication is in progress. State that can last
    /// indefinitely without causing work does not count, such as an aborted leadership transfer or
    /// the incarnation that a peer's last request came from.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_role_settled()
            && self.is_membership_settled()
            && self.is_disk_settled()
            && !self.diagnostics.has_notes()
            && self.can_serve()
            && !self.watchdog.has_throttle()
            && self.skips.are_passed()
            && self.requests.are_only_proposals()
            && self.handover.is_idle()
    }

    /// Returns whether no election or leadership transfer is in progress and the current role has
    /// been reported to the driver. A leader must also be able to count all replies in full.
    fn is_role_settled(&self) -> bool {
        let is_steady = match &self.role {
            RoleState::Leader(leader) => {
                !leader.transfers.is_active()
                    && self.learner_limit().is_none()
                    && !self.must_leave()
                    && !self.leads_as_witness()
                    && !self.peers.iter().any(Peer::is_uncounted_while_replicating)
            }
            RoleState::Follower => true,
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => false,
        };

        is_steady && self.announced_role == self.role() && self.announced_term == self.hard.term
    }

    /// Returns whether the configuration is non-joint, committed and reported to the driver, no
    /// change is pending, and no peer is departing or awaits a message. A peer that needs a
    /// snapshot is checked at each heartbeat round, which leaves the fast path.
    fn is_membership_settled(&self) -> bool {
        let idle = |peer: &Peer| !peer.has_pending_messages() && peer.removal.departure.is_none();
        self.markers.is_settled(self.commit)
            && !self.configuration.is_joint()
            && !self.configuration.is_blank()
            && self.changes.is_idle()
            && self.own_membership.is_ordinary()
            && self.gaps.is_idle()
            && self.peers.iter().all(idle)
    }

    /// Returns whether this node is running, its hard state is durable, and no snapshot is being
    /// persisted or installed.
    fn is_disk_settled(&self) -> bool {
        self.halted.is_none()
            && self.is_in_service()
            && self.hard.disabled == *self.reported_disabled
            && self.writes.is_settled(&self.hard)
            && !self.is_log_summary_outdated()
            && !self.hard.newcomer
            && self.snapshots.is_idle()
    }
}
