//! The tasks that wait for a state machine, which runs one batch of them at a time.

use std::mem;

use raft_core::{Instant, LogIndex, rsm::Format, server::MachineTask};

use super::work::Task;

/// The time after the start of a batch for which a follower may collect tasks that no caller waits for.
const COLLECT_NS: u64 = 1_000_000;
/// The time after which upkeep is taken to hang.
const UPKEEP_NS_MAX: u64 = 600_000_000_000;

pub(super) struct MachineQueue<F: Format> {
    tasks: Vec<Task<F>>,
    is_busy: bool,
    /// The last entry of the tasks, if they do nothing but apply the commands of other nodes.
    last_unawaited: Option<LogIndex>,
    collects_until: Instant,
    /// Whether the latest batch consists of upkeep.
    is_upkeep: bool,
    /// The time until which upkeep explains a lack of progress.
    excused_until: Option<Instant>,
}

impl<F: Format> MachineQueue<F> {
    pub(super) const fn new() -> Self {
        Self {
            tasks: Vec::new(),
            is_busy: false,
            last_unawaited: None,
            collects_until: Instant(0),
            is_upkeep: false,
            excused_until: None,
        }
    }

    pub(super) fn push(&mut self, task: Task<F>) {
        let last = match &task {
            Task::Core(MachineTask::Run(job)) => job.last_unawaited(),
            _ => None,
        };
        if self.tasks.is_empty() || self.last_unawaited.is_some() {
            self.last_unawaited = last;
        }
        self.tasks.push(task);
    }

    /// Returns whether a batch is running.
    pub(super) const fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns whether the latest batch consists of upkeep.
    pub(super) const fn is_upkeep(&self) -> bool {
        self.is_upkeep
    }

    /// Returns whether upkeep explains why the state machine has applied nothing for a while.
    pub(super) const fn is_excused(&self) -> bool {
        self.excused_until.is_some()
    }

    pub(super) fn expire_excuse(&mut self, now: Instant) {
        self.excused_until.take_if(|until| *until <= now);
    }

    pub(super) const fn is_idle(&self) -> bool {
        !self.is_busy && self.tasks.is_empty()
    }

    /// Returns when the next batch is due, if one could start.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.is_busy && !self.tasks.is_empty()).then_some(self.collects_until)
    }

    /// Returns whether no caller waits for any task, and the tasks reach `commit`. Otherwise the node may
    /// hold back entries until these have been applied.
    pub(super) fn can_wait(&self, commit: LogIndex) -> bool {
        self.last_unawaited == Some(commit)
    }

    /// Returns the next batch if it is due. With `may_collect`, the tasks are held back for a moment,
    /// because a busy follower would otherwise wake a thread for each commit.
    pub(super) fn start(&mut self, now: Instant, may_collect: bool) -> Option<Vec<Task<F>>> {
        if now < self.deadline()? && may_collect {
            return None;
        }

        self.is_busy = true;
        self.last_unawaited = None;
        self.collects_until = now.plus(COLLECT_NS);

        // Upkeep has batches of its own, so that it delays no earlier reply and excuses no command.
        self.is_upkeep = self.tasks.first().is_some_and(Task::is_upkeep);
        if self.is_upkeep {
            self.excused_until = Some(now.plus(UPKEEP_NS_MAX));
        }
        let count = self.tasks.iter().take_while(|task| task.is_upkeep() == self.is_upkeep).count();
        let rest = self.tasks.split_off(count);
        Some(mem::replace(&mut self.tasks, rest))
    }

    /// Ends the running batch. After upkeep, the state machine has `grace_ns` to make progress again.
    pub(super) const fn on_finished(&mut self, now: Instant, grace_ns: u64) {
        self.is_busy = false;
        if self.is_upkeep {
            self.excused_until = Some(now.plus(grace_ns));
        }
    }
}
