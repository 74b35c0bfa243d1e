//! Restoring a backup, which is a snapshot's metadata and data in one file.

use std::{io::Read, sync::Arc};

use raft_core::{SnapshotMeta, chunk::SnapshotDigest, driver::NoBackup};

use super::{
    Fs, StoreError,
    dir::{Dir, File, PIECE_BYTES},
};

/// The first bytes of a backup.
pub const BACKUP_MAGIC: &[u8] = b"kv-backup 1\n";
/// The backup from which a restored directory bootstraps its cluster.
pub(super) const RESTORED_FILE: &str = "founding";
pub(super) const RESTORING_FILE: &str = "founding.new";

/// Prepares the empty directory `dir`, so that its server bootstraps a cluster with the data of the
/// file `backup`. Do this for every initial member. Returns the backup's metadata.
#[cfg(feature = "io")]
pub fn restore(
    backup: impl AsRef<std::path::Path>,
    dir: impl AsRef<std::path::Path>,
) -> Result<SnapshotMeta, StoreError> {
    let name = backup.as_ref().display().to_string();
    let open = || std::fs::File::open(&backup).map_err(|it| StoreError::io("open", &name, it));
    // Verify the backup first, so that a bad one leaves no directory behind.
    Backup::open(open()?, &name)?.try_for_each(|piece| piece.map(drop))?;
    restore_into(open()?, &name, Arc::new(super::OsFs::new(dir)?))
}

/// Does the same as `restore` for any reader and directory. Errors call the backup `name`.
pub fn restore_into(
    backup: impl Read,
    name: &str,
    fs: Arc<dyn Fs>,
) -> Result<SnapshotMeta, StoreError> {
    let dir = Dir(fs);
    let _lock = dir.lock()?;
    if let Some(name) = dir.list()?.into_iter().find(|name| name != RESTORING_FILE) {
        return Err(StoreError::NotEmpty { dir: dir.0.path(), name });
    }
    let backup = Backup::open(backup, name)?;
    let meta = backup.meta.clone();
    dir.write(RESTORING_FILE, [Ok(meta.backup_head(BACKUP_MAGIC))].into_iter().chain(backup))?;
    dir.rename(RESTORING_FILE, RESTORED_FILE)?;
    Ok(meta)
}

/// An iterator over the data of a backup, which ends with an error if the data is corrupt.
pub(super) struct Backup<R> {
    pub(super) meta: SnapshotMeta,
    reader: R,
    name: String,
    digest: SnapshotDigest,
}

fn invalid(name: &str, why: NoBackup) -> StoreError {
    StoreError::Backup { file: name.into(), cause: why.to_string() }
}

/// Reads `len` bytes, or fewer at the end of the file.
fn read_up_to(reader: impl Read, name: &str, len: u64) -> Result<Vec<u8>, StoreError> {
    let mut out = Vec::with_capacity(len.min(PIECE_BYTES) as usize);
    reader.take(len).read_to_end(&mut out).map_err(|error| StoreError::io("read", name, error))?;
    Ok(out)
}

impl<R: Read> Backup<R> {
    pub(super) fn open(mut reader: R, name: &str) -> Result<Self, StoreError> {
        let head = read_up_to(&mut reader, name, BACKUP_MAGIC.len() as u64 + 4)?;
        let len =
            head.strip_prefix(BACKUP_MAGIC).ok_or_else(|| invalid(name, NoBackup::Unknown))?;
        let len = len.first_chunk().map_or(0, |len| u32::from_le_bytes(*len));
        let meta = read_up_to(&mut reader, name, u64::from(len).min(4 * PIECE_BYTES))?;
        let meta =
            SnapshotMeta::decode(meta.into()).map_err(|_| invalid(name, NoBackup::Damaged))?;
        Ok(Self { meta, reader, name: name.into(), digest: SnapshotDigest::new() })
    }

    fn next_piece(&mut self) -> Result<Option<Vec<u8>>, StoreError> {
        let piece = read_up_to(&mut self.reader, &self.name, PIECE_BYTES)?;
        self.digest.update(&piece);
        let (found, meta) = ((self.digest.len_bytes(), self.digest.finish()), &self.meta);
        match piece.len() {
            0 if found == (meta.size_bytes, meta.digest) => Ok(None),
            1.. if found.0 <= meta.size_bytes => Ok(Some(piece)),
            _ => Err(invalid(&self.name, NoBackup::Damaged)),
        }
    }
}

impl<R: Read> Iterator for Backup<R> {
    type Item = Result<Vec<u8>, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_piece().transpose()
    }
}

/// Opens the backup that a restore has left in `dir`, if there is one.
pub(super) fn restored(dir: &Dir) -> Result<Option<Backup<impl Read>>, StoreError> {
    let reader = dir.find(RESTORED_FILE)?.map(File::into_reader).transpose()?;
    reader.map(|reader| Backup::open(reader, &dir.path(RESTORED_FILE))).transpose()
}
