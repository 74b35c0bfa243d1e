//! A journal in database mode, on the file store, under the conformance kit for log stores.

use std::sync::Arc;

use raft_core::{
    Configuration, Entries, HardState, LogIndex, NodeId, Persist, SnapshotMeta, SnapshotTaken,
    driver::Journal,
};
use raft_proptest::conform::{
    Disk, Kit, Result,
    store::{self, Held},
};
use raft_runtime::store::{Files, OpenStore, Opening, Store, Update};
use serde_json::json;

use super::{GROUP, SEGMENT_BYTES};

struct Database {
    store: Box<dyn Store>,
    journal: Option<Journal>,
    cache_bytes: u64,
}

impl Database {
    fn open(disk: Disk, cache_bytes: u64) -> Result<Self> {
        let mut opening = Opening::new(Arc::new(disk.clone()), 1, disk.read("ready")?.is_none());
        opening.segment_bytes = SEGMENT_BYTES;
        let store = Files.open(&opening)?;
        disk.create("ready")?;
        disk.sync_names()?;
        Ok(Self { store, journal: None, cache_bytes })
    }

    fn journal(&mut self) -> &mut Journal {
        self.journal.as_mut().unwrap()
    }

    fn entries(&mut self) -> Result<Entries> {
        Ok(self.store.read(GROUP, LogIndex(1), LogIndex(u64::MAX), u64::MAX)?)
    }
}

impl store::Store for Database {
    fn load(&mut self, new: &HardState) -> Result<Held> {
        let entries = self.entries()?;
        self.journal = Some(match self.store.state(GROUP)? {
            Some(state) => {
                let runs = entries.runs().iter().cloned().map(Entries::from);
                Journal::recover(&state, runs, self.cache_bytes)?
            }
            None => Journal::new(new.clone(), Configuration::new([1, 2, 3].map(NodeId))?, 0x5eed)
                .in_database(self.cache_bytes),
        });
        self.sync()?;

        let mut held = Held::from(self.journal().log());
        held.entries = entries.iter().map(|at| (at.position, at.entry.clone())).collect();
        Ok(held)
    }

    fn write(&mut self, write: &Persist) -> Result {
        Ok(self.journal().write(write)?)
    }

    fn sync(&mut self) -> Result {
        while let Some(batch) = self.journal().next_batch() {
            let changes = batch.changes().unwrap().clone();
            let mut update = Update::new(GROUP);
            update.state = changes.state;
            update.entries = changes.entries;
            update.truncate_from = changes.truncate_from;
            update.compact_to = changes.compact_to;

            self.store.save(&[update])?;
            self.journal().synced(batch)?;
        }

        let entries = self.entries()?;
        let log = self.journal().log();
        assert_eq!(entries.len(), log.last().index.next().since(log.first()));
        assert!(entries.last().is_none_or(|last| last == log.last()));
        Ok(())
    }

    fn snapshot_taken(&mut self, meta: &SnapshotMeta) -> Result {
        let stage = self.journal().new_stage()?;
        // Only a node can create a snapshot id, so build one from its serialised form.
        let id = serde_json::from_value(json!({ "tag": 1, "number": 1 }))?;
        let taken = SnapshotTaken { id, digest: meta.digest, size_bytes: meta.size_bytes };
        Ok(self.journal().snapshot_taken(stage, meta.clone(), taken)?)
    }

    fn compact_to(&mut self, upto: LogIndex) -> Result {
        Ok(self.journal().compact_to(upto)?)
    }
}

#[test]
fn a_journal_in_a_database_passes_with_and_without_eviction() {
    for cache_bytes in [0, u64::MAX] {
        Kit::default().store(|disk| Database::open(disk, cache_bytes)).unwrap();
    }
}
