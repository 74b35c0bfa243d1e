//! Corruption of data that was synced.

use std::collections::BTreeMap;

use super::{
    DATABASE_PREFIX, Disk, Inode, State, choices,
    file::{SECTOR, padded},
};
use crate::random::stream::Stream;

/// A way in which a disk or an operator destroys durable data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Corruption {
    FlipBit,
    ZeroSector,
    /// An earlier write is undone. Needs [`Disk::keep_history`].
    LostWrite,
    /// A sector is overwritten with another sector of any file.
    MisdirectedWrite,
    Truncate,
    Missing,
    /// A file is replaced with an earlier version of itself. Needs [`Disk::keep_history`].
    Older,
}

impl Corruption {
    pub const ALL: [Self; 7] = [
        Self::FlipBit,
        Self::ZeroSector,
        Self::LostWrite,
        Self::MisdirectedWrite,
        Self::Truncate,
        Self::Missing,
        Self::Older,
    ];
}

/// A corruption that has changed a file.
pub struct Corrupted {
    pub file: String,
    pub description: String,
}

/// A byte of a named file.
struct Place {
    name: String,
    inode: Inode,
    offset: usize,
}

impl Disk {
    /// Starts to keep a sample of the data that is overwritten.
    pub fn keep_history(&self) {
        self.state().history.get_or_insert_with(BTreeMap::new);
    }

    /// Corrupts a random file. Returns `None` if nothing has changed.
    pub fn corrupt(&self, kind: Corruption, word: u64) -> Option<Corrupted> {
        self.state().corrupt(kind, &mut choices(word))
    }

    /// Flips a bit in synced data that a later synced write to the same file follows. Returns the
    /// name of the file and the offset, or `None` if there is no such data.
    pub(crate) fn flip_settled_bit(&self, word: u64) -> Option<(String, usize)> {
        let state = &mut *self.state();
        let mut random = choices(word);

        let is_settled = |inode: &Inode| state.files.get(inode).is_some_and(|it| it.settled > 0);
        let names: Vec<_> = state.names.iter().filter(|(_, inode)| is_settled(inode)).collect();
        let (name, inode) = *names.get(random.below(names.len().max(1) as u64) as usize)?;

        let file = state.files.get_mut(inode)?;
        let at = random.below(file.settled as u64) as usize;
        let bit = 1_u8 << random.below(8);
        file.alter(|data| {
            if let Some(byte) = data.get_mut(at) {
                *byte ^= bit;
            }
        });
        Some((name.clone(), at))
    }
}

fn overwrite(data: &mut [u8], offset: usize, bytes: &[u8]) {
    data.iter_mut().skip(offset).zip(bytes).for_each(|(old, new)| *old = *new);
}

impl State {
    fn corrupt(&mut self, kind: Corruption, random: &mut Stream) -> Option<Corrupted> {
        let Place { name, inode, offset: at } = self.choose_place(random)?;
        let source = self.choose_place(random)?;
        let sector = at - at % SECTOR;
        let from = source.offset - source.offset % SECTOR;
        let stray = padded(&self.files.get(&source.inode)?.cache, from..from + SECTOR);

        let file = self.files.get_mut(&inode)?;
        let old_cache = file.cache.clone();
        let old_durable = file.durable.clone();

        let description = match kind {
            Corruption::FlipBit => {
                let bit = 1 << random.below(8);
                file.alter(|data| {
                    if let Some(byte) = data.get_mut(at) {
                        *byte ^= bit;
                    }
                });
                format!("a bit of byte {at} of {name} is flipped")
            }
            Corruption::ZeroSector => {
                file.alter(|data| overwrite(data, sector, &[0; SECTOR]));
                format!("the sector at byte {sector} of {name} is zeroed")
            }
            Corruption::LostWrite => {
                let (offset, old) = file.overwritten.take()?;
                file.alter(|data| overwrite(data, offset, &old));
                format!("a write of {} bytes at byte {offset} of {name} is lost", old.len())
            }
            Corruption::MisdirectedWrite => {
                file.alter(|data| overwrite(data, sector, &stray));
                let source = source.name;
                format!("the sector at byte {from} of {source} lands at byte {sector} of {name}")
            }
            Corruption::Truncate => {
                let len = [0, sector, at, at][random.below(4) as usize];
                file.alter(|data| data.truncate(len));
                format!("{name} is truncated to {len} bytes")
            }
            Corruption::Missing => {
                self.names.remove(&name);
                self.durable_names.retain(|_, named| *named != inode);
                self.unsynced_names.retain(|(changed, _)| *changed != inode);
                return Some(Corrupted { description: format!("{name} disappears"), file: name });
            }
            Corruption::Older => {
                let older = self.history.as_ref()?.get(&name)?;
                file.alter(|data| data.clone_from(older));
                format!("{name} is replaced with an older version")
            }
        };

        let has_changed = old_cache != file.cache || old_durable != file.durable;
        has_changed.then_some(Corrupted { file: name, description })
    }

    /// Chooses a file and an offset, mostly before the zeros with which a file may be preallocated.
    fn choose_place(&self, random: &mut Stream) -> Option<Place> {
        // Files that a repair has set aside are never read again.
        let is_spared =
            |name: &str| name.starts_with("damaged.") || name.starts_with(DATABASE_PREFIX);
        let mut names = self.names.iter().filter(|(name, _)| !is_spared(name));
        let (name, inode) = names.nth(random.below(names.clone().count() as u64) as usize)?;

        let data = &self.files.get(inode)?.cache;
        let len = match data.iter().rposition(|byte| *byte != 0) {
            Some(last) if random.one_in(7, 8) => last + 1,
            _ => data.len(),
        };
        let offset = random.below(len as u64) as usize;
        Some(Place { name: name.clone(), inode: *inode, offset })
    }

    pub(super) fn remember_write(&mut self, inode: Inode, offset: usize, len: usize) {
        if self.history.is_some()
            && len > 0
            && let Some(file) = self.files.get_mut(&inode)
            && (file.overwritten.is_none() || self.random.one_in(1, 4))
        {
            file.overwritten = Some((offset, padded(&file.cache, offset..offset + len)));
        }
    }

    pub(super) fn remember_before_sync(&mut self, inode: Inode) {
        if self.history.is_some()
            && let Some((name, _)) = self.names.iter().find(|(_, named)| **named == inode)
        {
            self.remember_contents(&name.clone());
        }
    }

    pub(super) fn remember_contents(&mut self, name: &str) {
        if let Some(history) = &mut self.history
            && let Some(file) = self.names.get(name).and_then(|inode| self.files.get(inode))
            && !file.durable.is_empty()
            && (!history.contains_key(name) || self.random.one_in(1, 4))
        {
            history.insert(name.into(), file.durable.clone());
        }
    }
}
