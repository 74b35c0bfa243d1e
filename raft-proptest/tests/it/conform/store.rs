//! Runs the store conformance tests on a correct custom log store, and on variants with common
//! bugs.

use std::collections::BTreeMap;

use raft_core::{Entry, HardState, LogIndex, LogPosition, Persist, SnapshotMeta};
use raft_proptest::conform::{
    Disk, Kit, Promise, Result,
    store::{Held, Step, Store, play},
};
use serde::{Deserialize, Serialize};

use super::assert_caught;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    None,
    AcknowledgesEarly,
    IgnoresTruncation,
    ReturnsAnOldHardState,
    EmptiesTheLogForEachSnapshot,
    LosesLabels,
    Panics,
}

/// The contents of the store, kept in a single file that every sync replaces.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Data {
    hard: Option<HardState>,
    snapshot: Option<SnapshotMeta>,
    entries: BTreeMap<u64, (LogPosition, Entry)>,
}

struct Log {
    disk: Disk,
    bug: Bug,
    data: Data,
}

impl Log {
    fn open(disk: Disk, bug: Bug) -> Result<Self> {
        let data =
            disk.read("log")?.map_or(Ok(Data::default()), |file| serde_json::from_slice(&file))?;
        Ok(Self { disk, bug, data })
    }

    fn replace(&self, name: &str, data: &impl Serialize) -> Result {
        self.disk.create("new")?;
        self.disk.append("new", &serde_json::to_vec(data)?)?;
        self.disk.sync("new")?;
        self.disk.rename("new", name)?;
        Ok(self.disk.sync_names()?)
    }
}

impl Store for Log {
    fn load(&mut self, new: &HardState) -> Result<Held> {
        // Sync what was read, because the previous process may have crashed before syncing it.
        self.replace("log", &self.data)?;

        let Data { hard, snapshot, entries } = self.data.clone();
        let hard_state = hard.unwrap_or_else(|| new.clone());
        Ok(Held { hard_state, snapshot, entries: entries.into_values().collect() })
    }

    fn write(&mut self, write: &Persist) -> Result {
        let data = &mut self.data;
        if let Some(publish) = write.snapshot() {
            if !publish.keep_log || self.bug == Bug::EmptiesTheLogForEachSnapshot {
                data.entries.clear();
            }
            data.snapshot = Some(publish.meta.clone());
        }
        if let Some(from) = write.truncate_from()
            && self.bug != Bug::IgnoresTruncation
        {
            data.entries.split_off(&from.0);
        }

        for at in write.entries.iter() {
            assert!(
                self.bug != Bug::Panics || at.position.index.0 < 9,
                "no room for {}",
                at.position
            );
            let mut entry = at.entry.clone();
            if self.bug == Bug::LosesLabels {
                entry.label = 0;
            }
            data.entries.insert(at.position.index.0, (at.position, entry));
        }

        if let Some(hard) = write.hard_state() {
            data.hard = Some(hard.clone());
        }
        Ok(())
    }

    fn sync(&mut self) -> Result {
        match self.bug {
            Bug::AcknowledgesEarly => Ok(()),
            Bug::ReturnsAnOldHardState => {
                // The bug: write back the hard state that is already on disk, so that a restart
                // finds an outdated one.
                let old = Self::open(self.disk.clone(), self.bug)?.data.hard;
                self.replace("log", &Data { hard: old, ..self.data.clone() })
            }
            _ => self.replace("log", &self.data),
        }
    }

    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result {
        self.data.snapshot = Some(meta.clone());
        Ok(())
    }

    fn compact_to(&mut self, upto: LogIndex) -> Result {
        self.data.entries = self.data.entries.split_off(&upto.next().0);
        Ok(())
    }
}

/// A buggy store that puts each write into its own file and syncs all files together.
struct Files {
    disk: Disk,
    writes: usize,
}

impl Store for Files {
    fn load(&mut self, new: &HardState) -> Result<Held> {
        let mut held = Held { hard_state: new.clone(), snapshot: None, entries: Vec::new() };
        for name in self.disk.names()? {
            let file = self.disk.read(&name)?.unwrap_or_default();
            // The bug: skipping an incomplete write is safe only if all later writes are skipped
            // too.
            let Ok(write) = serde_json::from_slice::<Persist>(&file) else { continue };

            if let Some(publish) = write.snapshot() {
                held.snapshot = Some(publish.meta.clone());
                if !publish.keep_log {
                    held.entries.clear();
                }
            }
            held.entries.retain(|(at, _)| write.truncate_from().is_none_or(|from| at.index < from));
            held.entries.extend(write.entries.iter().map(|at| (at.position, at.entry.clone())));
            held.hard_state = write.hard_state().cloned().unwrap_or(held.hard_state);
            self.writes += 1;
        }

        self.sync()?;
        Ok(held)
    }

    fn write(&mut self, write: &Persist) -> Result {
        self.writes += 1;
        let name = format!("{:08}", self.writes);
        self.disk.append(&name, &serde_json::to_vec(write)?)?;
        Ok(self.disk.sync_names()?)
    }

    fn sync(&mut self) -> Result {
        for name in self.disk.names()? {
            self.disk.sync(&name)?;
        }
        Ok(())
    }
}

#[test]
fn a_correct_store_passes() {
    Kit::default().cases(crate::sized(1_000)).store(|disk| Log::open(disk, Bug::None)).unwrap();
}

#[test]
fn each_store_bug_violates_the_expected_guarantee() {
    for (bug, promise, steps) in [
        (Bug::AcknowledgesEarly, Promise::SyncedIsKept, 3),
        (Bug::IgnoresTruncation, Promise::CutStaysCut, 4),
        (Bug::ReturnsAnOldHardState, Promise::NewestHardState, 3),
        (Bug::EmptiesTheLogForEachSnapshot, Promise::WritesInOrder, 5),
        (Bug::LosesLabels, Promise::AsWritten, 3),
        (Bug::Panics, Promise::Works, 3),
    ] {
        assert_caught(Kit::default().store(|disk| Log::open(disk, bug)), promise, steps);
    }
}

#[test]
fn a_store_that_keeps_a_later_write_without_an_earlier_one_is_caught() {
    let verdict = Kit::default().store(|disk| Ok(Files { disk, writes: 0 }));
    assert_caught(verdict, Promise::WritesInOrder, 4);
}

#[test]
fn the_report_shows_the_rule_the_observation_and_the_steps() {
    let open = |disk| Log::open(disk, Bug::AcknowledgesEarly);
    let broken = play(open, &[Step::Append(2), Step::Sync, Step::Crash(0, 0)]).unwrap_err();

    let text = "\
violated rule `synced-is-kept`: every synced write must survive a crash.
  observed:    after 1 write (1 synced), the store holds no entries, term 0 and no vote: write 1 was \
        synced but is missing
  consequence: a write that was acknowledged to a client can be lost
To reproduce, paste this into a test (`open` is the function you gave the kit):

    use raft_proptest::conform::store::{Step::*, play};
    play(open, &[
        Append(2),
        Sync,
        Crash(0, 0),
    ])?;
";
    assert_eq!(broken.to_string(), text);
    assert_eq!(format!("{broken:?}"), text);
}
