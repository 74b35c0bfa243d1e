//! Performs the steps of a script on a [`Runner`].
//!
//! The interpreter selects messages and writes, and has the loops that move the clock and wait for
//! the cluster to become idle. A runner supplies the nodes and performs single events. The test
//! runner and the simulator therefore agree on the order in which a command does things.

mod messages;
mod time;

use std::fmt;

use raft_core::{LogIndex, LogPosition, Role, Term};

pub use self::{
    messages::stabilize,
    time::{expire, run_for},
};
use super::step::{Action, Step};
use crate::Error;

/// The reason why a command did not complete.
#[derive(Debug)]
pub enum Halt {
    /// The run is over, because a rule was violated.
    Over,
    /// The command does not apply now, for example because it selects no message or write. The
    /// following commands can still run.
    NoMatch(String),
    /// The command cannot be performed, or the test runner has seen a violation.
    Failed(Error),
    /// Only the test runner can do what this phrase describes.
    Unsimulated(&'static str),
}

impl From<String> for Halt {
    fn from(why: String) -> Self {
        Self::Failed(why.into())
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<Halt> for Error {
    fn from(halt: Halt) -> Self {
        match halt {
            Halt::Failed(error) => error,
            other => other.to_string().into(),
        }
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Over => f.write_str("a rule was violated"),
            Self::NoMatch(why) => f.write_str(why),
            Self::Failed(error) => error.fmt(f),
            Self::Unsimulated(what) => {
                write!(f, "only the test runner of raft-core supports {what}")
            }
        }
    }
}

/// The result of a command, or of a part of one.
pub type PlayResult<T = ()> = Result<T, Halt>;

/// A test for the messages that a command drops instead of delivering them.
pub type Losses<'a, R> = &'a dyn Fn(&R, &<R as Runner>::Message) -> bool;

/// How often the loops of the interpreter repeat before a command fails.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The ticks for which `expire` waits for its timeout.
    pub timeout_ticks: usize,
    /// The ticks while the clock advances to a given time.
    pub advance_ticks: usize,
    /// The iterations of each loop that waits for the cluster to become idle.
    pub rounds: usize,
}

/// The values of a node that change when its timeouts fire.
#[derive(Clone, Copy, Debug)]
pub struct NodeState {
    /// The node's role.
    pub role: Role,
    /// The node's current term.
    pub term: Term,
    /// A number that changes whenever the node starts a round of Pre-Vote.
    pub pre_vote_round: u64,
    /// A number that grows whenever the node starts a round of appends.
    pub append_round: u64,
    /// Whether the node has halted, although its server is still running.
    pub has_halted: bool,
}

/// A message in flight, which waits for a command.
pub trait QueuedMessage: Clone {
    /// Returns the ids of the sender and the receiver.
    fn ends(&self) -> (u64, u64);

    /// Returns the name that scripts use for this kind of message, such as `RequestVote`.
    fn kind(&self) -> &'static str;

    /// Returns the kind, the term and other fields, as `net` prints them.
    fn describe(&self) -> String;

    /// Returns whether `hold` has set the message aside.
    fn is_held(&self) -> bool;

    /// Sets the message aside, or releases it.
    fn set_held(&mut self, is_held: bool);

    /// Returns the copy that `duplicate` queues.
    #[must_use]
    fn duplicate(&self) -> Self {
        self.clone()
    }

    /// Returns the time of arrival, which applies while the runner [is timed](Runner::is_timed).
    fn due(&self) -> u64 {
        0
    }
}

/// The nodes, disks and network on which a script runs. Servers are given by their ids, and times
/// are in nanoseconds on the script's clock.
///
/// Each method that gives a node an input also completes the work that follows by itself, such as
/// the writes of an automatic disk. The provided methods suit `raft-core` without faults or delays.
pub trait Runner: Sized {
    /// A message in flight.
    type Message: QueuedMessage;
    /// The handle of a pending write.
    type Write: Copy;

    /// The output of `net` if no message is in flight.
    const NO_MESSAGES: &'static str;

    /// Returns the limits for the loops of the interpreter.
    fn limits(&self) -> Limits;

    /// Performs a command that needs no interpretation.
    fn act(&mut self, action: &Action) -> PlayResult;

    /// Prints the output of a command that inspects the cluster.
    fn print(&mut self, lines: Vec<String>);

    /// Returns the ids of all servers in ascending order.
    fn ids(&self) -> Vec<u64>;

    /// Returns whether server `id` is running.
    fn is_running(&self, id: u64) -> bool;

    /// Fails unless node `id` can process an input now.
    fn require_awake(&self, id: u64) -> PlayResult;

    /// Returns the state of node `id`.
    fn state(&self, id: u64) -> PlayResult<NodeState>;

    /// Returns the positions in the log of `id`, from its snapshot on if it has compacted its log.
    fn log(&self, id: u64) -> PlayResult<Vec<LogPosition>>;

    /// Returns the time.
    fn now(&self) -> u64;

    /// Moves the clock without ticking any node.
    fn set_now(&mut self, now: u64);

    /// Returns the time at which node `id` needs its next tick, which may be in the past.
    fn deadline(&self, id: u64) -> Option<u64>;

    /// Moves the clock to `due`, unless that is in the past, and ticks node `id`.
    fn tick_at(&mut self, id: u64, due: u64) -> PlayResult;

