//! Every kind of corruption of every file is either reported or harmless, and changes no file.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Entries, GroupId, LogIndex};
use raft_proptest::conform::Disk;
use raft_runtime::store::{Files, OpenStore, Opening, Redb, Store, StoreError};

use super::{Contents, GROUP, SEGMENT_BYTES, append, contents, disk_with};

const SECTOR: usize = 512;
const GROUPS: [GroupId; 2] = [GROUP, GroupId(8)];
/// The length of the start of a file in which every byte is corrupted in turn.
const HEADER_BYTES: usize = 72;
/// The id of the store under test.
const STORE_ID: u64 = 1;
/// The id of another store, whose files are foreign to the store under test.
const FOREIGN_ID: u64 = 2;

/// How the process that filled a store ended.
#[derive(Clone, Copy, PartialEq)]
enum Exit {
    Shutdown,
    Kill,
}

/// The stored data of one group.
#[derive(PartialEq)]
struct Group {
    state: Option<Bytes>,
    entries: Entries,
}

/// A corrupt version of a file.
struct Corruption {
    description: String,
    /// The new contents, or `None` if the file is deleted.
    bytes: Option<Vec<u8>>,
}

fn opening(disk: &Disk, id: u64, is_new: bool) -> Opening {
    let mut opening = Opening::new(Arc::new(disk.clone()), id, is_new);
    opening.segment_bytes = SEGMENT_BYTES;
    opening
}

fn create(kind: &dyn OpenStore, disk: &Disk, id: u64) -> Box<dyn Store> {
    kind.open(&opening(disk, id, true)).unwrap()
}

fn reopen(kind: &dyn OpenStore, disk: &Disk, id: u64) -> Result<Box<dyn Store>, StoreError> {
    kind.open(&opening(disk, id, false))
}

/// Opens the store under test and reads each of [`GROUPS`].
fn read_all(kind: &dyn OpenStore, disk: &Disk) -> Result<Vec<Group>, StoreError> {
    let mut store = reopen(kind, disk, STORE_ID)?;
    let mut groups = Vec::new();
    for id in GROUPS {
        let state = store.state(id)?;

        // A read may end before corrupt entries, so that only the next one fails.
        let mut entries = Entries::EMPTY;
        loop {
            let next = entries.last().unwrap_or_default().index.next();
            let read = store.read(id, next, LogIndex(u64::MAX), u64::MAX)?;
            if read.is_empty() {
                break;
            }
            read.runs().iter().for_each(|run| entries.push(run.clone()).unwrap());
        }
        groups.push(Group { state, entries });
    }
    Ok(groups)
}

/// Fills a store. Returns its files at the start, after each round and after each shutdown.
fn history(kind: &dyn OpenStore, id: u64, exit: Exit) -> Vec<Contents> {
    let disk = Disk::default();
    let mut store = create(kind, &disk, id);
    let mut history = vec![contents(&disk)];
    store.save(&[append(GROUPS[1], 1, 2, 10)]).unwrap();

    for round in 0..14 {
        let mut update = append(GROUP, 1 + 2 * round, 2, [30, 700, 300][round as usize % 3]);
        update.compact_to = (round == 8).then_some(LogIndex(13));
        store.save(&[update]).unwrap();
        history.push(contents(&disk));
        if round == 11 || (round == 13 && exit == Exit::Shutdown) {
            store.close().unwrap();
            history.push(contents(&disk));
            store = reopen(kind, &disk, id).unwrap();
        }
    }
    history
}

