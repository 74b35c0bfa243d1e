//! The cluster of a driver test: three drivers, the network between them, and the checks that run
//! after every step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{Input, Instant, LogIndex, Node, NodeId, Role, Term};

use super::{
    super::{Checked, Disk, Promise, Result, Violation, disk::LOSE_UNSYNCED, require_ok},
    Driver, Letter, Open, Step,
};

/// The simulated time that the delivery of one message takes, in nanoseconds.
const DELAY_NS: u64 = 500_000;
/// The maximum number of events in which the group must elect a leader, or apply a new command
/// after all faults have ended.
const EVENTS_MAX: u32 = 20_000;
/// The number of events between two proposals while the kit waits for progress.
const EVENTS_PER_PROPOSAL: u32 = 64;

struct Member {
    id: NodeId,
    disk: Disk,
    driver: Box<dyn Driver>,
    /// The state that the driver has reported to the node as durable.
    durable: DurableState,
    /// The argument for [`Disk::crash`] at the next crash, which selects the unsynced changes that
    /// survive.
    survival: u64,
    is_partitioned: bool,
}

/// A message, snapshot or byte string in flight between two drivers.
#[derive(Clone)]
enum Packet {
    Letter(Letter),
    Bytes { to: NodeId, bytes: Vec<u8> },
}

/// A proposed command, with the index at which it was appended. The entry may have been overwritten
/// since.
struct Proposal {
    command: String,
    index: LogIndex,
}

#[derive(Clone, Copy, Default)]
struct DurableState {
    last: LogIndex,
    /// The term of the last durable entry. Unknown if that entry precedes a snapshot that is being
    /// published.
    last_term: Option<Term>,
    term: Term,
    vote: Option<NodeId>,
}

pub(super) struct World<'a> {
    open: Open<'a>,
    members: Vec<Member>,
    /// The packets in flight, oldest first, each with its sender.
    in_flight: VecDeque<(NodeId, Packet)>,
    now: Instant,
    commands: u64,
    proposals: Vec<Proposal>,
    /// The longest state machine contents seen on any node so far.
    history: String,
}

impl DurableState {
    /// Records the node's durable state after a driver call that ran to completion. At that point
    /// the term and vote are durable if no write is pending.
    fn record(&mut self, node: &Node) {
        self.record_log(node);
        if node.queues().persists == 0 {
            self.term = node.term();
            self.vote = node.vote();
        }
    }

    /// Records the last entry that is certainly durable. Entries that the node is about to truncate
    /// are excluded.
    fn record_log(&mut self, node: &Node) {
        self.last = node.durable().min(node.last().index);
        self.last_term = node.term_at(self.last);
    }

    fn check_survived(self, id: NodeId, node: &Node) -> Checked {
        let violation = |seen| Err(Violation::new(Promise::ReportedIsDurable, seen));

        let last = self.last;
        let recovered = node.last();
        let replaced = self.last_term.zip(node.term_at(last)).is_some_and(|(old, new)| old != new);
        if recovered.index < last || replaced {
            let found = if replaced { "has another entry there" } else { "ends before it" };
            let seen = format!(
                "the driver reported entry {last} of {id} as durable, but after a crash the log \
                 {found} (last entry: {recovered})"
            );
            return violation(seen);
        }

        let forgot = node.term() == self.term && self.vote.is_some() && node.vote() != self.vote;
        if node.term() < self.term || forgot {
            let vote = self.vote.map_or("no vote".to_owned(), |vote| format!("a vote for {vote}"));
            let durable = self.term;
            let found = node.term();
            return violation(format!(
                "the driver reported term {durable} with {vote} as durable on {id}, but after a crash \
                 the node has term {found} and vote {:?}",
                node.vote()
            ));
        }
        Ok(())
    }
}

impl<'a> World<'a> {
    /// Starts three nodes and runs until one of them is leader.
    pub(super) fn start(open: Open<'a>) -> Checked<Self> {
        let now = Instant(1_000_000_000);
        let mut members = Vec::new();
        for id in (1..=3).map(NodeId) {
            let disk = Disk::default();
            let driver = require_ok("the first start of a driver", open(id, disk.clone(), now))?;
            let durable = DurableState::default();
            members.push(Member {
                id,
                disk,
                driver,
                durable,
                survival: LOSE_UNSYNCED,
                is_partitioned: false,
            });
        }

        let mut world = Self {
            open,
            members,
            in_flight: VecDeque::new(),
            now,
            commands: 0,
            proposals: Vec::new(),
            history: String::new(),
        };
        world.run_until("no leader was elected", |world| world.leader().is_some())?;
        Ok(world)
    }

