//! The host's work on its data directory: saving and reading the log, and regular checks.

use std::{
    mem,
    sync::{Arc, Mutex},
};

use raft_core::{
    GroupId, Input, Instant, ReadEntries,
    driver::{SnapshotFile, StoredSnapshot},
};

use super::saves::{Save, Saved};
use crate::{
    engine::{Queue, Work, group::Group, metrics::Histogram},
    store::{GroupDirectory, SnapshotScrub, Snapshots, Storage, StoreError, is_named},
    util::lock,
};

/// The interval between checks of the free space, and between steps of the scrub.
const CHECK_INTERVAL_NS: u64 = 1_000_000_000;
/// The interval between measurements of the data directory, which may have thousands of files.
const MEASURE_INTERVAL_NS: u64 = 5 * CHECK_INTERVAL_NS;

/// The result of work that [`Disk`] has created.
pub(super) type DiskResult = Result<DiskDone, StoreError>;

pub(super) enum DiskDone {
    Saved(Saved),
    Read(Input),
    Scrubbed,
    /// Whether the disk has room, the progress in a group's snapshot or its corrupt file, and the
    /// size of the data directory if it was measured.
    Checked(bool, Option<(GroupId, Result<SnapshotScrub, SnapshotFile>)>, Option<u64>),
    /// The replica that replaces the ended one during a repair.
    Replaced(crate::Result<Box<dyn Group>>),
    /// The work needs no reaction.
    Other,
}

pub(super) struct Disk {
    pub(super) storage: Arc<Mutex<Storage>>,
    files: Arc<Mutex<Snapshots>>,
    directory: GroupDirectory,
    /// The path of the data directory.
    path: String,
    pub(super) is_quick: bool,
    pub(super) next_save: Save,
    saving_since: Option<Instant>,
    /// When to scrub and to check the free space next. `None` while that work is in flight.
    scrub_at: Option<Instant>,
    check_at: Option<Instant>,
    /// The lowest id of the group whose snapshot the scrub reads next, and its progress there.
    pub(super) next_to_scrub: GroupId,
    snapshot_scrub: Option<SnapshotScrub>,
    measure_at: Instant,
    pub(super) used_bytes: Option<u64>,
    pub(super) saves: Histogram,
}

impl Disk {
    pub(super) fn new(storage: Storage, group: GroupId) -> Self {
        Self {
            files: Arc::new(Mutex::new(storage.files(group))),
            directory: storage.group_directory(),
            path: storage.path(),
            is_quick: !storage.blocks(),
            storage: Arc::new(Mutex::new(storage)),
            next_save: Save::default(),
            saving_since: None,
            scrub_at: Some(Instant(CHECK_INTERVAL_NS)),
            check_at: Some(Instant(0)),
            next_to_scrub: GroupId(0),
            snapshot_scrub: None,
            measure_at: Instant(0),
            used_bytes: None,
            saves: Histogram::default(),
        }
    }

    /// Starts over after a repair has changed the storage. Returns its damage if it is a stand-in.
    pub(super) fn reopen(&mut self, now: Instant, group: GroupId) -> Option<Arc<StoreError>> {
        let storage = lock(&self.storage);
        (self.files, self.is_quick) =
            (Arc::new(Mutex::new(storage.files(group))), !storage.blocks());
        self.directory = storage.group_directory();
        self.next_save = Save::default();
        self.saving_since = None;
        (self.scrub_at, self.check_at) = (Some(now.plus(CHECK_INTERVAL_NS)), Some(now));
        self.snapshot_scrub = None;
        storage.damage().cloned()
    }

    /// Returns the error for corruption that the store's own checks cannot see.
    pub(super) fn corruption(&self, cause: String) -> StoreError {
        StoreError::corrupt(&self.path, cause)
    }

    /// Returns the work that makes every later start fail with `damage`.
    pub(super) fn mark_damaged(&self, damage: Arc<StoreError>) -> Work {
        self.on_storage(move |storage| storage.mark_damaged(&damage).map(|()| DiskDone::Other))
    }

    /// Returns work that may wait for the real disk, even if the storage is a stand-in.
    pub(super) fn on_storage(
        &self,
        job: impl FnOnce(&mut Storage) -> DiskResult + Send + 'static,
    ) -> Work {
        let storage = Arc::clone(&self.storage);
        Work::new(Queue::Log, None, false, move || job(&mut lock(&storage)))
    }

