//! Plays a scenario script at the start of a run.
//!
//! The player takes the place of the event loop. It empties the queue after every event, and keeps
//! messages, writes and timers until a command selects them. Each event then goes through the same
//! code as in any other run, so the oracles and the trace need no special case.
//!
//! The interpreter of `raft-cluster` performs each command, on the primitives in `runner.rs`. The
//! clock moves only when a command moves it, and a node sees a timeout only when a command ticks it.

mod agenda;
mod clients;
mod disks;
mod driver;
mod handover;
mod inspect;
mod messages;
mod operator;
mod runner;
mod servers;
pub(crate) mod support;
mod time;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_cluster::script::{
    Action, Command, Scenario, Step,
    interpreter::{self, Halt, PlayResult, Runner},
};
use raft_core::{Configuration, LogIndex, LogPosition, NodeId, Options, Term};
use raft_json::json;

use super::{Event, World, node::snapshots::SnapshotTransfer, phases::Stage};
use crate::{
    fault::fates::Fates,
    outcome::Verdict,
    process::{
        BootRefused, Entry, Start, Told,
        erased::{Running, boot_core},
    },
    random::prf::RunKey,
    schedule::{Schedule, check::TIME_MAX_NS},
    units::Ns,
};

/// The name of the trace event that marks the start of a command.
pub const EVENT: &str = "script";
/// The number that represents that event in run digests.
const EVENT_CODE: u64 = 64;
/// An odd number that spreads a small seed over all bits.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
/// The step of the event that marks the end of a script, if the run continues.
pub const END: &str = "end";

/// The state of a run's script that outlasts the player.
#[derive(Debug, Default)]
pub(super) struct Scripted {
    /// The options that the script gives to each node of `raft-core`.
    options: BTreeMap<NodeId, Options>,
    /// The initial members.
    members: Configuration,
    seed: u64,
    /// The links that drop every message, as pairs of node ids.
    cut: BTreeSet<(u64, u64)>,
    /// Whether the clients and faults of the schedule run during the script, instead of after it.
    pub(super) is_whole_run: bool,
    /// Whether the script is being played.
    playing: bool,
    /// Whether a node is not polled after its input, because more requests of a batch follow.
    pub(super) batching: bool,
    /// The time at which the script ended, or `TIME_MAX_NS` while it plays. Unless `is_whole_run` is
    /// set, the times of the schedule count from here.
    pub(super) ended_at: Ns,
    /// The first reason why the run did not follow the script, such as a command that failed.
    pub(super) failure: Option<String>,
}

/// A world whose events happen in the order of a script.
struct Player<'w, 's> {
    world: &'w mut World<'s>,
    scenario: &'w Scenario,
    /// The source of faults that is not in use. The world has a calm one, except while a command
    /// runs the cluster under the script's plan.
    fates: Fates,
    /// The state of each server of the script, by host index.
    servers: Vec<Server>,
    /// The messages in flight, oldest first.
    flights: Vec<messages::InFlight>,
    /// The snapshots in flight, oldest first.
    transfers: Vec<SnapshotTransfer>,
    /// The digest of the last Pre-Vote request on each link.
    pre_votes: BTreeMap<u64, u64>,
    /// The work that takes no further time, such as applying entries. It waits only for a slow driver.
    work: VecDeque<Event>,
    agenda: agenda::Agenda,
    /// Whether messages and work take the time that the plan gives them.
    is_timed: bool,
    /// Whether a command has let the cluster run.
    has_run: bool,
    /// The number of the schedule's clients. Those of the script follow them.
    scheduled_clients: usize,
    /// The newest write of the script that has been acknowledged.
    acknowledged: Option<u64>,
    /// The entries that nodes have written, so that `boot` can name them by their terms.
    written: BTreeMap<LogPosition, Entry>,
    /// The winners of the elections since the last `leaders`.
    winners: Vec<NodeId>,
}

/// The player's record of one server.
#[derive(Clone, Default)]
struct Server {
    auto_disk: bool,
    slow: driver::SlowWork,
    /// When the pending writes that take time complete, by their sequence numbers.
    writes_due: BTreeMap<u64, Ns>,
    /// Whether the node has stopped by itself, and no command has acted on that.
    has_halted: bool,
    /// The end of the longest log that a `boot` has wiped or shortened.
    lost_upto: LogIndex,
    /// Whether a `boot` has wiped the node's disk.
    was_wiped: bool,
    /// The term that the node leads.
    leading_term: Option<Term>,
    /// A counter that grows whenever the server starts a round of Pre-Vote.
    pre_vote_rounds: u64,
    /// A counter that grows whenever the server starts a round of appends.
    append_rounds: u64,
    /// The newest round in the label of one of the server's appends.
    append_round: u64,
}

/// Returns the verdict of a run that broke no rule, but did not test what its script describes.
pub(super) fn not_followed(why: &str) -> Verdict {
    Verdict::Inconclusive(format!("the system did not follow the script: {why}"))
}

