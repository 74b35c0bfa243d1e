//! A retention policy that tells a driver which snapshots it may delete.
//!
//! The catalogue keeps the newest few snapshots in case one is corrupt, as well as any that are in
//! use or have been given a name. If archiving is enabled, an intact snapshot is deleted only after
//! it has been copied to the archive or the operator has given that up. A failed copy is retried,
//! and delays nothing except that deletion.

use alloc::{string::String, vec::Vec};
use core::fmt;

use super::meta::SnapshotMeta;
use crate::types::LogIndex;

/// The archiving state of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Archive {
    /// Archiving is not enabled.
    Unwanted,
    /// The snapshot is waiting to be copied to the archive.
    Due,
    /// The snapshot is being copied to the archive.
    UnderWay,
    /// The snapshot has been copied to the archive.
    Done,
    /// The operator has decided not to archive the snapshot.
    GivenUp,
}

/// A [`Catalogue`]'s record of one snapshot on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Kept {
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// The name that pins the snapshot, if it has one.
    pub name: Option<String>,
    /// The snapshot's archiving state.
    pub archive: Archive,
    /// The number of failed attempts to archive the snapshot.
    pub archive_failures: u32,
    /// The number of current users, such as transfers, installs and readers.
    pub holders: u32,
    /// Whether the snapshot was found to be corrupt. It then does not count towards the number
    /// kept, and can be deleted once it is unused and unnamed.
    pub damaged: bool,
}

/// The error returned when a [`Catalogue`] rejects a request. The catalogue is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum CatalogueError {
    /// The number of snapshots to keep must be at least 1.
    KeepsNone,
    /// The catalogue has no snapshot with the given index or name.
    Unknown,
    /// The catalogue already has a snapshot with different metadata at this index.
    Conflict {
        /// The index of both snapshots.
        index: LogIndex,
    },
    /// Another snapshot already has this name.
    NameTaken {
        /// The index of the snapshot that has the name.
        index: LogIndex,
    },
    /// The snapshot already has a different name, which must be released first.
    HasName {
        /// The index of the snapshot that already has a different name.
        index: LogIndex,
    },
    /// The snapshot is not open.
    NotHeld,
    /// The snapshot is not being archived.
    NotArchiving,
}

impl fmt::Display for CatalogueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeepsNone => f.write_str("the catalogue must keep at least one snapshot"),
            Self::Unknown => f.write_str("the catalogue has no snapshot with this index or name"),
            Self::Conflict { index } => write!(
                f,
                "the catalogue already has a snapshot at index {index} with different metadata"
            ),
            Self::NameTaken { index } => write!(
                f,
                "the snapshot at index {index} already has this name; release it or choose \
                 another"
            ),
            Self::HasName { index } => write!(
                f,
                "the snapshot at index {index} already has another name; use `open` to retain \
                 it"
            ),
            Self::NotHeld => {
                f.write_str("the snapshot is not open; call `close` once for each `open`")
            }
            Self::NotArchiving => {
                f.write_str("the snapshot is not being archived; call `begin_archive` first")
            }
        }
    }
}

impl core::error::Error for CatalogueError {}

/// Tracks the snapshots on one node's disk, and decides which of them may be deleted.
///
/// The catalogue performs no I/O. The driver reports snapshots with [`Catalogue::add`], and deletes
/// the files of those that [`Catalogue::take_deletable`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Catalogue {
    keep: u32,
    archive: bool,
    kept: Vec<Kept>,
}

impl Catalogue {
    /// Creates an empty catalogue that keeps the newest `keep` intact snapshots. If `archive` is set,
    /// each intact snapshot must be archived before it can be deleted, unless the operator gives that
    /// up.
    ///
    /// # Errors
    /// Returns [`CatalogueError::KeepsNone`] if `keep` is 0.
    pub const fn new(keep: u32, archive: bool) -> Result<Self, CatalogueError> {
        if keep == 0 {
            return Err(CatalogueError::KeepsNone);
        }
        Ok(Self { keep, archive, kept: Vec::new() })
    }

    /// Returns all snapshots in ascending order of index.
    #[must_use]
    pub fn list(&self) -> &[Kept] {
        &self.kept
    }

    /// Returns the newest snapshot that is not known to be corrupt.
    #[must_use]
    pub fn newest(&self) -> Option<&Kept> {
        self.kept.iter().rev().find(|kept| !kept.damaged)
    }

