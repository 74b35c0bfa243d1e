//! Retention of the log for members that catch up from a snapshot.
//!
//! A member needs the entries written during its snapshot transfer. If they were compacted, it
//! would need another snapshot immediately and might never catch up. The leader therefore keeps
//! them regardless of their number, limited only by `retained_bytes_max`. Near that limit it
//! throttles writes, and beyond the limit it compacts anyway.

use crate::{node::Node, peer::Peer, types::LogIndex};

/// Writes are throttled once less than the retention limit divided by this remains.
const THROTTLE_START_DIVISOR: u64 = 4;

/// A throttled heartbeat interval admits the remaining bytes divided by this.
const THROTTLE_SHARE_DIVISOR: u64 = 256;

/// A throttled heartbeat interval admits at least the retention limit divided by this.
const THROTTLE_FLOOR_DIVISOR: u64 = 4_096;

impl Node {
    /// Returns the index after which the log is needed by responsive peers that were sent a
    /// snapshot and had not caught up by the last heartbeat.
    pub(super) fn retained_for_transfers(&self) -> Option<LogIndex> {
        let needed_after = |peer: &Peer| {
            let from = peer.progress.supply.from;
            let is_responsive = peer.seat.is_member() && !peer.silence.is_silent();
            (from > LogIndex::ZERO && is_responsive).then(|| from.max(peer.progress.matched))
        };
        self.peers.iter().filter_map(needed_after).min()
    }

    /// Stops retaining the log for peers that have nearly caught up, or whose next entry has
    /// already been compacted.
    fn forget_transfers(&mut self) {
        let base = self.log.base().index;
        let last = self.log.last_index();
        let lag_max = self.options.retained_entries_max / 2;

        for progress in self.peers.iter_mut().map(|peer| &mut peer.progress) {
            let Some(supply) = progress.supply.allocated() else { continue };
            let matched = progress.matched;
            let is_caught_up = matched >= supply.from && last.since(matched) <= lag_max;
            if is_caught_up || supply.from.max(matched) < base {
                supply.from = LogIndex::ZERO;
            }
        }
    }

    /// Updates the write throttle at a heartbeat. In the last quarter of the retention limit, each
    /// heartbeat interval admits only a small fraction of the remaining bytes.
    pub(crate) fn throttle_for_catch_up(&mut self) {
        self.forget_transfers();

        let max = self.options.retained_bytes_max;
        let total = self.snapshots.handed_out.bytes();
        let retained =
            self.retained_for_transfers().map_or(0, |from| self.snapshots.bytes_after(from));
        let remaining = max.saturating_sub(retained);

        if (1..max / THROTTLE_START_DIVISOR).contains(&remaining) {
            let share =
                (remaining / THROTTLE_SHARE_DIVISOR).max(max / THROTTLE_FLOOR_DIVISOR).max(1);
            self.watchdog.throttle_at(total.saturating_add(share));
            self.leave_fast_path();
        } else {
            self.stop_throttling();
        }
    }

    /// Removes the write throttle.
    pub(super) fn stop_throttling(&mut self) {
        if let Some(watchdog) = self.watchdog.allocated() {
            watchdog.remove_throttle();
            self.watchdog.free_if_empty();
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
    fn losing_leadership_removes_the_throttle() {
        let hard = HardState::new(ClusterId(1), GroupId(1), NodeId(1), Incarnation(1));
        let voters = Configuration::new((1..=3).map(NodeId)).unwrap();
        let boot = Boot::new(BootId(1), 1, hard, voters);
        let mut node = Node::boot(Options::default(), boot, Instant(0)).unwrap();
        node.watchdog.throttle_at(7);

        node.snapshot_leadership_ends();

        assert!(!node.watchdog.is_allocated(), "a follower would never take the fast path again");
    }
}
