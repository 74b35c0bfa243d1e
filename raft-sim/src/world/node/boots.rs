//! Boots a node from its disk, and crashes it.

use raft_core::Incarnation;

use crate::{
    layer::WRAPPER_BYTES_MAX,
    oracle::{Fact, Observation},
    process::{Changed, Start, Stepped},
    workload::kv::Command,
    world::World,
};

impl World<'_> {
    /// Boots node `n` from its disk.
    pub(crate) fn boot(&mut self, n: usize) {
        self.report(n, Fact::Starting);
        let host = &mut self.hosts[n];
        host.boot += 1;
        host.machine_failed = false;
        host.condition.machine_replaced();
        host.condition.reenabled = false;
        (host.condition.passive, host.condition.barred) = (false, false);

        host.disk.begin_boot();

        if !host.overrides.durable_machine {
            host.machine = host.disk.image.machine();
            let snapshot = host.disk.image.snapshot.as_ref();
            host.condition.machine_lacks_data = snapshot.is_some_and(|held| held.meta.lacks_data());
        }
        self.net.nth[n].clear();
        let booted = self.process_from_disk(n);
        let shadow = if self.hosts[n].shadowed { self.process_from_disk(n).ok() } else { None };
        let host = &mut self.hosts[n];
        let process = match booted {
            Ok(process) => process,
            Err(refused) => {
                host.refused = true;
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
        host.cancel_timer();
        let (id, boot, hard) = (host.id, host.boot, host.disk.image.hard);
        let (log, view) = (host.disk.ids.as_slice(), &host.view);
        self.watch.digest_view(id, Changed::ALL, view);
        self.watch.see(Observation::Booted { node: id, boot, hard, log, view });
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
        let wrapper = if self.layer.is_some() { WRAPPER_BYTES_MAX } else { 0 };
        let padding = u64::from(self.schedule.plan.work.padding);
        Start {
            node: host.id,
            voters: &self.voters,
            incarnation: Incarnation(host.life),
            boot: host.boot,
            seed: self.fates.boot_seed(host.id.0, host.boot),
            now: host.clock.local(self.watch.now),
            plan: host.overrides.plan(&self.schedule.plan),
            command_bytes_max: padding + Command::HEAD_BYTES_MAX + wrapper,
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
        let unfinished = host.disk.open.len() as u64;
        let mut keep = if power_loss {
            self.fates.power_loss(host.id.0, host.boot, unfinished).min(unfinished)
        } else {
            unfinished
        };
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
        if host.shadow_steps > 0 {
            let steps = core::mem::take(&mut host.shadow_steps);
            self.watch.see(Observation::ShadowAgreed { node, steps });
        }
        self.watch.note(|| format!("{node} is down; {} writes lost", lost.writes));
        host.could_not_vote = host.cannot_vote();
        host.process = None;
        host.shadow = None;
        self.layer.iter_mut().for_each(|judge| judge.crashed(node));
        host.apply_queue.clear();
        host.applying = false;
        host.tickets.clear();
        host.held_replies.clear();
        host.reads.clear();
        host.operations.clear();
        host.transfer = None;
        host.ready.clear();
        host.paused_until = 0;
        host.disabled = false;
        host.write_fails = false;
        host.cancel_timer();
        self.end_transfers(n, power_loss);
    }
}
