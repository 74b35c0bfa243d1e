//! The snapshot files of one group.
//!
//! A snapshot file counts only once the group's state record refers to it, so it is written under
//! its final name. Other snapshot files that a crash leaves are removed at the next start.

use std::io::{ErrorKind, Read};

use bytes::Bytes;
use raft_core::{
    LogPosition, SnapshotMeta,
    driver::{FileWork, NoBackup, SnapshotFile},
    rsm::{Format, ImageError, MachineHalf, Renumbering},
    server::NOTE_FILE,
};

use super::{
    SnapshotScrub, StorageOptions, StoreError,
    backup::{self, Backup, RESTORED_FILE},
    dir::{Dir, File, Lifetime},
    format::FORMAT_FILE,
    repair::check_present,
};

/// The snapshot files of one group.
#[derive(Debug)]
pub struct Snapshots {
    dir: Dir,
    options: StorageOptions,
    /// The file that is being received.
    incoming: Option<(SnapshotFile, File)>,
}

impl Snapshots {
    pub(super) const fn new(dir: Dir, options: StorageOptions) -> Self {
        Self { dir, options, incoming: None }
    }

    /// Returns separate access to the same files, for another thread.
    pub(crate) fn reopen(&self) -> Self {
        Self::new(self.dir.clone(), self.options)
    }

    /// Writes a snapshot durably, or removes what it wrote if that fails.
    pub fn save(
        &mut self,
        file: SnapshotFile,
        pieces: impl Iterator<Item = Bytes>,
    ) -> Result<(), StoreError> {
        self.write(file, pieces, Lifetime::Durable)
    }

    pub(crate) fn write(
        &self,
        file: SnapshotFile,
        pieces: impl Iterator<Item = Bytes>,
        lifetime: Lifetime,
    ) -> Result<(), StoreError> {
        let check = |len| self.check_room(file, len);
        self.dir.write_checked(&file.to_string(), pieces.map(Ok), lifetime, check)
    }

    /// Fails if writing `len` bytes would take the last space, which the log needs more urgently.
    fn check_room(&self, file: SnapshotFile, len: usize) -> Result<(), StoreError> {
        let reserved = self.options.reserve_bytes.min(self.options.segment_bytes);
        if self.free_bytes() < reserved.saturating_add(len as u64) {
            let path = self.dir.path(&file.to_string());
            return Err(StoreError::io("write", path, ErrorKind::StorageFull.into()));
        }
        Ok(())
    }

    fn free_bytes(&self) -> u64 {
        // If the free space is unknown, a write that fails reports the problem.
        self.dir.0.free_bytes().unwrap_or(u64::MAX)
    }

    /// Performs a file operation of a snapshot transfer, and returns the data if it is a read.
    pub fn transfer(&mut self, work: &FileWork) -> Result<Bytes, StoreError> {
        match work {
            FileWork::Read { file, offset, len, .. } => {
                return self.read_piece(*file, *offset, *len);
            }
            // A torn note fails its checksum, which only restarts the transfer.
            FileWork::Note(note) => self.dir.write(NOTE_FILE, [Ok(note)])?,
            FileWork::Write { file, offset, bytes } => {
                self.check_room(*file, bytes.len())?;
                self.incoming(*file)?.write(*offset, bytes)?;
            }
            FileWork::Finish(file) => {
                let synced = self.incoming(*file)?.sync().and_then(|()| self.dir.sync());
                self.incoming = None;
                // After a failed sync the data only appears to be there, so it must not be resumed.
                synced.inspect_err(|_| drop(self.dir.remove(&file.to_string())))?;
            }
        }
        Ok(Bytes::new())
    }

    fn incoming(&mut self, file: SnapshotFile) -> Result<&File, StoreError> {
        let open = match self.incoming.take() {
            Some((name, open)) if name == file => open,
            _ => self.dir.open_or_create(&file.to_string())?,
        };
        Ok(&self.incoming.insert((file, open)).1)
    }

    /// Reads `len` bytes of a snapshot file.
    pub fn read_piece(
        &mut self,
        file: SnapshotFile,
        offset: u64,
        len: u32,
    ) -> Result<Bytes, StoreError> {
        Ok(self.dir.open(&file.to_string())?.read(offset, len.into())?.into())
    }

    /// Verifies the next piece of a snapshot file. Returns the file as the error if it is missing,
    /// unreadable or corrupt.
    pub fn scrub(&self, scrub: SnapshotScrub) -> Result<SnapshotScrub, SnapshotFile> {
        scrub.step(&self.dir)
    }

