//! Explains a run in sentences: the events that led to a failure, and the invariant that was
//! violated.
//!
//! A trace has thousands of lines. This module selects the few that are relevant, describes them in
//! Raft terms, and ends with the invariant. The result is called a *story* in the API and is saved
//! as `story.txt`.
//!
//! | module | purpose |
//! | --- | --- |
//! | `cluster`, `logs` | reconstruct each node's role, term, log and disk after each event |
//! | `knowledge` | accumulates the evidence of the trace |
//! | `actions` | translates events into protocol-level actions, with the next five modules |
//! | `changes`, `facts`, `steps`, `notes` | describe changes of state, messages, other steps of nodes, and the rest |
//! | `clients` | identifies client operations |
//! | `tag` | marks the actions that need special treatment |
//! | `shape` | recognizes the repetitions of an action |
//! | `flaws` | recognizes steps that Raft does not allow |
//! | `groups` | extracts the steps of a named group |
//! | `history`, `traffic` | keep the past states and messages of all nodes |
//! | `obstacles`, `faults` | reconstruct and describe the real effects of faults |
//! | `outage` | explains the periods in which no write could commit |
//! | `stall`, `unfinished`, `requests`, `ignored` | diagnose a lack of progress |
//! | `answers` | names the nodes that served an operation |
//! | `failure`, `circumstance` | derive the cause that identifies a failure |
//! | `focus` | follows the facts of a failure back to their causes |
//! | `choose` | selects the actions that involve those causes |
//! | `cause` | names the step that has caused a failure, and its input |
//! | `conclusion` | states the rule, the cause and the final state |
//! | `compose` | puts the parts together |
//! | `sentences` | formats the selected actions |
//! | `columns` | draws the node diagram next to the sentences |
//! | `lines` | wraps long lines |
//! | `rules` | describes each invariant in plain words |
//! | `words` | formats times, nodes, faults and operations |

mod account;
mod actions;
mod answers;
mod cause;
mod changes;
mod choose;
mod circumstance;
mod clients;
pub mod cluster;
mod columns;
mod compose;
mod conclusion;
mod facts;
mod failure;
pub(crate) mod faults;
mod flaws;
mod focus;
mod groups;
mod history;
mod ignored;
mod knowledge;
pub mod lines;
mod logs;
mod notes;
mod obstacles;
mod outage;
mod requests;
mod sentences;
mod shape;
mod stall;
mod steps;
mod tag;
mod traffic;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};

pub use account::{Account, Sentence};
use actions::{Action, Kind, Narrator};
pub(crate) use circumstance::Circumstance;
use cluster::NodeNow;
use columns::Columns;
pub(crate) use compose::Explanation;
use compose::compose;
pub use failure::Failure;
pub(crate) use failure::{Cause, Signature};
use raft_json::Value;
pub use raft_sim_engine::explain::{rules, words};
use sentences::{add, sentence};

use crate::{
    oracle::{Defect, Rule},
    outcome::{Line, RunOutcome, Verdict},
    schedule::{ClientOp, Schedule},
    trace::record::Trace,
    units::Ns,
};

/// The level of detail of an explanation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only the most relevant actions, on about one screen.
    Short,
    /// Up to about 100 actions, including less relevant ones.
    Long,
}

/// Describes a run: its setup, statistics, key events, verdict and digest. `outcome` must come from
/// running `schedule` with a trace.
#[must_use]
pub fn tell(schedule: &Schedule, outcome: &RunOutcome) -> String {
    let name = schedule.token.as_deref().unwrap_or("a schedule without a seed token");
    let mut text = format!("{} on {name}\n{}\n", schedule.system, describe_setup(schedule));
    add(&mut text, &describe_statistics(outcome));

    match of_failure(schedule, outcome) {
        Some(story) => text.push_str(&story),
        None => {
            text.push_str(&story(schedule, &outcome.trace, None, Detail::Short));
            add(&mut text, &format!("\n{}", verdict(&outcome.verdict)));
        }
    }
    add(&mut text, &format!("digest {:016x}", outcome.digest));
    text
}

fn describe_statistics(outcome: &RunOutcome) -> String {
    let stats = &outcome.stats;
    let events = words::count(stats.events, "event");
    let duration = words::time(stats.virtual_ns);
    // The other counts are lost with the world that panicked or hung.
    if matches!(outcome.verdict, Verdict::Panic { .. }) {
        return format!("{events} in {duration}\n");
    }

    format!(
        "{events} in {duration}: {} in {}, {} of {} client operations ended with unknown outcome\n",
        words::count(stats.commits, "commit"),
        words::count(stats.terms, "term"),
        stats.unknown_ops,
        stats.ops
    )
}