/// Returns corrupt versions of `file`. After the header, every `stride`-th byte is flipped.
fn corruptions(file: &[u8], stride: usize) -> Vec<Corruption> {
    let mut all = vec![Corruption { description: "deleted".into(), bytes: None }];
    let mut add = |description: &str, at: usize, change: &dyn Fn(&mut Vec<u8>)| {
        let mut copy = file.to_vec();
        change(&mut copy);
        all.push(Corruption { description: format!("{description} at {at}"), bytes: Some(copy) });
    };

    // Headers get every byte. Long runs of zeros in a database are free pages, and get fewer.
    let is_used =
        |at: &usize| file[*at..].iter().take(64).any(|byte| *byte != 0) || at.is_multiple_of(7);
    let body = (HEADER_BYTES..file.len()).step_by(stride).filter(is_used);
    for at in (0..file.len().min(HEADER_BYTES)).chain(body) {
        add("flipped", at, &|file| file[at] ^= 1 << (at % 8));
    }

    for at in (0..file.len()).step_by(stride * 8) {
        add("truncated", at, &|file| file.truncate(at));
    }
    for at in (0..file.len()).step_by(stride.next_multiple_of(SECTOR)).filter(is_used) {
        let end = file.len().min(at + SECTOR);
        add("zeroed", at, &|file| file[at..end].fill(0));
        add("zeroed to the end", at, &|file| file[at..].fill(0));
        add("misdirected", at, &|file| file.copy_within(at..end, at / 2 / SECTOR * SECTOR));
    }
    all
}

/// Returns a copy of `files` in which `name` has the contents `version`, or is deleted for `None`.
fn with_version(files: &Contents, name: &str, version: Option<Vec<u8>>) -> Contents {
    let mut changed = files.clone();
    match version {
        Some(bytes) => changed.insert(name.to_owned(), bytes),
        None => changed.remove(name),
    };
    changed
}

/// Returns the older versions of the file `name` in `states`, and its final version with single
/// sectors of these, as lost writes leave it.
fn rollbacks(states: &[Contents], name: &str, stride: usize) -> Vec<Corruption> {
    let file = &states.last().unwrap()[name];

    let mut all = Vec::new();
    for (age, older) in states.iter().filter_map(|files| files.get(name)).enumerate() {
        all.push(Corruption { description: format!("version {age}"), bytes: Some(older.clone()) });
        for at in (0..older.len().min(file.len()) / SECTOR).map(|sector| sector * SECTOR) {
            let mut copy = file.clone();
            copy[at..at + SECTOR].copy_from_slice(&older[at..at + SECTOR]);

            let is_sampled = (at + age * SECTOR).is_multiple_of(stride.next_multiple_of(SECTOR));
            if is_sampled && copy != *file {
                let description = format!("lost write {age} at {at}");
                all.push(Corruption { description, bytes: Some(copy) });
            }
        }
    }
    all
}

/// Corrupts each file of a store in every way. Returns the number of directories that were rejected.
fn sweep(kind: &dyn OpenStore, exit: Exit, stride: usize) -> usize {
    let foreign = history(kind, FOREIGN_ID, exit).pop().unwrap();
    let states = history(kind, STORE_ID, exit);
    let files = states.last().unwrap();
    let expected = read_all(kind, &disk_with(files)).unwrap();
    assert_eq!(expected[0].entries.len(), 15);
    assert_eq!(expected[1].entries.len(), 2);

    let mut rejected = 0;
    for (name, file) in files {
        let mut versions = corruptions(file, stride);
        let bytes = foreign.get(name).cloned();
        versions.push(Corruption { description: "foreign".into(), bytes });
        versions.extend(rollbacks(&states, name, stride));
        for (other, bytes) in files.iter().filter(|(other, _)| *other != name) {
            let description = format!("copy of {other}");
            versions.push(Corruption { description, bytes: Some(bytes.clone()) });
        }
        versions.dedup_by(|a, b| a.bytes == b.bytes);

        for Corruption { description, bytes } in versions {
            let corrupted = with_version(files, name, bytes);
            let disk = disk_with(&corrupted);

            match read_all(kind, &disk) {
                Ok(found) => assert!(found == expected, "{name}, {description}: data was lost"),
                Err(error) => {
                    assert!(error.is_corruption(), "{name}, {description}: {error}");
                    // An old manifest looks the same as the loss of the files that it lists.
                    let is_named =
                        error.to_string().contains(name) || description.starts_with("version");
                    assert!(is_named, "{name}, {description}: {error}");
                    rejected += 1;
                }
            }
            assert!(contents(&disk) == corrupted, "{name}, {description}: opening changed a file");
        }
    }
    rejected
}

#[test]
fn corruption_of_the_file_store_is_never_taken_for_a_torn_write() {
    for exit in [Exit::Shutdown, Exit::Kill] {
        assert!(sweep(&Files, exit, 13) > 500);
    }
}

