//! Loading the replicas that have been opened.
//!
//! Nothing here blocks the engine. The log's thread reads the journal, the pool loads the snapshot,
//! and the record of the boot joins the next shared save.

use std::{mem, sync::Arc};

use raft_core::{GroupId, Incarnation, driver::Journal};

use super::{
    Io,
    dormant::{NotStarted, StartResult, Started, Starting},
    lifecycle::Stage,
    log::Done,
    record::Record,
    recovered::Progress,
    rows::given_up,
    table::Table,
};
use crate::{
    GroupConfig, Result,
    boundary::contain,
    engine::{Decision, Queue, host::repair::damaged_server::blank_disk},
    error::loading_panicked,
    store::BlankState,
};

/// The most journals that one job reads, so that the saves of running groups are not delayed.
const LOAD_GROUPS_MAX: usize = 64;
/// The most replicas that are loaded at the same time.
const LOADING_MAX: usize = 256;

impl Io<'_> {
    /// Returns the hard state and the secret with which the journal of the group `id` is created if
    /// there is none. A replica that is created again has forgotten its votes, so each has its own
    /// incarnation.
    fn blank_journal(&mut self, id: GroupId) -> BlankState {
        let unix_ms = self.shared.unix_ms + self.now.0 / 1_000_000;
        blank_disk(id, self.hosts.id(), unix_ms, &mut self.shared.random)
    }

    /// Returns the replicas of the group `id` that the catalogue knows this host to have had.
    fn lost_replicas(&self, id: GroupId) -> Vec<Incarnation> {
        let Some(row) = self.shared.registrar.row(id) else { return Vec::new() };
        row.earlier_replicas(self.hosts.id())
    }
}

impl Table {
    pub(super) fn start_loading(&mut self, io: &mut Io<'_>) {
        let knows_rows = io.shared.registrar.knows_rows_of(io.hosts.id());
        if knows_rows {
            self.to_load.extend(mem::take(&mut self.to_load_later));
        }

        while !io.host.is_stand_in && self.loading + LOAD_GROUPS_MAX <= LOADING_MAX {
            let mut groups = Vec::new();
            while groups.len() < LOAD_GROUPS_MAX
                && let Some(id) = self.to_load.pop_front()
            {
                if self.begin_loading(id, knows_rows, io) {
                    groups.push(io.blank_journal(id));
                }
            }
            if groups.is_empty() {
                return;
            }
            self.loading += groups.len();
            io.load(groups);
        }
    }

    /// Returns whether a recovery keeps the replica `id` from being loaded. The replica then either
    /// has ended, or is queued again by the next news about its row.
    fn is_held_by_recovery(&mut self, id: GroupId, knows_rows: bool, io: &mut Io<'_>) -> bool {
        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        let Some(recovered) = record.and_then(Record::pending_recovery) else { return false };
        let queued =
            self.entries.get_mut(&id).filter(|entry| matches!(entry.stage, Stage::Queued(_)));
        let Some(entry) = queued else { return false };

        let name = entry.name();
        let is_accepted = recovered.check_complete(name).and_then(|()| {
            if !knows_rows {
                return Ok(false);
            }
            recovered.is_accepted(name, io.hosts.id(), io.shared.registrar.row(id).as_ref())
        });

        match is_accepted {
            Ok(true) => return false,
            Ok(false) if knows_rows => {}
            Ok(false) => {
                io.outbox.decide_in(name, Decision::ReplicaAwaitsHosts);
            }
            Err(error) => {
                entry.stage = entry.ended(Err(error), io);
                self.touch(id);
            }
        }
        true
    }

