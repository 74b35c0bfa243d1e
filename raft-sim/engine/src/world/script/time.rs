//! The ticks and clocks of nodes, and the time that messages and work take.

use raft_cluster::script::{
    Timeout,
    interpreter::{self, Runner},
};
use raft_core::{LogIndex, Role};

use super::{Halt, PlayResult, Player, host_index, messages::InFlight};
use crate::{
    process::{Input, MessageKind},
    units::Ns,
    world::{Event, clock::origin},
};

/// The number of heartbeats for which `replicate` waits.
const HEARTBEATS_MAX: usize = 32;

impl Player<'_, '_> {
    /// Returns the time at which node `n` needs its next tick, which may be in the past.
    pub(super) fn due(&self, n: usize) -> Option<Ns> {
        let host = &self.world.hosts[n];
        Some(host.clock.world(host.process.as_ref()?.deadline()?).max(host.paused_until))
    }

    /// Returns whether node `n` has queued an input while it waited for its disk. Such a node asks
    /// for an immediate tick, which is no timeout.
    pub(super) fn has_queued_input(&self, n: usize) -> bool {
        self.world.kind.liberties.waits_for_disk && self.due(n) == Some(self.world.watch.now)
    }

    /// Ticks node `n` without completing the work that follows.
    pub(super) fn tick_once(&mut self, n: usize) -> PlayResult {
        self.world.event_code = Event::Timer { node: n as u8, generation: 0 }.code();
        self.world.begin("timer", n);
        self.world.step(n, Input::Tick, None);
        self.end_event()
    }

    pub(super) fn tick(&mut self, n: usize) -> PlayResult {
        let last_old_write = self.world.hosts[n].disk.sequence;
        self.tick_once(n)?;
        self.finish_work(n, last_old_write)
    }

    /// Calls `action` with the delays, losses and clients of the script's plan, if it has one.
    pub(super) fn running(&mut self, action: impl FnOnce(&mut Self) -> PlayResult) -> PlayResult {
        let has_plan = !self.scenario.setup.plan.is_empty();
        let is_first_run = !self.has_run;
        self.has_run = true;
        if is_first_run && has_plan {
            if let Some(timeline) = &mut self.world.timeline {
                timeline.start_after(self.world.watch.now);
            }
            self.world.queue_schedule();
            self.collect();
        }

        self.is_timed = has_plan || self.world.strict.write_ns > 0;
        self.exchange_fates(has_plan);
        let played = action(self);
        self.exchange_fates(has_plan);
        self.is_timed = false;
        played
    }

    const fn exchange_fates(&mut self, has_plan: bool) {
        if has_plan {
            core::mem::swap(&mut self.fates, &mut self.world.fates);
        }
    }

    /// Lets the leader `from` bring the log of `to` up to the index `upto`, and no further.
    pub(super) fn replicate(&mut self, from: u64, to: u64, upto: LogIndex) -> PlayResult {
        self.require_up(to)?;
        // An append that leaves a gap must arrive, because its rejection makes the leader go back.
        let overshoots = |player: &Self, message: &InFlight| {
            let label = message.flight.message.label();
            let fits = label.first <= player.world.hosts[host_index(to)].view.last.index.next();
            label.kind == MessageKind::APPEND && label.last > upto && fits
        };

        for _ in 0..HEARTBEATS_MAX {
            interpreter::expire(self, from, Timeout::Heartbeat)?;
            self.settle(&[from, to], &overshoots)?;

            let entry = |id| self.positions(id).into_iter().find(|position| position.index == upto);
            if entry(to).is_some() && entry(to) == entry(from) {
                return Ok(());
            } else if self.world.hosts[host_index(from)].view.role != Role::Leader {
                return Err(Halt::NoMatch(format!("n{from} is not the leader")));
            }
        }
        Err(Halt::NoMatch(format!(
            "n{from} does not send entry {upto} to n{to} without later entries"
        )))
    }

    /// Sets the clock of `id` ahead of the script's clock by `offset` nanoseconds.
    pub(super) fn set_clock(&mut self, id: u64, offset: i128) -> PlayResult {
        let Ok(shifted) = Ns::try_from(i128::from(origin(host_index(id))) + offset) else {
            return Err(Halt::Unsimulated("a clock that is this far behind"));
        };

        let clock = &mut self.world.hosts[host_index(id)].clock;
        *clock = clock.with_origin(shifted);
        Ok(())
    }
}
