//! The commands that the simulator supports, as typed steps.

use raft_core::{
    Capacity, DisableReason, Entries, Input, LogIndex, NodeId, ReadLevel, Term, TransferRequest,
};

use super::{
    parse::{Args, duration, list, node, number, option, strip_parentheses, switch},
    pattern::{Pattern, link},
    scenario::Setup,
    verb::{
        client::read_level, cluster::kept_writes, inspect::kinds, operator::read_change,
        storage::write_number,
    },
    words::entries_after,
};

/// The meaning of one command. Nodes are given by their ids, which have been checked to exist,
/// except those inside a configuration change.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the arguments that the manual describes")]
pub enum Step {
    /// `cluster`.
    Start,
    /// `drive`.
    Drive { nodes: Vec<u64>, auto_disk: bool },
    /// `boot`. A value that is `None` stays as it is on the disk.
    Boot { node: u64, term: Option<Term>, vote: Option<Option<NodeId>>, log: Option<Entries> },
    /// `power-loss`.
    PowerLoss { node: u64, keep: u64 },
    /// `restart`.
    Restart(u64),
    /// `expire`.
    Expire(u64, Timeout),
    /// `advance`, in nanoseconds.
    Advance(u64),
    /// `wait`, in nanoseconds.
    Wait(u64),
    /// `tick`.
    Tick(u64),
    /// `clock`, with the offset in nanoseconds.
    Clock { node: u64, ahead: u64 },
    /// A command that selects messages in flight.
    Messages(Handling, Pattern),
    /// `cut`, with each link as a sender and a receiver.
    Cut(Vec<(u64, u64)>),
    /// `isolate`.
    Isolate(Vec<u64>),
    /// `heal`.
    Heal,
    /// `sync`. `nth` counts from 0.
    Sync { node: u64, nth: Option<usize> },
    /// `propose`.
    Propose { node: u64, count: u64 },
    /// `read`.
    Read { node: u64, count: u64, level: Option<ReadLevel> },
    /// A request of an operator, such as `change` or `transfer`.
    Operate(u64, Input),
    /// `stabilize`.
    Stabilize(Vec<u64>),
    /// `elect`.
    Elect { node: u64, with: Option<Vec<u64>> },
    /// `run`.
    Run { nanos: u64, nodes: Vec<u64> },
    /// `log`.
    Log(Vec<u64>),
    /// `show`.
    Show { node: u64, fields: Vec<String> },
    /// `status`.
    Status(Vec<u64>),
    /// `net`.
    Net,
    /// A command that only prints details of `raft-core`, such as `progress`.
    Details,
    /// A command that changes nothing in the simulator, such as `mute`, or has only an extension.
    Nothing,
}

/// The argument of `expire`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The election timeout.
    Election,
    /// The leader's heartbeat interval.
    Heartbeat,
    /// The next deadline, whatever it is for.
    Next,
}

/// The action that a command applies to the messages that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant is the command of the same name")]
pub enum Handling {
    Deliver,
    Drop,
    Duplicate,
    Reorder,
    Hold,
    Release,
}

/// The largest number of reads in one command.
const READS_MAX: u64 = 1_000;
/// The largest value of `term=` in `boot` and of `min-term=` in `campaign`.
const TERM_MAX: u64 = u32::MAX as u64;
/// The longest time that one command can let pass, which is a day.
const NANOS_MAX: u64 = 86_400_000_000_000;

