//! The data directory of a stopped node. Only a recovery changes its log.

use std::{mem, sync::Arc};

use bytes::Bytes;
use raft_core::{
    BootId, ClusterId, GroupId, HardState, Incarnation, Inspection, LogIndex, SnapshotMeta,
    chunk::SnapshotDigest,
    driver::{Journal, SnapshotFile, StoredSnapshot},
    rsm::{self, Contents, Replay, StartError},
    server::{NOTE_FILE, UNDO_FILE, resume_database},
};

use super::{
    Fs, FsLock, Memory, OpenStore, Opening, RecordedTypes, StorageOptions, Store, StoreError,
    StoredData, Update,
    dir::{Dir, PIECE_BYTES},
    format::{self, FORMAT_FILE, FormatFile},
    groups::{GroupBootDir, group_dir, group_id, is_named, is_unnamed, record_key},
    migrate, repair,
    storage::{self, HOST, is_snapshot},
};
use crate::{boundary::contain, schema::Schema};

/// The replica that is to be read from a data directory.
#[derive(Clone, Copy)]
pub(crate) enum Part<'a> {
    /// The only replica of a directory without named groups.
    Whole,
    /// The replica of the group of all hosts.
    Hosts,
    /// The replica of the group with this name.
    Group(&'a str),
}

/// The use that has been made of a store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Written,
    Failed,
}

/// One replica in the locked data directory of a node that belongs to a cluster.
pub(crate) struct Stopped<'a> {
    home: Dir,
    /// The files of the replica.
    dir: Dir,
    kind: Option<&'a dyn OpenStore>,
    store: Box<dyn Store>,
    access: Access,
    journal: Journal,
    pub(crate) disk: Inspection,
    /// The only group or the group of all hosts, whose id stands for the name of the cluster.
    pub(crate) main_group: GroupId,
    /// The cluster id that `main_group` had when the directory was opened.
    pub(crate) main_cluster: ClusterId,
    pub(crate) host_record: Option<Bytes>,
    /// The engine's record of the replica, if that belongs to a named group.
    pub(crate) group_record: Option<Bytes>,
    _lock: FsLock,
}

