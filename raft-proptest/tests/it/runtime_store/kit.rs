//! The shipped stores pass the conformance kit, and stores with injected bugs do not.

use std::{cell::Cell, io, sync::Arc};

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex};
use raft_proptest::conform::{Kit, Promise};
use raft_runtime::store::{
    BackgroundWork, Files, Fs, FsFile, FsLock, Memory, OpenStore, Opening, Redb, Store, StoreError,
    Update,
};

#[test]
fn the_file_store_passes() {
    Kit::default().runtime_store(|_| Files).unwrap();
}

#[test]
fn the_redb_store_passes() {
    Kit::default().cases(32).runtime_store(|_| Redb).unwrap();
}

#[test]
fn the_memory_store_passes() {
    Kit::default().runtime_store(|_| Memory::new()).unwrap();
}

/// The file store with one mistake.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    NoSync,
    IgnoresFailedSync,
    NoSyncOfNames,
    IgnoresTruncation,
    KeepsFirstState,
    SavesStateSeparately,
    IgnoresByteLimit,
    ListsNoGroups,
    /// The filler does not replace the records in the reused file of an old segment.
    KeepsOldRecords,
}

thread_local! {
    static IS_IN_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

struct Buggy<T> {
    inner: T,
    bug: Bug,
}

impl<T> std::fmt::Debug for Buggy<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.bug.fmt(f)
    }
}

impl OpenStore for Bug {
    fn name(&self) -> &str {
        "Buggy"
    }

    fn open(&self, opening: &Opening) -> Result<Box<dyn Store>, StoreError> {
        let mut opening = opening.clone();
        opening.fs = Arc::new(Buggy { inner: opening.fs, bug: *self });
        Ok(Box::new(Buggy { inner: Files.open(&opening)?, bug: *self }))
    }
}

impl Store for Buggy<Box<dyn Store>> {
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        if self.bug == Bug::ListsNoGroups { Ok(Vec::new()) } else { self.inner.groups() }
    }

    fn state(&mut self, group: GroupId) -> Result<Option<Bytes>, StoreError> {
        self.inner.state(group)
    }

    fn read(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, StoreError> {
        let bytes_max = if self.bug == Bug::IgnoresByteLimit { u64::MAX } else { bytes_max };
        self.inner.read(group, first, last, bytes_max)
    }

    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError> {
        let mut updates = updates.to_vec();
        for update in &mut updates {
            match self.bug {
                Bug::IgnoresTruncation => update.truncate_from = None,
                Bug::KeepsFirstState
                    if !update.remove && self.inner.state(update.group)?.is_some() =>
                {
                    update.state = None;
                }
                Bug::SavesStateSeparately if !update.remove => {
                    let mut first = Update::new(update.group);
                    first.state = update.state.take();
                    self.inner.save(&[first])?;
                }
                _ => {}
            }
        }
        self.inner.save(&updates)
    }

    fn take_background_work(&mut self) -> Option<BackgroundWork> {
        let work = self.inner.take_background_work()?;
        Some(Arc::new(move || {
            IS_IN_BACKGROUND.set(true);
            let result = work();
            IS_IN_BACKGROUND.set(false);
            result
        }))
    }
}

impl Fs for Buggy<Arc<dyn Fs>> {
    fn path(&self) -> String {
        self.inner.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Buggy { inner: self.inner.open(name)?, bug: self.bug }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Buggy { inner: self.inner.create(name)?, bug: self.bug }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        if self.bug == Bug::NoSyncOfNames { Ok(()) } else { self.inner.sync_dir() }
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.inner.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.inner.exists()
    }

    fn random(&self) -> u64 {
        self.inner.random()
    }
}

impl FsFile for Buggy<Box<dyn FsFile>> {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, out)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let is_filler = IS_IN_BACKGROUND.get() && offset > 0;
        if self.bug == Bug::KeepsOldRecords && is_filler {
            let kept = bytes.len().min(self.size()?.saturating_sub(offset) as usize);
            return self.inner.write_at(offset + kept as u64, &bytes[kept..]);
        }
        self.inner.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        match self.bug {
            Bug::NoSync => Ok(()),
            Bug::IgnoresFailedSync => self.inner.sync().or_else(|_| self.inner.sync()),
            _ => self.inner.sync(),
        }
    }
}

#[test]
fn each_injected_bug_is_reported() {
    use Promise::{AsWritten, CutStaysCut, NewestHardState, OpensAgain, SyncedIsKept};
    let lost = [SyncedIsKept, NewestHardState, OpensAgain];
    for (bug, promises) in [
        (Bug::NoSync, &lost[..]),
        (Bug::IgnoresFailedSync, &lost),
        (Bug::NoSyncOfNames, &[OpensAgain]),
        (Bug::IgnoresTruncation, &[CutStaysCut]),
        (Bug::KeepsFirstState, &[NewestHardState]),
        (Bug::SavesStateSeparately, &[NewestHardState]),
        (Bug::IgnoresByteLimit, &[AsWritten]),
        (Bug::ListsNoGroups, &[AsWritten]),
        (Bug::KeepsOldRecords, &[OpensAgain]),
    ] {
        let Err(broken) = Kit::default().runtime_store(|_| bug) else { panic!("{bug:?} passes") };
        assert!(promises.contains(&broken.promise), "{bug:?}: {broken}");
    }
}
