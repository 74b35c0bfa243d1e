//! Exports a run of `raft-core` as an editable scenario script.
//!
//! A script has its own network and disks. The export therefore preserves the client requests,
//! operator requests, faults and elections with their times, but not the delays or order of
//! messages. `cargo bless` fills in the expected output. Events that the script language cannot
//! express become comments. A run that began with a script is exported with that script as it was
//! written.

mod syntax;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use raft_json::Value;

use super::{Refused, Run};
use crate::{
    explain::evidence::{self, Evidence, OperationStep},
    outcome::{Line, Verdict},
    process::{Process, core::Core},
    schedule::{ClientOp, Fault},
    story::{
        self,
        cluster::{Cluster, Role},
        words,
    },
    units::Ns,
    workload::kv::Call,
    world::script::{END, EVENT},
};

const NS_PER_MS: Ns = 1_000_000;

/// Converts `run` into an editable test script that repeats its requests and faults.
///
/// # Errors
/// Fails if the run is more than a stored script and did not use the system `core`, because the
/// export uses commands such as `campaign` that other systems lack.
pub(super) fn script(run: &Run<'_>) -> Result<String, Refused> {
    let stored = run.schedule.script.clone();
    let original = stored.as_ref().map(|script| script.lines.join("\n") + "\n");
    let lines = &run.outcome.trace;
    let is_end = |line: &Line| line.ev == EVENT && line.rest.get("step") == Some(&END.into());
    let continues = stored.is_some_and(|script| script.continues);
    let end = if continues { lines.iter().position(is_end) } else { None };
    if let (Some(original), None) = (&original, end) {
        return Ok(original.clone());
    }

    let core = Core::NAME;
    let other = run.system.name;
    if other != core {
        return Err(Refused(format!(
            "only runs of `{core}` can be exported as a script, but this run uses `{other}`; pass --system \
             {core} to replay it on that system"
        )));
    }

    let mut script = Script {
        text: head(run),
        block: Vec::new(),
        now: 0,
        cuts: Vec::new(),
        running: (1..=u64::from(run.schedule.plan.nodes())).collect(),
        cluster: Cluster::default(),
        requests: story::client_requests(run.schedule, lines),
    };
    for (place, line) in lines.iter().enumerate() {
        script.event(place, line);
        if end == Some(place)
            && let Some(original) = &original
        {
            script.restart_after(original, line.t);
        }
    }

    Ok(script.finish(lines.last().map_or(0, |line| line.t)))
}

/// Returns the script's opening comment and its `cluster` command.
fn head(run: &Run<'_>) -> String {
    let plan = &run.schedule.plan;
    let (summary, id) = match &run.outcome.verdict {
        Verdict::Violation(violation) => {
            (story::rules::describe(violation.rule).broken, violation.rule.id())
        }
        Verdict::Panic { .. } => ("a node panicked", "nothing-lost"),
        _ => ("no rule was broken", "election-safety"),
    };

    let list = |nodes: core::ops::RangeInclusive<u32>| {
        nodes.map(|node| node.to_string()).collect::<Vec<_>>().join(",")
    };
    let spares = list(plan.voters + 1..=plan.nodes());
    let blank = if spares.is_empty() { String::new() } else { format!(" blank=({spares})") };

    format!(
        "# Exported from a simulator run in which {summary} (inv:{id}).\n\
         # Messages have no latency in a script, and {} {}s were omitted.\n\
         # Where order matters, add `deliver` and `sync`. `cargo bless` fills in the output.\n\
         cluster nodes=({}){blank}{}\n----\n\n",
        run.schedule.exceptions.len(),
        run.schedule.exception_noun(),
        list(1..=plan.voters),
        syntax::options(plan),
    )
}

struct Script<'a> {
    text: String,
    /// The lines of the current block: comments first, then commands.
    block: Vec<String>,
    /// The simulated time that the script has reached.
    now: Ns,
    cuts: Vec<Cut>,
    /// The nodes that are running at this point of the script.
    running: BTreeSet<u64>,
    cluster: Cluster,
    requests: BTreeMap<usize, &'a ClientOp>,
}

