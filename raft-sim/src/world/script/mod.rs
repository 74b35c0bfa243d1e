//! Plays a scenario script at the start of a run.
//!
//! The player takes the place of the event loop. It empties the queue after every event, and keeps
//! messages, writes and timers until a command selects them. Each event then goes through the same
//! code as in any other run, so the oracles and the trace need no special case.
//!
//! The meaning of each command is that of `raft-cluster`: the clock moves only when a command moves
//! it, and a node sees a timeout only when a command ticks it.

mod clients;
mod handover;
mod inspect;
mod messages;
mod servers;
pub(crate) mod support;
mod time;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_cluster::script::{Command, Scenario, Step};
use raft_core::Options;
use serde_json::json;

use super::{
    Event, World,
    clock::{Clock, origin},
    node::snapshots::Shipment,
    phases::Stage,
};
use crate::{
    fault::fates::Fates,
    outcome::Verdict,
    process::{
        BootRefused, Start, Told,
        erased::{Running, boot_core},
    },
    random::prf::RunKey,
    schedule::Schedule,
    units::Ns,
};

/// The name of the trace event that marks the start of a command.
pub(crate) const EVENT: &str = "script";
/// The number that represents that event in run digests.
const EVENT_CODE: u64 = 64;
/// The step of the event that marks the end of a script, if the run continues.
pub(crate) const END: &str = "end";

/// The state of a run's script that outlasts the player.
#[derive(Debug, Default)]
pub(super) struct Scripted {
    /// The options that the script gives to every node of `raft-core`.
    options: Option<Box<Options>>,
    /// Whether the script is being played.
    playing: bool,
    /// Whether a node is not polled after its input, because more requests of a batch follow.
    pub(super) batching: bool,
    /// The time at which the script ended, from which the times of the schedule count.
    pub(super) ended_at: Ns,
    /// The first command that could not be performed, and the reason.
    pub(super) failure: Option<String>,
}

/// The reason why a command did not complete.
enum Halt {
    /// The run is over, because a rule was violated or the limit of events was reached.
    Over,
    /// The command selects no message or write. The following commands can still run.
    NoMatch(String),
    /// The command cannot be performed.
    Failed(String),
}

type Played = Result<(), Halt>;

/// A world whose events happen in the order of a script.
struct Player<'w, 's> {
    world: &'w mut World<'s>,
    /// The source of faults for the rest of the run. The world has a calm one meanwhile.
    fates: Fates,
    /// The state of each server of the script, by host index.
    servers: Vec<Server>,
    /// The messages in flight, oldest first.
    flights: Vec<messages::InFlight>,
    /// The snapshots in flight, oldest first.
    shipments: Vec<Shipment>,
    /// The links that drop every message, as pairs of node ids.
    cut: BTreeSet<(u64, u64)>,
    /// The digest of the last Pre-Vote request on each link.
    pre_votes: BTreeMap<u64, u64>,
    /// The work that completes without a command, such as applying entries.
    work: VecDeque<Event>,
    /// The events that wait for the end of the script.
    later: Vec<(Ns, Event)>,
}

/// The player's record of one server.
#[derive(Clone, Copy, Default)]
struct Server {
    auto_disk: bool,
    /// The number of Pre-Vote rounds that the server has started.
    pre_vote_rounds: u64,
    /// The number of rounds of appends that the server has started.
    append_rounds: u64,
    /// The newest round in the label of one of the server's appends.
    append_round: u64,
}

/// Returns the verdict of a run that broke no rule, but did not test what its script describes.
pub(super) fn not_followed(why: &str) -> Verdict {
    Verdict::Inconclusive(format!("the system did not follow the script: {why}"))
}

/// Returns the host index of the node `id`, which the parser has checked.
const fn host(id: u64) -> usize {
    id as usize - 1
}

