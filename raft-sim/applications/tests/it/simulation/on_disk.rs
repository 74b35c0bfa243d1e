//! A state machine on disk, and the mistakes that it can make with its transaction.

use std::{
    io::{ErrorKind, Read},
    path::{Path, PathBuf},
};

use raft_runtime::{DiskMachine, DiskResult, OnDisk};

use super::*;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Flaw {
    None,
    ForgetsCheckpoint,
    KeepsCheckpointInMemory,
    CommitsWithoutTotal,
    WritesThrough,
    ExportsOpenTransaction,
    ExportsLazily,
    ExportsWithoutTotal,
    ImportMerges,
    ImportWritesThrough,
    RejectsWithError,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Tables {
    votes: HashMap<u64, u64>,
    total: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct File {
    checkpoint: Option<Vec<u8>>,
    tables: Tables,
}

fn read(path: &Path) -> DiskResult<File> {
    match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(File::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

/// Counts votes in one file. The open transaction is a copy of the tables in memory.
struct Votes<const VERSION: u32> {
    path: PathBuf,
    open: File,
    flaw: Flaw,
}

impl<const VERSION: u32> Votes<VERSION> {
    fn open(directory: &Path, flaw: Flaw) -> DiskResult<Self> {
        let path = directory.join("votes");
        let open = read(&path)?;
        Ok(Self { path, open, flaw })
    }

    fn write(&self) -> DiskResult<()> {
        let mut file =
            File { checkpoint: self.open.checkpoint.clone(), tables: self.open.tables.clone() };
        match self.flaw {
            Flaw::KeepsCheckpointInMemory => file.checkpoint = None,
            Flaw::CommitsWithoutTotal => file.tables.total = 0,
            _ => {}
        }
        Ok(std::fs::write(&self.path, serde_json::to_vec(&file)?)?)
    }
}

impl<const VERSION: u32> DiskMachine for Votes<VERSION> {
    type Command = u64;
    type Reply = u64;
    type Query = u64;
    type Answer = (u64, u64);
    type Export = Box<dyn Iterator<Item = DiskResult<Vec<u8>>> + Send>;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, _: &Applying, candidate: u64) -> DiskResult<u64> {
        if self.flaw == Flaw::RejectsWithError && candidate == 3 {
            return Err("no such candidate".into());
        }

        *self.open.tables.votes.entry(candidate).or_default() += 1;
        self.open.tables.total += 1;
        if self.flaw == Flaw::WritesThrough {
            self.write()?;
        }
        Ok(self.open.tables.total)
    }

    fn query(&self, candidate: u64) -> DiskResult<(u64, u64)> {
        let Tables { votes, total } = &self.open.tables;
        Ok((votes.get(&candidate).copied().unwrap_or(0), *total))
    }

    fn commit(&mut self, checkpoint: &[u8]) -> DiskResult<()> {
        if self.flaw != Flaw::ForgetsCheckpoint {
            self.open.checkpoint = Some(checkpoint.to_vec());
        }
        self.write()
    }

    fn checkpoint(&self) -> DiskResult<Option<Vec<u8>>> {
        Ok(self.open.checkpoint.clone())
    }

    fn export(&self, _: u32) -> DiskResult<Self::Export> {
        let tables = match self.flaw {
            Flaw::ExportsLazily => {
                let path = self.path.clone();
                let piece = move || Ok(serde_json::to_vec(&read(&path)?.tables)?);
                return Ok(Box::new(std::iter::once_with(piece)));
            }
            Flaw::ExportsOpenTransaction => self.open.tables.clone(),
            Flaw::ExportsWithoutTotal => Tables { total: 0, ..read(&self.path)?.tables },
            _ => read(&self.path)?.tables,
        };
        Ok(Box::new(std::iter::once(Ok(serde_json::to_vec(&tables)?))))
    }

    fn import(&mut self, _: u32, export: &mut dyn Read) -> DiskResult<()> {
        let Tables { votes, total } = serde_json::from_reader(export)?;
        if self.flaw != Flaw::ImportMerges {
            self.open.tables.votes.clear();
        }
        self.open.tables.votes.extend(votes);
        self.open.tables.total = total;

        if self.flaw == Flaw::ImportWritesThrough {
            self.write()?;
        }
        Ok(())
    }
}

fn votes<const VERSION: u32>(flaw: Flaw) -> Simulation<Votes<VERSION>, OnDisk<Votes<VERSION>>> {
    let simulation = Simulation::on_disk(move |directory| Votes::open(directory, flaw));
    simulation.commands(0..20_u64).queries(0..3_u64)
}

#[test]
fn a_correct_state_machine_on_disk_passes() {
    let is_consistent = |tables: &Tables| tables.votes.values().sum::<u64>() == tables.total;
    votes::<1>(Flaw::None)
        .invariant(move |machine| is_consistent(&machine.open.tables))
        .check(PASSING_SEEDS);
}

#[test]
fn a_cluster_reopens_the_database_of_each_server() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let open = move |node: raft_runtime::NodeId| {
        Votes::<1>::open(directories[node.0 as usize - 1].path(), Flaw::None)
    };
    let cluster = raft_sim::ClusterBuilder::new(3).start_on_disk(open);
    let votes = cluster.handle();
    for _ in 0..50 {
        cluster.run(votes.write(7)).unwrap();
    }

    for node in cluster.nodes() {
        cluster.crash(node);
    }
    for node in cluster.nodes() {
        cluster.restart(node);
    }
    assert_eq!(cluster.run(votes.read(7)).unwrap(), (50, 50));
}

#[test]
fn each_mistake_is_explained_and_its_replay_passes_after_the_fix() {
    let advice = [
        (Flaw::WritesThrough, "reached the database without a commit"),
        (Flaw::ForgetsCheckpoint, "`commit` must store the checkpoint"),
        (Flaw::KeepsCheckpointInMemory, "`commit` must store the checkpoint"),
        (Flaw::CommitsWithoutTotal, "`commit` must store every change"),
        (Flaw::ExportsOpenTransaction, "as of the latest commit"),
        (Flaw::ExportsLazily, "as of the latest commit"),
        (Flaw::ExportsWithoutTotal, "leaves out a part of the state"),
        (Flaw::ImportMerges, "must replace the whole state"),
        (Flaw::ImportWritesThrough, "`import` must work in the open transaction"),
        (Flaw::RejectsWithError, "Return an error only if the database"),
    ];
    for (flaw, advice) in sample(advice) {
        let text = panic_of(|| votes::<1>(flaw).check(0..1));
        assert_has(&text, &[advice]);
        assert!(!text.contains(" 5. "), "{text}");

        assert_has(&panic_of(|| votes::<1>(flaw).replay(file_in(&text))), &[advice]);
        if flaw == Flaw::WritesThrough {
            votes::<1>(Flaw::None).replay(file_in(&text));
        }
    }
}

#[test]
#[cfg(feature = "slow-tests")]
fn an_upgrade_opens_the_database_of_the_old_code() {
    let open_old = |directory: &Path| Votes::<1>::open(directory, Flaw::None);
    votes::<2>(Flaw::None).upgrade_from_disk(open_old).check(PASSING_SEEDS);

    // The new code has its own file, so it works alone.
    let open_elsewhere = |directory: &Path| {
        std::fs::create_dir_all(directory.join("new"))?;
        Votes::<2>::open(&directory.join("new"), Flaw::None)
    };
    let simulation = Simulation::on_disk(open_elsewhere).upgrade_from_disk(open_old);
    let text = panic_of(|| simulation.commands(0..4_u64).check(0..1));
    assert_has(&text, &["not safe", "must open the old code's database"]);
}
