//! The cluster of a driver test: three drivers, the network between them, and the checks that run
//! after every step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{Input, Instant, LogIndex, Node, NodeId, Role, Term};

use super::{
    super::{Checked, Disk, Promise, Result, Violation, require_ok},
    Driver, Letter, Open, Step,
};

/// The simulated time that the delivery of one message takes, in nanoseconds.
const DELAY_NS: u64 = 500_000;
/// The maximum number of events in which the group must elect a leader, or apply a new command
/// after all faults have ended.
const EVENTS_MAX: u32 = 20_000;

struct Member {
    id: NodeId,
    disk: Disk,
    driver: Box<dyn Driver>,
    /// The state that the driver has reported to the node as durable.
    durable: DurableState,
    /// The argument for [`Disk::crash`] at the next crash, which selects the unsynced changes that
    /// survive.
    survival: u64,
    cut: bool,
}

/// A message, snapshot or byte string in flight between two drivers.
#[derive(Clone)]
enum Packet {
    Letter(Letter),
    Bytes(NodeId, Vec<u8>),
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
    in_flight: VecDeque<(NodeId, Packet)>,
    now: Instant,
    commands: u64,
    /// Proposed commands with the log index at which each was appended. An entry may have been
    /// overwritten since.
    indexes: Vec<(String, LogIndex)>,
    /// The longest state machine contents seen on any node so far.
    history: String,
}

impl DurableState {
    /// Records the node's durable state after a driver call that ran to completion. At that point
    /// the term and vote are durable if no write is pending.
    fn learn(&mut self, node: &Node) {
        self.learn_log(node);
        if node.queues().persists == 0 {
            (self.term, self.vote) = (node.term(), node.vote());
        }
    }

    /// Records the last entry that is certainly durable. Entries that the node is about to truncate
    /// are excluded.
    fn learn_log(&mut self, node: &Node) {
        self.last = node.durable().min(node.last().index);
        self.last_term = node.term_at(self.last);
    }

    fn check_survived(self, id: NodeId, node: &Node) -> Checked {
        let violation = |seen| Err(Violation::new(Promise::ReportedIsDurable, seen));
        let (last, held) = (self.last, node.last());
        let replaced = self.last_term.zip(node.term_at(last)).is_some_and(|(old, new)| old != new);
        if held.index < last || replaced {
            let found = if replaced { "has another entry there" } else { "ends before it" };
            let seen = format!(
                "the driver reported entry {last} of {id} as durable, but after a crash the log \
                 {found} (last entry: {held})"
            );
            return violation(seen);
        }
        let forgot = node.term() == self.term && self.vote.is_some() && node.vote() != self.vote;
        if node.term() < self.term || forgot {
            let vote = self.vote.map_or("no vote".to_owned(), |vote| format!("a vote for {vote}"));
            let (durable, found) = (self.term, node.term());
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
            members.push(Member { id, disk, driver, durable, survival: 0, cut: false });
        }
        let (in_flight, indexes, history) = (VecDeque::new(), Vec::new(), String::new());
        let mut world = Self { open, members, in_flight, now, commands: 0, indexes, history };
        world.run_until("no leader was elected", |world| world.leader().is_some())?;
        Ok(world)
    }

    pub(super) fn step(&mut self, step: Step) -> Checked {
        match step {
            Step::Propose => self.propose(),
            Step::Run(events) => (0..events).try_for_each(|_| self.event()),
            Step::Lose(count) => {
                self.in_flight.drain(..usize::from(count).min(self.in_flight.len()));
                Ok(())
            }
            Step::Late => {
                let next = self.in_flight.pop_front();
                self.in_flight.extend(next);
                Ok(())
            }
            Step::Double => {
                let next = self.in_flight.front().cloned();
                self.in_flight.extend(next);
                Ok(())
            }
            Step::Cut(id) => {
                self.members.iter_mut().filter(|it| it.id.0 == id).for_each(|it| it.cut = true);
                Ok(())
            }
            Step::Heal => {
                self.members.iter_mut().for_each(|member| member.cut = false);
                Ok(())
            }
            Step::Crash(id, after, survival) | Step::CrashTwice(id, after, survival) => {
                let Some(at) = self.members.iter().position(|it| it.id.0 == id) else {
                    return Ok(());
                };
                let (member, after) = (&mut self.members[at], u32::from(after));
                member.survival = survival;
                if matches!(step, Step::CrashTwice(..)) {
                    return self.restart(at, Some(after));
                }
                member.disk.cut_power(after);
                if after == 0 { self.restart(at, None) } else { Ok(()) }
            }
        }
    }

    /// Ends all faults, and checks that all nodes then apply a newly proposed command.
    pub(super) fn heal(mut self) -> Checked {
        for at in 0..self.members.len() {
            self.members[at].cut = false;
            if self.members[at].disk.is_armed() {
                self.restart(at, None)?;
            }
        }
        let before = self.commands;
        self.run_until("no new command was applied on all nodes", |world| {
            let done = |member: &Member| newest(&member.driver.machine()) > before;
            world.members.iter().all(done)
        })
    }

    /// Runs events until `done` returns `true`, proposing a command every 64 events. Reports a
    /// liveness violation described by `failure` if the event limit is reached.
    fn run_until(&mut self, failure: &str, done: impl Fn(&Self) -> bool) -> Checked {
        for event in 0..EVENTS_MAX {
            if done(self) {
                return Ok(());
            }
            if event % 64 == 63 {
                self.propose()?;
            }
            self.event()?;
        }
        let nodes = self.members.iter().map(|it| it.driver.node().status().to_string());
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
        let last = |world: &Self| world.members[at].driver.node().last().index;
        let (before, payload) = (last(self), command.clone().into());
        self.drive(at, |driver, now| driver.step(now, Input::Propose(payload)))?;
        self.indexes.extend((last(self) > before).then(|| (command, last(self))));
        Ok(())
    }

