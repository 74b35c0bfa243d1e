//! Versions of the wire format, and what a version cannot say.

use core::fmt;

use crate::types::LogIndex;

/// The oldest version there is; every node reads it.
pub const VERSION_MIN: u8 = 0;

/// The newest version this release reads and writes. Equal to [`crate::Options::LEVEL_MAX`].
pub const VERSION_MAX: u8 = 1;

/// A message cannot be said in a version. Nothing was written; leaving it unsent is the same as
/// losing it, which every message survives. The peer gets it once it is upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NotInVersion {
    /// The version has no such message.
    Message {
        /// Its number.
        kind: u8,
        /// The version.
        version: u8,
    },
    /// An entry is of a kind that the version does not have; leaving it out would fork the log.
    Entry {
        /// The entry.
        index: LogIndex,
        /// Its kind.
        kind: u8,
        /// The version.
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
