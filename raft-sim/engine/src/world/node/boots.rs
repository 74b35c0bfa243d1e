//! Boots a node from its disk, and crashes it.

use raft_core::Incarnation;

use crate::{
    evidence::Evidence,
    oracle::{Fact, Observation},
    process::{Changed, Start, Stepped},
    workload::kv::Command,
    world::{World, node::host::Host},
};

impl Host {
    /// Starts a new boot, and restores a volatile state machine from the disk.
    fn begin_boot(&mut self) {
        self.boot += 1;
        self.machine_failed = false;
        self.condition.machine_replaced();
        self.condition.reenabled = false;
        self.condition.passive = false;
        self.condition.barred = false;
        self.disk.begin_boot();

        if !self.overrides.durable_machine {
            self.machine = self.disk.image.machine();
            let snapshot = self.disk.image.snapshot.as_ref();
            self.condition.machine_lacks_data =
                snapshot.is_some_and(|snapshot| snapshot.meta.lacks_data());
        }
    }

    /// Drops the process and everything that its driver held in memory.
    fn stop(&mut self) {
        self.could_not_vote = self.cannot_vote();
        self.process = None;
        self.shadow = None;

        self.apply_queue.clear();
        self.applying = false;
        self.tickets.clear();
        self.held_replies.clear();
        self.reads.clear();
        self.operations.clear();
        self.transfer = None;
        self.ready.clear();

        self.paused_until = 0;
        self.disabled = false;
        self.write_fails = false;
        self.expected_halt = None;
        self.timer.cancel();
    }
}

impl World<'_> {
    /// Boots node `n` from its disk.
    pub(crate) fn boot(&mut self, n: usize) {
        self.report(n, Fact::Starting);
        self.hosts[n].begin_boot();
        self.net.forget_similar(n);
        if let Some(streams) = &mut self.streams {
            streams.restart(n, self.net.sent());
        }

        let booted = self.process_from_disk(n);
        let shadow = if self.hosts[n].shadowed { self.process_from_disk(n).ok() } else { None };
        let host = &mut self.hosts[n];
        let process = match booted {
            Ok(process) => process,
            Err(refused) => {
                host.boot_failed = true;
                let node = host.id;
                self.watch.see(Observation::Stopped { node, why: &refused.0 });
                return;
            }
        };

        if host.omits_settings() {
            self.watch.note_omitted_settings();
        }
        if host.shadowed {
            host.shadow = shadow;
        }
        process.view(&mut host.view);
        host.process = Some(process);
        host.timer.cancel();

        self.watch.digest_view(host.id, Changed::ALL, &host.view);
        self.watch.see(Observation::Booted {
            node: host.id,
            boot: host.boot,
            hard: host.disk.image.hard,
            log: &host.disk.ids,
            view: &host.view,
        });

        self.begin_transfers(n);
        self.drain(n, Stepped::default(), None);
        self.report(n, Fact::Started);

        self.deliver_recovery_plan(n);
        self.reenable_after_upgrade(n);
        self.restore_driver_state(n);
        self.schedule_bootstrap(n);
    }

    /// Returns the parameters with which node `n` boots.
    pub(crate) fn start_of(&self, n: usize) -> Start<'_> {
        let host = &self.hosts[n];
        let padding = u64::from(self.schedule.plan.work.padding);

        Start {
            node: host.id,
            voters: self.hosts.initial_voters(),
            incarnation: Incarnation(host.incarnation - u64::from(host.is_disguised())),
            boot: host.boot,
            seed: self.fates.boot_seed(host.id.0, host.boot),
            now: host.clock.local(self.watch.now),
            plan: host.overrides.plan(&self.schedule.plan),
            command_bytes_max: padding + Command::HEAD_BYTES_MAX,
            level: self.level(n),
            variant: self.kind.variant,
            image: &host.disk.image,
        }
    }

    /// Crashes node `n`. If `power_loss` is set, some of its pending writes may be lost.
    pub(crate) fn crash(&mut self, n: usize, power_loss: bool) {
        let host = &mut self.hosts[n];
        if host.process.is_none() {
            return;
        }

        let unfinished = host.disk.pending.len() as u64;
        let mut keep = if power_loss {
            self.fates.power_loss(host.id.0, host.boot, unfinished).min(unfinished)
        } else {
            unfinished
        };
        if !power_loss && self.kind.liberties.reads_unsynced {
            host.disk.leave_unsynced();
        } else if power_loss && keep == 0 && host.disk.lose_unsynced() {
            self.watch.oracles.on_unsynced_lost(host.id, host.disk.image.hard);
            self.watch.record_evidence(|| [Evidence::UnsyncedLost { n: host.id.0 }]);
        } else if power_loss {
            // The writes that survive follow the unsynced ones, which therefore survive too.
            host.disk.sync();
        }
        while let Some(write) = self.hosts[n].disk.next_survivor(&mut keep) {
            self.publish(n, write);
        }

        let host = &mut self.hosts[n];
        let lost = host.disk.lose_rest();
        let node = host.id;
        self.watch.digest.word(lost.writes);
        self.watch.see(Observation::Crashed {
            node,
            hard: host.disk.image.hard,
            log: &host.disk.ids,
            writes_lost: lost.writes,
            power_loss,
        });
        if lost.acknowledged > 0 {
            self.watch.see(Observation::AckedWritesLost { node, count: lost.acknowledged });
        }
        self.hosts[n].report_shadow(&mut self.watch);

        self.watch.note(|| Evidence::Down { n: node.0, has_lost_writes: lost.writes > 0 });
        self.hosts[n].stop();
        self.end_transfers(n, power_loss);
    }
}
