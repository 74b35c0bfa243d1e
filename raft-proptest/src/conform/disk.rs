//! An in-memory directory that simulates power failures, on the simulator's file system.

#[cfg(feature = "runtime")]
mod fs;
#[cfg(feature = "runtime")]
mod real;

use std::{
    io::{Error, ErrorKind, Result},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use proptest::prelude::*;
use raft_sim::embed::fs::{Disk as SimulatedDisk, Mount};
use tempfile::TempDir;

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
    /// The directory of a simulated process, which holds the files in a test of a driver.
    of_process: Option<Mount>,
}

#[derive(Debug)]
struct Directory {
    files: SimulatedDisk,
    /// The number of operations that will still succeed, if a power failure is scheduled.
    operations_left: Option<u32>,
    has_lost_power: bool,
    dir: Option<TempDir>,
    /// The number of file syncs that will still succeed, if a failure is scheduled.
    syncs_left: Option<u32>,
    has_failed_sync: bool,
}

impl Default for Directory {
    fn default() -> Self {
        Self {
            files: SimulatedDisk::new("disk".to_owned(), 0),
            operations_left: None,
            has_lost_power: false,
            dir: None,
            syncs_left: None,
            has_failed_sync: false,
        }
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

    /// Returns a disk with the same [real directory](Disk::dir), whose files are in `mount`.
    pub(super) fn on(&self, mount: Mount) -> Self {
        Self { directory: self.directory.clone(), of_process: Some(mount) }
    }

    fn lock(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts one operation towards a scheduled power failure, and returns the files. Fails if the
    /// power is off.
    fn begin(&self) -> Result<Mount> {
        if let Some(mount) = &self.of_process {
            return Ok(mount.clone());
        }

        let mut directory = self.lock();
        if directory.operations_left == Some(0) {
            directory.has_lost_power = true;
            return Err(Error::other("simulated power loss: the disk rejects all operations"));
        }

        directory.operations_left = directory.operations_left.map(|left| left - 1);
        Ok(directory.files.mount())
    }

    /// Returns the contents of the file `name`, or `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        unless_missing(self.begin()?.open(name))?.map(|file| file.read()).transpose()
    }

    /// Returns the names of all files in the directory, in sorted order.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn names(&self) -> Result<Vec<String>> {
        let mut names = self.begin()?.list()?;
        names.sort_unstable();
        Ok(names)
    }

    /// Creates the empty file `name`, or truncates the file if it exists.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn create(&self, name: &str) -> Result<()> {
        self.begin()?.create(name)?.set_len(0)
    }

    /// Appends `bytes` to the file `name`, creating the file if it does not exist.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        self.begin()?.create(name)?.append(bytes)
    }

    /// Writes `bytes` at `offset` in the file `name`, creating the file if it does not exist. A gap
    /// between the end of the file and `offset` is filled with zeros.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn write_at(&self, name: &str, offset: usize, bytes: &[u8]) -> Result<()> {
        self.begin()?.create(name)?.write_at(offset as u64, bytes)
    }

    /// Makes the contents of a file durable, like `fsync`. The file's name becomes durable only
    /// when the directory is synced.
    ///
    /// # Errors
    /// Fails if the file does not exist, or if the disk has lost power.
    pub fn sync(&self, name: &str) -> Result<()> {
        self.begin()?.open(name).map_err(naming(name))?.sync()
    }

    /// Makes all earlier file creations, renames and removals durable, like `fsync` on a directory.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn sync_names(&self) -> Result<()> {
        self.begin()?.sync_dir()
    }

    /// Renames a file, replacing any existing file named `to`.
    ///
    /// # Errors
    /// Fails if the file does not exist, or if the disk has lost power.
    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.begin()?.rename(from, to).map_err(naming(from))
    }

    /// Removes the file `name` if it exists.
    ///
    /// # Errors
    /// Fails during a simulated power failure.
    pub fn remove(&self, name: &str) -> Result<()> {
        unless_missing(self.begin()?.remove(name)).map(drop)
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

        match luck {
            LOSE_UNSYNCED => directory.files.power_loss_keeping(|_| 0, |_, _| false),
            KEEP_UNSYNCED => directory.files.crash(),
            // Each sector has its own coin, so that shrinking other steps does not change it.
            _ => directory.files.power_loss_keeping(
                |changes| mix(luck) as usize % (changes + 1),
                |file, sector| mix(luck ^ mix((file << 32) | sector as u64)) & 1 == 1,
            ),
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

/// Returns a function that adds `name` to the error for a missing file.
fn naming(name: &str) -> impl Fn(Error) -> Error {
    move |error| match error.kind() {
        ErrorKind::NotFound => {
            Error::new(ErrorKind::NotFound, format!("there is no file {name:?}"))
        }
        _ => error,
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
