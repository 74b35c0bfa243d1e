//! The shipped stores pass the conformance kit, and stores with injected bugs do not.

use std::{io, sync::Arc};

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex};
use raft_proptest::conform::{Kit, Promise};
use raft_runtime::store::{
    Files, Fs, FsFile, FsLock, Memory, OpenStore, Opening, Redb, Store, StoreError, Update,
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
}

struct Buggy<T>(T, Bug);

impl<T> std::fmt::Debug for Buggy<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.1.fmt(f)
    }
}

impl OpenStore for Bug {
    fn name(&self) -> &str {
        "Buggy"
    }

    fn open(&self, opening: &Opening) -> Result<Box<dyn Store>, StoreError> {
        let mut opening = opening.clone();
        opening.fs = Arc::new(Buggy(opening.fs, *self));
        Ok(Box::new(Buggy(Files.open(&opening)?, *self)))
    }
}

impl Store for Buggy<Box<dyn Store>> {
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        if self.1 == Bug::ListsNoGroups { Ok(Vec::new()) } else { self.0.groups() }
    }

    fn state(&mut self, group: GroupId) -> Result<Option<Bytes>, StoreError> {
        self.0.state(group)
    }

    fn read(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, StoreError> {
        let bytes_max = if self.1 == Bug::IgnoresByteLimit { u64::MAX } else { bytes_max };
        self.0.read(group, first, last, bytes_max)
    }

    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError> {
        let mut updates = updates.to_vec();
        for update in &mut updates {
            match self.1 {
                Bug::IgnoresTruncation => update.truncate_from = None,
                Bug::KeepsFirstState if !update.remove && self.0.state(update.group)?.is_some() => {
                    update.state = None;
                }
                Bug::SavesStateSeparately if !update.remove => {
                    let mut first = Update::new(update.group);
                    first.state = update.state.take();
                    self.0.save(&[first])?;
                }
                _ => {}
            }
        }
        self.0.save(&updates)
    }
}

impl Fs for Buggy<Arc<dyn Fs>> {
    fn path(&self) -> String {
        self.0.path()
    }
    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Buggy(self.0.open(name)?, self.1)))
    }
    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.0.create(name)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }
    fn sync_dir(&self) -> io::Result<()> {
        if self.1 == Bug::NoSyncOfNames { Ok(()) } else { self.0.sync_dir() }
    }
    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }
    fn lock(&self) -> io::Result<FsLock> {
        self.0.lock()
    }
    fn exists(&self) -> io::Result<bool> {
        self.0.exists()
    }
    fn random(&self) -> u64 {
        self.0.random()
    }
}

impl FsFile for Buggy<Box<dyn FsFile>> {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, out)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
    fn sync(&self) -> io::Result<()> {
        match self.1 {
            Bug::NoSync => Ok(()),
            Bug::IgnoresFailedSync => self.0.sync().or_else(|_| self.0.sync()),
            _ => self.0.sync(),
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
    ] {
        let Err(broken) = Kit::default().runtime_store(|_| bug) else { panic!("{bug:?} passes") };
        assert!(promises.contains(&broken.promise), "{bug:?}: {broken}");
    }
}
