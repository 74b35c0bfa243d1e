//! The work of all named groups on the shared log, which is batched so that they share syncs.

use std::{collections::BTreeMap, mem, sync::Arc};

use bytes::Bytes;
use raft_core::{
    GroupId, HardState, Input, Instant, ReadEntries,
    driver::{Batch, Journal},
};

use super::Io;
use super::lifecycle::Started;
use crate::{
    Result,
    engine::{Queue, Work},
    store::{Storage, StoreError, Update, group_id},
    util::lock,
};

/// The result of work that is not a replica's own. An error stops the host, because all groups
/// depend on the log.
pub(super) type Finished = Result<Done, StoreError>;

pub(super) enum Done {
    Loaded(Vec<(GroupId, Journal)>),
    /// The replica has loaded its snapshot, and may run once the update is durable.
    Started(GroupId, Result<Started>),
    /// The batches are durable, and so is one update for each of the other groups.
    Saved(Vec<(GroupId, Box<Batch>)>, Vec<GroupId>),
    Read(GroupId, Input),
    /// The state machine of a replica that has ended is gone. The bytes describe its final state.
    Dropped(GroupId, Option<Bytes>),
    /// The files of these groups are gone.
    Cleared(Vec<GroupId>),
}

#[derive(Default)]
pub(super) struct SharedLog {
    /// The changes that wait for the save in flight.
    batches: Vec<(GroupId, Box<Batch>)>,
    updates: BTreeMap<GroupId, Update>,
    owners: Vec<GroupId>,
    saving_since: Option<Instant>,
    to_clear: Vec<GroupId>,
    is_clearing: bool,
}

impl SharedLog {
    pub(super) fn save(&mut self, group: GroupId, batch: Box<Batch>) {
        self.batches.push((group, batch));
    }

    /// Queues `updates`, each of which replaces a queued one with the same key.
    pub(super) fn update(&mut self, owner: GroupId, updates: impl IntoIterator<Item = Update>) {
        self.updates.extend(updates.into_iter().map(|update| (update.group, update)));
        self.owners.push(owner);
    }

    /// Queues the deletion of a group's files.
    pub(super) fn clear(&mut self, group: GroupId) {
        self.to_clear.push(group);
    }
}

impl Io<'_> {
    pub(super) fn run_shared(
        &mut self,
        (queue, is_quick): (Queue, bool),
        job: impl FnOnce() -> Finished + Send + 'static,
    ) {
        // No group has the empty name, so this id only directs the result to the named groups.
        self.run(Work::new(queue, Some(group_id("")), is_quick, job));
    }

    fn on_log(&mut self, job: impl FnOnce(&mut Storage) -> Finished + Send + 'static) {
        let storage = Arc::clone(&self.disk.storage);
        self.run_shared((Queue::Log, self.disk.is_quick), move || job(&mut lock(&storage)));
    }

    /// Recovers the journals of these groups, or creates them from the blank state and the secret.
    pub(super) fn load(&mut self, groups: Vec<(HardState, u64)>) {
        self.on_log(|storage| {
            let load = |new: (HardState, u64)| Ok((new.0.group, storage.named_journal(new)?));
            groups.into_iter().map(load).collect::<Result<_, _>>().map(Done::Loaded)
        });
    }

    pub(super) fn read(&mut self, group: GroupId, ask: ReadEntries) {
        self.on_log(move |storage| Ok(Done::Read(group, storage.read(group, &ask)?)));
    }

    /// Starts the queued work, unless earlier work of the same kind is in flight.
    pub(super) fn flush_log(&mut self) {
        let log = &mut self.shared.log;
        if log.saving_since.is_none() && !(log.batches.is_empty() && log.owners.is_empty()) {
            log.saving_since = Some(self.now);
            let (batches, owners) = (mem::take(&mut log.batches), mem::take(&mut log.owners));
            let updates = mem::take(&mut log.updates).into_values().collect();
            self.on_log(|storage| {
                storage.save_named(&batches, updates).map(|()| Done::Saved(batches, owners))
            });
        }
        let log = &mut self.shared.log;
        if !log.to_clear.is_empty() && !mem::replace(&mut log.is_clearing, true) {
            let (mut groups, directory) =
                (mem::take(&mut log.to_clear), self.shared.directory.clone());
            groups.sort_unstable();
            self.run_shared((Queue::Files, false), move || {
                directory.remove_files(&groups).map(|()| Done::Cleared(groups))
            });
        }
    }

    pub(super) fn on_log_done(&mut self, done: &Done) {
        let log = &mut self.shared.log;
        match done {
            Done::Saved(..) => {
                let took_ns = log.saving_since.take().map_or(0, |at| self.now.since(at));
                self.disk.saves.observe(took_ns, 1);
            }
            Done::Cleared(_) => log.is_clearing = false,
            Done::Loaded(_) | Done::Started(..) | Done::Read(..) | Done::Dropped(..) => {}
        }
    }
}