impl<'a> Stopped<'a> {
    /// Locks the directory, and reads and verifies the log of `part`.
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        kind: Option<&'a dyn OpenStore>,
        part: Part<'_>,
    ) -> Result<Self, StoreError> {
        let dir = Dir(fs);
        // The usual advice for corruption assumes that the cluster is still available.
        Self::read(dir.clone(), kind, part).map_err(|error| match error {
            StoreError::Corrupt { file, cause } => {
                unusable(&dir, &format!("{file} is damaged: {cause}"))
            }
            error => error,
        })
    }

    fn read(dir: Dir, kind: Option<&'a dyn OpenStore>, part: Part<'_>) -> Result<Self, StoreError> {
        let lock = dir.lock()?;
        repair::check_markers(&dir)?;
        let mut store = open_to_read(&dir, kind)?;
        let groups: Vec<_> = store.groups()?.into_iter().filter(|group| *group != HOST).collect();
        let main_group = groups.iter().copied().find(|group| is_unnamed(*group));
        let main_group = main_group.ok_or_else(|| unusable(&dir, "it holds no group"))?;

        if matches!(part, Part::Whole) && groups.len() > 1 {
            return Err(StoreError::other(format!(
                "cannot use {} as a whole: it holds the named groups of a `Runtime`; to work on one \
                 of them, give its name with --group",
                dir.0.path()
            )));
        }

        let (journal, disk) = inspect(&mut *store, &dir, main_group)?;
        let host_record = store.state(HOST)?;
        let mut node = Self {
            home: dir.clone(),
            dir,
            kind,
            store,
            access: Access::Read,
            journal,
            main_cluster: disk.cluster,
            disk,
            main_group,
            host_record,
            group_record: None,
            _lock: lock,
        };

        if let Part::Group(name) = part {
            node.select_named(name)?;
        } else if node.disk.snapshot.is_none() {
            return Err(unusable(&node.home, "its node has not received any data from a cluster"));
        }
        Ok(node)
    }

    /// Returns the restored archive whose groups have not all been created yet, if there is one.
    pub(crate) fn archive(&self) -> Result<Option<super::Archive>, StoreError> {
        super::Archive::find(&self.home)
    }

    pub(crate) fn named_groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        Ok(self.store.groups()?.into_iter().filter(|id| is_named(*id)).collect())
    }

    /// Returns the engine's record of the named group `id`.
    pub(crate) fn record_of(&mut self, id: GroupId) -> Result<Option<Bytes>, StoreError> {
        self.store.state(record_key(id))
    }

    /// Selects the replica of the group `name`, which must have a snapshot. It may be a witness.
    pub(crate) fn select_named(&mut self, name: &str) -> Result<(), StoreError> {
        if self.select(group_id(name))? {
            return Ok(());
        }
        Err(unusable(&self.home, &format!("it has no replica of the group {name:?} with data")))
    }

    /// Selects the replica of the named group `id`, and returns whether there is one with a snapshot.
    /// That may be a witness, which has no data.
    pub(crate) fn select(&mut self, id: GroupId) -> Result<bool, StoreError> {
        self.group_record = self.record_of(id)?;
        if self.group_record.is_none() || self.store.state(id)?.is_none() {
            return Ok(false);
        }

        self.dir = group_dir(&self.home.0, id);
        let (journal, disk) = inspect(&mut *self.store, &self.dir, id)?;
        self.journal = journal;
        self.disk = disk;
        Ok(self.disk.snapshot.is_some())
    }

    pub(crate) fn path(&self) -> String {
        self.dir.0.path()
    }

    pub(crate) fn random(&self) -> u64 {
        self.home.0.random()
    }

    /// Returns the newest intact snapshot, from which the log continues.
    pub(crate) fn snapshot(&mut self) -> Result<StoredSnapshot, StoreError> {
        loop {
            let snapshot = match self.journal.snapshot() {
                Some(snapshot) if !self.disk.lacks_data => snapshot.clone(),
                _ => return Err(unusable(&self.dir, "its node is a witness")),
            };
            let Some(file) = snapshot.file() else { return Ok(snapshot) };

            let mut found = SnapshotDigest::new();
            for piece in self.pieces(&snapshot) {
                found.update(&piece?);
            }
            let meta = &snapshot.meta;
            if found.len_bytes() == meta.size_bytes && found.finish() == meta.digest {
                return Ok(snapshot);
            }

            self.journal.snapshot_is_damaged().map_err(|_| {
                let cause = format!("{} is missing or corrupt", self.dir.path(&file.to_string()));
                unusable(&self.dir, &cause)
            })?;
        }
    }

    /// Iterates over the data of `snapshot`, which is empty if its file is missing.
    pub(crate) fn pieces(
        &self,
        snapshot: &StoredSnapshot,
    ) -> impl Iterator<Item = Result<Bytes, StoreError>> + use<> {
        let dir = self.dir.clone();
        let name = snapshot.file();
        let mut offset = 0;

        std::iter::from_fn(move || {
            let file = dir.find(&name?.to_string()).transpose()?;
            match file.and_then(|file| file.read_piece(offset)) {
                Ok(piece) if piece.is_empty() => None,
                Ok(piece) => {
                    offset += piece.len() as u64;
                    Some(Ok(piece.into()))
                }
                Err(error) => Some(Err(error)),
            }
        })
    }

    /// Loads the snapshot into `machine`, and applies the whole log after it. `recorded` are the
    /// types that have last run the node. A database may belong to one of the `predecessors`.
    pub(crate) fn replay<F: rsm::Format>(
        &mut self,
        mut machine: F,
        recorded: &RecordedTypes,
        predecessors: &[Incarnation],
    ) -> Result<Replay<F>, StoreError> {
        // A checkpoint may make a corrupt snapshot unnecessary. Otherwise the log may fall back to
        // an earlier snapshot, with which the database must be compared again.
        self.resume(&mut machine, predecessors)?;
        let snapshot = self.snapshot()?;
        let contents = self.resume(&mut machine, predecessors)?;

        let dir = self.path();
        let failed = |cause: String| {
            StoreError::other(format!(
                "cannot rebuild the state of {dir}: {cause}; use the program that ran the node, \
                 and fix its state machine if that has failed"
            ))
        };
        let schema = Schema::of::<F>();
        let initial = super::initial_digest(&schema, &machine);
        let boot = self.journal.log().clone().boot(BootId(1), 0);
        let pieces = self.pieces(&snapshot).map_while(Result::ok);
        let resumed = contain(|| Replay::resume(machine, contents, &boot, pieces))
            .map_err(|_| failed("loading the snapshot panicked".into()))?;
        let mut replay = resumed.map_err(|error| match error {
            StartError::Database(error) => error.into(),
            error => failed(error.to_string()),
        })?;

        let mut data = StoredData {
            version: replay.version(),
            initial,
            dir: dir.clone(),
            journal: &self.journal,
            snapshot: replay.provenance(),
            read: |group, first| self.store.read(group, first, LogIndex(u64::MAX), PIECE_BYTES),
        };
        recorded.succeed::<F>(&schema, &mut data)?;
        replay.describe_state(schema.state_description());

        while replay.applied() < self.disk.last.index {
            let next = replay.applied().next();
            let entries =
                self.store.read(self.disk.group, next, LogIndex(u64::MAX), PIECE_BYTES)?;
            if entries.is_empty() {
                return Err(StoreError::corrupt(&dir, format!("entry {next} is missing")));
            }
            contain(|| replay.apply(&entries))
                .map_err(|_| failed(format!("entry {} panicked", replay.applied().next())))?
                .map_err(|error| failed(error.to_string()))?;
        }
        Ok(replay)
    }

    /// Prepares the database of `machine`, if it has one, as a start of the node would.
    fn resume<F: rsm::Format>(
        &mut self,
        machine: &mut F,
        predecessors: &[Incarnation],
    ) -> Result<Contents, StoreError> {
        let mut boot_dir = GroupBootDir::new(self.dir.clone(), None, self.disk.group);
        let contents =
            resume_database(Some(machine), &mut self.journal, predecessors, &mut boot_dir);
        contents.map_err(|failure| failure.explain(&self.dir, None))
    }

    /// Reverts a provisional commit of `machine`, and removes the file that has made that possible.
    pub(crate) fn revert<F: rsm::Format>(
        &mut self,
        mut machine: F,
        predecessors: &[Incarnation],
    ) -> Result<(), StoreError> {
        let name = UNDO_FILE.to_string();
        if self.dir.find(&name)?.is_none() {
            return Ok(());
        }

        self.resume(&mut machine, predecessors)?;
        self.dir.remove(&name)?;
        self.dir.sync()
    }

    /// Writes the undo file, or a snapshot file that the node ignores until [`Stopped::replace`] refers
    /// to it.
    pub(crate) fn stage(
        &self,
        file: SnapshotFile,
        pieces: impl Iterator<Item = Result<Bytes, StoreError>>,
    ) -> Result<SnapshotDigest, StoreError> {
        let mut digest = SnapshotDigest::new();
        let pieces = pieces.map(|piece| piece.inspect(|piece| digest.update(piece)));
        self.dir.write(&file.to_string(), pieces)?;
        Ok(digest)
    }

    /// Durably saves the host record.
    pub(crate) fn save_host_record(&mut self, record: Bytes) -> Result<(), StoreError> {
        self.host_record = Some(record.clone());
        self.save(&[Update { state: Some(record), ..Update::new(HOST) }])
    }

    /// Durably saves the engine's record of this named replica.
    pub(crate) fn save_group_record(&mut self, update: Update) -> Result<(), StoreError> {
        self.group_record.clone_from(&update.state);
        self.save(&[update])
    }

    /// Atomically replaces the replica's log and hard state with those of a new cluster that starts
    /// from the snapshot in `file`.
    pub(crate) fn replace(
        &mut self,
        hard_state: HardState,
        file: SnapshotFile,
        meta: SnapshotMeta,
    ) -> Result<(), StoreError> {
        // A partly received snapshot of the old cluster must not be resumed.
        self.dir.remove(NOTE_FILE)?;
        self.dir.sync()?;

        let group = self.disk.group;
        let snapshot = StoredSnapshot { stage: Some(file.0), meta };
        let old = storage::read_journal(&mut *self.store, &self.dir, group, 0)?;
        self.journal = old.start_over(hard_state, snapshot).in_database(0);
        let state = self.journal.next_batch().and_then(|batch| batch.changes()?.state.clone());
        self.save(&[Update { remove: true, state, ..Update::new(group) }])?;
        self.disk = self.journal.log().inspect().map_err(StoreError::other)?;

        let names = self.dir.list()?;
        let is_obsolete = |name: &&String| is_snapshot(name) && name.parse() != Ok(file);
        names.iter().filter(is_obsolete).try_for_each(|name| self.dir.remove(name))
    }

    /// Updates the copy of the host record, with which a repair would return to the old cluster.
    pub(crate) fn copy_host_record(&self) -> Result<(), StoreError> {
        if let Some(record) = &self.host_record
            && self.home.find(repair::MEMBERS_FILE)?.is_some()
        {
            repair::write_copy(&self.home, record)?;
        }
        Ok(())
    }

    /// Makes durable what an interrupted process has only written.
    pub(crate) fn sync(&mut self) -> Result<(), StoreError> {
        if self.access == Access::Written { Ok(()) } else { self.save(&[]) }
    }

    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError> {
        let earlier = mem::replace(&mut self.access, Access::Failed);
        if earlier != Access::Written {
            // A database cannot be open twice, and only `open_store` migrates the directory.
            self.store = in_memory(&self.home)?;
            self.store = storage::open_store(&self.home, self.kind, StorageOptions::default())?;
        }

        self.store.save(updates)?;
        self.access = Access::Written;
        Ok(())
    }

    /// Returns whether a save has failed, after which this value may only be dropped.
    pub(crate) fn has_failed(&self) -> bool {
        self.access == Access::Failed
    }

    /// Records a clean shutdown if anything has been saved.
    pub(crate) fn close(mut self) -> Result<(), StoreError> {
        if self.access == Access::Written { self.store.close() } else { Ok(()) }
    }
}

