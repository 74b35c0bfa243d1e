//! The host's work on its data directory: saving and reading the log, and regular checks.

use std::{
    mem,
    sync::{Arc, Mutex},
};

use raft_core::{
    GroupId, Instant, LogPosition, SnapshotMeta,
    driver::{SnapshotFile, StoredSnapshot},
};

use super::{
    groups::NamedDone,
    read_ahead::{Read, ReadResult},
    repair::corrupt_entries,
    saves::{Save, Saved},
};
use crate::{
    engine::{Queue, Work, group::Group, metrics::Histogram},
    store::{
        BackgroundWork, CorruptEntries, GroupDirectory, SnapshotScrub, Snapshots, Storage,
        StoreError, is_named,
    },
    util::lock,
};

/// The pause between checks of the free space, and the shortest one between steps of the scrub.
const CHECK_INTERVAL_NS: u64 = 1_000_000_000;
/// How many times as long as a slow step of the scrub the log has to itself afterwards.
const SCRUB_PAUSE_FACTOR: u64 = 9;
const SCRUB_PAUSE_NS_MAX: u64 = 10 * CHECK_INTERVAL_NS;
/// The interval between measurements of the data directory, which may have thousands of files.
const MEASURE_INTERVAL_NS: u64 = 5 * CHECK_INTERVAL_NS;
/// The most replicas that the scrub examines per step, so that thousands of idle groups cost little.
const SCRUB_SEARCH_MAX: usize = 256;

/// The result of work that [`Disk`] has created.
pub(super) type DiskResult = Result<DiskDone, StoreError>;

