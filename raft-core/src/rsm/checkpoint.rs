//! Checkpoints of a state machine that keeps its state in a database.
//!
//! A checkpoint holds all replicated state except the application's own. The database commits it
//! in the same transaction as the application's changes, because state without its sessions would
//! execute a retried write twice. To the node, a checkpoint is a snapshot that has no file.
//!
//! A database exports only what it has committed, but an offline backup needs the state after the
//! whole log, which may end with entries that the group discards. The backup therefore saves the
//! latest commit to a file, makes a [`Provisional`] commit, exports that, and reverts it. If the
//! backup is interrupted, the next start reverts the commit.

use alloc::{boxed::Box, vec::Vec};
use core::{fmt, iter::once};

use bytes::Bytes;

use super::{
    codec::{Codec, Reader, codec},
    error::{ImageError, StartError},
    event::Save,
    format::Format,
    image::{Image, Prefix, written_by},
    machine::HostFailure,
    pieces::Pieces,
    state::State,
};
use crate::{
    GroupId, HardState, Incarnation, LogIndex, NodeId, SnapshotId, SnapshotMeta,
    chunk::SnapshotDigest, wire::CursorError,
};

const MAGIC: &[u8; 8] = b"raft-chk";
/// The format byte of a [`Checkpoint`].
const CHECKPOINT: u8 = 1;
/// The format byte of a commit that has the initial state, and no owner yet.
const UNUSED: u8 = 2;
/// The format byte of a [`Provisional`] commit, which is the newest format.
const PROVISIONAL: u8 = 3;

/// The database of a state machine on disk. Applications implement `raft_runtime::DiskMachine`
/// instead of this trait, which is not part of the stable interface.
#[doc(hidden)]
pub trait Database {
    /// Returns the checkpoint of the latest commit, if there has been one.
    fn checkpoint(&mut self) -> Result<Option<Bytes>, HostFailure>;

    /// Makes all changes and `checkpoint` durable, atomically.
    fn commit(&mut self, checkpoint: &[u8]) -> Result<(), HostFailure>;

    /// Returns the first failure of an operation that no entry has caused. All later operations fail
    /// too.
    fn failure(&self) -> Option<HostFailure>;

    /// Returns the failure of an operation for the current entry, after which the open transaction
    /// must not be committed.
    fn entry_failure(&self) -> Option<HostFailure> {
        None
    }

    /// Returns whether the open transaction may have changed the state since the latest commit.
    fn has_uncommitted_changes(&self) -> bool {
        false
    }
}

/// The result of a job for a [`Database`], or of an export of a state machine in memory.
#[doc(hidden)]
#[derive(Debug)]
pub enum DatabaseEvent {
    /// The checkpoint that stands in for this snapshot is durable.
    Committed(SnapshotId, Box<SnapshotMeta>),
    /// The requested export could not begin.
    NotExported,
}

/// The reason why the database of a state machine on disk cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DatabaseError {
    /// An operation of the database has failed.
    Failed(HostFailure),
    /// The database returned a checkpoint that is corrupt.
    Corrupt,
    /// The checkpoint has this format version, from a newer release.
    Newer(u8),
    /// The database is empty, although the log relies on a checkpoint.
    #[non_exhaustive]
    Missing {
        /// The index of the checkpoint that the log relies on.
        needed: LogIndex,
    },
    /// The database has lost commits, or was replaced by an older copy.
    #[non_exhaustive]
    Outdated {
        /// The index of the database's checkpoint.
        found: LogIndex,
        /// The index of the checkpoint that the log relies on.
        needed: LogIndex,
    },
    /// The log lacks the last entry that the database has applied.
    #[non_exhaustive]
    AheadOfLog {
        /// The index of the database's checkpoint.
        found: LogIndex,
    },
    /// The database belongs to another node or group.
    #[non_exhaustive]
    Foreign {
        /// The node that wrote the database.
        node: NodeId,
        /// The group that wrote the database.
        group: GroupId,
    },
    /// The database was written by this node, but together with another data directory.
    OtherIncarnation,
    /// The log relies on a database, but the state machine keeps its state in memory.
    NotOnDisk,
    /// An offline backup or a recovery was interrupted, and the file with which its changes to the
    /// database are reverted is missing or corrupt.
    NotReverted,
}

