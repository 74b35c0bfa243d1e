//! The records and files of a host's named groups.
//!
//! A named group has two keys in the store. Its journal is under its id, and a record of the engine
//! with its name is under a second key. Its snapshot files have its id as a prefix.

use std::{collections::BTreeMap, io, sync::Arc};

use bytes::Bytes;
use raft_core::{
    GroupId, Incarnation, LogIndex, Options,
    chunk::SnapshotDigest,
    driver::{Batch, Journal},
    rsm::{Format, MachineHalf},
    server::{Folder, Server},
};

use super::{
    Fs, FsFile, FsLock, Snapshots, Storage, StorageOptions, StoreError, Update,
    dir::Dir,
    storage::{BlankState, StartFailure, update},
};

/// The two highest bits of a key are 0 for the host's own group, and 3 for the host record.
const KIND_SHIFT: u32 = 62;
const JOURNAL: u64 = 1;
const RECORD: u64 = 2;
/// The most memory for the newest entries of a named group while it is loaded, in bytes. A store in
/// memory has no such limit.
const CACHE_BYTES_MAX: u64 = 64 << 10;

/// Returns the id of the group called `name`.
pub(crate) fn group_id(name: &str) -> GroupId {
    with_kind(JOURNAL, GroupId(SnapshotDigest::of(name.as_bytes()) >> 2))
}

/// Returns whether `id` is the id of a named group.
pub(crate) const fn is_named(id: GroupId) -> bool {
    id.0 >> KIND_SHIFT == JOURNAL
}

/// Returns whether `key` belongs to the group that `start` replicates, or to that of all hosts.
pub(super) const fn is_unnamed(key: GroupId) -> bool {
    key.0 >> KIND_SHIFT == 0
}

/// Returns the key of the engine's record of the named group `id`.
pub(super) const fn record_key(id: GroupId) -> GroupId {
    with_kind(RECORD, id)
}

/// Returns the files of the named group `id` in the data directory `fs`.
pub(super) fn group_dir(fs: &Arc<dyn Fs>, id: GroupId) -> Dir {
    Dir(Arc::new(GroupFs { fs: Arc::clone(fs), id }))
}

const fn with_kind(kind: u64, id: GroupId) -> GroupId {
    GroupId(kind << KIND_SHIFT | id.0 & u64::MAX >> 2)
}

/// Splits the name of a group's file into the group's id and the rest.
pub(super) fn split_name(name: &str) -> Option<(GroupId, &str)> {
    let (id, rest) = name.strip_prefix("group-")?.split_once('-')?;
    Some((GroupId(u64::from_str_radix(id, 16).ok()?), rest)).filter(|(id, _)| is_named(*id))
}

/// The traces of a named group that a data directory had when it was opened.
#[derive(Default)]
pub(crate) struct StoredGroup {
    pub(crate) record: Option<Bytes>,
    pub(crate) files: Vec<String>,
}

impl Update {
    /// Returns the update that replaces the engine's record of the named group `id`.
    pub(crate) fn of_record(id: GroupId, record: Bytes) -> Self {
        Self { state: Some(record), ..Self::new(record_key(id)) }
    }

    /// Returns the updates that delete the named group `id`.
    pub(crate) fn removing(id: GroupId) -> [Self; 2] {
        [id, record_key(id)].map(|key| Self { remove: true, ..Self::new(key) })
    }
}

impl Storage {
    /// Returns the named groups, and deletes the files that an interrupted removal has left.
    pub(crate) fn named_groups(&mut self) -> Result<BTreeMap<GroupId, StoredGroup>, StoreError> {
        let mut groups = BTreeMap::<_, StoredGroup>::new();
        for key in self.store()?.groups()? {
            if is_named(key) {
                groups.entry(key).or_default();
            } else if key.0 >> KIND_SHIFT == RECORD {
                let record = self.store()?.state(key)?;
                groups.entry(with_kind(JOURNAL, key)).or_default().record = record;
            }
        }

        let mut leftovers = Vec::new();
        for name in self.dir.list()? {
            let Some((id, file)) = split_name(&name) else { continue };
            if let Some(group) = groups.get_mut(&id) {
                group.files.push(file.into());
            } else {
                leftovers.push(name);
            }
        }

        if !leftovers.is_empty() {
            // The previous process may have ended before it had synced the removal from the log.
            self.write(|store| store.save(&[]))?;
            leftovers.iter().try_for_each(|name| self.dir.remove(name))?;
            self.dir.sync()?;
        }
        Ok(groups)
    }

    /// Recovers the journal of the named group in `blank`, or creates it from that state.
    pub(crate) fn named_journal(&mut self, blank: BlankState) -> Result<Journal, StoreError> {
        let cache_bytes =
            if self.blocks() { self.options.cache_bytes.min(CACHE_BYTES_MAX) } else { u64::MAX };

        if self.store()?.state(blank.hard_state.group)?.is_some() {
            return self.recover(blank.hard_state.group, cache_bytes);
        }
        Ok(blank.into_journal(cache_bytes))
    }

