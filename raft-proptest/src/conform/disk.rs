//! An in-memory directory that simulates power failures.

#[cfg(feature = "runtime")]
mod fs;
#[cfg(feature = "runtime")]
mod real;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Error, ErrorKind, Result},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use proptest::prelude::*;
use raft_sim::embed::fs::Mount;
use tempfile::TempDir;

const SECTOR: usize = 512;

/// The argument of [`Disk::crash`] that discards all unsynced changes.
pub(super) const LOSE_UNSYNCED: u64 = 0;
/// The argument of [`Disk::crash`] that keeps all unsynced changes.
pub(super) const KEEP_UNSYNCED: u64 = 1;

/// An in-memory directory that simulates power failures. Only synced data is guaranteed to survive
/// a crash.
///
/// The contents of a file become durable when the file is synced ([`Disk::sync`]). The creation,
/// renaming or removal of a file becomes durable when the directory is synced
/// ([`Disk::sync_names`]). Clones of a `Disk` share the same directory.
///
/// ```
/// use raft_proptest::conform::Disk;
///
/// let disk = Disk::default();
/// disk.append("log", b"one")?;
/// disk.sync("log")?;
/// disk.sync_names()?;
/// disk.append("log", b" two")?;
/// disk.crash(0);
/// assert_eq!(disk.read("log")?, Some(b"one".to_vec()));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Disk {
    directory: Arc<Mutex<Directory>>,
    /// The simulator's directory, which holds the files in a test of a driver.
    simulated: Option<Mount>,
}

/// The entries of a directory: each name with its index in [`Directory::files`].
type Names = BTreeMap<String, usize>;

#[derive(Debug, Default)]
struct Directory {
    files: Vec<File>,
    names: Names,
    /// The directory's entries at the last directory sync, followed by its entries after each later
    /// change.
    history: Vec<Names>,
    /// The number of operations that will still succeed, if a power failure is scheduled.
    operations_left: Option<u32>,
    has_lost_power: bool,
    dir: Option<TempDir>,
    /// The number of file syncs that will still succeed, if a failure is scheduled.
    syncs_left: Option<u32>,
    has_failed_sync: bool,
}

#[derive(Clone, Debug, Default)]
struct File {
    contents: Vec<u8>,
    synced: Vec<u8>,
    /// The sectors that a failed sync has dropped, and that have not been written since.
    dropped: BTreeSet<usize>,
}

impl File {
    fn resize(&mut self, len: usize) {
        let zeros = vec![0; len.saturating_sub(self.contents.len())];
        self.contents.extend_from_slice(&zeros);
        self.contents.truncate(len);
        self.dropped.retain(|sector| sector * SECTOR < len);
    }

    fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.resize(self.contents.len().max(end));
        self.contents[offset..end].copy_from_slice(bytes);

        if !bytes.is_empty() {
            let rewritten = offset / SECTOR..end.div_ceil(SECTOR);
            self.dropped.retain(|sector| !rewritten.contains(sector));
        }
    }

    /// Returns the contents that are durable after a sync.
    fn durable_after_sync(&self) -> Vec<u8> {
        let mut durable = self.contents.clone();
        for at in self.dropped.iter().flat_map(|sector| sector * SECTOR..(sector + 1) * SECTOR) {
            if let Some(byte) = durable.get_mut(at) {
                *byte = self.synced.get(at).copied().unwrap_or_default();
            }
        }
        durable
    }

    fn sync(&mut self) {
        self.synced = self.durable_after_sync();
    }

    /// Keeps the unsynced contents of the sectors that `survives` selects, and reverts the others.
    fn crash(&mut self, survives: impl Fn(usize) -> bool) {
        let unsynced = self.durable_after_sync();
        let sectors = self.contents.len().max(self.synced.len()).div_ceil(SECTOR);

        let mut recovered = Vec::new();
        for sector in 0..sectors {
            let source = if survives(sector) { &unsynced } else { &self.synced };
            let start = sector * SECTOR;
            let end = source.len().min(start + SECTOR);
            if start < end {
                recovered.resize(start, 0);
                recovered.extend_from_slice(&source[start..end]);
            }
        }

        *self = Self { contents: recovered.clone(), synced: recovered, dropped: BTreeSet::new() };
    }
}

impl Directory {
    /// Returns the file called `name`, creating it if it does not exist.
    fn file(&mut self, name: &str) -> &mut File {
        let new = self.files.len();
        if !self.names.contains_key(name) {
            self.change_names(|names| _ = names.insert(name.to_owned(), new));
            self.files.push(File::default());
        }
        &mut self.files[self.names[name]]
    }

    fn find(&self, name: &str) -> Result<usize> {
        let missing = || Error::new(ErrorKind::NotFound, format!("there is no file {name:?}"));
        self.names.get(name).copied().ok_or_else(missing)
    }

    fn change_names(&mut self, change: impl FnOnce(&mut Names)) {
        if self.history.is_empty() {
            self.history.push(Names::new());
        }
        change(&mut self.names);
        self.history.push(self.names.clone());
    }
}

