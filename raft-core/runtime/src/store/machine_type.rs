//! Rejecting a state machine that would skip the commands of a stored log.
//!
//! Neither of the two signs is enough alone. An upgrade may rename or wrap the type, and a log may
//! hold a command that its own state machine has never been able to decode. A state machine is
//! therefore rejected only if its type has changed and it cannot decode a command after the snapshot.

use std::{
    any::type_name,
    panic::{AssertUnwindSafe, catch_unwind},
};

use raft_core::{
    Entries, GroupId, LogIndex,
    chunk::SnapshotDigest,
    driver::Journal,
    rsm::{Format, first_undecodable},
};
use serde::{Deserialize, Serialize};

use super::{Storage, StoreError, dir::PIECE_BYTES};

/// A digest of the name and the application version of a state machine's type, or 0 if unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MachineType(u64);

impl MachineType {
    pub(crate) fn of<F: Format>() -> Self {
        let name = format!("{} {}", type_name::<F>(), F::VERSION);
        // With the highest bit set, the encoded length does not depend on the compiler's names.
        Self(SnapshotDigest::of(name.as_bytes()) | 1 << 63)
    }

    /// Checks that `F` may take over `journal` in `dir`, which this type has used last. `read` returns
    /// the next entries from an index.
    pub(crate) fn check<F: Format>(
        self,
        (dir, journal): (String, &Journal),
        mut read: impl FnMut(GroupId, LogIndex) -> Result<Entries, StoreError>,
    ) -> Result<(), StoreError> {
        if self == Self::of::<F>() {
            return Ok(());
        }
        let (log, machine, mut failure) = (journal.log(), type_name::<F>(), None);
        let mut done = log.snapshot().map(|snapshot| snapshot.index()).unwrap_or_default();
        let entries = std::iter::from_fn(|| {
            let next = (done < log.last().index).then(|| done.next())?;
            let entries =
                read(log.hard_state().group, next).map_err(|it| failure = Some(it)).ok()?;
            done = entries.last()?.index;
            Some(entries)
        });
        // A command that panics stops the state machine when it is applied, and can be skipped then.
        match catch_unwind(AssertUnwindSafe(|| first_undecodable::<F>(entries))) {
            Ok(Some(index)) => Err(StoreError::OtherMachine { dir, machine, index }),
            Ok(None) | Err(_) => failure.map_or(Ok(()), Err),
        }
    }
}

impl Storage {
    /// Returns the next entries of `group` from `first`.
    pub(crate) fn read_from(
        &mut self,
        group: GroupId,
        first: LogIndex,
    ) -> Result<Entries, StoreError> {
        self.store()?.read(group, first, LogIndex(u64::MAX), PIECE_BYTES)
    }
}
