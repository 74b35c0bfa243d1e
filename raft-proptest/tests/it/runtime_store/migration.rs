//! Directories of formats 1 and 2 are migrated without loss, wherever the migration crashes.
//!
//! The directories in `testdata/stores` were written by `kv` 0.1.0, as a cluster of one node.

use std::{fs, path::Path};

use raft_core::{
    GroupId, Options,
    chunk::SnapshotDigest,
    driver::{Journal, MemoryLog},
    rsm::machines::Kv,
    server::Server,
};
use raft_proptest::conform::Disk;
use raft_runtime::store::StoreError;

use super::{Contents, blank, contents, disk_with, open};
use crate::crash_points;

fn sample(name: &str) -> Contents {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/stores").join(name);
    let read = |file: fs::DirEntry| {
        (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap())
    };
    fs::read_dir(dir).unwrap().map(Result::unwrap).map(read).collect()
}

/// Returns the sample of the file store in format 1, which has a single journal file.
fn format_1() -> Contents {
    let mut files = sample("file");
    let journal = files.remove("journal-1-1").unwrap();
    files.extend([("journal".into(), journal), ("FORMAT".into(), "raft-kv 1 File\n".into())]);
    files
}

/// Returns the sample of the file store after a restart that wrote three segments, with the files
/// that a crash can leave.
fn segments() -> Contents {
    let mut files = sample("file");
    files.extend(sample("segments"));
    files.extend(["journal-1-1", "journal-2-4.new"].map(|name| (name.into(), "outdated".into())));
    files
}

fn start(disk: &Disk) -> Result<MemoryLog, StoreError> {
    let mut storage = open(disk, None, false)?;
    storage.keep_log_in_memory();
    let mut hard_state = blank(1);
    hard_state.group = GroupId(SnapshotDigest::of(b"sample") >> 2);
    let (server, _): (Server<Kv, ()>, _) =
        storage.start_server((hard_state, 1), Options::default(), 1 << 20, Kv::default())?;
    Ok(server.journal().log().clone())
}

#[test]
fn a_migration_of_the_file_store_preserves_the_log() {
    let old = Journal::open(&sample("file")["journal-1-1"]).unwrap();
    assert!(old.snapshot().is_some());
    assert!(old.log().last().index.0 > 10);

    for files in [sample("file"), format_1(), segments()] {
        let disk = disk_with(&files);
        assert_eq!(&start(&disk).unwrap(), old.log());
        let files = contents(&disk);
        assert!(files["FORMAT"].starts_with(b"raft-kv 4 File "), "older releases reject format 4");
        assert!(
            files.keys().all(|name| !name.starts_with("journal") || name.starts_with("journal-0-"))
        );
    }
}

/// Both samples were written by the same commands, so the file store's journal is the reference.
#[test]
fn a_migration_of_the_redb_store_preserves_the_commands() {
    let old = Journal::open(&sample("file")["journal-1-1"]).unwrap();
    let commands = |log: &MemoryLog| {
        let entries = log.runs().flat_map(|run| run.as_slice());
        entries.filter(|entry| entry.payload.windows(5).any(|window| window == b"value")).count()
    };
    assert_eq!(commands(old.log()), 8);
    assert_eq!(commands(&start(&disk_with(&sample("redb"))).unwrap()), 8);
}

#[test]
fn a_migration_can_crash_at_any_point() {
    for (files, survivals) in
        [(sample("file"), 6), (format_1(), 2), (segments(), 3), (sample("redb"), 3)]
    {
        let expected = start(&disk_with(&files)).unwrap();
        for survival in 0..survivals {
            for after in crash_points() {
                let disk = disk_with(&files);
                disk.cut_power(after);
                let is_done = start(&disk).is_ok();
                disk.crash(survival);

                let found =
                    start(&disk).unwrap_or_else(|error| panic!("{after}, {survival}: {error}"));
                assert!(found == expected, "{after}, {survival}");
                if is_done {
                    break;
                }
            }
        }
    }
}

#[test]
fn a_corrupt_old_directory_is_left_unchanged() {
    for (name, journal) in [("file", "journal-1-1"), ("redb", "journal.redb")] {
        let mut flipped = sample(name);
        let file = flipped.get_mut(journal).unwrap();
        for at in 0..file.len() - 6 {
            if file[at..].starts_with(b"value2") {
                file[at] ^= 1;
            }
        }

        let mut missing = sample(name);
        missing.remove(journal);

        let migrated = disk_with(&sample(name));
        start(&migrated).unwrap();
        let mut old_format = contents(&migrated);
        old_format.insert("FORMAT".into(), missing["FORMAT"].clone());

        for files in [flipped, missing, old_format] {
            let disk = disk_with(&files);
            assert!(open(&disk, None, true).is_err_and(|error| error.is_corruption()), "{name}");
            assert!(contents(&disk) == files, "{name}: a file was changed");
        }
    }
}