/// Returns the host index of the node `id`, which the parser has checked.
const fn host_index(id: u64) -> usize {
    id as usize - 1
}

impl Scripted {
    /// Returns whether the script has cut the link between the hosts with these indexes.
    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from as u64 + 1, to as u64 + 1))
    }
}

impl World<'_> {
    /// Plays `scenario`. The run is over afterwards, unless it `continues` or must converge.
    pub(super) fn play(&mut self, scenario: &Scenario, continues: bool) {
        let setup = &scenario.setup;
        let options = if self.family.is_core {
            self.hosts.iter().map(|host| (host.id, setup.options.clone())).collect()
        } else {
            BTreeMap::new()
        };
        self.script = Scripted {
            options,
            members: setup.configuration.clone(),
            seed: setup.seed.unwrap_or(0),
            is_whole_run: !continues,
            playing: true,
            ended_at: TIME_MAX_NS,
            ..Scripted::default()
        };

        let mut player = Player::new(self, scenario);
        let finished = player.play_commands();
        if finished && !continues && !player.world.triggers.is_idle() {
            let why = "the moment of a fault never occurred".to_owned();
            player.world.script.failure.get_or_insert(why);
        }
        let followed = finished && player.world.script.failure.is_none();

        let last_line = scenario.commands.last().map_or(0, |command| command.line);
        let should_continue = followed && (continues || scenario.converges());
        let can_continue = if should_continue { player.announce_end(last_line) } else { false };

        core::mem::swap(&mut player.fates, &mut player.world.fates);
        player.world.script.playing = false;
        player.world.script.ended_at = player.world.watch.now;
        player.world.update_timeline();
        if can_continue {
            player.hand_over();
        } else {
            self.phases.enter(Stage::Over);
        }
    }

    /// Boots a process, with the options of the run's script if there is one.
    pub(crate) fn boot_process(
        &self,
        start: &Start<'_>,
        driver_state: &Told<'_>,
    ) -> Result<Running, BootRefused> {
        // Seed 0 gives the seeds of `raft-cluster`, so that `raft-core` samples the same timeouts.
        let fixed = (start.node.0 * 1_000 + start.boot) ^ self.script.seed.wrapping_mul(SPREAD);
        let seed = if self.script.playing { fixed } else { start.seed };
        let start = &Start { seed, ..start.clone() };

        let Some(mut options) = self.script.options.get(&start.node).cloned() else {
            return (self.family.boot_as)(&self.kind, start, driver_state);
        };
        options.level = start.level.unwrap_or(options.level);
        boot_core(start, driver_state, options, &self.script.members)
    }
}

impl<'w, 's> Player<'w, 's> {
    fn new(world: &'w mut World<'s>, scenario: &'w Scenario) -> Self {
        // The script must take the same course whatever the key of the run is.
        let keyless = Schedule { key: RunKey::default(), ..world.schedule.clone() };
        let mut calm = Fates::new(&keyless, false);
        calm.heal(0, 0);

        Self {
            fates: core::mem::replace(&mut world.fates, calm),
            scheduled_clients: world.clients.probe(),
            servers: vec![Server::default(); world.hosts.len()],
            world,
            scenario,
            flights: Vec::new(),
            transfers: Vec::new(),
            pre_votes: BTreeMap::new(),
            work: VecDeque::new(),
            agenda: agenda::Agenda::default(),
            is_timed: false,
            has_run: false,
            acknowledged: None,
            written: BTreeMap::new(),
            winners: Vec::new(),
        }
    }

    /// Performs the commands in order, and returns whether the script has reached its end.
    fn play_commands(&mut self) -> bool {
        let scenario = self.scenario;
        scenario.commands.iter().all(|command| self.play(command))
    }

    /// Performs one command, and returns whether the next one can follow.
    fn play(&mut self, command: &Command) -> bool {
        let played = self.announce(command).and_then(|()| self.perform(command));
        self.world.update_timeline();

        let (why, can_continue) = match played {
            Ok(()) => return true,
            Err(Halt::Over) => return false,
            Err(Halt::NoMatch(why)) => (why, true),
            Err(Halt::Failed(error)) => (error.to_string(), false),
            Err(halt @ Halt::Unsimulated(_)) => {
                self.world.watch.field("unsimulated", || json!(true));
                (halt.to_string(), false)
            }
        };
        if command.is_optional && self.world.watch.events < self.world.schedule.plan.events_max {
            self.remark(format!("skipped, because {why}"));
            return true;
        }

        let why = command.blame(&why);
        self.world.watch.field("failed", || json!(why));
        self.world.script.failure.get_or_insert(why);
        can_continue
    }

    fn begin_step(&mut self, line: usize, step: &str, caption: Option<&str>) {
        let watch = &mut self.world.watch;
        watch.begin(EVENT_CODE, EVENT, 0);
        watch.field("line", || json!(line));
        watch.field("step", || json!(step));
        if let Some(caption) = caption {
            watch.field("caption", || json!(caption));
        }
    }

