//! A directory in memory.

use std::{
    collections::BTreeMap,
    fmt,
    io::{self, ErrorKind},
    sync::{Arc, Mutex, Weak},
};

use super::{Fs, FsFile, FsLock};
use crate::store::memory::locked;

/// A directory in memory, without disk faults. Clones share their files.
#[derive(Clone, Debug, Default)]
pub struct MemoryFs {
    files: Arc<Mutex<BTreeMap<String, MemoryFile>>>,
    lock: Arc<Mutex<Weak<()>>>,
}

#[derive(Clone, Default)]
struct MemoryFile(Arc<Mutex<Vec<u8>>>);

impl MemoryFs {
    /// Creates an empty directory.
    pub fn new() -> Self {
        Self::default()
    }
}

impl Fs for MemoryFs {
    fn path(&self) -> String {
        "memory".into()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(locked(&self.files).get(name).ok_or(ErrorKind::NotFound)?.clone()))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(locked(&self.files).entry(name.into()).or_default().clone()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = locked(&self.files);
        let file = files.remove(from).ok_or(ErrorKind::NotFound)?;
        files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        locked(&self.files).remove(name).map(drop).ok_or(ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(locked(&self.files).keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn lock(&self) -> io::Result<FsLock> {
        let mut holder = locked(&self.lock);
        if holder.strong_count() > 0 {
            return Err(ErrorKind::WouldBlock.into());
        }

        let lock = Arc::new(());
        *holder = Arc::downgrade(&lock);
        Ok(Box::new(lock))
    }

    fn exists(&self) -> io::Result<bool> {
        Ok(true)
    }

    /// Returns a constant, because files in memory are never mixed up or torn.
    fn random(&self) -> u64 {
        0
    }
}

fn to_usize(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge.into())
}

fn resize(data: &mut Vec<u8>, len: usize) -> io::Result<()> {
    data.try_reserve(len.saturating_sub(data.len())).map_err(|_| ErrorKind::StorageFull)?;
    data.resize(len, 0);
    Ok(())
}

impl FsFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(locked(&self.0).len() as u64)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let data = locked(&self.0);
        let part = data.get(to_usize(offset)?..).and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(part.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut data = locked(&self.0);
        let start = to_usize(offset)?;
        let end = start.saturating_add(bytes.len());

        if end > data.len() {
            resize(&mut data, end)?;
        }
        data[start..end].copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        resize(&mut locked(&self.0), to_usize(len)?)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", locked(&self.0).len())
    }
}