    /// Advances time, ticks the nodes whose deadline has passed, and delivers the next message if
    /// there is one.
    fn event(&mut self) -> Checked {
        let due = self.members.iter().filter_map(|member| member.driver.node().deadline()).min();
        self.now = match self.in_flight.is_empty() {
            true => due.unwrap_or(self.now).max(self.now),
            false => self.now.plus(DELAY_NS),
        };
        for at in 0..self.members.len() {
            if self.members[at].driver.node().deadline().is_some_and(|due| due <= self.now) {
                self.drive(at, |driver, now| driver.step(now, Input::Tick))?;
            }
        }
        let Some((from, letter)) = self.in_flight.pop_front() else { return Ok(()) };
        let to = match &letter {
            Packet::Letter(Letter::Message(message)) => message.to,
            Packet::Letter(Letter::Snapshot { to, .. }) | Packet::Bytes(to, _) => *to,
        };
        let connected = |id| self.members.iter().any(|member| member.id == id && !member.cut);
        let at = self.members.iter().position(|member| member.id == to);
        let Some(at) = at.filter(|_| connected(from) && connected(to)) else { return Ok(()) };
        self.drive(at, |driver, now| match letter {
            Packet::Letter(Letter::Message(message)) => driver.step(now, Input::Receive(message)),
            Packet::Letter(Letter::Snapshot { snapshot, data, .. }) => {
                driver.receive_snapshot(now, *snapshot, data)
            }
            Packet::Bytes(_, bytes) => driver.receive_bytes(now, from, bytes),
        })
    }

    /// Calls `what` on the driver at `at`, then collects its outgoing messages and checks its
    /// state. Restarts the node instead if its power failed during the call.
    fn drive(
        &mut self,
        at: usize,
        what: impl FnOnce(&mut dyn Driver, Instant) -> Result,
    ) -> Checked {
        let member = &mut self.members[at];
        let done = what(&mut *member.driver, self.now);
        if member.disk.is_out() {
            return self.restart(at, None);
        }
        require_ok(&format!("the driver of {}", member.id), done)?;
        if let Some(reason) = member.driver.node().halted() {
            let seen = format!("{} halted: {reason}", member.id);
            return Err(Violation::new(Promise::Works, seen));
        }
        member.durable.learn(member.driver.node());
        let in_flight = member.driver.sent().into_iter().map(Packet::Letter);
        let bytes =
            member.driver.sent_bytes().into_iter().map(|(to, bytes)| Packet::Bytes(to, bytes));
        self.in_flight.extend(in_flight.chain(bytes).map(|post| (member.id, post)));
        self.check_machine(at)
    }

    /// Crashes and restarts the node at `at`, and checks that its durable state survived. If
    /// `again` is set, the power fails a second time after that many disk operations.
    fn restart(&mut self, at: usize, mut again: Option<u32>) -> Checked {
        let Member { id, disk, mut driver, mut durable, survival, cut } = self.members.remove(at);
        durable.learn_log(driver.node());
        driver.crash();
        // Cut the power before dropping the driver, because a crashed process cannot write in its
        // destructors.
        disk.cut_power(0);
        drop(driver);
        let driver = loop {
            disk.crash(survival);
            again.take().into_iter().for_each(|after| disk.cut_power(after));
            let opened = (self.open)(id, disk.clone(), self.now);
            if !disk.is_out() {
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
        durable.learn(driver.node());
        self.members.insert(at, Member { id, disk, driver, durable, survival, cut });
        self.check_machine(at)
    }

    fn check_machine(&mut self, at: usize) -> Checked {
        let (id, text) = (self.members[at].id, self.members[at].driver.machine());
        let violation = |promise, what: String| {
            Err(Violation::new(promise, format!("{id} {what}; its state machine holds {text:?}")))
        };
        // Commands that were proposed at the same node must be applied in the order of their
        // proposal.
        let (mut seen, mut newest) = (BTreeSet::new(), BTreeMap::new());
        for command in text.split_terminator(' ') {
            if !seen.insert(command) {
                return violation(Promise::AppliedOnce, format!("applied command {command} twice"));
            }
            let Some((proposer, number)) = command.split_once('.') else { continue };
            let number: u64 = number.parse().unwrap_or_default();
            if let Some(before) = newest.insert(proposer, number).filter(|it| *it > number) {
                let what =
                    format!("applied command {proposer}.{before} before the earlier {command}");
                return violation(Promise::AppliedInOrder, what);
            }
        }
        if !self.history.starts_with(&text) && !text.starts_with(&self.history) {
            let what = format!("diverges from another replica, which applied {:?}", self.history);
            return violation(Promise::SameHistory, what);
        }
        if text.len() > self.history.len() {
            self.history = text;
            return Ok(());
        }
        let applied = self.members[at].driver.node().applied();
        let missing = |(command, index): &&(String, LogIndex)| {
            *index <= applied && self.history.contains(command) && !text.contains(command)
        };
        if let Some((command, _)) = self.indexes.iter().find(missing) {
            let what = format!("reported command {command}as applied without applying it");
            return violation(Promise::ReportedIsExecuted, what);
        }
        Ok(())
    }
}

/// Returns the highest command number in the contents of a state machine, or 0 if it is empty.
fn newest(text: &str) -> u64 {
    let numbers = text.split_terminator(' ').filter_map(|command| command.split_once('.'));
    numbers.filter_map(|(_, number)| number.parse().ok()).max().unwrap_or_default()
}
