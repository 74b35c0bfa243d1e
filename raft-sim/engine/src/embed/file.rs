//! The files of a process. An operation begins when it is first polled, and takes effect when it
//! completes, even if its future has been dropped by then.

use core::{
    future::poll_fn,
    task::{Poll, Waker},
};
use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
};

use super::{Host, state::Deed};
use crate::fs::{Mount, OpenFile};

/// A file operation in flight.
pub(super) struct Job {
    /// Whether the operation waits for the disk itself, rather than for the page cache.
    pub(super) is_sync: bool,
    /// Performs the operation, and wakes the task that waits for it.
    pub(super) complete: Box<dyn FnOnce() + Send>,
}

/// The result of a job, and the task that waits for it.
type Slot<T> = Mutex<(Option<T>, Option<Waker>)>;

impl Host {
    /// Opens the file `name`, and creates it if it is missing. Existing contents are kept.
    ///
    /// The files of a node are in one directory. Every file operation takes time, can overtake others
    /// that are in flight, and can fail with an injected error.
    pub async fn create(&self, name: &str) -> io::Result<File> {
        let name = name.to_owned();
        let file = self.on_directory(move |directory| directory.create(&name)).await?;
        Ok(File { host: self.clone(), file: Arc::new(file) })
    }

    /// Opens the file `name`. Fails with [`io::ErrorKind::NotFound`] if it is missing.
    pub async fn open(&self, name: &str) -> io::Result<File> {
        let name = name.to_owned();
        let file = self.on_directory(move |directory| directory.open(&name)).await?;
        Ok(File { host: self.clone(), file: Arc::new(file) })
    }

    /// Renames a file atomically, and replaces any file called `to`.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.on_directory(move |directory| directory.rename(&from, &to)).await
    }

    /// Removes the file `name`. Fails with [`io::ErrorKind::NotFound`] if it is missing.
    pub async fn remove(&self, name: &str) -> io::Result<()> {
        let name = name.to_owned();
        self.on_directory(move |directory| directory.remove(&name)).await
    }

    /// Returns the names of all files, in no particular order.
    pub async fn list(&self) -> io::Result<Vec<String>> {
        self.on_directory(Mount::list).await
    }

    /// Makes the creations, renames and removals durable that had completed when this call began.
    /// Until then, a power loss can undo any of them.
    pub async fn sync_dir(&self) -> io::Result<()> {
        let directory = self.mount().clone();
        let changes = directory.changes();
        self.perform(true, move || directory.sync_dir_upto(changes)).await
    }

    async fn on_directory<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Mount) -> T + Send + 'static,
    ) -> T {
        let directory = self.mount().clone();
        self.perform(false, move || work(&directory)).await
    }

    async fn perform<T: Send + 'static>(
        &self,
        is_sync: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self.state().is_blocking {
            return work();
        }

        let slot: Arc<Slot<T>> = Arc::new(Mutex::new((None, None)));
        let filled = slot.clone();
        let complete = Box::new(move || {
            let result = work();
            let mut slot = filled.lock().unwrap_or_else(PoisonError::into_inner);
            slot.0 = Some(result);
            slot.1.take().into_iter().for_each(Waker::wake);
        });
        self.state().record(Deed::Started(Job { is_sync, complete }));

        poll_fn(|context| {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            slot.1 = Some(context.waker().clone());
            slot.0.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// An open file of a [`Host`]. It stays usable after it has been renamed or removed.
///
/// A killed process leaves all completed writes readable. A power loss keeps any subset of the
/// 512-byte sectors that were not synced, and may keep the new size of a file without its data.
#[derive(Clone, Debug)]
pub struct File {
    host: Host,
    file: Arc<OpenFile>,
}

impl File {
    /// Returns the size in bytes.
    pub async fn size(&self) -> io::Result<u64> {
        self.perform(OpenFile::size).await
    }

    /// Returns the whole contents.
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        self.perform(OpenFile::read).await
    }

    /// Returns `len` bytes from `offset` on. Fails with [`io::ErrorKind::UnexpectedEof`] if the file
    /// is too short.
    pub async fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.perform(move |file| {
            if offset.saturating_add(len as u64) > file.size()? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut bytes = vec![0; len];
            file.read_at(offset, &mut bytes).map(|()| bytes)
        })
        .await
    }

    /// Writes `bytes` at the end that the file has when the operation completes. A failed write may
    /// leave a part of them.
    pub async fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.perform(move |file| file.append(&bytes)).await
    }

    /// Writes `bytes` at `offset`, and fills a gap before it with zeros. A failed write may leave a
    /// part of them.
    pub async fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let bytes = bytes.to_vec();
        self.perform(move |file| file.write_at(offset, &bytes)).await
    }

    /// Truncates the file, or extends it with zeros.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        self.perform(move |file| file.set_len(len)).await
    }

    /// Makes the writes durable that had completed when this call began. A failed sync loses any part
    /// of them for good, so repeating it does not help.
    pub async fn sync(&self) -> io::Result<()> {
        let file = self.file.clone();
        let changes = file.changes();
        self.host.perform(true, move || file.sync_upto(changes)).await
    }

    async fn perform<T: Send + 'static>(
        &self,
        work: impl FnOnce(&OpenFile) -> T + Send + 'static,
    ) -> T {
        let file = self.file.clone();
        self.host.perform(false, move || work(&file)).await
    }
}