/// Reads the arguments of the command `name`, which must exist.
pub(super) fn read(name: &str, args: &mut Args<'_>, setup: &Setup) -> Result<Step, String> {
    let servers = Servers(setup.nodes);

    Ok(match name {
        "boot" => boot(servers, args)?,
        "power-loss" => Step::PowerLoss { node: servers.next(args)?, keep: kept_writes(args)? },
        "restart" => Step::Restart(servers.next(args)?),
        "expire" => Step::Expire(servers.next(args)?, timeout(args)?),
        "advance" => Step::Advance(nanos(args)?),
        "wait" => Step::Wait(nanos(args)?),
        "tick" => Step::Tick(servers.next(args)?),
        "clock" => {
            let ahead = span(args.value("ahead").ok_or("ahead= is missing")?)?;
            Step::Clock { node: servers.next(args)?, ahead }
        }
        "deliver" => messages(Handling::Deliver, servers, args)?,
        "drop" => messages(Handling::Drop, servers, args)?,
        "duplicate" => messages(Handling::Duplicate, servers, args)?,
        "reorder" => messages(Handling::Reorder, servers, args)?,
        "hold" => messages(Handling::Hold, servers, args)?,
        "release" => messages(Handling::Release, servers, args)?,
        "cut" => cut(servers, args)?,
        "isolate" => Step::Isolate(servers.list(args.word("nodes")?)?),
        "heal" => Step::Heal,
        "sync" => Step::Sync { node: servers.next(args)?, nth: write_number(args)? },
        "propose" => propose(servers, args)?,
        "read" => Step::Read {
            node: servers.next(args)?,
            count: args.get("count", 1, |text| at_most(text, READS_MAX))?,
            level: args.optional("level", read_level)?,
        },
        "change" | "transfer" | "cancel-transfer" | "campaign" | "step-down" | "forget-leader"
        | "eligibility" | "snapshot" | "capacity" | "unreachable" | "disable" | "enable"
        | "shutdown" => Step::Operate(servers.next(args)?, request(name, args, setup)?),
        "stabilize" => Step::Stabilize(servers.list(args.next().unwrap_or("all"))?),
        "elect" => Step::Elect {
            node: servers.next(args)?,
            with: args.optional("with", |text| servers.list(text))?,
        },
        "run" => {
            Step::Run { nanos: nanos(args)?, nodes: servers.list(args.next().unwrap_or("all"))? }
        }
        "log" => Step::Log(servers.list(args.word("a node or all")?)?),
        "show" => Step::Show { node: servers.next(args)?, fields: words(args, "a field")? },
        "status" => Step::Status(servers.list(args.word("a node or all")?)?),
        "net" => Step::Net,
        "disk" => servers.list(args.word("a node or all")?).map(|_| Step::Details)?,
        "progress" | "deadline" => servers.next(args).map(|_| Step::Details)?,
        "rejected" => servers.next(args).and(words(args, "a reason")).map(|_| Step::Details)?,
        "mute" | "unmute" => kinds(args).map(|_| Step::Nothing)?,
        _ => return Err(format!("`{name}` cannot be used here")),
    })
}

/// The number of servers of a scenario, against which every node id is checked.
#[derive(Clone, Copy)]
pub(super) struct Servers(pub(super) u64);

impl Servers {
    pub(super) fn check(self, id: u64) -> Result<u64, String> {
        if !(1..=self.0).contains(&id) {
            return Err(format!("there is no n{id}; the servers are n1 to n{}", self.0));
        }
        Ok(id)
    }

    fn parse_node(self, text: &str) -> Result<u64, String> {
        self.check(node(text)?)
    }

    pub(super) fn next(self, args: &mut Args<'_>) -> Result<u64, String> {
        self.check(args.node()?)
    }

    /// Parses a list of nodes, or `all`.
    pub(super) fn list(self, text: &str) -> Result<Vec<u64>, String> {
        self.side(if text == "all" { None } else { Some(list(node)(text)?) })
    }

    /// Checks the nodes on one side of a link. `None` means all nodes.
    fn side(self, ids: Option<Vec<u64>>) -> Result<Vec<u64>, String> {
        let ids = ids.unwrap_or_else(|| (1..=self.0).collect());
        ids.into_iter().map(|id| self.check(id)).collect()
    }
}

pub(super) fn at_most(text: &str, max: u64) -> Result<u64, String> {
    let value = number(text)?;
    if value > max {
        return Err(format!("expected at most {max}, found {text}"));
    }
    Ok(value)
}

fn read_term(text: &str) -> Result<Term, String> {
    at_most(text, TERM_MAX).map(Term)
}

pub(super) fn nanos(args: &mut Args<'_>) -> Result<u64, String> {
    span(args.word("a duration")?)
}

