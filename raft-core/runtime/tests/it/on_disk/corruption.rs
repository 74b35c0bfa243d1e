//! `DiskKv` reports corruption, and does not mistake a crash or an earlier release for it.

use std::{fs, sync::Arc};

use raft_runtime::{
    Applying, DiskKv, DiskMachine, DiskResult, SessionId,
    machines::{Change, KvAnswer, KvCommand, KvQuery},
    store::{Fs, MemoryFs},
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use redb::{Database, TableDefinition};

use super::recorded::{Event, Recorded, after_power_loss};

const FILE: &str = "state.redb";
const SUMS_FILE: &str = "state.sums";
const PAGE: usize = 4096;
const KEYS: usize = 24;
const OWNER: SessionId = SessionId(7);

/// Opens the database without a cache, so that every read reaches the file.
fn open(fs: &(impl Fs + Clone + 'static)) -> DiskResult<DiskKv> {
    Ok(DiskKv::open_in(Arc::new(fs.clone()), 0)?)
}

fn key(number: usize) -> String {
    format!("key-{number:02}")
}

/// Commits enough items for a branch page, among them ephemeral ones and one of several pages.
fn fill(machine: &mut DiskKv, round: u8) {
    for number in 0..KEYS {
        let value = vec![round; if number == 1 { 3 * PAGE } else { 400 }];
        let change = match number % 8 {
            0 => Change::put_ephemeral(key(number), value),
            _ => Change::put(key(number), value),
        };
        machine.apply(&Applying::default().by(OWNER), KvCommand::Set(change)).unwrap();
    }
    machine.commit(&[round; 100]).unwrap();
}

#[derive(Debug, PartialEq)]
enum Observation {
    Answer(KvAnswer),
    Checkpoint(Option<Vec<u8>>),
    Export(Vec<Vec<u8>>),
}

/// Reads the database in every way, and continues after an error.
fn observe(machine: &mut DiskKv) -> Vec<DiskResult<Observation>> {
    let everything = KvQuery::Range { from: "".into(), to: None, limit: 100 };
    let each_key = KvQuery::GetMany((0..=KEYS).map(|number| key(number).into()).collect());
    let mut seen = Vec::new();
    for query in [KvQuery::Count, each_key, everything.clone()] {
        seen.push(machine.query(query).map(Observation::Answer));
    }

    seen.push(machine.checkpoint().map(Observation::Checkpoint));
    seen.push(machine.export(1).and_then(Iterator::collect).map(Observation::Export));

    let ended = machine.session_ended(&Applying::default(), OWNER);
    seen.push(ended.and_then(|()| machine.query(everything)).map(Observation::Answer));
    seen
}

fn observe_intact(mut machine: DiskKv) -> Vec<Observation> {
    observe(&mut machine).into_iter().map(Result::unwrap).collect()
}

fn read(fs: &MemoryFs, name: &str) -> Vec<u8> {
    let file = fs.open(name).unwrap();
    let mut bytes = vec![0; file.size().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    bytes
}

fn copy(fs: &MemoryFs) -> MemoryFs {
    let copy = MemoryFs::new();
    for name in fs.list().unwrap() {
        copy.create(&name).unwrap().write_at(0, &read(fs, &name)).unwrap();
    }
    copy
}

fn flip(fs: &MemoryFs, name: &str, bit: usize) {
    let file = fs.open(name).unwrap();
    let offset = bit as u64 / 8;
    let mut byte = [0];
    if file.read_at(offset, &mut byte).is_ok() {
        file.write_at(offset, &[byte[0] ^ (1 << (bit % 8))]).unwrap();
    }
}

/// Returns the files that a killed process leaves after two commits, and what they contain.
fn small_database() -> (MemoryFs, Vec<Observation>) {
    let fs = MemoryFs::new();
    let mut machine = open(&fs).unwrap();
    fill(&mut machine, 1);
    fill(&mut machine, 2);
    (copy(&fs), observe_intact(machine))
}

/// Samples bits of each page that was ever written. The lengths and keys are at its start.
fn sample_bits(fs: &MemoryFs, random: &mut ChaCha8Rng) -> Vec<usize> {
    let mut bits = Vec::new();
    for (number, page) in read(fs, FILE).chunks(PAGE).enumerate() {
        if page != [0; PAGE] {
            bits.extend(
                [32, 320, PAGE].map(|end| number * PAGE * 8 + random.random_range(0..end * 8)),
            );
        }
    }
    bits
}

/// Requires that each observation is right or an error, and returns whether any was an error.
fn is_detected(machine: DiskResult<DiskKv>, expected: &[Observation], damage: &str) -> bool {
    let Ok(mut machine) = machine else { return true };
    let seen = observe(&mut machine);
    for (seen, expected) in seen.iter().zip(expected) {
        assert!(seen.as_ref().map_or(true, |seen| seen == expected), "wrong result after {damage}");
    }
    seen.iter().any(Result::is_err)
}

#[test]
fn a_bit_that_flips_while_the_database_is_closed_never_changes_a_result() {
    let random = &mut ChaCha8Rng::seed_from_u64(1);
    let (intact, expected) = small_database();
    let mut flips: Vec<_> =
        sample_bits(&intact, random).into_iter().map(|bit| (FILE, bit)).collect();
    // Byte 9 selects the latest commit, and redb has no checksum for it.
    flips.extend((72..80).map(|bit| (FILE, bit)));
    let sum_bits = read(&intact, SUMS_FILE).len() * 8;
    flips.extend((0..16).map(|_| (SUMS_FILE, random.random_range(0..sum_bits))));

    let mut detected = 0;
    for (name, bit) in flips {
        let fs = copy(&intact);
        flip(&fs, name, bit);
        detected += usize::from(is_detected(open(&fs), &expected, &format!("bit {bit} of {name}")));
    }
    assert!(detected >= 30, "only {detected} flips have hit data in use");
}

#[test]
fn a_bit_that_flips_while_the_database_is_open_never_changes_a_result() {
    let random = &mut ChaCha8Rng::seed_from_u64(2);
    let (intact, expected) = small_database();

    let mut detected = 0;
    for bit in sample_bits(&intact, random) {
        let fs = copy(&intact);
        let machine = open(&fs).unwrap();
        flip(&fs, FILE, bit);
        detected += usize::from(is_detected(Ok(machine), &expected, &format!("bit {bit}")));
    }
    assert!(detected >= 20, "only {detected} flips have hit data in use");
}

#[test]
fn a_truncated_file_is_an_error() {
    let (intact, _) = small_database();
    for name in [FILE, SUMS_FILE] {
        for len in [0, 8] {
            let fs = copy(&intact);
            fs.open(name).unwrap().set_len(len).unwrap();
            assert!(open(&fs).unwrap_err().to_string().contains("is corrupt"));
        }
    }

    let file = intact.open(FILE).unwrap();
    file.set_len(file.size().unwrap() - PAGE as u64).unwrap();
    assert!(open(&intact).unwrap_err().to_string().contains("is corrupt"));
}

#[test]
fn corruption_fails_a_running_export_and_every_later_call() {
    let (fs, _) = small_database();
    let mut machine = open(&fs).unwrap();
    let export = machine.export(1).unwrap();
    for (at, bytes) in read(&fs, FILE).windows(6).enumerate() {
        if bytes == key(KEYS / 2).as_bytes() {
            flip(&fs, FILE, at * 8);
        }
    }

    let errors = [
        export.collect::<DiskResult<Vec<_>>>().err(),
        machine.query(KvQuery::Count).err(),
        machine.commit(b"").err(),
    ];
    for error in errors {
        assert!(error.unwrap().to_string().contains("is corrupt: the page at byte"));
    }
}

#[test]
fn a_power_loss_at_any_moment_leaves_a_commit_and_no_corruption() {
    let fs = Recorded::default();
    let mut machine = open(&fs).unwrap();
    let mut commits = Vec::new();
    for round in 1..=3 {
        fill(&mut machine, round);
        commits.push(fs.event_count());
        drop(machine);
        if round == 2 {
            fs.remove(SUMS_FILE).unwrap();
        }
        machine = open(&fs).unwrap();
    }

    let random = &mut ChaCha8Rng::seed_from_u64(3);
    let events = fs.events();
    // The losses at one moment include those of all moments since the preceding sync.
    let is_sync = |at: &usize| matches!(events[*at], Event::Sync(_) | Event::SyncDir);
    for end in (0..events.len()).filter(is_sync).flat_map(|end| [end; 2]) {
        let machine = open(&after_power_loss(&events[..end], random));
        let machine = machine.unwrap_or_else(|error| panic!("after {end} events: {error}"));
        let round = machine.checkpoint().unwrap().map_or(0, |checkpoint| checkpoint[0]);
        let acknowledged = commits.iter().filter(|commit| **commit <= end).count();
        assert!(usize::from(round) >= acknowledged, "a commit is lost after {end} events");

        let KvAnswer::Item(item) = machine.query(KvQuery::get(key(1))).unwrap() else { panic!() };
        assert_eq!(item.map_or(0, |item| item.value[0]), round);
        observe_intact(machine);
    }
}

/// Removes an item as a release without `state.sums` would.
fn remove_with_plain_redb(path: &std::path::Path) {
    let database = Database::open(path).unwrap();
    let mut transaction = database.begin_write().unwrap();
    transaction.set_quick_repair(true);
    let items = TableDefinition::<&[u8], &[u8]>::new("items");
    transaction.open_table(items).unwrap().remove(key(2).as_bytes()).unwrap();
    transaction.commit().unwrap();
}

#[test]
fn a_file_that_an_earlier_release_has_written_is_verified_and_opens_whole() {
    let mut reference = open(&MemoryFs::new()).unwrap();
    fill(&mut reference, 1);
    reference.apply(&Applying::default(), KvCommand::delete(key(2))).unwrap();
    reference.commit(&[1; 100]).unwrap();
    let expected = observe_intact(reference);

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join(FILE);
    fill(&mut DiskKv::open(directory.path(), 0).unwrap(), 1);
    remove_with_plain_redb(&path);
    let earlier = MemoryFs::new();
    earlier.create(FILE).unwrap().write_at(0, &fs::read(&path).unwrap()).unwrap();

    // The directory has outdated checksums, as after a rollback, and the copy has none.
    assert_eq!(observe_intact(DiskKv::open(directory.path(), 0).unwrap()), expected);
    let upgraded = copy(&earlier);
    assert_eq!(observe_intact(open(&upgraded).unwrap()), expected);

    upgraded.create("state.sums.new").unwrap();
    assert_eq!(observe_intact(open(&upgraded).unwrap()), expected);
    assert!(upgraded.open("state.sums.new").is_ok(), "the checksums were rebuilt a second time");

    let random = &mut ChaCha8Rng::seed_from_u64(4);
    for bit in sample_bits(&earlier, random) {
        let fs = copy(&earlier);
        flip(&fs, FILE, bit);
        is_detected(open(&fs), &expected, &format!("bit {bit}"));
    }
}
