//! A file system that injects disk faults.
//!
//! Killing a process loses no writes, because the operating system already has them. To imitate a
//! power loss, this file system keeps unsynced writes in the memory of the process, and passes only
//! some of their sectors on early, as a disk's cache does.

use std::{
    collections::{HashMap, VecDeque},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use raft_runtime::store::{Fs, FsFile, FsLock, OsFs, StoreError};

/// With [`Faults::NoSync`], a sync passes on only the writes of at least this age.
const WRITE_BACK: Duration = Duration::from_secs(1);
const SECTOR_BYTES: u64 = 512;
/// The files that switch a fault on, and the error of a write while they exist.
const SWITCHES: [(&str, Option<ErrorKind>); 3] = [
    (DISK_LOW, None),
    (DISK_FULL, Some(ErrorKind::StorageFull)),
    (DISK_BROKEN, Some(ErrorKind::Other)),
];
const DISK_LOW: &str = "disk-low";
/// The name of the file that makes writes fail for lack of space.
pub const DISK_FULL: &str = "disk-full";
/// The name of the file that makes writes fail with an IO error.
pub const DISK_BROKEN: &str = "disk-broken";

/// The faults of a disk. In addition, the disk is nearly full, full or broken while its directory
/// contains a file named `disk-low`, `disk-full` or `disk-broken`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Faults {
    /// Unsynced writes are lost when the process is killed
    Lossy,
    /// Recent writes are lost even if they were synced, which the tests must detect
    NoSync,
}

/// Opens the directory `dir` with the given faults, and creates it if necessary.
pub(crate) fn directory(dir: &Path, faults: Faults) -> Result<Arc<dyn Fs>, StoreError> {
    let real = OsFs::new(dir)?;
    let disk = FaultyDisk { dir: dir.into(), faults };
    Ok(Arc::new(FaultyFs { real, disk, caches: Mutex::default() }))
}

#[derive(Clone, Debug)]
struct FaultyDisk {
    dir: PathBuf,
    faults: Faults,
}

impl FaultyDisk {
    fn check_writable(&self) -> io::Result<()> {
        for (name, kind) in SWITCHES {
            if let Some(kind) = kind
                && self.dir.join(name).exists()
            {
                return Err(io::Error::new(kind, format!("{name} (an injected fault)")));
            }
        }
        Ok(())
    }
}

/// The writes to one file that have not reached the disk, oldest first. All handles of the file
/// share them.
type Cache = Arc<Mutex<VecDeque<CachedWrite>>>;

#[derive(Debug)]
struct CachedWrite {
    at: Instant,
    offset: u64,
    bytes: Vec<u8>,
}