impl Disk {
    /// Returns the path of a real temporary directory that lives as long as this disk, for stores
    /// that do their own file I/O.
    ///
    /// Power failures are not simulated in that directory, so a crash loses only data that the
    /// process had not yet written. The directory is created in `/dev/shm` if possible.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn dir(&self) -> Result<PathBuf> {
        let mut directory = self.lock();
        if directory.dir.is_none() {
            let created = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
            directory.dir = Some(created?);
        }
        Ok(directory.dir.as_ref().map(|dir| dir.path().to_owned()).unwrap_or_default())
    }

    /// Returns a disk with the same [real directory](Disk::dir), whose files are in `simulated`.
    pub(super) fn on(&self, simulated: Mount) -> Self {
        Self { directory: self.directory.clone(), simulated: Some(simulated) }
    }

    fn lock(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts one operation towards a scheduled power failure and locks the directory. Fails if the
    /// power is off.
    fn begin(&self) -> Result<MutexGuard<'_, Directory>> {
        if self.simulated.is_some() {
            return Err(Error::other("a driver under test must use the methods of `Disk` itself"));
        }

        let mut directory = self.lock();
        if directory.operations_left == Some(0) {
            directory.has_lost_power = true;
            return Err(Error::other("simulated power loss: the disk rejects all operations"));
        }

        directory.operations_left = directory.operations_left.map(|left| left - 1);
        Ok(directory)
    }

    /// Returns the contents of the file `name`, or `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        if let Some(simulated) = &self.simulated {
            return unless_missing(simulated.open(name))?.map(|file| file.read()).transpose();
        }

        let directory = self.begin()?;
        Ok(directory.names.get(name).map(|at| directory.files[*at].contents.clone()))
    }

    /// Returns the names of all files in the directory, in sorted order.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn names(&self) -> Result<Vec<String>> {
        if let Some(simulated) = &self.simulated {
            return Ok(BTreeSet::from_iter(simulated.list()?).into_iter().collect());
        }

        Ok(self.begin()?.names.keys().cloned().collect())
    }

    /// Creates the empty file `name`, or truncates the file if it exists.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn create(&self, name: &str) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.create(name)?.set_len(0);
        }

        self.begin()?.file(name).resize(0);
        Ok(())
    }

    /// Appends `bytes` to the file `name`, creating the file if it does not exist.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.create(name)?.append(bytes);
        }

        let mut directory = self.begin()?;
        let file = directory.file(name);
        file.write_at(file.contents.len(), bytes);
        Ok(())
    }

    /// Writes `bytes` at `offset` in the file `name`, creating the file if it does not exist. A gap
    /// between the end of the file and `offset` is filled with zeros.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn write_at(&self, name: &str, offset: usize, bytes: &[u8]) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.create(name)?.write_at(offset as u64, bytes);
        }

        self.begin()?.file(name).write_at(offset, bytes);
        Ok(())
    }

    /// Makes the contents of a file durable, like `fsync`. The file's name becomes durable only
    /// when the directory is synced.
    ///
    /// # Errors
    /// Fails if the file does not exist, or if the disk has lost power.
    pub fn sync(&self, name: &str) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.open(name)?.sync();
        }

        let mut directory = self.begin()?;
        let at = directory.find(name)?;
        directory.files[at].sync();
        Ok(())
    }

    /// Makes all earlier file creations, renames and removals durable, like `fsync` on a directory.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn sync_names(&self) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.sync_dir();
        }

        let mut directory = self.begin()?;
        directory.history = vec![directory.names.clone()];
        Ok(())
    }

    /// Renames a file, replacing any existing file named `to`.
    ///
    /// # Errors
    /// Fails if the file does not exist, or if the disk has lost power.
    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return simulated.rename(from, to);
        }

        let mut directory = self.begin()?;
        let at = directory.find(from)?;
        directory.change_names(|names| {
            names.remove(from);
            names.insert(to.to_owned(), at);
        });
        Ok(())
    }

    /// Removes the file `name` if it exists.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn remove(&self, name: &str) -> Result<()> {
        if let Some(simulated) = &self.simulated {
            return unless_missing(simulated.remove(name)).map(drop);
        }

        self.begin()?.change_names(|names| _ = names.remove(name));
        Ok(())
    }

    /// Simulates a crash and restores power. `luck` selects what happens to unsynced changes:
    ///
    /// - 0 discards all of them, as a power failure may.
    /// - 1 keeps all of them, still unsynced, as if only the process had been killed.
    /// - Any other value seeds a pseudorandom choice that keeps some 512-byte sectors and a prefix
    ///   of the directory changes.
    pub fn crash(&self, luck: u64) {
        let mut directory = self.lock();
        directory.operations_left = None;
        directory.has_lost_power = false;
        directory.syncs_left = None;
        directory.has_failed_sync = false;
        if luck == KEEP_UNSYNCED {
            return;
        }

        // Directory changes become durable in order, as in a journaling file system, so a prefix of
        // them survives.
        let history = std::mem::take(&mut directory.history);
        let kept =
            if luck == LOSE_UNSYNCED { 0 } else { mix(luck) as usize % history.len().max(1) };
        directory.names = history.get(kept).cloned().unwrap_or_default();
        directory.history = vec![directory.names.clone()];

        for (file, number) in directory.files.iter_mut().zip(1..) {
            file.crash(|sector| {
                let sector_id = (number << 32) | sector as u64;
                let coin = mix(luck ^ mix(sector_id)) & 1;
                luck != LOSE_UNSYNCED && coin == 1
            });
        }
    }

    /// Schedules a power failure: the next `after` operations succeed, and all later operations
    /// fail until [`Disk::crash`] restores power.
    pub fn cut_power(&self, after: u32) {
        self.lock().operations_left = Some(after);
    }

    /// Returns whether an operation has failed because the power is off.
    pub(super) fn has_lost_power(&self) -> bool {
        self.lock().has_lost_power
    }
}

fn unless_missing<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Generates the argument of [`Disk::crash`], which selects the unsynced changes that survive a
/// crash.
pub(super) fn unsynced_write_survival() -> impl Strategy<Value = u64> {
    prop_oneof![2 => Just(KEEP_UNSYNCED), 3 => Just(LOSE_UNSYNCED), 4 => 2..1_000_u64]
}

/// Scrambles the bits of `number` with the SplitMix64 finaliser.
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}
