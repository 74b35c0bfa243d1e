//! The leader's checks of the disks of nodes that a change gives a vote.
//!
//! A former witness acknowledges nothing as a data member until it has a snapshot that covers its
//! stubs. That snapshot waits for the commit of those entries, and for the commit of a skip if the
//! state machine fails first. If either commit needs the former witness, the leader can only
//! [count it as a witness](super::former_witness), which an earlier release on that node does not allow.
//! Until it has the data, such a node can also deny its vote to every node that could lead.

use crate::{
    membership::{change::ChangeError, configuration::Configuration, guard::Readiness},
    node::Node,
    peer::{Content, Peer},
    types::{LogIndex, NodeId},
};

/// Returns the nodes that vote in `after`, but not in `current`.
fn new_voters(current: &Configuration, after: &Configuration) -> impl Iterator<Item = NodeId> {
    after.voters().iter().copied().filter(|node| !current.is_voter(*node))
}

/// Returns how many voters of `configuration` can fail besides the `unusable` ones.
fn spare_voters(configuration: &Configuration, unusable: usize) -> usize {
    let minority = configuration.voters().len().saturating_sub(1) / 2;
    minority.saturating_sub(unusable)
}

impl Node {
    /// Rejects a change from `current` to `after` that gives a vote to a peer whose disk was wiped.
    pub(super) fn check_wiped_voters(
        &self,
        current: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        let mut peers = new_voters(current, after).filter_map(|node| self.peer(node));
        if peers.any(|peer| self.readiness(peer) == Readiness::Emptied) {
            return Err(ChangeError::NotReady(Readiness::Emptied));
        }
        Ok(())
    }

    /// Rejects a change from `current` to `after` that gives a data vote to a removed witness, while
    /// that may hold stubs of uncommitted entries.
    pub(super) fn check_uncommitted_stubs(
        &self,
        current: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        let returns_with_data = |peer: &&Peer| {
            !current.is_member(peer.id) && after.is_voter(peer.id) && !after.is_witness(peer.id)
        };
        let may_hold_uncommitted_stubs =
            |peer: &Peer| peer.content == Content::Stubs && peer.progress.next > self.commit.next();

        let is_early = self.peers.iter().filter(returns_with_data).any(may_hold_uncommitted_stubs);
        if is_early {
            let index = self.markers.history.newest().index;
            return Err(ChangeError::ChangeInProgress { index });
        }
        Ok(())
    }

    /// Rejects a change from `current` to `after` that gives a vote to a node for which this leader
    /// may be unable to take a snapshot, either now or after a failure of its state machine.
    pub(super) fn check_snapshot_supply(
        &self,
        current: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        let lacks_data = |node: &NodeId| {
            let may_hold_stubs = self.peer(*node).is_some_and(|peer| peer.may_hold_stubs);
            may_hold_stubs && !after.is_witness(*node) && self.check_supplied(*node).is_err()
        };

        // The state machine may fail at any command. A former witness may therefore vote before it
        // has the data only if the group tolerates as many failures without it as it does now.
        let without_data = new_voters(current, after).filter(lacks_data).count();
        let weakens_group = spare_voters(after, without_data) < spare_voters(current, 0);

        for node in new_voters(current, after) {
            if self.must_wait_for_machine(node) || (weakens_group && lacks_data(&node)) {
                self.check_supplied(node)?;
            }
        }
        Ok(())
    }

    /// Returns whether a snapshot for `node` would have to wait for this leader's state machine.
    fn must_wait_for_machine(&self, node: NodeId) -> bool {
        let asks_for_unapplied = |peer: &Peer| {
            let above = peer.progress.supply.above;
            let asks = peer.seat.is_member() && peer.needs_snapshot();
            asks && above > LogIndex::ZERO && above >= self.machine.applied()
        };
        self.machine.has_failed() || self.peer(node).is_some_and(asks_for_unapplied)
    }

    /// Checks that `node` needs no snapshot, because it is a member that has acknowledged the newest
    /// configuration.
    fn check_supplied(&self, node: NodeId) -> Result<(), ChangeError> {
        let member = self.peer(node).filter(|peer| peer.seat.is_member());
        let peer = member.ok_or(ChangeError::NotMember)?;

        let matched = peer.progress.matched;
        let needed = self.markers.history.newest().index.max(peer.counts_from);
        if matched < needed {
            let readiness = Readiness::Lagging { matched, applied: peer.applied, needed };
            return Err(ChangeError::NotReady(readiness));
        }
        Ok(())
    }
}
