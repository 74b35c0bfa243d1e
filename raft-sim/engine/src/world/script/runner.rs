//! The primitives on which the interpreter of `raft-cluster` performs commands.

use raft_cluster::script::{
    Action, Shipping, Timeout,
    interpreter::{self, Halt, Limits, Losses, NodeState, PlayResult, Runner},
};
use raft_core::{LogPosition, NodeId, Role};
use raft_json::json;

use super::{Player, host_index, messages::InFlight};
use crate::{
    process::{Claim, MessageKind},
    units::Ns,
    world::{Event, World, node::snapshots::SnapshotTransfer},
};

/// The largest number of ticks for which `expire` waits for a timeout of `raft-core`.
const CORE_TICKS_MAX: usize = 200;
/// The limit for other systems, which may count their timeouts in short ticks.
const FOREIGN_TICKS_MAX: usize = 32 * CORE_TICKS_MAX;
/// How many milliseconds a leader that consists of tasks gets to finish its work.
const SETTLING_MS: usize = 4;
const MILLISECOND: Ns = 1_000_000;
/// How many appends a follower may reject at one instant, apart from those for searching its log.
const REJECTIONS_MAX: u64 = 16;
/// How many further appends a follower may reject for each entry of the leader, while the leader
/// searches for the point at which their logs match.
const REJECTIONS_PER_ENTRY: u64 = 4;

impl Runner for Player<'_, '_> {
    type Message = InFlight;
    /// The sequence number of the write.
    type Write = u64;

    const NO_MESSAGES: &'static str = "nothing is in flight";

    fn limits(&self) -> Limits {
        let timeout_ticks =
            if self.world.family.is_core { CORE_TICKS_MAX } else { FOREIGN_TICKS_MAX };
        // The plan's limit on events ends the other loops.
        Limits { timeout_ticks, advance_ticks: usize::MAX, rounds: usize::MAX }
    }

    fn act(&mut self, action: &Action) -> PlayResult {
        self.perform_action(action)
    }

    /// Adds `lines` to the trace line of the latest event.
    fn print(&mut self, lines: Vec<String>) {
        self.world.watch.field("printed", || json!(lines));
    }

    fn ids(&self) -> Vec<u64> {
        (1..=self.scenario.setup.nodes).collect()
    }

    fn is_running(&self, id: u64) -> bool {
        self.is_up(host_index(id))
    }

    fn require_awake(&self, id: u64) -> PlayResult {
        match self.world.paused_until(host_index(id)) {
            Some(_) => Err(format!("n{id} is paused").into()),
            None => self.require_up(id),
        }
    }

    fn state(&self, id: u64) -> PlayResult<NodeState> {
        let view = &self.world.hosts[host_index(id)].view;
        let server = &self.servers[host_index(id)];
        Ok(NodeState {
            role: view.role,
            term: view.term,
            pre_vote_round: server.pre_vote_rounds,
            append_round: server.append_rounds,
            // The world stops the server of a node that halts.
            has_halted: false,
        })
    }

    fn log(&self, id: u64) -> PlayResult<Vec<LogPosition>> {
        self.require_up(id)?;
        Ok(self.positions(id))
    }

    fn now(&self) -> Ns {
        self.world.watch.now
    }

    fn set_now(&mut self, now: Ns) {
        self.world.watch.now = now;
    }

    fn deadline(&self, id: u64) -> Option<Ns> {
        self.due(host_index(id))
    }

    fn tick_at(&mut self, id: u64, due: Ns) -> PlayResult {
        let n = host_index(id);
        self.set_now(self.now().max(due));
        if self.world.wake(n) { self.tick(n) } else { Ok(()) }
    }

    fn pending_writes(&self, id: u64) -> PlayResult<Vec<u64>> {
        self.require_up(id)?;
        let host = &self.world.hosts[host_index(id)];
        let pending: Vec<u64> = host.disk.incomplete().collect();

        if !pending.is_empty() && host.condition.disk_hangs(self.now()) {
            return Err(Halt::NoMatch(format!("the disk of n{id} hangs")));
        }
        Ok(pending)
    }

