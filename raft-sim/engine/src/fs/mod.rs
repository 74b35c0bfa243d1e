//! A simulated file system with files of bytes, on which the runtime's stores and users' drivers run.
//!
//! Reads see the page cache, which survives a process crash. A power loss keeps an arbitrary part of
//! the changes that were not synced, but a rename and the write of one sector are atomic.

mod corrupt;
mod file;
mod journal;
mod mount;
mod payloads;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use self::file::{File, Survival};
pub use self::{
    corrupt::Corruption,
    mount::{Mount, OpenFile},
};
use crate::random::stream::{Purpose, Stream};

/// The start of the names of an application's databases. They have no checksums, so they are never
/// corrupted.
pub const DATABASE_PREFIX: &str = "database-";

/// The kind of operation that fails with an I/O error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Failure {
    /// A sync of a file or of the directory. A file's dirty pages are then marked as clean.
    Sync,
    /// A write, of which only a prefix is carried out.
    Write,
    Read,
}

/// One data directory. Clones share it.
#[derive(Clone, Debug)]
pub struct Disk(Arc<Mutex<State>>);

type Inode = u64;
type Names = BTreeMap<String, Inode>;

/// A change to the directory: the file gets this name instead of its previous one, or is removed.
type NameChange = (Inode, Option<String>);

#[derive(Clone, Debug)]
struct State {
    path: String,
    random: Stream,
    files: BTreeMap<Inode, File>,
    last_inode: Inode,
    names: Names,
    durable_names: Names,
    unsynced_names: Vec<NameChange>,
    /// The number of changes to the directory so far.
    name_changes: u64,
    /// Whether a failed sync also removes the pages that it has dropped from the cache.
    evicts_dropped_pages: bool,
    /// The number of crashes so far. A mount works only until the next one.
    crashes: u64,
    is_locked: bool,
    is_deleted: bool,
    changes_until_crash: Option<u32>,
    /// The value that `changes_until_crash` gets when the next file is created.
    changes_after_creation: Option<u32>,
    has_crashed: bool,
    changes_until_copy: Option<u32>,
    copy: Option<Box<Self>>,
    failure: Option<Failure>,
    capacity: Option<u64>,
    /// The number of operations that failed because of a [`Failure`] or a full disk.
    errors: u64,
    /// Earlier contents of each name, if they are kept.
    history: Option<BTreeMap<String, Vec<u8>>>,
    /// The recent file operations, if the run is traced.
    journal: Option<Vec<String>>,
}

pub fn choices(word: u64) -> Stream {
    Stream::new(word, Purpose::FILES)
}