    /// Returns the pending writes of `id`, oldest first. Fails if they cannot complete now.
    fn pending_writes(&self, id: u64) -> PlayResult<Vec<Self::Write>>;

    /// Returns the write of `id` that can complete first, and the time from which it can.
    fn next_write(&self, id: u64) -> Option<(u64, Self::Write)>;

    /// Completes and acknowledges a write of `id`.
    fn complete_write(&mut self, id: u64, write: Self::Write) -> PlayResult;

    /// Returns the messages in flight, oldest first.
    fn flights(&self) -> &[Self::Message];

    /// Returns the messages in flight for modification.
    fn flights_mut(&mut self) -> &mut Vec<Self::Message>;

    /// Passes a message, which is no longer in flight, to its receiver.
    fn deliver(&mut self, message: Self::Message) -> PlayResult;

    /// Drops every message that is sent over these links from now on.
    fn cut(&mut self, links: &[(u64, u64)]);

    /// Completes one transfer of a snapshot among `nodes`. Returns whether there was one.
    fn ship_among(&mut self, nodes: &[u64]) -> PlayResult<bool>;

    /// Returns whether messages arrive at their [times](QueuedMessage::due), and not oldest first.
    fn is_timed(&self) -> bool {
        false
    }

    /// Returns the time of the next event that waits for no command, such as the end of a fault.
    fn next_event_at(&self) -> Option<u64> {
        None
    }

    /// Moves the clock to the time of that event, and handles the event.
    fn handle_next_event(&mut self) -> PlayResult {
        Ok(())
    }

    /// If `message` rejects an append, returns how many such messages [`stabilize`] delivers on its
    /// link. `None` means that there is no limit.
    fn rejections_max(&self, _message: &Self::Message) -> Option<u64> {
        None
    }

    /// Lets `nodes` finish all work that needs no timeout.
    fn settle(&mut self, nodes: &[u64], is_lost: Losses<'_, Self>) -> PlayResult {
        stabilize(self, nodes, is_lost)
    }

    /// Makes `voters` willing to vote, after `elect` has tried elections in vain.
    fn prepare_voters(&mut self, _voters: &[u64]) -> PlayResult {
        Ok(())
    }
}

/// Performs one command.
pub fn perform<R: Runner>(runner: &mut R, step: &Step) -> PlayResult {
    match step {
        Step::Expire(node, timeout) => expire(runner, *node, *timeout),
        Step::Advance(nanos) => time::advance_to(runner, runner.now().saturating_add(*nanos)),
        Step::Wait(nanos) => time::wait(runner, *nanos),
        Step::Run { nanos, nodes } => run_for(runner, *nanos, nodes),
        Step::Elect { node, with, votes_only } => {
            time::elect(runner, *node, with.as_deref(), *votes_only)
        }
        Step::Messages(handling, pattern) => messages::handle(runner, *handling, pattern),
        Step::Stabilize(nodes) => runner.settle(nodes, &|_, _| false),
        Step::Cut(links) => {
            runner.cut(links);
            Ok(())
        }
        Step::Isolate(nodes) => {
            messages::isolate(runner, nodes);
            Ok(())
        }
        Step::Net => {
            messages::print(runner);
            Ok(())
        }
        Step::Sync { node, nth } => {
            let writes = select_writes(runner, *node, *nth)?;
            writes.into_iter().try_for_each(|write| runner.complete_write(*node, write))
        }
        Step::Log { nodes, upto } => print_logs(runner, nodes, *upto),
        Step::Act(Action::Restart { node, .. }) if runner.is_running(*node) => {
            Err(Halt::from(format!("n{node} is running; stop it with `power-loss n{node}` first")))
        }
        Step::Act(action) => runner.act(action),
    }
}

/// Returns the writes of `id` that are pending now, or only the `nth`, counting from 0. The writes
/// that they trigger need another command.
pub fn select_writes<R: Runner>(
    runner: &R,
    id: u64,
    nth: Option<usize>,
) -> PlayResult<Vec<R::Write>> {
    let pending = runner.pending_writes(id)?;
    if pending.is_empty() {
        return Err(Halt::NoMatch(format!("n{id} has no pending write to sync")));
    }

    let Some(nth) = nth else { return Ok(pending) };
    let write = pending.get(nth).ok_or_else(|| {
        Halt::NoMatch(format!(
            "n{id} has no pending write number {}; it has {} pending writes",
            nth + 1,
            pending.len()
        ))
    })?;
    Ok(vec![*write])
}

/// Prints the terms of the entries of each of `nodes`.
fn print_logs(runner: &mut impl Runner, nodes: &[u64], upto: Option<LogIndex>) -> PlayResult {
    let mut lines = Vec::new();
    for id in nodes {
        let log = runner.log(*id)?;
        let from = match log.first() {
            Some(first) if first.index.0 > 1 => format!(" from {}:", first.index),
            _ => String::new(),
        };

        let shown = log.iter().filter(|position| upto.is_none_or(|upto| position.index <= upto));
        let terms: Vec<String> = shown.map(|position| position.term.to_string()).collect();
        lines.push(format!("n{id} log{from} {}", terms.join(",")).trim_end().to_owned());
    }

    runner.print(lines);
    Ok(())
}
