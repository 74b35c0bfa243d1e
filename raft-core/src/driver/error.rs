//! Errors for incorrect use of the log and journal types, and for unreadable journal files.
//!
//! Neither kind of error changes any state. A [`DriverError`] indicates a bug in the driver, and a
//! [`JournalError`] needs an operator's attention.

use core::fmt;

use crate::{
    types::{LogIndex, LogPosition, Term},
    wire::RecordError,
};

/// The error returned when a driver uses a `Journal` or `MemoryLog` incorrectly. The call had no
/// effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum DriverError {
    /// The write belongs to a different node or boot. Keep one log per node, and create the node's
    /// `Boot` from that log.
    OtherNode,
    /// A write was skipped, repeated or reordered. Pass each write exactly once, in the order
    /// emitted.
    Order {
        /// The sequence number of the next expected write.
        expected: u64,
        /// The sequence number of the write that was passed.
        found: u64,
    },
    /// The write's entries do not directly follow the end of the log, so an earlier write is
    /// missing.
    Gap {
        /// The position of the log's last entry.
        after: LogPosition,
        /// The position of the write's first entry.
        found: LogPosition,
    },
    /// The write would truncate entries that a snapshot covers.
    Cut {
        /// The first index to truncate.
        from: LogIndex,
        /// The index of the newest snapshot.
        covered: LogIndex,
    },
    /// The snapshot does not fit the log: the log has a different entry at its position, or none.
    /// A write's snapshot is also rejected if it is older than the log's.
    Snapshot {
        /// The position of the snapshot.
        position: LogPosition,
    },
    /// The size and digest in the snapshot metadata have not been filled in.
    SizeUnknown,
    /// The write's hard state has a lower term than the stored one.
    OldTerm {
        /// The term of the stored hard state.
        durable: Term,
        /// The term of the hard state in the write.
        found: Term,
    },
    /// No known snapshot covers the entries to compact. Report each snapshot with `snapshot_taken`
    /// before the node learns of it.
    NotCovered {
        /// The index up to which compaction was requested.
        upto: LogIndex,
        /// The index of the newest known snapshot, or 0 if there is none.
        snapshot: LogIndex,
    },
    /// The journal's first batch, which records the boot id, is not durable yet. Write it before
    /// booting the node or allocating stage ids, or the next boot would reuse the same ids.
    BootNotDurable,
    /// A node has already been booted from this journal. Open the journal from its file again,
    /// because the in-memory state may not be durable and each boot needs a new id.
    BootedAlready,
    /// The batch is not this journal's pending batch. Return each batch exactly once, to the
    /// journal that produced it.
    OtherBatch,
}

impl fmt::Display for DriverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherNode => f.write_str(
                "the write belongs to another node or boot; keep one log per node and boot \
                 the node from it",
            ),
            Self::Order { expected, found } => {
                write!(
                    f,
                    "write {found} is out of order: expected write {expected}; persist each \
                     write once, in the order of `poll`"
                )
            }
            Self::Gap { after, found } => {
                write!(
                    f,
                    "the new entries start at {found}, but the log ends at {after}; an earlier \
                     write is missing"
                )
            }
            Self::Cut { from, covered } => {
                write!(
                    f,
                    "cannot truncate the log from index {from}, because the snapshot covers it \
                     up to index {covered}"
                )
            }
            Self::Snapshot { position } => {
                write!(
                    f,
                    "the log does not contain the snapshot's last entry {position}; part of the \
                     log is missing, or the snapshot belongs to another log"
                )
            }
            Self::SizeUnknown => f.write_str(
                "the snapshot's size is unknown; set `size_bytes` and `digest` before \
                 storing the snapshot",
            ),
            Self::OldTerm { durable, found } => {
                write!(
                    f,
                    "the hard state has term {found}, but term {durable} is already persisted; \
                     persist writes in the order of `poll`"
                )
            }
            Self::NotCovered { upto, snapshot } => write!(
                f,
                "cannot compact the log up to index {upto}, because the newest snapshot \
                 ends at index {snapshot}; report each snapshot with `snapshot_taken`"
            ),
            Self::BootNotDurable => f.write_str(
                "the boot number is not durable yet; write and sync the journal's first \
                 batch first",
            ),
            Self::BootedAlready => f.write_str(
                "a node has already been booted from this journal; call `Journal::open` \
                 again to restart it",
            ),
            Self::OtherBatch => f.write_str(
                "the batch is not in flight in this journal; pass each batch to `synced` \
                 once, on the journal that returned it",
            ),
        }
    }
}

impl core::error::Error for DriverError {}

/// The error returned when a file cannot be opened as a journal.
///
/// Do not modify or truncate the file, because it may contain a vote or an acknowledgement that
/// other nodes rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JournalError {
    /// The file is empty, which a journal never is, or a store has snapshots but no journal. The
    /// disk has lost data, so remove the node from its group and add it again with a new incarnation.
    Empty,
    /// A record that was durable is corrupt or missing. Restore the file's exact contents, or remove
    /// the node from its group and add it again with a new incarnation.
    Damaged {
        /// The byte offset of the corrupt record.
        at: u64,
    },
    /// A record is intact, but this release cannot decode it. Run the release that wrote it.
    Unreadable {
        /// The byte offset of the record.
        at: u64,
        /// The decoding error.
        why: RecordError,
    },
    /// A record is intact but out of sequence, so the file was probably assembled from several
    /// others.
    OutOfOrder {
        /// The byte offset of the record.
        at: u64,
    },
    /// A record is intact but inconsistent with the preceding ones, so the file was not written by
    /// a correct journal.
    Contradiction {
        /// The byte offset of the record.
        at: u64,
        /// The inconsistency.
        why: DriverError,
    },
    /// [`Scan::finish`](super::Scan::finish) was called while the scan still wanted a segment.
    Unread,
}

impl fmt::Display for JournalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str(
                "the journal file is empty, so the disk has lost data; remove the node from \
                 the cluster and add it again as a new incarnation",
            ),
            Self::Damaged { at } => write!(
                f,
                "the journal is damaged: durable data at byte {at} is corrupt or missing; \
                 restore the file, or remove the node from the cluster and add it again as \
                 a new incarnation"
            ),
            Self::Unreadable { at, why } => write!(f, "invalid journal record at byte {at}: {why}"),
            Self::OutOfOrder { at } => {
                write!(
                    f,
                    "the journal record at byte {at} is out of sequence; check that no journal \
                     file is missing or comes from another disk"
                )
            }
            Self::Contradiction { at, why } => {
                write!(f, "invalid journal record at byte {at}: {why}")
            }
            Self::Unread => f.write_str(
                "the scan has not read all segments; call `push` until `wanted` returns `None`",
            ),
        }
    }
}

impl core::error::Error for JournalError {}
