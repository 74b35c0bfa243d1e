//! The work on segments for which no save has to wait: filling the next one, and deleting old ones.
//!
//! The next segment reuses the file of an old one if possible, because a file system overwrites blocks
//! much faster than it frees and allocates them. The filler replaces all of the old records.
//!
//! The work touches only files that the manifest does not list, so a crash may interrupt it anywhere.
//! Each part holds its lock while it uses the disk. The log can therefore take a part back at any time.

use std::{
    mem,
    sync::{
        Arc, Mutex, TryLockError,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

use super::{
    SECTOR_BYTES,
    segment::{RECORDS_START, Segment, Series},
};
use crate::store::{BackgroundWork, StoreError, memory::locked};

/// Files are kept for later use only if the disk has room for this many more.
const FREE_SEGMENTS_MIN: u64 = 4;
/// The most obsolete segments that are kept for reuse.
const REUSABLE_MAX: usize = 2;
/// The least filler that is synced at a time.
const STEP_BYTES_MIN: u64 = 64 << 10;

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
    /// The size of a spare segment.
    spare_bytes: u64,
    spare: Mutex<Option<Spare>>,
    /// The filler that is synced at a time. A save may have to wait for one such step.
    step_bytes: AtomicU64,
    /// The segments that the manifest no longer lists, oldest first.
    obsolete: Mutex<Vec<u64>>,
    /// Whether work has been taken and has not begun. That work also does all that is added meanwhile.
    is_queued: AtomicBool,
}

/// The segment after the newest.
struct Spare {
    number: u64,
    /// Whether the file and its filler are durable. Otherwise the file does not exist.
    is_ready: bool,
}

impl Background {
    pub(super) fn new(series: Series, spare_bytes: u64) -> Self {
        let shared = Shared {
            series,
            spare_bytes,
            spare: Mutex::default(),
            step_bytes: AtomicU64::new(STEP_BYTES_MIN),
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
            shared.remove_surplus()
        }))
    }

    /// Orders segment `number`, once. The manifest must durably list its predecessor.
    pub(super) fn order_spare(&mut self, number: u64) {
        if mem::replace(&mut self.ordered, number) != number {
            *locked(&self.shared.spare) = Some(Spare { number, is_ready: false });
            self.is_due = true;
        }
    }

    /// Makes the filling twice as fast as a log that takes turns with it and saves `bytes` each time.
    pub(super) fn keep_ahead_of(&self, bytes: u64) {
        let step_bytes = (2 * bytes).next_multiple_of(STEP_BYTES_MIN).max(STEP_BYTES_MIN);
        self.shared.step_bytes.store(step_bytes, SeqCst);
    }

    /// Returns whether another thread is filling the spare segment.
    pub(super) fn is_filling(&self) -> bool {
        matches!(self.shared.spare.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Cancels the order for a spare segment, and returns its number if it is ready.
    fn recall_spare(&self) -> Option<u64> {
        self.keep_ahead_of(self.shared.spare_bytes);
        locked(&self.shared.spare).take().filter(|spare| spare.is_ready).map(|spare| spare.number)
    }

    /// Returns the spare segment and its size, or cancels the order if the segment is not ready.
    pub(super) fn take_spare(&self) -> Option<(Segment, u64)> {
        // Open the file by its name, so that a deleted or shortened file is not used.
        let segment = self.shared.series.open(self.recall_spare()?).ok()?;
        let len = self.shared.spare_bytes;
        (segment.file.size().ok()? == len).then_some((segment, len))
    }

    /// Orders the reuse or deletion of `segments`, which the durable manifest must no longer list. Deletes
    /// the earlier ones first, so that files do not pile up while the other thread is busy.
    pub(super) fn retire(&mut self, segments: Vec<u64>) -> Result<(), StoreError> {
        self.shared.remove_surplus()?;
        locked(&self.shared.obsolete).extend(segments);
        self.is_due = true;
        self.has_deletions = true;
        Ok(())
    }

    /// Returns whether the file of an obsolete segment still exists.
    pub(super) fn has_obsolete(&self) -> bool {
        !locked(&self.shared.obsolete).is_empty()
    }

    /// Deletes the obsolete segments if the caller of the store has not taken that work.
    pub(super) fn catch_up(&mut self) -> Result<(), StoreError> {
        if mem::take(&mut self.has_deletions) { self.shared.remove_obsolete(0) } else { Ok(()) }
    }

    /// Deletes the obsolete segments that cannot be reused, for example because the disk has filled up.
    pub(super) fn remove_surplus(&self) -> Result<(), StoreError> {
        self.shared.remove_surplus()
    }

    /// Deletes the obsolete segments and the spare one now.
    pub(super) fn clear(&self) -> Result<(), StoreError> {
        if let Some(number) = self.recall_spare() {
            self.shared.series.remove(number)?;
        }
        self.shared.remove_obsolete(0)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.recall_spare();
        locked(&self.shared.obsolete).clear();
    }
}

impl Shared {
    fn has_room(&self) -> bool {
        self.series.dir.0.free_bytes().unwrap_or(u64::MAX) >= FREE_SEGMENTS_MIN * self.spare_bytes
    }

    fn prepare_spare(&self) -> Result<(), StoreError> {
        let mut slot = locked(&self.spare);
        let Some(spare) = slot.take_if(|spare| !spare.is_ready) else { return Ok(()) };
        if !self.has_room() {
            return Ok(());
        }

        if self.reuse_file(spare.number).and_then(|()| self.fill(spare.number)).is_err() {
            // The log creates the segment when it needs it, and reports a broken disk.
            self.remove_obsolete(0)?;
            return self.series.remove(spare.number);
        }
        *slot = Some(Spare { is_ready: true, ..spare });
        Ok(())
    }

    /// Gives the file of the oldest obsolete segment, if there is one, to segment `number`. Its records
    /// are invalid there, because each segment has its own key.
    fn reuse_file(&self, number: u64) -> Result<(), StoreError> {
        let mut obsolete = locked(&self.obsolete);
        if let Some(&oldest) = obsolete.first() {
            self.series.renumber(oldest, number)?;
            obsolete.remove(0);
        }
        Ok(())
    }

    fn fill(&self, number: u64) -> Result<(), StoreError> {
        let segment = self.series.overwrite(number, self.spare_bytes)?;
        let mut start = RECORDS_START;
        while start < self.spare_bytes {
            let step_bytes = self.step_bytes.load(SeqCst);
            let end = self.spare_bytes.min(start - start % SECTOR_BYTES + step_bytes);
            segment.fill(start..end)?;
            segment.file.sync()?;
            start = end;
        }
        self.series.dir.sync()
    }

    fn remove_surplus(&self) -> Result<(), StoreError> {
        let is_empty = locked(&self.obsolete).is_empty();
        self.remove_obsolete(if is_empty || self.has_room() { REUSABLE_MAX } else { 0 })
    }

    /// Deletes the obsolete segments except the newest `kept`.
    fn remove_obsolete(&self, kept: usize) -> Result<(), StoreError> {
        let mut obsolete = locked(&self.obsolete);
        let surplus = obsolete.len().saturating_sub(kept);
        obsolete.drain(..surplus).try_for_each(|number| self.series.remove(number))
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
    fn the_next_segment_reuses_an_old_file_and_has_none_of_its_records() {
        let dir = Dir(Arc::new(MemoryFs::new()));
        let mut store = open(&dir, true);
        let mut save_and_work = |index| {
            save(&mut *store, index);
            store.take_background_work().into_iter().for_each(|work| work().unwrap());
        };
        (1..=2).for_each(&mut save_and_work);
        let first_file = dir.open("journal-1-1").unwrap();
        save_and_work(3);

        let spare = dir.read("journal-1-3").unwrap().unwrap();
        assert_eq!(first_file.read(0, first_file.size().unwrap()).unwrap(), spare);
        assert!(!spare.array_windows().any(|window| *window == [7; 8]));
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