impl fmt::Display for DatabaseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REPLACE: &str = "If it is lost, delete both the database and the data directory, \
                               remove the node from the cluster and add it again. \
                               For a named group, call `Runtime::delete` instead of deleting \
                               the directory, which holds the other groups too";
        match self {
            Self::Failed(failure) => write!(
                f,
                "the state machine's database has failed: {failure}; fix the cause and restart \
                 the server"
            ),
            Self::Corrupt => write!(
                f,
                "the checkpoint in the state machine's database is corrupt; restore the database. \
                 {REPLACE}"
            ),
            Self::Newer(format) => write!(
                f,
                "the checkpoint in the state machine's database has format {format}, but this \
                 release reads only formats up to {PROVISIONAL}; start a newer release"
            ),
            Self::Missing { needed } => write!(
                f,
                "the state machine's database is empty, but the log needs its checkpoint at index \
                 {needed}; check the path of the database. {REPLACE}"
            ),
            Self::Outdated { found, needed } => write!(
                f,
                "the state machine's database is at index {found}, but it had committed index \
                 {needed}; put back the newest database. {REPLACE}"
            ),
            Self::AheadOfLog { found } => write!(
                f,
                "the state machine's database is at index {found}, but the log lacks that entry; \
                 put back the newest data directory. {REPLACE}"
            ),
            Self::Foreign { node, group } => write!(
                f,
                "the state machine's database belongs to {node} in group {}; give each node and \
                 group a database of its own",
                group.0
            ),
            Self::OtherIncarnation => write!(
                f,
                "the state machine's database was written together with another data directory; \
                 check the path of the data directory. {REPLACE}"
            ),
            Self::NotOnDisk => f.write_str(
                "the data directory belongs to a state machine on disk, but this state machine is \
                 in memory; start the server with its database",
            ),
            Self::NotReverted => write!(
                f,
                "an interrupted backup or recovery has changed the state machine's database, and \
                 the copy of the former state in the data directory is missing or corrupt; put \
                 back that snapshot file. {REPLACE}"
            ),
        }
    }
}

impl core::error::Error for DatabaseError {}

/// The disk whose log a database belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    group: GroupId,
    node: NodeId,
    incarnation: Incarnation,
}

impl Owner {
    pub(crate) const fn of(hard_state: &HardState) -> Self {
        Self { group: hard_state.group, node: hard_state.node, incarnation: hard_state.incarnation }
    }
}

impl Codec for Owner {
    fn write(&self, out: &mut Vec<u8>) {
        self.group.0.write(out);
        self.node.0.write(out);
        self.incarnation.0.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, CursorError> {
        Ok(Self {
            group: GroupId(from.read()?),
            node: from.read()?,
            incarnation: Incarnation(from.read()?),
        })
    }
}

/// The contents of a database, as a replica finds them at its start.
#[derive(Debug)]
pub enum Contents {
    /// The initial state, from which the log starts.
    Initial,
    /// A state from which the log does not continue, such as that of an earlier incarnation of the
    /// replica. Only an import makes the database usable again.
    Stale,
    /// The replica's own state.
    Own(Box<Checkpoint>),
}

impl Contents {
    /// Examines `database`, which must belong to `expected` or to one of its `predecessors`.
    pub(crate) fn of(
        database: &mut dyn Database,
        expected: Owner,
        predecessors: &[Incarnation],
    ) -> Result<Self, DatabaseError> {
        let (owner, checkpoint) = match Commit::read(database)? {
            // A predecessor in this process may have applied entries without ever committing.
            Commit::Unused if database.has_uncommitted_changes() => return Ok(Self::Stale),
            Commit::Unused => return Ok(Self::Initial),
            Commit::Checkpoint(owner, checkpoint) => (owner, Some(checkpoint)),
            Commit::Provisional(provisional) => (provisional.owner, None),
        };

        if owner.group != expected.group || owner.node != expected.node {
            Err(DatabaseError::Foreign { node: owner.node, group: owner.group })
        } else if owner.incarnation == expected.incarnation {
            checkpoint.map(Self::Own).ok_or(DatabaseError::NotReverted)
        } else if predecessors.contains(&owner.incarnation) {
            Ok(Self::Stale)
        } else {
            Err(DatabaseError::OtherIncarnation)
        }
    }
}

/// The meaning of the bytes that a database has stored with its latest commit.
pub(crate) enum Commit {
    /// The database has the initial state, whether or not it has ever committed.
    Unused,
    Checkpoint(Owner, Box<Checkpoint>),
    Provisional(Provisional),
}

impl Commit {
    pub(crate) fn read(database: &mut dyn Database) -> Result<Self, DatabaseError> {
        let bytes = database.checkpoint().map_err(DatabaseError::Failed)?;
        bytes.map_or(Ok(Self::Unused), |bytes| Self::decode(&bytes))
    }

