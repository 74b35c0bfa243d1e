//! The journal's database mode, in which a batch is a set of changes instead of bytes for a file.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Batch, Journal};
use crate::{
    base::rng::mix,
    driver::{JournalError, MemoryLog, StoredSnapshot, snapshots::Snapshots},
    log::Entries,
    membership::configuration::Configuration,
    output::ReadEntries,
    snapshot::meta::SnapshotMeta,
    storage::HardState,
    types::{BootId, Incarnation, LogIndex, LogPosition},
    wire::journal::{FrameReadError, JournalHead, JournalRecord, JournalWrite},
};

/// The net effect of a [`Batch`] on a database that holds one state record and entries by index.
/// Apply the fields in their order, in one transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Changes {
    /// The new state record, if it has changed. The record is opaque and has its own checksum.
    pub state: Option<Bytes>,
    /// Remove the entry at this index and all later entries.
    pub truncate_from: Option<LogIndex>,
    /// Remove the entry at this index and all earlier entries.
    pub compact_to: Option<LogIndex>,
    /// The entries to append. They follow the last stored entry, or start at any index if no entry
    /// is left.
    pub entries: Entries,
}

/// The extent of a journal's database, including the batch that is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Database {
    cache_bytes: u64,
    /// The database holds the entries above `base`, up to `last`.
    base: LogIndex,
    last: LogIndex,
}

impl Batch {
    /// Returns what to write for a journal [in a database](Journal::in_database), or `None` for a
    /// journal in files.
    #[must_use]
    pub const fn changes(&self) -> Option<&Changes> {
        self.changes.as_ref()
    }
}

impl Journal {
    /// Makes this journal write to an empty database instead of a file. Call this before the first
    /// batch, which then contains the whole log.
    ///
    /// Each batch has [`Batch::changes`] and no pieces. Once the log takes more than about
    /// `cache_bytes` of memory, its oldest durable entries are evicted, so check
    /// [`Journal::evicted`] before each [`Journal::answer`]. Restart with [`Journal::recover`].
    #[must_use]
    pub const fn in_database(mut self, cache_bytes: u64) -> Self {
        self.database = Some(Database { cache_bytes, base: LogIndex::ZERO, last: LogIndex::ZERO });
        self
    }

    /// Recovers a journal [in a database](Journal::in_database) from its newest `state` record and
    /// all its `entries`, in order. The first batch rewrites only the state record.
    ///
    /// # Errors
    /// Returns a [`JournalError`] if the record is corrupt or the entries do not fit it.
    pub fn recover(
        state: &[u8],
        entries: impl IntoIterator<Item = Entries>,
        cache_bytes: u64,
    ) -> Result<Self, JournalError> {
        Self::recover_after(state, LogIndex::ZERO, entries, cache_bytes)
    }

    /// Like [`Journal::recover`], but treats the entries up to `lost` as compacted, for example because
    /// some of them are corrupt. `entries` start after them, and the first batch removes them.
    ///
    /// # Errors
    /// Also returns a [`JournalError`] if `lost` exceeds [`Journal::covered_index`].
    pub fn recover_after(
        state: &[u8],
        lost: LogIndex,
        entries: impl IntoIterator<Item = Entries>,
        cache_bytes: u64,
    ) -> Result<Self, JournalError> {
        let JournalHead { file, boot, configuration, hard_state, snapshots, base: stored, .. } =
            read_head(state)?;
        let base = stored.max(lost);

        let newest = snapshots.last().map(|snapshot| snapshot.meta.clone());
        let covered = newest.as_ref().map(SnapshotMeta::index).unwrap_or_default();
        let mut log = MemoryLog::with_base(hard_state, configuration, newest, base);
        let contradiction = |why| JournalError::Contradiction { at: 0, why };
        for entries in entries {
            let write = JournalWrite { entries, ..JournalWrite::default() };
            log.apply(&write).map_err(contradiction)?;
            log.evict(log.last().index, cache_bytes);
        }
        log.check().map_err(contradiction)?;

        let mut snapshots = Snapshots::new(snapshots);
        snapshots.finish_recovery(covered, base);

        let last = log.last().index;
        let boot = BootId(boot.0.saturating_add(1));
        let database = Some(Database { cache_bytes, base: stored, last });
        let journal = Self::for_boot(log, snapshots, boot, mix(file, boot.0));
        Ok(Self { database, written: last, ..journal })
    }

    /// Returns the index of the newest snapshot in a `state` record, or 0 if it has none.
    ///
    /// # Errors
    /// Returns a [`JournalError`] if the record is corrupt.
    pub fn covered_index(state: &[u8]) -> Result<LogIndex, JournalError> {
        Ok(read_head(state)?.snapshots.last().map_or_default(|snapshot| snapshot.meta.index()))
    }

