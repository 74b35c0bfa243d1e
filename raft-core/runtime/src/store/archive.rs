//! Backups of all named groups of a cluster, which hold one ordinary backup for each group.

use std::{collections::BTreeMap, io::Read, sync::Arc};

use raft_core::{GroupId, chunk::SnapshotDigest, driver::NoBackup};

use super::{
    Fs, Storage, StoreError,
    backup::{Backup, RESTORED_FILE, invalid, read_up_to},
    dir::{Dir, Reader},
    group_id,
};

/// The first bytes of an archive. They have the same length as the magic of an ordinary backup.
pub(crate) const ARCHIVE_MAGIC: &[u8] = b"kv-groups 1\n";
/// The last bytes of an archive, in place of the length of another name.
pub(crate) const ARCHIVE_END: &[u8] = &[0];
/// A restored archive, from the first start of its host until its groups have been created. A repair
/// keeps it, because each group in it has its own checksum.
pub(super) const ARCHIVE_FILE: &str = "founding.groups";

/// Returns the bytes that precede the backup of the group `name`, which has 1 to 255 bytes.
pub(crate) fn archive_label(name: &str) -> Vec<u8> {
    let checksum = crc32fast::hash(name.as_bytes());
    [&[name.len() as u8], name.as_bytes(), &checksum.to_le_bytes()].concat()
}

/// Reads the first bytes of the file `file`, and returns whether they are those of an archive.
pub(super) fn read_magic(reader: impl Read, file: &str) -> Result<bool, StoreError> {
    Ok(read_up_to(reader, file, ARCHIVE_MAGIC.len() as u64)? == ARCHIVE_MAGIC)
}

/// Returns the name of the next group, or `None` at the end of the archive.
pub(super) fn read_label(mut reader: impl Read, file: &str) -> Result<Option<String>, StoreError> {
    let corrupt = || invalid(file, NoBackup::Damaged);
    let mut label = read_up_to(&mut reader, file, 1)?;
    let len = usize::from(*label.first().ok_or_else(corrupt)?);
    label.extend(read_up_to(reader, file, len as u64 + 4)?);
    if label == ARCHIVE_END {
        return Ok(None);
    }

    let name = label.get(1..=len).and_then(|name| str::from_utf8(name).ok());
    let name = name.filter(|name| archive_label(name) == label).ok_or_else(corrupt)?;
    Ok(Some(name.into()))
}

/// A group in a restored archive.
#[derive(Clone)]
pub(crate) struct ArchivedGroup {
    pub(crate) name: String,
    pub(crate) backup_id: u64,
    offset: u64,
}

/// The archive in a data directory.
#[derive(Clone)]
pub(crate) struct Archive {
    fs: Arc<dyn Fs>,
    pub(crate) groups: Arc<BTreeMap<GroupId, ArchivedGroup>>,
}

impl Storage {
    /// Returns the archive that a restore has left, if any. Only the labels are verified here.
    pub(crate) fn open_archive(&self) -> Result<Option<Archive>, StoreError> {
        let dir = &self.home;
        // Under its first name, the file keeps the server of a single group from starting empty.
        if let Some(file) = dir.find(RESTORED_FILE)? {
            let path = dir.path(RESTORED_FILE);
            if !read_magic(file.into_reader()?, &path)? {
                let cause = "it is not a backup of all groups; restore a single group with `GroupConfig::restore`";
                return Err(StoreError::Backup { file: path, cause: cause.into() });
            }
            dir.rename(RESTORED_FILE, ARCHIVE_FILE)?;
        }
        Archive::find(dir)
    }
}

impl Archive {
    pub(super) fn find(dir: &Dir) -> Result<Option<Self>, StoreError> {
        let Some(file) = dir.find(ARCHIVE_FILE)? else { return Ok(None) };

        let path = dir.path(ARCHIVE_FILE);
        let mut reader = file.into_reader()?;
        reader.skip(ARCHIVE_MAGIC.len() as u64);
        let mut groups = BTreeMap::new();
        while let Some(name) = read_label(&mut reader, &path)? {
            let offset = reader.offset();
            let backup = Backup::embedded(&mut reader, &path)?;
            let (backup_id, size_bytes) = (backup.id(), backup.meta.size_bytes);
            reader.skip(size_bytes);
            groups.insert(group_id(&name), ArchivedGroup { name, backup_id, offset });
        }
        Ok(Some(Self { fs: Arc::clone(&dir.0), groups: Arc::new(groups) }))
    }

    /// Returns a number that is equal on all hosts that have restored the same archive and gap.
    pub(crate) fn id(&self) -> u64 {
        let mut digest = SnapshotDigest::new();
        for (id, group) in self.groups.iter() {
            digest.update(&id.0.to_le_bytes());
            digest.update(&group.backup_id.to_le_bytes());
        }
        digest.finish()
    }

    /// Opens the backup of the group `id`, unless the archive lacks it or has been removed.
    pub(super) fn open(&self, id: GroupId) -> Result<Option<Backup<Reader>>, StoreError> {
        let dir = Dir(Arc::clone(&self.fs));
        let Some(group) = self.groups.get(&id) else { return Ok(None) };
        let Some(file) = dir.find(ARCHIVE_FILE)? else { return Ok(None) };

        let mut reader = file.into_reader()?;
        reader.skip(group.offset);
        Backup::embedded(reader, &dir.path(ARCHIVE_FILE)).map(Some)
    }

    pub(crate) fn remove(&self) -> Result<(), StoreError> {
        Dir(Arc::clone(&self.fs)).remove(ARCHIVE_FILE)
    }
}