    /// Records that the script has ended after `line` and the run continues. Returns whether the
    /// run can continue.
    fn announce_end(&mut self, line: usize) -> bool {
        self.begin_step(line, END, Some("The script has ended. The seed decides what follows."));
        self.end_event().is_ok()
    }

    /// Records the start of `command` as an event, which includes the crash that it causes, if any.
    fn announce(&mut self, command: &Command) -> PlayResult {
        self.begin_step(command.line, &command.text, command.caption.as_deref());
        match command.action() {
            Some(&Action::PowerLoss { node, .. }) if self.servers[host_index(node)].has_halted => {
                self.servers[host_index(node)].has_halted = false;
            }
            Some(&Action::PowerLoss { node, .. }) if !self.is_running(node) => {
                return self.end_event().and_then(|()| self.require_up(node));
            }
            Some(&Action::PowerLoss { node, keep }) => self.lose_power(host_index(node), keep),
            Some(&Action::Boot { node, .. }) => self.lose_power(host_index(node), 0),
            _ => {}
        }
        self.end_event()
    }

    fn perform(&mut self, command: &Command) -> PlayResult {
        if command.is_optional {
            let World { family, kind, .. } = &self.world;
            support::check_command(command, *family, kind).map_err(Halt::from)?;
        }

        match &command.step {
            step @ (Step::Run { .. } | Step::Act(Action::Probe(_))) => {
                self.running(|player| interpreter::perform(player, step))
            }
            step => interpreter::perform(self, step),
        }
    }

    fn perform_action(&mut self, action: &Action) -> PlayResult {
        match action {
            Action::Start(setup) => {
                self.drive(&setup.ids(), setup.speeds)?;
                self.ids().into_iter().try_for_each(|id| self.start(host_index(id)))
            }
            Action::Drive { nodes, speeds } => self.drive(nodes, *speeds),
            Action::Boot { node, changes } => self.boot_with(*node, changes),
            Action::Restart { node, options } => {
                self.configure(host_index(*node), options)?;
                self.start(host_index(*node))
            }
            Action::Tick(node) => {
                self.require_awake(*node).and_then(|()| self.tick(host_index(*node)))
            }
            Action::Clock { node, offset } => self.set_clock(*node, *offset),
            Action::Heal => self.heal(),
            Action::FailWrite { node, nth } => self.fail_write(*node, *nth),
            Action::Applied { node, index } => self.apply(*node, *index),
            Action::Answer { node, .. } => self.complete_read(*node),
            Action::Take { node, fails } => self.complete_snapshot(*node, *fails),
            Action::Ship { from, to, outcome } => self.ship_newest(*from, *to, *outcome),
            Action::Propose { node, proposals } => self.propose(*node, proposals),
            Action::Read { node, reads } => self.read(*node, *reads),
            Action::Operate { node, request, .. } => self.operate(*node, request),
            Action::Status(nodes) => self.print_status(nodes),
            Action::Show { node, fields } => self.print_fields(*node, fields),
            Action::Details(_) => self.skip_details(),
            Action::Replicate { from, to, upto } => self.replicate(*from, *to, *upto),
            Action::Probe(nanos) => self.probe(*nanos),
            Action::Leaders => self.print_winners(),
            Action::Fault { kind, fields } => self.inject(kind, fields),
            Action::Call { node, kind, fields } => self.call(*node, kind, fields),
            Action::Test(_) => Err(Halt::Unsimulated("this command")),
            // The crash is part of the event that announces the command.
            Action::PowerLoss { .. } => Ok(()),
            // Only the test runner prints the lines that these commands filter.
            Action::Mute(_) | Action::Unmute(_) => Ok(()),
            // These apply before and after the whole script.
            Action::Ignore(_) | Action::Converge => Ok(()),
        }
    }

    fn is_up(&self, n: usize) -> bool {
        self.world.hosts[n].process.is_some()
    }

    fn require_up(&self, id: u64) -> PlayResult {
        if self.is_up(host_index(id)) {
            Ok(())
        } else if self.servers[host_index(id)].has_halted {
            Err(Halt::Unsimulated("a command for a node that has halted"))
        } else {
            Err(Halt::from(format!("n{id} is down")))
        }
    }

    /// Ends the current event and takes over the events that it has scheduled.
    fn end_event(&mut self) -> PlayResult {
        let world = &mut *self.world;
        if world.options.look_at == Some(world.watch.events) {
            world.show_processes();
        }
        self.fates.pass(world.watch.events);
        world.watch.end();
        self.collect();
        self.note_winners();

        let world = &mut *self.world;
        if world.watch.violation.is_some() {
            return Err(Halt::Over);
        }
        let limit = world.schedule.plan.events_max;
        if world.watch.events >= limit {
            return Err(Halt::from(format!(
                "the run reached its limit of {limit} events; let less time pass"
            )));
        }
        Ok(())
    }
}
