//! Room in the log for members that are brought up by a snapshot.
//!
//! What is written while a snapshot travels is needed when it arrives, or the next one begins at
//! once, and the member never catches up. So the log behind it is kept whatever the number of its
//! entries. Its bytes are bounded; close to the bound the leader takes writes more slowly, and
//! beyond it the transfer has lost.

use crate::{node::Node, peer::Peer, types::LogIndex};

impl Node {
    /// From where on the log is needed by peers that a snapshot is brought to, or was: those that
    /// answer, and were not level yet at the last heartbeat.
    pub(super) fn needed_behind_transfers(&self) -> Option<LogIndex> {
        let brought = |peer: &Peer| {
            let from = peer.progress.supply.from;
            let answers = peer.seat.is_member() && !peer.silence.is_silent();
            (from > LogIndex::ZERO && answers).then(|| from.max(peer.progress.matched))
        };
        self.peers.iter().filter_map(brought).min()
    }

    /// Keeps nothing more for transfers that are over: the peer is so close to the end that it is
    /// kept up like any other, or what it needs next is gone.
    fn forget_transfers(&mut self) {
        let (base, last) = (self.log.base().index, self.log.last_index());
        let close = self.options.retained_entries_max / 2;
        for progress in self.peers.iter_mut().map(|peer| &mut peer.progress) {
            let Some(supply) = progress.supply.made() else { continue };
            let matched = progress.matched;
            let level = matched >= supply.from && last.since(matched) <= close;
            if level || supply.from.max(matched) < base {
                supply.from = LogIndex::ZERO;
            }
        }
    }

    /// A leader's heartbeat is due: in the last quarter of the room behind a transfer, each lets in
    /// a small part of what is left.
    pub(crate) fn throttle_for_catch_up(&mut self) {
        self.forget_transfers();
        let max = self.options.retained_bytes_max;
        let total = self.snapshots.handed_out.bytes;
        let kept = self
            .needed_behind_transfers()
            .map_or(0, |from| self.snapshots.sizes.since(from, total));
        let left = max.saturating_sub(kept);
        if (1..max / 4).contains(&left) {
            let share = (left / 256).max(max / 4_096).max(1);
            self.watchdog.writes_upto = Some(total.saturating_add(share));
            self.leave_fast_path();
        } else {
            self.stop_throttling();
        }
    }

    /// Nobody is brought up here any more, or there is room again.
    pub(super) fn stop_throttling(&mut self) {
        if let Some(watchdog) = self.watchdog.made() {
            watchdog.writes_upto = None;
            self.watchdog.tidy();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::Configuration,
        options::Options,
        storage::{Boot, HardState},
        types::{BootId, ClusterId, GroupId, Incarnation, Instant, NodeId},
    };

    #[test]
    fn a_lost_lead_leaves_no_limit_behind() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut sut = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        sut.watchdog.writes_upto = Some(7);
        sut.snapshot_leadership_ends();
        assert!(!sut.watchdog.is_made(), "a follower would never take the short way again");
    }
}
