//! The snapshots that a journal lists, and the snapshot files that can be deleted.

use alloc::vec::Vec;

use super::{SnapshotFile, StoredSnapshot};
use crate::types::LogIndex;

/// The snapshots of a journal, ascending by index, and the files that nobody needs any more.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Snapshots {
    pub(super) known: Vec<StoredSnapshot>,
    pub(super) garbage: Vec<SnapshotFile>,
    /// The beginnings of transfers that go on.
    pub(super) kept: Vec<SnapshotFile>,
}

impl Snapshots {
    /// Takes up a new one. One that is no newer than those known is garbage.
    pub(super) fn add(&mut self, snapshot: StoredSnapshot) {
        match self.known.last() {
            Some(newest) if newest.meta.index() >= snapshot.meta.index() => {
                let file = snapshot.file().filter(|file| Some(*file) != newest.file());
                self.garbage.extend(file);
            }
            _ => self.known.push(snapshot),
        }
    }

    /// Lets go of what nobody needs. Of those up to `told`, which are durable and known to the node,
    /// the newest stays, and the one before it if a log above `base` goes on from that: it serves if
    /// the newest turns out to be damaged. One above `passed` may still be installed.
    pub(super) fn drop_unneeded(&mut self, told: LogIndex, base: LogIndex, passed: LogIndex) {
        let mut rest = self.known.partition_point(|known| known.meta.index() <= told);
        let garbage = &mut self.garbage;
        self.known.retain(|known| {
            // How many of those there are from this one on.
            let left = rest;
            rest = rest.saturating_sub(1);
            let index = known.meta.index();
            let stays = left <= 1 || left == 2 && index >= base || index > passed;
            garbage.extend(known.file().filter(|_| !stays));
            stays
        });
    }

    /// Nobody needs the file, unless it holds one that is known.
    pub(super) fn discard(&mut self, file: SnapshotFile) {
        let known = self.known.iter().any(|snapshot| snapshot.file() == Some(file));
        if !known && !self.garbage.contains(&file) {
            self.garbage.push(file);
        }
    }
}
