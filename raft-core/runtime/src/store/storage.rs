//! An open data directory: its lock, its store, and the start of a server from them.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use raft_core::{
    ChooseError, Configuration, Entries, FetchFailure, GroupId, HardState, Incarnation, Input,
    LogIndex, LogPosition, Options, ReadEntries,
    driver::{Batch, DriverError, Journal, JournalError, SnapshotFile},
    rsm::{self, MachineHalf, StartError},
    server::{Folder, Server},
};

use super::{
    BackgroundWork, Files, Fs, FsLock, OpenStore, Opening, Snapshots, Store, StoreError, Update,
    archive::ARCHIVE_FILE,
    backup::{RESTORED_FILE, RESTORING_FILE, no_cluster},
    corrupt_entries::{explains_failure, found_at, found_in, read_corrupt},
    dir::{Dir, PIECE_BYTES},
    format::{self, FORMAT_FILE, Format, FormatFile, NEXT_FORMAT_FILE},
    groups::is_unnamed,
    manifest::MANIFEST_FILE,
    migrate,
    repair::{self, MEMBERS_FILE},
};

/// The group whose state record is the host record. No cluster name maps to this id.
pub(super) const HOST: GroupId = GroupId(u64::MAX);

/// The settings of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageOptions {
    /// Whether an empty directory may become a new node. The default is `false`, because a node
    /// that has lost its disk must not be taken for a new one.
    pub may_create: bool,
    /// The memory for the newest entries, in bytes. Older ones are read from the store. The named
    /// groups of a host share this amount.
    pub cache_bytes: u64,
    /// The size at which the log starts a new segment file, in bytes.
    pub segment_bytes: u64,
    /// The free space at or below which the disk counts as nearly full, in bytes.
    pub reserve_bytes: u64,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self {
            may_create: false,
            cache_bytes: 16 << 20,
            segment_bytes: 16 << 20,
            reserve_bytes: 256 << 20,
        }
    }
}

/// The initial state of a replica that has no journal yet.
#[derive(Clone)]
pub(crate) struct BlankState {
    pub(crate) hard_state: HardState,
    /// The random secret of the new journal.
    pub(crate) secret: u64,
}

impl BlankState {
    pub(super) fn into_journal(self, cache_bytes: u64) -> Journal {
        Journal::new(self.hard_state, Configuration::default(), self.secret)
            .in_database(cache_bytes)
    }
}

/// An open, locked data directory with its store. Dropping it without [`Storage::close`] is like a
/// crash.
pub struct Storage {
    /// The data directory, which differs from `dir` while this storage is only a stand-in.
    pub(super) home: Dir,
    pub(super) dir: Dir,
    pub(super) store: Box<dyn Store>,
    pub(super) options: StorageOptions,
    pub(super) host_record: Option<Bytes>,
    /// The host record of the store that a stand-in has replaced, if that store could be opened.
    pub(super) replaced_record: Option<Bytes>,
    pub(super) damage: Option<Arc<StoreError>>,
    pub(super) repairable_kind: Option<&'static dyn OpenStore>,
    pub(super) allows_corrupt_entries: bool,
    /// Whether the store was closed or has failed, so that it must not be written again.
    pub(super) has_ended: bool,
    _lock: FsLock,
}

impl Storage {
    /// Locks and opens a data directory, creating or migrating it if necessary. Without a `store`,
    /// an existing directory keeps its kind of store, and a new one uses [`Files`].
    pub fn open(
        fs: Arc<dyn Fs>,
        store: Option<&dyn OpenStore>,
        options: StorageOptions,
    ) -> Result<Self, StoreError> {
        let dir = Dir(fs);
        let lock = dir.lock()?;
        let (store, host_record) = repair::open_checked(&dir, store, options)?;
        Ok(Self::new(dir, lock, store, host_record, options))
    }

    pub(super) fn new(
        dir: Dir,
        lock: FsLock,
        store: Box<dyn Store>,
        host_record: Option<Bytes>,
        options: StorageOptions,
    ) -> Self {
        Self {
            home: dir.clone(),
            dir,
            store,
            options,
            host_record,
            replaced_record: None,
            damage: None,
            repairable_kind: None,
            allows_corrupt_entries: false,
            has_ended: false,
            _lock: lock,
        }
    }

    pub(crate) fn cache_bytes(&self) -> u64 {
        // If the store is in memory, eviction would free nothing.
        if self.store.blocks() { self.options.cache_bytes } else { u64::MAX }
    }

