//! The state machine of a test server, and its snapshots.

use raft_core::{Entry, LogPosition, SnapshotMeta};

use crate::Error;

const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// A state machine whose whole state is a hash of the entries that it has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// The index of the last applied entry.
    pub applied: u64,
    /// The hash. It is 0 if the state machine has no data, for example on a witness.
    pub hash: u64,
}

impl Machine {
    /// Advances past the entry at `position` without applying it.
    ///
    /// # Errors
    /// Fails if `position` is not the next index.
    pub fn skip(&mut self, position: LogPosition) -> Result<(), Error> {
        let expected = self.applied + 1;
        if position.index.0 != expected {
            return Err(Error::broken(
                "apply-once-in-order",
                format!(
                    "the state machine received entry {position}, expected \
                 index {expected}"
                ),
            ));
        }

        self.applied = expected;
        Ok(())
    }

    /// Applies the entry at `position`.
    ///
    /// # Errors
    /// Fails if `position` is not the next index.
    pub fn apply(&mut self, position: LogPosition, entry: &Entry) -> Result<(), Error> {
        self.skip(position)?;
        for byte in position.term.0.to_le_bytes().iter().chain(&entry.payload) {
            self.hash = (self.hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
        }
        Ok(())
    }
}

/// A snapshot: its metadata and its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// The state machine at the snapshot's index.
    pub machine: Machine,
}

impl Image {
    /// Creates a snapshot that consists of metadata only.
    #[must_use]
    pub fn without_data(meta: SnapshotMeta) -> Self {
        let machine = Machine { applied: meta.index().0, hash: 0 };
        Self { meta, machine }
    }
}
