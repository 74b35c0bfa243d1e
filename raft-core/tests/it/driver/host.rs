//! One node on a `Journal`, with its files in memory. The test decides when the journal is saved.

use std::collections::BTreeMap;

use raft_core::{
    Input, Instant, Node, Options, Output, SnapshotTaken,
    driver::{DriverError, Journal, SnapshotFile},
};

pub(crate) struct Host {
    pub(crate) node: Node,
    pub(crate) journal: Journal,
    pub(crate) now: Instant,
    /// The contents of the journal's file.
    pub(crate) file: Vec<u8>,
    pub(crate) snapshots: BTreeMap<SnapshotFile, Vec<u8>>,
    /// The data of the next snapshot.
    pub(crate) machine: &'static [u8],
    /// The outputs that need a network, for the test to execute.
    pub(crate) outbox: Vec<Output>,
}

/// Writes the journal's next batch to `file`, and returns the reports for the node.
pub(crate) fn save(journal: &mut Journal, file: &mut Vec<u8>) -> Vec<Input> {
    let Some(batch) = journal.next_batch() else { return Vec::new() };
    if batch.is_new_file() {
        file.clear();
    }
    batch.pieces().for_each(|piece| file.extend_from_slice(&piece));
    journal.synced(batch).unwrap()
}

impl Host {
    pub(crate) fn start(mut journal: Journal, options: Options, now: Instant) -> Self {
        let mut file = Vec::new();
        assert_eq!(journal.boot(), Err(DriverError::BootNotDurable));
        save(&mut journal, &mut file);

        let node = Node::boot(options, journal.boot().unwrap(), now).unwrap();
        assert_eq!(journal.boot(), Err(DriverError::BootedAlready));

        let snapshots = BTreeMap::new();
        Self { node, journal, now, file, snapshots, machine: b"data", outbox: Vec::new() }
    }

    pub(crate) fn propose(&mut self, payload: Vec<u8>) {
        self.node.propose(self.now, payload.into()).unwrap();
    }

    /// Executes the node's outputs without saving the journal.
    pub(crate) fn drain(&mut self) {
        while let Some(output) = self.node.poll() {
            if let Some(report) = self.execute(output) {
                self.node.step(self.now, report).unwrap();
            }
        }
    }

    fn execute(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Persist(write) => self.journal.write(&write).unwrap(),
            Output::CompactTo(index) => self.journal.compact_to(index).unwrap(),
            Output::ReadEntries(request) => return Some(self.journal.answer(&request)),
            Output::Apply(apply) => return Some(Input::Applied(apply.last())),
            Output::TakeSnapshot { id, meta } => {
                let stage = self.journal.new_stage().unwrap();
                self.snapshots.insert(SnapshotFile(stage), self.machine.into());
                let taken = SnapshotTaken::of(id, self.machine);
                self.journal.snapshot_taken(stage, *meta, taken).unwrap();
            }
            Output::InstallSnapshot(meta) => return Some(self.journal.installed(&meta)),
            Output::DiscardSnapshot(stage) => self.journal.discard(stage),
            Output::Send(_) | Output::SendSnapshot(_) => self.outbox.push(output),
            _ => {}
        }
        None
    }

    /// Executes the node's outputs and saves the journal until nothing is left to write.
    pub(crate) fn settle(&mut self) {
        loop {
            self.drain();
            let reports = save(&mut self.journal, &mut self.file);
            if reports.is_empty() {
                return;
            }
            for report in reports {
                self.node.step(self.now, report).unwrap();
            }
        }
    }
}