    pub(super) fn on_log(
        &self,
        job: impl FnOnce(&mut Storage) -> DiskResult + Send + 'static,
    ) -> Work {
        let storage = Arc::clone(&self.storage);
        Work::new(Queue::Log, None, self.is_quick, move || job(&mut lock(&storage)))
    }

    fn on_files(&self, job: impl FnOnce(&mut Snapshots) -> DiskResult + Send + 'static) -> Work {
        let files = Arc::clone(&self.files);
        Work::new(Queue::Files, None, false, move || job(&mut lock(&files)))
    }

    pub(super) fn read(&self, group: GroupId, ask: ReadEntries) -> Work {
        self.on_log(move |storage| storage.read(group, &ask).map(DiskDone::Read))
    }

    pub(super) fn remove_backup(&self) -> Work {
        self.on_files(|files| {
            let _retried_at_the_next_start = files.remove_backup();
            Ok(DiskDone::Other)
        })
    }

    /// Returns how long the save in flight has taken so far.
    pub(super) fn saving_ns(&self, now: Instant) -> u64 {
        self.saving_since.map_or(0, |since| now.since(since))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.scrub_at.into_iter().chain(self.check_at).min()
    }

    /// Returns the next work on the log that is due.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Work> {
        if self.saving_since.is_none() && !self.next_save.is_empty() {
            self.saving_since = Some(now);
            let save = mem::take(&mut self.next_save);
            Some(self.on_log(|storage| save.run(storage).map(DiskDone::Saved)))
        } else if self.scrub_at.take_if(|at| *at <= now).is_some() {
            Some(self.on_log(|storage| storage.scrub().map(|()| DiskDone::Scrubbed)))
        } else {
            None
        }
    }

    /// Moves the scrub past `group`, which has no snapshot file.
    pub(super) const fn skip_scrub(&mut self, group: GroupId) {
        self.next_to_scrub = GroupId(group.0.wrapping_add(1));
        self.snapshot_scrub = None;
    }

    pub(super) fn is_check_due(&self, now: Instant) -> bool {
        self.check_at.is_some_and(|at| at <= now)
    }

    /// Returns the work that checks the free space, and verifies the next piece of `snapshot`.
    pub(super) fn check(
        &mut self,
        now: Instant,
        snapshot: Option<(GroupId, StoredSnapshot)>,
    ) -> Work {
        self.check_at = None;
        let earlier = self.snapshot_scrub.take();
        let scrub = snapshot.and_then(|(group, snapshot)| {
            let earlier = earlier.filter(|_| group == self.next_to_scrub);
            Some((group, SnapshotScrub::of(&snapshot, earlier)?))
        });

        let measures = self.measure_at <= now;
        let directory = self.directory.clone();
        self.on_files(move |files| {
            let has_room = files.has_room()?;
            let scrub = scrub.map(|(group, scrub)| match is_named(group) {
                true => (group, directory.files(group).scrub(scrub)),
                false => (group, files.scrub(scrub)),
            });
            let used_bytes = measures.then(|| files.used_bytes()).flatten();
            Ok(DiskDone::Checked(has_room, scrub, used_bytes))
        })
    }

    pub(super) fn on_done(&mut self, now: Instant, done: &DiskDone) {
        match done {
            DiskDone::Saved(_) => {
                let took_ns = self.saving_since.take().map_or(0, |since| now.since(since));
                self.saves.observe(took_ns, 1);
            }
            DiskDone::Scrubbed => self.scrub_at = Some(now.plus(CHECK_INTERVAL_NS)),
            DiskDone::Checked(_, scrub, used_bytes) => {
                if used_bytes.is_some() {
                    (self.used_bytes, self.measure_at) =
                        (*used_bytes, now.plus(MEASURE_INTERVAL_NS));
                }
                self.check_at = Some(now.plus(CHECK_INTERVAL_NS));
                if let Some((group, scrub)) = scrub {
                    self.snapshot_scrub = scrub.clone().ok().filter(SnapshotScrub::has_begun);
                    let is_done = self.snapshot_scrub.is_none();
                    self.next_to_scrub = GroupId(group.0.wrapping_add(is_done.into()));
                }
            }
            DiskDone::Read(_) | DiskDone::Replaced(_) | DiskDone::Other => {}
        }
    }
}
