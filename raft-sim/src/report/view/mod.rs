//! Renders a run as a self-contained HTML page with an interactive space-time diagram.
//!
//! All text is generated here, using [`story`]. The page's script only draws.

use serde_json::{Value, json};

use crate::{
    oracle::Rule,
    outcome::Line,
    schedule::{Fault, Schedule},
    story::{self, Detail, cluster::NodeNow, words},
    trace::record::Trace,
    units::Ns,
};

const PAGE: &str = include_str!("page.html");
const SCRIPT: &str = include_str!("page.js");
/// The number of rows for overlapping faults. Any further faults share the last row.
const ROWS: usize = 6;

/// The maximum number of client operations highlighted. A failure message may name many more.
const WINDOWS: usize = 4;

/// Returns the HTML page for `trace`, or `None` if the trace has no schedule.
#[must_use]
pub fn page(trace: &Trace) -> Option<String> {
    let schedule = trace.header.schedule.as_ref()?;
    let story = story::explain(trace, Detail::Short)?;
    let rule = story::broken_rule(trace).map(Rule::id);
    let title = format!("{}: {}", trace.header.system.name, rule.unwrap_or(&trace.footer.verdict));
    let heading = match rule {
        Some(rule) => {
            format!("{} breaks <b>{}</b>", escape(&trace.header.system.name), escape(rule))
        }
        None => escape(&title),
    };
    // Escape `<`, because `</script>` inside a JSON string would end the script element.
    let data = data(schedule, trace).to_string().replace('<', "\\u003c");
    // Split the template before inserting any text from the run, so that such text cannot be
    // mistaken for a placeholder.
    let page = PAGE.replace("SCRIPT", SCRIPT);
    let (head, rest) = page.split_once("TITLE")?;
    let (middle, rest) = rest.split_once("HEADING")?;
    let (body, rest) = rest.split_once("STORY")?;
    let (end, rest) = rest.split_once("DATA")?;
    let (title, story) = (escape(&title), escape(story.trim_end()));
    Some([head, &title, middle, &heading, body, &story, end, &data, rest].concat())
}

fn data(schedule: &Schedule, trace: &Trace) -> Value {
    let lines = &trace.lines;
    let mut events = Vec::with_capacity(lines.len());
    let mut changes = Vec::new();
    story::steps(schedule, lines, &mut |place, step| {
        let line = &lines[place];
        let sent = step.sent.map_or(-1, |sent| i64::try_from(sent).unwrap_or(-1));
        events.push(json!([line.t, line.n, step.text, sent, colour(line)]));
        changes.extend(step.changed.iter().map(|(n, now)| change(place, *n, now)));
    });
    let mut nodes: Vec<u64> = lines.iter().map(|line| line.n).filter(|n| *n > 0).collect();
    nodes.sort();
    nodes.dedup();
    let (faults, mut rows) = faults(lines, &nodes);
    let mut operations = Vec::new();
    for window in story::windows(schedule, trace).into_iter().take(WINDOWS) {
        let (from, to, text) = (window.from, window.to, window.text);
        operations.push(json!({"from": from, "to": to, "row": rows, "text": text}));
        rows += 1;
    }
    let why = trace.footer.why.as_ref().and_then(|why| why.get("event")).and_then(Value::as_u64);
    let failed = why.map(|event| lines.partition_point(|line| line.i < event));
    json!({
        "first": lines.first().map_or(0, |line| line.i),
        "nodes": nodes,
        "failed": failed.filter(|at| *at < lines.len()).map_or(-1, |at| at as i64),
        "faults": faults,
        "operations": operations,
        "rows": rows,
        "changes": changes,
        "events": events,
    })
}

/// Returns the colour class of an event: 2 for election messages, 1 for appends and snapshots, and
/// 0 otherwise.
fn colour(line: &Line) -> u8 {
    match line.rest.get("kind").and_then(Value::as_str).unwrap_or("") {
        "pre-vote" | "pre-vote-reply" | "request-vote" | "vote-reply" | "timeout-now" => 2,
        "append" | "snapshot" => 1,
        _ => 0,
    }
}