    /// Starts the server of the group in `new`, recovering its journal or creating it from `new`,
    /// which is a blank hard state and a random secret.
    pub fn start_server<F: rsm::Format, C: Clone>(
        &mut self,
        new: (HardState, u64),
        options: Options,
        frame_bytes_max: u32,
        machine: F,
    ) -> Result<(Server<F, C>, MachineHalf<F>), StoreError> {
        let (hard_state, secret) = new;
        let blank = BlankState { hard_state, secret };
        self.start_server_after(&[], blank, options, frame_bytes_max, &mut Some(machine))
    }

    /// Does the same as [`Storage::start_server`], but takes `machine` only after the log and the
    /// snapshot have been verified. A snapshot may replace a database of the `predecessors`.
    pub(crate) fn start_server_after<F: rsm::Format, C: Clone>(
        &mut self,
        predecessors: &[Incarnation],
        blank: BlankState,
        options: Options,
        frame_bytes_max: u32,
        machine: &mut Option<F>,
    ) -> Result<(Server<F, C>, MachineHalf<F>), StoreError> {
        let HardState { group, node, .. } = blank.hard_state;
        let journal = match self.store.groups()?.into_iter().find(|found| is_unnamed(*found)) {
            Some(found) => self.recover(found, self.cache_bytes())?,
            None => self.create(blank)?,
        };

        let owner = journal.log().hard_state();
        if (owner.group, owner.node) != (group, node) {
            return Err(StoreError::OtherNode { dir: self.dir.0.path(), node: owner.node });
        }

        let newest = journal.snapshot().and_then(|newest| newest.file());
        let mut boot_dir = BootDir { storage: self, group };
        let started = Server::start_after(
            predecessors,
            options,
            frame_bytes_max,
            journal,
            machine,
            &mut boot_dir,
        );
        started.map_err(|failure| failure.explain(&self.dir, newest))
    }

    fn create(&mut self, blank: BlankState) -> Result<Journal, StoreError> {
        if let Some(name) = self.dir.list()?.iter().find(|name| is_snapshot(name)) {
            let cause = format!("it contains {name}, but the log is missing");
            return Err(StoreError::corrupt(self.dir.0.path(), cause));
        }
        // Only a repair writes the host record before the journal.
        if !self.options.may_create && self.damage.is_none() && self.host_record.is_none() {
            return Err(no_cluster(&self.dir));
        }

        Ok(blank.into_journal(self.cache_bytes()))
    }

    pub(super) fn recover(
        &mut self,
        group: GroupId,
        cache_bytes: u64,
    ) -> Result<Journal, StoreError> {
        let (journal, corruption) =
            read_any_journal(&mut *self.store, &self.dir, group, cache_bytes)?;
        let Some(error) = corruption else { return Ok(journal) };

        let has_peers =
            journal.log().inspect().is_ok_and(|disk| disk.configuration.members().len() > 1);
        if self.allows_corrupt_entries && has_peers { Ok(journal) } else { Err(error) }
    }

    /// Returns the engine's opaque record. A stand-in returns the copy in `MEMBERS`.
    pub fn host_record(&self) -> Option<Bytes> {
        self.host_record.clone()
    }

    /// Makes `batches` and a new host record durable with one save of the store. After an error,
    /// nothing more can be saved.
    pub fn save(
        &mut self,
        batches: &[(GroupId, Box<Batch>)],
        host_record: Option<Bytes>,
    ) -> Result<(), StoreError> {
        self.save_with(batches, Vec::new(), host_record)
    }

    /// Like [`Storage::save`], and also makes `others` durable, which are about named groups.
    pub(crate) fn save_with(
        &mut self,
        batches: &[(GroupId, Box<Batch>)],
        others: Vec<Update>,
        host_record: Option<Bytes>,
    ) -> Result<(), StoreError> {
        let mut updates = others;
        for (group, batch) in batches {
            updates.push(update(*group, batch)?);
        }
        if let Some(record) = &host_record {
            updates.push(Update { state: Some(record.clone()), ..Update::new(HOST) });
        }

        self.write(|store| store.save(&updates))?;
        if host_record.is_some() {
            self.host_record = host_record;
            self.update_copy();
        }

        for (group, batch) in batches {
            if let Some(state) = batch.changes().and_then(|changes| changes.state.as_ref()) {
                self.separate_covered_entries(*group, state)?;
            }
        }
        Ok(())
    }

