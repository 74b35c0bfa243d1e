//! What a disk holds, as the simulator sees it: entries, the hard state, snapshots.

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use raft_core::{
    ClusterId, DisableReason, EntryKind, LogIndex, LogPosition, NodeId, RecoveryEpoch,
    SnapshotMeta, Term, payload_digest,
};

use crate::{digest::Digest, units::Ns, workload::kv::Machine};

/// One log entry as the simulator sees it. Clones share the payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Term and index.
    pub position: LogPosition,
    /// The system's own kind number; [`Entry::COMMAND`] carries a client command.
    pub kind: u8,
    /// Replicated nanoseconds written by the leader, 0 where the system has none.
    pub stamp: u64,
    /// The leader's label, 0 where the system has none.
    pub label: u64,
    /// The command, opaque.
    pub payload: Bytes,
}

impl Entry {
    /// The kind of an entry written at the start of a term.
    pub const NOOP: u8 = 0;
    /// The kind of an entry that carries a client command.
    pub const COMMAND: u8 = 1;

    /// What oracles compare: a hash over everything but the index.
    #[must_use]
    pub fn id(&self) -> EntryId {
        id_of(self.position, EntryKind(self.kind), (self.stamp, self.label), &self.payload)
    }
}

/// [`Entry::id`] of the entry with these parts.
pub(super) fn id_of(
    position: LogPosition,
    kind: EntryKind,
    (stamp, label): (u64, u64),
    payload: &Bytes,
) -> EntryId {
    let mut d = Digest::new();
    d.word(position.term.0);
    d.word(u64::from(kind.base().0));
    d.word(stamp);
    d.word(label);
    // A stub is the same entry: its payload is the digest of what it stands for.
    match <[u8; 8]>::try_from(&**payload) {
        Ok(digest) if kind.is_stub() => d.word(u64::from_le_bytes(digest)),
        _ if payload.len() < LONG_BYTES => d.word(payload_digest(payload)),
        _ => d.word(long_digest(position.index, payload)),
    }
    EntryId { position, hash: d.value() }
}

/// Each node writes, holds and applies the same payloads, and comparing is quicker than a digest.
fn long_digest(index: LogIndex, payload: &Bytes) -> u64 {
    LONG.with_borrow_mut(|known| {
        let (known, digest) = &mut known[index.0 as usize % LONG_KEPT];
        if !core::ptr::eq(&**known, &**payload) && known != payload {
            (*known, *digest) = (payload.clone(), payload_digest(payload));
        }
        *digest
    })
}

/// The digests of payloads from this length on are remembered, of so many.
const LONG_BYTES: usize = 128;
const LONG_KEPT: usize = 128;

thread_local! {
    static LONG: RefCell<[(Bytes, u64); LONG_KEPT]> =
        const { RefCell::new([const { (Bytes::new(), 0) }; LONG_KEPT]) };
}

/// An entry reduced to its position and a hash of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// Term and index.
    pub position: LogPosition,
    /// Hash of term, kind, stamp, label and payload.
    pub hash: u64,
}

/// The part of the durable state that is replaced as a whole. What a system does not have stays
/// at its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardRecord {
    /// Current term.
    pub term: Term,
    /// Whom this node voted for in `term`.
    pub vote: Option<NodeId>,
    /// Longest promise to a leader, in local nanoseconds; 0 for none.
    pub promise: Ns,
    /// The cluster it belongs to; 0 where the system has none yet.
    pub cluster: ClusterId,
    /// The recovery epoch.
    pub epoch: RecoveryEpoch,
    /// Why the node is out of service, if it is.
    pub disabled: Option<DisableReason>,
    /// A position the log is known to hold.
    pub mark: LogPosition,
    /// A leader gave this disk its first configuration.
    pub joined: bool,
}

/// A snapshot as the simulator keeps it: the machine itself, and the identity of every entry it
/// stands for, so that oracles see a log without a hole.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// What the system says of it.
    pub meta: SnapshotMeta,
    /// The machine at that index.
    pub machine: Arc<Machine>,
    /// The entries it stands for, entry `i` at index `i + 1`.
    pub ids: Arc<Vec<EntryId>>,
}

impl Snapshot {
    /// Index of the last entry it stands for.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.meta.index()
    }
}

/// The part of a write that publishes a snapshot.
#[derive(Clone, Debug)]
pub struct Publish {
    /// Which staged snapshot; `None` if there is no data to it.
    pub stage: Option<u64>,
    /// What it stands for.
    pub meta: SnapshotMeta,
    /// Whether the log above it stays.
    pub keep_log: bool,
}

/// What a disk holds when a process starts from it.
#[derive(Clone, Debug, Default)]
pub struct DiskImage {
    /// Hard state; the default before the first write.
    pub hard: HardRecord,
    /// The newest snapshot.
    pub snapshot: Option<Snapshot>,
    /// How many entries at the start of the log are gone: entry `i` has index `gone + i + 1`.
    pub gone: u64,
    /// What is left of the log.
    pub entries: Vec<Entry>,
}

impl DiskImage {
    /// The machine as a start finds it: its newest snapshot, or empty.
    #[must_use]
    pub fn machine(&self) -> Machine {
        self.snapshot.as_ref().map_or_else(Machine::new, |snapshot| (*snapshot.machine).clone())
    }

    /// Whether some of the log stands on a snapshot without data, or is there without its commands: a
    /// witness wrote it.
    #[must_use]
    pub fn is_hollow(&self) -> bool {
        let Some(from) = self.snapshot.as_ref().map_or(Some(LogIndex::ZERO), |snapshot| {
            (!snapshot.meta.lacks_data()).then_some(snapshot.index())
        }) else {
            return true;
        };
        let is_stub = |entry: &Entry| EntryKind(entry.kind).is_stub();
        self.entries.iter().any(|entry| entry.position.index > from && is_stub(entry))
    }

    /// Index of the first entry left.
    #[must_use]
    pub const fn first(&self) -> LogIndex {
        LogIndex(self.gone + 1)
    }

    /// Index of the last entry.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        LogIndex(self.gone + self.entries.len() as u64)
    }
}
