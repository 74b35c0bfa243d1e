//! What a driver did wrong, and what is wrong with a journal's file.
//!
//! Neither ever panics or changes anything: a mistake is for whoever writes the driver, a broken
//! file for whoever runs the server.

use core::fmt;

use crate::{
    types::{LogIndex, LogPosition, Term},
    wire::RecordError,
};

/// A mistake of the driver. Nothing changed; the message says what to do instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Mistake {
    /// The write is of another node, or of an earlier boot: keep one log for each node, and make
    /// the node's `Boot` from it.
    OtherNode,
    /// Writes take effect in the order handed out, each once.
    Order {
        /// Number of the write that is next.
        expected: u64,
        /// Number of the one given.
        found: u64,
    },
    /// The entries do not follow the log's last one: a write was left out.
    Gap {
        /// Where the log ends.
        after: LogPosition,
        /// Where the entries begin.
        found: LogPosition,
    },
    /// The cut reaches below a snapshot.
    Cut {
        /// The first index to go.
        from: LogIndex,
        /// The newest snapshot's.
        covered: LogIndex,
    },
    /// Log and snapshot do not connect: the log holds another entry at its position, or none.
    Snapshot {
        /// The snapshot's position.
        position: LogPosition,
    },
    /// Size and digest of the snapshot are not filled in.
    SizeUnknown,
    /// The hard state is older than the durable one.
    OldTerm {
        /// Its term.
        durable: Term,
        /// The one given.
        found: Term,
    },
    /// No snapshot covers what is to be dropped: tell of each with `snapshot_taken` before the node
    /// hears of it.
    NotCovered {
        /// How far the log was to go.
        upto: LogIndex,
        /// The newest snapshot's index; 0 if there is none.
        snapshot: LogIndex,
    },
    /// The number of this boot is not durable: write the first batch before the node starts, and
    /// before snapshots get numbers, or the next boot would give the same ones.
    BootNotDurable,
    /// A node was started from this journal already. Open it again from its file: what is in memory
    /// may not be durable, and the number of a boot is used once.
    BootedAlready,
    /// The batch is not the one under way here: give back each to the journal it came from, once.
    OtherBatch,
}

impl fmt::Display for Mistake {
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

impl core::error::Error for Mistake {}

/// Why a file cannot be opened as a journal. Nothing was changed, and nothing must be: what it
/// holds may be a vote or an acknowledgement that others count on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JournalError {
    /// It is empty, as no journal ever is: the disk lost it. Remove the node from its group and add
    /// it again as a new incarnation.
    Empty,
    /// What was durable is damaged. Put back what the disk held, or remove the node from its group
    /// and add it again as a new incarnation.
    Damaged {
        /// The first byte of the damaged record.
        at: u64,
    },
    /// The record is whole and cannot be read here: start the release that wrote it.
    Unreadable {
        /// Its first byte.
        at: u64,
        /// Why.
        why: RecordError,
    },
    /// The record is whole and is not the next one: the file was put together from others.
    OutOfOrder {
        /// Its first byte.
        at: u64,
    },
    /// The record is whole and does not fit what comes before it: the file was written by something
    /// else than a journal.
    Contradiction {
        /// Its first byte.
        at: u64,
        /// How.
        why: Mistake,
    },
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
        }
    }
}

impl core::error::Error for JournalError {}
