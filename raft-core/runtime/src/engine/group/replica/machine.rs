//! Starts the tasks of the state machine, and handles their results.

use std::sync::{Arc, Mutex};

use raft_core::{Instant, Role, rsm::Format, server::MachineTask};

use super::{Replica, explain};
use crate::{
    Replicated,
    engine::{
        Queue, Work,
        group::{
            GroupOutput,
            snapshot_builder::Stage,
            work::{Done, MachineWorker, Progress, Task},
        },
    },
    util::lock,
};

/// The time after upkeep in which the state machine must make progress, in maximum election timeouts. It
/// is the time after which the node detects a stall.
const GRACE_TIMEOUTS: u64 = 10;

impl<F: Format + Replicated + Send> Replica<F> {
    pub(super) fn queue_machine_task(&mut self, task: MachineTask<F>) {
        let comparison = match &task {
            MachineTask::Run(job) => job.comparison(),
            MachineTask::Install(..) => {
                self.comparer.on_state_loaded();
                None
            }
        };

        let task = match task {
            MachineTask::Run(job) => self.task_for(job),
            install => Task::Core(install),
        };
        self.tasks.push(task);
        if let Some(id) = comparison.filter(|id| self.comparer.checks_reload(*id)) {
            self.tasks.push(Task::CheckReload(id));
        }
    }

    pub(super) fn start_machine(&mut self, now: Instant) -> Option<GroupOutput> {
        let node = self.server.node();
        let may_collect = node.role() == Role::Follower
            && !self.retries.has_reads()
            && self.tasks.can_wait(node.commit());
        let tasks = self.tasks.start(now, may_collect)?;
        let machine = self.machine.clone()?;

        // Upkeep reads a state of any size.
        let is_usually_quick = !F::IS_ON_DISK && !self.tasks.is_upkeep();

        let job = move || Done::Machine(lock(&machine).run(tasks));
        let work = Work::new(Queue::Machine(self.id), Some(self.id), false, job);
        Some(GroupOutput::Run(work.usually_quick(is_usually_quick)))
    }

    pub(super) fn on_progress(&mut self, now: Instant, progress: Progress<F>) {
        let Progress {
            events,
            report,
            snapshots,
            addresses,
            reload_check,
            recorded_state,
            state_copy,
            state_bytes,
        } = progress;
        let election_ns = self.server.node().options().election_max_ns;
        self.tasks.on_finished(now, election_ns.saturating_mul(GRACE_TIMEOUTS));
        if let Some(state) = state_copy {
            self.on_state_copied(state);
        }
        if let Some(bytes) = state_bytes {
            self.snapshots.on_measured(bytes, self.server.node());
        }
        if let Some((id, check)) = reload_check {
            self.comparer.on_reload_check(id, check);
        }

        if let Some(state) = recorded_state {
            self.outputs.push_back(GroupOutput::State(state.encode()));
        }
        if !Arc::ptr_eq(&addresses, &self.addresses) {
            self.addresses = Arc::clone(&addresses);
            self.outputs.push_back(GroupOutput::Addresses(addresses));
        }

        if let Err(halted) = self.server.take_progress(now, events, report) {
            self.failure.get_or_insert(explain(halted));
        }
        for source in snapshots {
            self.advance_snapshot(now, Stage::Source(source));
        }

        self.follow_rules(now);
    }

    fn follow_rules(&mut self, now: Instant) {
        let before = self.rules.encoding();
        let was_adopted = self.rules.is_adopted();
        self.rules.follow(self.server.replica_mut());
        self.rules.advance(now, self.server.replica_mut());

        let after = self.rules.encoding();
        let has_left_postcard =
            self.schema.uses_postcard(before) && !self.schema.uses_postcard(after);
        if has_left_postcard && !after.has_only_cbor {
            // The types may change freely only when no postcard is left.
            self.snapshots.cover(self.server.node().last().index);
        }
        if has_left_postcard || was_adopted != self.rules.is_adopted() {
            self.outputs.push_back(GroupOutput::Changed);
        }
    }

    /// Returns the state machine if its state can be compared across a restart. A witness has none,
    /// and neither has a former witness until its data has arrived.
    pub(super) fn comparable_machine(&self) -> Option<&Arc<Mutex<MachineWorker<F>>>> {
        let node = self.server.node();
        let is_witness = node.configuration_in_force_ref().is_witness(node.id());
        let snapshot = self.server.journal().snapshot();
        let lacks_data = snapshot.is_some_and(|stored| stored.meta.lacks_data());

        if is_witness || lacks_data || !self.schema.has_serde_state() {
            return None;
        }
        self.machine.as_ref()
    }
}
