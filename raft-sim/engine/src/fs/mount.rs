//! One process's view of a disk.

use std::{
    io::{self, ErrorKind},
    sync::MutexGuard,
};

use super::{
    Disk, Failure, Inode, State,
    file::{File, SECTOR},
};
use crate::plain;

/// The maximum size of a file, so that a wild offset is an error instead of a huge allocation.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// The directory as one process sees it. After a crash, all its operations fail.
#[derive(Clone, Debug)]
pub struct Mount {
    disk: Disk,
    /// The disk's number of crashes when it was mounted.
    crashes: u64,
}

/// An open file, which stays usable after it is renamed or removed.
#[derive(Debug)]
pub struct OpenFile {
    mount: Mount,
    inode: Inode,
}

struct Lock(Mount);

fn crashed() -> io::Error {
    io::Error::other("the process has crashed")
}

impl Mount {
    pub(super) fn new(disk: Disk) -> Self {
        let crashes = disk.state().crashes;
        Self { disk, crashes }
    }

    /// Starts an operation, unless the process has crashed.
    fn enter(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        if state.crashes != self.crashes || state.has_crashed {
            return Err(crashed());
        }
        Ok(state)
    }

    /// Starts an operation that changes the disk atomically.
    fn enter_change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.enter()?;
        state.count_change()?;
        Ok(state)
    }

    fn open_inode(&self, state: &mut State, inode: Inode) -> OpenFile {
        state.file(inode).handles += 1;
        OpenFile { mount: self.clone(), inode }
    }
}

impl State {
    fn file(&mut self, inode: Inode) -> &mut File {
        self.files.entry(inode).or_default()
    }

    fn count_change(&mut self) -> io::Result<()> {
        if self.changes_until_copy == Some(0) {
            self.changes_until_copy = None;
            self.copy = Some(Box::new(self.clone()));
        }
        self.changes_until_copy = self.changes_until_copy.map(|left| left - 1);

        self.has_crashed = self.changes_until_crash == Some(0);
        self.changes_until_crash = self.changes_until_crash.and_then(|left| left.checked_sub(1));
        if self.has_crashed { Err(crashed()) } else { Ok(()) }
    }

    fn inject(&mut self, kind: Failure) -> io::Result<()> {
        if self.failure != Some(kind) {
            return Ok(());
        }

        self.failure = None;
        self.errors += 1;
        self.record(|| format!("gets an I/O error from a {}", plain::words(&kind)));
        Err(io::Error::other("input/output error"))
    }

    fn full(&mut self) -> io::Error {
        self.errors += 1;
        self.record(|| "finds its disk full".to_owned());
        ErrorKind::StorageFull.into()
    }

    /// Returns the size to which a file can grow.
    fn size_max(&mut self, inode: Inode) -> u64 {
        (self.file(inode).cache.len() as u64).saturating_add(self.free_bytes()).min(FILE_BYTES_MAX)
    }
}

impl Mount {
    pub fn path(&self) -> String {
        self.disk.state().path.clone()
    }

    pub fn open(&self, name: &str) -> io::Result<OpenFile> {
        let mut state = self.enter()?;
        let inode = *state.names.get(name).ok_or(ErrorKind::NotFound)?;
        Ok(self.open_inode(&mut state, inode))
    }

