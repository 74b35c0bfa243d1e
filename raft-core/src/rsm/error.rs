//! Errors that prevent a replica from starting, or that stop its state machine.

use core::fmt;

use super::{checkpoint::DatabaseError, format::FormatError, machine::HostFailure};
use crate::{storage::recover::BootError, types::LogIndex, wire::CursorError};

/// The reason why a state machine has stopped applying entries. The node continues to vote and
/// replicate, but rejects requests and tries to leave leadership to others.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The group has moved to an application version that this code does not support. Upgrade the
    /// application.
    NewerVersion {
        /// The group's application version.
        version: u32,
        /// The highest application version that this code supports.
        known: u32,
    },
    /// The entry was written by a newer release of this crate. Upgrade to that release.
    UnknownEntry {
        /// The index of the entry.
        index: LogIndex,
        /// The numeric kind of the write in the entry.
        kind: u8,
    },
    /// The state machine reported a failure of its environment. Fix the cause and restart the node.
    Host {
        /// The index of the entry that was not applied.
        index: LogIndex,
        /// The failure that the state machine reported.
        failure: HostFailure,
    },
    /// The state machine panicked while applying an entry. If the command causes the panic on every
    /// node, the group can skip it with [`Replica::skip_entry`].
    ///
    /// [`Replica::skip_entry`]: super::Replica::skip_entry
    Panicked {
        /// The index of the entry.
        index: LogIndex,
    },
    /// This code cannot decode a committed command, although the leader that proposed it could.
    /// Start the node with code that can.
    #[non_exhaustive]
    Undecodable {
        /// The index of the entry.
        index: LogIndex,
        /// The reason why decoding failed.
        error: FormatError,
    },
    /// The entry has the calendar time, which this code does not use. Start the node with the code of the
    /// leader that has appended the entry.
    #[non_exhaustive]
    NoCalendar {
        /// The index of the entry.
        index: LogIndex,
        /// The application version of the group and of this code.
        version: u32,
    },
    /// A job for the state machine was lost or reordered. Restart the node.
    Gap {
        /// The index of the next entry to apply.
        expected: LogIndex,
        /// The index of the entry that was delivered.
        found: LogIndex,
    },
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewerVersion { version, known } => write!(
                f,
                "the cluster runs application version {version}, but this node supports \
                 only version {known}; upgrade this node"
            ),
            Self::UnknownEntry { index, kind } => write!(
                f,
                "entry {index} has kind {kind}, which this release of raft-core does not \
                 support; upgrade this node"
            ),
            Self::Host { index, failure } => {
                write!(
                    f,
                    "the host could not apply entry {index}: {failure}; fix the cause and \
                     restart the node"
                )
            }
            Self::Panicked { index } => write!(
                f,
                "the state machine panicked at entry {index}; fix the bug or roll back, or skip \
                 the entry with `skip_entry` (`Admin::skip` in the runtime), which discards its \
                 command even if it has been acknowledged"
            ),
            Self::Undecodable { index, error } => write!(
                f,
                "this code cannot decode the command in entry {index}: {error}. The log is kept; \
                 start this node with the release that wrote the command, or with one that can \
                 decode it"
            ),
            Self::NoCalendar { index, version } => write!(
                f,
                "entry {index} has the calendar time, which this code of version {version} does not \
                 use, so the `calendar_since` of a newer release is too low; upgrade this node"
            ),
            Self::Gap { expected, found } => {
                write!(
                    f,
                    "the state machine expected entry {expected} but received entry {found}; \
                     run every job in order, and restart the node"
                )
            }
        }
    }
}

impl core::error::Error for Stop {}