#[test]
fn corruption_of_the_redb_store_is_never_taken_for_a_torn_write() {
    for exit in [Exit::Shutdown, Exit::Kill] {
        assert!(sweep(&Redb, exit, 1_021) > 30);
    }
}

#[test]
fn a_lost_save_is_detected_after_a_failed_sync_of_the_manifest() {
    for kind in [&Files as &dyn OpenStore, &Redb] {
        let disk = Disk::default();
        let mut store = create(kind, &disk, STORE_ID);
        store.save(&[]).unwrap();
        let before = contents(&disk);
        store.save(&[append(GROUP, 1, 2, 10)]).unwrap();

        disk.fail_sync(0);
        let error = store.scrub().unwrap_err();
        assert!(error.to_string().contains("MANIFEST"), "{error}");
        drop(store);

        // The operating system writes the dirty pages back, and evicts the others.
        disk.sync("MANIFEST").unwrap();
        disk.crash(0);
        let manifest = disk.read("MANIFEST").unwrap();
        assert_eq!(read_all(kind, &disk).unwrap()[0].entries.len(), 2, "{}", kind.name());

        let older_log = disk_with(&with_version(&before, "MANIFEST", manifest));
        let found = read_all(kind, &older_log);
        assert!(found.is_err_and(|error| error.is_corruption()), "{}", kind.name());
    }
}

/// A store whose manifest records none of its three saves, as a power loss can leave it. The segment
/// alone must then tell corruption from a torn write.
struct Unrecorded {
    files: Contents,
    /// The segment before each save.
    earlier: Vec<Vec<u8>>,
}

impl Unrecorded {
    const SEGMENT: &str = "journal-1-1";

    /// Saves two entries three times. The entries of the last two saves have `last_bytes`.
    fn new(last_bytes: [usize; 2]) -> Self {
        let disk = Disk::default();
        let mut store = create(&Files, &disk, STORE_ID);
        store.save(&[]).unwrap();

        let mut earlier = Vec::new();
        for (first, bytes) in [(1, 300), (3, last_bytes[0]), (5, last_bytes[1])] {
            earlier.push(contents(&disk)[Self::SEGMENT].clone());
            store.save(&[append(GROUP, first, 2, bytes)]).unwrap();
        }

        disk.crash(0);
        Self { files: contents(&disk), earlier }
    }

    fn segment(&self) -> &[u8] {
        &self.files[Self::SEGMENT]
    }

    /// Returns the number of entries in the store if its segment is replaced with `version`.
    fn entries_with(&self, version: Option<Vec<u8>>) -> Result<u64, StoreError> {
        let files = with_version(&self.files, Self::SEGMENT, version);
        let groups = read_all(&Files, &disk_with(&files))?;
        Ok(groups[0].entries.len())
    }

    /// Returns whether `version` of the segment is rejected or still has all entries.
    fn is_safe(&self, version: Option<Vec<u8>>) -> bool {
        self.entries_with(version).map_or_else(|error| error.is_corruption(), |count| count == 6)
    }

    /// Returns the segment in which `sector` has the contents from before the save numbered `save`.
    fn without_write(&self, save: usize, sector: usize) -> Vec<u8> {
        let range = sector * SECTOR..(sector + 1) * SECTOR;
        let mut copy = self.segment().to_vec();
        copy[range.clone()].copy_from_slice(&self.earlier[save][range]);
        copy
    }
}

#[test]
fn corruption_is_detected_in_saves_that_are_newer_than_the_manifest() {
    let store = Unrecorded::new([300, 300]);
    for Corruption { description, bytes } in corruptions(store.segment(), 1) {
        assert!(store.is_safe(bytes), "{description}");
    }

    let older = store.entries_with(Some(store.without_write(0, 1)));
    assert!(older.unwrap_err().is_corruption(), "a later save proves that it was durable");
}

#[test]
fn a_misdirected_sector_is_never_taken_for_a_torn_write() {
    // The sizes move the start and the end of the last save through every word of a sector.
    for bytes in (100..100 + SECTOR / 2).step_by(4) {
        let store = Unrecorded::new([bytes, 300]);
        let sectors = store.segment().len() / SECTOR;

        for from in 0..sectors {
            for to in 0..sectors {
                let mut copy = store.segment().to_vec();
                copy.copy_within(from * SECTOR..(from + 1) * SECTOR, to * SECTOR);
                assert!(store.is_safe(Some(copy)), "{bytes} bytes, sector {from} lands on {to}");
            }
        }
    }
}