    /// Returns a `state` record in which the entry at `committed` counts as committed, so that the node
    /// never truncates it after a restart. Call this once the node has stopped.
    ///
    /// Returns `None` if the record is corrupt, is not that of the disk `incarnation`, or needs no change.
    #[must_use]
    pub fn with_commit(
        state: &[u8],
        incarnation: Incarnation,
        committed: LogPosition,
    ) -> Option<Bytes> {
        let mut head = read_head(state).ok()?;
        let hard_state = &mut head.hard_state;
        if hard_state.incarnation != incarnation || hard_state.committed.index >= committed.index {
            return None;
        }

        hard_state.committed = committed;
        Some(encode_head(&head))
    }

    /// Evicts the entries up to `index` from a journal that has just been recovered, so that they are
    /// read from the database even if the cache has room.
    pub fn evict_through(&mut self, index: LogIndex) {
        self.log.evict_through(index);
    }

    /// Changes the size of the cache of a journal [in a database](Journal::in_database). To start
    /// with an empty cache, recover the journal with a size of 0 and then call this.
    pub const fn set_cache_bytes(&mut self, cache_bytes: u64) {
        if let Some(database) = &mut self.database {
            database.cache_bytes = cache_bytes;
        }
    }

    /// Returns the journal of an initial member of a new group, which has `hard_state` and starts
    /// from `snapshot`. It replaces this journal on the same disk, so it reuses no file id. Remove
    /// all stored entries together with writing its first batch.
    #[must_use]
    pub fn start_over(self, hard_state: HardState, snapshot: StoredSnapshot) -> Self {
        let meta = Some(snapshot.meta.clone());
        let base = snapshot.meta.index();
        let log = MemoryLog::with_base(hard_state, Configuration::default(), meta, base);
        let snapshots = Snapshots::new(alloc::vec![snapshot]);
        Self::for_boot(log, snapshots, self.boot, self.file)
    }

    /// Returns the range to read from the database if the first entry of `request` has been evicted
    /// from memory. The returned range covers only evicted entries, which are all durable.
    #[must_use]
    pub fn evicted(&self, request: &ReadEntries) -> Option<ReadEntries> {
        let last = self.log.last_evicted()?;
        let is_evicted = (self.log.first()..=last).contains(&request.first);
        is_evicted.then(|| ReadEntries { last: request.last.min(last), ..*request })
    }

    /// Records a checkpoint that a state machine on disk committed before a restart. Call this
    /// before the first batch.
    #[cfg(feature = "rsm")]
    pub(crate) fn adopt_checkpoint(
        &mut self,
        meta: &SnapshotMeta,
    ) -> Result<(), crate::driver::DriverError> {
        if self.log.position_at(meta.index()) != Some(meta.position) {
            return Err(crate::driver::DriverError::Snapshot { position: meta.position });
        }

        let snapshot = StoredSnapshot { stage: None, meta: meta.clone() };
        let change = JournalWrite { snapshot: Some(snapshot), ..JournalWrite::default() };
        self.log.apply(&change)?;
        self.enqueue(change);
        self.applied = meta.index();
        Ok(())
    }

    /// Returns the changes since the previous batch, or `None` if no batch is needed.
    pub(super) fn take_changes(&mut self, stored: Database) -> Option<Changes> {
        let base = self.log.first().prev();
        let last = self.log.last().index;
        let has_new_state = core::mem::take(&mut self.needs_new_file) || base != stored.base;
        if !has_new_state && self.reports.is_empty() {
            return None;
        }

        self.snapshots.drop_unneeded(self.reported, self.base, self.applied);
        let first = self.written.max(base).next();
        let changes = Changes {
            state: has_new_state.then(|| encode_head(&self.head(base, 0))),
            truncate_from: (self.written < stored.last).then(|| self.written.next()),
            compact_to: (base > stored.base).then_some(base),
            entries: self.log.read(first, last, u64::MAX).unwrap_or_default(),
        };

        self.written = last;
        self.database = Some(Database { base, last, ..stored });
        Some(changes)
    }

    /// Evicts the entries that exceed the cache or lie in an earlier segment. No batch may be in
    /// flight.
    pub(super) fn evict(&mut self) {
        if let Some(database) = self.database {
            self.log.evict(self.written, database.cache_bytes);
        } else if self.segments.is_some() {
            self.log.evict(self.written.min(self.file_base), 0);
        }
    }
}

fn read_head(state: &[u8]) -> Result<JournalHead, JournalError> {
    match JournalRecord::read(state, 0) {
        Ok((JournalRecord::Head(head), _)) => Ok(*head),
        Err(FrameReadError::Unknown(why)) => Err(JournalError::Unreadable { at: 0, why }),
        Ok(_) | Err(FrameReadError::Broken { .. }) => Err(JournalError::Damaged { at: 0 }),
    }
}

fn encode_head(head: &JournalHead) -> Bytes {
    let mut record = Vec::new();
    JournalRecord::put_head(head, &mut record);
    record.into()
}