    pub(super) fn step(&mut self, step: Step) -> Checked {
        match step {
            Step::Propose => self.propose()?,
            Step::Run(events) => {
                for _ in 0..events {
                    self.event()?;
                }
            }
            Step::Lose(count) => {
                self.in_flight.drain(..usize::from(count).min(self.in_flight.len()));
            }
            Step::Late => {
                if let Some(next) = self.in_flight.pop_front() {
                    self.in_flight.push_back(next);
                }
            }
            Step::Double => {
                if let Some(next) = self.in_flight.front().cloned() {
                    self.in_flight.push_back(next);
                }
            }
            Step::Cut(id) => {
                if let Some(at) = self.position(NodeId(id)) {
                    self.members[at].is_partitioned = true;
                }
            }
            Step::Heal => {
                for member in &mut self.members {
                    member.is_partitioned = false;
                }
            }
            Step::Crash(id, after, survival) => {
                let Some(at) = self.position(NodeId(id)) else { return Ok(()) };
                self.members[at].survival = survival;
                self.members[at].disk.cut_power(after.into());
                if after == 0 {
                    self.restart(at, None)?;
                }
            }
            Step::CrashTwice(id, after, survival) => {
                let Some(at) = self.position(NodeId(id)) else { return Ok(()) };
                self.members[at].survival = survival;
                self.restart(at, Some(after.into()))?;
            }
        }

        Ok(())
    }

    fn position(&self, id: NodeId) -> Option<usize> {
        self.members.iter().position(|member| member.id == id)
    }

    /// Ends all faults, and checks that all nodes then apply a newly proposed command.
    pub(super) fn heal(mut self) -> Checked {
        for at in 0..self.members.len() {
            self.members[at].is_partitioned = false;
            if self.members[at].disk.is_power_failure_scheduled() {
                self.restart(at, None)?;
            }
        }

        let before = self.commands;
        self.run_until("no new command was applied on all nodes", |world| {
            let done = |member: &Member| highest_command(&member.driver.machine()) > before;
            world.members.iter().all(done)
        })
    }

    /// Runs events until `done` returns `true`, proposing a command at regular intervals. Reports a
    /// liveness violation described by `failure` if the event limit is reached.
    fn run_until(&mut self, failure: &str, done: impl Fn(&Self) -> bool) -> Checked {
        for event in 0..EVENTS_MAX {
            if done(self) {
                return Ok(());
            }
            if (event + 1).is_multiple_of(EVENTS_PER_PROPOSAL) {
                self.propose()?;
            }
            self.event()?;
        }

        let nodes = self.members.iter().map(|member| member.driver.node().status().to_string());
        let nodes = nodes.collect::<Vec<_>>().join("; ");
        Err(Violation::new(
            Promise::GoesOn,
            format!("{failure} within {EVENTS_MAX} events: {nodes}"),
        ))
    }

    fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| self.members[*at].driver.node().role() == Role::Leader;
        let leaders = (0..self.members.len()).filter(leads);
        leaders.max_by_key(|at| self.members[*at].driver.node().term())
    }

    fn propose(&mut self) -> Checked {
        let Some(at) = self.leader() else { return Ok(()) };
        self.commands += 1;
        let command = format!("{}.{} ", self.members[at].id.0, self.commands);
        let payload = command.clone().into();

        let last_before = self.members[at].driver.node().last().index;
        self.drive(at, |driver, now| driver.step(now, Input::Propose(payload)))?;
        let last = self.members[at].driver.node().last().index;
        if last > last_before {
            self.proposals.push(Proposal { command, index: last });
        }
        Ok(())
    }

    /// Advances time, ticks the nodes whose deadline has passed, and delivers the next message if
    /// there is one.
    fn event(&mut self) -> Checked {
        let due = self.members.iter().filter_map(|member| member.driver.node().deadline()).min();
        self.now = if self.in_flight.is_empty() {
            due.unwrap_or(self.now).max(self.now)
        } else {
            self.now.plus(DELAY_NS)
        };

        for at in 0..self.members.len() {
            if self.members[at].driver.node().deadline().is_some_and(|due| due <= self.now) {
                self.drive(at, |driver, now| driver.step(now, Input::Tick))?;
            }
        }

        self.deliver_next()
    }

    /// Delivers the oldest packet in flight, or drops it if either end is partitioned.
    fn deliver_next(&mut self) -> Checked {
        let Some((from, packet)) = self.in_flight.pop_front() else { return Ok(()) };
        let to = match &packet {
            Packet::Letter(Letter::Message(message)) => message.to,
            Packet::Letter(Letter::Snapshot { to, .. }) | Packet::Bytes { to, .. } => *to,
        };

        let connected =
            |id| self.members.iter().any(|member| member.id == id && !member.is_partitioned);
        let Some(at) = self.position(to) else { return Ok(()) };
        if !connected(from) || !connected(to) {
            return Ok(());
        }

        self.drive(at, |driver, now| match packet {
            Packet::Letter(Letter::Message(message)) => driver.step(now, Input::Receive(message)),
            Packet::Letter(Letter::Snapshot { snapshot, data, .. }) => {
                driver.receive_snapshot(now, *snapshot, data)
            }
            Packet::Bytes { bytes, .. } => driver.receive_bytes(now, from, bytes),
        })
    }

    /// Calls `call` on the driver at `at`, then collects its outgoing messages and checks its
    /// state. Restarts the node instead if its power failed during the call.
    fn drive(
        &mut self,
        at: usize,
        call: impl FnOnce(&mut dyn Driver, Instant) -> Result,
    ) -> Checked {
        let member = &mut self.members[at];
        let result = call(&mut *member.driver, self.now);
        if member.disk.has_lost_power() {
            return self.restart(at, None);
        }

        require_ok(&format!("the driver of {}", member.id), result)?;
        if let Some(reason) = member.driver.node().halted() {
            let seen = format!("{} halted: {reason}", member.id);
            return Err(Violation::new(Promise::Works, seen));
        }

        member.durable.record(member.driver.node());
        let letters = member.driver.sent().into_iter().map(Packet::Letter);
        let bytes =
            member.driver.sent_bytes().into_iter().map(|(to, bytes)| Packet::Bytes { to, bytes });
        self.in_flight.extend(letters.chain(bytes).map(|packet| (member.id, packet)));
        self.check_machine(at)
    }

    /// Crashes and restarts the node at `at`, and checks that its durable state survived. If
    /// `second_crash_after` is set, the power fails again after that many disk operations.
    fn restart(&mut self, at: usize, mut second_crash_after: Option<u32>) -> Checked {
        let Member { id, disk, mut driver, mut durable, survival, is_partitioned } =
            self.members.remove(at);
        durable.record_log(driver.node());
        driver.crash();
        // Cut the power before dropping the driver, because a crashed process cannot write in its
        // destructors.
        disk.cut_power(0);
        drop(driver);

        let driver = loop {
            disk.crash(survival);
            if let Some(operations) = second_crash_after.take() {
                disk.cut_power(operations);
            }
            let opened = (self.open)(id, disk.clone(), self.now);
            if !disk.has_lost_power() {
                break opened;
            }
        };
        let driver = driver.map_err(|error| {
            Violation::new(
                Promise::OpensAgain,
                format!("{id} did not start after a crash: {error}"),
            )
        })?;

        durable.check_survived(id, driver.node())?;
        durable.record(driver.node());
        self.members.insert(at, Member { id, disk, driver, durable, survival, is_partitioned });
        self.check_machine(at)
    }

    fn check_machine(&mut self, at: usize) -> Checked {
        let id = self.members[at].id;
        let text = self.members[at].driver.machine();
        let violation = |promise, problem: String| {
            Err(Violation::new(
                promise,
                format!("{id} {problem}; its state machine holds {text:?}"),
            ))
        };

        // Commands that were proposed at the same node must be applied in the order of their
        // proposal.
        let mut seen = BTreeSet::new();
        let mut newest = BTreeMap::new();
        for command in text.split_terminator(' ') {
            if !seen.insert(command) {
                return violation(Promise::AppliedOnce, format!("applied command {command} twice"));
            }

            let Some((proposer, number)) = command.split_once('.') else { continue };
            let number: u64 = number.parse().unwrap_or_default();
            let previous = newest.insert(proposer, number);
            if let Some(before) = previous
                && before > number
            {
                let problem =
                    format!("applied command {proposer}.{before} before the earlier {command}");
                return violation(Promise::AppliedInOrder, problem);
            }
        }

        if !self.history.starts_with(&text) && !text.starts_with(&self.history) {
            let problem =
                format!("diverges from another replica, which applied {:?}", self.history);
            return violation(Promise::SameHistory, problem);
        }
        if text.len() > self.history.len() {
            self.history = text;
            return Ok(());
        }

        let applied = self.members[at].driver.node().applied();
        let missing = |Proposal { command, index }: &&Proposal| {
            *index <= applied && self.history.contains(command) && !text.contains(command)
        };
        if let Some(Proposal { command, .. }) = self.proposals.iter().find(missing) {
            // Every command ends with a space.
            let problem = format!("reported command {command}as applied without applying it");
            return violation(Promise::ReportedIsExecuted, problem);
        }
        Ok(())
    }
}

/// Returns the highest command number in the contents of a state machine, or 0 if it is empty.
fn highest_command(text: &str) -> u64 {
    let numbers = text.split_terminator(' ').filter_map(|command| command.split_once('.'));
    numbers.filter_map(|(_, number)| number.parse().ok()).max().unwrap_or_default()
}