impl Script<'_> {
    /// Replaces everything so far with the `original` script, which has run until `at`.
    fn restart_after(&mut self, original: &str, at: Ns) {
        self.text = format!("{}\n\n", original.trim_end());
        self.block = vec!["heal".to_owned()];
        self.now = at;
    }

    /// Advances to the time `end`, and returns the text of the script.
    fn finish(mut self, end: Ns) -> String {
        self.advance_to(end);
        self.flush();
        for comment in &self.block {
            self.text.push_str(&format!("{comment}\n"));
        }
        self.text
    }

    /// Starts a new block with `text` as a comment.
    fn comment(&mut self, text: &str) {
        self.flush();
        self.block.extend(words::printable(text).lines().map(|line| format!("# {line}")));
    }

    /// Writes the current block if it contains a command.
    fn flush(&mut self) {
        if self.block.iter().any(|line| !line.starts_with('#')) {
            let _ = write!(self.text, "{}\n----\n\n", self.block.join("\n"));
            self.block.clear();
        }
    }

    /// Advances the script to time `at`, in whole milliseconds, and heals the links whose
    /// partitions end by then.
    fn advance_to(&mut self, at: Ns) {
        while let Some(until) = self.cuts.iter().map(|cut| cut.until).min()
            && until <= at
        {
            self.run_until(until);

            // `heal` restores every link, so the remaining ones must be cut again.
            self.cuts.retain(|cut| cut.until > until);
            self.block.push("heal".to_owned());
            self.block.extend(self.cuts.iter().map(Cut::command));
        }
        self.run_until(at);
    }

    fn run_until(&mut self, at: Ns) {
        let at = at / NS_PER_MS * NS_PER_MS;
        if at > self.now {
            self.block.push(format!("run {}ms", (at - self.now) / NS_PER_MS));
            self.now = at;
        }
    }

    /// Advances to the time of `line` and appends `command`.
    fn command(&mut self, line: &Line, command: String) {
        self.advance_to(line.t);
        self.block.push(command);
    }

    fn event(&mut self, place: usize, line: &Line) {
        let n = line.n;
        let before = self.cluster.node(n);
        let leaders = self.cluster.nodes.iter().filter(|(_, node)| node.role == Role::Leader);
        let leader = leaders.max_by_key(|(_, node)| node.term).map(|(node, _)| *node);
        self.cluster.take(place, line);
        let now = self.cluster.node(n);

        let accepted = evidence::of_kind(&line.rest, "operation").any(|fact| {
            matches!(fact, Evidence::Operation { step: OperationStep::Accepted { .. }, .. })
        });
        match line.ev.as_str() {
            "boot" if before.boots > 0 => {
                let was_down = self.running.insert(n);
                if !was_down {
                    self.command(line, format!("power-loss n{n} keep=all"));
                }
                self.command(line, format!("restart n{n}"));
            }
            // Export only accepted requests, because a rejected one is retried.
            "request" if accepted => {
                let op = line.rest.get("op").and_then(Value::as_u64).unwrap_or(0);
                let command = match self.requests.get(&place) {
                    Some(ClientOp { call: Call::Get { .. }, how, .. }) => {
                        format!("read n{n}{}", syntax::level(how.level))
                    }
                    _ => format!("propose n{n} op{op}"),
                };
                self.command(line, command);
            }
            "fault" => self.fault(line, leader),
            _ => {}
        }

        for fact in evidence::of_kind(&line.rest, "down") {
            if let Evidence::Down { n: node, has_lost_writes } = fact {
                let was_up = self.running.remove(&node);
                if was_up {
                    let keep = if has_lost_writes { "0" } else { "all" };
                    self.command(line, format!("power-loss n{node} keep={keep}"));
                }
            }
        }

        if now.role == Role::Leader && (before.role != Role::Leader || now.term != before.term) {
            self.comment(&format!("n{n} becomes leader of term {}", now.term));
            self.command(line, format!("campaign n{n}"));
            self.block.push("stabilize".to_owned());
        }
    }

    /// Exports the fault of `line`. `leader` is the node that led before the fault.
    fn fault(&mut self, line: &Line, leader: Option<u64>) {
        let value = line.rest.get("fault").unwrap_or(&Value::Null);
        let Some(fault) = Fault::of_value(value) else {
            self.comment(&format!("omitted because scripts cannot express it: {value}"));
            return;
        };

        self.comment(&words::fault(value));
        match &fault {
            Fault::Operate { node, what } => {
                let target = if *node == Fault::TO_LEADER { leader } else { Some(*node) };
                let Some(target) = target.filter(|target| self.running.contains(target)) else {
                    self.comment("omitted because the target node is down or there is no leader");
                    return;
                };

                let term = self.cluster.node(target).term;
                match syntax::operation(target, what, term) {
                    Some(command) => self.command(line, command),
                    None => self.comment("omitted because scripts cannot express it"),
                }
            }
            Fault::Cut { links, for_ns, .. } => {
                let until = line.t.saturating_add(*for_ns);
                let cuts: Vec<Cut> = match leader {
                    Some(leader) if links.is_empty() => vec![Cut::isolating(leader, until)],
                    _ => links.iter().map(|&(from, to)| Cut { from, to, until }).collect(),
                };
                for cut in cuts {
                    self.command(line, cut.command());
                    self.cuts.push(cut);
                }
            }
            // The crash is exported when the trace reports that the node is down.
            Fault::Kill { .. } | Fault::PowerLoss { .. } => {}
            _ => self.comment("omitted because scripts cannot express it"),
        }
    }
}

/// A link that is cut. A link from a node to itself means that the node is isolated.
struct Cut {
    from: u64,
    to: u64,
    /// The time at which the link heals.
    until: Ns,
}

impl Cut {
    const fn isolating(node: u64, until: Ns) -> Self {
        Self { from: node, to: node, until }
    }

    fn command(&self) -> String {
        let Self { from, to, .. } = self;
        if from == to { format!("isolate n{from}") } else { format!("cut n{from}->n{to}") }
    }
}
