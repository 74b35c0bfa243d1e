//! A [`Disk`] as the data directory of `raft-runtime`.

use std::io::Result;

use raft_runtime::store::{Fs, FsFile, FsLock};
use raft_sim::embed::fs::{Failure, OpenFile};

use super::{Disk, naming};

/// An open file, which stays usable after it is renamed or removed, until the next crash.
#[derive(Debug)]
struct Handle {
    disk: Disk,
    file: OpenFile,
}

impl Handle {
    /// Counts one operation towards a scheduled power failure, and returns the file.
    fn begin(&self) -> Result<&OpenFile> {
        self.disk.begin().map(|_| &self.file)
    }
}

impl Disk {
    /// Makes [`FsFile::sync`] fail once, after `after` successful calls. As on Linux, the unsynced
    /// sectors stay readable for a while, but are certain to become durable only if they are written
    /// again.
    pub fn fail_sync(&self, after: u32) {
        self.lock().syncs_left = Some(after);
    }

    /// Returns whether a sync has failed since the last crash.
    pub(in crate::conform) fn has_failed_sync(&self) -> bool {
        self.lock().has_failed_sync
    }

    /// Counts one sync of a file towards a scheduled failure.
    fn count_sync(&self) {
        let mut directory = self.lock();
        if directory.syncs_left == Some(0) {
            directory.has_failed_sync = true;
            directory.files.fail(Some(Failure::Sync));
        }
        directory.syncs_left = directory.syncs_left.and_then(|left| left.checked_sub(1));
    }
}

impl Fs for Disk {
    fn path(&self) -> String {
        "disk".into()
    }

    fn open(&self, name: &str) -> Result<Box<dyn FsFile>> {
        let file = self.begin()?.open(name).map_err(naming(name))?;
        Ok(Box::new(Handle { disk: self.clone(), file }))
    }

    fn create(&self, name: &str) -> Result<Box<dyn FsFile>> {
        Ok(Box::new(Handle { disk: self.clone(), file: self.begin()?.create(name)? }))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        Self::rename(self, from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.begin()?.remove(name).map_err(naming(name))
    }

    fn list(&self) -> Result<Vec<String>> {
        self.names()
    }

    fn sync_dir(&self) -> Result<()> {
        self.sync_names()
    }

    fn free_bytes(&self) -> Result<u64> {
        Ok(u64::MAX)
    }

    fn lock(&self) -> Result<FsLock> {
        Ok(Box::new(()))
    }

    fn exists(&self) -> Result<bool> {
        Ok(true)
    }

    fn random(&self) -> u64 {
        Self::lock(self).files.mount().random()
    }
}

impl FsFile for Handle {
    fn size(&self) -> Result<u64> {
        self.begin()?.size()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.begin()?.read_at(offset, out)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.begin()?.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.begin()?.set_len(len)
    }

    fn sync(&self) -> Result<()> {
        let file = self.begin()?;
        self.disk.count_sync();
        file.sync()
    }
}