/// Returns a short explanation of a run that violated an invariant, panicked or hung. Returns
/// `None` for any other verdict.
#[must_use]
pub fn of_failure(schedule: &Schedule, outcome: &RunOutcome) -> Option<String> {
    let failure = match &outcome.verdict {
        Verdict::Violation(violation) => Failure::from(violation),
        Verdict::Panic { message, is_hang, node, event, .. } => {
            Failure::of_crash(message, *is_hang, *node, *event)
        }
        _ => return None,
    };
    Some(story(schedule, &outcome.trace, Some(&failure), Detail::Short))
}

/// Explains a recorded trace without running it again. Returns `None` if the trace has no schedule.
#[must_use]
pub fn explain(trace: &Trace, detail: Detail) -> Option<String> {
    render_trace(trace, detail, None)
}

/// Explains a trace like [`explain`], with a diagram of the nodes next to the sentences, in lines
/// of `width` characters. The diagram is omitted if it does not fit.
#[must_use]
pub fn explain_in_columns(trace: &Trace, detail: Detail, width: usize) -> Option<String> {
    render_trace(trace, detail, Some(width))
}

fn render_trace(trace: &Trace, detail: Detail, width: Option<usize>) -> Option<String> {
    let Explanation { account, lines, .. } = explanation(trace, detail)?;
    let positions: BTreeSet<usize> =
        account.sentences.iter().flat_map(|sentence| sentence.events.clone()).collect();
    let columns = width.and_then(|width| Columns::new(&lines, &positions, width));
    Some(format!("{}\n\n{}", account.setup, render(&account, columns.as_ref())))
}

/// Explains a recorded trace like [`explain`], as sentences that name their events.
#[must_use]
pub fn account(trace: &Trace, detail: Detail) -> Option<Account> {
    let Explanation { mut account, lines, .. } = explanation(trace, detail)?;

    // The steps of a named group belong to the events in whose evidence they are recorded.
    for Sentence { events, .. } in &mut account.sentences {
        for event in events.iter_mut() {
            *event = trace.lines.partition_point(|line| line.i < lines[*event].i);
        }
        events.dedup();
    }
    Some(account)
}

pub(crate) fn explanation(trace: &Trace, detail: Detail) -> Option<Explanation<'_>> {
    let schedule = trace.header.schedule.as_ref()?;
    let failure = failure_in(trace);
    let mut explanation = compose(schedule, &trace.lines, failure.as_ref(), detail);
    if failure.is_none() {
        let why = trace.footer.why.as_ref().and_then(Value::as_str);
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        let verdict = format!("No rule was broken ({}{why}).\n", trace.footer.verdict);
        explanation.account.conclusion.insert_str(0, &verdict);
    }
    Some(explanation)
}

/// Returns the rule that the run of `trace` broke, if it broke one.
pub(crate) fn broken_rule(trace: &Trace) -> Option<Rule> {
    failure_in(trace)?.rule
}

/// Extracts the failure from the footer of `trace`, if the run failed.
fn failure_in(trace: &Trace) -> Option<Failure> {
    let why = trace.footer.why.as_ref();
    let field = |name: &str| why.and_then(|why| why.get(name));
    let text = |name: &str| field(name).and_then(Value::as_str).unwrap_or_default();

    let number = |name: &str| field(name).and_then(Value::as_u64);
    let event = number("event").unwrap_or(trace.footer.events);

    match trace.footer.verdict.as_str() {
        "violation" => Some(Failure {
            // The oldest traces name only the group.
            rule: Rule::from_id(text("rule")).or_else(|| Rule::from_id(text("oracle"))),
            is_hang: false,
            defect: Defect::ALL.iter().copied().find(|defect| defect.name() == text("defect")),
            cause: None,
            event,
            reason: text("reason").to_owned(),
        }),
        "panic" => {
            let is_hang = field("hang").and_then(Value::as_bool).unwrap_or(false);
            Some(Failure::of_crash(text("message"), is_hang, number("node").unwrap_or(0), event))
        }
        _ => None,
    }
}

