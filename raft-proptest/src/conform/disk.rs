//! A folder in memory whose power fails.

use std::{
    collections::BTreeMap,
    io::{Error, ErrorKind, Result},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use proptest::prelude::*;
use tempfile::TempDir;

const SECTOR: usize = 512;

/// A folder in memory that keeps what a real one must keep, and no more.
///
/// What was written counts when its file is synced, and a new name when the folder is
/// ([`Disk::sync_names`]). Clones are the same folder.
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
pub struct Disk(Arc<Mutex<Directory>>);

type Names = BTreeMap<String, usize>;

#[derive(Debug, Default)]
struct Directory {
    files: Vec<File>,
    names: Names,
    /// The names as they were when they were synced, and after each change since.
    history: Vec<Names>,
    /// Operations until the power fails.
    left: Option<u32>,
    out: bool,
    dir: Option<TempDir>,
}

#[derive(Clone, Debug, Default)]
struct File {
    now: Vec<u8>,
    synced: Vec<u8>,
}

impl Directory {
    /// The file of this name, made if there is none.
    fn file(&mut self, name: &str) -> &mut File {
        let new = self.files.len();
        if !self.names.contains_key(name) {
            self.change(|names| _ = names.insert(name.to_owned(), new));
            self.files.push(File::default());
        }
        &mut self.files[self.names[name]]
    }

    fn find(&self, name: &str) -> Result<usize> {
        let missing = || Error::new(ErrorKind::NotFound, format!("there is no file {name:?}"));
        self.names.get(name).copied().ok_or_else(missing)
    }

    fn change(&mut self, how: impl FnOnce(&mut Names)) {
        if self.history.is_empty() {
            self.history.push(Names::new());
        }
        how(&mut self.names);
        self.history.push(self.names.clone());
    }
}

impl Disk {
    /// A real folder that goes with this disk, for what writes to files by itself. There a crash loses
    /// only what the process held. It lies in memory where the system has such folders.
    ///
    /// # Errors
    /// There is no room for one.
    pub fn dir(&self) -> Result<PathBuf> {
        let mut directory = self.lock();
        if directory.dir.is_none() {
            let made = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
            directory.dir = Some(made?);
        }
        Ok(directory.dir.as_ref().map(|dir| dir.path().to_owned()).unwrap_or_default())
    }

    fn lock(&self) -> MutexGuard<'_, Directory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins an operation, while there is power.
    fn begin(&self) -> Result<MutexGuard<'_, Directory>> {
        let mut directory = self.lock();
        if directory.left == Some(0) {
            directory.out = true;
            return Err(Error::other("simulated power loss: the disk rejects all operations"));
        }
        directory.left = directory.left.map(|left| left - 1);
        Ok(directory)
    }

    /// A whole file; `None` if there is none of this name.
    ///
    /// # Errors
    /// The power is out, here and below.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let directory = self.begin()?;
        Ok(directory.names.get(name).map(|at| directory.files[*at].now.clone()))
    }

    /// What lies in the folder.
    ///
    /// # Errors
    /// The power is out.
    pub fn names(&self) -> Result<Vec<String>> {
        Ok(self.begin()?.names.keys().cloned().collect())
    }

    /// Makes an empty file, or empties the one of this name.
    ///
    /// # Errors
    /// The power is out.
    pub fn create(&self, name: &str) -> Result<()> {
        self.begin()?.file(name).now.clear();
        Ok(())
    }

    /// Writes at the end of a file; a new one if there is none of this name.
    ///
    /// # Errors
    /// The power is out.
    pub fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        self.begin()?.file(name).now.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes anywhere in a file. What is skipped holds zeros.
    ///
    /// # Errors
    /// The power is out.
    pub fn write_at(&self, name: &str, offset: usize, bytes: &[u8]) -> Result<()> {
        let mut directory = self.begin()?;
        let now = &mut directory.file(name).now;
        let end = offset + bytes.len();
        now.resize(now.len().max(end), 0);
        now[offset..end].copy_from_slice(bytes);
        Ok(())
    }

    /// Makes durable what was written to a file, but not its name.
    ///
    /// # Errors
    /// There is no such file, or simulated power loss: the disk rejects all operations.
    pub fn sync(&self, name: &str) -> Result<()> {
        let mut directory = self.begin()?;
        let at = directory.find(name)?;
        let file = &mut directory.files[at];
        file.synced.clone_from(&file.now);
        Ok(())
    }

    /// Makes all names durable: of new files, renamed ones and removed ones.
    ///
    /// # Errors
    /// The power is out.
    pub fn sync_names(&self) -> Result<()> {
        let mut directory = self.begin()?;
        directory.history = vec![directory.names.clone()];
        Ok(())
    }

    /// Gives a file another name, and takes that from whoever has it.
    ///
    /// # Errors
    /// There is no such file, or simulated power loss: the disk rejects all operations.
    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        let mut directory = self.begin()?;
        let at = directory.find(from)?;
        directory.change(|names| {
            names.remove(from);
            names.insert(to.to_owned(), at);
        });
        Ok(())
    }

    /// Removes a file, if there is one of this name.
    ///
    /// # Errors
    /// The power is out.
    pub fn remove(&self, name: &str) -> Result<()> {
        self.begin()?.change(|names| _ = names.remove(name));
        Ok(())
    }

    /// Power fails and comes back. `luck` says what becomes of all that was not synced: 0 loses it,
    /// 1 keeps it for now, as if only the process had been killed, and any other number keeps some
    /// sectors and some of the newest names.
    pub fn crash(&self, luck: u64) {
        let mut directory = self.lock();
        (directory.left, directory.out) = (None, false);
        if luck == 1 {
            return;
        }
        // Names change in their order, as in the journal of a file system.
        let history = std::mem::take(&mut directory.history);
        let kept = if luck == 0 { 0 } else { mix(luck) as usize % history.len().max(1) };
        directory.names = history.get(kept).cloned().unwrap_or_default();
        directory.history = vec![directory.names.clone()];
        for (file, number) in directory.files.iter_mut().zip(1..) {
            let new =
                |sector: usize| luck > 0 && mix(luck ^ mix(number << 32 | sector as u64)) & 1 == 1;
            let sectors = file.now.len().max(file.synced.len()).div_ceil(SECTOR);
            let mut left = Vec::new();
            for sector in 0..sectors {
                let from = if new(sector) { &file.now } else { &file.synced };
                let (start, end) = (sector * SECTOR, from.len().min((sector + 1) * SECTOR));
                if start < end {
                    left.resize(start, 0);
                    left.extend_from_slice(&from[start..end]);
                }
            }
            *file = File { now: left.clone(), synced: left };
        }
    }

    /// Lets the power fail after so many more operations. From then on they fail, until it comes back
    /// with [`Disk::crash`].
    pub fn cut_power(&self, after: u32) {
        self.lock().left = Some(after);
    }

    /// Whether the power is to fail.
    pub(super) fn is_armed(&self) -> bool {
        self.lock().left.is_some()
    }

    /// Whether an operation found no power.
    pub(super) fn is_out(&self) -> bool {
        self.lock().out
    }
}

/// What may become of that which was not synced. Shrinks towards losing all of it.
pub(super) fn unsynced_write_survival() -> impl Strategy<Value = u64> {
    prop_oneof![2 => Just(1_u64), 3 => Just(0), 4 => 2..1_000_u64]
}

/// Spreads a number over all bits.
fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}