    fn decode(bytes: &Bytes) -> Result<Self, DatabaseError> {
        let (checked, sum) = bytes.split_last_chunk().ok_or(DatabaseError::Corrupt)?;
        if SnapshotDigest::of(checked) != u64::from_le_bytes(*sum) {
            return Err(DatabaseError::Corrupt);
        }
        let rest = checked.strip_prefix(MAGIC);
        let (format, body) = rest.and_then(<[u8]>::split_first).ok_or(DatabaseError::Corrupt)?;

        let body = bytes.slice_ref(body);
        let mut from = Reader::new(&body);
        match *format {
            CHECKPOINT => {
                let (owner, meta) = from.read().map_err(|_| DatabaseError::Corrupt)?;
                let meta = SnapshotMeta::decode(meta).map_err(|_| DatabaseError::Corrupt)?;
                let prefix = body.slice_ref(from.as_slice());
                let checkpoint = Checkpoint { meta, prefix, bytes: bytes.clone() };
                Ok(Self::Checkpoint(owner, Box::new(checkpoint)))
            }
            UNUSED => Ok(Self::Unused),
            PROVISIONAL => from.read().map(Self::Provisional).map_err(|_| DatabaseError::Corrupt),
            format => Err(DatabaseError::Newer(format)),
        }
    }
}

/// Returns the first bytes of a commit in `format`.
fn begin(format: u8) -> Vec<u8> {
    MAGIC.iter().copied().chain(once(format)).collect()
}

/// Appends the checksum that ends the bytes of a commit.
fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend_from_slice(&SnapshotDigest::of(&bytes).to_le_bytes());
    bytes
}

/// Commits the initial state if `database` has never committed, so that it can export. The commit
/// names no owner, because nothing shows which node an empty database is meant for.
pub(super) fn ensure_commit(database: &mut dyn Database) -> Result<(), HostFailure> {
    match database.checkpoint()? {
        Some(_) => Ok(()),
        None => database.commit(&seal(begin(UNUSED))),
    }
}

/// A checkpoint that was read from a database.
#[derive(Debug)]
pub struct Checkpoint {
    pub(crate) meta: SnapshotMeta,
    /// The encoded [`Prefix`].
    prefix: Bytes,
    /// The whole checkpoint, as the database stores it.
    pub(crate) bytes: Bytes,
}

/// A commit of entries that the group may never commit, and the means to revert it.
pub(crate) struct Provisional {
    /// The disk that has the *undo file*, which is an export of the previous commit.
    pub(crate) owner: Owner,
    /// The application version in whose format the undo file is.
    version: u32,
    size_bytes: u64,
    digest: u64,
    /// The bytes of the previous commit.
    previous: Bytes,
}

codec!(struct Provisional { owner, version, size_bytes, digest, previous });

