//! Runs the work that an engine hands to its disk and its state machine, one job per queue at a time.

use raft_runtime::engine::{Event as EngineEvent, Queue as WorkQueue, Work};

use super::{Event, World, process::Host};
use crate::{
    oracle::servers,
    runtime::Application,
    schedule::{DiskOpId, plan::AxisId},
    units::Ns,
};

/// The number of jobs in one work queue that counts as unbounded growth.
const WORK_MAX: usize = 1_000;

impl<A: Application> World<'_, A> {
    pub(super) fn queue_work(&mut self, host: usize, work: Work) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let queue = work.queue();
        match process.jobs.push(work) {
            1 => self.start_work(host, queue),
            WORK_MAX => {
                let name = &self.hosts[host].name;
                self.record(servers::report_backlog(name, queue, WORK_MAX));
            }
            _ => {}
        }
    }

    /// Schedules the completion of the first work in `queue`, if there is one.
    fn start_work(&mut self, host: usize, queue: WorkQueue) {
        let Host { process: Some(process), boots: boot, .. } = &mut self.hosts[host] else {
            return;
        };
        let Some((nth, work)) = process.jobs.start(queue) else { return };
        let boot = *boot;
        // In some runs, state machines are as quick as those that the engine's own thread runs.
        let has_quick_machines = (self.schedule.key.k0 >> 8).is_multiple_of(4);
        let is_quick = work.is_quick() || has_quick_machines && work.is_usually_quick();

        let (kind, floor_ns) = match queue {
            WorkQueue::Log => (DiskOpId::WRITE, self.sizes.write_ns),
            WorkQueue::Files | WorkQueue::Upkeep => (DiskOpId::READ, 0),
            WorkQueue::Machine(_) => (DiskOpId::APPLY, 0),
        };
        let id = DiskOpId { node: host as u64 + 1, boot, kind, first: 0, last: 0, nth };
        let latency_ns = if is_quick { 0 } else { self.sample_latency(&id) };
        self.push_after(latency_ns.max(floor_ns), Event::WorkDone { host, boot, queue });
    }

    /// Returns the latency of a job, and counts the faults that affect it.
    fn sample_latency(&mut self, id: &DiskOpId) -> Ns {
        let (latency_ns, axis_mask) = self.fates.disk_with_axes(id);
        for axis in [AxisId::DiskLatency, AxisId::SlowNode] {
            if axis_mask & (1 << axis as u32) != 0 {
                self.faults.count(axis, true);
            }
        }
        latency_ns
    }

    pub(super) fn on_work_done(&mut self, host: usize, boot: u64, queue: WorkQueue) {
        let now = self.now();
        if self.hosts[host].boots != boot {
            return;
        }
        let Some(process) = &mut self.hosts[host].process else { return };

        if process.stalls.hold(queue, now) {
            return;
        }

        let Some(work) = process.jobs.pop(queue) else { return };
        let job = process.jobs.started();
        let is_disk = !matches!(queue, WorkQueue::Machine(_));
        self.arm_disk_trigger(host);
        let rehearsal = if is_disk { self.prepare_rehearsal(host, job) } else { None };
        let completion = work.run();
        self.record_files(host);
        if let Some(word) = rehearsal {
            self.rehearse(host, word);
        }
        if self.strike_if_disk_crashed(host) {
            return;
        }

        self.start_work(host, queue);
        self.hosts[host].handle(now, EngineEvent::Finished(completion));
        self.drive(host);
    }
}
