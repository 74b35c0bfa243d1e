//! Errors from decoding frames.
//!
//! Each error names the layer that failed and, where possible, the field and the byte offset.

use core::fmt;

use super::{frame::FrameError, part::PartError};
use crate::{base::cursor::CursorError, wire::version::NotInVersion};

/// The error returned when a frame cannot be decoded. Discard the whole frame; Raft retransmits as
/// needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum DecodeError {
    /// The framing or the checksum is invalid.
    Frame(FrameError),
    /// The frame is intact, but has a wire version that this node cannot decode. The sender
    /// switches to a supported version once it receives a frame from this node.
    Version {
        /// The frame's version.
        found: u8,
        /// The highest version that the sender can decode.
        speaks: u8,
    },
    /// The frame has flags that this release does not support.
    Flags {
        /// The unsupported flag bits.
        unknown: u16,
    },
    /// The frame contains a message kind that this release does not know.
    UnknownMessage {
        /// The numeric message kind.
        kind: u8,
        /// The byte offset in the frame.
        at: usize,
    },
    /// The frame contains something that its own wire version does not allow.
    NotInVersion(NotInVersion),
    /// A field is malformed.
    Field {
        /// The names of the message and the field.
        part: &'static str,
        /// The byte offset in the frame.
        at: usize,
        /// The defect in the field.
        fault: CursorError,
    },
}

impl DecodeError {
    /// Returns the category of this error, for counters.
    #[must_use]
    pub const fn refusal(&self) -> Refusal {
        match self {
            Self::Frame(FrameError::Checksum) => Refusal::Checksum,
            Self::Frame(_) => Refusal::Frame,
            Self::Version { .. } => Refusal::Version,
            Self::Flags { .. } => Refusal::Flags,
            Self::UnknownMessage { .. } => Refusal::UnknownMessage,
            Self::NotInVersion(_) => Refusal::NotInVersion,
            Self::Field { .. } => Refusal::Field,
        }
    }

    /// Returns whether the frame's length cannot be trusted, so that a reader of a byte stream
    /// cannot find the next frame and must close the connection.
    #[must_use]
    pub const fn loses_the_stream(&self) -> bool {
        matches!(self, Self::Frame(_))
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Frame(error) => write!(f, "invalid frame: {error}"),
            Self::Version { found, speaks } => {
                write!(
                    f,
                    "the frame uses wire version {found}, which this node does not support (the \
                     sender supports up to {speaks}); upgrade this node, or send an older \
                     version"
                )
            }
            Self::Flags { unknown } => {
                write!(f, "the frame has unknown flags {unknown:#06x}; upgrade this node")
            }
            Self::UnknownMessage { kind, at } => {
                write!(f, "unknown message kind {kind} at byte {at}; upgrade this node")
            }
            Self::NotInVersion(error) => {
                write!(f, "the frame is invalid for its wire version: {error}")
            }
            Self::Field { part, at, fault } => {
                write!(f, "invalid field {part} at byte {at}: {fault}")
            }
        }
    }
}

impl core::error::Error for DecodeError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            Self::Frame(error) => Some(error),
            Self::NotInVersion(error) => Some(error),
            Self::Field { fault, .. } => Some(fault),
            Self::Version { .. } | Self::Flags { .. } | Self::UnknownMessage { .. } => None,
        }
    }
}

impl From<FrameError> for DecodeError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}

impl From<PartError> for DecodeError {
    fn from(PartError { part, at, fault }: PartError) -> Self {
        Self::Field { part, at, fault }
    }
}

impl From<NotInVersion> for DecodeError {
    fn from(error: NotInVersion) -> Self {
        Self::NotInVersion(error)
    }
}

/// The categories of [`DecodeError`], for counting rejected frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Refusal {
    /// The frame was malformed, incomplete or too long.
    Frame,
    /// The frame's checksum did not match.
    Checksum,
    /// The frame had an unsupported version.
    Version,
    /// The frame had unsupported flags.
    Flags,
    /// The frame contained an unknown message kind.
    UnknownMessage,
    /// The frame contained something that its version does not allow.
    NotInVersion,
    /// The frame contained a malformed field.
    Field,
}

impl Refusal {
    /// All categories.
    pub const ALL: [Self; 7] = [
        Self::Frame,
        Self::Checksum,
        Self::Version,
        Self::Flags,
        Self::UnknownMessage,
        Self::NotInVersion,
        Self::Field,
    ];
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Frame => "the frame is malformed, incomplete or too long",
            Self::Checksum => "the frame's checksum does not match",
            Self::Version => "the frame has an unsupported version",
            Self::Flags => "the frame has unsupported flags",
            Self::UnknownMessage => "the frame contains an unknown kind of message",
            Self::NotInVersion => "the frame contains something that its version does not allow",
            Self::Field => "the frame contains a malformed field",
        })
    }
}

impl core::error::Error for Refusal {}
