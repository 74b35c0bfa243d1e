//! The changes of all groups that wait for the save in flight, so that they share the next sync.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{GroupId, Incarnation, LogPosition, driver::Batch};

use crate::store::{BackgroundWork, Storage, StoreError, Update};

#[derive(Default)]
pub(super) struct Save {
    batches: Vec<(GroupId, Box<Batch>)>,
    /// The updates of named groups other than batches, by their keys in the store.
    updates: BTreeMap<GroupId, Update>,
    /// The group of each call of [`Save::update`].
    owners: Vec<GroupId>,
    host_record: Option<Bytes>,
    /// The committed positions of the replicas that have stopped.
    commits: BTreeMap<GroupId, (Incarnation, LogPosition)>,
}

/// The changes that a [`Save`] has made durable.
pub(super) struct Saved {
    pub(super) batches: Vec<(GroupId, Box<Batch>)>,
    /// The group of each call of [`Save::update`].
    pub(super) owners: Vec<GroupId>,
    pub(super) background_work: Option<BackgroundWork>,
}

impl Save {
    pub(super) fn push(&mut self, group: GroupId, batch: Box<Batch>) {
        self.batches.push((group, batch));
    }

    /// Adds `updates`, each of which replaces an earlier one with the same key.
    pub(super) fn update(&mut self, owner: GroupId, updates: impl IntoIterator<Item = Update>) {
        self.updates.extend(updates.into_iter().map(|update| (update.group, update)));
        self.owners.push(owner);
    }

    pub(super) fn set_host_record(&mut self, record: Bytes) {
        self.host_record = Some(record);
    }

    pub(super) fn set_commit(&mut self, group: GroupId, disk: Incarnation, committed: LogPosition) {
        self.commits.insert(group, (disk, committed));
    }

    pub(super) const fn has_host_record(&self) -> bool {
        self.host_record.is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
            && self.owners.is_empty()
            && self.host_record.is_none()
            && self.commits.is_empty()
    }

    pub(super) fn run(self, storage: &mut Storage) -> Result<Saved, StoreError> {
        let Self { batches, updates, owners, host_record, commits } = self;
        storage.save_with(&batches, updates.into_values().collect(), host_record)?;
        storage.save_commits(commits)?;
        Ok(Saved { batches, owners, background_work: storage.take_background_work() })
    }
}
