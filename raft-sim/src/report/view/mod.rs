//! Renders a run as a self-contained HTML page with an interactive space-time diagram.
//!
//! The descriptions of events are generated here, using [`story`]. The page's scripts draw them.

mod bands;
mod gauges;

use std::{borrow::Cow, collections::BTreeMap};

use quick_xml::escape::partial_escape;
use raft_json::{Value, json};

use crate::{
    explain::evidence::{self, Evidence},
    oracle::Rule,
    outcome::Line,
    schedule::Schedule,
    story::{
        self, Detail, Explanation,
        cluster::NodeNow,
        faults::{self, Effect},
        words,
    },
    trace::record::Trace,
};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = concat!(
    include_str!("run.js"),
    include_str!("logs.js"),
    include_str!("diagram.js"),
    include_str!("page.js")
);

/// The maximum number of client operations highlighted. A failure message may name many more.
const OPERATIONS_MAX: usize = 4;
/// The number of the latest terms in a log that the page knows. It has no room to draw more.
const TERMS_MAX: usize = 16;
/// The index by which the page's scripts recognize that there is no such event.
const NO_EVENT: i64 = -1;

/// Returns the HTML page for `trace`, or `None` if the trace has no schedule.
#[must_use]
pub fn page(trace: &Trace) -> Option<String> {
    let schedule = trace.header.schedule.as_ref()?;
    let explanation = story::explanation(trace, Detail::Short)?;
    let rule = story::broken_rule(trace).map(Rule::id);
    let title = format!("{}: {}", trace.header.system.name, rule.unwrap_or(&trace.footer.verdict));
    let heading = match rule {
        Some(rule) => {
            format!(
                "{} breaks <b>{}</b>",
                partial_escape(&trace.header.system.name),
                partial_escape(rule)
            )
        }
        None => partial_escape(&title).into_owned(),
    };

    // Escape `<`, because `</script>` inside a JSON string would end the script element.
    let data = data(schedule, trace, &explanation).to_string().replace('<', "\\u003c");

    // Split the template before inserting any text from the run, so that such text cannot be
    // mistaken for a placeholder.
    let (head, rest) = PAGE.split_once("TITLE")?;
    let (before_style, rest) = rest.split_once("STYLE")?;
    let (before_heading, rest) = rest.split_once("HEADING")?;
    let (body, rest) = rest.split_once("DATA")?;
    let title = partial_escape(&title);
    let end = rest.replace("SCRIPT", SCRIPT);
    Some([head, &title, before_style, STYLE, before_heading, &heading, body, &data, &end].concat())
}

/// The class of an event, which decides how it is drawn. `run.js` uses the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Other,
    Entries,
    Election,
    /// A heartbeat, its timer or its reply, provided that it changes nothing.
    Heartbeat,
}

/// The events of a run and their effects, in the form that `run.js` reads.
struct Timeline {
    events: Vec<Value>,
    /// The changes of the nodes' states.
    changes: Vec<Value>,
    /// The ids of all nodes, in ascending order.
    nodes: Vec<u64>,
}

fn timeline(schedule: &Schedule, lines: &[Line], effects: &[Effect]) -> Timeline {
    let mut events = Vec::with_capacity(lines.len());
    let mut changes = Vec::new();
    let mut shown = BTreeMap::new();
    story::steps(schedule, lines, &mut |place, step| {
        let line = &lines[place];
        let before = changes.len();
        for (n, now) in step.changed.into_iter().filter(|(n, _)| *n > 0) {
            if let Some(new_state) = change(place, n, &now, shown.get(&n)) {
                changes.push(new_state);
            }
            shown.insert(n, now);
        }

        let is_idle = changes.len() == before && is_heartbeat(line, step.sent.map(|at| &lines[at]));
        let kind = if is_idle { Kind::Heartbeat } else { message_kind(line) };
        let sent = step.sent.map_or(NO_EVENT, |at| at as i64);
        let text =
            script_text(line).unwrap_or_else(|| with_effects(step.text, line, place, effects));
        events.push(json!([line.t, line.n, text, sent, kind as u8, indexes(line)]));
    });

    let mut nodes: Vec<u64> = lines.iter().map(|line| line.n).filter(|n| *n > 0).collect();
    nodes.extend(shown.keys());
    nodes.sort();
    nodes.dedup();
    Timeline { events, changes, nodes }
}