fn describe_setup(schedule: &Schedule) -> String {
    let count = |n: usize, noun: &str| words::count(n as u64, noun);
    let plan = &schedule.plan;
    if schedule.has_script() {
        let voters = count(plan.voters as usize, "voter");
        let timeout = plan.knobs.election_ns;
        return format!("{voters} that follow a script; election timeout {}", words::time(timeout));
    }

    let spares = match plan.operate.spares {
        0 => String::new(),
        spares => format!(" and {}", count(spares as usize, "node") + " that may join"),
    };
    format!(
        "{}{spares}, {}, {}, {}; election timeout {}",
        count(plan.voters as usize, "voter"),
        count(schedule.faults.len(), "scheduled fault"),
        count(schedule.ops.len(), "client operation"),
        count(schedule.exceptions.len(), schedule.exception_noun()),
        words::time(plan.knobs.election_ns),
    )
}

/// Describes the events in `lines` that led to `failure`, or the key events of the run if it did
/// not fail.
#[must_use]
pub fn story(
    schedule: &Schedule,
    lines: &[Line],
    failure: Option<&Failure>,
    detail: Detail,
) -> String {
    render(&compose(schedule, lines, failure, detail).account, None)
}

/// Formats the sentences and the conclusion of `account`, next to the diagram if there is one.
fn render(account: &Account, columns: Option<&Columns>) -> String {
    let mut text = String::new();
    sentences::write(&mut text, &account.sentences, columns);
    if !account.conclusion.is_empty() {
        text.push_str(&format!("\n{}", account.conclusion.trim_start()));
    }
    text
}

/// Returns the trace index of the first step that Raft does not allow, and a sentence that
/// describes the step.
#[must_use]
pub fn first_wrong_step(schedule: &Schedule, lines: &[Line]) -> Option<(usize, String)> {
    let mut narrator = Narrator::new(schedule);
    let first =
        lines.iter().flat_map(|line| narrator.next(line)).find(|action| action.flaw.is_some())?;
    Some((first.position, sentence(&first)))
}

/// Describes every event from time `from` onwards, at `node` or at all nodes, followed by the final
/// state of each node.
#[must_use]
pub fn closely(schedule: &Schedule, lines: &[Line], node: Option<u64>, from: Ns) -> String {
    let mut narrator = Narrator::new(schedule);
    let mut text = String::new();
    for line in lines {
        let actions = narrator.next(line);
        if line.t < from || node.is_some_and(|node| line.n != 0 && line.n != node) {
            continue;
        }
        for action in actions.iter().filter(|action| action.kind != Kind::Bookkeeping) {
            add(&mut text, &format!("{:>7} {}", line.i, sentence(action)));
        }
    }

    if let Some(last) = lines.last() {
        add(&mut text, &format!("\nAfter event {}, at {}:", last.i, words::instant(last.t)));
    }
    text.push_str(&narrator.cluster.to_string());
    text
}

/// The description and effects of one event.
#[derive(Clone, Debug)]
pub struct Step {
    /// The description of the event.
    pub text: String,
    /// The trace index of the matching send, if the event delivers a message.
    pub sent: Option<usize>,
    /// The new state of each node that the event changed.
    pub changed: Vec<(u64, NodeNow)>,
}

/// Calls `take` with the trace index and description of each event in `lines`.
pub fn steps(schedule: &Schedule, lines: &[Line], take: &mut dyn FnMut(usize, Step)) {
    let mut narrator = Narrator::new(schedule);
    for (position, line) in lines.iter().enumerate() {
        let before = narrator.cluster.nodes.clone();
        let actions = narrator.next(line);

        let mut text = String::new();
        for action in
            actions.iter().filter(|action| !matches!(action.kind, Kind::Send | Kind::Bookkeeping))
        {
            if !text.is_empty() {
                text.push_str("; ");
            } else if action.has_node() {
                text.push_str(&format!("n{} ", action.node));
            }
            text.push_str(&action.text);
        }

        let changed = narrator.cluster.nodes.iter().filter(|(n, now)| before.get(n) != Some(*now));
        let changed = changed.map(|(n, now)| (*n, now.clone())).collect();
        take(position, Step { text, sent: narrator.sent, changed });
    }
}

/// The range of events during which a client operation was pending.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// The trace index of the event in which the operation started.
    pub from: usize,
    /// The trace index after the event in which the operation ended, or the length of the trace if
    /// it never did.
    pub to: usize,
    /// A description of the operation and its result.
    pub text: String,
}

/// Returns the event ranges of the client operations that the failure is about, sorted by
/// operation number.
#[must_use]
pub fn windows(schedule: &Schedule, trace: &Trace) -> Vec<Window> {
    windows_in(schedule, trace, &trace.lines)
}

