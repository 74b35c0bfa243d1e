//! Returns control to the event loop at the end of a script.
//!
//! Each event that the script left pending happens after a delay that depends on the seed: messages
//! arrive, writes complete, partitions heal and stopped servers restart.

use raft_core::LogIndex;

use super::Player;
use crate::{
    units::Ns,
    world::{Event, World, queue::Class},
};

/// The key domain of the random choice of a delay.
const CHOOSE_DELAY: u64 = 0x40;
/// A partition or an outage of the script lasts for up to this many election timeouts.
const OUTAGE_TIMEOUTS: u64 = 4;

/// An event that happens after a random delay.
struct Delayed {
    delay_max: Ns,
    class: Class,
    event: Event,
}

impl Player<'_, '_> {
    /// Moves everything that is still pending back into the world's queue.
    pub(super) fn hand_over(mut self) {
        let world = self.world;
        let now = world.watch.now;
        let election = world.election();
        let outage_max = election * OUTAGE_TIMEOUTS;
        let latest = now + outage_max;

        let mut pending = Vec::new();
        let mut delay = |delay_max, class, event| pending.push(Delayed { delay_max, class, event });
        for message in self.flights {
            delay(election, Class::Network, Event::Deliver(message.flight));
        }
        for transfer in self.transfers {
            delay(election, Class::Network, Event::SnapshotArrives(Box::new(transfer)));
        }
        for event in self.work {
            delay(election, Class::Storage, event);
        }

        let cut = core::mem::take(&mut world.script.cut);
        if !cut.is_empty() {
            let links = cut.iter().map(|(from, to)| (*from as u8 - 1, *to as u8 - 1));
            let number = world.net.partition(links.collect(), false);
            delay(outage_max, Class::World, Event::CutEnds { number });
        }

        for n in 0..world.hosts.len() {
            if world.hosts[n].process.is_none() {
                let event = Event::Boot { node: n as u8, again_after: 0, down: 0 };
                delay(outage_max, Class::World, event);
            }

            let host = &mut world.hosts[n];
            let server = &self.servers[n];
            let last = host.disk.image.last();
            let is_still_empty = server.was_wiped && last == LogIndex::ZERO;
            host.condition.lost_log =
                host.condition.emptied || is_still_empty || last < server.lost_upto;
            host.condition.unrepaired |= host.condition.lost_log;

            schedule_pending_writes(world, n);
            world.hosts[n].paused_until = world.hosts[n].paused_until.min(latest);
            world.hosts[n].timer.cancel();
            world.arm_timer(n);
        }

        for client in 0..world.clients.count() as u32 {
            if world.clients.pending(client as usize).is_some() {
                delay(outage_max, Class::Client, Event::ClientTimeout { client, attempt: 0 });
            }
        }

        for (Delayed { delay_max, class, event }, number) in pending.into_iter().zip(0..) {
            let at = now + world.fates.choose(CHOOSE_DELAY, number, delay_max);
            world.push(at, class, CHOOSE_DELAY, number, event);
        }
        for ((at, event), number) in self.agenda.take(|_| true).into_iter().zip(0..) {
            world.push(at.clamp(now, latest), Class::World, CHOOSE_DELAY, number, event);
        }

        // Nodes had no chance to make progress while the script withheld their events.
        world.monitors.get_mut().progress.restart(now);
    }
}

fn schedule_pending_writes(world: &mut World<'_>, n: usize) {
    // One delay for all writes keeps them in order, as some disks require.
    let key = (1 << 32) | n as u64;
    let delay = world.fates.choose(CHOOSE_DELAY, key, world.election());
    let mut at = world.watch.now + delay;

    for sequence in world.hosts[n].disk.incomplete().collect::<Vec<_>>() {
        at += 1;
        let event = Event::WriteDone { node: n as u8, boot: world.hosts[n].boot, sequence };
        world.push(at, Class::Storage, n as u64, sequence, event);
        world.hosts[n].disk.last_completion = at;
    }
}
