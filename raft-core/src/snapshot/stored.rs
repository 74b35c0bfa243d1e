//! The files of snapshots: their names and their metadata.
//!
//! A snapshot's file holds the machine's bytes and nothing else. Its description stands in the
//! journal, and only that makes the file count: one that was never finished, or never published, is
//! one that the journal does not name. So no file is ever renamed, and none is opened to find out
//! what it is.

use core::{fmt, str::FromStr};

use super::{SnapshotId, SnapshotTaken, chunk::SnapshotDigest, meta::SnapshotMeta};
use crate::types::StageId;

/// The file with a snapshot's data, by its number. Its name is written with `to_string`, and read with
/// `parse`.
///
/// Write the data to the file of this name at once, sync it and its folder, and then tell the
/// journal. Until that names it, it counts for nothing, so it needs no other name meanwhile.
///
/// ```
/// use raft_core::{StageId, driver::SnapshotFile};
///
/// let file = SnapshotFile(StageId(701)); // really: of `Journal::new_stage`
/// assert_eq!(file.to_string(), "snapshot-701");
/// assert_eq!("snapshot-701".parse(), Ok(file));
/// assert!("journal".parse::<SnapshotFile>().is_err());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotFile(pub StageId);

impl fmt::Display for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot-{}", self.0.0)
    }
}

/// The name is of no snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSnapshotFile;

impl fmt::Display for NoSnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("invalid snapshot file name; expected `snapshot-` followed by a number")
    }
}

impl core::error::Error for NoSnapshotFile {}

impl FromStr for SnapshotFile {
    type Err = NoSnapshotFile;

    fn from_str(name: &str) -> Result<Self, NoSnapshotFile> {
        let digits = name.strip_prefix("snapshot-").ok_or(NoSnapshotFile)?;
        // One spelling for each: no sign and no leading zero.
        let plain = digits.bytes().all(|byte| byte.is_ascii_digit())
            && (digits == "0" || !digits.starts_with('0'));
        let number = digits.parse().ok().filter(|_| plain).ok_or(NoSnapshotFile)?;
        Ok(Self(StageId(number)))
    }
}

/// A snapshot that a journal knows: durable, and described.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StoredSnapshot {
    /// The number of its file; `None` if it never had data.
    pub stage: Option<StageId>,
    /// What it stands for.
    pub meta: SnapshotMeta,
}

impl StoredSnapshot {
    /// The file with its data; `None` if there is no data to it: the machine is an empty one, or
    /// (where [`SnapshotMeta::lacks_data`]) this node keeps none.
    #[must_use]
    pub fn file(&self) -> Option<SnapshotFile> {
        self.stage.filter(|_| self.meta.size_bytes > 0).map(SnapshotFile)
    }

    /// Whether `data` is what was described, to the last byte. Of data that is too large for memory
    /// compare [`SnapshotDigest::finish`] with the description.
    #[must_use]
    pub fn is_whole(&self, data: &[u8]) -> bool {
        let fits = if data.is_empty() {
            // Nothing has several digests: that of `SnapshotDigest`, and 0 where a group was born.
            !self.meta.lacks_data()
        } else {
            self.meta.digest == SnapshotDigest::of(data)
        };
        fits && self.meta.size_bytes == data.len() as u64
    }
}

impl SnapshotTaken {
    /// The report for a snapshot with this data.
    #[must_use]
    pub fn of(id: SnapshotId, data: &[u8]) -> Self {
        Self { id, digest: SnapshotDigest::of(data), size_bytes: data.len() as u64 }.plain()
    }

    /// The same with digest 0 if there is no data, as of a group that was born without any.
    pub(crate) const fn plain(self) -> Self {
        let digest = if self.size_bytes == 0 { 0 } else { self.digest };
        Self { digest, ..self }
    }
}