fn inspect(
    store: &mut dyn Store,
    dir: &Dir,
    group: GroupId,
) -> Result<(Journal, Inspection), StoreError> {
    let journal = storage::read_journal(store, dir, group, 0)?;
    let disk = journal.log().inspect().map_err(|error| StoreError::corrupt(dir.0.path(), error))?;
    Ok((journal, disk))
}

fn unusable(dir: &Dir, cause: &str) -> StoreError {
    StoreError::other(format!(
        "cannot use {}: {cause}; leave it out and use the directory of another member, or \
         restore a backup",
        dir.0.path()
    ))
}

fn in_memory(dir: &Dir) -> Result<Box<dyn Store>, StoreError> {
    Memory::new().open(&Opening::new(dir.0.clone(), 0, true))
}

/// Opens the store without migrating or cleaning the directory. A store writes nothing before its
/// first save.
fn open_to_read(dir: &Dir, wanted: Option<&dyn OpenStore>) -> Result<Box<dyn Store>, StoreError> {
    match FormatFile::read(dir, FORMAT_FILE)? {
        Some(FormatFile::Current(format)) => {
            let opening = storage::opening(dir, &format, false, StorageOptions::default());
            storage::kind_of(dir, &format.store, wanted)?.open(&opening)
        }
        Some(FormatFile::Old(name)) => {
            let mut store = in_memory(dir)?;
            migrate::read_into(dir, storage::kind_of(dir, &name, wanted)?, &mut *store)?;
            Ok(store)
        }
        Some(FormatFile::Newer(version)) => Err(format::newer(dir, version)),
        Some(FormatFile::Invalid) => Err(dir.corrupt(FORMAT_FILE, "its checksum does not match")),
        None => Err(unusable(dir, "it has no file FORMAT, so it is not a data directory")),
    }
}
