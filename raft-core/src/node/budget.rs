//! Support for a driver that divides its disk and its memory among many groups.

use crate::node::Node;

/// The approximate memory of a cached entry without its payload, in bytes.
#[cfg(feature = "rsm")]
const ENTRY_BYTES: u64 = 128;

impl Node {
    /// Divides `retained_bytes_max` among this group and `others` on the same host. The entries that
    /// are written during a snapshot transfer keep the whole limit, so that the peer can catch up.
    #[cfg(feature = "rsm")]
    pub(crate) fn share_retention_with(&mut self, others: u32) {
        self.snapshots.share_retention_with(others);
    }

    /// Returns this group's share of `retained_bytes_max`.
    #[doc(hidden)]
    #[must_use]
    pub fn retention_share(&self) -> u64 {
        self.snapshots.retention_share(&self.options)
    }

    /// Shrinks the cache towards `bytes_max`. It keeps the entries that the state machine or a
    /// responsive member still needs.
    #[cfg(feature = "rsm")]
    pub(crate) fn shrink_cache(&mut self, bytes_max: u64) {
        let entries_max = bytes_max / ENTRY_BYTES;
        if self.log.tail().is_within(entries_max, bytes_max) {
            return;
        }

        let mut unneeded = self.machine.applied().min(self.writes.durable());
        if self.role() == crate::Role::Leader {
            let members = self.peers.iter().filter(|peer| peer.seat.is_member());
            let responsive = members.filter(|peer| !peer.silence.is_silent());
            unneeded = responsive.map(|peer| peer.progress.matched).fold(unneeded, Ord::min);
        }
        self.log.evict(unneeded, entries_max, bytes_max);
    }
}
