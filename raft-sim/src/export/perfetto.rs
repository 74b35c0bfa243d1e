//! Exports a run in the Trace Event Format (Google, 2016), which ui.perfetto.dev opens.
//!
//! Each node is a process with two tracks: one for its events, and one for its role and term.
//! Messages are arrows between events. Faults are asynchronous events, because they can overlap.
//! Each client has a track for its operations. Slices on one track must not overlap, so an event is
//! drawn with a short fixed duration that ends no later than the node's next event.

use std::collections::BTreeMap;

use raft_json::{Value, json};

use crate::{
    explain::evidence::{self, Evidence, OperationStep},
    outcome::Line,
    schedule::Schedule,
    story::{self, words},
    units::Ns,
};

/// The process id for faults, followed by the one for clients. Nodes use their own ids, which are
/// lower.
const FAULTS: u64 = 1_000;
const CLIENTS: u64 = 1_001;
/// The displayed duration of an event in nanoseconds, unless the next one starts earlier.
const SLICE_NS: Ns = 100_000;
/// The tracks of a node's process. The faults use only the first.
const EVENT_TRACK: u64 = 1;
const ROLE_TRACK: u64 = 2;

/// The time that a slice occupies on its track.
#[derive(Clone, Copy)]
struct Span {
    start: Ns,
    duration: Ns,
}

impl Span {
    const fn between(start: Ns, end: Ns) -> Self {
        Self { start, duration: end - start }
    }
}

/// Returns the id of track `which` of a process. Track ids are unique across processes.
const fn track(process: u64, which: u64) -> u64 {
    process * 10_000 + which
}

/// Returns the JSON document for a run.
pub(super) fn events(schedule: &Schedule, lines: &[Line]) -> String {
    let spans = event_spans(lines);
    let end = lines.last().map_or(0, |line| line.t);

    let mut all = Vec::new();
    // The current role of each node, with the time since which the node has had that role.
    let mut roles: BTreeMap<u64, (Ns, String)> = BTreeMap::new();
    story::steps(schedule, lines, &mut |place, step| {
        let line = &lines[place];
        if line.n > 0 {
            let args =
                json!({ "event": line.i, "t_ns": line.t, "what": words::printable(&step.text) });
            all.push(slice(&name(line), "event", line.n, EVENT_TRACK, spans[place], args));
        }

        if let Some(sent) = step.sent {
            let id = all.len();
            all.push(arrow_end("s", id, lines[sent].n, spans[sent].start));
            all.push(arrow_end("f", id, line.n, spans[place].start));
        }

        for (node, now) in &step.changed {
            let role = if now.up {
                format!("{}, term {}", now.role.noun(), now.term)
            } else {
                "down".into()
            };
            match roles.get(node) {
                Some((_, before)) if *before == role => continue,
                Some((since, before)) => all.push(role_slice(*node, before, *since, line.t)),
                None => {}
            }
            roles.insert(*node, (line.t, role));
        }
    });

    all.extend(faults(lines));
    all.extend(roles.iter().map(|(node, (since, role))| role_slice(*node, role, *since, end)));
    all.extend(operations(lines, end));
    all.extend(track_names(&Vec::from_iter(roles.into_keys())));

    let all: Vec<String> = all.iter().map(ToString::to_string).collect();
    format!("{{\"displayTimeUnit\":\"ms\",\"traceEvents\":[\n{}\n]}}\n", all.join(",\n"))
}

/// Returns the start (`s`) or the finish (`f`) of the arrow `id`.
fn arrow_end(phase: &str, id: usize, node: u64, at: Ns) -> Value {
    let mut arrow = json!({
        "name": "message", "cat": "message", "ph": phase, "id": id,
        "ts": micros(at), "pid": node, "tid": track(node, EVENT_TRACK),
    });
    if phase == "f" {
        arrow["bp"] = "e".into();
    }
    arrow
}

fn role_slice(node: u64, role: &str, since: Ns, until: Ns) -> Value {
    slice(role, "role", node, ROLE_TRACK, Span::between(since, until), json!({}))
}