    /// Returns whether the named group `id` is known to have no configuration. An error counts as data, and
    /// is reported when the replica is loaded.
    pub(crate) fn has_blank_journal(&mut self, id: GroupId) -> bool {
        let first_entries =
            self.store().and_then(|store| store.read(id, LogIndex(1), LogIndex(u64::MAX), 1));
        if !first_entries.is_ok_and(|entries| entries.is_empty()) {
            return false;
        }

        let Ok(journal) = self.recover(id, 0) else { return false };
        journal.log().inspect().is_ok_and(|disk| disk.configuration.is_blank())
    }

    pub(crate) fn group_directory(&self) -> GroupDirectory {
        GroupDirectory { fs: Arc::clone(&self.home.0), options: self.options }
    }
}

/// A started server, its state machine, and the update that records its boot.
type Started<F, C> = (Server<F, C>, MachineHalf<F>, Update);

/// Access to the files of named groups, which needs no lock on the log.
#[derive(Clone)]
pub(crate) struct GroupDirectory {
    fs: Arc<dyn Fs>,
    options: StorageOptions,
}

impl GroupDirectory {
    fn dir(&self, id: GroupId) -> Dir {
        group_dir(&self.fs, id)
    }

    pub(crate) fn path(&self) -> String {
        self.fs.path()
    }

    pub(crate) fn files(&self, id: GroupId) -> Snapshots {
        Snapshots::new(self.dir(id), self.options)
    }

    /// Starts the server of `journal`. `names` are the group's files, if they are known. The server
    /// must not be used before the returned update, which records its boot, is durable.
    ///
    /// `predecessors` are the incarnations of this replica that a repair has replaced. A database
    /// that one of them has written stays unused until the leader's snapshot has replaced it.
    pub(crate) fn start_server<F: Format, C: Clone>(
        &self,
        journal: Journal,
        names: Option<Vec<String>>,
        options: Options,
        frame_bytes_max: u32,
        machine: F,
        predecessors: &[Incarnation],
    ) -> Result<Started<F, C>, StoreError> {
        let id = journal.log().hard_state().group;
        let newest = journal.snapshot().and_then(|newest| newest.file());
        let mut boot_dir = GroupBootDir::new(self.dir(id), names, id);
        let machine = &mut Some(machine);

        let started = Server::start_after(
            predecessors,
            options,
            frame_bytes_max,
            journal,
            machine,
            &mut boot_dir,
        );
        let (server, machine) =
            started.map_err(|failure| failure.explain(&boot_dir.dir, newest))?;
        Ok((server, machine, boot_dir.boot))
    }

    /// Durably deletes all files of these groups, whose ids are in ascending order.
    pub(crate) fn remove_files(&self, groups: &[GroupId]) -> Result<(), StoreError> {
        let dir = Dir(Arc::clone(&self.fs));
        for name in dir.list()? {
            if split_name(&name).is_some_and(|(id, _)| groups.binary_search(&id).is_ok()) {
                dir.remove(&name)?;
            }
        }
        dir.sync()
    }
}

/// A group's files as [`Server::start`] sees them. The write is kept for later, so that the boots of
/// many groups share one sync.
pub(super) struct GroupBootDir {
    dir: Dir,
    names: Option<Vec<String>>,
    boot: Update,
}

impl GroupBootDir {
    pub(super) const fn new(dir: Dir, names: Option<Vec<String>>, id: GroupId) -> Self {
        Self { dir, names, boot: Update::new(id) }
    }
}

impl Folder for GroupBootDir {
    type Error = StartFailure;

    fn names(&mut self) -> Result<Vec<String>, StartFailure> {
        self.names.take().map_or_else(|| self.dir.list().map_err(StartFailure::Store), Ok)
    }

    fn read(&mut self, name: &str) -> Result<Vec<u8>, StartFailure> {
        self.dir.read(name).map(Option::unwrap_or_default).map_err(StartFailure::Store)
    }

    fn read_piece(&mut self, name: &str, offset: u64) -> Result<Vec<u8>, StartFailure> {
        self.dir.read_piece(name, offset).map_err(StartFailure::Store)
    }

    fn write(&mut self, batch: &Batch) -> Result<(), StartFailure> {
        self.boot = update(self.boot.group, batch).map_err(StartFailure::Store)?;
        Ok(())
    }
}

/// The files of one group, as a directory of their own.
#[derive(Debug)]
struct GroupFs {
    fs: Arc<dyn Fs>,
    id: GroupId,
}

impl GroupFs {
    fn name(&self, name: &str) -> String {
        format!("group-{:016x}-{name}", self.id.0)
    }
}

impl Fs for GroupFs {
    fn path(&self) -> String {
        self.fs.path()
    }

    fn file_path(&self, name: &str) -> String {
        self.fs.file_path(&self.name(name))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.fs.open(&self.name(name))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        self.fs.create(&self.name(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.fs.rename(&self.name(from), &self.name(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.fs.remove(&self.name(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.fs.list()?;
        let own = names.iter().filter_map(|name| split_name(name)).filter(|(id, _)| *id == self.id);
        Ok(own.map(|(_, name)| name.into()).collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.fs.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.fs.free_bytes()
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.fs.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.fs.exists()
    }

    fn random(&self) -> u64 {
        self.fs.random()
    }
}
