//! Restoring a backup, which is a snapshot's metadata and data in one file.

use std::{io::Read, sync::Arc};

use raft_core::{
    ClusterId, GroupId, LogIndex, LogPosition, SnapshotMeta, Term, chunk::SnapshotDigest,
    driver::NoBackup,
};

use super::{
    Fs, FsLock, StoreError,
    archive::ARCHIVE_MAGIC,
    dir::{Dir, File, PIECE_BYTES, Reader},
};

/// The first bytes of a backup.
pub const BACKUP_MAGIC: &[u8] = b"kv-backup 1\n";
/// The first bytes of a restored backup whose position is still to [follow the clock](follow_clock).
pub(super) const RESTORED_MAGIC: &[u8] = b"kv-backup 2\n";
/// The amount by which a restore or recovery advances the log index and the term if the clock is
/// behind them. A cluster that appends 100,000 entries per second needs 115 days to use it up.
pub const DEFAULT_GAP: u64 = 1_000_000_000_000;
/// The highest index and term at which a cluster may start. It leaves half of their range.
const START_MAX: u64 = 1 << 61;
/// The backup from which a restored directory bootstraps its cluster. Its metadata has the position
/// after the gap, and its data still has the original index.
pub(super) const RESTORED_FILE: &str = "founding";
pub(super) const RESTORING_FILE: &str = "founding.new";

/// Returns the number that names the origin of a backup in [`SnapshotMeta::label`], which is 0 in the
/// runtime's snapshots. `group` is the named group of a backup that has no other.
pub(crate) fn backup_label(cluster: ClusterId, group: Option<GroupId>) -> u64 {
    cluster.0 ^ group.map_or(0, |group| group.0)
}

/// Returns the earliest position at which a new cluster starts if it keeps the log up to `kept`.
pub(crate) fn after_gap(kept: LogPosition, gap: u64) -> Result<LogPosition, StoreError> {
    let gap_max = START_MAX.saturating_sub(kept.index.0.max(kept.term.0));
    if gap > gap_max {
        return Err(StoreError::other(format!(
            "the gap {gap} is too large; use at most {gap_max}"
        )));
    }
    Ok(LogPosition::new(Term(kept.term.0 + gap), LogIndex(kept.index.0 + gap)))
}

/// Returns the position at which a cluster with old data starts: the microseconds since 1970.
///
/// No log grows as fast as that number, so the position is above those of all earlier clusters, even
/// of those that have left no trace in the data. It stays exact in a 64-bit float until 2255.
pub(crate) fn follow_clock(earliest: LogPosition, unix_ms: u64) -> LogPosition {
    let now = unix_ms.saturating_mul(1_000).min(START_MAX);
    // A clock that is behind the data, or was never set, says nothing about earlier clusters.
    let advance = |old: u64| if now > old.max(DEFAULT_GAP) { now } else { old + DEFAULT_GAP };
    LogPosition::new(Term(advance(earliest.term.0)), LogIndex(advance(earliest.index.0)))
}

#[cfg(feature = "io")]
pub(super) fn open_file(path: &std::path::Path) -> Result<std::fs::File, StoreError> {
    std::fs::File::open(path).map_err(|error| StoreError::io("open", path.display(), error))
}

/// Checks the file `backup`, and returns its metadata.
#[cfg(feature = "io")]
pub(crate) fn verify(backup: &std::path::Path) -> Result<SnapshotMeta, StoreError> {
    let mut backup = Backup::open(open_file(backup)?, &backup.display().to_string())?;
    backup.try_for_each(|piece| piece.map(drop))?;
    Ok(backup.meta)
}

/// Prepares the empty directory `dir`, so that its server bootstraps a cluster with the data of the
/// file `backup`. Do this for every initial member. Returns the backup's metadata.
#[cfg(feature = "io")]
pub fn restore(
    backup: impl AsRef<std::path::Path>,
    dir: impl AsRef<std::path::Path>,
) -> Result<SnapshotMeta, StoreError> {
    restore_file(backup.as_ref(), dir.as_ref(), 0)
}

#[cfg(feature = "io")]
pub(crate) fn restore_file(
    backup: &std::path::Path,
    dir: &std::path::Path,
    gap: u64,
) -> Result<SnapshotMeta, StoreError> {
    // Check the arguments first, so that bad ones leave no directory behind.
    after_gap(verify(backup)?.position, gap)?;
    let name = backup.display().to_string();
    let fs = Arc::new(super::OsFs::new(dir)?);
    write_restored(open_file(backup)?, &name, fs, gap, RESTORED_MAGIC)
}

/// Does the same as `restore` for any reader and directory, but the log continues exactly `gap` after
/// the backup, whatever the clock shows. Errors call the backup `name`.
pub fn restore_into(
    backup: impl Read,
    name: &str,
    fs: Arc<dyn Fs>,
    gap: u64,
) -> Result<SnapshotMeta, StoreError> {
    write_restored(backup, name, fs, gap, BACKUP_MAGIC)
}

fn write_restored(
    backup: impl Read,
    name: &str,
    fs: Arc<dyn Fs>,
    gap: u64,
    magic: &[u8],
) -> Result<SnapshotMeta, StoreError> {
    let dir = Dir(fs);
    let _lock = lock_empty(&dir)?;

    let backup = Backup::open(backup, name)?;
    let meta = backup.meta.clone();
    let mut start = meta.clone();
    start.position = after_gap(meta.position, gap)?;

    dir.write(RESTORING_FILE, [Ok(start.backup_head(magic))].into_iter().chain(backup))?;
    dir.rename(RESTORING_FILE, RESTORED_FILE)?;
    Ok(meta)
}