impl Disk {
    /// Creates an empty directory, whose random choices derive from `word`.
    pub fn new(path: String, word: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            path,
            random: choices(word),
            files: BTreeMap::new(),
            last_inode: 0,
            names: Names::new(),
            durable_names: Names::new(),
            unsynced_names: Vec::new(),
            name_changes: 0,
            evicts_dropped_pages: false,
            crashes: 0,
            is_locked: false,
            is_deleted: false,
            changes_until_crash: None,
            changes_after_creation: None,
            has_crashed: false,
            changes_until_copy: None,
            copy: None,
            failure: None,
            capacity: None,
            errors: 0,
            history: None,
            journal: None,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a process's view of the directory. After a crash, all its operations fail.
    pub fn mount(&self) -> Mount {
        Mount::new(self.clone())
    }

    /// Makes reads after a failed sync return what the disk really holds.
    pub fn evict_dropped_pages(&self) {
        self.state().evicts_dropped_pages = true;
    }

    /// Returns an independent copy that no process has mounted.
    pub fn fork(&self) -> Self {
        let mut state = self.state().clone();
        state.failure = None;
        state.end_process();
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns whether a failed sync has dropped changes of the file `name`, and no write has followed.
    pub fn has_dropped_last_write(&self, name: &str) -> bool {
        let state = self.state();
        let file = state.names.get(name).and_then(|inode| state.files.get(inode));
        file.is_some_and(File::has_dropped_last_write)
    }

    /// Ends the process. The page cache stays, except that it may evict the pages of a failed sync.
    pub fn crash(&self) {
        let state = &mut *self.state();
        state.end_process();
        for file in state.files.values_mut().filter(|file| file.has_dropped_pages) {
            if state.random.one_in(1, 2) {
                file.evict_clean_pages();
            }
        }
    }

    /// Ends the process and loses a random part of what was not synced. Returns whether that
    /// changed any name or contents.
    pub fn power_loss(&self, word: u64) -> bool {
        let state = &mut *self.state();
        let random = &mut choices(word);
        state.end_process();

        let changes = mem::take(&mut state.unsynced_names);
        let mut survival = Survival::choose(random, changes.len());
        for change in changes {
            if survival.keeps_next(random) {
                state.store_name(change);
            }
        }

        let mut has_lost = state.names != state.durable_names;
        state.names = state.durable_names.clone();
        state.free_unreachable_files();
        for file in state.files.values_mut() {
            has_lost |= file.lose_power(random);
        }
        has_lost
    }

    /// Like [`Disk::power_loss`], but the caller selects what survives. `names` gets the number of
    /// unsynced changes to the directory, and returns the length of the prefix to keep. `sectors` gets
    /// the serial numbers of a file and of one of its sectors.
    pub fn power_loss_keeping(
        &self,
        names: impl FnOnce(usize) -> usize,
        sectors: impl Fn(u64, usize) -> bool,
    ) {
        let state = &mut *self.state();
        state.end_process();

        let changes = mem::take(&mut state.unsynced_names);
        let kept = names(changes.len());
        changes.into_iter().take(kept).for_each(|change| state.store_name(change));
        state.names = state.durable_names.clone();
        state.free_unreachable_files();

        for (inode, file) in &mut state.files {
            file.keep_sectors(|sector| sectors(*inode, sector));
        }
    }

    /// Lets `changes` more operations change the disk, and ends the process during the next one.
    pub fn crash_after(&self, changes: u32) {
        self.state().changes_until_crash = Some(changes);
    }

    /// Like [`Disk::crash_after`], but starts to count when the next file has been created.
    pub fn crash_after_creation(&self, changes: u32) {
        self.state().changes_after_creation = Some(changes);
    }

    /// Cancels a crash that has been arranged and has not struck.
    pub fn cancel_crash(&self) {
        let mut state = self.state();
        state.changes_until_crash = None;
        state.changes_after_creation = None;
    }

    /// Lets `changes` more operations change the disk, and copies the disk before the next one.
    pub fn copy_after(&self, changes: u32) {
        self.state().changes_until_copy = Some(changes);
    }

    /// Returns the copy of [`Disk::copy_after`] without any injected failure, or cancels that copy.
    pub fn take_copy(&self) -> Option<Self> {
        let mut state = self.state();
        state.changes_until_copy = None;
        let copy = State { failure: None, capacity: None, ..*state.copy.take()? };
        Some(Self(Arc::new(Mutex::new(copy))))
    }

    /// Returns whether the crash of [`Disk::crash_after`] has struck. The caller must then discard
    /// the process, and call [`Disk::crash`] or [`Disk::power_loss`].
    pub fn has_crashed(&self) -> bool {
        self.state().has_crashed
    }

    /// Removes the directory and all names in it.
    pub fn delete(&self) {
        let mut state = self.state();
        state.is_deleted = true;
        state.names.clear();
        state.durable_names.clear();
        state.unsynced_names.clear();
    }

    pub fn is_deleted(&self) -> bool {
        self.state().is_deleted
    }

    /// Makes the next operation of this kind fail, or cancels such a failure.
    pub fn fail(&self, failure: Option<Failure>) {
        self.state().failure = failure;
    }

    /// Sets the capacity to the used bytes plus `free`. `None` removes the limit.
    pub fn set_free_bytes(&self, free: Option<u64>) {
        let mut state = self.state();
        state.capacity = free.map(|free| free.saturating_add(state.used_bytes()));
    }

    /// Returns the number of injected errors since the previous call.
    pub fn take_errors(&self) -> u64 {
        mem::take(&mut self.state().errors)
    }
}

impl State {
    fn change_name(&mut self, inode: Inode, name: Option<&str>) {
        self.unsynced_names.push((inode, name.map(str::to_owned)));
        self.name_changes += 1;
    }

    /// Makes a change to the directory durable.
    fn store_name(&mut self, (inode, name): NameChange) {
        self.durable_names.retain(|_, named| *named != inode);
        if let Some(name) = name {
            self.durable_names.insert(name, inode);
        }
    }

    fn end_process(&mut self) {
        self.crashes += 1;
        self.is_locked = false;
        self.has_crashed = false;
        self.changes_until_crash = None;
        self.changes_after_creation = None;
        for file in self.files.values_mut() {
            file.handles = 0;
            // The last write of the process may be incomplete.
            file.settling = None;
        }
    }

    fn used_bytes(&self) -> u64 {
        let named = self.names.values().filter_map(|inode| self.files.get(inode));
        named.map(|file| file.cache.len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used_bytes()))
    }

    /// Frees the files that are neither named nor open. All names must be durable.
    fn free_unreachable_files(&mut self) {
        let names = &self.names;
        if self.files.len() > names.len() {
            let named: BTreeSet<Inode> = names.values().copied().collect();
            self.files.retain(|inode, file| file.handles > 0 || named.contains(inode));
        }
        if let Some(history) = &mut self.history {
            history.retain(|name, _| names.contains_key(name));
        }
    }
}
