//! The file system interface below the stores.

mod memory;
#[cfg(feature = "io")]
mod os;

use std::{fmt::Debug, io};

pub use memory::MemoryFs;
#[cfg(feature = "io")]
pub use os::OsFs;

/// The lock on a directory, which is released when it is dropped.
pub type FsLock = Box<dyn Send + Sync>;

/// One directory of files, without subdirectories.
///
/// The stores assume only this much about a crash: a file's contents and size are durable after
/// [`FsFile::sync`], and names are durable after [`Fs::sync_dir`]. Until then, any of the changes
/// may be lost, but a rename and the write of one aligned 512-byte sector are atomic. After a
/// failed sync, the writes may be readable and yet never become durable.
pub trait Fs: Debug + Send + Sync {
    /// Returns the directory's path, for messages.
    fn path(&self) -> String;

    /// Returns the path of the file `name`, for messages.
    fn file_path(&self, name: &str) -> String {
        format!("{}/{name}", self.path().trim_end_matches('/'))
    }

    /// Opens a file for reading and writing. Fails with [`io::ErrorKind::NotFound`] if it is
    /// missing.
    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>>;

    /// Opens a file like [`Fs::open`], but creates it if it is missing. Existing contents are kept.
    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>>;

    /// Renames a file, replacing any file called `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Fails with [`io::ErrorKind::NotFound`] if it is missing.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes all creations, renames and removals durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the number of bytes that can still be written, or `u64::MAX` if that is unknown.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Returns the total size of the files, for the server's metrics. The default is `None`.
    fn used_bytes(&self) -> Option<u64> {
        None
    }

    /// Locks the directory. Fails with [`io::ErrorKind::WouldBlock`] if it is locked already.
    fn lock(&self) -> io::Result<FsLock>;

    /// Returns `false` if the directory has been deleted or replaced since it was opened.
    fn exists(&self) -> io::Result<bool>;

    /// Returns a random number, which becomes the id of a new data directory. It is the stores'
    /// only source of randomness.
    fn random(&self) -> u64;
}

/// An open file of an [`Fs`].
pub trait FsFile: Debug + Send + Sync {
    /// Returns the size in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `out` from `offset` on. Fails with [`io::ErrorKind::UnexpectedEof`] if the file is too
    /// short.
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, extending the file if necessary.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes the contents and the size durable.
    fn sync(&self) -> io::Result<()>;
}