/// Returns the [`windows`] as ranges of `lines`, which may be those of a named group of `trace`.
pub(crate) fn windows_in(schedule: &Schedule, trace: &Trace, lines: &[Line]) -> Vec<Window> {
    let Some(failure) = failure_in(trace) else { return Vec::new() };
    let subject = failure.subject(&trace.lines);

    let mut narrator = Narrator::new(schedule);
    let mut windows: BTreeMap<u64, Window> = BTreeMap::new();
    for line in lines {
        for action in narrator.next(line) {
            let Some(op) = action.operation.filter(|op| subject.operations.contains(op)) else {
                continue;
            };
            if action.kind != Kind::Client || action.has_node() {
                continue;
            }

            let Action { position, text, .. } = action;
            match windows.get_mut(&op) {
                Some(window) => {
                    window.to = position + 1;
                    window.text = text;
                }
                None => {
                    windows.insert(op, Window { from: position, to: lines.len(), text });
                }
            }
        }
    }
    windows.into_values().collect()
}

/// Maps the trace index of each client request to its scheduled operation. Requests that cannot be
/// identified are omitted.
pub(crate) fn client_requests<'a>(
    schedule: &'a Schedule,
    lines: &[Line],
) -> BTreeMap<usize, &'a ClientOp> {
    let mut narrator = Narrator::new(schedule);
    let mut requests = BTreeMap::new();
    for (position, line) in lines.iter().enumerate() {
        if line.ev == "request"
            && let Some(op) = line.rest.get("op").and_then(Value::as_u64)
            && let Some(planned) = narrator.planned(op)
        {
            requests.insert(position, planned);
        }
        narrator.next(line);
    }
    requests
}

/// Describes the event at trace index `position`, using the earlier events for context.
#[must_use]
pub fn one_event(schedule: &Schedule, lines: &[Line], position: usize) -> String {
    let mut narrator = Narrator::new(schedule);
    let mut actions = Vec::new();
    for line in lines.iter().take(position + 1) {
        actions = narrator.next(line);
    }
    let shown = actions.iter().filter(|action| action.kind != Kind::Bookkeeping);
    shown.map(sentence).collect::<Vec<_>>().join("\n")
}

/// Formats one trace line with all of its fields except the digest and the evidence.
#[must_use]
pub fn event(line: &Line) -> String {
    let mut text = format!("  {:>7}  {:>12}  ", line.i, ms(line.t));
    if line.n > 0 {
        text.push_str(&format!("n{} ", line.n));
    }
    text.push_str(&line.ev);
    for (key, value) in line.rest.iter().filter(|(key, _)| *key != crate::explain::evidence::FIELD)
    {
        text.push_str(&format!(" {key}={}", plain_value(value)));
    }
    text
}

fn plain_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Object(fields) => {
            let fields: Vec<String> =
                fields.iter().map(|(key, value)| format!("{key}={}", plain_value(value))).collect();
            format!("({})", fields.join(" "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) => value.to_string(),
    }
}

/// Describes a verdict in one sentence.
#[must_use]
pub fn verdict(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Clean => "Every check passed.".to_owned(),
        Verdict::Excused(why) => format!("Excused from a liveness check: {why}"),
        Verdict::Violation(violation) => {
            let node = violation.node.map(|node| format!(" at {node}")).unwrap_or_default();
            // A forbidden step is named together with the rule that it endangers.
            let rule = match violation.rule {
                step if Rule::OF_STEPS.contains(&step) => {
                    format!("{} ({step})", step.group())
                }
                rule => rule.to_string(),
            };
            format!(
                "VIOLATION of {rule} after event {}{node}, at {}: {}",
                violation.event,
                words::instant(violation.at),
                violation.reason
            )
        }
        Verdict::Panic { message, is_hang, node, event, at } => {
            let verb = if *is_hang { "hangs" } else { "panicked" };
            format!(
                "VIOLATION: the system {verb} at n{node} in event {event}, at {}: {message}",
                words::instant(*at)
            )
        }
        Verdict::Inconclusive(why) => format!("Inconclusive: {why}"),
        Verdict::Internal(why) => format!("The simulator failed: {why}"),
    }
}

/// Formats nanoseconds as milliseconds with three decimal places.
#[must_use]
pub fn ms(ns: u64) -> String {
    format!("{}.{:03}ms", ns / 1_000_000, ns / 1_000 % 1_000)
}
