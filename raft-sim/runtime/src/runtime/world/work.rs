//! Runs the work that an engine hands to its disk and its state machine, one job per queue at a time.

use std::collections::VecDeque;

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
        let jobs = process.work.entry(queue).or_default();
        jobs.push_back(work);

        match jobs.len() {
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
        let Some(work) = process.work.get(&queue).and_then(VecDeque::front) else { return };
        let boot = *boot;
        let is_quick = work.is_quick();
        let nth = process.works_started;
        process.works_started += 1;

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
                self.stats.axes[axis as usize].injected += 1;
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

        let is_disk = !matches!(queue, WorkQueue::Machine(_));
        let hangs_until =
            if is_disk { process.disk_hangs_until } else { process.machine_hangs_until };
        if hangs_until.max(process.paused_until) > now {
            process.stalled.push(queue);
            return;
        }

        let Some(work) = process.work.get_mut(&queue).and_then(VecDeque::pop_front) else { return };
        let job = process.works_started;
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