/// Returns everything that the scripts of the page draw.
fn data(schedule: &Schedule, trace: &Trace, explanation: &Explanation<'_>) -> Value {
    let Explanation { account, lines, .. } = explanation;
    let effects = faults::effects(lines);
    let Timeline { events, changes, nodes } = timeline(schedule, lines, &effects);

    let faults = bands::of_faults(lines, &effects, &nodes);
    let mut rows = bands::row_count(&faults);
    let outages = bands::of_outages(explanation, rows);
    if !outages.is_empty() {
        rows += 1;
    }

    let mut operations = Vec::new();
    for window in story::windows_in(schedule, trace, lines).into_iter().take(OPERATIONS_MAX) {
        let story::Window { from, to, text } = window;
        operations.push(json!({"from": from, "to": to, "row": rows, "text": text}));
        rows += 1;
    }

    let failed_event =
        trace.footer.why.as_ref().and_then(|why| why.get("event")).and_then(Value::as_u64);
    let failed = failed_event.and_then(|event| lines.iter().rposition(|line| line.i == event));
    let sentences = account.sentences.iter().map(|sentence| {
        let story::Sentence { text, at, events, faulty } = sentence;
        json!({"text": text, "at": at, "events": events, "faulty": faulty})
    });
    let captions = lines
        .iter()
        .enumerate()
        .filter_map(|(at, line)| Some(json!({"at": at, "text": field(line, "caption")?})));
    // Several steps of a named group share the number of one event.
    let numbers: Option<Vec<u64>> =
        matches!(lines, Cow::Owned(_)).then(|| lines.iter().map(|line| line.i).collect());

    json!({
        "setup": account.setup,
        "sentences": sentences.collect::<Vec<_>>(),
        "conclusion": account.conclusion.trim(),
        "broken": story::broken_rule(trace).is_some(),
        "scripted": lines.iter().any(|line| line.ev == "script"),
        "captions": captions.collect::<Vec<_>>(),
        "numbers": numbers,
        "first": lines.first().map_or(0, |line| line.i),
        "nodes": nodes,
        "failed": failed.map_or(NO_EVENT, |at| at as i64),
        "faults": faults,
        "outages": outages,
        "end": explanation.outages.last().map_or(0, |outage| outage.until),
        "operations": operations,
        "rows": rows,
        "changes": changes,
        "gauges": gauges::of(lines),
        "events": events,
    })
}

fn field<'a>(line: &'a Line, name: &str) -> Option<&'a str> {
    line.rest.get(name)?.as_str()
}

fn message_kind(line: &Line) -> Kind {
    match field(line, "kind").unwrap_or("") {
        "pre-vote" | "pre-vote-reply" | "request-vote" | "vote-reply" | "timeout-now" => {
            Kind::Election
        }
        "append" | "snapshot" => Kind::Entries,
        _ => Kind::Other,
    }
}

/// Returns the range of log indexes in the append that `line` delivers, or an empty string.
fn indexes(line: &Line) -> String {
    let number = |name: &str| line.rest.get(name).and_then(Value::as_u64).unwrap_or(0);
    match (field(line, "kind"), number("first"), number("last")) {
        (Some("append"), first @ 1.., last) if first == last => first.to_string(),
        (Some("append"), first @ 1.., last) if first < last => format!("{first}–{last}"),
        _ => String::new(),
    }
}