/// Locks a directory that has nothing but the remains of an interrupted restore.
pub(super) fn lock_empty(dir: &Dir) -> Result<FsLock, StoreError> {
    let lock = dir.lock()?;
    match dir.list()?.into_iter().find(|name| name != RESTORING_FILE) {
        Some(name) => Err(StoreError::NotEmpty { dir: dir.0.path(), name }),
        None => Ok(lock),
    }
}

/// An iterator over the data of a backup, which ends with an error if the data is corrupt.
pub(super) struct Backup<R> {
    pub(super) meta: SnapshotMeta,
    /// Whether the position in `meta` is only the earliest one for [`follow_clock`].
    pub(super) follows_clock: bool,
    reader: R,
    pub(super) name: String,
    digest: SnapshotDigest,
    /// Whether other data follows the backup.
    is_embedded: bool,
}

pub(super) fn invalid(name: &str, cause: NoBackup) -> StoreError {
    StoreError::Backup { file: name.into(), cause: cause.to_string() }
}

/// Reads `len` bytes, or fewer at the end of the file.
pub(super) fn read_up_to(reader: impl Read, name: &str, len: u64) -> Result<Vec<u8>, StoreError> {
    let mut out = Vec::with_capacity(len.min(PIECE_BYTES) as usize);
    reader.take(len).read_to_end(&mut out).map_err(|error| StoreError::io("read", name, error))?;
    Ok(out)
}

impl<R: Read> Backup<R> {
    pub(super) fn open(mut reader: R, name: &str) -> Result<Self, StoreError> {
        let head = read_up_to(&mut reader, name, BACKUP_MAGIC.len() as u64 + 4)?;
        if head.starts_with(ARCHIVE_MAGIC) {
            let cause = "it holds the named groups of a `Runtime`, and not a single group".into();
            return Err(StoreError::Backup { file: name.into(), cause });
        }

        let follows_clock = head.starts_with(RESTORED_MAGIC);
        let magic = if follows_clock { RESTORED_MAGIC } else { BACKUP_MAGIC };
        let len = head.strip_prefix(magic).ok_or_else(|| invalid(name, NoBackup::Unknown))?;
        let len = len.first_chunk().map_or(0, |len| u32::from_le_bytes(*len));
        let meta = read_up_to(&mut reader, name, u64::from(len).min(4 * PIECE_BYTES))?;
        let meta =
            SnapshotMeta::decode(meta.into()).map_err(|_| invalid(name, NoBackup::Damaged))?;

        Ok(Self {
            meta,
            follows_clock,
            reader,
            name: name.into(),
            digest: SnapshotDigest::new(),
            is_embedded: false,
        })
    }

    /// Opens a backup within an archive, and reads no further than its end.
    pub(super) fn embedded(reader: R, name: &str) -> Result<Self, StoreError> {
        Ok(Self { is_embedded: true, ..Self::open(reader, name)? })
    }

    /// Returns a number that tells backups apart, and the same backup with different starts.
    pub(super) fn id(&self) -> u64 {
        SnapshotDigest::of(&self.meta.encode()) ^ u64::from(self.follows_clock)
    }

    /// Returns the position from which the start follows the clock, unless the start is fixed.
    pub(super) fn earliest(&self) -> Option<LogPosition> {
        self.follows_clock.then_some(self.meta.position)
    }

    fn next_piece(&mut self) -> Result<Option<Vec<u8>>, StoreError> {
        let left = self.meta.size_bytes.saturating_sub(self.digest.len_bytes());
        let len = if self.is_embedded { left.min(PIECE_BYTES) } else { PIECE_BYTES };
        let piece = read_up_to(&mut self.reader, &self.name, len)?;
        self.digest.update(&piece);

        let read_bytes = self.digest.len_bytes();
        let SnapshotMeta { size_bytes, digest, .. } = self.meta;
        match piece.len() {
            0 if read_bytes == size_bytes && self.digest.finish() == digest => Ok(None),
            1.. if read_bytes <= size_bytes => Ok(Some(piece)),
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

/// Returns the error for a directory without a log, in which no node may be created.
pub(super) fn no_cluster(dir: &Dir) -> StoreError {
    match dir.find(RESTORED_FILE) {
        Ok(Some(_)) => StoreError::NotBootstrapped { dir: dir.0.path() },
        Ok(None) => StoreError::NoData { dir: dir.0.path() },
        Err(error) => error,
    }
}

/// Opens the backup that a restore has left in `dir`, if there is one.
pub(super) fn restored(dir: &Dir) -> Result<Option<Backup<Reader>>, StoreError> {
    let reader = dir.find(RESTORED_FILE)?.map(File::into_reader).transpose()?;
    reader.map(|reader| Backup::open(reader, &dir.path(RESTORED_FILE))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_follows_the_clock_unless_that_is_behind() {
        const NOW_MS: u64 = 1_800_000_000_000;
        let start = |old, unix_ms| {
            let start = follow_clock(LogPosition::new(Term(old), LogIndex(old)), unix_ms);
            assert_eq!(start.term.0, start.index.0);
            start.index.0
        };

        assert_eq!(start(5, NOW_MS), NOW_MS * 1_000);
        assert_eq!(start(NOW_MS * 1_000 + 5, NOW_MS + 1), NOW_MS * 1_000 + 1_000);
        assert_eq!(start(NOW_MS * 1_000, NOW_MS - 1), NOW_MS * 1_000 + DEFAULT_GAP);
        assert_eq!(start(5, 60_000), 5 + DEFAULT_GAP, "this clock was never set");
    }
}
