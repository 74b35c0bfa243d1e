//! The key-value state machine on redb, compared with the one in memory.

use std::sync::Arc;

use raft_runtime::{
    Applying, DiskKv, DiskMachine, Format, LogIndex, Machine, SessionId,
    machines::{Change, Expect, Guard, Kv, KvAnswer, KvCommand, KvLimits, KvQuery},
    start_on_disk, start_with_format,
    store::{MemoryFs, restore},
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::cluster::Cluster;

const CACHE_BYTES: usize = 1 << 20;

fn key(random: &mut ChaCha8Rng) -> Vec<u8> {
    vec![random.random_range(0..4); random.random_range(0..4)]
}

fn change(random: &mut ChaCha8Rng) -> Change {
    match random.random_range(0..4) {
        0 => Change::Delete(key(random).into()),
        1 => Change::put_ephemeral(key(random), key(random)),
        _ => Change::put(key(random), key(random)),
    }
}

fn expect(random: &mut ChaCha8Rng) -> Expect {
    match random.random_range(0..4) {
        0 => Expect::Absent,
        1 => Expect::Present,
        2 => Expect::Version(random.random_range(1..3)),
        _ => Expect::Value(key(random).into()),
    }
}

fn list<T>(random: &mut ChaCha8Rng, element: fn(&mut ChaCha8Rng) -> T) -> Vec<T> {
    (0..random.random_range(0..4)).map(|_| element(random)).collect()
}

fn command(random: &mut ChaCha8Rng) -> KvCommand {
    match random.random_range(0..20) {
        0 => KvCommand::SetLimits(KvLimits {
            key_bytes_max: random.random_range(2..5),
            value_bytes_max: random.random_range(2..5),
            items_max: random.random_range(0..12),
        }),
        1..8 => KvCommand::Set(change(random)),
        8..13 => KvCommand::cas(expect(random), change(random)),
        _ => KvCommand::Transact {
            guards: list(random, |random| Guard {
                key: key(random).into(),
                expect: expect(random),
            }),
            then: list(random, change),
            otherwise: list(random, change),
        },
    }
}

fn query(random: &mut ChaCha8Rng) -> KvQuery {
    match random.random_range(0..4) {
        0 => KvQuery::get(key(random)),
        1 => KvQuery::GetMany(list(random, |random| key(random).into())),
        2 => KvQuery::Count,
        _ => KvQuery::Range {
            from: key(random).into(),
            to: random.random::<bool>().then(|| key(random).into()),
            limit: random.random_range(0..6),
        },
    }
}

fn export(machine: &mut DiskKv) -> Vec<u8> {
    machine.commit(b"").unwrap();
    machine.export(1).unwrap().flat_map(Result::unwrap).collect()
}

fn open() -> DiskKv {
    DiskKv::open_in(Arc::new(MemoryFs::default()), CACHE_BYTES).unwrap()
}

#[test]
fn replies_answers_and_snapshots_equal_those_of_the_machine_in_memory() {
    let random = &mut ChaCha8Rng::seed_from_u64(1);
    let mut disk = open();
    let mut memory = Kv::default();

    for index in 1..1_500 {
        let session = SessionId(random.random_range(0..3));
        let at = Applying::at(LogIndex(index), 0);
        let at = if session.0 == 0 { at } else { at.by(session) };

        let command = command(random);
        let query = query(random);
        assert_eq!(disk.apply(&at, command.clone()).unwrap(), memory.apply(&at, command));
        assert_eq!(disk.query(query.clone()).unwrap(), memory.query(query));

        if index % 20 == 0 {
            disk.session_ended(&at, session).unwrap();
            memory.session_ended(&at, session);
        }
        if index % 150 == 0 {
            let snapshot: Vec<u8> = memory.capture().unwrap().flatten().collect();
            assert_eq!(export(&mut disk), snapshot);
            disk.import(1, &mut &*snapshot).unwrap();
        }
    }
}

#[test]
fn an_import_reads_values_across_pieces_and_rejects_a_wrong_length() {
    let mut machine = open();
    for key in 0..3 {
        let put = KvCommand::put(vec![key], vec![key; 300_000]);
        machine.apply(&Applying::default(), put).unwrap();
    }
    let snapshot = export(&mut machine);

    let mut copy = open();
    copy.import(1, &mut &*snapshot).unwrap();
    assert!(export(&mut copy) == snapshot);
    assert!(copy.import(1, &mut &snapshot[..snapshot.len() - 1]).is_err());
    assert!(copy.import(1, &mut &*[&*snapshot, &[0]].concat()).is_err());
}

#[test]
fn a_second_user_of_the_directory_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let open = || DiskKv::open(directory.path(), CACHE_BYTES);
    let _machine = open().unwrap();
    assert!(open().unwrap_err().to_string().contains("uses the directory"));
}

#[test]
fn a_backup_of_the_machine_in_memory_restores_onto_disk() {
    let old = Cluster::new(1);
    let server = start_with_format(old.config(1), Kv::default()).unwrap();
    server.write(KvCommand::put("a", "1")).wait().unwrap();
    server.admin().backup(old.path("backup")).wait().unwrap();

    let new = Cluster::new(1);
    restore(old.path("backup"), new.data(1)).unwrap();
    let machine = DiskKv::open(new.path("state"), CACHE_BYTES).unwrap();
    let server = start_on_disk(new.config(1), machine).unwrap();
    server.write(KvCommand::put("b", "1")).wait().unwrap();
    assert_eq!(server.read(KvQuery::Count).wait().unwrap(), KvAnswer::Count(2));
}