/// Returns whether `line` only sends, receives or acknowledges heartbeats. `sender` is the event
/// that sent the message that `line` delivers.
fn is_heartbeat(line: &Line, sender: Option<&Line>) -> bool {
    let delivers_heartbeat = |line: &Line| field(line, "kind") == Some("heartbeat");
    let effects = || {
        evidence::of(&line.rest)
            .filter(|fact| fact.is_basic() && !matches!(fact, Evidence::Time { .. }))
    };
    let only_sends = |wanted: &str| {
        effects().all(|fact| matches!(fact, Evidence::Send { kind, .. } if kind == wanted))
    };
    match line.ev.as_ref() {
        "timer" => only_sends("heartbeat"),
        "deliver" if delivers_heartbeat(line) => only_sends("append-reply"),
        "deliver" => sender.is_some_and(delivers_heartbeat) && effects().next().is_none(),
        _ => false,
    }
}

/// Describes `line` if it records a command of a script.
fn script_text(line: &Line) -> Option<String> {
    if line.ev != "script" {
        return None;
    }

    let step = field(line, "step")?;
    Some(format!("line {} of the script: {step}", line.rest.get("line")?))
}

/// Returns the state `now` of node `n` from the event at `place` onwards, or `None` if the page
/// would show the same as `before`. An unchanged log is omitted to keep the page small.
fn change(place: usize, n: u64, now: &NodeNow, before: Option<&NodeNow>) -> Option<Value> {
    let state = |node: &NodeNow| {
        json!({
            "n": n,
            "at": place,
            "role": node.role,
            "term": node.term,
            "vote": node.vote,
            "saved": node.disk == (node.term, node.vote),
            "durable": node.durable,
            "commit": node.commit,
        })
    };

    let mut change = state(now);
    match before.filter(|before| before.log == now.log) {
        Some(before) if state(before) == change => return None,
        Some(_) => {}
        None => {
            let runs = now.log.last_runs(TERMS_MAX);
            change["log"] = runs.map(|(term, count)| json!([term, count])).collect();
        }
    }
    Some(change)
}

/// Replaces the planned fault in the description `text` of an event by its real effects.
fn with_effects(text: String, line: &Line, place: usize, effects: &[Effect]) -> String {
    let Some(fault) = line.rest.get("fault") else { return text };
    let own = effects.iter().filter(|effect| effect.first == place && effect.is_event);
    let own: Vec<&str> = own.map(|effect| effect.text.as_str()).collect();
    text.replacen(&words::fault(fault), &own.join("; "), 1)
}

#[cfg(test)]
mod tests {
    use super::page;
    use crate::{naive::Bug, outcome::RunOptions, schedule::swarm, trace::record::Trace};

    #[test]
    fn the_page_is_self_contained_and_escapes_untrusted_text() {
        let system = Bug::VoteCleared.as_system();
        let schedule = swarm::schedule(swarm::plan("default", 5).unwrap(), 5, system.name);
        let options = RunOptions { trace: true, ..RunOptions::default() };
        let outcome = system.run(&schedule, &options);
        let mut trace = Trace::of_run(&system, &schedule, &options, &outcome);

        trace.header.system.name = "</script><b>DATA".to_owned();
        let delivery = trace.lines.iter_mut().find(|line| line.ev == "deliver").unwrap();
        // Without evidence, the event is described by its kind.
        delivery.rest.shift_remove(crate::explain::evidence::FIELD);
        delivery.rest.insert("kind".into(), "</script><img>SCRIPT".into());

        let page = page(&trace).unwrap();
        assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
        assert_eq!(page.matches("</script>").count(), 2, "no text ends a script");
        assert!(!page.contains("<img") && page.contains("&lt;/script&gt;&lt;b&gt;DATA"));
        assert!(!page.contains("http") && !page.contains("src="), "it needs nothing else");
        assert!(page.contains("\\u003c/script>\\u003cimg>SCRIPT"));
    }
}
