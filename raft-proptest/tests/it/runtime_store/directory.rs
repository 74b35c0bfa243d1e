//! Opening a data directory, running a server on it, and restoring a backup into it.

use std::sync::Arc;

use raft_core::{
    Bootstrap, Configuration, Input, Instant, NodeId, Options, Output, SnapshotMeta, StageId,
    driver::SnapshotFile,
    rsm::{
        Event, Machine, MachineHalf, Plain, Write,
        machines::{Counter, CounterCommand},
    },
    server::{Fact, FileTask, MachineTask, Todo},
};
use raft_proptest::conform::Disk;
use raft_runtime::store::{
    BACKUP_MAGIC, Files, Fs, Memory, MemoryFs, OpenStore, OsFs, Redb, Storage, StoreError, restore,
    restore_into,
};

use super::{CounterServer, GROUP, blank, contents, disk_with, open, start};

/// A cluster of one server that does all its work immediately.
struct Single {
    storage: Storage,
    server: CounterServer,
    machine: MachineHalf<Plain<Counter>>,
    now: Instant,
    reads: u32,
}

impl Single {
    fn start(disk: &Disk, kind: &dyn OpenStore) -> Result<Self, StoreError> {
        let mut storage = open(disk, Some(kind), true)?;
        let machine = Plain(Counter::default());
        let (mut server, machine): (CounterServer, _) =
            storage.start_server((blank(1), 1), Options::default(), 1 << 20, machine)?;
        if server.node().configuration_in_force_ref().is_blank() {
            let voters = Configuration::new([NodeId(1)]).unwrap();
            server.step(Instant(0), Input::Bootstrap(Box::new(Bootstrap::new(voters)))).unwrap();
        }

        let mut single = Self { storage, server, machine, now: Instant(0), reads: 0 };
        for _ in 0..10 {
            single.now = single.server.deadline().unwrap_or(single.now).max(single.now);
            single.server.step(single.now, Input::Tick).unwrap();
            single.settle();
        }
        Ok(single)
    }

    fn settle(&mut self) {
        let now = self.now;
        let mut files = self.storage.files(GROUP);

        while let Some(todo) = self.server.poll(now).unwrap() {
            let fact = match todo {
                Todo::Write(batch) => {
                    let batches = [(GROUP, batch)];
                    self.storage.save(&batches, None).unwrap();
                    let [(_, batch)] = batches;
                    Fact::Written(batch)
                }
                Todo::Machine(task) => {
                    match task {
                        MachineTask::Run(job) => self.machine.run(job),
                        MachineTask::Install(meta, file) => {
                            files.install(&mut self.machine, &meta, file).unwrap();
                        }
                    }
                    let events = std::iter::from_fn(|| self.machine.poll()).collect();
                    Fact::Machine(events, self.machine.report())
                }
                Todo::File(FileTask::Save(file, mut save)) => {
                    files.save(file, save.image.by_ref()).unwrap();
                    Fact::Saved(file, save)
                }
                Todo::Tell(Event::Output(Output::ReadEntries(request))) => {
                    self.reads += 1;
                    self.server.step(now, self.storage.read(GROUP, &request).unwrap()).unwrap();
                    continue;
                }
                _ => continue,
            };
            self.server.take(now, fact).unwrap();
        }
    }

    fn add(&mut self, count: u32) {
        for _ in 0..count {
            self.server.replica_mut().write(self.now, &Write::Run(CounterCommand::Add(1))).unwrap();
            self.settle();
        }
    }

    fn take_snapshot(&mut self) {
        self.server.replica_mut().take_snapshot(self.now).unwrap();
        self.settle();
    }

    fn value(&self) -> String {
        self.machine.machine().0.query(()).to_string()
    }
}

