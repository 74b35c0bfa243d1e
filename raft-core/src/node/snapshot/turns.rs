//! The limit on concurrent snapshot transfers, and the order in which waiting peers take their turns.

use alloc::vec::Vec;

use crate::{
    node::Node,
    peer::{Peer, supply::Standstill},
    types::NodeId,
};

impl Node {
    /// Returns the peers to which a transfer may start now.
    pub(super) fn next_receivers(&self) -> Vec<NodeId> {
        let max = u64::from(self.options.snapshot_sends_max);
        let is_receiving = |peer: &&Peer| peer.seat.is_member() && peer.progress.sending.is_some();
        let receivers = self.peers.iter().filter(is_receiving);
        let delays_voters = |peer: &&Peer| peer.seat.is_voter() && !self.is_transfer_overdue(peer);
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
        let fresh = Standstill { commit: self.commit, since: self.now };

        for peer in &mut self.peers {
            let Some(sending) = &mut peer.progress.sending else { continue };
            let ongoing = sending.standstill.filter(|earlier| earlier.commit == fresh.commit);
            sending.standstill = is_commit_awaited.then_some(ongoing.unwrap_or(fresh));
        }
    }

    /// Returns whether a standstill has lasted for the default stall timeout during the transfer to
    /// `peer`. The peer's disk may hang, while another voter could restore the quorum.
    fn is_transfer_overdue(&self, peer: &Peer) -> bool {
        let Some(sending) = &peer.progress.sending else { return false };
        let Some(standstill) = sending.standstill else { return false };

        self.now.since(standstill.since) >= self.default_stall_timeout()
    }
}
