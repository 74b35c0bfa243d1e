//! The groups of a restored archive, until they have been created.
//!
//! The hosts of a restored cluster reserve a row for each of these groups when they register. No group
//! can be created before that, and a reserved one can be created only from its backup.

use std::collections::BTreeSet;

use raft_core::{ClusterId, GroupId, LogPosition};

use super::{Io, dormant::SeedResult, log::Done, member::Member};
use crate::{
    Error,
    engine::{
        Decision, Queue,
        catalogue::{Change, Row},
    },
    store::{Archive, Seed},
};

pub(super) struct Restore {
    pub(super) archive: Archive,
    /// The groups that may still need the archive.
    waiting: BTreeSet<GroupId>,
}

impl Restore {
    pub(super) fn new(archive: Archive) -> Self {
        Self { waiting: archive.groups.keys().copied().collect(), archive }
    }

    pub(super) fn is_waiting(&self, id: GroupId) -> bool {
        self.waiting.contains(&id)
    }

    /// Returns the archive if the group `id` is to be created from it, according to its `row`.
    pub(super) fn archive_for(&self, id: GroupId, row: &Row) -> Option<Archive> {
        let group = self.archive.groups.get(&id)?;
        (row.backup_id == Some(group.backup_id)).then(|| self.archive.clone())
    }
}

/// The second copy of a backup, for the start that the group's initial members determine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Restaging {
    Idle,
    Due(LogPosition),
    InFlight,
}

impl Member {
    /// Starts the job for [`Restaging::Due`], and returns whether there is one.
    pub(super) fn start_restaging(&mut self, io: &mut Io<'_>) -> bool {
        let Restaging::Due(start) = self.restaging else { return false };
        let seed = self.take_seed().expect("only a replica with a backup copies it again");
        self.restaging = Restaging::InFlight;

        let id = self.id;
        let directory = io.shared.directory.clone();
        let restore = io.shared.restore.as_ref().filter(|_| seed.is_archived);
        let archive = restore.map(|restore| restore.archive.clone());
        let source = self.config.backup.clone().filter(|_| !seed.is_archived);
        io.run_shared(Queue::Files, false, move || {
            let copy =
                directory.stage_seed(id, seed.file, archive.as_ref(), source.as_ref(), Some(start));
            if !matches!(copy, Ok(Some(_))) {
                // After a failure, the next start tries again.
                let _ = directory.files(id).remove(&seed.file.to_string());
            }
            Ok(Done::Restaged(id, Box::new(copy.map_err(Error::from))))
        });
        true
    }

    /// Continues the creation. A replica whose backup is gone gets the data from the group's leader.
    pub(super) fn on_restaged(&mut self, seed: Box<SeedResult>, io: &mut Io<'_>) {
        if let Err(error) = &*seed {
            io.outbox.decide_in(
                &self.config.name,
                Decision::ReplicaLacksBackup { error: error.clone() },
            );
        }

        self.restaging = Restaging::Idle;
        self.seed = Some(seed);
        self.restart_application(io);
    }
}

impl Io<'_> {
    /// Reserves the row of the group `id`, or removes the archive once no group needs it.
    pub(super) fn follow_restore(&mut self, id: GroupId, row: Option<&Row>) {
        let me = self.hosts.id();
        let shared = &mut *self.shared;
        let Some(restore) = &mut shared.restore else { return };
        let group = restore.archive.groups.get(&id);

        if !shared.registrar.read(|catalogue| catalogue.has_registered(me)) {
            if let Some(group) = group
                && row.is_none()
            {
                let name = group.name.clone();
                shared.registrar.submit(id, Change::Reserve { name, backup_id: group.backup_id });
            }
            return;
        }

        // A leader that reports its cluster id can send the data to the other initial members.
        if row.is_none_or(|row| row.backup_id.is_none() || row.cluster != ClusterId(0)) {
            restore.waiting.remove(&id);
        }
        if let Some(restore) = shared.restore.take_if(|restore| restore.waiting.is_empty()) {
            self.run_shared(Queue::Files, false, move || {
                // After a failure, the next start tries again.
                let _ = restore.archive.remove();
                Ok(Done::Other)
            });
        }
    }

    /// Removes the copy of a backup that the replica of the group `id` has not needed.
    pub(super) fn discard_seed(&mut self, id: GroupId, seed: &Seed) {
        let mut files = self.shared.directory.files(id);
        let name = seed.file.to_string();
        self.run_shared(Queue::Files, false, move || {
            // After a failure, the next start tries again.
            let _ = files.remove(&name);
            Ok(Done::Finished(id))
        });
    }
}