    /// Records how far the log of each stopped replica is committed.
    pub(crate) fn save_commits(
        &mut self,
        commits: BTreeMap<GroupId, (Incarnation, LogPosition)>,
    ) -> Result<(), StoreError> {
        let mut updates = Vec::new();
        for (group, (incarnation, committed)) in commits {
            let state = self.store()?.state(group)?;
            let state =
                state.and_then(|state| Journal::with_commit(&state, incarnation, committed));
            if state.is_some() {
                updates.push(Update { state, ..Update::new(group) });
            }
        }

        if updates.is_empty() { Ok(()) } else { self.write(|store| store.save(&updates)) }
    }

    /// Returns the work that the last save has left for another thread.
    pub(crate) fn take_background_work(&mut self) -> Option<BackgroundWork> {
        self.store.take_background_work()
    }

    /// Runs `write` unless an earlier write has failed, because what that left on disk is unknown.
    pub(super) fn write(
        &mut self,
        write: impl FnOnce(&mut dyn Store) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let written = write(self.store()?);
        self.has_ended = written.is_err();
        written
    }

    pub(super) fn store(&mut self) -> Result<&mut dyn Store, StoreError> {
        if self.has_ended {
            let dir = self.dir.0.path();
            return Err(StoreError::other(format!(
                "the log in {dir} was closed or has failed; restart the server"
            )));
        }
        Ok(&mut *self.store)
    }

    /// Reads entries that the journal has evicted, and returns the input for the node.
    pub fn read(&mut self, group: GroupId, request: &ReadEntries) -> Result<Input, StoreError> {
        let store = self.store()?;
        let entries = match store.read(group, request.first, request.last, request.bytes_max) {
            Err(_) if explains_failure(store, group, request.first) => Entries::EMPTY,
            read => read?,
        };
        let failure = match entries.first() {
            Some(first) if first == request.first => {
                return Ok(Input::EntriesRead { id: request.id, entries });
            }
            Some(_) => FetchFailure::Compacted,
            // The entries await their repair, or have been truncated or compacted since the request.
            None => FetchFailure::Busy,
        };
        Ok(Input::EntriesReadFailed { id: request.id, failure })
    }

    /// Verifies the next small part of the log. Call this once a second.
    pub fn scrub(&mut self) -> Result<(), StoreError> {
        if self.damage.is_some() {
            return repair::check_present(&self.home);
        }

        self.write(|store| store.scrub())?;
        if let Ok(Some(FormatFile::Invalid | FormatFile::Old(_) | FormatFile::Newer(_))) =
            FormatFile::read(&self.dir, FORMAT_FILE)
        {
            return Err(self
                .dir
                .corrupt(FORMAT_FILE, "it has changed while the server was running"));
        }

        self.update_copy();
        Ok(())
    }

    /// Records a clean shutdown. Nothing can be saved or read afterwards.
    pub fn close(&mut self) -> Result<(), StoreError> {
        let closed = self.write(|store| store.close());
        self.has_ended = true;
        closed
    }

    /// Returns whether calls can wait for a disk.
    pub fn blocks(&self) -> bool {
        self.store.blocks()
    }

    /// Switches off the eviction of entries. Call this before [`Storage::start_server`].
    pub const fn keep_log_in_memory(&mut self) {
        self.options.cache_bytes = u64::MAX;
    }

    /// Returns access to the snapshot files of `group`, which is not a named group.
    pub fn files(&self, _group: GroupId) -> Snapshots {
        Snapshots::new(self.dir.clone(), self.options)
    }
}

/// Recovers the journal of `group`. Fails if an entry that it needs is corrupt.
#[cfg(feature = "io")]
pub(super) fn read_journal(
    store: &mut dyn Store,
    dir: &Dir,
    group: GroupId,
    cache_bytes: u64,
) -> Result<Journal, StoreError> {
    let (journal, corruption) = read_any_journal(store, dir, group, cache_bytes)?;
    corruption.map_or(Ok(journal), Err)
}

