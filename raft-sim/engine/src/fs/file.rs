//! The contents of one file, in the page cache and on the disk.

use std::{mem, ops::Range};

use crate::random::stream::Stream;

/// The size of the unit that a disk writes atomically.
pub(super) const SECTOR: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    /// The contents that a read sees.
    pub(super) cache: Vec<u8>,
    /// The contents that are certain to survive a power loss.
    pub(super) durable: Vec<u8>,
    unsynced: Vec<Change>,
    /// The number of changes so far.
    pub(super) changes: u64,
    /// Whether the cache holds pages that a failed sync marked as clean without writing them.
    pub(super) has_dropped_pages: bool,
    /// The offset of an earlier write, and the bytes that it replaced.
    pub(super) overwritten: Option<(usize, Vec<u8>)>,
    /// The length of a prefix that was durable before a later write, which has been synced too.
    /// Damage to it cannot be mistaken for a torn write.
    pub(super) settled: usize,
    /// The number of the change whose sync will settle a prefix, and the length of that prefix.
    pub(super) settling: Option<(u64, usize)>,
    pub(super) handles: u32,
}

#[derive(Clone, Debug)]
enum Change {
    /// The contents of the whole sectors from this offset on, as they were after a write.
    Sectors(usize, Vec<u8>),
    Resize(usize),
}

/// Decides which of a sequence of unsynced changes survive a power loss.
pub(super) enum Survival {
    /// The first changes survive, up to this number.
    Prefix(u64),
    /// Each change survives with this probability, in eighths, as if the disk had reordered them.
    Scattered(u64),
}

impl Survival {
    pub(super) fn choose(random: &mut Stream, changes: usize) -> Self {
        match random.below(4) {
            0 => Self::Prefix(0),
            1 => Self::Prefix(random.between(0, changes as u64)),
            _ => Self::Scattered(random.between(2, 7)),
        }
    }

    pub(super) fn keeps_next(&mut self, random: &mut Stream) -> bool {
        match self {
            Self::Prefix(0) => false,
            Self::Prefix(left) => {
                *left -= 1;
                true
            }
            Self::Scattered(eighths) => random.one_in(*eighths, 8),
        }
    }
}

/// Writes `bytes` at `offset`, extending `data` with zeros if necessary.
fn put(data: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    resize(data, data.len().max(end));
    data[offset..end].copy_from_slice(bytes);
}

fn resize(data: &mut Vec<u8>, len: usize) {
    if len <= data.len() {
        data.truncate(len);
    } else {
        // In an unoptimised build, this is much faster than `Vec::resize`.
        data.extend_from_slice(&vec![0; len - data.len()]);
    }
}

/// Returns the bytes of `range`, with zeros for the part after the end of `data`.
pub(super) fn padded(data: &[u8], range: Range<usize>) -> Vec<u8> {
    let mut bytes = data[range.start.min(data.len())..range.end.min(data.len())].to_vec();
    resize(&mut bytes, range.len());
    bytes
}

impl Change {
    fn apply(&self, data: &mut Vec<u8>) {
        match self {
            Self::Sectors(offset, bytes) => put(data, *offset, bytes),
            Self::Resize(len) => resize(data, *len),
        }
    }
}

