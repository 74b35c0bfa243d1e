//! Starting all replicas again without their data, while their host is repaired.
//!
//! The handles stay valid. Each open replica returns to the queue of those that are to be loaded, and
//! then takes the place of its predecessor like any empty replica.

use std::mem;

use raft_core::GroupId;
use rand::RngExt;

use super::{
    NamedGroups,
    dormant::{Dormant, NotStarted, StartResult},
    lifecycle::{Entry, Stage},
    liveness::Liveness,
    log::Clearing,
    timekeeping::Timekeeping,
    wakes::Wakes,
};
use crate::{Error, Result, engine::client::ReplicaNews};

impl NamedGroups {
    /// Keeps a replica that has been loaded after the end of the host, which a repair may follow.
    pub(super) fn on_started_late(&mut self, id: GroupId, started: StartResult) {
        let Some(entry) = self.table.entries.get_mut(&id) else { return };
        entry.stage = match started {
            Ok(started) => {
                entry.release = started.release;
                Stage::Booting(started.group, Box::new(started.seed))
            }
            // The host closes a damaged log without waiting for the replicas that still read it.
            Err(failure) => failure.into_stage(),
        };
    }

    /// Forgets the data of all replicas. The host must have ended, and must have no work in flight.
    pub(super) fn start_over(&mut self) {
        let shared = &mut self.shared;
        shared.registrar.start_over();
        shared.clearing = Clearing::default();
        shared.liveness = Liveness::new(shared.random.random());
        shared.wakes = Wakes::new();
        shared.timekeeping = Timekeeping::default();
        shared.idle_count = 0;
        shared.is_repaired = true;

        let earlier = mem::take(&mut self.table);
        self.table.waiting_callers = earlier.waiting_callers;
        for (id, mut entry) in earlier.entries {
            shared.comparisons.forget(id);
            match entry.take_machine() {
                Ok(machine) => self.table.enqueue(id, entry.restarted(machine)),
                Err(result) => {
                    if let Some(channel) = entry.channel {
                        shared.news.push((channel, ReplicaNews::Closed(result)));
                    }
                    let reason = "the host has found corrupt data; repeat the deletion";
                    entry.finish(&Err(Error::Unknown(reason.into())));
                }
            }
        }
    }
}

impl NotStarted {
    /// Returns the stage in which the replica waits for the repair of its host.
    pub(super) fn into_stage(self) -> Stage {
        match self {
            Self::Log(_, Some(machine)) => Stage::Queued(machine),
            Self::Log(error, None) | Self::Replica(error) => Stage::Ended(Err(error)),
        }
    }
}

impl Entry {
    /// Returns the state machine, or the result of a replica that does not start again.
    fn take_machine(&mut self) -> Result<Box<dyn Dormant>, Result<()>> {
        let group = match mem::replace(&mut self.stage, Stage::Leaving) {
            Stage::Ended(result) => return Err(result),
            _ if self.must_close => return Err(Ok(())),
            Stage::Queued(machine) | Stage::Loading(Some(machine)) => return Ok(machine),
            Stage::Booting(group, _) => Some(group),
            Stage::Running(member) => Some(member.replica.group),
            _ => None,
        };

        let machine = self.release.take().zip(group).and_then(|(release, group)| release(group));
        let reason = "the host's data is corrupt, and the state machine cannot return to its initial \
                   state; open the group again";
        machine.ok_or_else(|| Err(Error::Halted(reason.into())))
    }
}
