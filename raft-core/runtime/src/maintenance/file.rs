//! Replacing a backup file atomically, and only by a newer backup of the same cluster.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use raft_core::SnapshotMeta;
use tempfile::NamedTempFile;

use crate::{
    Admin, Backup, Call, Error, Result,
    store::{Fs, OsFs, StoreError, read_metadata},
};

impl Admin {
    /// Writes a backup like [`Admin::backup_to`], to a file that only its owner can read.
    ///
    /// The data goes to a temporary file in the same directory. That file replaces `path` only after
    /// it has been verified and synced, so a failed call keeps an earlier backup. The call fails
    /// if `path` holds anything but an older backup of the same cluster. It blocks on the disk while it
    /// is polled, so give it a thread of its own in a latency-sensitive program.
    pub fn backup(&self, path: impl Into<PathBuf>) -> Call<Backup> {
        let admin = self.clone();
        let path = path.into();
        Call::steps(|timeout| async move {
            let mut out = BackupFile::create(&path)?;
            let name = path.display().to_string();
            let backup = admin.download(&mut out.file, &name, timeout).await?;
            out.commit(Source::Running).map(|()| backup)
        })
    }
}

/// The metadata of each group in a backup, by name.
type Contents = BTreeMap<String, SnapshotMeta>;

/// The state of the servers from which a backup was taken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Running,
    Stopped,
}

/// A private temporary file that replaces `path` on [`BackupFile::commit`], and is otherwise removed.
pub(super) struct BackupFile<'a> {
    pub(super) path: &'a Path,
    pub(super) file: NamedTempFile,
    /// The label that the backups of stopped servers get.
    pub(super) label: u64,
    directory: OsFs,
    /// The contents of `path` before the backup began.
    earlier: Contents,
}

impl<'a> BackupFile<'a> {
    pub(super) fn create(path: &'a Path) -> Result<Self> {
        // A rename would replace a device or a pipe instead of writing to it.
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            let error = io::Error::other("it exists and is not a regular file; name another path");
            return Err(Error::io(format!("write {}", path.display()), error));
        }
        let earlier = read_earlier(path)?;

        let file = tempfile::Builder::new().prefix(".backup-").tempfile_in(Self::directory(path));
        let file = file.map_err(|error| Self::cannot_write(path, error))?;
        Ok(Self { path, file, label: 0, directory: OsFs::new(Self::directory(path))?, earlier })
    }

    pub(super) fn commit(self, source: Source) -> Result<()> {
        let old = read_earlier(self.path)?;
        let new = read_metadata(self.file.path())?;
        if let Some(reason) = objection(&old, &new, source) {
            // A concurrent backup that has overtaken this one has all its writes.
            let is_overtaken =
                old != self.earlier && objection(&new, &old, Source::Stopped).is_none();
            return if is_overtaken && !new.is_empty() {
                Ok(())
            } else {
                Err(kept(self.path, &reason))
            };
        }

        let cannot_write = |error| Self::cannot_write(self.path, error);
        self.file.as_file().sync_all().map_err(cannot_write)?;
        self.file.persist(self.path).map_err(|failed| cannot_write(failed.error))?;
        self.directory.sync_dir().map_err(cannot_write)
    }

    pub(super) fn directory(path: &Path) -> &Path {
        path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(".".as_ref())
    }

    pub(super) fn cannot_write(path: &Path, error: io::Error) -> Error {
        StoreError::io("write", path.display(), error).into()
    }
}

/// Returns what a new backup at `path` would replace. Fails if that is not known to be a backup.
fn read_earlier(path: &Path) -> Result<Contents> {
    match path.metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Contents::new()),
        // Scripts create such a file with `mktemp`.
        Ok(found) if found.len() == 0 => Ok(Contents::new()),
        _ => read_metadata(path).map_err(|error| match error {
            StoreError::Backup { .. } => kept(path, "it is not a backup, or is corrupt"),
            error => error.into(),
        }),
    }
}

fn kept(path: &Path, reason: &str) -> Error {
    Error::Declined(format!(
        "{} was not replaced, because {reason}; move that file away, or name another one",
        path.display()
    ))
}

/// Returns the reason why the backup `new` must not replace `old`, if there is one.
fn objection(old: &Contents, new: &Contents, source: Source) -> Option<String> {
    if !old.is_empty() && !have_same_origin(old, new) {
        return Some("it is the backup of another cluster or group".into());
    }

    old.iter().find_map(|(name, old)| match (name.as_str(), new.get(name)) {
        (_, Some(new)) if new.position >= old.position => None,
        ("", Some(new)) => Some(format!(
            "it is newer: it ends in term {} at entry {}, and the new backup in term {} at entry {}",
            old.position.term.0,
            old.index(),
            new.position.term.0,
            new.index()
        )),
        // A running cluster lacks only the data of groups that have been deleted.
        _ if source == Source::Running => None,
        (_, Some(_)) => Some(format!("it has newer data of the group `{name}`")),
        (_, None) => Some(format!("it has the group `{name}`, which the new backup lacks")),
    })
}

fn have_same_origin(old: &Contents, new: &Contents) -> bool {
    let label = |contents: &Contents| contents.values().next().map_or(0, |meta| meta.label);
    if label(old) != 0 && label(new) != 0 {
        return label(old) == label(new);
    }

    // Earlier releases wrote no label, but a disk belongs to only one cluster.
    let mut pairs = old.iter().filter_map(|(name, old)| Some((old, new.get(name)?)));
    pairs.any(
        |(SnapshotMeta { configuration: old, .. }, SnapshotMeta { configuration: new, .. })| {
            let is_shared = |id| new.is_member(id) && new.incarnation(id) == old.incarnation(id);
            old.members().into_iter().any(is_shared)
        },
    )
}

#[cfg(test)]
mod tests {
    use raft_core::{Configuration, Incarnation, LogIndex, LogPosition, NodeId, Options, Term};

    use super::*;

    fn backup(label: u64, disk: u64, groups: &[(&str, u64)]) -> Contents {
        let members = Configuration::with_lives([(NodeId(1), Incarnation(disk))]).unwrap();
        let group = |&(name, index): &(&str, u64)| {
            let position = LogPosition::new(Term(1), LogIndex(index));
            let mut meta =
                SnapshotMeta::empty(position, members.clone(), Options::default().settings(), 0);
            meta.label = label;
            (name.to_owned(), meta)
        };
        groups.iter().map(group).collect()
    }

    #[test]
    fn the_label_or_else_a_shared_disk_shows_the_same_cluster() {
        let replaces = |old, new| objection(&old, &new, Source::Running).is_none();
        let single = |label, disk| backup(label, disk, &[("", 5)]);

        assert!(replaces(single(7, 1), single(7, 2)));
        assert!(!replaces(single(7, 1), single(8, 1)));
        assert!(replaces(single(0, 1), single(7, 1)));
        assert!(!replaces(single(0, 1), single(7, 2)));
        assert!(!replaces(backup(7, 1, &[("a", 5)]), backup(8, 2, &[])));
    }

    #[test]
    fn only_a_running_cluster_may_have_dropped_a_group() {
        let old = backup(7, 1, &[("a", 5), ("b", 5)]);
        for new in [backup(7, 1, &[("a", 6)]), backup(7, 1, &[("a", 6), ("b", 4)])] {
            assert_eq!(objection(&old, &new, Source::Running), None);
            assert!(objection(&old, &new, Source::Stopped).unwrap().contains("`b`"));
        }
    }
}