    fn next_write(&self, id: u64) -> Option<(Ns, u64)> {
        self.earliest_write(host_index(id))
    }

    fn complete_write(&mut self, id: u64, write: u64) -> PlayResult {
        let n = host_index(id);
        self.dispatch_and_finish(n, self.completion(n, write))
    }

    fn flights(&self) -> &[InFlight] {
        &self.flights
    }

    fn flights_mut(&mut self) -> &mut Vec<InFlight> {
        &mut self.flights
    }

    fn deliver(&mut self, message: InFlight) -> PlayResult {
        self.dispatch_and_finish(message.flight.to.into(), Event::Deliver(message.flight))
    }

    fn cut(&mut self, links: &[(u64, u64)]) {
        let World { script, watch, .. } = self.world;
        script.cut.extend(links.iter().filter(|(from, to)| from != to));
        watch.field("cut", || json!(script.cut));
    }

    /// Ends the oldest transfer, which fails if the script has cut its link.
    fn ship_among(&mut self, nodes: &[u64]) -> PlayResult<bool> {
        let named = |n: u8| nodes.contains(&(u64::from(n) + 1));
        let is_among = |transfer: &SnapshotTransfer| named(transfer.from) && named(transfer.to);
        let Some(at) = self.transfers.iter().position(is_among) else { return Ok(false) };

        let transfer = &self.transfers[at];
        let is_cut = self.world.script.is_cut(transfer.from.into(), transfer.to.into());
        self.ship(at, if is_cut { Shipping::Failed } else { Shipping::Delivered })?;
        Ok(true)
    }

    fn is_timed(&self) -> bool {
        self.is_timed
    }

    fn next_event_at(&self) -> Option<Ns> {
        self.agenda.next_at()
    }

    fn handle_next_event(&mut self) -> PlayResult {
        self.follow_agenda()
    }

    /// A follower that has lost its log may reject appends forever, and messages without a delay
    /// would then stop the clock. `raft-core` has no limit.
    fn rejections_max(&self, message: &InFlight) -> Option<u64> {
        let label = message.flight.message.label();
        let is_rejection =
            label.kind == MessageKind::APPEND_REPLY && !matches!(label.claim, Claim::Match(_));
        if !is_rejection || self.world.family.is_core {
            return None;
        }

        let leader_entries = self.world.hosts[usize::from(message.flight.to)].view.last.index.0;
        Some(REJECTIONS_MAX + REJECTIONS_PER_ENTRY * leader_entries)
    }

    /// A leader that consists of tasks also gets a moment for its short timers, such as one that
    /// collects a batch.
    fn settle(&mut self, nodes: &[u64], is_lost: Losses<'_, Self>) -> PlayResult {
        interpreter::stabilize(self, nodes, is_lost)?;
        if !self.world.kind.liberties.runs_tasks {
            return Ok(());
        }

        for _ in 0..SETTLING_MS {
            let due = self.now().saturating_add(MILLISECOND);
            for &id in nodes {
                if self.is_running(id) && self.state(id)?.role == Role::Leader {
                    self.tick_at(id, due)?;
                }
            }
            interpreter::stabilize(self, nodes, is_lost)?;
        }
        Ok(())
    }

    /// Times out each of `voters` that still follows a leader, because some systems ignore all
    /// candidates until then. Drops the vote requests that these followers send.
    fn prepare_voters(&mut self, voters: &[u64]) -> PlayResult {
        if self.world.family.is_core {
            return Ok(());
        }

        for &id in voters {
            let view = &self.world.hosts[host_index(id)].view;
            let has_leader = view.role == Role::Follower && view.leader.is_some();
            let may_campaign = view.voters.is_empty() || view.voters.contains(&NodeId(id));
            if has_leader && may_campaign && self.require_awake(id).is_ok() {
                interpreter::expire(self, id, Timeout::Election)?;
                interpreter::stabilize(self, voters, &|_, _| true)?;
            }
        }
        Ok(())
    }
}
