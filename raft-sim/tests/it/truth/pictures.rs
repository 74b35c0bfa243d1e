//! Checks the page of `view`, with its durations and its outages, against the trace.

use raft_json::Value;
use raft_sim::{
    outcome::Line,
    report::view,
    story::words::{instant, time},
    trace::record::Trace,
};

use super::{clause, has_fact, last_of, numbers, view_in};

/// One statement of a page.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) kind: &'static str,
    pub(super) is_true: bool,
    pub(super) text: String,
}

fn claim(kind: &'static str, is_true: bool, text: &(impl ToString + ?Sized)) -> Claim {
    Claim { kind, is_true, text: text.to_string() }
}

pub(crate) fn page_data(trace: &Trace) -> Value {
    embedded_data(&view::page(trace).unwrap())
}

/// Returns the JSON from which the HTML `page` draws its run.
pub(crate) fn embedded_data(page: &str) -> Value {
    let (_, rest) = page.split_once("id=\"run\">").unwrap();
    raft_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

pub(super) fn claims(page: &Value, lines: &[Line]) -> Vec<Claim> {
    let mut all = Vec::new();
    all.extend(list(&page["faults"]).iter().flat_map(|band| of_fault(band, lines)));
    all.extend(list(&page["outages"]).iter().map(|band| of_outage(band, lines)));
    all.extend(list(&page["changes"]).iter().filter_map(|change| of_state(change, lines)));
    all.extend(
        list(&page["sentences"]).iter().filter_map(|sentence| of_sentence(sentence, page, lines)),
    );
    all.extend(of_conclusion(page, lines));

    for (place, line) in lines.iter().enumerate() {
        if let Some(arrow) = of_arrow(&page["events"][place], line, lines) {
            all.push(arrow);
        }
        if let Some(log) = of_log(page, place, line) {
            all.push(log);
        }
    }
    all
}

/// Returns the lines strictly inside `band`.
fn inside<'a>(band: &Value, lines: &'a [Line]) -> impl Iterator<Item = &'a Line> {
    let period = number(&band["times"][0]) + 1..number(&band["times"][1]);
    lines.iter().filter(move |line| period.contains(&line.t))
}

fn length(band: &Value) -> String {
    time(number(&band["times"][1]) - number(&band["times"][0]))
}

fn of_fault(band: &Value, lines: &[Line]) -> Vec<Claim> {
    let text = band["text"].as_str().unwrap();
    let nodes: Vec<u64> = list(&band["nodes"]).iter().map(number).collect();
    let Some(&node) = nodes.first() else { return Vec::new() };

    let is_final = text.ends_with("for the rest of the run");
    let until = number(&band["times"][1]);
    let is_labelled = if is_final {
        until >= lines.last().unwrap().t
    } else {
        text.replace("immediately", "for 0 ms").ends_with(&format!("for {}", length(band)))
    };
    let lacks = |event: &str| !inside(band, lines).any(|line| line.n == node && line.ev == event);
    let mut all = vec![claim("duration", is_labelled, band)];

    if text.contains(" power") || text.contains(" killed") {
        let later = &lines[number(&band["from"]) as usize..];
        let restart = |n: &u64| {
            later.iter().find(|line| line.n == *n && line.ev == "boot").map(|line| line.t)
        };
        let drawn_restart = if is_final { None } else { Some(until) };
        all.push(claim("crash", nodes.iter().all(|n| restart(n) == drawn_restart), band));
    } else if text.contains("is paused") {
        all.push(claim("pause", lacks("timer") && lacks("deliver"), band));
    } else if text.starts_with("the disk of") {
        all.push(claim("hang", lacks("write-done"), band));
    } else if let Some(links) = lines[number(&band["from"]) as usize].rest.get("fault") {
        let is_silent = |link: &Value| !crosses(band, number(&link[0]), number(&link[1]), lines);
        all.push(claim("partition", list(&links["links"]).iter().all(is_silent), band));
    }
    all
}

fn facts(line: &Line, kind: &str) -> Vec<Value> {
    let all = line.rest.get("evidence").and_then(Value::as_str).unwrap_or_default();
    let wanted = all.lines().filter(|fact| fact[2..].starts_with(kind));
    wanted.map(|fact| raft_json::from_str::<Value>(fact).unwrap()[kind].take()).collect()
}