impl World<'_> {
    /// Plays `scenario`. Unless the run `continues`, it is over afterwards.
    pub(super) fn play(&mut self, scenario: &Scenario, continues: bool) {
        let setup = &scenario.setup;
        self.script.options = self.family.is_core.then(|| Box::new(setup.options.clone()));
        self.script.playing = true;
        // The script must take the same course whatever the seed of the run is.
        let mut calm =
            Fates::new(&Schedule { key: RunKey::default(), ..self.schedule.clone() }, false);
        calm.heal(0, 0);
        let server = Server { auto_disk: setup.auto_disk, ..Server::default() };
        let mut player = Player {
            fates: core::mem::replace(&mut self.fates, calm),
            world: self,
            servers: vec![server; setup.nodes as usize],
            flights: Vec::new(),
            shipments: Vec::new(),
            cut: BTreeSet::new(),
            pre_votes: BTreeMap::new(),
            work: VecDeque::new(),
            later: Vec::new(),
        };
        let finished = scenario.commands.iter().all(|command| player.play(command));
        let followed = finished && player.world.script.failure.is_none();
        let last_line = scenario.commands.last().map_or(0, |command| command.line);
        let continues = continues && followed && player.announce_end(last_line);
        core::mem::swap(&mut player.fates, &mut player.world.fates);
        player.world.script.playing = false;
        player.world.script.ended_at = player.world.watch.now;
        if continues {
            player.hand_over();
        } else {
            self.stage = Stage::Over;
        }
    }

    /// Boots a process, with the options of the run's script if there is one.
    pub(crate) fn boot_process(
        &self,
        start: &Start<'_>,
        told: &Told<'_>,
    ) -> Result<Running, BootRefused> {
        // These are the seeds of `raft-cluster`, so that `raft-core` samples the same timeouts.
        let fixed = start.node.0 * 1_000 + start.boot;
        let seed = if self.script.playing { fixed } else { start.seed };
        let start = &Start { seed, ..start.clone() };
        match &self.script.options {
            Some(options) => boot_core(start, told, Options::clone(options)),
            None => (self.family.boot_as)(&self.kind, start, told),
        }
    }
}

