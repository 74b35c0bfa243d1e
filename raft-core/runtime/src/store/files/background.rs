//! The work on segments for which no save has to wait: filling the next one, and deleting old ones.
//!
//! The work touches only files that the manifest does not list, so a crash may interrupt it anywhere.
//! Each part holds its lock while it uses the disk. The log can therefore take a part back at any time.

use std::{
    mem,
    sync::{
        Arc, Mutex, TryLockError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use super::{
    GROWTH_BYTES, SECTOR_BYTES,
    segment::{Segment, Series},
};
use crate::store::{BackgroundWork, StoreError, memory::locked};

/// A spare segment is created only if the disk has room for this many of its size.
const FREE_SEGMENTS_MIN: u64 = 4;

/// The log's end of the work. Dropping it cancels the work, because another log may reuse the names.
pub(super) struct Background {
    shared: Arc<Shared>,
    /// Whether work has been added since the last call of [`Background::take_work`].
    is_due: bool,
    /// Whether that work includes deletions.
    has_deletions: bool,
    /// The number of the last spare segment that was ordered.
    ordered: u64,
}

struct Shared {
    series: Series,
    spare: Mutex<Option<Spare>>,
    /// The segments that the manifest no longer lists.
    obsolete: Mutex<Vec<u64>>,
    /// Whether work has been taken and has not begun. That work also does all that is added meanwhile.
    is_queued: AtomicBool,
}

/// The segment after the newest.
struct Spare {
    number: u64,
    len: u64,
    /// Whether the file and its filler are durable. Otherwise the file does not exist.
    is_ready: bool,
}

impl Background {
    pub(super) fn new(series: Series) -> Self {
        let shared = Shared {
            series,
            spare: Mutex::default(),
            obsolete: Mutex::default(),
            is_queued: AtomicBool::new(false),
        };
        Self { shared: Arc::new(shared), is_due: false, has_deletions: false, ordered: 0 }
    }

    pub(super) fn take_work(&mut self) -> Option<BackgroundWork> {
        self.has_deletions = false;
        if !mem::take(&mut self.is_due) || self.shared.is_queued.swap(true, SeqCst) {
            return None;
        }

        let shared = Arc::clone(&self.shared);
        Some(Arc::new(move || {
            shared.is_queued.store(false, SeqCst);
            shared.prepare_spare()?;
            shared.remove_obsolete()
        }))
    }

    /// Orders segment `number` with `len` bytes, once. The manifest must durably list its predecessor.
    pub(super) fn order_spare(&mut self, number: u64, len: u64) {
        if mem::replace(&mut self.ordered, number) != number {
            *locked(&self.shared.spare) = Some(Spare { number, len, is_ready: false });
            self.is_due = true;
        }
    }

    /// Returns whether another thread is filling the spare segment.
    pub(super) fn is_filling(&self) -> bool {
        matches!(self.shared.spare.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Returns the spare segment and its size, or cancels the order if the segment is not ready.
    pub(super) fn take_spare(&self) -> Option<(Segment, u64)> {
        let spare = locked(&self.shared.spare).take().filter(|spare| spare.is_ready)?;
        // Open the file by its name, so that a deleted or shortened file is not used.
        let segment = self.shared.series.open(spare.number).ok()?;
        (segment.file.size().ok()? == spare.len).then_some((segment, spare.len))
    }

    /// Orders the deletion of `segments`, which the durable manifest must no longer list. Deletes the
    /// earlier ones first, so that files do not pile up while the other thread is busy.
    pub(super) fn retire(&mut self, segments: Vec<u64>) -> Result<(), StoreError> {
        self.shared.remove_obsolete()?;
        *locked(&self.shared.obsolete) = segments;
        self.is_due = true;
        self.has_deletions = true;
        Ok(())
    }

    /// Deletes the obsolete segments if the caller of the store has not taken that work.
    pub(super) fn catch_up(&mut self) -> Result<(), StoreError> {
        if mem::take(&mut self.has_deletions) { self.shared.remove_obsolete() } else { Ok(()) }
    }

    /// Deletes the obsolete segments and the spare one now.
    pub(super) fn clear(&self) -> Result<(), StoreError> {
        let spare = locked(&self.shared.spare).take();
        if let Some(spare) = spare.filter(|spare| spare.is_ready) {
            self.shared.series.remove(spare.number)?;
        }
        self.shared.remove_obsolete()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        *locked(&self.shared.spare) = None;
        locked(&self.shared.obsolete).clear();
    }
}

impl Shared {
    fn prepare_spare(&self) -> Result<(), StoreError> {
        let mut slot = locked(&self.spare);
        let Some(spare) = slot.take_if(|spare| !spare.is_ready) else { return Ok(()) };
        let free_bytes = self.series.dir.0.free_bytes().unwrap_or(u64::MAX);
        if free_bytes < FREE_SEGMENTS_MIN * spare.len {
            return Ok(());
        }

        if self.create(&spare).is_err() {
            // The log creates the segment when it needs it, and reports a broken disk.
            return self.series.remove(spare.number);
        }
        *slot = Some(Spare { is_ready: true, ..spare });
        Ok(())
    }

    fn create(&self, spare: &Spare) -> Result<(), StoreError> {
        let segment = self.series.create(spare.number, 0, SECTOR_BYTES)?;
        // The syncs of the log would wait behind a single sync of the whole file.
        for start in (SECTOR_BYTES..spare.len).step_by(GROWTH_BYTES as usize) {
            segment.fill(start..spare.len.min(start + GROWTH_BYTES))?;
            segment.file.sync()?;
        }
        Ok(())
    }

    fn remove_obsolete(&self) -> Result<(), StoreError> {
        locked(&self.obsolete).drain(..).try_for_each(|number| self.series.remove(number))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Entries, Entry, EntryKind, GroupId, LogIndex, LogPosition, Term};

    use super::*;
    use crate::store::{Files, MemoryFs, OpenStore, Opening, Store, Update, dir::Dir};

    const GROUP: GroupId = GroupId(1);
    const SEGMENT_BYTES: u64 = 8 << 10;

    fn open(dir: &Dir, is_new: bool) -> Box<dyn Store> {
        let opening = Opening::new(dir.0.clone(), 1, is_new);
        Files.open(&Opening { segment_bytes: SEGMENT_BYTES, ..opening }).unwrap()
    }

    /// Saves an entry that takes more than half a segment, and compacts the earlier ones.
    fn save(store: &mut dyn Store, index: u64) {
        let payload = vec![7; SEGMENT_BYTES as usize / 2].into();
        let entry = Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() };
        let position = LogPosition::new(Term(1), LogIndex(index));
        let entries = Entries::collect([(position, entry)]).unwrap();
        let compact_to = Some(LogIndex(index - 1));
        store.save(&[Update { entries, compact_to, ..Update::new(GROUP) }]).unwrap();
    }

    /// Returns the names and sizes of the files.
    fn files(dir: &Dir) -> Vec<(String, u64)> {
        let size = |name: &str| dir.open(name).unwrap().size().unwrap();
        dir.list().unwrap().into_iter().map(|name| (name.clone(), size(&name))).collect()
    }

    #[test]
    fn a_save_creates_extends_and_deletes_no_file_while_the_background_keeps_up() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = open(&dir, true);
        for index in 1..=20 {
            let before = files(&dir);
            save(&mut *store, index);
            assert!(index <= 2 || files(&dir) == before, "save {index} has changed {before:?}");

            if let Some(work) = store.take_background_work() {
                work().unwrap();
            }
        }

        store.close().unwrap();
        assert_eq!(dir.list().unwrap(), ["MANIFEST", "journal-1-10"]);
        let last = open(&dir, false).read(GROUP, LogIndex(1), LogIndex(20), u64::MAX).unwrap();
        assert_eq!(last.first(), Some(LogIndex(20)));
    }

    #[test]
    fn the_order_for_a_spare_segment_outlasts_the_next_save() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = open(&dir, true);
        save(&mut *store, 1);
        store.save(&[Update::new(GROUP)]).unwrap();

        store.take_background_work().unwrap()().unwrap();
        assert!(dir.list().unwrap().contains(&"journal-1-2".to_owned()));
    }

    #[test]
    fn the_work_of_a_dropped_log_leaves_the_files_of_its_successor_alone() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = open(&dir, true);
        (1..=3).for_each(|index| save(&mut *store, index));
        let work = store.take_background_work().unwrap();
        drop(store);

        let _successor = open(&dir, true);
        let before = files(&dir);
        work().unwrap();
        assert_eq!(files(&dir), before);
    }

    #[test]
    fn a_spare_segment_that_was_deleted_is_created_again() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = open(&dir, true);
        save(&mut *store, 1);
        store.take_background_work().unwrap()().unwrap();
        dir.0.remove("journal-1-2").unwrap();

        (2..=3).for_each(|index| save(&mut *store, index));
        drop(store);
        let last = open(&dir, false).read(GROUP, LogIndex(1), LogIndex(3), u64::MAX).unwrap();
        assert_eq!(last.first(), Some(LogIndex(3)));
    }
}