impl File {
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }

        self.settled = self.settled.min(offset);
        self.settling = self.settling.filter(|(_, len)| *len <= offset);
        // Zeros only preallocate, and prove nothing about the data before them.
        if self.unsynced.is_empty() && bytes.iter().any(|byte| *byte != 0) {
            self.settling = Some((self.changes + 1, offset.min(self.durable.len())));
        }

        put(&mut self.cache, offset, bytes);
        let start = offset - offset % SECTOR;
        let end = (offset + bytes.len()).next_multiple_of(SECTOR).min(self.cache.len());
        self.unsynced.push(Change::Sectors(start, self.cache[start..end].to_vec()));
        self.changes += 1;
    }

    pub(super) fn set_len(&mut self, len: usize) {
        if len < self.cache.len() {
            (self.settled, self.settling) = (0, None);
        }
        resize(&mut self.cache, len);
        self.unsynced.push(Change::Resize(len));
        self.changes += 1;
    }

    /// Makes the first `changes` changes of the file durable.
    pub(super) fn sync(&mut self, changes: u64) {
        let later = self.changes.saturating_sub(changes) as usize;
        let covered = self.unsynced.len().saturating_sub(later);
        self.unsynced.drain(..covered).for_each(|change| change.apply(&mut self.durable));
        if later == 0 {
            resize(&mut self.durable, self.cache.len());
        }
        if let Some((_, len)) = self.settling.take_if(|(change, _)| *change <= changes) {
            self.settled = len;
        }
    }

    /// Marks the dirty pages as clean after writing only some of them, as Linux does.
    pub(super) fn fail_sync(&mut self, random: &mut Stream) {
        self.has_dropped_pages |= !self.unsynced.is_empty();
        self.settling = None;
        let keeps_resizes = true;
        self.write_back_partly(random, keeps_resizes);
    }

    /// Returns whether the cache differs from the disk although no page is dirty.
    pub(super) fn has_dropped_last_write(&self) -> bool {
        self.has_dropped_pages && self.unsynced.is_empty() && self.cache != self.durable
    }

    /// Reads the pages that are not dirty from the disk again.
    pub(super) fn evict_clean_pages(&mut self) {
        let mut contents = self.durable.clone();
        self.unsynced.iter().for_each(|change| change.apply(&mut contents));
        resize(&mut contents, self.cache.len());
        self.cache = contents;
        self.has_dropped_pages = false;
    }

    /// Returns whether the contents have changed.
    pub(super) fn lose_power(&mut self, random: &mut Stream) -> bool {
        let keeps_resizes = false;
        self.write_back_partly(random, keeps_resizes);
        self.has_dropped_pages = false;

        let has_changed = self.cache != self.durable;
        self.cache = self.durable.clone();
        has_changed
    }

    /// Keeps the unsynced contents of the sectors that `survives` selects, and reverts the others.
    pub(super) fn keep_sectors(&mut self, survives: impl Fn(usize) -> bool) {
        let old = self.durable.clone();
        self.sync(self.changes);
        let new = mem::take(&mut self.durable);

        for sector in 0..old.len().max(new.len()).div_ceil(SECTOR) {
            let source = if survives(sector) { &new } else { &old };
            if let Some(bytes) = source.chunks(SECTOR).nth(sector) {
                put(&mut self.durable, sector * SECTOR, bytes);
            }
        }
        self.cache = self.durable.clone();
        self.has_dropped_pages = false;
    }

    fn write_back_partly(&mut self, random: &mut Stream, keeps_resizes: bool) {
        if self.unsynced.is_empty() {
            return;
        }

        let count = |change: &Change| match change {
            Change::Sectors(_, bytes) => bytes.len().div_ceil(SECTOR),
            Change::Resize(_) => 1,
        };
        let mut survival = Survival::choose(random, self.unsynced.iter().map(count).sum());

        for change in self.unsynced.drain(..) {
            if let Change::Sectors(offset, bytes) = &change {
                for (at, sector) in (*offset..).step_by(SECTOR).zip(bytes.chunks(SECTOR)) {
                    if survival.keeps_next(random) {
                        put(&mut self.durable, at, sector);
                    }
                }
            } else if survival.keeps_next(random) || keeps_resizes {
                change.apply(&mut self.durable);
            }
        }

        // The new size can reach the disk without the data.
        if self.durable.len() < self.cache.len() && random.one_in(1, 3) {
            resize(&mut self.durable, self.cache.len());
        }
    }

    /// Changes the contents on the disk and in the cache alike, as a fault of the disk does.
    pub(super) fn alter(&mut self, alter: impl Fn(&mut Vec<u8>)) {
        alter(&mut self.cache);
        alter(&mut self.durable);
    }
}
