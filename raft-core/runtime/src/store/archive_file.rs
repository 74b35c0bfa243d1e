//! Verifying and restoring an archive of named groups that is a file.

use std::{collections::BTreeMap, fs::File, io::BufReader, iter::once, path::Path, sync::Arc};

use raft_core::{GroupId, SnapshotMeta};

use super::{
    BACKUP_MAGIC, OsFs, StoreError, after_gap,
    archive::{ARCHIVE_END, ARCHIVE_MAGIC, Archive, archive_label, read_label, read_magic},
    backup::{Backup, RESTORED_FILE, RESTORED_MAGIC, RESTORING_FILE, lock_empty, open_file},
    dir::Dir,
};

impl Archive {
    /// Returns the pieces of the ordinary backup of the group `id`, if the archive has it. The
    /// copy gets this `label`.
    pub(crate) fn copy(
        &self,
        id: GroupId,
        label: u64,
    ) -> Result<Option<impl Iterator<Item = Result<Vec<u8>, StoreError>> + use<>>, StoreError> {
        let with_head = |mut backup: Backup<_>| {
            backup.meta.label = label;
            once(Ok(backup.meta.backup_head(BACKUP_MAGIC))).chain(backup)
        };
        Ok(self.open(id)?.map(with_head))
    }
}

pub(crate) fn is_archive(path: &Path) -> Result<bool, StoreError> {
    read_magic(open_file(path)?, &path.display().to_string())
}

/// Calls `visit` with the name and the backup of each group. It must read the whole backup.
pub(super) fn for_each_group<E: From<StoreError>>(
    path: &Path,
    mut visit: impl FnMut(&str, Backup<&mut BufReader<File>>) -> Result<(), E>,
) -> Result<(), E> {
    let file = path.display().to_string();
    let mut reader = BufReader::new(open_file(path)?);
    read_magic(&mut reader, &file)?;

    while let Some(name) = read_label(&mut reader, &file)? {
        visit(&name, Backup::embedded(&mut reader, &file)?)?;
    }
    Ok(())
}

/// Returns the metadata of each group in a backup by name, without reading the data. The backup of a
/// single group has the empty name.
pub(crate) fn read_metadata(path: &Path) -> Result<BTreeMap<String, SnapshotMeta>, StoreError> {
    let file = path.display().to_string();
    let mut reader = BufReader::new(open_file(path)?);
    if !read_magic(&mut reader, &file)? {
        return Ok([(String::new(), Backup::open(open_file(path)?, &file)?.meta)].into());
    }

    let mut groups = BTreeMap::new();
    while let Some(name) = read_label(&mut reader, &file)? {
        let meta = Backup::embedded(&mut reader, &file)?.meta;
        let skipped = reader.seek_relative(i64::try_from(meta.size_bytes).unwrap_or(i64::MAX));
        skipped.map_err(|error| StoreError::io("read", &file, error))?;
        groups.insert(name, meta);
    }
    Ok(groups)
}

/// Checks the archive at `path`, and returns the metadata of its groups.
pub(crate) fn verify_archive(path: &Path) -> Result<Vec<SnapshotMeta>, StoreError> {
    let mut groups = Vec::new();
    for_each_group(path, |_, mut backup| {
        groups.push(backup.meta.clone());
        backup.try_for_each(|piece| piece.map(drop))
    })?;
    Ok(groups)
}

/// Copies the archive at `path` into the empty directory `dir`, with each group after the `gap`.
pub(crate) fn restore_archive(
    path: &Path,
    dir: &Path,
    gap: u64,
) -> Result<Vec<SnapshotMeta>, StoreError> {
    // Check the arguments first, so that bad ones leave no directory behind.
    let groups = verify_archive(path)?;
    for meta in &groups {
        after_gap(meta.position, gap)?;
    }

    let dir = Dir(Arc::new(OsFs::new(dir)?));
    let _lock = lock_empty(&dir)?;

    let file = dir.create(RESTORING_FILE)?;
    let mut offset = 0;
    let mut append = |bytes: &[u8]| -> Result<(), StoreError> {
        file.write(offset, bytes)?;
        offset += bytes.len() as u64;
        Ok(())
    };
    append(ARCHIVE_MAGIC)?;
    for_each_group(path, |name, mut backup| {
        let mut start = backup.meta.clone();
        start.position = after_gap(start.position, gap)?;
        append(&[archive_label(name), start.backup_head(RESTORED_MAGIC)].concat())?;
        backup.try_for_each(|piece| append(&piece?))
    })?;
    append(ARCHIVE_END)?;

    file.sync()?;
    dir.rename(RESTORING_FILE, RESTORED_FILE)?;
    Ok(groups)
}
