//! Places for the bytes of the core's journal: a file, or a table of a database.

use raft_core::{
    HardState, LogIndex, Persist, SnapshotMeta, SnapshotTaken,
    driver::{Batch, Journal},
};
use serde_json::json;

pub use super::store::Step;
use super::{
    Disk, Kit, Result, Verdict, once,
    store::{Held, Store, run, step},
};
use crate::strategy::ids::voters;

/// Where a [`Journal`] keeps its records, from one start of the process to its end.
pub trait JournalFile {
    /// All records in their order; `None` if there never were any. Called once, before anything else.
    ///
    /// # Errors
    /// The disk is lost, which no crash may lead to.
    fn load(&mut self) -> Result<Option<Vec<u8>>>;

    /// Makes a batch durable, as a whole.
    ///
    /// # Errors
    /// The node cannot go on.
    fn save(&mut self, batch: &Batch) -> Result;

    /// Power fails: as [`Store::crash`].
    fn crash(&mut self) {}
}

impl Kit {
    /// Tests what keeps a journal's records. `open` opens it at each start of the process, the first time
    /// on an empty disk.
    ///
    /// # Errors
    /// [`Broken`](super::Broken): a promise that it breaks.
    pub fn journal<F: JournalFile + 'static>(self, open: impl Fn(Disk) -> Result<F>) -> Verdict {
        self.search("journal", (step(), 24), &|steps| run(&|disk| journaled(open(disk)), steps))
    }
}

/// Plays these steps with what keeps a journal's records.
///
/// # Errors
/// [`Broken`](super::Broken): a promise that it breaks.
pub fn play<F: JournalFile + 'static>(open: impl Fn(Disk) -> Result<F>, steps: &[Step]) -> Verdict {
    once("journal", steps, &|steps| run(&|disk| journaled(open(disk)), steps))
}

fn journaled(file: Result<impl JournalFile + 'static>) -> Result<Box<dyn Store>> {
    Ok(Box::new(JournalStore { file: Box::new(file?), journal: None }))
}

struct JournalStore {
    file: Box<dyn JournalFile>,
    journal: Option<Journal>,
}

impl JournalStore {
    fn journal(&mut self) -> Result<&mut Journal> {
        self.journal.as_mut().ok_or_else(|| "the journal was used before `load` opened it".into())
    }
}

impl Store for JournalStore {
    fn load(&mut self, new: &HardState) -> Result<Held> {
        self.journal = Some(match self.file.load()? {
            Some(file) => Journal::open(&file)?,
            None => Journal::new(new.clone(), voters(3), 0x5eed),
        });
        self.sync()?;
        Ok(self.journal()?.log().into())
    }

    fn write(&mut self, write: &Persist) -> Result {
        Ok(self.journal()?.write(write)?)
    }

    fn sync(&mut self) -> Result {
        while let Some(batch) = self.journal()?.next_batch() {
            self.file.save(&batch)?;
            let _reported_by_the_kit = self.journal()?.synced(batch)?;
        }
        Ok(())
    }

    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result {
        let journal = self.journal()?;
        let stage = journal.new_stage()?;
        // Nodes alone ask for snapshots.
        let id = serde_json::from_value(json!({ "tag": 1, "number": 1 }))?;
        let taken = SnapshotTaken { id, digest: meta.digest, size_bytes: meta.size_bytes };
        Ok(journal.snapshot_taken(stage, meta.clone(), taken)?)
    }

    fn compact_to(&mut self, upto: LogIndex) -> Result {
        Ok(self.journal()?.compact_to(upto)?)
    }

    fn crash(&mut self) {
        self.file.crash();
    }
}