fn change(place: usize, n: u64, now: &NodeNow) -> Value {
    let runs = now.log.chunk_by(|one, next| one == next);
    json!({
        "n": n,
        "at": place,
        "role": now.role,
        "term": now.term,
        "vote": now.vote,
        "saved": now.disk == (now.term, now.vote),
        "durable": now.durable,
        "commit": now.commit,
        "log": runs.map(|run| json!([run[0], run.len()])).collect::<Vec<_>>(),
    })
}

/// Lays out the faults, giving each its range of events and a free row. Also returns the number of
/// rows used.
fn faults(lines: &[Line], nodes: &[u64]) -> (Vec<Value>, usize) {
    let mut free = [0; ROWS];
    let mut used = 0;
    let mut faults = Vec::new();
    for (place, line) in lines.iter().enumerate() {
        let Some(value) = line.rest.get("fault") else { continue };
        let (about, lasts) =
            Fault::deserialize(value).map_or((Vec::new(), 0), |fault| fault_extent(&fault));
        let until = line.t.saturating_add(lasts);
        let to = place + lines[place..].partition_point(|line| line.t <= until);
        let row = free.iter().position(|free| *free <= place).unwrap_or(ROWS - 1);
        free[row] = to;
        used = used.max(row + 1);
        let about: Vec<u64> = about.into_iter().filter(|node| nodes.contains(node)).collect();
        let text = words::fault(value);
        faults.push(json!({"from": place, "to": to, "row": row, "nodes": about, "text": text}));
    }
    (faults, used)
}

/// Returns the nodes that a fault affects and its duration in nanoseconds.
pub(crate) fn fault_extent(fault: &Fault) -> (Vec<u64>, Ns) {
    match fault {
        Fault::Cut { links, for_ns, .. } => {
            let mut about: Vec<u64> = links.iter().flat_map(|(from, to)| [*from, *to]).collect();
            about.sort();
            about.dedup();
            (about, *for_ns)
        }
        Fault::Clog { from, to, for_ns, .. } => (vec![*from, *to], *for_ns),
        Fault::Kill { node, down_ns, .. } | Fault::Relevel { node, down_ns, .. } => {
            (vec![*node], *down_ns)
        }
        Fault::PowerLoss { nodes, down_ns } => {
            (nodes.clone(), down_ns.iter().max().copied().unwrap_or(0))
        }
        Fault::Pause { node, for_ns } | Fault::Hang { node, for_ns, .. } => (vec![*node], *for_ns),
        Fault::Operate { node, .. }
        | Fault::LoseDisk { node }
        | Fault::BreakMachine { node, .. } => (vec![*node], 0),
        _ => (Vec::new(), 0),
    }
}

/// Escapes `text` for use as HTML content.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::page;
    use crate::{naive::Bug, outcome::RunOptions, schedule::swarm, trace::record::Trace};

    #[test]
    fn the_page_is_whole_and_text_stays_text() {
        let system = Bug::VoteCleared.as_system();
        let schedule = swarm::schedule(swarm::plan("default", 5).unwrap(), 5, system.name);
        let options = RunOptions { trace: true, ..RunOptions::default() };
        let outcome = system.run(&schedule, &options);
        let mut trace = Trace::of_run(&system, &schedule, &options, &outcome);
        trace.header.system.name = "</script><b>DATA".to_owned();
        let heard = trace.lines.iter_mut().find(|line| line.ev == "deliver").unwrap();
        heard.rest.insert("kind".into(), "</script><img>STORY".into());
        let page = page(&trace).unwrap();
        assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
        assert_eq!(page.matches("</script>").count(), 2, "no text ends a script");
        assert!(!page.contains("<img") && page.contains("&lt;/script&gt;&lt;b&gt;DATA"));
        assert!(!page.contains("http") && !page.contains("src="), "it needs nothing else");
        assert!(page.contains("\\u003c/script>\\u003cimg>STORY"));
    }
}