pub(super) fn span(text: &str) -> Result<u64, String> {
    let nanos = duration(text)?;
    if nanos > NANOS_MAX {
        return Err(format!("expected at most 86400s, found {text}"));
    }
    Ok(nanos)
}

/// Consumes the remaining positional arguments, of which there must be at least one.
fn words(args: &mut Args<'_>, expected: &str) -> Result<Vec<String>, String> {
    let first = args.word(expected)?;
    Ok([first].into_iter().chain(std::iter::from_fn(|| args.next())).map(str::to_owned).collect())
}

pub(super) fn timeout(args: &mut Args<'_>) -> Result<Timeout, String> {
    match args.word("election, heartbeat or next")? {
        "election" => Ok(Timeout::Election),
        "heartbeat" => Ok(Timeout::Heartbeat),
        "next" => Ok(Timeout::Next),
        other => Err(format!("expected election, heartbeat or next, found {other:?}")),
    }
}

pub(super) fn capacity(args: &mut Args<'_>) -> Result<Capacity, String> {
    match args.word("all, config-only or none")? {
        "all" => Ok(Capacity::All),
        "config-only" => Ok(Capacity::ConfigOnly),
        "none" => Ok(Capacity::None),
        other => Err(format!("expected all, config-only or none, found {other:?}")),
    }
}

fn messages(handling: Handling, servers: Servers, args: &mut Args<'_>) -> Result<Step, String> {
    let pattern = Pattern::read(args)?;
    for id in pattern.nodes() {
        servers.check(id)?;
    }
    Ok(Step::Messages(handling, pattern))
}

fn cut(servers: Servers, args: &mut Args<'_>) -> Result<Step, String> {
    let (from, to) = link(args.word("a link such as n1->n2")?)?;
    let senders = servers.side(from)?;
    let receivers = servers.side(to)?;

    let links = senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to)));
    Ok(Step::Cut(links.collect()))
}

fn propose(servers: Servers, args: &mut Args<'_>) -> Result<Step, String> {
    let node = servers.next(args)?;
    let count = std::iter::from_fn(|| args.next()).count() as u64;
    if count == 0 && !args.has("size") {
        return Err("missing argument: expected a command to propose".to_owned());
    }
    Ok(Step::Propose { node, count })
}

fn boot(servers: Servers, args: &mut Args<'_>) -> Result<Step, String> {
    let node = servers.next(args)?;
    let term = args.optional("term", read_term)?;
    let voter = |text: &str| servers.parse_node(text).map(NodeId);
    let vote = args.optional("vote", option(voter))?;
    let log = args.optional("log", |log| entries_after(LogIndex::ZERO, strip_parentheses(log)))?;
    Ok(Step::Boot { node, term, vote, log })
}

/// Reads the arguments that follow the node in the operator command `name`.
fn request(name: &str, args: &mut Args<'_>, setup: &Setup) -> Result<Input, String> {
    let servers = Servers(setup.nodes);
    Ok(match name {
        "change" => {
            Input::ChangeConfig(Box::new(read_change(args, || Ok(setup.options.settings()))?))
        }
        "transfer" => Input::TransferLeader(TransferRequest {
            to: args.get("to", None, option(|text| servers.parse_node(text).map(NodeId)))?,
            replace: args.take_word("replace"),
        }),
        "campaign" => Input::Campaign { min_term: args.get("min-term", Term::ZERO, read_term)? },
        "eligibility" => {
            let priority = args.value("priority").ok_or("priority= is missing")?;
            let priority = at_most(priority, u8::MAX.into())? as u8;
            Input::SetEligibility { priority, can_lead: args.get("lead", true, switch)? }
        }
        "capacity" => Input::Capacity(capacity(args)?),
        "unreachable" => Input::Unreachable(NodeId(servers.next(args)?)),
        "disable" => Input::Disable(DisableReason::Operator(0)),
        "enable" => Input::Enable,
        "shutdown" => Input::Shutdown,
        "cancel-transfer" => Input::CancelTransfer,
        "step-down" => Input::StepDown,
        "forget-leader" => Input::ForgetLeader,
        // Only `snapshot` is left among the commands that `read` passes.
        _ => Input::TakeSnapshot,
    })
}
