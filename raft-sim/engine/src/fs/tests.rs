use std::{collections::BTreeSet, io::ErrorKind};

use super::*;

fn read(disk: &Disk, name: &str) -> Option<Vec<u8>> {
    Some(disk.mount().open(name).ok()?.read().unwrap())
}

/// Returns a disk whose file `a` durably holds three sectors of ones.
fn disk() -> Disk {
    let disk = Disk::new("data".into(), 1);
    disk.keep_history();
    let fs = disk.mount();
    let file = fs.create("a").unwrap();
    file.write_at(0, &[1; 1536]).unwrap();
    file.sync().unwrap();
    fs.sync_dir().unwrap();
    disk
}

fn after_power_losses<T: Ord>(disk: &Disk, inspect: impl Fn(&Disk) -> T) -> BTreeSet<T> {
    let lose = |word| {
        let copy = disk.fork();
        copy.power_loss(word);
        inspect(&copy)
    };
    (0..300).map(lose).collect()
}

#[test]
fn a_crash_keeps_unsynced_sectors_and_a_power_loss_keeps_any_subset() {
    let disk = disk();
    assert!(!disk.power_loss(0));

    disk.mount().open("a").unwrap().write_at(0, &[2; 1536]).unwrap();
    disk.crash();
    assert_eq!(read(&disk, "a").unwrap(), [2; 1536]);

    let contents = after_power_losses(&disk, |disk| read(disk, "a").unwrap());
    assert_eq!(contents.len(), 8);
    let mut sectors = contents.iter().flat_map(|bytes| bytes.chunks(512));
    assert!(sectors.all(|sector| sector == [1; 512] || sector == [2; 512]));
}

#[test]
fn a_rename_is_atomic_and_needs_a_directory_sync() {
    let disk = disk();
    let fs = disk.mount();
    let file = fs.create("b").unwrap();
    file.write_at(0, &[2]).unwrap();
    file.sync().unwrap();
    fs.rename("b", "a").unwrap();

    let inspect = |disk: &Disk| (read(disk, "a").unwrap()[0], read(disk, "b").is_some());
    assert_eq!(after_power_losses(&disk, inspect), [(1, false), (1, true), (2, false)].into());

    fs.sync_dir().unwrap();
    assert_eq!(after_power_losses(&disk, inspect), [(2, false)].into());
}

#[test]
fn a_sync_covers_only_the_changes_before_it_began() {
    let disk = disk();
    let fs = disk.mount();
    let file = fs.create("b").unwrap();
    file.append(&[2]).unwrap();
    let (names, writes) = (fs.changes(), file.changes());

    file.write_at(0, &[3]).unwrap();
    fs.remove("a").unwrap();
    file.sync_upto(writes).unwrap();
    fs.sync_dir_upto(names).unwrap();

    let inspect = |disk: &Disk| (read(disk, "b").unwrap()[0], read(disk, "a").is_some());
    let expected = [(2, false), (2, true), (3, false), (3, true)];
    assert_eq!(after_power_losses(&disk, inspect), expected.into());
}

#[test]
fn a_second_sync_does_not_write_the_pages_of_a_failed_one() {
    let disk = disk();
    let file = disk.mount().open("a").unwrap();
    file.write_at(0, &[2; 20 * 512]).unwrap();

    disk.fail(Some(Failure::Sync));
    assert!(file.sync().is_err());
    file.sync().unwrap();

    assert_eq!(read(&disk, "a").unwrap(), [2; 20 * 512]);
    assert!(disk.power_loss(0));
}

#[test]
fn a_crash_strikes_between_operations_and_releases_the_lock() {
    let disk = disk();
    let fs = disk.mount();
    let _lock = fs.lock().unwrap();
    assert_eq!(disk.mount().lock().err().unwrap().kind(), ErrorKind::WouldBlock);

    disk.crash_after(1);
    fs.create("b").unwrap();
    assert!(!disk.has_crashed());
    assert!(fs.remove("a").is_err());
    assert!(disk.has_crashed());

    disk.crash();
    assert!(fs.remove("a").is_err());
    assert_eq!(disk.mount().list().unwrap(), ["b", "a"]);
    assert!(disk.mount().lock().is_ok());
}

#[test]
fn a_full_disk_writes_a_prefix_and_a_removal_makes_room() {
    let disk = disk();
    disk.set_free_bytes(Some(600));
    let fs = disk.mount();
    let file = fs.create("b").unwrap();

    assert_eq!(file.write_at(0, &[2; 1000]).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(file.size().unwrap(), 512);
    assert_eq!(disk.take_errors(), 1);

    fs.remove("a").unwrap();
    file.write_at(0, &[2; 1000]).unwrap();
}

#[test]
fn every_corruption_changes_durable_data_exactly_when_it_reports_so() {
    let disk = disk();
    let file = disk.mount().open("a").unwrap();
    file.write_at(512, &[2; 512]).unwrap();
    file.sync().unwrap();

    for kind in Corruption::ALL {
        let has_struck = |word| {
            let copy = disk.fork();
            let has_struck = copy.corrupt(kind, word).is_some();
            copy.power_loss(word);
            assert_eq!(read(&copy, "a") != read(&disk, "a"), has_struck, "{kind:?}");
            has_struck
        };
        assert!((0..20).filter(|word| has_struck(*word)).count() > 0, "{kind:?}");
    }
}
