//! The backup from which an empty replica would create its named group.

use std::{fmt, io::Read, sync::Arc};

use raft_core::{Bootstrap, Configuration, GroupId, LogPosition, driver::SnapshotFile};

use super::{
    GroupDirectory, StoreError,
    archive::Archive,
    backup::{Backup, after_gap},
};

type Open = dyn Fn() -> Result<Box<dyn Read>, StoreError> + Send + Sync;

/// A backup of one group that the application has named.
#[derive(Clone)]
pub(crate) struct BackupSource {
    name: String,
    open: Arc<Open>,
    gap: u64,
}

impl BackupSource {
    #[cfg(feature = "io")]
    pub(crate) fn of_file(path: std::path::PathBuf, gap: u64) -> Self {
        let name = path.display().to_string();
        let open: Arc<Open> = Arc::new(move || Ok(Box::new(super::backup::open_file(&path)?)));
        Self { name, open, gap }
    }
}

// `GroupConfig` is unwind safe, and opening a file changes no state of this value.
impl std::panic::UnwindSafe for BackupSource {}
impl std::panic::RefUnwindSafe for BackupSource {}

impl fmt::Debug for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// The data of a backup in a snapshot file that no journal refers to yet.
pub(crate) struct Seed {
    pub(crate) backup_id: u64,
    /// Whether the backup is a part of a restored archive.
    pub(crate) is_archived: bool,
    pub(crate) file: SnapshotFile,
    /// The position from which the start follows the clock, unless the start is fixed.
    pub(crate) earliest: Option<LogPosition>,
    /// The arguments for a bootstrap, without its members.
    pub(crate) bootstrap: Bootstrap,
}

impl GroupDirectory {
    /// Verifies the backup of the group `id`, if it has one, and copies its data to `file`. The copy is
    /// for a group that begins at `start`, if that is known.
    pub(crate) fn stage_seed(
        &self,
        id: GroupId,
        file: SnapshotFile,
        archive: Option<&Archive>,
        source: Option<&BackupSource>,
        start: Option<LogPosition>,
    ) -> Result<Option<Seed>, StoreError> {
        if let Some(backup) = archive.map(|archive| archive.open(id)).transpose()?.flatten() {
            return Ok(Some(Seed { is_archived: true, ..self.stage(id, file, backup, start)? }));
        }

        let Some(source) = source else { return Ok(None) };
        let mut backup = Backup::open((source.open)()?, &source.name)?;
        backup.meta.position = after_gap(backup.meta.position, source.gap)?;
        backup.follows_clock = true;
        self.stage(id, file, backup, start).map(Some)
    }

    fn stage(
        &self,
        id: GroupId,
        file: SnapshotFile,
        mut backup: Backup<impl Read>,
        start: Option<LogPosition>,
    ) -> Result<Seed, StoreError> {
        let backup_id = backup.id();
        let earliest = backup.earliest();
        backup.meta.position = start.unwrap_or(backup.meta.position);

        let meta = self.files(id).stage(file, backup)?;
        let bootstrap = Bootstrap::new(Configuration::default()).with_data(file.0, &meta);
        Ok(Seed { backup_id, is_archived: false, file, earliest, bootstrap })
    }
}
