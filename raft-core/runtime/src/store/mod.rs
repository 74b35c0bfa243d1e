//! Durable storage: the log, the hard state and the snapshots of a server.
//!
//! | Layer | Responsibility | Shipped |
//! |---|---|---|
//! | [`Store`] | A state record and log entries for each group | [`Files`] (the default), `Redb` (feature `redb`), [`Memory`] |
//! | [`Fs`] | One directory of files | `OsFs` (feature `io`), [`MemoryFs`] |
//!
//! Implement [`Store`] and [`OpenStore`] to keep the log in your own database, and test them with
//! `raft_proptest::conform::Kit::runtime_store`. Snapshots are always files in the data directory. `docs/reference/data-directory.md`
//! describes the files.

mod archive;
#[cfg(feature = "io")]
mod archive_file;
mod backup;
mod corrupt_entries;
mod dir;
mod entries;
mod error;
mod files;
mod format;
mod fs;
mod groups;
mod machine_type;
mod manifest;
mod memory;
mod migrate;
#[cfg(feature = "redb")]
mod redb;
mod repair;
mod scrub;
mod seed;
mod snapshots;
#[cfg(feature = "io")]
mod stopped;
mod storage;
#[cfg(feature = "io")]
mod trial;

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex};

#[cfg(feature = "redb")]
pub(crate) use self::redb::Backend;
#[cfg(feature = "redb")]
pub use self::redb::Redb;
pub(crate) use archive::{ARCHIVE_END, ARCHIVE_MAGIC, Archive, archive_label};
#[cfg(feature = "io")]
pub use backup::restore;
pub use backup::{BACKUP_MAGIC, DEFAULT_GAP, restore_into};
pub(crate) use backup::{backup_label, follow_clock};
pub(crate) use dir::Lifetime;
pub(crate) use entries::EntryCollector;
pub use error::StoreError;
pub(crate) use files::CorruptEntries;
use files::EntryChecksums;
pub use files::Files;
#[cfg(feature = "io")]
pub use fs::OsFs;
pub use fs::{Fs, FsFile, FsLock, MemoryFs};
pub(crate) use groups::{GroupDirectory, group_id, is_named};
pub(crate) use machine_type::{MachineType, RecordedTypes, StoredData, initial_digest};
pub use memory::Memory;
pub(crate) use seed::{BackupSource, Seed};
pub(crate) use storage::BlankState;
pub use storage::StorageOptions;
#[cfg(feature = "io")]
pub(crate) use {
    archive_file::{is_archive, read_metadata, restore_archive, verify_archive},
    backup::{after_gap, restore_file, verify},
    stopped::{Part, Stopped},
    trial::{BackupData, try_archive},
};
#[doc(hidden)]
pub use {scrub::SnapshotScrub, snapshots::Snapshots, storage::Storage};

/// A database that holds one opaque state record and a range of log entries for each group.
///
/// A store must never return less than it has acknowledged: if data is missing or corrupt, it
/// returns [`StoreError::corrupt`], because a node that forgets a vote or an entry can destroy
/// committed data on other nodes. After [`Store::close`] or a failed save, the store is only
/// dropped.
pub trait Store: Send {
    /// Returns the groups that have a state record, in any order.
    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError>;

    /// Returns the newest state record of `group`, if it has one.
    fn state(&mut self, group: GroupId) -> Result<Option<Bytes>, StoreError>;

    /// Returns stored entries of `group` with indexes from `first` to `last`, starting with the
    /// lowest one.
    ///
    /// The result may be any non-empty prefix of those entries, and is empty only if there are
    /// none. Its payloads take at most `bytes_max` bytes, unless it is a single entry.
    fn read(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Entries, StoreError>;

    /// Applies `updates`, which belong to different groups, ideally with one sync.
    ///
    /// When the call returns `Ok`, the updates and everything that was readable before are durable.
    /// After a crash or an error, each update is either complete or absent.
    fn save(&mut self, updates: &[Update]) -> Result<(), StoreError>;

    /// Returns the work that the last save has left for another thread, such as deleting old files.
    ///
    /// The work may run during later calls, after the store has been dropped, or never.
    fn take_background_work(&mut self) -> Option<BackgroundWork> {
        None
    }

    /// Records a clean shutdown, after which no write can be mistaken for a torn one.
    fn close(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Verifies the next small part of the stored data. The runtime calls this at most once a second.
    fn scrub(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns whether calls can wait for a disk, so that they need a thread of their own.
    fn blocks(&self) -> bool {
        true
    }

    /// Returns the store of [`Files`], which alone can replace single corrupt entries.
    #[doc(hidden)]
    fn as_files(&mut self) -> Option<&mut files::Log> {
        None
    }
}

/// Work of a [`Store`] for which no save has to wait. An error stops the server, like that of a save.
pub type BackgroundWork = Arc<dyn Fn() -> Result<(), StoreError> + Send + Sync>;

/// A kind of [`Store`], and the way to open it for a data directory.
pub trait OpenStore: Debug + Send + Sync {
    /// Returns the name that the data directory records, so that it is never opened with another
    /// kind of store. The name consists of ASCII letters, digits, `-` and `_`.
    fn name(&self) -> &str;

    /// Creates or opens the store. Unless [`Opening::is_new`] is set, a missing database is
    /// corruption.
    fn open(&self, opening: &Opening) -> Result<Box<dyn Store>, StoreError>;
}

/// The data directory for which a [`Store`] is opened.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Opening {
    /// The locked data directory. A store may keep files there whose names start with `journal`.
    pub fs: Arc<dyn Fs>,
    /// The directory's random id. A store that records the id can recognise foreign files.
    pub id: u64,
    /// Whether to create an empty store, durably. An earlier attempt may have been interrupted.
    pub is_new: bool,
    /// The size in bytes at which a store that uses segment files starts the next one.
    pub segment_bytes: u64,
    /// Whether the directory was created in an older format, whose files must not be overwritten.
    is_migrated: bool,
    entry_checksums: EntryChecksums,
}

impl Opening {
    /// Describes the directory `fs`, for opening a store directly, as tests do.
    pub fn new(fs: Arc<dyn Fs>, id: u64, is_new: bool) -> Self {
        let segment_bytes = StorageOptions::default().segment_bytes;
        let entry_checksums = EntryChecksums::Present;
        Self { fs, id, is_new, segment_bytes, is_migrated: false, entry_checksums }
    }
}

/// An atomic change to one group. Apply the fields in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Update {
    /// The group to change.
    pub group: GroupId,
    /// Whether to remove the group's state record and all its entries.
    pub remove: bool,
    /// The new state record, if it has changed. The update that creates a group has one.
    pub state: Option<Bytes>,
    /// Remove the entry at this index and all later entries.
    pub truncate_from: Option<LogIndex>,
    /// Remove the entry at this index and all earlier entries.
    pub compact_to: Option<LogIndex>,
    /// The entries to append. They follow the last stored entry, or start at any index if no entry
    /// is left.
    pub entries: Entries,
}

impl Update {
    /// Returns an update of `group` that changes nothing.
    pub const fn new(group: GroupId) -> Self {
        Self {
            group,
            remove: false,
            state: None,
            truncate_from: None,
            compact_to: None,
            entries: Entries::EMPTY,
        }
    }

    fn of(group: GroupId, changes: &raft_core::driver::Changes) -> Self {
        Self {
            state: changes.state.clone(),
            truncate_from: changes.truncate_from,
            compact_to: changes.compact_to,
            entries: changes.entries.clone(),
            ..Self::new(group)
        }
    }
}
