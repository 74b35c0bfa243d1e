//! The supported wire versions, and the error for messages that a version cannot express.

use core::fmt;

use crate::types::LogIndex;

/// The oldest wire version, which every node supports.
pub const VERSION_MIN: u8 = 0;

/// The newest wire version that this release supports. It equals [`crate::Options::LEVEL_MAX`].
pub const VERSION_MAX: u8 = 1;

/// What a frame advertises if its envelopes may end with the sender's disk id. Earlier releases
/// ignore those bytes, because the number is above their newest version. No body has this version.
pub(super) const SPEAKS_DISK_IDS: u8 = 2;

/// The error returned when a wire version cannot express a message.
///
/// Dropping the message is safe, because Raft tolerates message loss. The peer receives what it
/// needs once it has been upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NotInVersion {
    /// The version does not have this kind of message.
    Message {
        /// The wire number of the message kind.
        kind: u8,
        /// The wire version.
        version: u8,
    },
    /// The message contains an entry of a kind that the version does not have. Omitting the entry
    /// would make the logs diverge.
    Entry {
        /// The index of the entry.
        index: LogIndex,
        /// The numeric kind of the entry.
        kind: u8,
        /// The wire version.
        version: u8,
    },
}

impl fmt::Display for NotInVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Message { kind, version } => {
                write!(
                    f,
                    "wire version {version} does not support message kind {kind}; upgrade the peer"
                )
            }
            Self::Entry { index, kind, version } => {
                write!(
                    f,
                    "wire version {version} does not support entry kind {kind} (entry {index}); \
                     upgrade the peer"
                )
            }
        }
    }
}

impl core::error::Error for NotInVersion {}