/// Recovers the journal of `group` without the corrupt entries that its snapshot covers. If later ones are
/// corrupt, the journal has only their positions, and the result also has the error that reports them.
fn read_any_journal(
    store: &mut dyn Store,
    dir: &Dir,
    group: GroupId,
    cache_bytes: u64,
) -> Result<(Journal, Option<StoreError>), StoreError> {
    let unreadable = |error| unreadable(format!("the log in {}", dir.0.path()), error);
    let state = store.state(group)?.unwrap_or_default();
    let covered = Journal::covered_index(&state).map_err(unreadable)?;

    let corrupt = found_in(store).into_iter().filter(|corrupt| corrupt.group == group);
    let lost = corrupt.map(|corrupt| corrupt.last).filter(|last| *last <= covered).max();
    let lost = lost.unwrap_or_default();

    let mut next = lost.next();
    let mut last_corrupt = LogIndex::ZERO;
    let mut failure = None;
    let entries = std::iter::from_fn(|| {
        let read = store.read(group, next, LogIndex(u64::MAX), PIECE_BYTES).or_else(|error| {
            let corrupt = read_corrupt(store, group, next).ok_or(error)?;
            last_corrupt = corrupt.last().unwrap_or_default().index;
            Ok(corrupt)
        });

        let entries = read.map_err(|error| failure = Some(error)).ok()?;
        next = entries.last()?.index.next();
        Some(entries)
    });

    // A restart needs its memory for the state, so a cache that evicts starts empty.
    let initial_cache_bytes = if cache_bytes == u64::MAX { cache_bytes } else { 0 };
    let recovered = Journal::recover_after(&state, lost, entries, initial_cache_bytes);
    if let Some(error) = failure {
        return Err(error);
    }

    let mut journal = recovered.map_err(unreadable)?;
    // The node must never get a corrupt entry, however large the cache is.
    journal.evict_through(last_corrupt);
    journal.set_cache_bytes(cache_bytes);
    Ok((journal, found_at(store, group, last_corrupt).map(|corrupt| corrupt.to_error())))
}

pub(super) fn update(group: GroupId, batch: &Batch) -> Result<Update, StoreError> {
    let changes = batch.changes().ok_or_else(|| StoreError::other(DriverError::OtherBatch))?;
    Ok(Update::of(group, changes))
}

pub(super) fn is_snapshot(name: &str) -> bool {
    name.parse::<SnapshotFile>().is_ok()
}

pub(super) fn is_of_store(name: &str) -> bool {
    name == MANIFEST_FILE || name.starts_with("journal")
}

/// Converts the error of a journal that is stored in `file`.
pub(super) fn unreadable(file: String, error: JournalError) -> StoreError {
    match error {
        JournalError::Unreadable { why, .. } => StoreError::Newer { file, cause: why.to_string() },
        JournalError::Damaged { at } => {
            StoreError::corrupt(file, format!("the record at byte {at} is corrupt or missing"))
        }
        error => StoreError::corrupt(file, error),
    }
}

/// Returns the kind of store called `found`, which must be the `wanted` one if there is one.
pub(super) fn kind_of<'a>(
    dir: &Dir,
    found: &str,
    wanted: Option<&'a dyn OpenStore>,
) -> Result<&'a dyn OpenStore, StoreError> {
    let shipped: &[&'static dyn OpenStore] = &[
        &Files,
        #[cfg(feature = "redb")]
        &super::Redb,
    ];
    let kind = wanted.or_else(|| shipped.iter().copied().find(|kind| kind.name() == found));
    kind.filter(|kind| kind.name() == found)
        .ok_or_else(|| StoreError::OtherStore { dir: dir.0.path(), found: found.into() })
}

pub(super) fn opening(
    dir: &Dir,
    format: &Format,
    is_new: bool,
    options: StorageOptions,
) -> Opening {
    Opening {
        fs: dir.0.clone(),
        id: format.id,
        is_new,
        segment_bytes: options.segment_bytes,
        is_migrated: format.is_migrated,
        entry_checksums: format.entry_checksums,
    }
}

/// Opens the store of `dir`, after creating or migrating it if necessary.
pub(super) fn open_store(
    dir: &Dir,
    wanted: Option<&dyn OpenStore>,
    options: StorageOptions,
) -> Result<Box<dyn Store>, StoreError> {
    match FormatFile::read(dir, FORMAT_FILE)? {
        Some(FormatFile::Current(format)) => {
            let kind = kind_of(dir, &format.store, wanted)?;
            let store = kind.open(&opening(dir, &format, false, options))?;
            // The previous start may have ended before it had made the name `FORMAT` durable.
            dir.sync()?;
            migrate::clean_up(dir, &format)?;
            Ok(store)
        }
        Some(FormatFile::Old(store)) => {
            migrate::convert(dir, kind_of(dir, &store, wanted)?, options)?;
            open_store(dir, wanted, options)
        }
        Some(FormatFile::Newer(version)) => Err(format::newer(dir, version)),
        found => {
            check_empty(dir, found.is_some())?;
            if !options.may_create {
                return Err(no_cluster(dir));
            }
            create_store(dir, wanted.unwrap_or(&Files), options)
        }
    }
}

pub(super) fn create_store(
    dir: &Dir,
    kind: &dyn OpenStore,
    options: StorageOptions,
) -> Result<Box<dyn Store>, StoreError> {
    let store = begin_store(dir, kind, false, options)?;
    Format::commit(dir).map(|()| store)
}