#[test]
fn a_server_restarts_from_its_snapshot_and_from_entries_that_are_not_in_memory() {
    for kind in [&Files as &dyn OpenStore, &Redb, &Memory::new()] {
        let disk = Disk::default();
        let mut single = Single::start(&disk, kind).unwrap();
        single.add(20);
        single.take_snapshot();

        single.add(60);
        let in_memory: u64 = single.server.journal().log().runs().map(|run| run.len()).sum();
        assert_eq!(in_memory < 20, single.storage.blocks(), "{kind:?}: {in_memory} entries");

        single.storage.save(&[], Some("host".into())).unwrap();
        disk.cut_power(0);
        drop(single);
        disk.crash(0);

        let single = Single::start(&disk, kind).unwrap();
        assert_eq!(single.value(), "80");
        assert_eq!(single.storage.host_record(), Some("host".into()));
        assert_eq!(single.reads > 0, single.storage.blocks(), "{kind:?}");
    }
}

#[test]
fn a_directory_with_a_missing_or_corrupt_file_is_never_taken_for_an_empty_one() {
    for kind in [&Files as &dyn OpenStore, &Redb] {
        let disk = Disk::default();
        let mut single = Single::start(&disk, kind).unwrap();
        single.add(3);
        single.take_snapshot();
        single.storage.close().unwrap();
        let files = contents(&disk);

        let rejects = |files: super::Contents, case: &str| {
            let disk = disk_with(&files);
            let error = Single::start(&disk, kind).err().unwrap_or_else(|| panic!("{case}"));
            assert!(error.is_corruption(), "{case}: {error}");
            assert!(contents(&disk) == files, "{case}: a file was changed");
        };

        for name in files.keys() {
            let mut only = files.clone();
            only.retain(|other, _| other == name);
            rejects(only, &format!("only {name}"));
            if !name.starts_with("snapshot") {
                let mut without = files.clone();
                without.remove(name);
                rejects(without, &format!("without {name}"));
            }
        }

        for bit in 0..files["FORMAT"].len() * 8 {
            let mut flipped = files.clone();
            flipped.get_mut("FORMAT").unwrap()[bit / 8] ^= 1 << (bit % 8);
            rejects(flipped, &format!("bit {bit} of FORMAT"));
        }
    }
}

#[test]
fn an_empty_directory_is_left_empty_unless_a_store_may_be_created() {
    let fs = MemoryFs::new();
    assert!(matches!(open(&fs, None, false), Err(StoreError::NoData { .. })));
    assert!(fs.list().unwrap().is_empty());
}

#[test]
fn a_directory_that_is_in_use_is_rejected() {
    let fs = MemoryFs::new();
    let _storage = open(&fs, Some(&Redb), true).unwrap();
    assert!(matches!(open(&fs, None, true), Err(StoreError::InUse { .. })));
}

#[test]
fn a_directory_of_another_store_or_node_is_rejected() {
    let fs = MemoryFs::new();
    start(&mut open(&fs, Some(&Redb), true).unwrap(), 1).unwrap();

    assert!(matches!(open(&fs, Some(&Files), true), Err(StoreError::OtherStore { .. })));
    let other = start(&mut open(&fs, None, true).unwrap(), 2);
    assert!(matches!(other, Err(StoreError::OtherNode { node: NodeId(1), .. })));
}

#[test]
fn a_directory_with_an_unexpected_file_is_rejected_with_the_reason() {
    let open_with = |name: &str, text: &str| {
        let disk = disk_with(&[(name.into(), text.into())].into());
        open(&disk, None, true)
    };

    assert!(matches!(open_with("photo", ""), Err(StoreError::NotEmpty { .. })));
    let newer = open_with("FORMAT", "raft-kv 5 File and other words\n");
    assert!(matches!(newer, Err(StoreError::Newer { .. })));
    assert!(matches!(open_with("founding.new", ""), Err(StoreError::Backup { .. })));
}

#[test]
fn an_empty_log_next_to_a_corrupt_list_of_members_is_corrupt() {
    let disk = Disk::default();
    open(&disk, None, true).unwrap().close().unwrap();
    disk.append("MEMBERS", b"not a checksum").unwrap();

    assert!(matches!(open(&disk, None, true), Err(StoreError::Corrupt { .. })));
}

