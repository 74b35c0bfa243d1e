//! The kit for state machines on disk passes correct ones and catches wrong ones.

use std::{
    collections::BTreeMap,
    io::Read,
    sync::{Arc, Mutex},
};

use proptest::prelude::*;
use raft_proptest::conform::{Disk, Kit, Promise, Verdict};
use raft_runtime::{
    Applying, DiskKv, DiskMachine, DiskResult,
    machines::{Change, KvCommand, KvLimits, KvQuery},
};

fn check_kv(open: impl Fn(&Disk) -> DiskResult<DiskKv>) -> Verdict {
    let key = || (0..4_u8).prop_map(|key| vec![key]);
    let limits = |value_bytes_max| KvLimits { value_bytes_max, ..KvLimits::default() };
    let command = prop_oneof![
        4 => (key(), any::<u8>()).prop_map(|(key, value)| KvCommand::put(key, vec![value; 2])),
        2 => key().prop_map(|key| KvCommand::Set(Change::put_ephemeral(key, "owned"))),
        2 => key().prop_map(KvCommand::delete),
        1 => (1..9_u64).prop_map(move |bytes| KvCommand::SetLimits(limits(bytes))),
    ];
    let everything = KvQuery::Range { from: "".into(), to: None, limit: 9 };
    Kit::default().cases(12).disk_machine(open, command, &[everything, KvQuery::Count])
}

#[test]
fn the_machine_on_redb_survives_power_losses() -> Verdict {
    check_kv(|disk| Ok(DiskKv::open_in(Arc::new(disk.clone()), 1 << 20)?))
}

#[test]
fn the_machine_on_redb_survives_crashes_in_a_real_directory() -> Verdict {
    check_kv(|disk| Ok(DiskKv::open(disk.dir()?.join("state"), 1 << 20)?))
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    None,
    CommitWithoutSync,
    CheckpointInOwnFile,
    ApplyWritesThrough,
    DropCommits,
    ImportCommits,
    ImportMerges,
    ExportIsLazy,
    ExportShowsOpenTransaction,
    QueryShowsLastCommit,
}

type Counts = BTreeMap<u8, u64>;

/// Counts the commands for each key. A commit replaces one file.
struct Counter {
    disk: Disk,
    bug: Bug,
    counts: Counts,
    committed: Arc<Mutex<Counts>>,
    checkpoint: Option<Vec<u8>>,
}

impl Counter {
    fn open(disk: &Disk, bug: Bug) -> DiskResult<Self> {
        let file = disk.read("state")?.map(|file| serde_json::from_slice(&file)).transpose()?;
        let (counts, mut checkpoint): (Counts, _) = file.unwrap_or_default();
        if bug == Bug::CheckpointInOwnFile {
            checkpoint = disk.read("checkpoint")?;
        }
        let committed = Arc::new(Mutex::new(counts.clone()));
        Ok(Self { disk: disk.clone(), bug, counts, committed, checkpoint })
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> DiskResult<()> {
        self.disk.create("new")?;
        self.disk.append("new", bytes)?;
        self.disk.sync("new")?;
        self.disk.rename("new", name)?;
        if self.bug != Bug::CommitWithoutSync {
            self.disk.sync_names()?;
        }
        Ok(())
    }

    fn save(&self) -> DiskResult<()> {
        self.replace("state", &serde_json::to_vec(&(&self.counts, &self.checkpoint))?)
    }

    fn save_if(&self, bug: Bug) -> DiskResult<()> {
        if self.bug == bug { self.save() } else { Ok(()) }
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        let _no_power = self.save_if(Bug::DropCommits);
    }
}

impl DiskMachine for Counter {
    type Command = u8;
    type Reply = ();
    type Query = ();
    type Answer = Counts;
    type Export = Box<dyn Iterator<Item = DiskResult<Vec<u8>>> + Send>;

    fn apply(&mut self, _: &Applying, key: u8) -> DiskResult<()> {
        *self.counts.entry(key).or_default() += 1;
        self.save_if(Bug::ApplyWritesThrough)
    }

    fn query(&self, (): ()) -> DiskResult<Counts> {
        Ok(match self.bug {
            Bug::QueryShowsLastCommit => self.committed.lock().unwrap().clone(),
            _ => self.counts.clone(),
        })
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        self.checkpoint = Some(checkpoint.into());
        self.committed.lock().unwrap().clone_from(&self.counts);
        self.save()?;
        if self.bug == Bug::CheckpointInOwnFile {
            self.replace("checkpoint", checkpoint)?;
        }
        Ok(())
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        Ok(self.checkpoint.clone())
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        let view = match self.bug {
            Bug::ExportIsLazy => Arc::clone(&self.committed),
            Bug::ExportShowsOpenTransaction => Arc::new(Mutex::new(self.counts.clone())),
            _ => Arc::new(Mutex::new(self.committed.lock().unwrap().clone())),
        };
        let body = std::iter::once_with(move || Ok(serde_json::to_vec(&*view.lock().unwrap())?));
        Ok(Box::new(std::iter::once(Ok(b" ".into())).chain(body)))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        if self.bug != Bug::ImportMerges {
            self.counts.clear();
        }
        self.counts.append(&mut serde_json::from_reader(export)?);
        self.save_if(Bug::ImportCommits)
    }
}

fn check(bug: Bug) -> Verdict {
    Kit::default().disk_machine(|disk| Counter::open(disk, bug), 0..6_u8, &[()])
}

#[test]
fn a_correct_machine_passes() -> Verdict {
    check(Bug::None)
}

#[test]
fn each_wrong_machine_is_caught() {
    for (bug, promise) in [
        (Bug::CommitWithoutSync, Promise::SyncedIsKept),
        (Bug::CheckpointInOwnFile, Promise::CommitIsAtomic),
        (Bug::ApplyWritesThrough, Promise::CommitIsAtomic),
        (Bug::DropCommits, Promise::CommitIsAtomic),
        (Bug::ImportCommits, Promise::CommitIsAtomic),
        (Bug::ImportMerges, Promise::SnapshotIsReplay),
        (Bug::ExportIsLazy, Promise::SnapshotIsReplay),
        (Bug::ExportShowsOpenTransaction, Promise::SnapshotIsReplay),
        (Bug::QueryShowsLastCommit, Promise::SameEverywhere),
    ] {
        assert_eq!(check(bug).err().map(|broken| broken.promise), Some(promise), "{bug:?}");
    }
}