impl Player<'_, '_> {
    /// Performs one command, and returns whether the next one can follow.
    fn play(&mut self, command: &Command) -> bool {
        let (why, goes_on) = match self.announce(command).and_then(|()| self.act(&command.step)) {
            Ok(()) => return true,
            Err(Halt::Over) => return false,
            Err(Halt::NoMatch(why)) => (why, true),
            Err(Halt::Failed(why)) => (why, false),
        };
        let why = command.blame(&why);
        self.world.watch.field("failed", || json!(why));
        self.world.script.failure.get_or_insert(why);
        goes_on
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
    fn announce(&mut self, command: &Command) -> Played {
        self.begin_step(command.line, &command.text, command.caption.as_deref());
        match command.step {
            Step::PowerLoss { node, .. } if !self.is_up(host(node)) => {
                return self.end_event().and_then(|()| self.require_up(node));
            }
            Step::PowerLoss { node, keep } => self.lose_power(host(node), keep),
            Step::Boot { node, .. } => self.lose_power(host(node), 0),
            _ => {}
        }
        self.end_event()
    }

    fn act(&mut self, step: &Step) -> Played {
        match step {
            Step::Start => (0..self.servers.len()).try_for_each(|n| self.start(n)),
            Step::Drive { nodes, auto_disk } => {
                nodes.iter().for_each(|id| self.servers[host(*id)].auto_disk = *auto_disk);
                Ok(())
            }
            Step::Boot { node, term, vote, log } => {
                self.write_disk(host(*node), *term, *vote, log.as_ref());
                self.require_possible_disk(*node)?;
                self.start(host(*node))
            }
            Step::Restart(node) => self.restart(*node),
            Step::Sync { node, nth } => self.sync(*node, *nth),
            Step::Operate(node, request) => self.operate(*node, request),
            Step::Expire(node, timeout) => self.expire(*node, *timeout),
            Step::Advance(nanos) => self.advance_to(self.world.watch.now.saturating_add(*nanos)),
            Step::Wait(nanos) => {
                self.world.watch.now = self.world.watch.now.saturating_add(*nanos);
                Ok(())
            }
            Step::Tick(node) => self.require_up(*node).and_then(|()| self.tick(host(*node))),
            Step::Clock { node, ahead } => {
                self.world.hosts[host(*node)].clock = Clock::new(origin(host(*node)) + ahead, 0);
                Ok(())
            }
            Step::Run { nanos, nodes } => self.run_for(*nanos, nodes),
            Step::Elect { node, with } => self.elect(*node, with.as_deref()),
            Step::Messages(handling, pattern) => self.handle(*handling, pattern),
            Step::Stabilize(nodes) => self.settle(nodes),
            Step::Cut(links) => self.set_cut(self.cut.iter().chain(links).copied().collect()),
            Step::Isolate(nodes) => self.isolate(nodes),
            Step::Heal => self.set_cut(BTreeSet::new()),
            Step::Propose { node, count } => self.propose(*node, *count),
            Step::Read { node, count, level } => self.read(*node, *count, *level),
            Step::Log(nodes) => self.print_logs(nodes),
            Step::Show { node, fields } => self.print_fields(*node, fields),
            Step::Status(nodes) => self.print_status(nodes),
            Step::Net => self.print_messages(),
            Step::Details if !self.world.family.is_core => {
                self.print(vec!["skipped, because only raft-core has these details".to_owned()]);
                Ok(())
            }
            Step::PowerLoss { .. } | Step::Details | Step::Nothing => Ok(()),
        }
    }

    fn is_up(&self, n: usize) -> bool {
        self.world.hosts[n].process.is_some()
    }

    fn require_up(&self, id: u64) -> Played {
        if self.is_up(host(id)) { Ok(()) } else { Err(Halt::Failed(format!("n{id} is down"))) }
    }

    /// Ends the current event and takes over the events that it has scheduled.
    fn end_event(&mut self) -> Played {
        let world = &mut *self.world;
        if world.options.look_at == Some(world.watch.events) {
            world.show_processes();
        }
        self.fates.pass(world.watch.events);
        world.watch.end();
        self.collect();
        let world = &mut *self.world;
        if world.watch.violation.is_some() {
            return Err(Halt::Over);
        }
        let most = world.schedule.plan.events_max;
        if world.watch.events >= most {
            return Err(Halt::Failed(format!(
                "the run reached its limit of {most} events; let less time pass"
            )));
        }
        Ok(())
    }

    /// Empties the world's queue, and sorts its events by what they wait for.
    fn collect(&mut self) {
        let mut sent = Vec::new();
        while let Some((at, event)) = self.world.queue.pop() {
            match event {
                Event::Deliver(flight) => sent.push(flight),
                Event::SnapshotArrives(shipment) => self.shipments.push(*shipment),
                Event::ReadDone { .. }
                | Event::ApplyDone { .. }
                | Event::SnapshotDone { .. }
                | Event::ShipFailed { .. }
                | Event::Response(_) => self.work.push_back(event),
                // The player finds deadlines and pending writes in the hosts, and neither retries
                // requests nor restarts servers by itself.
                Event::Timer { .. }
                | Event::WriteDone { .. }
                | Event::ClientWakes { .. }
                | Event::Boot { .. } => {}
                other => self.later.push((at, other)),
            }
        }
        sent.sort_by_key(|flight| flight.number);
        sent.into_iter().for_each(|flight| self.launch(flight));
    }

    /// Lets the world handle `event`.
    fn turn(&mut self, event: Event) -> Played {
        if let Event::Response(response) = event {
            self.receive(*response);
        } else if self.world.turn(event) {
            return self.end_event();
        }
        self.collect();
        if self.world.watch.violation.is_some() { Err(Halt::Over) } else { Ok(()) }
    }

    /// Lets the world handle `event` on node `n`, and completes the work that follows by itself.
    fn happen(&mut self, n: usize, event: Event) -> Played {
        let older = self.world.hosts[n].disk.sequence;
        self.turn(event)?;
        self.finish_work(n, older)
    }

    /// Completes the work of node `n` that needs no command. Writes up to the number `older` were
    /// pending before. An automatic disk completes them only together with a newer write.
    fn finish_work(&mut self, n: usize, older: u64) -> Played {
        loop {
            let disk = &self.world.hosts[n].disk;
            let write = disk.incomplete().next().filter(|_| disk.sequence > older);
            if let Some(write) = write.filter(|_| self.servers[n].auto_disk) {
                self.turn(self.completion(n, write))?;
            } else if let Some(event) = self.work.pop_front() {
                self.turn(event)?;
            } else if self.has_queued_input(n) {
                self.tick_once(n)?;
            } else {
                return Ok(());
            }
        }
    }
}