impl CachedWrite {
    const fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
struct FaultyFs {
    real: OsFs,
    disk: FaultyDisk,
    caches: Mutex<HashMap<String, Cache>>,
}

impl FaultyFs {
    fn wrap(&self, name: &str, real: Box<dyn FsFile>) -> Box<dyn FsFile> {
        let cache = Arc::clone(lock(&self.caches).entry(name.into()).or_default());
        Box::new(FaultyFile { real, disk: self.disk.clone(), cache })
    }
}

impl Fs for FaultyFs {
    fn path(&self) -> String {
        self.real.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(self.wrap(name, self.real.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(self.wrap(name, self.real.create(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut caches = lock(&self.caches);
        self.real.rename(from, to)?;
        let cache = caches.remove(from).unwrap_or_default();
        caches.insert(to.into(), cache);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        lock(&self.caches).remove(name);
        self.real.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.real.list()?;
        names.retain(|name| SWITCHES.iter().all(|(switch, _)| name != switch));
        Ok(names)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.real.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        if self.disk.dir.join(DISK_LOW).exists() { Ok(0) } else { self.real.free_bytes() }
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.real.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.real.exists()
    }

    fn random(&self) -> u64 {
        self.real.random()
    }
}

#[derive(Debug)]
struct FaultyFile {
    real: Box<dyn FsFile>,
    disk: FaultyDisk,
    cache: Cache,
}

impl FaultyFile {
    /// Passes the cached writes of at least this age on to the disk.
    fn write_back(&self, age: Duration) -> io::Result<()> {
        let mut cache = lock(&self.cache);
        let due = cache.iter().take_while(|write| write.at.elapsed() >= age).count();
        cache.drain(..due).try_for_each(|write| self.real.write_at(write.offset, &write.bytes))
    }

    fn size_with(&self, cache: &VecDeque<CachedWrite>) -> io::Result<u64> {
        Ok(cache.iter().map(CachedWrite::end).fold(self.real.size()?, u64::max))
    }
}

impl FsFile for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        self.size_with(&lock(&self.cache))
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let cache = lock(&self.cache);
        let end = offset + out.len() as u64;
        if end > self.size_with(&cache)? {
            return Err(ErrorKind::UnexpectedEof.into());
        }

        let on_disk = self.real.size()?.clamp(offset, end) - offset;
        let (on_disk, hole) = out.split_at_mut(on_disk as usize);
        self.real.read_at(offset, on_disk)?;
        hole.fill(0);

        for write in cache.iter() {
            let first = offset.max(write.offset);
            let last = end.min(write.end());
            if first < last {
                let overlap = |base: u64| (first - base) as usize..(last - base) as usize;
                out[overlap(offset)].copy_from_slice(&write.bytes[overlap(write.offset)]);
            }
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.check_writable()?;
        let mut cache = lock(&self.cache);

        // Every third sector reaches the disk early. That is left out if syncs are ignored, because
        // the next start would detect the torn records and no loss would go unnoticed.
        let mut at = offset;
        let mut rest = bytes;
        while !rest.is_empty() && self.disk.faults == Faults::Lossy {
            let len = rest.len().min((SECTOR_BYTES - at % SECTOR_BYTES) as usize);
            if (at / SECTOR_BYTES + cache.len() as u64).is_multiple_of(3) {
                self.real.write_at(at, &rest[..len])?;
            }
            at += len as u64;
            rest = &rest[len..];
        }

        cache.push_back(CachedWrite { at: Instant::now(), offset, bytes: bytes.to_vec() });
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.check_writable()?;
        lock(&self.cache).retain_mut(|write| {
            write.bytes.truncate(len.saturating_sub(write.offset).try_into().unwrap_or(usize::MAX));
            !write.bytes.is_empty()
        });
        self.real.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.check_writable()?;
        match self.disk.faults {
            Faults::Lossy => self.write_back(Duration::ZERO).and_then(|()| self.real.sync()),
            Faults::NoSync => self.write_back(WRITE_BACK),
        }
    }
}

impl Drop for FaultyFile {
    /// If syncs are ignored, closing a file writes it back. Only the open log then loses writes, so
    /// the server can still start.
    fn drop(&mut self) {
        // The file system holds one more reference to the cache.
        let is_last_handle = Arc::strong_count(&self.cache) <= 2;
        if self.disk.faults == Faults::NoSync && is_last_handle {
            let _lost = self.disk.check_writable().and_then(|()| self.write_back(Duration::ZERO));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_visible_to_every_handle_but_reaches_the_disk_only_with_a_sync() {
        let dir = tempfile::tempdir().unwrap();
        let fs = directory(dir.path(), Faults::Lossy).unwrap();
        let file = fs.create("a").unwrap();
        let bytes = [7; 4_096];
        file.write_at(0, &bytes).unwrap();
        fs.rename("a", "b").unwrap();

        let mut read = [0; 4_096];
        fs.open("b").unwrap().read_at(0, &mut read).unwrap();
        assert_eq!(read, bytes);

        let is_on_disk = || std::fs::read(dir.path().join("b")).unwrap() == bytes;
        assert!(!is_on_disk());
        file.sync().unwrap();
        assert!(is_on_disk());
    }
}
