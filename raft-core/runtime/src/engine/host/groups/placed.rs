//! The replicas of the groups of `Runtime::create_group`, which a host opens by itself.
//!
//! Such a replica has no handle, and never creates its group except on the order in the catalogue.

use std::mem;

use raft_core::{GroupId, NodeId, rsm::Format};

use super::{
    Io,
    dormant::{Dormant, StartResult, Starting, without_handle},
    lifecycle::{Entry, Stage},
    registrar::Mode,
    table::Table,
};
use crate::{GroupConfig, Replicated, engine::GroupMachines};

/// The longest time before a replica that has failed is opened again, in maximum election timeouts.
const REOPEN_ELECTIONS: u64 = 30;

/// The state machine for a replica without a handle, whatever its type.
pub struct UnopenedMachine(Box<dyn Dormant>);

impl UnopenedMachine {
    /// Wraps `machine`, which has the state before the first command.
    pub fn new<F: Format + Replicated + Send>(machine: F) -> Self {
        Self(without_handle(machine))
    }
}

/// A state machine that is created only when its replica starts, on the pool, because that may block.
struct Deferred {
    machines: GroupMachines,
    host: NodeId,
}

impl Dormant for Deferred {
    /// That is not known yet, and the precautions for a database do other replicas no harm.
    fn is_on_disk(&self) -> bool {
        true
    }

    fn start(self: Box<Self>, starting: Starting) -> StartResult {
        let UnopenedMachine(machine) = (self.machines)(&starting.config.name, self.host)?;
        machine.start(starting)
    }
}

impl Table {
    /// Opens the replicas that the host had opened by itself before its start. This needs no catalogue, so
    /// these groups also restart without a quorum of the hosts.
    pub(super) fn open_stored(&mut self, machines: &GroupMachines, host: NodeId) {
        let records =
            self.stored.iter().filter_map(|(id, stored)| Some((*id, stored.record.as_ref()?)));
        let placed: Vec<_> = records
            .filter(|(_, record)| record.is_placed)
            .map(|(id, record)| (id, GroupConfig::placed(&record.name, record.idles)))
            .collect();

        for (id, config) in placed {
            self.open_placed(id, config, machines, host);
        }
    }

    /// Arranges for another attempt at the failed replica `id`, because no application makes one.
    pub(super) fn plan_reopening(&mut self, id: GroupId, io: &Io<'_>) {
        let pause_ns = io.shared.options.election_max_ns.saturating_mul(REOPEN_ELECTIONS);
        self.reopen_at.get_or_insert(io.now.plus(pause_ns));
        self.to_reopen.insert(id);
    }

    /// Opens the failed replicas again if that is due. The pulses between the hosts guarantee a turn.
    pub(super) fn reopen_failed(&mut self, io: &Io<'_>) {
        let is_current = io.shared.registrar.mode == Mode::Current;
        if self.reopen_at.take_if(|at| *at <= io.now && is_current).is_some() {
            for id in mem::take(&mut self.to_reopen) {
                self.update_wanted(id, io.shared.registrar.row(id).as_ref(), io);
            }
        }
    }

    pub(super) fn open_placed(
        &mut self,
        id: GroupId,
        config: GroupConfig,
        machines: &GroupMachines,
        host: NodeId,
    ) {
        let machine = Box::new(Deferred { machines: machines.clone(), host });
        self.enqueue(id, Entry::new(config, None, Stage::Queued(machine)));
    }
}
