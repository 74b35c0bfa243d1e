//! Passes snapshots to their builder, and reports the results to the server.

use std::ops::ControlFlow;

use raft_core::{
    Input, Instant,
    rsm::{Event, Format, Job},
    server::{Fact, MachineTask},
};

use super::Replica;
use crate::{
    Replicated,
    engine::{
        Decision,
        group::{
            GroupOutput,
            snapshot_builder::{Ending, Stage},
            snapshot_policy::Due,
            work::Task,
        },
    },
};

impl<F: Format + Replicated + Send> Replica<F> {
    pub(super) fn follow_snapshot_policy(&mut self, now: Instant) {
        let input = match self.snapshots.take_due(now, self.server.node()) {
            None => return,
            Some(Due::Measurement) => return self.tasks.push(Task::Measure),
            Some(Due::Snapshot) => Input::TakeSnapshot,
            Some(Due::Compaction(index)) => Input::Compact(index),
        };
        // The policy repeats a request that has failed.
        let _ = self.server.step(now, input);
    }

    /// Returns the task that carries out `job`.
    pub(super) fn task_for(&mut self, job: Job<F>) -> Task<F> {
        if let Some(index) = job.skipped() {
            self.builder.on_skipped(index);
        }
        if !job.is_snapshot() {
            return Task::Core(MachineTask::Run(job));
        }

        // A replay would not reach the state of a replica that differs, which an operator may want to keep.
        if self.comparer.alarm().has_difference(self.server.node()) {
            return Task::Snapshot(job, None);
        }

        let log_bytes = self.server.node().bytes_since_snapshot();
        Task::Snapshot(job, self.builder.base(self.server.journal().snapshot(), log_bytes))
    }

    pub(super) fn advance_snapshot(&mut self, now: Instant, stage: Stage<F>) {
        match self.builder.start(now, self.id, stage) {
            ControlFlow::Continue(output) => self.outputs.push_back(output),
            ControlFlow::Break(ending) => self.end_snapshot(now, ending),
        }
    }

    fn end_snapshot(&mut self, now: Instant, ending: Ending<F>) {
        match ending {
            Ending::Finished(save) => {
                self.take(now, Fact::Machine(vec![Event::Save(save)], None));
            }
            Ending::Unwritable(id, error) => {
                self.take(now, Fact::Machine(vec![Event::Unwritable(error)], None));
                self.take(now, Fact::NotSaved(id));
            }
            Ending::NotReplayed { id, base, reason } => {
                let decision = Decision::SnapshotNotBuilt { base, reason };
                self.outputs.push_back(GroupOutput::decided(decision));
                self.take(now, Fact::NotSaved(id));
            }
        }
    }
}
