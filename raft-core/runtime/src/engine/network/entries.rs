//! The messages with which a replica gets copies of its corrupt entries from its peers.

use bytes::Bytes;
use raft_core::{Incarnation, LogIndex, LogPosition, Origin, Term};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) struct EntriesFrame {
    /// The history in which a position identifies an entry.
    pub(in crate::engine) origin: Origin,
    /// The first of the entries.
    pub(in crate::engine) first: LogPosition,
    pub(in crate::engine) message: EntriesMessage,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) enum EntriesMessage {
    /// Asks for the entries up to `last`, with payloads of at most `bytes_max` unless there is only one.
    Request {
        last: LogIndex,
        bytes_max: u64,
    },
    Response(EntriesResponse),
    /// Asks for the snapshot that covers the entries.
    SnapshotRequest,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::engine) enum EntriesResponse {
    /// Supplies encoded entries.
    Copy(Bytes),
    /// The sender's snapshot covers the first entry. A copy may follow.
    Covered,
    /// The sender's disk has a vote and lacks the entry, and accepts no entries from a term below `term`.
    Lacking { incarnation: Incarnation, term: Term },
}
