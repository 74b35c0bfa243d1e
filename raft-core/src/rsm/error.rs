//! Why a machine cannot start, and why it stops.

use core::fmt;

use super::{format::FormatError, machine::HostFailure};
use crate::{storage::recover::BootError, types::LogIndex, wire::CursorError};

/// Why a machine stands still. The node goes on voting and replicating, refuses requests, and lets
/// others lead.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The group works at a version that this code does not know. Start newer code.
    NewerVersion {
        /// The group's.
        version: u32,
        /// This code's.
        known: u32,
    },
    /// A newer release of this crate wrote the entry. Start that.
    UnknownEntry {
        /// Where.
        index: LogIndex,
        /// The number of its kind.
        kind: u8,
    },
    /// The host failed. Put it right and start the node again.
    Host {
        /// The entry that was not applied.
        index: LogIndex,
        /// What the machine said.
        failure: HostFailure,
    },
    /// The machine panicked while it applied this entry. If that is the command's fault it happens
    /// on every node, and the group can agree to pass over it: see [`Replica::skip_entry`].
    ///
    /// [`Replica::skip_entry`]: super::Replica::skip_entry
    Panicked {
        /// The entry.
        index: LogIndex,
    },
    /// Work for the machine was lost on its way, or came out of order. Start the node again.
    Gap {
        /// The entry that is next.
        expected: LogIndex,
        /// The one that came.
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
                "the state machine panicked at entry {index}; fix the bug, or skip the \
                 entry with `skip_entry`"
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

/// Why an image is not the one that is needed. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImageError {
    /// It is damaged, cut short, or no image.
    Damaged,
    /// It was written by a newer release of this crate, in this format.
    Format(u8),
    /// It is of another machine: see [`Options::machine_id`](crate::Options::machine_id).
    WrongMachine {
        /// The image's.
        found: u64,
    },
    /// It stands at another index.
    WrongIndex {
        /// The image's.
        found: LogIndex,
        /// The snapshot's.
        expected: LogIndex,
    },
    /// Newer code of the application wrote it, or the group works at a newer version.
    NewerVersion {
        /// The image's.
        version: u32,
        /// This code's.
        known: u32,
    },
    /// The application's part of it cannot be read.
    State(FormatError),
    /// Nobody waits for this image.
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
                write!(f, "cannot decode the state machine's state in the snapshot: {error}")
            }
            Self::NotAskedFor => f.write_str(
                "this snapshot was not requested; call `install` only after `Event::Load`",
            ),
        }
    }
}

impl core::error::Error for ImageError {}

/// Why a replica does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartError {
    /// The disk is not fit for a node.
    Boot(BootError),
    /// The newest snapshot has data, and no image was given.
    ImageMissing {
        /// The snapshot's index.
        index: LogIndex,
    },
    /// An image was given, and no snapshot has data.
    NoSnapshot,
    /// The image is not that of the newest snapshot.
    Image(ImageError),
    /// The disk says that the machine is further than its snapshot. This machine lives in memory:
    /// leave [`Boot::applied`](crate::Boot::applied) as it is.
    Applied {
        /// What the disk says.
        applied: LogIndex,
    },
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
