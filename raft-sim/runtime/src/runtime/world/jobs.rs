//! The work that an engine has handed to its disk and its state machine.

use std::collections::{BTreeMap, VecDeque};

use raft_runtime::engine::{Queue as WorkQueue, Work};

/// The unfinished work of one process. Only the first work of each queue is in progress.
#[derive(Default)]
pub(super) struct Jobs {
    queues: BTreeMap<WorkQueue, VecDeque<Work>>,
    started: u64,
}

impl Jobs {
    /// Adds `work` to its queue, and returns the new length of that queue.
    pub(super) fn push(&mut self, work: Work) -> usize {
        let jobs = self.queues.entry(work.queue()).or_default();
        jobs.push_back(work);
        jobs.len()
    }

    /// Starts the first work in `queue`. Returns its number among the jobs of the process, and the work.
    pub(super) fn start(&mut self, queue: WorkQueue) -> Option<(u64, &Work)> {
        let work = self.queues.get(&queue)?.front()?;
        self.started += 1;
        Some((self.started - 1, work))
    }

    /// Removes and returns the first work in `queue`.
    pub(super) fn pop(&mut self, queue: WorkQueue) -> Option<Work> {
        self.queues.get_mut(&queue)?.pop_front()
    }

    /// Returns the number of jobs that have been started.
    pub(super) const fn started(&self) -> u64 {
        self.started
    }
}
