//! The effect of a crash on a simulated disk.
//!
//! When only the process is killed, the operating system keeps running and every submitted write
//! completes. A power loss keeps only a prefix of the writes that were not yet durable. Writes
//! after the first missing one are lost, even if they were acknowledged.
//!
//! If the system's storage does not sync when it is opened, the writes that a kill has interrupted are
//! only in the page cache. They become durable with the node's next write.

use bytes::Bytes;

use super::{Disk, Write};
use crate::process::{DiskImage, EntryId};

/// The contents of a disk without the writes that are only in the page cache.
#[derive(Debug)]
pub(super) struct Synced {
    image: DiskImage,
    encoded_hard: Option<Bytes>,
    ids: Vec<EntryId>,
}

/// Counts of the writes lost in a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostWrites {
    /// The number of writes that were lost.
    pub(crate) writes: u64,
    /// The number of lost writes that had already been acknowledged.
    pub(crate) acknowledged: u64,
}

impl<A: Copy> Disk<A> {
    /// Records that the pending writes, which are about to be published, reach only the page cache.
    pub(crate) fn leave_unsynced(&mut self) {
        if self.synced.is_none() && !self.pending.is_empty() {
            self.synced = Some(Box::new(Synced {
                image: self.image.clone(),
                encoded_hard: self.encoded_hard.clone(),
                ids: self.ids.clone(),
            }));
        }
    }

    pub(crate) const fn has_unsynced(&self) -> bool {
        self.synced.is_some()
    }

    /// Makes the writes in the page cache durable.
    pub(crate) fn sync(&mut self) {
        self.synced = None;
    }

    /// Discards the writes in the page cache, and returns whether there were any.
    pub(crate) fn lose_unsynced(&mut self) -> bool {
        let Some(synced) = self.synced.take() else { return false };
        let Synced { image, encoded_hard, ids } = *synced;

        self.image = image;
        self.encoded_hard = encoded_hard;
        self.ids = ids;
        true
    }

    /// Removes and returns the next write that survives the crash, and decrements `keep`. Returns
    /// `None` once `keep` is zero or no write is left. The caller must report the write and publish
    /// it.
    pub(crate) fn next_survivor(&mut self, keep: &mut u64) -> Option<Write<A>> {
        *keep = keep.checked_sub(1)?;
        self.pending.pop_front()
    }

    /// Drops all remaining pending writes and returns their counts.
    pub(crate) fn lose_rest(&mut self) -> LostWrites {
        let writes = self.pending.len() as u64;
        let acknowledged = self.pending.iter().filter(|write| write.complete).count() as u64;
        self.pending.clear();
        LostWrites { writes, acknowledged }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::entry, *};

    #[test]
    fn an_acknowledged_write_above_a_hole_is_lost() {
        let mut disk = Disk::new();
        disk.begin_boot();
        for index in 1..=3 {
            disk.submit(index, None, None, vec![entry(1, index)], None).unwrap();
        }
        disk.complete(3);

        let mut keep = 1;
        while let Some(write) = disk.next_survivor(&mut keep) {
            disk.publish(write);
        }

        assert_eq!(disk.lose_rest(), LostWrites { writes: 2, acknowledged: 1 });
        assert_eq!(disk.image.entries.len(), 1);
        assert_eq!(disk.ids.len(), 1);
    }
}
