//! The test runner, which plays a script on a [`Cluster`](crate::Cluster) of `raft-core` nodes.
//!
//! The cluster checks the invariants. `world.rs` holds it, and `turn.rs` gives a node one input and
//! then prints and executes its outputs. The other modules perform the actions of one subject each.

mod driver;
mod inspect;
mod requests;
mod servers;
mod turn;
mod world;

use raft_core::{Input, LogIndex, LogPosition, PersistAck};

use self::world::World;
use super::{
    expect::Transcript,
    interpreter::{self, Limits, NodeState, PlayResult, QueuedMessage, Runner},
    print,
    scenario::Command,
    step::{Action, Shipping, Step, TestAction},
};
use crate::{Error, Flight, Parcel};

const SIMULATOR_ONLY: &str = "only the simulator has this command or one of its arguments";

/// Performs `commands` on a new cluster, until one fails.
pub(super) fn play(commands: &[Command]) -> Transcript {
    let mut world = World::new();
    let mut outputs = Vec::new();

    for block in commands.chunk_by(|command, next| command.block == next.block) {
        let failure = block.iter().find_map(|command| {
            world.perform(command).err().map(|halt| command.failure(halt.into()))
        });
        outputs.push(world.take_lines().iter().map(|line| line.trim_end().to_owned()).collect());
        if failure.is_some() {
            return Transcript { outputs, failure };
        }
    }
    Transcript { outputs, failure: None }
}

impl World {
    fn perform(&mut self, command: &Command) -> PlayResult {
        if command.needs_simulator() {
            return Err(SIMULATOR_ONLY.to_owned().into());
        }

        if matches!(command.step, Step::Elect { .. }) {
            let muted = self.muted.clone();
            self.muted.extend(print::KINDS.iter().copied().filter(|kind| *kind != "role"));
            interpreter::perform(self, &command.step)?;
            self.muted = muted;
        } else {
            interpreter::perform(self, &command.step)?;
        }
        Ok(self.cluster.check_logs()?)
    }

    fn perform_action(&mut self, action: &Action) -> Result<(), Error> {
        match action {
            Action::Start(setup) => self.create(setup),
            Action::Drive { nodes, speeds } => self.drive(nodes, *speeds),
            Action::Boot { node, changes } => self.boot_with(*node, changes),
            Action::PowerLoss { node, keep } => self.lose_power(*node, *keep),
            Action::Restart { node, options } => self.restart(*node, options),
            Action::Tick(node) => self.step(*node, Input::Tick),
            Action::Clock { node, offset } => {
                self.cluster.server_mut(*node)?.clock.offset_ns = *offset;
                Ok(())
            }
            Action::Heal => {
                self.cluster.net.partitioned.clear();
                Ok(())
            }
            Action::FailWrite { node, nth } => self.fail_write(*node, *nth),
            Action::Applied { node, index } => self.step(*node, Input::Applied(*index)),
            Action::Answer { node, answer } => self.answer(*node, answer),
            Action::Take { node, fails } => self.take(*node, *fails),
            Action::Ship { from, to, outcome } => self.ship_newest(*from, *to, *outcome),
            Action::Propose { node, proposals } => self.propose(*node, proposals),
            Action::Read { node, reads } => self.read(*node, *reads),
            Action::Operate { node, request, settings } => {
                self.request(*node, request.clone(), settings)
            }
            Action::Status(nodes) => self.print_status(nodes),
            Action::Show { node, fields } => self.print_fields(*node, fields),
            Action::Details(details) => self.print_details(details),
            Action::Mute(kinds) => self.mute(kinds),
            Action::Unmute(kinds) => {
                self.muted.retain(|kind| !kinds.contains(kind));
                Ok(())
            }
            Action::Ignore(id) => {
                self.cluster.safety.ignored.insert(id.clone());
                Ok(())
            }
            Action::Test(action) => self.perform_test_action(action),
            Action::Replicate { .. }
            | Action::Probe(_)
            | Action::Leaders
            | Action::Converge
            | Action::Fault { .. }
            | Action::Call { .. } => Err(SIMULATOR_ONLY.to_owned().into()),
        }
    }

    fn perform_test_action(&mut self, action: &TestAction) -> Result<(), Error> {
        match action {
            TestAction::Forge { to, envelope, times } => {
                (0..*times).try_for_each(|_| self.receive(*to, (**envelope).clone()))
            }
            TestAction::WrongAck { node, field } => self.wrong_ack(*node, *field),
            TestAction::RepeatTake { node, is_older } => self.repeat_take(*node, *is_older),
            TestAction::RepeatShip { node, is_older } => self.repeat_ship(*node, *is_older),
            TestAction::Stage { node, from, term, meta } => self.stage(*node, *from, *term, meta),
            TestAction::Bootstrap { node, bootstrap, lists_lives } => {
                self.bootstrap(*node, (**bootstrap).clone(), *lists_lives)
            }
            TestAction::Skip { node, index, digest } => self.skip(*node, *index, *digest),
        }
    }
}