    /// Removes the file `name` if it exists.
    pub fn remove(&mut self, name: &str) -> Result<(), StoreError> {
        // An open file would keep its space.
        if self.incoming.as_ref().is_some_and(|(file, _)| name.parse() == Ok(*file)) {
            self.incoming = None;
        }
        self.dir.remove(name)
    }

    /// Loads the snapshot `meta` from `file` into the state machine.
    pub fn install<F: Format>(
        &mut self,
        machine: &mut MachineHalf<F>,
        meta: &SnapshotMeta,
        file: Option<SnapshotFile>,
    ) -> Result<(), StoreError> {
        let name = file.map(|file| file.to_string());
        // A superseded snapshot may have been removed, and the state machine then ignores the data.
        let file = name.as_ref().map(|name| self.dir.find(name)).transpose()?.flatten();

        let mut offset = 0;
        let mut failure = None;
        let pieces = std::iter::from_fn(|| {
            let piece = match file.as_ref()?.read_piece(offset) {
                Ok(piece) => piece,
                Err(error) => {
                    failure = Some(error);
                    return None;
                }
            };
            offset += piece.len() as u64;
            (!piece.is_empty()).then(|| piece.into())
        });
        let Err(error) = machine.install_from_pieces(meta, pieces) else { return Ok(()) };

        let path = self.dir.path(name.as_deref().unwrap_or_default());
        Err(failure.unwrap_or_else(|| match error {
            ImageError::Damaged => StoreError::corrupt(path, "the snapshot is missing or corrupt"),
            error => StoreError::other(format!("cannot load the snapshot {path}: {error}")),
        }))
    }

    /// If a restore has left a backup, verifies it, copies its data to `file` for the log index
    /// after the gap, and returns the metadata of that copy.
    pub fn stage_backup(&mut self, file: SnapshotFile) -> Result<Option<SnapshotMeta>, StoreError> {
        backup::restored(&self.dir)?.map(|backup| self.stage(file, backup)).transpose()
    }

    /// Returns the position from which the start of a restored cluster follows the clock, if it does.
    pub(crate) fn earliest_start(&self) -> Result<Option<LogPosition>, StoreError> {
        Ok(backup::restored(&self.dir)?.and_then(|backup| backup.earliest()))
    }

    /// Repeats [`Snapshots::stage_backup`] for a cluster that starts at `start`.
    pub(crate) fn restage_backup(
        &mut self,
        file: SnapshotFile,
        start: LogPosition,
    ) -> Result<SnapshotMeta, StoreError> {
        let missing = || self.dir.corrupt(RESTORED_FILE, "the file is missing");
        let mut backup = backup::restored(&self.dir)?.ok_or_else(missing)?;
        backup.meta.position = start;
        self.stage(file, backup)
    }

    /// Verifies `backup`, whose metadata has the position after the gap, copies its data to `file`,
    /// and returns the metadata of that copy.
    pub(super) fn stage(
        &mut self,
        file: SnapshotFile,
        backup: Backup<impl Read>,
    ) -> Result<SnapshotMeta, StoreError> {
        let name = backup.name.clone();
        let mut meta = backup.meta.clone();

        let mut renumbering = Renumbering::new(meta.size_bytes, meta.index());
        let corrupt = |_| backup::invalid(&name, NoBackup::Damaged);
        let pieces = backup.map(|piece| renumbering.convert(piece?.into()).map_err(corrupt));
        self.dir.write(&file.to_string(), pieces)?;

        let data = renumbering.digest();
        meta.digest = data.finish();
        meta.size_bytes = data.len_bytes();
        Ok(meta)
    }

    /// Returns whether a restore has left a backup.
    pub(crate) fn has_backup(&self) -> Result<bool, StoreError> {
        Ok(backup::restored(&self.dir)?.is_some())
    }

    /// Removes the backup that a restore has left, once the cluster has been bootstrapped.
    pub fn remove_backup(&mut self) -> Result<(), StoreError> {
        self.dir.remove(RESTORED_FILE)
    }

    /// Returns the size of all files in the data directory, if the file system can measure it.
    pub(crate) fn used_bytes(&self) -> Option<u64> {
        self.dir.0.used_bytes()
    }

    /// Returns whether the disk has more free space than the reserve, or an error if the directory
    /// was deleted or replaced, or has lost its file `FORMAT`.
    pub fn has_room(&mut self) -> Result<bool, StoreError> {
        // Other errors, such as a lack of file descriptors, say nothing about the directory.
        if matches!(self.dir.find(FORMAT_FILE), Ok(None))
            || matches!(self.dir.0.exists(), Ok(false))
        {
            check_present(&self.dir)?;
            return Err(self.dir.corrupt(FORMAT_FILE, "the file is missing"));
        }
        Ok(self.free_bytes() > self.options.reserve_bytes)
    }
}