#[test]
fn a_save_with_an_unwritten_sector_is_dropped_wherever_it_starts() {
    // The sizes move the start of the last save through every word of a sector.
    for bytes in (100..100 + SECTOR / 2).step_by(4) {
        let store = Unrecorded::new([bytes, 300]);
        let sectors = store.earlier[2].len() / SECTOR;
        let mut torn: Vec<_> = (0..sectors).map(|sector| store.without_write(2, sector)).collect();
        torn.retain(|version| version != store.segment());
        assert!(!torn.is_empty(), "{bytes} bytes");

        for version in torn {
            assert_eq!(store.entries_with(Some(version)).unwrap(), 4, "{bytes} bytes");
        }
    }
}

/// Returns the offsets of the words that differ from the key in the filler of the newest segment.
fn offset_marks(disk: &Disk) -> Vec<usize> {
    let files = contents(disk);
    let (fields, _) = files["MANIFEST"].as_chunks::<8>();
    let newest = u64::from_le_bytes(fields[4]);
    let end = u64::from_le_bytes(fields[5]) as usize;

    let segment = &files[&format!("journal-1-{newest}")];
    let key = &segment[segment.len() - 8..];
    let filler = (end..segment.len()).step_by(8);
    filler.filter(|at| segment[*at..][..8] != *key).collect()
}

#[test]
fn the_filler_always_has_offset_marks() {
    let disk = Disk::default();
    let mut store = create(&Files, &disk, STORE_ID);

    // The saves fill several segments, with restarts of both kinds in between.
    for round in 1..=30 {
        store.save(&[append(GROUP, round, 1, 400)]).unwrap();
        let marks = offset_marks(&disk);
        assert!(marks[0] % SECTOR == 496 && marks.len() >= 2, "round {round}: {marks:?}");
        assert!(marks.windows(2).all(|pair| pair[1] - pair[0] == SECTOR), "round {round}");

        if round % 8 == 0 {
            store.close().unwrap();
            assert_eq!(offset_marks(&disk), marks, "round {round}");
        }
        if round % 4 == 0 {
            store = reopen(&Files, &disk, STORE_ID).unwrap();
        }
    }
}

#[test]
fn the_filler_that_an_earlier_release_has_left_without_marks_gets_them_at_the_first_save() {
    const SEGMENT: &str = "journal-1-1";
    let disk = Disk::default();
    let mut store = create(&Files, &disk, STORE_ID);
    store.save(&[append(GROUP, 1, 2, 10)]).unwrap();
    store.close().unwrap();

    let marks = offset_marks(&disk);
    let key = *contents(&disk)[SEGMENT].last_chunk::<8>().unwrap();
    marks.iter().for_each(|at| disk.write_at(SEGMENT, *at, &key).unwrap());
    assert!(!marks.is_empty() && offset_marks(&disk).is_empty());

    reopen(&Files, &disk, STORE_ID).unwrap().save(&[]).unwrap();
    assert_eq!(offset_marks(&disk), marks);
    assert_eq!(read_all(&Files, &disk).unwrap()[0].entries.len(), 2);
}

#[test]
fn a_scrub_detects_corruption_in_a_running_store() {
    let files = history(&Files, STORE_ID, Exit::Kill).pop().unwrap();
    let scrub = |change: &dyn Fn(&Disk)| {
        let disk = disk_with(&files);
        let mut store = reopen(&Files, &disk, STORE_ID).unwrap();
        change(&disk);
        (0..20).try_for_each(|_| store.scrub())
    };

    scrub(&|_| {}).unwrap();
    for (name, file) in &files {
        for at in [20, 60] {
            let flip = |disk: &Disk| disk.write_at(name, at, &[file[at] ^ 1]).unwrap();
            assert!(scrub(&flip).unwrap_err().is_corruption(), "{name} at {at}");
        }
        assert!(scrub(&|disk| disk.remove(name).unwrap()).unwrap_err().is_corruption(), "{name}");
    }
}
