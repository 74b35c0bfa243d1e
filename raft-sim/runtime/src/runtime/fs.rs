//! The simulated file system as a data directory of `raft-runtime`.

use std::{io, sync::Arc};

use raft_runtime::store::{Fs, FsFile, FsLock};
pub(crate) use raft_sim_engine::fs::{Corruption, DATABASE_PREFIX, Disk, Failure, choices};
use raft_sim_engine::fs::{Mount, OpenFile};

/// Returns a new process's view of `disk`.
pub(crate) fn directory(disk: &Disk) -> Arc<dyn Fs> {
    Arc::new(Directory(disk.mount()))
}

#[derive(Debug)]
struct Directory(Mount);

#[derive(Debug)]
struct File(OpenFile);

impl Fs for Directory {
    fn path(&self) -> String {
        self.0.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(File(self.0.open(name)?)))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(File(self.0.create(name)?)))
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
        self.0.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn lock(&self) -> io::Result<FsLock> {
        Ok(Box::new(self.0.lock()?))
    }

    fn exists(&self) -> io::Result<bool> {
        self.0.exists()
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}

impl FsFile for File {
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
        self.0.sync()
    }
}
