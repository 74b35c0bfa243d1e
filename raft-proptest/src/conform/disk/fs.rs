//! A [`Disk`] as the data directory of `raft-runtime`.

use std::io::{Error, ErrorKind, Result};

use raft_runtime::store::{Fs, FsFile, FsLock};

use super::{Disk, SECTOR};

/// An open file, which stays usable after it is renamed or removed.
#[derive(Debug)]
struct Handle(Disk, usize);

impl Disk {
    /// Makes the sync of a file fail once, after `after` successful ones. As on Linux, the unsynced
    /// sectors stay readable, but become durable only if they are written again.
    pub fn fail_sync(&self, after: u32) {
        self.lock().syncs_left = Some(after);
    }

    /// Returns whether a sync has failed since the last crash.
    pub(in crate::conform) fn has_failed(&self) -> bool {
        self.lock().has_failed
    }
}

impl Fs for Disk {
    fn path(&self) -> String {
        "disk".into()
    }

    fn open(&self, name: &str) -> Result<Box<dyn FsFile>> {
        Ok(Box::new(Handle(self.clone(), self.begin()?.find(name)?)))
    }

    fn create(&self, name: &str) -> Result<Box<dyn FsFile>> {
        let mut directory = self.begin()?;
        directory.file(name);
        Ok(Box::new(Handle(self.clone(), directory.find(name)?)))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        Self::rename(self, from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        let mut directory = self.begin()?;
        directory.find(name)?;
        directory.change(|names| _ = names.remove(name));
        Ok(())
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
        super::mix(Self::lock(self).files.len() as u64 + 1)
    }
}

impl FsFile for Handle {
    fn size(&self) -> Result<u64> {
        Ok(self.0.begin()?.files[self.1].now.len() as u64)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        let directory = self.0.begin()?;
        let rest = directory.files[self.1].now.get(offset as usize..);
        let part = rest.and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(part.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.0.begin()?.files[self.1].write_at(offset as usize, bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.begin()?.files[self.1].resize(len as usize);
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        let mut directory = self.0.begin()?;
        let fails = directory.syncs_left == Some(0);
        directory.syncs_left = directory.syncs_left.and_then(|left| left.checked_sub(1));
        directory.has_failed |= fails;
        let file = &mut directory.files[self.1];
        if !fails {
            file.sync();
            return Ok(());
        }
        for (sector, now) in file.now.chunks(SECTOR).enumerate() {
            if file.synced.get(sector * SECTOR..).is_none_or(|synced| !synced.starts_with(now)) {
                file.dropped.insert(sector);
            }
        }
        Err(Error::other("simulated failure of a sync"))
    }
}
