//! The commands that move the clock and tick nodes.

use raft_cluster::script::Timeout;
use raft_core::Role;

use super::{Halt, Played, Player, host};
use crate::{process::Input, units::Ns, world::Event};

/// The largest number of ticks for which `expire` waits for its timeout.
const TICKS_MAX: usize = 200;
/// The number of elections that `elect` attempts.
const ELECTIONS_MAX: usize = 4;
/// How many milliseconds a leader that consists of tasks gets to finish its work.
const SETTLING_MS: usize = 4;

impl Player<'_, '_> {
    /// Returns the time at which node `n` needs its next tick, which may be in the past.
    fn due(&self, n: usize) -> Option<Ns> {
        let host = &self.world.hosts[n];
        Some(host.clock.world(host.process.as_ref()?.deadline()?))
    }

    /// Returns whether node `n` has queued an input while it waited for its disk. Such a node asks
    /// for an immediate tick, which is no timeout.
    pub(super) fn has_queued_input(&self, n: usize) -> bool {
        self.world.kind.liberties.waits_for_disk && self.due(n) == Some(self.world.watch.now)
    }

    /// Ticks node `n` without completing the work that follows.
    pub(super) fn tick_once(&mut self, n: usize) -> Played {
        self.world.event_code = Event::Timer { node: n as u8, generation: 0 }.code();
        self.world.begin("timer", n);
        self.world.step(n, Input::Tick, None);
        self.end_event()
    }

    pub(super) fn tick(&mut self, n: usize) -> Played {
        let older = self.world.hosts[n].disk.sequence;
        self.tick_once(n)?;
        self.finish_work(n, older)
    }

    fn tick_at(&mut self, n: usize, due: Ns) -> Played {
        self.world.watch.now = self.world.watch.now.max(due);
        if self.world.wake(n) { self.tick(n) } else { Ok(()) }
    }

    /// Ticks only the node `id` at its deadlines, until `timeout` has fired.
    pub(super) fn expire(&mut self, id: u64, timeout: Timeout) -> Played {
        self.require_up(id)?;
        let n = host(id);
        let election = |it: &Self| {
            let view = &it.world.hosts[n].view;
            (view.role, view.term, it.servers[n].pre_vote_rounds)
        };
        let (before, appends) = (election(self), self.servers[n].append_rounds);
        // Most deadlines of tasks pass without a tick.
        let ticks = if self.world.kind.liberties.runs_tasks { 32 * TICKS_MAX } else { TICKS_MAX };
        for _ in 0..ticks {
            let due = self.due(n).ok_or(Halt::Failed(format!("n{id} has no deadline")))?;
            self.tick_at(n, due)?;
            let fired = match timeout {
                Timeout::Election => election(self) != before,
                Timeout::Heartbeat => self.servers[n].append_rounds > appends,
                Timeout::Next => true,
            };
            if fired {
                return Ok(());
            }
        }
        let what = if timeout == Timeout::Election { "an election" } else { "a round of appends" };
        Err(Halt::Failed(format!("n{id} did not start {what} in {ticks} ticks")))
    }

    /// Advances the clock to `end`, and ticks each running server at its deadlines.
    pub(super) fn advance_to(&mut self, end: Ns) -> Played {
        loop {
            let next = (0..self.servers.len()).filter_map(|n| Some((self.due(n)?, n))).min();
            let Some((due, n)) = next.filter(|(due, _)| *due <= end) else {
                self.world.watch.now = end;
                return Ok(());
            };
            self.tick_at(n, due)?;
        }
    }

    /// Stabilizes `nodes`. A leader that consists of tasks also gets a moment for its short timers, such
    /// as one that collects a batch.
    pub(super) fn settle(&mut self, nodes: &[u64]) -> Played {
        self.stabilize(nodes)?;
        if !self.world.kind.liberties.runs_tasks {
            return Ok(());
        }

        for _ in 0..SETTLING_MS {
            let due = self.world.watch.now.saturating_add(1_000_000);
            for n in nodes.iter().copied().map(host) {
                if self.is_up(n) && self.world.hosts[n].view.role == Role::Leader {
                    self.tick_at(n, due)?;
                }
            }
            self.stabilize(nodes)?;
        }
        Ok(())
    }

    pub(super) fn run_for(&mut self, nanos: Ns, nodes: &[u64]) -> Played {
        let end = self.world.watch.now.saturating_add(nanos);
        loop {
            self.stabilize(nodes)?;
            let due = nodes.iter().filter_map(|id| self.due(host(*id))).min();
            let Some(due) = due.filter(|due| *due <= end) else {
                self.world.watch.now = end;
                return Ok(());
            };
            self.advance_to(due.max(self.world.watch.now))?;
        }
    }

    /// Makes `id` the leader with the votes of `with`, or of all running servers.
    pub(super) fn elect(&mut self, id: u64, with: Option<&[u64]>) -> Played {
        let running = || (1..=self.servers.len() as u64).filter(|id| self.is_up(host(*id)));
        let mut side = with.map_or_else(|| running().collect(), <[u64]>::to_vec);
        if !side.contains(&id) {
            side.push(id);
        }
        for _ in 0..ELECTIONS_MAX {
            self.expire(id, Timeout::Election)?;
            let mut busy = true;
            while busy {
                busy = self.keep_among(&side);
                self.settle(&side)?;
            }
            if self.world.hosts[host(id)].view.role == Role::Leader {
                return Ok(());
            }
        }
        Err(Halt::Failed(format!("n{id} did not become leader in {ELECTIONS_MAX} elections")))
    }
}
