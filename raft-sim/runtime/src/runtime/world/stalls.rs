//! The pauses of a process, and the hangs of its disk and its state machine.

use raft_runtime::engine::Queue as WorkQueue;

use crate::{evidence::Obstacle, schedule::strike::Hanging, units::Ns};

/// The times until which a process is paused, its disk hangs and its state machine hangs.
#[derive(Default)]
pub(super) struct Stalls {
    paused_until: Ns,
    disk_hangs_until: Ns,
    machine_hangs_until: Ns,
    /// The start of the current pause.
    paused_at: Option<Ns>,
    /// The queues whose first work waits for a pause or a hang.
    waiting: Vec<WorkQueue>,
}

impl Stalls {
    /// Pauses the process from `now` at least until `end`.
    pub(super) fn pause(&mut self, now: Ns, end: Ns) {
        self.paused_at.get_or_insert(now);
        self.paused_until = self.paused_until.max(end);
    }

    /// Makes `part` hang at least until `end`.
    pub(super) fn hang(&mut self, part: Hanging, end: Ns) {
        let until = match part {
            Hanging::Disk => &mut self.disk_hangs_until,
            Hanging::Machine => &mut self.machine_hangs_until,
        };
        *until = end.max(*until);
    }

    /// Ends the pause and both hangs.
    pub(super) const fn heal(&mut self) {
        self.paused_until = 0;
        self.disk_hangs_until = 0;
        self.machine_hangs_until = 0;
    }

    pub(super) const fn is_paused(&self, now: Ns) -> bool {
        self.paused_until > now
    }

    /// Records that the process runs again. Returns the start of the pause that this ends, if any.
    pub(super) const fn end_pause(&mut self) -> Option<Ns> {
        self.paused_at.take()
    }

    /// Makes the first work in `queue` wait if it cannot complete at `now`. Returns whether it waits.
    pub(super) fn hold(&mut self, queue: WorkQueue, now: Ns) -> bool {
        let hangs_until = match queue {
            WorkQueue::Machine(_) => self.machine_hangs_until,
            _ => self.disk_hangs_until,
        };
        if hangs_until.max(self.paused_until) <= now {
            return false;
        }

        self.waiting.push(queue);
        true
    }

    /// Removes and returns the queues whose first work waits.
    pub(super) fn take_waiting(&mut self) -> Vec<WorkQueue> {
        core::mem::take(&mut self.waiting)
    }

    /// Describes the stalls of the node with the id `n` for the trace.
    pub(super) const fn obstacles(&self, n: u64) -> [(Obstacle, Ns); 3] {
        [
            (Obstacle::Paused(n), self.paused_until),
            (Obstacle::DiskHangs(n), self.disk_hangs_until),
            (Obstacle::MachineHangs(n), self.machine_hangs_until),
        ]
    }
}
