//! The file store's use of disk space and disk operations.

use std::{
    io::{self, ErrorKind},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use raft_core::{GroupId, LogIndex, StageId, driver::SnapshotFile};
use raft_proptest::conform::Disk;
use raft_runtime::store::{Files, Fs, FsFile, FsLock, OpenStore, Opening, Redb, Store};

use super::{GROUP, SEGMENT_BYTES, append, contents, entries, open, start};

/// A disk that counts syncs, and on which new data fits only into freed space while it is full.
#[derive(Clone, Debug, Default)]
struct Metered<T = Disk> {
    inner: T,
    meter: Arc<Meter>,
}

#[derive(Debug, Default)]
struct Meter {
    is_full: AtomicBool,
    /// The bytes that truncations have freed, minus those reused while the disk was full.
    freed: AtomicU64,
    syncs: AtomicU64,
}

impl Fs for Metered {
    fn path(&self) -> String {
        self.inner.path()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Metered { inner: self.inner.open(name)?, meter: self.meter.clone() }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn FsFile>> {
        Ok(Box::new(Metered { inner: Fs::create(&self.inner, name)?, meter: self.meter.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.inner.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Err(ErrorKind::Unsupported.into())
    }

    fn lock(&self) -> io::Result<FsLock> {
        self.inner.lock()
    }

    fn exists(&self) -> io::Result<bool> {
        self.inner.exists()
    }

    fn random(&self) -> u64 {
        self.inner.random()
    }
}

impl FsFile for Metered<Box<dyn FsFile>> {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, out)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if self.meter.is_full.load(Relaxed) {
            // As in a sparse file, a range that holds only zeros takes space when it is written.
            let mut old = vec![0; bytes.len()];
            let is_new =
                self.inner.read_at(offset, &mut old).is_err() || old.iter().all(|byte| *byte == 0);
            let take = |freed: u64| freed.checked_sub(bytes.len() as u64);
            if is_new && self.meter.freed.try_update(Relaxed, Relaxed, take).is_err() {
                return Err(ErrorKind::StorageFull.into());
            }
        }
        self.inner.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.meter.freed.fetch_add(self.size()?.saturating_sub(len), Relaxed);
        self.inner.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.meter.syncs.fetch_add(1, Relaxed);
        self.inner.sync()
    }
}

fn open_store(fs: &Metered, is_new: bool, segment_bytes: u64) -> Box<dyn Store> {
    let mut opening = Opening::new(Arc::new(fs.clone()), 1, is_new);
    opening.segment_bytes = segment_bytes;
    Files.open(&opening).unwrap()
}

#[test]
fn a_save_of_many_groups_takes_one_sync() {
    let fs = Metered::default();
    let mut store = open_store(&fs, true, 16 << 20);
    store.save(&[]).unwrap();

    let before = fs.meter.syncs.load(Relaxed);
    for index in 1..=20 {
        let updates: Vec<_> = (0..10).map(|id| append(GroupId(id), index, 1, 100)).collect();
        store.save(&updates).unwrap();
    }
    assert_eq!(fs.meter.syncs.load(Relaxed) - before, 20);
}

#[test]
fn idle_groups_do_not_keep_old_segments() {
    let fs = Metered::default();
    let mut log = open_store(&fs, true, SEGMENT_BYTES);
    // The first group holds little, and the second one more than a segment.
    let idle = [(GroupId(1), 2), (GroupId(2), 60)];
    for (group, count) in idle {
        for index in 1..=count {
            log.save(&[append(group, index, 1, 100)]).unwrap();
        }
    }

    for index in 1..500 {
        let mut update = append(GROUP, index, 1, 500);
        update.compact_to = Some(LogIndex(index.saturating_sub(3)));
        log.save(&[update]).unwrap();
        let files = fs.inner.names().unwrap().len();
        assert!(files <= 10, "{files} files after {index} saves");
    }

    let mut log = open_store(&fs, false, SEGMENT_BYTES);
    for (group, count) in idle {
        let found = log.read(group, LogIndex(1), LogIndex(u64::MAX), u64::MAX).unwrap();
        assert_eq!(found, entries(1, count, 100));
        assert_eq!(log.state(group).unwrap().unwrap(), format!("state {count}"));
    }
}

#[test]
fn a_full_disk_fails_a_save_without_losing_earlier_ones() {
    for before in 1..30 {
        let fs = Metered::default();
        let mut log = open_store(&fs, true, SEGMENT_BYTES);
        let mut index = 0;
        let error = loop {
            index += 1;
            fs.meter.is_full.store(index > before, Relaxed);
            if let Err(error) = log.save(&[append(GROUP, index, 1, 200)]) {
                break error;
            }
        };
        assert!(error.is_full(), "save {index}: {error}");
        assert!(index > before + 2, "save {index} failed too soon after the disk became full");

        fs.inner.crash(before);
        let mut log = open_store(&fs, false, SEGMENT_BYTES);
        let found = log.read(GROUP, LogIndex(1), LogIndex(u64::MAX), u64::MAX).unwrap();
        assert_eq!(found, entries(1, index - 1, 200));
    }
}

#[test]
fn redb_saves_on_a_full_disk_until_its_reserve_is_used_up() {
    let saves_when_full = |has_reserve: bool| {
        let fs = Metered::default();
        let mut log = Redb.open(&Opening::new(Arc::new(fs.clone()), 1, true)).unwrap();
        if has_reserve {
            log.scrub().unwrap();
        }

        fs.meter.freed.store(0, Relaxed);
        fs.meter.is_full.store(true, Relaxed);
        (1..200).take_while(|index| log.save(&[append(GROUP, *index, 1, 30_000)]).is_ok()).count()
    };

    let without = saves_when_full(false);
    let with = saves_when_full(true);
    assert!(without + 10 < with, "{with} saves with a reserve, and {without} without");
    assert!(with < 199, "the reserve was never used up");
}

#[test]
fn a_start_needs_no_free_space_and_a_failed_snapshot_leaves_nothing() {
    let fs = Metered::default();
    start(&mut open(&fs, None, true).unwrap(), 1).unwrap();
    let names = fs.inner.names().unwrap();

    fs.meter.is_full.store(true, Relaxed);
    for _ in 0..3 {
        let mut storage = open(&fs, None, false).unwrap();
        start(&mut storage, 1).unwrap();
        let saved =
            storage.files(GROUP).save(SnapshotFile(StageId(9)), ["data".into()].into_iter());
        assert!(saved.unwrap_err().is_full());
    }
    assert!(contents(&fs.inner).into_keys().eq(names));
}
