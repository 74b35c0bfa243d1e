//! The work of the named groups on the data directory, other than their saves.

use std::{mem, sync::Arc};

use bytes::Bytes;
use raft_core::{GroupId, driver::Journal};

use super::{
    Io,
    dormant::{SeedResult, StartResult},
};
use crate::{
    Result,
    engine::{
        Queue, Work,
        host::disk::{DiskDone, DiskResult},
    },
    store::{BlankState, Storage, StoreError},
    util::lock,
};

/// The result of work that is not a replica's own. An error stops the host, because all groups
/// depend on the log.
type Finished = Result<Done, StoreError>;

/// A [`Done`] on its way through the host.
pub(in crate::engine::host) struct NamedDone(pub(super) Done);

pub(super) enum Done {
    Loaded(Vec<(GroupId, Journal)>),
    /// The replica has loaded its snapshot, and may run once the update is durable.
    Started(GroupId, Box<StartResult>),
    /// The state machine of a replica that has ended is gone. The bytes describe its final state.
    Dropped(GroupId, Option<Bytes>),
    /// The files of these groups are gone.
    Cleared(Vec<GroupId>),
    /// The backup of this replica has been copied for the position at which its group starts.
    Restaged(GroupId, Box<SeedResult>),
    /// Another job of this replica has finished.
    Finished(GroupId),
    Other,
}

/// The deleted groups whose files are still to be removed.
#[derive(Default)]
pub(super) struct Clearing {
    pub(super) waiting: Vec<GroupId>,
    pub(super) is_in_flight: bool,
}

impl Io<'_> {
    pub(super) fn run_shared(
        &mut self,
        queue: Queue,
        is_quick: bool,
        job: impl FnOnce() -> Finished + Send + 'static,
    ) {
        let job = move || -> DiskResult { Ok(DiskDone::Named(NamedDone(job()?))) };
        self.outbox.run(Work::new(queue, None, is_quick, job));
    }

    fn on_log(&mut self, job: impl FnOnce(&mut Storage) -> Finished + Send + 'static) {
        let storage = Arc::clone(&self.disk.storage);
        self.run_shared(Queue::Log, self.disk.is_quick, move || job(&mut lock(&storage)));
    }

    /// Recovers the journals of these groups, or creates them from their blank states.
    pub(super) fn load(&mut self, groups: Vec<BlankState>) {
        self.on_log(|storage| {
            let mut journals = Vec::new();
            for blank in groups {
                let id = blank.hard_state.group;
                journals.push((id, storage.named_journal(blank)?));
            }
            Ok(Done::Loaded(journals))
        });
    }

    /// Starts to remove the files of the deleted groups, unless an earlier removal is in flight.
    pub(super) fn start_clearing(&mut self) {
        let clearing = &mut self.shared.clearing;
        if clearing.waiting.is_empty() || clearing.is_in_flight {
            return;
        }

        clearing.is_in_flight = true;
        let mut groups = mem::take(&mut clearing.waiting);
        groups.sort_unstable();
        let directory = self.shared.directory.clone();
        self.run_shared(Queue::Files, false, move || {
            directory.remove_files(&groups).map(|()| Done::Cleared(groups))
        });
    }
}
