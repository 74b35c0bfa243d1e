//! The commands that move the clock and tick nodes.

use raft_cluster::script::Timeout;
use raft_core::{LogIndex, NodeId, Role, Term};

use super::{Halt, PlayResult, Player, host_index, messages::Losses};
use crate::{
    process::{Input, MessageKind, erased::AnyMessage},
    units::Ns,
    world::{Event, World, clock::origin, event::Flight},
};

/// The largest number of ticks for which `expire` waits for a timeout of `raft-core`.
const CORE_TICKS_MAX: usize = 200;
/// The limit for other systems, which may count their timeouts in short ticks.
const FOREIGN_TICKS_MAX: usize = 32 * CORE_TICKS_MAX;
/// The number of elections that `elect` attempts.
const ELECTIONS_MAX: usize = 4;
/// The number of heartbeats for which `replicate` waits.
const HEARTBEATS_MAX: usize = 32;
/// How many milliseconds a leader that consists of tasks gets to finish its work.
const SETTLING_MS: usize = 4;
const MILLISECOND: Ns = 1_000_000;

/// The values of a node of which at least one changes when its election timeout fires.
#[derive(PartialEq, Eq)]
struct ElectionState {
    role: Role,
    term: Term,
    pre_vote_rounds: u64,
}

impl Player<'_, '_> {
    /// Returns the time at which node `n` needs its next tick, which may be in the past.
    fn due(&self, n: usize) -> Option<Ns> {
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

    fn tick_at(&mut self, n: usize, due: Ns) -> PlayResult {
        self.world.watch.now = self.world.watch.now.max(due);
        if self.world.wake(n) { self.tick(n) } else { Ok(()) }
    }

    fn election_state(&self, n: usize) -> ElectionState {
        let view = &self.world.hosts[n].view;
        let pre_vote_rounds = self.servers[n].pre_vote_rounds;
        ElectionState { role: view.role, term: view.term, pre_vote_rounds }
    }

    /// Ticks only the node `id` at its deadlines, until `timeout` has fired.
    pub(super) fn expire(&mut self, id: u64, timeout: Timeout) -> PlayResult {
        self.require_awake(id)?;
        let n = host_index(id);
        let election_before = self.election_state(n);
        let append_rounds_before = self.servers[n].append_rounds;

        let ticks = if self.world.family.is_core { CORE_TICKS_MAX } else { FOREIGN_TICKS_MAX };
        for _ in 0..ticks {
            let due = self.due(n).ok_or(Halt::Failed(format!("n{id} has no deadline")))?;
            self.tick_at(n, due)?;
            let fired = match timeout {
                Timeout::Election => self.election_state(n) != election_before,
                Timeout::Heartbeat => self.servers[n].append_rounds > append_rounds_before,
                Timeout::Next => true,
            };
            if fired {
                return Ok(());
            }
        }

        let expected =
            if timeout == Timeout::Election { "an election" } else { "a round of appends" };
        Err(Halt::Failed(format!("n{id} did not start {expected} in {ticks} ticks")))
    }

    /// Advances the clock to `end`, and ticks each running server at its deadlines.
    pub(super) fn advance_to(&mut self, end: Ns) -> PlayResult {
        loop {
            let next = (0..self.servers.len()).filter_map(|n| Some((self.due(n)?, n))).min();
            let timer = next.filter(|(due, _)| *due <= end);

            if self.agenda.next_at().is_some_and(|at| at <= timer.map_or(end, |(due, _)| due)) {
                self.follow_agenda()?;
            } else if let Some((due, n)) = timer {
                self.tick_at(n, due)?;
            } else {
                self.world.watch.now = end;
                return Ok(());
            }
        }
    }

    /// Stabilizes `nodes`. A leader that consists of tasks also gets a moment for its short timers, such
    /// as one that collects a batch.
    pub(super) fn settle(&mut self, nodes: &[u64], is_lost: impl Losses) -> PlayResult {
        self.stabilize(nodes, is_lost)?;
        if !self.world.kind.liberties.runs_tasks {
            return Ok(());
        }

        for _ in 0..SETTLING_MS {
            let due = self.world.watch.now.saturating_add(MILLISECOND);
            for n in nodes.iter().copied().map(host_index) {
                if self.is_up(n) && self.world.hosts[n].view.role == Role::Leader {
                    self.tick_at(n, due)?;
                }
            }
            self.stabilize(nodes, is_lost)?;
        }
        Ok(())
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

    pub(super) fn run_for(&mut self, nanos: Ns, nodes: &[u64]) -> PlayResult {
        let end = self.world.watch.now.saturating_add(nanos);
        loop {
            self.stabilize(nodes, |_, _| false)?;

            let timers = nodes.iter().filter_map(|id| self.due(host_index(*id)));
            let writes =
                nodes.iter().filter_map(|id| self.next_write(host_index(*id))).map(|(due, _)| due);
            let message = self.next_message(nodes).map(|(due, _)| due);
            let due = timers.chain(writes).chain(message).chain(self.agenda.next_at()).min();
            let Some(due) = due.filter(|due| *due <= end) else {
                self.world.watch.now = end;
                return Ok(());
            };
            self.advance_to(due.max(self.world.watch.now))?;
        }
    }

    /// Makes `id` the leader with the votes of `with`, or of all running servers.
    pub(super) fn elect(
        &mut self,
        id: u64,
        with: Option<&[u64]>,
        is_lost: impl Losses,
    ) -> PlayResult {
        let running = || self.ids().into_iter().filter(|id| self.is_up(host_index(*id)));
        let mut side = with.map_or_else(|| running().collect(), <[u64]>::to_vec);
        if !side.contains(&id) {
            side.push(id);
        }

        for attempt in 1..=ELECTIONS_MAX {
            // Timing out the followers changes their state, so try elections without that first.
            if attempt == ELECTIONS_MAX - 1 && !self.world.family.is_core {
                self.time_out_followers(&side)?;
            }

            self.expire(id, Timeout::Election)?;
            let mut busy = true;
            while busy {
                busy = self.keep_among(&side);
                self.settle(&side, is_lost)?;
            }
            if self.world.hosts[host_index(id)].view.role == Role::Leader {
                return Ok(());
            }
        }
        Err(Halt::Failed(format!("n{id} did not become leader in {ELECTIONS_MAX} elections")))
    }

    /// Times out each of `voters` that still follows a leader, because some systems ignore all
    /// candidates until then. Drops the vote requests that these followers send.
    fn time_out_followers(&mut self, voters: &[u64]) -> PlayResult {
        for &id in voters {
            let view = &self.world.hosts[host_index(id)].view;
            let has_leader = view.role == Role::Follower && view.leader.is_some();
            let may_campaign = view.voters.is_empty() || view.voters.contains(&NodeId(id));
            if has_leader && may_campaign && self.require_awake(id).is_ok() {
                self.expire(id, Timeout::Election)?;
                self.stabilize(voters, |_, _| true)?;
            }
        }
        Ok(())
    }

    /// Lets the leader `from` bring the log of `to` up to the index `upto`, and no further.
    pub(super) fn replicate(&mut self, from: u64, to: u64, upto: LogIndex) -> PlayResult {
        self.require_up(to)?;
        // An append that leaves a gap must arrive, because its rejection makes the leader go back.
        let overshoots = |world: &World<'_>, flight: &Flight<AnyMessage>| {
            let label = flight.message.label();
            let fits = label.first <= world.hosts[host_index(to)].view.last.index.next();
            label.kind == MessageKind::APPEND && label.last > upto && fits
        };

        for _ in 0..HEARTBEATS_MAX {
            self.expire(from, Timeout::Heartbeat)?;
            self.settle(&[from, to], overshoots)?;

            let entry = |id| self.positions(id).into_iter().find(|position| position.index == upto);
            if entry(to).is_some() && entry(to) == entry(from) {
                return Ok(());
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