/// Returns whether a message from `from` to `to` was both sent and received inside `band`.
fn crosses(band: &Value, from: u64, to: u64, lines: &[Line]) -> bool {
    let ids = |n: u64, kind: &str| -> Vec<u64> {
        let found =
            inside(band, lines).filter(|line| line.n == n).flat_map(|line| facts(line, kind));
        found
            .filter(|fact| fact["n"] == n)
            .filter_map(|fact| fact["message"]["id"].as_u64())
            .collect()
    };

    let sent = ids(from, "sent");
    ids(to, "received").iter().any(|id| sent.contains(id))
}

fn of_outage(band: &Value, lines: &[Line]) -> Claim {
    let commits = |line: &Line| {
        let Some(view) = line.rest.get("view").filter(|view| view["role"] == "Leader") else {
            return false;
        };
        super::view_after(&lines[..line.i as usize], line.n)["commit"] != view["commit"]
    };

    let is_labelled = band["text"].as_str().unwrap().ends_with(&length(band));
    claim("outage", is_labelled && !inside(band, lines).any(commits), band)
}

fn of_state(change: &Value, lines: &[Line]) -> Option<Claim> {
    if change["role"] == "down" {
        return None;
    }

    let line = &lines[number(&change["at"]) as usize];
    let view = view_in(line, number(&change["n"]))?;
    let agrees =
        ["role", "term", "commit", "durable"].iter().all(|field| change[field] == view[field]);
    Some(claim("state", agrees, change))
}

/// Checks that a sentence with the duration of a fault is the label of that fault's bar.
fn of_sentence(sentence: &Value, page: &Value, lines: &[Line]) -> Option<Claim> {
    let place = sentence["events"][0].as_u64()?;
    if !lines[place as usize].rest.contains_key("fault") {
        return None;
    }
    let (_, duration) = sentence["text"].as_str()?.rsplit_once(" for ")?;

    let has_bar = list(&page["faults"]).iter().any(|band| band["text"] == sentence["text"]);
    duration.starts_with(char::is_numeric).then(|| claim("fault sentence", has_bar, sentence))
}

fn of_arrow(event: &Value, line: &Line, lines: &[Line]) -> Option<Claim> {
    if line.ev != "deliver" {
        return None;
    }

    let sender = &lines[event[3].as_u64()? as usize];
    let sends = has_fact(sender, "send", |fact| fact["peer"] == line.n);
    Some(claim("arrow", sends && sender.i < line.i, event))
}

/// Checks the drawn log of a node against a vote request in which the node describes its log.
fn of_log(page: &Value, place: usize, line: &Line) -> Option<Claim> {
    let requests_vote =
        has_fact(line, "send", |fact| fact["kind"] == "pre-vote" || fact["kind"] == "request-vote");
    if !requests_vote {
        return None;
    }

    let sent = facts(line, "sent").pop()?;
    let stated = clause(sent["message"]["text"].as_str()?, "log ends with entry")?;

    let is_shown = |change: &&Value| {
        change["n"] == sent["n"]
            && number(&change["at"]) <= place as u64
            && change["log"].is_array()
    };
    let log = list(&list(&page["changes"]).iter().rfind(is_shown)?["log"]);
    let mut terms = log.iter().flat_map(|run| (0..number(&run[1])).map(|_| number(&run[0])));
    Some(claim("log", terms.nth(stated[0] as usize - 1)? == stated[1], &sent))
}

/// Checks the headings of outages, and the lines about single nodes below them.
fn of_conclusion(page: &Value, lines: &[Line]) -> Vec<Claim> {
    let mut all = Vec::new();
    for text in page["conclusion"].as_str().unwrap().lines() {
        if text.starts_with("OUTAGE:") {
            let is_drawn = |band: &Value| {
                text.contains(&format!(
                    "for {}, from {} to",
                    length(band),
                    instant(number(&band["times"][0]))
                ))
            };
            all.push(claim("heading", list(&page["outages"]).iter().any(is_drawn), text));
        }

        let Some(node) = text.strip_prefix("  n").map(|rest| numbers(rest)[0]) else { continue };
        let views = || lines.iter().filter_map(|line| view_in(line, node));
        for verb in ["leads term ", "wins term ", "as leader of term "] {
            let has_led =
                |term: u64| views().any(|view| view["role"] == "Leader" && view["term"] == term);
            if let Some(args) = clause(text, verb) {
                all.push(claim("leader", has_led(args[0]), text));
            }
        }
        if let Some(end) = clause(text, "its log ends with entry") {
            all.push(claim("candidate", views().any(|view| last_of(&view).1 == end[0]), text));
        }
    }
    all
}