    /// Returns whether the journal of the replica `id` is to be read now.
    fn begin_loading(&mut self, id: GroupId, knows_rows: bool, io: &mut Io<'_>) -> bool {
        if self.is_held_by_recovery(id, knows_rows, io) {
            return false;
        }

        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        let is_new = record.is_none();
        let is_given_up = record.is_some_and(|record| record.is_given_up);
        let is_archived = io.shared.restore.as_ref().is_some_and(|restore| restore.is_waiting(id));
        let may_restore = is_archived && record.is_none_or(|record| record.is_blank);
        let Some(entry) = self.entries.get_mut(&id) else { return false };

        match mem::replace(&mut entry.stage, Stage::Loading(None)) {
            Stage::Queued(_) if is_given_up => {
                entry.stage = entry.ended(Err(given_up(entry.name())), io);
                self.touch(id);
            }
            // Only the catalogue shows whether the database belongs to a lost replica, and whether
            // the group in the archive has been deleted.
            Stage::Queued(machine)
                if !knows_rows && (may_restore || machine.is_on_disk() && is_new) =>
            {
                entry.stage = Stage::Queued(machine);
                self.to_load_later.insert(id);
            }
            Stage::Queued(machine) => {
                entry.stage = Stage::Loading(Some(machine));
                return true;
            }
            other => entry.stage = other,
        }
        false
    }

    pub(super) fn on_loaded(&mut self, id: GroupId, journal: Journal, io: &mut Io<'_>) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let Stage::Loading(machine) = &mut entry.stage else { return };
        let Some(machine) = machine.take() else { return };

        let files = self.stored.get_mut(&id).map_or(Some(Vec::new()), |stored| stored.files.take());
        let record = self.stored.get(&id).and_then(|stored| stored.record.as_ref());
        let predecessors = match record {
            Some(record) => record.predecessors.clone(),
            None if machine.is_on_disk() => io.lost_replicas(id),
            None => Vec::new(),
        };

        let starting = Starting {
            journal,
            files,
            previous: record.map(Record::recorded_types).unwrap_or_default(),
            predecessors,
            storage: Arc::clone(&io.disk.storage),
            directory: io.shared.directory.clone(),
            archive: io
                .shared
                .restore
                .as_ref()
                .and_then(|restore| restore.archive_for(id, &io.shared.registrar.row(id)?)),
            config: entry.config.clone(),
            options: io.shared.options.clone(),
            frame_bytes_max: io.shared.frame_bytes_max,
            may_restart: io.shared.may_restart,
        };
        io.run_shared(Queue::Machine(id), false, move || {
            let started = contain(|| machine.start(starting));
            let started = started.unwrap_or_else(|panic| Err(loading_panicked(&panic).into()));
            Ok(Done::Started(id, Box::new(started)))
        });
    }

    /// Fails if the log has failed, which ends the host like any other read of it.
    pub(super) fn on_started(
        &mut self,
        id: GroupId,
        started: StartResult,
        io: &mut Io<'_>,
    ) -> Result<()> {
        assert!(self.loading > 0, "only a replica that is being loaded can start");
        self.loading -= 1;
        self.touch(id);
        let Some(entry) = self.entries.get_mut(&id) else { return Ok(()) };
        let Started { mut group, boot, types, predecessors, seed, release } = match started {
            Ok(started) => started,
            Err(NotStarted::Replica(error)) => {
                entry.stage = entry.ended(Err(error), io);
                return Ok(());
            }
            Err(NotStarted::Log(error, machine)) => {
                entry.stage = NotStarted::Log(error.clone(), machine).into_stage();
                return Err(error);
            }
        };

        let recorded = self.stored.get(&id).and_then(|stored| stored.record.as_ref()?.timeouts);
        let timeouts = io.shared.configured.record(recorded, group.node());

        let GroupConfig { is_placed, idles, .. } = entry.config;
        entry.update(id, [boot], io);
        entry.change_record(id, &mut self.stored, io, |record| {
            group.expect_state(&record.final_state);
            group.restore_findings(&record.findings);
            group.restore_conflict(record.conflict);
            record.record_types(types);
            record.incarnation = group.incarnation();
            record.is_blank = group.node().configuration_in_force_ref().is_blank();
            record.predecessors = predecessors;
            record.timeouts = Some(timeouts);
            record.is_placed = is_placed;
            record.idles = idles;
            if let Some(recovered) = &mut record.recovered {
                recovered.progress = Progress::Accepted;
            }
        });
        entry.release = release;
        entry.stage = Stage::Booting(group, Box::new(seed));
        Ok(())
    }
}
