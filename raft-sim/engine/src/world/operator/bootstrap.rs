//! Bootstraps the group during a run, one initial voter at a time.
//!
//! All initial voters start with empty disks. Some time after each boot, until the node's disk
//! belongs to a group, the simulated operator bootstraps the node with identical arguments. The
//! first nodes may elect a leader and serve requests long before the last node is bootstrapped, and
//! that node may already have joined through the leader.

use raft_core::{LogIndex, LogPosition, Term};

use crate::{
    oracle::{Observation, coverage::Point},
    process::{EntryId, Input},
    schedule::plan::{AxisId, FoundingPlan},
    units::Ns,
    workload::kv::Machine,
    world::{Event, World, event::tie, queue::Class},
};

/// The key domain of the random choice of the delay before a node is bootstrapped.
const CHOOSE_DELAY: u64 = 0x23;
/// The base of the placeholder hashes for the log positions before the bootstrap, at which no real
/// entry exists.
const NO_ENTRY: u64 = 0x666f_756e_6465_6421;

impl FoundingPlan {
    /// Returns the log position after which the group's log starts, or `None` if the group was
    /// bootstrapped before the run.
    #[must_use]
    pub const fn begins_after(&self) -> Option<LogPosition> {
        if self.index == 0 {
            return None;
        }
        Some(LogPosition::new(Term(self.term), LogIndex(self.index)))
    }
}

impl World<'_> {
    /// Returns the log position after which the group's log starts, if the group is bootstrapped
    /// during this run.
    pub(crate) fn bootstrap_position(&self) -> Option<LogPosition> {
        if !self.kind.promises.operable {
            return None;
        }
        self.schedule.plan.founding.begins_after()
    }

    /// Reports the positions up to the bootstrap position to the oracles as committed.
    pub(crate) fn report_bootstrap(&mut self) {
        let Some(after) = self.bootstrap_position() else { return };
        let id = |index| EntryId {
            position: LogPosition::new(after.term, LogIndex(index)),
            hash: NO_ENTRY ^ index,
        };
        let ids: Vec<EntryId> = (1..=after.index.0).map(id).collect();
        let machine = Machine::new().digest();
        self.watch.see(Observation::Founded { ids: &ids, machine });
    }

    /// Schedules the bootstrap of node `n` after a boot, if the node belongs to no group yet.
    pub(crate) fn schedule_bootstrap(&mut self, n: usize) {
        if self.bootstrap_position().is_none() || !self.hosts.needs_bootstrap(n) {
            return;
        }

        // A leader may get there first, and after a restart no request then reaches the node.
        self.hosts[n].condition.is_early_voter = true;

        let host = &self.hosts[n];
        let boot = host.boot;
        let delay_max =
            if self.phases.in_chaos() { self.schedule.plan.founding.late_max_ns } else { 0 };
        let key = (host.id.0 << 32) ^ boot;
        let delay = self.fates.choose(CHOOSE_DELAY, key, delay_max + 1);
        self.queue_bootstrap(n, boot, self.watch.now.saturating_add(delay + 1));
    }

    fn queue_bootstrap(&mut self, n: usize, boot: u64, at: Ns) {
        let event = Event::Bootstrap { node: n as u8, boot };
        self.push(at, Class::World, tie::BOOTSTRAP | n as u64, boot, event);
    }

    /// Bootstraps the group on node `n`. Returns whether the request reached the node.
    pub(crate) fn on_bootstrap(&mut self, n: usize, boot: u64) -> bool {
        if !self.is_current_boot(n, boot) {
            return false;
        }
        let Some(after) = self.bootstrap_position() else { return false };
        if let Some(at) = self.paused_until(n) {
            self.queue_bootstrap(n, boot, at);
            return false;
        }

        self.begin("found", n);
        self.faults.count(AxisId::Founding, true);
        self.operation_accepted = false;
        self.step(n, Input::Found { voters: self.hosts.initial_voters().to_vec(), after }, None);

        let host = &self.hosts[n];
        if !self.operation_accepted && (host.disabled || host.disk.image.hard.disabled.is_some()) {
            // A disabled node rejects the bootstrap, so the operator tries again later.
            let at = self.watch.now.saturating_add(self.election());
            self.queue_bootstrap(n, boot, at);
            return true;
        }

        // A node that has received a snapshot rejects the bootstrap, and joins through its leader.
        self.hosts[n].condition.is_early_voter = !self.operation_accepted;
        let mark =
            if self.operation_accepted { Point::GroupFounded } else { Point::FoundingCameLate };
        self.watch.see(Observation::Met { mark });
        true
    }
}
