//! Setting the files of a corrupt data directory aside.

use std::sync::Arc;

use raft_proptest::conform::Disk;
use raft_runtime::store::{Files, OpenStore, Redb, Storage, StorageOptions, StoreError};

use super::{Contents, SEGMENT_BYTES, contents, disk_with, open, start};
use crate::crash_points;

const RECORD_BEFORE_REPAIR: &str = "before";
const RECORD_AFTER_REPAIR: &str = "after";
/// A file that does not belong to the store.
const UNRELATED_FILE: &str = "notes";
/// A file that an earlier repair has set aside. The next repair must remove it, although it sets
/// no file of that name aside.
const STALE_FILE: &str = "damaged.snapshot-1";

/// Opens the directory as a server does. Only with a `kind` may the server create a store.
fn open_as_server(disk: &Disk, kind: Option<&dyn OpenStore>) -> Result<Storage, StoreError> {
    let mut options = StorageOptions::default();
    options.may_create = kind.is_some();
    options.segment_bytes = SEGMENT_BYTES;
    Storage::open_or_stand_in(Arc::new(disk.clone()), kind, options)
}

/// Returns a directory that has lost `FORMAT`, and has the files of an earlier repair.
fn corrupt_directory(kind: &dyn OpenStore) -> Contents {
    let disk = Disk::default();
    let mut storage = open_as_server(&disk, Some(kind)).unwrap();
    start(&mut storage, 1).unwrap();
    storage.save(&[], Some(RECORD_BEFORE_REPAIR.into())).unwrap();

    let mut files = contents(&disk);
    files.remove("FORMAT");
    for name in ["damaged.MANIFEST", STALE_FILE, UNRELATED_FILE] {
        files.insert(name.into(), b"other".into());
    }
    files
}

/// Starts a server on `disk`, after setting its files aside if they are corrupt.
fn repair(disk: &Disk) -> Result<(), StoreError> {
    let mut storage = open_as_server(disk, None)?;
    if storage.damage().is_some() {
        storage.set_aside(RECORD_AFTER_REPAIR.into())?;
    }
    start(&mut storage, 1).map(drop)
}

/// Asserts that a crash has left a host record, which is the new one if files may have moved, and that a
/// second repair succeeds.
fn assert_repair_resumes(disk: &Disk, case: &str) {
    let record = open_as_server(disk, None).unwrap().host_record();
    assert!(record.is_some(), "{case}: the peers are forgotten");
    if contents(disk).contains_key("DAMAGED.moving") {
        assert_eq!(record, Some(RECORD_AFTER_REPAIR.into()), "{case}");
    }

    repair(disk).unwrap_or_else(|error| panic!("{case}: {error}"));
}

/// Asserts that the store's files in `original` have replaced those of the earlier repair.
fn assert_set_aside(disk: &Disk, original: &Contents, case: &str) {
    let files = contents(disk);
    for (name, bytes) in original {
        if name == "MANIFEST" || name.starts_with("journal") {
            assert!(files[&format!("damaged.{name}")] == *bytes, "{case}: {name} has changed");
        }
    }

    assert!(files.contains_key(UNRELATED_FILE), "{case}: {UNRELATED_FILE} is missing");
    assert!(!files.contains_key(STALE_FILE), "{case}: {STALE_FILE} remains");
}

/// Crashes a repair of `original` at each of the [`crash_points`] in turn, until a repair completes.
/// `survival` selects the unsynced writes that survive, as in [`Disk::crash`].
fn crash_at_each_operation(kind: &dyn OpenStore, original: &Contents, survival: u64) {
    for operations in crash_points() {
        let disk = disk_with(original);
        disk.cut_power(operations);
        let has_completed = repair(&disk).is_ok();
        disk.crash(survival);

        let case = format!("{kind:?}, crash after {operations} operations, survival {survival}");
        assert_repair_resumes(&disk, &case);
        assert_set_aside(&disk, original, &case);
        let storage = open(&disk, Some(kind), false).unwrap();
        assert_eq!(storage.host_record(), Some(RECORD_AFTER_REPAIR.into()), "{case}");

        if has_completed {
            break;
        }
    }
}

#[test]
fn setting_files_aside_can_crash_at_any_point() {
    for (kind, survival_patterns) in [(&Files as &dyn OpenStore, 6), (&Redb, 1)] {
        let original = corrupt_directory(kind);
        for survival in 0..survival_patterns {
            crash_at_each_operation(kind, &original, survival);
        }
    }
}

#[test]
fn corruption_found_at_run_time_is_reported_after_a_restart() {
    let disk = Disk::default();
    let mut storage = open(&disk, None, true).unwrap();
    start(&mut storage, 1).unwrap();

    storage.mark_damaged(&StoreError::corrupt(storage.path(), "it has gone back")).unwrap();
    drop(storage);
    disk.crash(0);

    let error = open(&disk, None, true).err().unwrap();
    assert!(error.is_corruption(), "{error}");
    assert!(error.to_string().contains("it has gone back"), "{error}");
}
