//! Retention of the log for members that catch up from a snapshot.
//!
//! A member needs the entries written during its snapshot transfer. If they were compacted, it
//! would need another snapshot immediately and might never catch up. The leader therefore keeps
//! them regardless of their number, limited only by `retained_bytes_max`. Near that limit it
//! throttles writes, and beyond the limit it compacts anyway.

use crate::{node::Node, peer::Peer, types::LogIndex};

impl Node {
    /// Returns the index after which the log is needed by responsive peers that were sent a
    /// snapshot and had not caught up by the last heartbeat.
    pub(super) fn needed_behind_transfers(&self) -> Option<LogIndex> {
        let brought = |peer: &Peer| {
            let from = peer.progress.supply.from;
            let answers = peer.seat.is_member() && !peer.silence.is_silent();
            (from > LogIndex::ZERO && answers).then(|| from.max(peer.progress.matched))
        };
        self.peers.iter().filter_map(brought).min()
    }

    /// Stops retaining the log for peers that have nearly caught up, or whose next entry has
    /// already been compacted.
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

    /// Updates the write throttle at a heartbeat. In the last quarter of the retention limit, each
    /// heartbeat interval admits only a small fraction of the remaining bytes.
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

    /// Removes the write throttle.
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
