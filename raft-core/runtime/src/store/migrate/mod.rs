//! The migrations of the data directories that earlier releases have written.
//!
//! | format | migration | when |
//! |---|---|---|
//! | 1 and 2 | [`convert`] copies the journal into a new store. | at the opening |
//! | 3 | [`Storage::upgrade_format`] allows a checksum for each entry. | once no member can go back to 0.2.0 |
//!
//! Records and snapshots need no migration, because their decoders know every older variant. The catalogue
//! of named groups is replicated, so the engine starts a missing one.

mod journal;

pub(super) use self::journal::SINGLE_FILE;
use super::{
    OpenStore, Storage, StorageOptions, StoreError, dir::Dir, files::EntryChecksums,
    format::Format, storage::begin_store,
};

/// Converts a directory of format 1 or 2, whose store is of this `kind`.
///
/// The log is copied into a new store next to the old files. Replacing `FORMAT` commits the
/// migration, and only then does [`clean_up`] remove the old files, so a crash at any point loses nothing.
pub(super) fn convert(
    dir: &Dir,
    kind: &dyn OpenStore,
    options: StorageOptions,
) -> Result<(), StoreError> {
    let old = journal::load(dir, kind.name(), options.may_create)?;

    let mut store = begin_store(dir, kind, true, options)?;
    if let Some(old) = old {
        journal::copy(old, &mut *store).inspect_err(|_| journal::remove_copy(dir))?;
    }
    store.close()?;
    drop(store);
    Format::commit(dir)
}

/// Removes the files that the conversion of a directory with this `format` has left, if any.
pub(super) fn clean_up(dir: &Dir, format: &Format) -> Result<(), StoreError> {
    if format.is_migrated { journal::remove_old_files(dir) } else { Ok(()) }
}

/// Copies the log of a directory of format 1 or 2 into the empty `store`, and leaves the directory as it is.
#[cfg(feature = "io")]
pub(super) fn read_into(
    dir: &Dir,
    kind: &dyn OpenStore,
    store: &mut dyn super::Store,
) -> Result<(), StoreError> {
    journal::load(dir, kind.name(), true)?.map_or(Ok(()), |old| journal::copy(old, store))
}

impl Storage {
    /// Moves a file store of format 3 to format 4. Call this once no member can go back to 0.2.0.
    pub(crate) fn upgrade_format(&mut self) -> Result<(), StoreError> {
        let dir = self.dir.clone();
        self.write(|store| {
            if let Some(checksums) = store.as_files().map(|files| files.entry_checksums())
                && *checksums == EntryChecksums::Absent
                && Format::upgrade(&dir)?
            {
                *checksums = EntryChecksums::Present;
            }
            Ok(())
        })
    }
}