impl QueuedMessage for Flight {
    fn ends(&self) -> (u64, u64) {
        (self.envelope.from.0, self.envelope.to.0)
    }

    fn kind(&self) -> &'static str {
        self.envelope.message.name()
    }

    fn describe(&self) -> String {
        // A message that cannot be printed has already failed the script when it was sent.
        print::envelope(&self.envelope, true).unwrap_or_else(|why| why)
    }

    fn is_held(&self) -> bool {
        self.held
    }

    fn set_held(&mut self, is_held: bool) {
        self.held = is_held;
    }
}

impl Runner for World {
    type Message = Flight;
    type Write = PersistAck;

    const NO_MESSAGES: &'static str = "nothing is under way";

    fn limits(&self) -> Limits {
        Limits { timeout_ticks: 200, advance_ticks: 100_000, rounds: 20_000 }
    }

    fn act(&mut self, action: &Action) -> PlayResult {
        Ok(self.perform_action(action)?)
    }

    fn print(&mut self, lines: Vec<String>) {
        for line in lines {
            self.print_always(line);
        }
    }

    fn ids(&self) -> Vec<u64> {
        self.cluster.ids()
    }

    fn is_running(&self, id: u64) -> bool {
        self.cluster.server(id).is_ok_and(|server| server.up)
    }

    fn require_awake(&self, id: u64) -> PlayResult {
        self.node(id)?;
        Ok(())
    }

    fn state(&self, id: u64) -> PlayResult<NodeState> {
        let node = self.node(id)?;
        let memo = self.memos.get(&id);
        Ok(NodeState {
            role: node.role(),
            term: node.term(),
            pre_vote_round: memo.map_or(0, |memo| memo.pre_vote_round),
            append_round: memo.map_or(0, |memo| memo.append_round),
            has_halted: node.halted().is_some(),
        })
    }

    fn log(&self, id: u64) -> PlayResult<Vec<LogPosition>> {
        let node = self.node(id)?;
        // The node knows no term for an entry that it has compacted.
        let position = |index| Some(LogPosition::new(node.term_at(index)?, index));
        Ok((1..=node.last().index.0).map(LogIndex).filter_map(position).collect())
    }

    fn now(&self) -> u64 {
        self.cluster.now.0
    }

    fn set_now(&mut self, now: u64) {
        self.cluster.now.0 = now;
    }

    fn deadline(&self, id: u64) -> Option<u64> {
        self.cluster.server(id).ok()?.due().map(|due| due.0)
    }

    fn tick_at(&mut self, id: u64, due: u64) -> PlayResult {
        self.set_now(self.now().max(due));
        Ok(self.step(id, Input::Tick)?)
    }

    fn pending_writes(&self, id: u64) -> PlayResult<Vec<PersistAck>> {
        self.node(id)?;
        Ok(self.cluster.server(id)?.disk.in_flight().collect())
    }

    fn next_write(&self, id: u64) -> Option<(u64, PersistAck)> {
        let server = self.cluster.server(id).ok().filter(|server| server.up)?;
        server.disk.in_flight().next().map(|ack| (0, ack))
    }

    fn complete_write(&mut self, id: u64, write: PersistAck) -> PlayResult {
        Ok(self.sync(id, write)?)
    }

    fn flights(&self) -> &[Flight] {
        &self.cluster.net.flights
    }

    fn flights_mut(&mut self) -> &mut Vec<Flight> {
        &mut self.cluster.net.flights
    }

    fn deliver(&mut self, message: Flight) -> PlayResult {
        Ok(self.receive(message.envelope.to.0, message.envelope)?)
    }

    fn cut(&mut self, links: &[(u64, u64)]) {
        self.cluster.net.partitioned.extend(links);
    }

    /// Tries the senders in the order of `nodes`. A snapshot whose sender is down stays in flight.
    fn ship_among(&mut self, nodes: &[u64]) -> PlayResult<bool> {
        let at = nodes.iter().filter(|from| self.is_running(**from)).find_map(|from| {
            let fits = |parcel: &Parcel| parcel.from == *from && nodes.contains(&parcel.send.to.0);
            self.cluster.parcels.iter().position(fits)
        });
        let Some(at) = at else { return Ok(false) };

        self.ship(at, Shipping::Delivered)?;
        Ok(true)
    }
}
