//! The limit on concurrent snapshot transfers, and the order in which waiting peers take their turns.

use alloc::vec::Vec;

use crate::{
    node::Node,
    peer::{Peer, supply::OutgoingSnapshot},
    types::NodeId,
};

impl Node {
    /// Returns the peers to which a transfer may start now.
    pub(super) fn next_receivers(&self) -> Vec<NodeId> {
        let max = u64::from(self.options.snapshot_sends_max);
        let is_receiving = |peer: &&Peer| peer.seat.is_member() && peer.progress.sending.is_some();
        let receivers = self.peers.iter().filter(is_receiving);
        let timeout_ns = self.default_stall_timeout();
        let is_overdue = |sending: &OutgoingSnapshot| sending.is_overdue(self.now, timeout_ns);
        let delays_voters = |peer: &&Peer| {
            peer.seat.is_voter() && !peer.progress.sending.as_deref().is_some_and(is_overdue)
        };
        let to_voters = receivers.clone().filter(delays_voters).count() as u64;
        let to_members = receivers.count() as u64;

        // Transfers to learners and overdue ones do not count against the limit on concurrent
        // transfers to voters.
        let mut for_voters = max.saturating_sub(to_voters);
        let mut for_others = max.saturating_sub(to_members);

        let mut next = Vec::new();
        for peer in self.waiting_peers() {
            let room = if peer.seat.is_voter() { &mut for_voters } else { &mut for_others };
            if *room > 0 {
                *room = room.saturating_sub(1);
                next.push(peer.id);
            }
        }
        next
    }

    /// Returns the peers that wait only for their turn, in the order of their turns.
    ///
    /// Peers that reply come first, and among them those whose backoff ended earliest. Otherwise a
    /// few peers whose transfers keep failing could alternate, and starve a healthy one.
    fn waiting_peers(&self) -> Vec<&Peer> {
        let mut waiting: Vec<&Peer> =
            self.peers.iter().filter(|peer| self.is_ready_for_transfer(peer)).collect();
        waiting.sort_by_key(|peer| (peer.silence.is_silent(), peer.progress.supply.after));
        waiting
    }

    /// Records, for each transfer in progress, since when the group has been unable to commit.
    pub(super) fn watch_for_standstill(&mut self) {
        let is_commit_awaited =
            self.log.last_index() > self.commit || self.commit_awaits_snapshot();

        for peer in &mut self.peers {
            let Some(sending) = &mut peer.progress.sending else { continue };
            sending.watch_commit(self.commit, is_commit_awaited, self.now);
        }
    }
}