    pub fn create(&self, name: &str) -> io::Result<OpenFile> {
        let mut state = self.enter()?;
        if let Some(&inode) = state.names.get(name) {
            return Ok(self.open_inode(&mut state, inode));
        } else if state.is_deleted {
            return Err(ErrorKind::NotFound.into());
        }

        state.count_change()?;
        if let Some(changes) = state.changes_after_creation.take() {
            state.changes_until_crash = Some(changes);
        }

        state.record(|| format!("creates `{name}`"));
        state.last_inode += 1;
        let inode = state.last_inode;
        state.names.insert(name.into(), inode);
        state.change_name(inode, Some(name));
        Ok(self.open_inode(&mut state, inode))
    }

    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.enter_change()?;
        let inode = state.names.remove(from).ok_or(ErrorKind::NotFound)?;
        state.record(|| format!("renames `{from}` to `{to}`"));
        state.remember_contents(to);
        state.names.insert(to.into(), inode);
        state.change_name(inode, Some(to));
        Ok(())
    }

    pub fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.enter_change()?;
        let inode = state.names.remove(name).ok_or(ErrorKind::NotFound)?;
        state.record(|| format!("removes `{name}`"));
        state.change_name(inode, None);
        Ok(())
    }

    pub fn list(&self) -> io::Result<Vec<String>> {
        // A real directory is not sorted either.
        Ok(self.enter()?.names.keys().rev().cloned().collect())
    }

    /// Returns the number of changes to the directory so far.
    pub fn changes(&self) -> u64 {
        self.disk.state().name_changes
    }

    pub fn sync_dir(&self) -> io::Result<()> {
        self.sync_dir_upto(u64::MAX)
    }

    /// Completes a sync that began when the directory had this number of `changes`.
    pub fn sync_dir_upto(&self, changes: u64) -> io::Result<()> {
        let mut state = self.enter_change()?;
        state.inject(Failure::Sync)?;
        state.record(|| "syncs its directory".to_owned());

        let later = state.name_changes.saturating_sub(changes) as usize;
        if later > 0 {
            let covered = state.unsynced_names.len().saturating_sub(later);
            let covered: Vec<_> = state.unsynced_names.drain(..covered).collect();
            covered.into_iter().for_each(|change| state.store_name(change));
            return Ok(());
        }

        state.unsynced_names.clear();
        state.durable_names = state.names.clone();
        state.free_unreachable_files();
        Ok(())
    }

    pub fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.enter()?.free_bytes())
    }

    pub fn lock(&self) -> io::Result<impl Send + Sync + use<>> {
        let mut state = self.enter()?;
        if state.is_locked {
            return Err(ErrorKind::WouldBlock.into());
        }

        state.is_locked = true;
        Ok(Lock(self.clone()))
    }

    pub fn exists(&self) -> io::Result<bool> {
        Ok(!self.enter()?.is_deleted)
    }

    pub fn random(&self) -> u64 {
        self.disk.state().random.word()
    }
}

impl OpenFile {
    pub fn size(&self) -> io::Result<u64> {
        Ok(self.mount.enter()?.file(self.inode).cache.len() as u64)
    }

    pub fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut state = self.mount.enter()?;
        state.inject(Failure::Read)?;

        let rest =
            state.file(self.inode).cache.get(usize::try_from(offset).unwrap_or(usize::MAX)..);
        let bytes = rest.and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(bytes.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    /// Returns the whole contents.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut contents = vec![0; self.size()? as usize];
        self.read_at(0, &mut contents)?;
        Ok(contents)
    }

    pub fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.write_at(self.size()?, bytes)
    }

    pub fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let state = &mut *self.mount.enter()?;
        let wanted = offset.saturating_add(bytes.len() as u64);
        let mut result = state.count_change().and_then(|()| state.inject(Failure::Write));
        let mut end = wanted.min(state.size_max(self.inode));
        if result.is_err() {
            end = end.min(state.random.between(offset, wanted));
        } else if end < wanted {
            result = Err(state.full());
        }
        if result.is_err() {
            end -= end % SECTOR as u64;
        }

        let bytes = &bytes[..end.saturating_sub(offset) as usize];
        state.record_on("writes to", self.inode);
        state.remember_write(self.inode, offset as usize, bytes.len());
        state.file(self.inode).write(offset as usize, bytes);
        result
    }

    pub fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.mount.enter_change()?;
        if len > state.size_max(self.inode) {
            return Err(state.full());
        }

        state.record_on("resizes", self.inode);
        state.file(self.inode).set_len(len as usize);
        Ok(())
    }

    /// Returns the number of changes to the file so far.
    pub fn changes(&self) -> u64 {
        self.mount.disk.state().files.get(&self.inode).map_or(0, |file| file.changes)
    }

    pub fn sync(&self) -> io::Result<()> {
        self.sync_upto(u64::MAX)
    }

    /// Completes a sync that began when the file had this number of `changes`.
    pub fn sync_upto(&self, changes: u64) -> io::Result<()> {
        let state = &mut *self.mount.enter_change()?;
        if let Err(error) = state.inject(Failure::Sync) {
            let file = state.files.entry(self.inode).or_default();
            file.fail_sync(&mut state.random);
            if state.evicts_dropped_pages {
                file.evict_clean_pages();
            }
            return Err(error);
        }

        state.record_on("syncs", self.inode);
        state.remember_before_sync(self.inode);
        state.file(self.inode).sync(changes);
        Ok(())
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if let Ok(mut state) = self.mount.enter() {
            state.file(self.inode).handles -= 1;
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Ok(mut state) = self.0.enter() {
            state.is_locked = false;
        }
    }
}