/// The error returned when snapshot data cannot be loaded into a state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImageError {
    /// The data is corrupt, truncated, or not a snapshot of a replica.
    Damaged,
    /// The data has this format version, from a newer release of this crate.
    Format(u8),
    /// The snapshot has a different [`Options::machine_id`](crate::Options::machine_id).
    WrongMachine {
        /// The state machine id in the snapshot data.
        found: u64,
    },
    /// The data belongs to a snapshot at a different index.
    WrongIndex {
        /// The index recorded in the data.
        found: LogIndex,
        /// The index in the snapshot metadata.
        expected: LogIndex,
    },
    /// The snapshot requires a newer application version than this code supports.
    NewerVersion {
        /// The application version that the snapshot requires.
        version: u32,
        /// The highest application version that this code supports.
        known: u32,
    },
    /// The application's state in the snapshot cannot be decoded.
    State(FormatError),
    /// The state machine is not waiting for this snapshot.
    NotAskedFor,
}

impl From<CursorError> for ImageError {
    fn from(_: CursorError) -> Self {
        Self::Damaged
    }
}

impl fmt::Display for ImageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged => f.write_str("the snapshot data is corrupt or truncated"),
            Self::Format(format) => {
                write!(
                    f,
                    "the snapshot data has the unsupported format {format}; upgrade this node"
                )
            }
            Self::WrongMachine { found } => write!(
                f,
                "the snapshot belongs to state machine {found}; check `Options::machine_id`"
            ),
            Self::WrongIndex { found, expected } => {
                write!(
                    f,
                    "the snapshot data is for index {found}, but the metadata is for index \
                     {expected}; pass the matching data"
                )
            }
            Self::NewerVersion { version, known } => write!(
                f,
                "the snapshot needs application version {version}, but this node supports \
                 only version {known}; upgrade this node"
            ),
            Self::State(error) => {
                write!(
                    f,
                    "cannot decode the state machine's state in the snapshot: {error}. Check \
                     that `Machine::ENCODING` is unchanged. If a later release wrote the snapshot, \
                     run that release. If this release changes the type of the state, raise \
                     `Machine::VERSION` and implement `from_older`"
                )
            }
            Self::NotAskedFor => f.write_str(
                "this snapshot was not requested; call `install` only after `Event::Load`",
            ),
        }
    }
}

impl core::error::Error for ImageError {}

/// The error returned when a replica cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The node rejected its options or boot state.
    Boot(BootError),
    /// The newest snapshot has data, but none was passed to `Replica::boot`.
    ImageMissing {
        /// The index of the snapshot.
        index: LogIndex,
    },
    /// Snapshot data was passed, but the boot state has no snapshot with data.
    NoSnapshot,
    /// The snapshot data is invalid, or does not belong to the newest snapshot.
    Image(ImageError),
    /// [`Boot::applied`](crate::BootState::applied) is beyond the snapshot. A replica's state machine
    /// starts from the snapshot or its database's checkpoint, so do not set that field.
    Applied {
        /// The value of `Boot::applied`.
        applied: LogIndex,
    },
    /// The database of a state machine on disk has failed, or does not fit the log.
    Database(DatabaseError),
}

impl From<DatabaseError> for StartError {
    fn from(error: DatabaseError) -> Self {
        Self::Database(error)
    }
}

impl From<ImageError> for StartError {
    fn from(error: ImageError) -> Self {
        Self::Image(error)
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boot(error) => error.fmt(f),
            Self::ImageMissing { index } => {
                write!(
                    f,
                    "missing snapshot data: the log starts after the snapshot at index {index}; \
                     pass that snapshot's data to `Replica::boot`"
                )
            }
            Self::NoSnapshot => f.write_str(
                "snapshot data was passed, but the disk has no snapshot with data; pass \
                 `None` to `Replica::boot`",
            ),
            Self::Image(error) => error.fmt(f),
            Self::Database(error) => error.fmt(f),
            Self::Applied { applied } => {
                write!(
                    f,
                    "`Boot::applied` is {applied}, but the state machine is rebuilt from its \
                     snapshot; do not call `Boot::with_applied`"
                )
            }
        }
    }
}

impl core::error::Error for StartError {}