/// Returns an event for the start and for the end of each fault.
fn faults(lines: &[Line]) -> Vec<Value> {
    let mut events = Vec::new();
    for (id, effect) in story::faults::effects(lines).iter().enumerate() {
        for (phase, at) in [("b", effect.from), ("e", effect.until)] {
            events.push(json!({
                "name": effect.text, "cat": "fault", "ph": phase, "id": id,
                "ts": micros(at), "pid": FAULTS, "tid": track(FAULTS, EVENT_TRACK),
            }));
        }
    }
    events
}

/// Returns the metadata that names the processes and the tracks of `nodes`.
fn track_names(nodes: &[u64]) -> Vec<Value> {
    let names = nodes.iter().map(|node| (*node, format!("n{node}")));
    let names = names.chain([(FAULTS, "faults".to_owned()), (CLIENTS, "clients".to_owned())]);

    let mut events = Vec::new();
    for (process, name) in names {
        events.push(metadata("process_name", process, track(process, EVENT_TRACK), &name));
    }
    for &node in nodes {
        events.push(metadata("thread_name", node, track(node, EVENT_TRACK), "events"));
        events.push(metadata("thread_name", node, track(node, ROLE_TRACK), "role"));
    }
    events
}

/// Returns the displayed start and duration of each event. Simultaneous events of one node are
/// spaced 1 ns apart.
fn event_spans(lines: &[Line]) -> Vec<Span> {
    let mut spans: Vec<Span> =
        lines.iter().map(|line| Span { start: line.t, duration: SLICE_NS }).collect();
    let mut last: BTreeMap<u64, usize> = BTreeMap::new();
    for (place, line) in lines.iter().enumerate() {
        if let Some(before) = last.insert(line.n, place) {
            spans[place].start = line.t.max(spans[before].start + 1);
            spans[before].duration = SLICE_NS.min(spans[place].start - spans[before].start);
        }
    }
    spans
}

/// Returns a short name for an event.
fn name(line: &Line) -> String {
    let number = |name: &str| line.rest.get(name).and_then(Value::as_u64).unwrap_or(0);
    match line.rest.get("kind").and_then(Value::as_str) {
        Some(kind) if line.ev == "deliver" => {
            words::printable(&format!("{kind} from n{}", number("from")))
        }
        _ => line.ev.clone(),
    }
}

/// Returns a slice for each client operation, from invocation to response, on its client's track.
fn operations(lines: &[Line], end: Ns) -> Vec<Value> {
    let mut pending: BTreeMap<u64, (u64, Ns)> = BTreeMap::new();
    let mut all = Vec::new();
    let mut close = |client: u64, op: u64, span: Span, outcome: &str| {
        let name = format!("operation {op}");
        let args = json!({ "ends": words::printable(outcome) });
        all.push(slice(&name, "operation", CLIENTS, client + 1, span, args));
    };

    for line in lines {
        for fact in evidence::of_kind(&line.rest, "operation") {
            let Evidence::Operation { op, step } = fact else { continue };
            let outcome = match step {
                OperationStep::Begun { client } => {
                    pending.insert(op, (client, line.t));
                    continue;
                }
                OperationStep::Returned { index, reply } => {
                    format!("completed at log index {index}{}", words::reply(&reply))
                }
                OperationStep::Rejected => "rejected".to_owned(),
                OperationStep::Abandoned => "unknown".to_owned(),
                _ => continue,
            };
            if let Some((client, since)) = pending.remove(&op) {
                close(client, op, Span::between(since, line.t), &outcome);
            }
        }
    }

    for (op, (client, since)) in pending {
        close(client, op, Span::between(since, end), "never");
    }
    all
}

fn slice(name: &str, cat: &str, process: u64, which: u64, span: Span, args: Value) -> Value {
    json!({
        "name": name, "cat": cat, "ph": "X", "ts": micros(span.start), "dur": micros(span.duration),
        "pid": process, "tid": track(process, which), "args": args,
    })
}

fn metadata(kind: &str, process: u64, track: u64, name: &str) -> Value {
    json!({ "name": kind, "ph": "M", "pid": process, "tid": track, "args": { "name": name } })
}

/// Converts nanoseconds to the fractional microseconds that the format uses.
fn micros(ns: Ns) -> Value {
    let text = format!("{}.{:03}", ns / 1_000, ns % 1_000);
    text.parse::<f64>().map_or(Value::Null, Value::from)
}