pub(super) enum DiskDone {
    Saved(Saved),
    Read(ReadResult),
    /// The store has verified a part of the log, and knows these entries to be corrupt.
    Scrubbed(Vec<CorruptEntries>),
    Entries(corrupt_entries::Done),
    /// A step in the opening, closing or deletion of named groups.
    Named(NamedDone),
    Checked {
        has_room: bool,
        /// The progress in a group's snapshot, or its corrupt file.
        scrub: Option<(GroupId, Result<SnapshotScrub, SnapshotFile>)>,
        /// The size of the data directory, if it was measured.
        used_bytes: Option<u64>,
    },
    /// The replica that replaces the ended one during a repair.
    Replaced(crate::Result<Box<dyn Group>>),
    /// The restored backup has been copied to this file.
    Restaged(SnapshotFile, Box<SnapshotMeta>),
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
    /// The memory for the cached entries of all named groups together, in bytes.
    pub(super) cache_bytes: u64,
    pub(super) next_save: Save,
    saving_since: Option<Instant>,
    /// Whether the latest save that has started includes the host record.
    saves_record: bool,
    /// The work that the latest save has left for the queue of files.
    background_work: Option<BackgroundWork>,
    /// When to scrub and to check the free space next. `None` while that work is in flight.
    scrub_at: Option<Instant>,
    check_at: Option<Instant>,
    scrub_began_at: Instant,
    /// The lowest id of the group whose snapshot the scrub reads next, and its progress there.
    next_to_scrub: GroupId,
    snapshot_scrub: Option<SnapshotScrub>,
    /// A corrupt snapshot file that the scrub has found, until its replica has been notified.
    corrupt_snapshot: Option<(GroupId, SnapshotFile)>,
    is_low: bool,
    /// Whether the directory may get a format that 0.2.0 cannot read.
    may_upgrade: bool,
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
            cache_bytes: storage.cache_bytes(),
            storage: Arc::new(Mutex::new(storage)),
            next_save: Save::default(),
            saving_since: None,
            saves_record: false,
            background_work: None,
            scrub_at: Some(Instant(CHECK_INTERVAL_NS)),
            check_at: Some(Instant(0)),
            scrub_began_at: Instant(0),
            next_to_scrub: GroupId(0),
            snapshot_scrub: None,
            corrupt_snapshot: None,
            is_low: false,
            may_upgrade: false,
            measure_at: Instant(0),
            used_bytes: None,
            saves: Histogram::default(),
        }
    }

    /// Starts over after a repair has changed the storage. Returns its damage if it is a stand-in.
    pub(super) fn reopen(&mut self, now: Instant, group: GroupId) -> Option<Arc<StoreError>> {
        let storage = lock(&self.storage);
        self.files = Arc::new(Mutex::new(storage.files(group)));
        self.is_quick = !storage.blocks();
        self.cache_bytes = storage.cache_bytes();
        self.directory = storage.group_directory();
        self.next_save = Save::default();
        self.saving_since = None;

        self.scrub_at = Some(now.plus(CHECK_INTERVAL_NS));
        self.check_at = Some(now);
        self.snapshot_scrub = None;
        self.is_low = false;
        storage.damage().cloned()
    }

    /// Returns the error for corruption that the store's own checks cannot see.
    pub(super) fn corruption(&self, cause: String) -> StoreError {
        StoreError::corrupt(&self.path, cause)
    }

    /// Returns the work that makes later starts find `damage`, until the files have been set aside.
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

    fn on_log(&self, job: impl FnOnce(&mut Storage) -> DiskResult + Send + 'static) -> Work {
        let storage = Arc::clone(&self.storage);
        Work::new(Queue::Log, None, self.is_quick, move || job(&mut lock(&storage)))
    }

    fn on_files(&self, job: impl FnOnce(&mut Snapshots) -> DiskResult + Send + 'static) -> Work {
        let files = Arc::clone(&self.files);
        Work::new(Queue::Files, None, false, move || job(&mut lock(&files)))
    }

    pub(super) fn read(&self, read: Read) -> Work {
        self.on_log(move |storage| read.run(storage).map(DiskDone::Read))
    }

    pub(super) fn restage_backup(&self, file: SnapshotFile, start: LogPosition) -> Work {
        self.on_files(move |files| {
            files.restage_backup(file, start).map(|meta| DiskDone::Restaged(file, meta.into()))
        })
    }

    pub(super) fn remove_backup(&self) -> Work {
        self.on_files(|files| {
            // After a failure, the next start tries again.
            let _ = files.remove_backup();
            Ok(DiskDone::Other)
        })
    }

    /// Returns the work that saves the waiting changes and those that `complete` adds, and then
    /// records a clean shutdown. No other work may follow.
    pub(super) fn close(&mut self, complete: impl FnOnce(&mut Save) + Send + 'static) -> Work {
        let mut save = mem::take(&mut self.next_save);
        self.on_log(move |storage| {
            complete(&mut save);
            if !save.is_empty() {
                save.run(storage)?;
            }
            storage.close().map(|()| DiskDone::Other)
        })
    }

    /// Lets the next step of the scrub upgrade the directory's format.
    pub(super) const fn allow_upgrade(&mut self) {
        self.may_upgrade = true;
    }

    /// Returns whether the disk was nearly full at the latest check.
    pub(super) const fn is_low(&self) -> bool {
        self.is_low
    }

    /// Returns whether a host record waits for a save or is being saved.
    pub(super) const fn has_unsaved_record(&self) -> bool {
        self.next_save.has_host_record() || (self.saving_since.is_some() && self.saves_record)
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
            self.saves_record = self.next_save.has_host_record();
            let save = mem::take(&mut self.next_save);
            Some(self.on_log(|storage| save.run(storage).map(DiskDone::Saved)))
        } else if let Some(work) = self.background_work.take() {
            Some(Work::new(Queue::Files, None, false, move || work().map(|()| DiskDone::Other)))
        } else if self.scrub_at.is_some_and(|at| at <= now) {
            self.scrub_at = None;
            self.scrub_began_at = now;
            let may_upgrade = self.may_upgrade;
            Some(self.on_log(move |storage| {
                storage.scrub()?;
                if may_upgrade {
                    storage.upgrade_format()?;
                }
                Ok(DiskDone::Scrubbed(storage.corrupt_entries()))
            }))
        } else {
            None
        }
    }

    pub(super) const fn next_to_scrub(&self) -> GroupId {
        self.next_to_scrub
    }

    pub(super) const fn take_corrupt_snapshot(&mut self) -> Option<(GroupId, SnapshotFile)> {
        self.corrupt_snapshot.take()
    }

    /// Moves the scrub to the first of `replicas` that has a snapshot file, and returns that snapshot.
    fn snapshot_to_scrub<'a>(
        &mut self,
        replicas: impl Iterator<Item = &'a dyn Group>,
    ) -> Option<(GroupId, &'a StoredSnapshot)> {
        for replica in replicas.take(SCRUB_SEARCH_MAX) {
            let id = replica.node().origin().group;
            if let Some(snapshot) =
                replica.newest_snapshot().filter(|newest| newest.file().is_some())
            {
                return Some((id, snapshot));
            }

            self.next_to_scrub = GroupId(id.0.wrapping_add(1));
            self.snapshot_scrub = None;
        }
        None
    }

    pub(super) fn is_check_due(&self, now: Instant) -> bool {
        self.check_at.is_some_and(|at| at <= now)
    }

    /// Returns the work that checks the free space, and verifies the next piece of a snapshot.
    /// `replicas` must begin at [`Disk::next_to_scrub`], so that they take turns.
    pub(super) fn check<'a>(
        &mut self,
        now: Instant,
        replicas: impl Iterator<Item = &'a dyn Group>,
    ) -> Work {
        assert!(self.is_check_due(now), "only one check is in flight");
        self.check_at = None;

        let snapshot = self.snapshot_to_scrub(replicas);
        let earlier = self.snapshot_scrub.take();
        let scrub = snapshot.and_then(|(group, snapshot)| {
            let progress = if group == self.next_to_scrub { earlier } else { None };
            Some((group, SnapshotScrub::of(snapshot, progress)?))
        });

        let measures = self.measure_at <= now;
        let directory = self.directory.clone();
        self.on_files(move |files| {
            let has_room = files.has_room()?;
            let scrub = scrub.map(|(group, scrub)| {
                let result = if is_named(group) {
                    directory.files(group).scrub(scrub)
                } else {
                    files.scrub(scrub)
                };
                (group, result)
            });
            let used_bytes = if measures { files.used_bytes() } else { None };
            Ok(DiskDone::Checked { has_room, scrub, used_bytes })
        })
    }

    pub(super) fn on_done(&mut self, now: Instant, done: &DiskDone) {
        match done {
            DiskDone::Saved(saved) => {
                self.background_work.clone_from(&saved.background_work);
                let since = self.saving_since.take().expect("only the save in flight can finish");
                self.saves.observe(now.since(since), 1);
            }
            DiskDone::Scrubbed(_) => {
                let pause_ns = now.since(self.scrub_began_at).saturating_mul(SCRUB_PAUSE_FACTOR);
                self.scrub_at =
                    Some(now.plus(pause_ns.clamp(CHECK_INTERVAL_NS, SCRUB_PAUSE_NS_MAX)));
            }
            DiskDone::Checked { has_room, scrub, used_bytes } => {
                self.is_low = !has_room;
                if used_bytes.is_some() {
                    self.used_bytes = *used_bytes;
                    self.measure_at = now.plus(MEASURE_INTERVAL_NS);
                }
                self.check_at = Some(now.plus(CHECK_INTERVAL_NS));

                if let Some((group, scrub)) = scrub {
                    self.corrupt_snapshot = scrub.as_ref().err().map(|file| (*group, *file));
                    self.snapshot_scrub = scrub.clone().ok().filter(SnapshotScrub::has_begun);
                    let is_done = self.snapshot_scrub.is_none();
                    self.next_to_scrub =
                        if is_done { GroupId(group.0.wrapping_add(1)) } else { *group };
                }
            }
            DiskDone::Read(..)
            | DiskDone::Entries(_)
            | DiskDone::Named(_)
            | DiskDone::Replaced(_)
            | DiskDone::Restaged(..)
            | DiskDone::Other => {}
        }
    }
}