/// Creates an empty store, which becomes the directory's store with [`Format::commit`].
pub(super) fn begin_store(
    dir: &Dir,
    kind: &dyn OpenStore,
    is_migrated: bool,
    options: StorageOptions,
) -> Result<Box<dyn Store>, StoreError> {
    let format = Format::new(kind.name(), dir.0.random(), is_migrated);
    format.begin(dir)?;

    let mut store = kind.open(&opening(dir, &format, true, options))?;
    if !store.groups()?.is_empty() {
        return Err(StoreError::other(format!(
            "{} is empty, but the store {} already holds a log; give each node its own store, and \
             keep it together with its data directory",
            dir.0.path(),
            format.store
        )));
    }
    Ok(store)
}

/// Checks that a directory without a valid `FORMAT` has never held acknowledged data.
fn check_empty(dir: &Dir, has_format: bool) -> Result<(), StoreError> {
    let names = dir.list()?;
    if names.iter().any(|name| name == RESTORING_FILE) {
        let cause = "the restore was interrupted; run it again".into();
        return Err(StoreError::Backup { file: dir.path(RESTORING_FILE), cause });
    }

    let was_interrupted = match FormatFile::read(dir, NEXT_FORMAT_FILE)? {
        Some(FormatFile::Current(format)) => !format.is_migrated,
        _ => false,
    };
    let is_harmless = |name: &String| {
        [RESTORED_FILE, ARCHIVE_FILE, NEXT_FORMAT_FILE].contains(&name.as_str())
            || was_interrupted && is_of_store(name)
    };
    let names: Vec<String> = names.into_iter().filter(|name| !is_harmless(name)).collect();

    let is_ours = |name: &&String| is_of_store(name) || is_snapshot(name) || *name == MEMBERS_FILE;
    if let Some(name) = names.iter().find(is_ours) {
        let state = if has_format { "corrupt" } else { "missing" };
        let cause = format!("the file is {state}, but the directory contains {name}");
        return Err(dir.corrupt(FORMAT_FILE, cause));
    }

    match names.into_iter().next() {
        Some(name) => Err(StoreError::NotEmpty { dir: dir.0.path(), name }),
        None => Ok(()),
    }
}

/// The data directory as [`Server::start`] sees it.
struct BootDir<'a> {
    storage: &'a mut Storage,
    group: GroupId,
}

/// The reason why [`Server::start`] failed.
pub(super) enum StartFailure {
    Store(StoreError),
    Snapshot,
    Start(String),
}

impl StartFailure {
    /// Returns the error to report. `newest` is the snapshot in `dir` from which the server was to
    /// start.
    pub(super) fn explain(self, dir: &Dir, newest: Option<SnapshotFile>) -> StoreError {
        match self {
            Self::Store(error) => error,
            Self::Snapshot => dir.corrupt(
                &newest.map(|file| file.to_string()).unwrap_or_default(),
                "the snapshot is missing or corrupt, and the log no longer has its entries",
            ),
            Self::Start(cause) => {
                StoreError::other(format!("the node does not start from {}: {cause}", dir.0.path()))
            }
        }
    }
}

impl From<DriverError> for StartFailure {
    fn from(error: DriverError) -> Self {
        Self::Start(error.to_string())
    }
}

impl From<StartError> for StartFailure {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Database(error) => Self::Store(StoreError::Database(error)),
            error => Self::Start(error.to_string()),
        }
    }
}

impl From<ChooseError> for StartFailure {
    fn from(_: ChooseError) -> Self {
        Self::Snapshot
    }
}

impl Folder for BootDir<'_> {
    type Error = StartFailure;

    fn names(&mut self) -> Result<Vec<String>, StartFailure> {
        self.storage.dir.list().map_err(StartFailure::Store)
    }

    fn read(&mut self, name: &str) -> Result<Vec<u8>, StartFailure> {
        self.storage.dir.read(name).map(Option::unwrap_or_default).map_err(StartFailure::Store)
    }

    fn read_piece(&mut self, name: &str, offset: u64) -> Result<Vec<u8>, StartFailure> {
        self.storage.dir.read_piece(name, offset).map_err(StartFailure::Store)
    }

    fn write(&mut self, batch: &Batch) -> Result<(), StartFailure> {
        let update = update(self.group, batch).map_err(StartFailure::Store)?;
        self.storage.write(|store| store.save(&[update])).map_err(StartFailure::Store)
    }
}