impl Provisional {
    /// Commits the open transaction of `machine`, after `save` has made the undo file durable.
    /// `version` is the group's application version.
    pub(super) fn commit<M: Format, E: From<DatabaseError>>(
        machine: &mut M,
        owner: Owner,
        version: u32,
        save: impl FnOnce(&mut Image<M>) -> Result<(), E>,
    ) -> Result<(), E> {
        let database = machine.on_disk_database().ok_or(DatabaseError::NotOnDisk)?;
        let previous = database.checkpoint().map_err(DatabaseError::Failed)?.unwrap_or_default();
        let version = match Commit::decode(&previous)? {
            Commit::Checkpoint(_, checkpoint) => written_by(&checkpoint.prefix).unwrap_or(version),
            Commit::Unused | Commit::Provisional(_) => version,
        };

        let mut undo =
            Image::of_export(machine, version, None).ok_or_else(|| not_exported(machine))?;
        save(&mut undo)?;
        let taken = undo.taken(SnapshotId::EXPORT).ok_or_else(|| not_exported(machine))?;
        drop(undo);

        let mut out = begin(PROVISIONAL);
        Self { owner, version, size_bytes: taken.size_bytes, digest: taken.digest, previous }
            .write(&mut out);
        let database = machine.on_disk_database().ok_or(DatabaseError::NotOnDisk)?;
        Ok(database.commit(&seal(out)).map_err(DatabaseError::Failed)?)
    }

    /// Returns whether a file with this digest is the undo file.
    pub(crate) fn is_undo_file(&self, found: &SnapshotDigest) -> bool {
        found.len_bytes() == self.size_bytes && found.finish() == self.digest
    }

    /// Imports the pieces of the undo file into `machine`, and repeats the previous commit.
    pub(crate) fn revert<M: Format>(
        &self,
        machine: &mut M,
        undo: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<(), DatabaseError> {
        let mut from = Pieces::of_image(undo, self.size_bytes);
        let imported = machine.restore_from_pieces(self.version, &mut from);

        let database = machine.on_disk_database().ok_or(DatabaseError::NotOnDisk)?;
        if imported.is_err() || !from.drain_and_verify() {
            return Err(database
                .failure()
                .map_or(DatabaseError::NotReverted, DatabaseError::Failed));
        }
        database.commit(&self.previous).map_err(DatabaseError::Failed)
    }
}

/// Returns the error for an export that has not begun, or has ended early.
pub(super) fn not_exported<M: Format>(machine: &mut M) -> DatabaseError {
    let failure = machine.on_disk_database().and_then(|database| database.failure());
    DatabaseError::Failed(failure.unwrap_or_else(|| HostFailure("export: it has panicked".into())))
}

/// Begins to export the latest commit of `machine`. Returns `None` if that is not a checkpoint of
/// `owner`, or if the database fails.
pub(super) fn export<M: Format>(machine: &mut M, owner: Owner) -> Option<Save<M>> {
    let Ok(Contents::Own(checkpoint)) = Contents::of(machine.on_disk_database()?, owner, &[])
    else {
        return None;
    };
    let image =
        Image::of_export(machine, written_by(&checkpoint.prefix)?, Some(checkpoint.prefix))?;
    Some(Save { id: SnapshotId::EXPORT, meta: checkpoint.meta, image })
}

/// Returns the failure of an attempt to continue from [`Contents::Stale`].
pub(super) fn stale() -> HostFailure {
    HostFailure("the database has the state of a replaced replica, and needs a snapshot".into())
}

impl<M: Format> State<M> {
    /// Commits the database, if there is one, with a checkpoint of this state. `meta` describes a
    /// snapshot at the applied index.
    pub(super) fn commit(&mut self, owner: Owner, meta: &SnapshotMeta) -> Result<(), HostFailure> {
        if !M::IS_ON_DISK {
            return Ok(());
        }
        if self.is_stale {
            return Err(stale());
        }

        let mut out = begin(CHECKPOINT);
        owner.write(&mut out);
        meta.clone().into_checkpoint().encode().write(&mut out);
        // Recording the group's version instead of the code's allows a rollback until it is raised.
        Prefix::of(self, meta.machine_id, self.version).write(&mut out);
        self.machine.on_disk_database().map_or(Ok(()), |database| database.commit(&seal(out)))
    }

    /// Continues from `checkpoint`. The database already holds the application's state.
    pub(super) fn resume(
        &mut self,
        checkpoint: Checkpoint,
        machine_id: u64,
    ) -> Result<(), StartError> {
        let mut from = Pieces::from(checkpoint.prefix);
        let decoded = self.decode(&mut from, machine_id, &checkpoint.meta, |_, _, _| Ok(()));
        decoded.map_err(|error| match error {
            ImageError::Damaged => DatabaseError::Corrupt.into(),
            error => error.into(),
        })
    }
}
