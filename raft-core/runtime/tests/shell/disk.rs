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
    /// Each sync waits for this lock.
    pub(crate) syncs: Mutex<()>,
    pub(crate) is_slow: AtomicBool,
    pub(crate) is_nearly_full: AtomicBool,
}

impl Disk {
    /// Returns an empty directory on this disk.
    pub(crate) fn directory(self: &Arc<Self>) -> Arc<dyn Fs> {
        Arc::new(Faulty(MemoryFs::new(), Arc::clone(self)))
    }
}

/// A directory or a file on a [`Disk`].
#[derive(Debug)]
struct Faulty<T>(T, Arc<Disk>);

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            self.0.$name($($argument),*)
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
        Ok(if self.1.is_nearly_full.load(SeqCst) { 100 << 20 } else { 1 << 40 })
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Faulty(self.0.open(name)?, Arc::clone(&self.1))))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Faulty(self.0.create(name)?, Arc::clone(&self.1))))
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
        drop(self.1.syncs.lock());
        if self.1.is_slow.load(SeqCst) {
            std::thread::sleep(std::time::Duration::from_millis(300));
        }
        self.0.sync()
    }
}
