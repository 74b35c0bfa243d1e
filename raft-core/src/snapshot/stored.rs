//! The names and metadata of snapshot files.
//!
//! A snapshot file contains only the state machine's data. Its metadata is stored in the journal,
//! and the file is valid only once the journal refers to it. An unfinished or unpublished file is
//! therefore recognised by its absence from the journal, so no file has to be renamed or opened to
//! identify it.

use core::{fmt, str::FromStr};

use super::{SnapshotId, SnapshotTaken, chunk::SnapshotDigest, meta::SnapshotMeta};
use crate::types::StageId;

const FILE_PREFIX: &str = "snapshot-";

/// The name of the file that holds a stage's snapshot data. Convert it with `to_string` and
/// `parse`.
///
/// Write the data directly to this file, sync the file and its directory, and then tell the
/// journal. No temporary name is needed, because the file is ignored until the journal refers to
/// it.
///
/// # Examples
///
/// ```
/// use raft_core::{StageId, driver::SnapshotFile};
///
/// let file = SnapshotFile(StageId(701)); // get real ids from `Journal::new_stage`
/// assert_eq!(file.to_string(), "snapshot-701");
/// assert_eq!("snapshot-701".parse(), Ok(file));
/// assert!("journal".parse::<SnapshotFile>().is_err());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotFile(pub StageId);

impl fmt::Display for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(StageId(stage)) = self;
        write!(f, "{FILE_PREFIX}{stage}")
    }
}

/// The error returned when a file name is not that of a snapshot file.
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
        let digits = name.strip_prefix(FILE_PREFIX).ok_or(NoSnapshotFile)?;
        // Accept only the canonical form, with no sign or leading zero.
        let is_canonical = digits.bytes().all(|byte| byte.is_ascii_digit())
            && (digits == "0" || !digits.starts_with('0'));
        if !is_canonical {
            return Err(NoSnapshotFile);
        }

        let number = digits.parse().map_err(|_| NoSnapshotFile)?;
        Ok(Self(StageId(number)))
    }
}

/// A durable snapshot that is recorded in a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StoredSnapshot {
    /// The stage id of the snapshot, if it has one. An id does not imply that there is a file.
    pub stage: Option<StageId>,
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
}

impl StoredSnapshot {
    /// Returns the file with the snapshot's data, or `None` if the state machine was empty, the
    /// data was omitted ([`SnapshotMeta::lacks_data`]) or the snapshot is a checkpoint.
    #[must_use]
    pub fn file(&self) -> Option<SnapshotFile> {
        if self.meta.size_bytes == 0 || self.meta.is_checkpoint() {
            return None;
        }
        self.stage.map(SnapshotFile)
    }

    /// Returns whether `data` is this snapshot's data. See [`SnapshotMeta::is_whole`].
    #[must_use]
    pub fn is_whole(&self, data: &[u8]) -> bool {
        self.meta.is_whole(data)
    }
}

impl SnapshotMeta {
    /// Returns whether `data` has the size and digest recorded in the metadata. For data too large
    /// for memory, compare [`SnapshotDigest::finish`] with the metadata instead.
    #[must_use]
    pub fn is_whole(&self, data: &[u8]) -> bool {
        let digest_matches = if data.is_empty() {
            // Do not compare digests of empty data, which may be either 0 or the `SnapshotDigest`
            // of no bytes.
            !self.lacks_data()
        } else {
            self.digest == SnapshotDigest::of(data)
        };
        digest_matches && self.size_bytes == data.len() as u64
    }
}

impl SnapshotTaken {
    /// Creates the report for snapshot request `id`, computing the digest and size of `data`.
    #[must_use]
    pub fn of(id: SnapshotId, data: &[u8]) -> Self {
        Self { id, digest: SnapshotDigest::of(data), size_bytes: data.len() as u64 }.normalized()
    }

    /// Normalizes the digest of an empty snapshot to 0, as for a group bootstrapped without data.
    pub(crate) const fn normalized(self) -> Self {
        let digest = if self.size_bytes == 0 { 0 } else { self.digest };
        Self { digest, ..self }
    }
}