#[test]
fn a_memory_store_opens_only_with_its_own_directory() {
    let fs = MemoryFs::new();
    let memory = Memory::new();
    start(&mut open(&fs, Some(&memory), true).unwrap(), 1).unwrap();

    assert!(open(&fs, Some(&Memory::new()), true).is_err_and(|error| error.is_corruption()));
    assert!(open(&MemoryFs::new(), Some(&memory), true).is_err(), "the log has another owner");
}

#[test]
fn a_first_start_can_crash_at_any_point() {
    for (kind, survivals) in [(&Files as &dyn OpenStore, 8), (&Redb, 3)] {
        for survival in 0..survivals {
            for after in 0.. {
                let disk = Disk::default();
                let run = || start(&mut open(&disk, Some(kind), true)?, 1);
                disk.cut_power(after);
                let is_done = run().is_ok();
                disk.crash(survival);

                run().unwrap_or_else(|error| panic!("{kind:?}, {after}, {survival}: {error}"));
                if is_done {
                    break;
                }
            }
        }
    }
}

/// The backup of a snapshot.
struct Backup {
    meta: SnapshotMeta,
    /// The snapshot data.
    data: Vec<u8>,
    /// The contents of the backup file.
    bytes: Vec<u8>,
}

fn make_backup() -> Backup {
    let disk = Disk::default();
    let mut single = Single::start(&disk, &Files).unwrap();
    single.add(3);
    single.take_snapshot();

    let stored = single.server.journal().snapshot().unwrap();
    let data = disk.read(&stored.file().unwrap().to_string()).unwrap().unwrap();
    let bytes = [stored.meta.backup_head(BACKUP_MAGIC), data.clone()].concat();
    Backup { meta: stored.meta.clone(), data, bytes }
}

#[test]
fn only_an_intact_backup_is_restored() {
    let Backup { meta, data, bytes: backup } = make_backup();
    let disk = Disk::default();
    let restore = |bytes: &[u8]| restore_into(bytes, "saved", Arc::new(disk.clone()), 0);

    for at in 0..backup.len() {
        let mut flipped = backup.clone();
        flipped[at] ^= 1;
        for bad in [&flipped, &backup[..at], &[&backup[..], &[0]].concat()] {
            assert!(matches!(restore(bad), Err(StoreError::Backup { .. })), "byte {at}");
            assert!(disk.names().unwrap().is_empty());
        }
    }

    assert_eq!(restore(&backup).unwrap(), meta);
    assert!(matches!(restore(&backup), Err(StoreError::NotEmpty { .. })));

    disk.crash(0);
    let mut files = open(&disk, None, true).unwrap().files(GROUP);
    let file = SnapshotFile(StageId(5));
    assert_eq!(files.stage_backup(file).unwrap(), Some(meta));
    assert_eq!(files.read_piece(file, 0, data.len() as u32).unwrap(), data);
    files.remove_backup().unwrap();
    assert_eq!(files.stage_backup(file).unwrap(), None);
}

#[test]
fn a_real_directory_is_private_locked_and_watched() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("a/n1");
    let saved = root.path().join("saved");
    let fs = OsFs::new(&dir).unwrap();
    std::fs::create_dir(dir.join("lost+found")).unwrap();
    std::fs::write(&saved, make_backup().bytes).unwrap();
    restore(&saved, &dir).unwrap();

    let mut storage = open(&fs, None, true).unwrap();
    start(&mut storage, 1).unwrap();
    assert!(matches!(open(&OsFs::new(&dir).unwrap(), None, true), Err(StoreError::InUse { .. })));
    assert!(storage.files(GROUP).has_room().is_ok());

    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = |name: &str| dir.join(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(
            [".", "FORMAT", "founding", "journal-1-1"].map(mode),
            [0o700, 0o600, 0o600, 0o600]
        );
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(matches!(storage.files(GROUP).has_room(), Err(StoreError::Gone { .. })));
    }
}
