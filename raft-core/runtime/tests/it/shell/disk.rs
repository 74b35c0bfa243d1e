//! A disk in memory that a test can stall, slow down or fill.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use raft_runtime::store::{Fs, FsFile, FsLock, MemoryFs};

#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// Each sync of a file waits for this lock.
    pub(crate) syncs: Mutex<()>,
    pub(crate) is_slow: AtomicBool,
    pub(crate) is_nearly_full: AtomicBool,
}

impl Disk {
    /// Returns an empty directory on this disk.
    pub(crate) fn directory(self: &Arc<Self>) -> Arc<dyn Fs> {
        Arc::new(Faulty { inner: MemoryFs::new(), disk: Arc::clone(self) })
    }
}

/// A directory or a file on a [`Disk`].
#[derive(Debug)]
struct Faulty<T> {
    inner: T,
    disk: Arc<Disk>,
}

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            self.inner.$name($($argument),*)
        }
    )*};
}

impl Fs for Faulty<MemoryFs> {
    delegate! {
        fn path() -> String;
        fn rename(from: &str, to: &str) -> io::Result<()>;
        fn remove(name: &str) -> io::Result<()>;
        fn list() -> io::Result<Vec<String>>;
        fn sync_dir() -> io::Result<()>;
        fn lock() -> io::Result<FsLock>;
        fn exists() -> io::Result<bool>;
        fn random() -> u64;
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(if self.disk.is_nearly_full.load(SeqCst) { 100 << 20 } else { 1 << 40 })
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Faulty { inner: self.inner.open(name)?, disk: Arc::clone(&self.disk) }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Faulty { inner: self.inner.create(name)?, disk: Arc::clone(&self.disk) }))
    }
}

impl FsFile for Faulty<Box<dyn FsFile>> {
    delegate! {
        fn size() -> io::Result<u64>;
        fn read_at(offset: u64, out: &mut [u8]) -> io::Result<()>;
        fn write_at(offset: u64, bytes: &[u8]) -> io::Result<()>;
        fn set_len(len: u64) -> io::Result<()>;
    }

    fn sync(&self) -> io::Result<()> {
        drop(self.disk.syncs.lock());
        if self.disk.is_slow.load(SeqCst) {
            std::thread::sleep(std::time::Duration::from_millis(300));
        }
        self.inner.sync()
    }
}
