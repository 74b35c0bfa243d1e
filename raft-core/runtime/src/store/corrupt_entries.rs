//! Running with entries that are corrupt in the store, until they are replaced or compacted.

use raft_core::{Entries, GroupId, LogIndex, driver::Journal};

use super::{CorruptEntries, Storage, Store, StoreError, dir::PIECE_BYTES};

/// Returns the corrupt entries that `store` has found, in the order of their groups and indexes.
pub(super) fn found_in(store: &mut dyn Store) -> Vec<CorruptEntries> {
    store.as_files().map_or_default(|files| files.corrupt_entries())
}

/// Returns the known corrupt entries that include the one at `index`.
pub(super) fn found_at(
    store: &mut dyn Store,
    group: GroupId,
    index: LogIndex,
) -> Option<CorruptEntries> {
    let has_index = |corrupt: &CorruptEntries| (corrupt.first..=corrupt.last).contains(&index);
    found_in(store).into_iter().filter(|corrupt| corrupt.group == group).find(has_index)
}

/// Returns the corrupt entries at which a read from `first` has failed, if their positions are intact.
pub(super) fn read_corrupt(
    store: &mut dyn Store,
    group: GroupId,
    first: LogIndex,
) -> Option<Entries> {
    store.as_files()?.read_corrupt(group, first).ok()?
}

/// Returns whether a read of `group` from `first` has failed at known corrupt entries. The log may start
/// after `first`.
pub(super) fn explains_failure(store: &mut dyn Store, group: GroupId, first: LogIndex) -> bool {
    found_in(store).iter().any(|corrupt| corrupt.group == group && corrupt.last >= first)
}

impl Storage {
    /// Lets a replica that has peers start with corrupt entries. Call this before any replica starts.
    pub(crate) const fn allow_corrupt_entries(&mut self) {
        self.allows_corrupt_entries = true;
    }

    pub(crate) fn corrupt_entries(&mut self) -> Vec<CorruptEntries> {
        found_in(&mut *self.store)
    }

    /// Returns the next intact entries of `group` from `first`.
    pub(crate) fn read_intact(
        &mut self,
        group: GroupId,
        mut first: LogIndex,
    ) -> Result<Entries, StoreError> {
        loop {
            // The read itself may be the first to find the damage.
            let entries = self.read_from(group, first);
            match found_at(self.store()?, group, first) {
                Some(corrupt) => first = corrupt.last.next(),
                None => return entries,
            }
        }
    }

    /// Reads entries for a peer whose own are corrupt. Returns `None` if the first is corrupt here too.
    pub(crate) fn read_copy(
        &mut self,
        group: GroupId,
        first: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Option<Entries>, StoreError> {
        let store = self.store()?;
        match store.read(group, first, last, bytes_max.min(PIECE_BYTES)) {
            Ok(copy) => Ok(Some(copy)),
            Err(_) if explains_failure(store, group, first) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Makes sure that damage to the entries which the snapshot in `state` covers spares the later ones.
    pub(super) fn separate_covered_entries(
        &mut self,
        group: GroupId,
        state: &[u8],
    ) -> Result<(), StoreError> {
        let first = Journal::covered_index(state).map_err(StoreError::other)?.next();
        self.write(|store| {
            store.as_files().map_or(Ok(()), |files| files.start_record_at(group, first))
        })
    }

    /// Replaces corrupt entries with `copies` from peers, which must have the same terms.
    pub(crate) fn repair_entries(
        &mut self,
        group: GroupId,
        copies: &[Entries],
    ) -> Result<(), StoreError> {
        self.write(|store| store.as_files().map_or(Ok(()), |files| files.repair(group, copies)))
    }
}