    /// Returns the snapshot that has the given name, if any.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Kept> {
        self.kept.iter().find(|kept| kept.name.as_deref() == Some(name))
    }

    /// Records a durable snapshot, whether it was taken locally, received, or found at startup.
    /// Adding it again has no effect, except that it replaces a corrupt snapshot at the same index.
    ///
    /// A replacement is archived like a new snapshot, because an earlier copy may be corrupt too.
    /// Abandon a copy of the corrupt snapshot that is still in progress, and do not report it.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Conflict`] if an intact snapshot with different metadata has the
    /// same index.
    pub fn add(&mut self, meta: SnapshotMeta) -> Result<(), CatalogueError> {
        let index = meta.index();
        let archive = if self.archive { Archive::Due } else { Archive::Unwanted };

        match self.position(index) {
            Ok(at) => match self.kept.get_mut(at) {
                Some(kept) if kept.damaged => {
                    kept.meta = meta;
                    kept.damaged = false;
                    kept.archive = archive;
                    kept.archive_failures = 0;
                    Ok(())
                }
                Some(kept) if kept.meta == meta => Ok(()),
                _ => Err(CatalogueError::Conflict { index }),
            },
            Err(at) => {
                let new = Kept {
                    meta,
                    name: None,
                    archive,
                    archive_failures: 0,
                    holders: 0,
                    damaged: false,
                };
                self.kept.insert(at, new);
                Ok(())
            }
        }
    }

    /// Names the snapshot at `index`, which protects it from deletion until
    /// [`Catalogue::release_name`]. A snapshot has at most one name; other users can protect it
    /// with [`Catalogue::open`].
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot,
    /// [`CatalogueError::NameTaken`] if another has the name, or [`CatalogueError::HasName`] if it
    /// already has a different name.
    pub fn name(&mut self, index: LogIndex, name: &str) -> Result<(), CatalogueError> {
        if let Some(other) = self.named(name).filter(|other| other.meta.index() != index) {
            return Err(CatalogueError::NameTaken { index: other.meta.index() });
        }
        let kept = self.get_mut(index)?;
        if kept.name.as_deref().is_some_and(|known| known != name) {
            return Err(CatalogueError::HasName { index });
        }

        kept.name = Some(String::from(name));
        Ok(())
    }

    /// Removes `name` from its snapshot, which is then subject to normal retention.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if no snapshot has that name.
    pub fn release_name(&mut self, name: &str) -> Result<(), CatalogueError> {
        let found = self.kept.iter_mut().find(|kept| kept.name.as_deref() == Some(name));
        found.ok_or(CatalogueError::Unknown)?.name = None;
        Ok(())
    }

    /// Marks the snapshot at `index` as in use and returns its metadata. It is protected from
    /// deletion until a matching [`Catalogue::close`].
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot.
    pub fn open(&mut self, index: LogIndex) -> Result<&SnapshotMeta, CatalogueError> {
        let kept = self.get_mut(index)?;
        kept.holders = kept.holders.saturating_add(1);
        Ok(&kept.meta)
    }

    /// Ends one use of the snapshot at `index` that began with [`Catalogue::open`].
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot, or
    /// [`CatalogueError::NotHeld`] if it is not open.
    pub fn close(&mut self, index: LogIndex) -> Result<(), CatalogueError> {
        let kept = self.get_mut(index)?;
        kept.holders = kept.holders.checked_sub(1).ok_or(CatalogueError::NotHeld)?;
        Ok(())
    }

    /// Records that the snapshot at `index` is corrupt.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot.
    pub fn mark_damaged(&mut self, index: LogIndex) -> Result<(), CatalogueError> {
        self.get_mut(index)?.damaged = true;
        Ok(())
    }

    /// Returns the next snapshot to archive and marks its copy as in progress. The snapshot with
    /// the fewest failed attempts goes first, and the oldest among equals, so that a snapshot that
    /// cannot be copied does not block the others.
    pub fn begin_archive(&mut self) -> Option<&SnapshotMeta> {
        let due = self.kept.iter_mut().filter(|kept| kept.archive == Archive::Due && !kept.damaged);
        let due = due.min_by_key(|kept| kept.archive_failures)?;
        due.archive = Archive::UnderWay;
        Some(&due.meta)
    }

    /// Records that the snapshot at `index` has been copied to the archive.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot, or
    /// [`CatalogueError::NotArchiving`] if it is not being archived.
    pub fn archived(&mut self, index: LogIndex) -> Result<(), CatalogueError> {
        self.archiving(index)?.archive = Archive::Done;
        Ok(())
    }

    /// Records that archiving the snapshot at `index` failed, so that [`Catalogue::begin_archive`]
    /// returns it again. Returns the number of failures so far, for reporting to the operator.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot, or
    /// [`CatalogueError::NotArchiving`] if it is not being archived.
    pub fn archive_failed(&mut self, index: LogIndex) -> Result<u32, CatalogueError> {
        let kept = self.archiving(index)?;
        kept.archive = Archive::Due;
        kept.archive_failures = kept.archive_failures.saturating_add(1);
        Ok(kept.archive_failures)
    }

    /// Allows the snapshot at `index` to be deleted without having been archived.
    ///
    /// # Errors
    /// Returns [`CatalogueError::Unknown`] if there is no such snapshot.
    pub fn give_up_archive(&mut self, index: LogIndex) -> Result<(), CatalogueError> {
        self.get_mut(index)?.archive = Archive::GivenUp;
        Ok(())
    }

    /// Removes and returns the snapshots that may be deleted now, in ascending order of index. The
    /// caller deletes their files.
    pub fn take_deletable(&mut self) -> Vec<SnapshotMeta> {
        let mut intact_remaining = self.kept.iter().filter(|kept| !kept.damaged).count();
        let keep = usize::try_from(self.keep).unwrap_or(usize::MAX);
        let mut deletable = Vec::new();

        self.kept.retain(|kept| {
            let is_among_newest = !kept.damaged && intact_remaining <= keep;
            if !kept.damaged {
                intact_remaining = intact_remaining.saturating_sub(1);
            }

            let is_pinned = kept.holders > 0 || kept.name.is_some();
            let awaits_archive =
                !kept.damaged && matches!(kept.archive, Archive::Due | Archive::UnderWay);
            let stays = is_among_newest || is_pinned || awaits_archive;
            if !stays {
                deletable.push(kept.meta.clone());
            }
            stays
        });
        deletable
    }

    fn position(&self, index: LogIndex) -> Result<usize, usize> {
        self.kept.binary_search_by_key(&index, |kept| kept.meta.index())
    }

    fn get_mut(&mut self, index: LogIndex) -> Result<&mut Kept, CatalogueError> {
        let at = self.position(index).map_err(|_| CatalogueError::Unknown)?;
        self.kept.get_mut(at).ok_or(CatalogueError::Unknown)
    }

    fn archiving(&mut self, index: LogIndex) -> Result<&mut Kept, CatalogueError> {
        let kept = self.get_mut(index)?;
        if kept.archive == Archive::UnderWay { Ok(kept) } else { Err(CatalogueError::NotArchiving) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::configuration::Configuration,
        options::Options,
        types::{LogPosition, NodeId, Term},
    };

    fn meta(index: u64) -> SnapshotMeta {
        let voters = Configuration::new([NodeId(1)]).unwrap();
        let position = LogPosition::new(Term(1), LogIndex(index));
        SnapshotMeta::empty(position, voters, Options::default().settings(), 0)
    }

    fn filled(mut catalogue: Catalogue, indexes: &[u64]) -> Catalogue {
        for index in indexes {
            catalogue.add(meta(*index)).unwrap();
        }
        catalogue
    }

    /// Returns a catalogue of `indexes` that keeps `keep` snapshots and archives none.
    fn keeping(keep: u32, indexes: &[u64]) -> Catalogue {
        filled(Catalogue::new(keep, false).unwrap(), indexes)
    }

    /// Returns a catalogue of `indexes` that keeps one snapshot and archives all.
    fn archiving(indexes: &[u64]) -> Catalogue {
        filled(Catalogue::new(1, true).unwrap(), indexes)
    }

    fn deletable(catalogue: &mut Catalogue) -> Vec<u64> {
        catalogue.take_deletable().iter().map(|meta| meta.index().0).collect()
    }

    #[test]
    fn at_least_one_snapshot_must_be_kept() {
        assert_eq!(Catalogue::new(0, false), Err(CatalogueError::KeepsNone));
    }

    #[test]
    fn the_newest_snapshots_are_kept_in_any_order_of_arrival() {
        let mut catalogue = keeping(2, &[9, 3, 6, 3]);
        assert_eq!(deletable(&mut catalogue), [3]);
        assert!(deletable(&mut catalogue).is_empty());
        assert_eq!(catalogue.newest().unwrap().meta.index(), LogIndex(9));
    }

    #[test]
    fn a_different_snapshot_at_the_same_index_is_rejected() {
        let mut catalogue = keeping(2, &[6, 9]);
        let other = SnapshotMeta { digest: 5, ..meta(9) };
        assert_eq!(catalogue.add(other), Err(CatalogueError::Conflict { index: LogIndex(9) }));
    }

    #[test]
    fn a_corrupt_snapshot_does_not_count_and_is_deleted() {
        let mut catalogue = archiving(&[3, 6, 9]);
        catalogue.mark_damaged(LogIndex(9)).unwrap();
        assert_eq!(catalogue.newest().unwrap().meta.index(), LogIndex(6));
        assert_eq!(deletable(&mut catalogue), [9], "6 is needed, 3 is not copied");
    }

    #[test]
    fn a_new_snapshot_replaces_a_corrupt_one_at_the_same_index() {
        for digest in [0, 5] {
            let mut catalogue = keeping(1, &[3, 6]);
            catalogue.mark_damaged(LogIndex(6)).unwrap();

            let again = SnapshotMeta { digest, ..meta(6) };
            catalogue.add(again.clone()).unwrap();
            assert_eq!(deletable(&mut catalogue), [3]);
            assert_eq!(catalogue.newest().unwrap().meta, again);
        }
    }

    #[test]
    fn the_replacement_of_a_corrupt_snapshot_is_archived() {
        let mut catalogue = archiving(&[3]);
        catalogue.begin_archive().unwrap();
        catalogue.archived(LogIndex(3)).unwrap();
        catalogue.add(meta(3)).unwrap();
        assert_eq!(catalogue.begin_archive(), None);

        catalogue.mark_damaged(LogIndex(3)).unwrap();
        catalogue.add(meta(3)).unwrap();
        catalogue.add(meta(6)).unwrap();
        assert!(deletable(&mut catalogue).is_empty());
        assert_eq!(catalogue.begin_archive(), Some(&meta(3)));
    }

    #[test]
    fn a_name_belongs_to_one_snapshot() {
        let mut catalogue = keeping(1, &[3, 6, 9]);
        catalogue.name(LogIndex(3), "before the move").unwrap();

        assert_eq!(
            catalogue.name(LogIndex(9), "before the move"),
            Err(CatalogueError::NameTaken { index: LogIndex(3) })
        );
    }

    #[test]
    fn a_name_can_be_repeated_but_not_replaced() {
        let mut catalogue = keeping(1, &[3, 6, 9]);
        catalogue.name(LogIndex(3), "before the move").unwrap();

        let has_name = Err(CatalogueError::HasName { index: LogIndex(3) });
        assert_eq!(catalogue.name(LogIndex(3), "nightly"), has_name);
        assert_eq!(catalogue.name(LogIndex(3), "before the move"), Ok(()));
    }

    #[test]
    fn a_named_snapshot_is_kept_until_its_name_is_released() {
        let mut catalogue = keeping(1, &[3, 6, 9]);
        catalogue.name(LogIndex(3), "before the move").unwrap();
        assert_eq!(deletable(&mut catalogue), [6]);

        catalogue.release_name("before the move").unwrap();
        assert_eq!(catalogue.release_name("before the move"), Err(CatalogueError::Unknown));
        assert_eq!(deletable(&mut catalogue), [3]);
    }

    #[test]
    fn an_open_snapshot_is_kept_until_its_last_user_closes_it() {
        let mut catalogue = keeping(1, &[6, 9]);
        assert_eq!(catalogue.open(LogIndex(6)).unwrap().index(), LogIndex(6));
        catalogue.open(LogIndex(6)).unwrap();
        catalogue.close(LogIndex(6)).unwrap();
        assert!(deletable(&mut catalogue).is_empty());

        catalogue.close(LogIndex(6)).unwrap();
        assert_eq!(catalogue.close(LogIndex(6)), Err(CatalogueError::NotHeld));
        assert_eq!(deletable(&mut catalogue), [6]);
        assert_eq!(catalogue.open(LogIndex(6)), Err(CatalogueError::Unknown));
    }

    /// A failed copy is reported and retried, and delays only that snapshot's deletion.
    #[test]
    fn a_failing_copy_does_not_block_later_ones() {
        let mut catalogue = archiving(&[10, 20, 30]);
        let mut attempts = Vec::new();
        for _ in 0..4 {
            let index = catalogue.begin_archive().unwrap().index();
            attempts.push(index.0);
            if index == LogIndex(10) {
                catalogue.archive_failed(index).unwrap();
            } else {
                catalogue.archived(index).unwrap();
            }
        }

        assert_eq!(attempts, [10, 20, 30, 10]);
        assert_eq!(deletable(&mut catalogue), [20]);
    }

    #[test]
    fn a_snapshot_is_deleted_only_after_it_is_archived() {
        let mut catalogue = archiving(&[3, 6, 9]);
        assert!(deletable(&mut catalogue).is_empty());

        assert_eq!(catalogue.begin_archive().unwrap().index(), LogIndex(3));
        assert_eq!(catalogue.begin_archive().unwrap().index(), LogIndex(6));
        catalogue.archived(LogIndex(6)).unwrap();
        assert_eq!(deletable(&mut catalogue), [6]);

        assert_eq!(catalogue.archive_failed(LogIndex(3)), Ok(1));
        assert_eq!(catalogue.archived(LogIndex(3)), Err(CatalogueError::NotArchiving));
        assert_eq!(catalogue.begin_archive().unwrap().index(), LogIndex(9));
        assert_eq!(catalogue.begin_archive().unwrap().index(), LogIndex(3));
        assert_eq!(catalogue.archive_failed(LogIndex(3)), Ok(2));
        assert!(deletable(&mut catalogue).is_empty());

        catalogue.add(meta(12)).unwrap();
        catalogue.give_up_archive(LogIndex(3)).unwrap();
        assert_eq!(deletable(&mut catalogue), [3]);
    }
}
