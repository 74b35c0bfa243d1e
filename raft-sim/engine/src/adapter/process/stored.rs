//! The simulator's representation of disk contents: log entries, the hard state and snapshots.

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use raft_core::{
    ClusterId, DisableReason, EntryKind, LogIndex, LogPosition, NodeId, RecoveryEpoch,
    SnapshotMeta, Term, payload_digest,
};

use crate::{digest::Digest, units::Ns, workload::kv::Machine};

/// A log entry, in the form that the simulator uses for every system. Clones share the payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term and index of the entry.
    pub position: LogPosition,
    /// The system's own number for the kind of entry. [`Entry::COMMAND`] denotes a client command.
    pub kind: u8,
    /// The replicated timestamp that the leader assigned, in nanoseconds, or 0 if the system has
    /// none.
    pub stamp: u64,
    /// An application-defined number that is attached to the entry when it is proposed, or 0 for
    /// none.
    pub label: u64,
    /// The opaque contents of the entry, such as a client command.
    pub payload: Bytes,
}

impl Entry {
    /// The kind of the no-op entry that a leader appends at the start of its term.
    pub const NOOP: u8 = 0;
    /// The kind of an entry that carries a client command.
    pub const COMMAND: u8 = 1;

    /// Returns the identity by which the oracles compare entries: the position, and a hash of
    /// everything except the index.
    #[must_use]
    pub fn id(&self) -> EntryId {
        id_of(self.position, EntryKind(self.kind), self.stamp, self.label, &self.payload)
    }
}

/// Computes [`Entry::id`] from the parts of an entry.
pub(super) fn id_of(
    position: LogPosition,
    kind: EntryKind,
    stamp: u64,
    label: u64,
    payload: &Bytes,
) -> EntryId {
    let mut hasher = Digest::new();
    hasher.word(position.term.0);
    hasher.word(u64::from(kind.base().0));
    hasher.word(stamp);
    hasher.word(label);

    // A witness (a voter that keeps no commands) stores only the digest of a payload. Its reduced
    // entry must get the same id as the full entry.
    match <[u8; 8]>::try_from(&**payload) {
        Ok(digest) if kind.is_stub() => hasher.word(u64::from_le_bytes(digest)),
        _ if payload.len() < LONG_BYTES => hasher.word(payload_digest(payload)),
        _ => hasher.word(long_digest(position.index, payload)),
    }
    EntryId { position, hash: hasher.value() }
}

/// Returns the digest of a long payload, using a cache. All nodes handle the same payloads, and
/// comparing bytes is faster than hashing them.
fn long_digest(index: LogIndex, payload: &Bytes) -> u64 {
    DIGEST_CACHE.with_borrow_mut(|cache| {
        let (cached, digest) = &mut cache[index.0 as usize % CACHE_SLOTS];
        if !core::ptr::eq(&**cached, &**payload) && cached != payload {
            *cached = payload.clone();
            *digest = payload_digest(payload);
        }
        *digest
    })
}

/// The payload length from which digests are cached.
const LONG_BYTES: usize = 128;
/// The number of slots in the digest cache.
const CACHE_SLOTS: usize = 128;

thread_local! {
    static DIGEST_CACHE: RefCell<[(Bytes, u64); CACHE_SLOTS]> =
        const { RefCell::new([const { (Bytes::new(), 0) }; CACHE_SLOTS]) };
}

/// The identity of a log entry: its position and a hash of its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// The term and index of the entry.
    pub position: LogPosition,
    /// A hash of the term, kind, timestamp, label and payload.
    pub hash: u64,
}

/// A node's hard state, which each write replaces as a whole. Fields that a system does not use
/// keep their defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardRecord {
    /// The current term.
    pub term: Term,
    /// The candidate that this node voted for in `term`.
    pub vote: Option<NodeId>,
    /// The duration of the longest vote promise that may still be running, in nanoseconds of the
    /// node's local clock, or 0 for none.
    pub promise: Ns,
    /// The id of the node's cluster, or 0 if it has none yet.
    pub cluster: ClusterId,
    /// The recovery epoch, which identifies the group's latest forced recovery from a lost majority.
    pub epoch: RecoveryEpoch,
    /// The reason why the node is disabled, if it is.
    pub disabled: Option<DisableReason>,
    /// A position that the log is known to contain durably, used to detect a lost log suffix.
    pub mark: LogPosition,
    /// Whether the node received its first configuration from a leader rather than by bootstrap.
    pub joined: bool,
}

/// A snapshot as the simulator stores it.
///
/// In addition to the state machine, it keeps the id of every entry that it covers, so that the
/// oracles can compare complete logs after compaction.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The snapshot metadata that the system provided.
    pub meta: SnapshotMeta,
    /// The state machine as of the snapshot's index.
    pub machine: Arc<Machine>,
    /// The ids of the covered entries. Element `i` belongs to log index `i + 1`.
    pub ids: Arc<Vec<EntryId>>,
}

impl Snapshot {
    /// Returns the index of the last entry that the snapshot covers.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// The part of a write that makes a received snapshot the node's current one.
#[derive(Clone, Debug)]
pub struct Publish {
    /// The id under which the received snapshot data is stored, or `None` if no data was stored.
    pub stage: Option<u64>,
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// Whether the log entries after the snapshot are kept.
    pub keep_log: bool,
}

/// The durable contents of a disk, from which a process starts.
#[derive(Clone, Debug, Default)]
pub struct DiskImage {
    /// The hard state, which has its default value before the first write.
    pub hard: HardRecord,
    /// The newest snapshot, if any.
    pub snapshot: Option<Snapshot>,
    /// The number of entries that have been compacted. `entries[i]` has log index `gone + i + 1`.
    pub gone: u64,
    /// The log entries that have not been compacted.
    pub entries: Vec<Entry>,
}

impl DiskImage {
    /// Returns the state machine with which a node starts: that of the newest snapshot, or an empty
    /// one.
    #[must_use]
    pub fn machine(&self) -> Machine {
        self.snapshot.as_ref().map_or_else(Machine::new, |snapshot| (*snapshot.machine).clone())
    }

    /// Returns whether the disk lacks application data because it was written by a witness, a voter
    /// that keeps no commands. Either the snapshot has no data, or a later entry holds only the
    /// digest of its command.
    #[must_use]
    pub fn is_hollow(&self) -> bool {
        let from = match &self.snapshot {
            Some(snapshot) if snapshot.meta.lacks_data() => return true,
            Some(snapshot) => snapshot.index(),
            None => LogIndex::ZERO,
        };

        let is_stub = |entry: &Entry| EntryKind(entry.kind).is_stub();
        self.entries.iter().any(|entry| entry.position.index > from && is_stub(entry))
    }

    /// Returns the index of the first entry that has not been compacted.
    #[must_use]
    pub const fn first(&self) -> LogIndex {
        LogIndex(self.gone + 1)
    }

    /// Returns the index of the last entry, or of the last compacted entry if none remain.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        LogIndex(self.gone + self.entries.len() as u64)
    }
}
