//! Converts a trace of version 1, whose lines have sentences in `out` and in their evidence.
//!
//! The wording in this file is that of the earlier releases, and never changes. A sentence that no
//! explanation needs to understand becomes a remark.

use raft_json::{Value, json};
use serde::Deserialize;

use super::record::{Line, Scope, Trace};
use crate::{
    evidence::{self, Evidence, Field, Meaning, Mode, NodeOutput, OperationStep},
    oracle::{Defect, Subject},
    workload::kv::Reply,
};

pub(super) fn convert(trace: &mut Trace) {
    if trace.header.scope == Scope::Node {
        return; // Its field `out` lists the node's outputs in the format of its writer.
    }
    trace.lines.iter_mut().for_each(convert_line);

    let Some(why) = trace.footer.why.as_mut().and_then(Value::as_object_mut) else { return };
    if let Some(message) = why.get("message").and_then(Value::as_str) {
        let is_hang = message.starts_with("it does not come back from a step");
        why.insert("hang".to_owned(), is_hang.into());
    }
    let Some(reason) = why.get("reason").and_then(Value::as_str).map(str::to_owned) else { return };
    let is_stop =
        |defect: &Defect| *defect == Defect::Stopped && reason.contains(defect.headline());
    let defect =
        Defect::ALL.iter().find(|defect| reason.starts_with(defect.headline()) || is_stop(defect));
    why.insert("defect".to_owned(), json!(defect.map(|defect| defect.name())));

    if let Some(last) = trace.lines.last_mut()
        && evidence::of_kind(&last.rest, "violation").next().is_none()
    {
        let claim = reason.split("; ").next().unwrap_or_default();
        evidence::append(&mut last.rest, &Evidence::Violation(subject(claim)));
    }
}

fn convert_line(line: &mut Line) {
    let notes = line.rest.shift_remove("out").and_then(|out| Vec::<String>::deserialize(&out).ok());
    let old = line.rest.shift_remove(evidence::FIELD).unwrap_or_default();
    let old = old
        .as_str()
        .unwrap_or_default()
        .lines()
        .filter_map(|fact| raft_json::from_str::<Value>(fact).ok());

    // The facts `time` and `actor` state how many of the notes precede them.
    let mut notes = notes.unwrap_or_default().into_iter();
    let mut taken = 0;
    let mut actor = line.n;
    let mut facts = Vec::new();
    for fact in old {
        let preceding =
            fact["time"]["notes"].as_u64().or(fact["actor"]["notes"].as_u64()).unwrap_or(0);
        for note in notes.by_ref().take(preceding.saturating_sub(taken) as usize) {
            facts.extend(of_note(&note, actor));
        }
        taken = taken.max(preceding);
        actor = fact["actor"]["n"].as_u64().unwrap_or(actor);
        facts.extend(of_fact(&fact));
    }
    facts.extend(notes.flat_map(|note| of_note(&note, actor)));

    for fact in &facts {
        evidence::append(&mut line.rest, fact);
    }
}

fn of_fact(fact: &Value) -> Option<Evidence> {
    let (kind, body) = fact.as_object()?.iter().next()?;
    let n = body["n"].as_u64().unwrap_or(0);

    Some(match (kind.as_str(), body["text"].as_str()) {
        ("status", _) => {
            let fields = body["fields"].as_object()?.iter();
            Evidence::Status {
                n,
                fields: fields
                    .filter_map(|(name, value)| of_field(name, value.as_str()?))
                    .collect(),
            }
        }
        ("output", Some(text)) if let Some(why) = text.strip_prefix("rejects it (") => {
            Evidence::Output {
                n,
                output: NodeOutput::Rejected { why: why.strip_suffix(')')?.to_owned() },
            }
        }
        ("output", Some(text)) if text.starts_with("tells its state machine to install") => {
            Evidence::Output {
                n,
                output: NodeOutput::Install { index: number_after(text, "index ")? },
            }
        }
        ("input" | "output", Some(text)) => {
            let text = format!("n{n} {text}");
            let mut about = subject(&text);
            about.topics.extend(evidence::Topic::deserialize(&body["topic"]).ok());
            Evidence::Remark { text, about }
        }
        ("group-step", _) => {
            let mut line = Line::deserialize(&body["line"]).ok()?;
            convert_line(&mut line);
            let generation = body["generation"].as_u64()? as usize;
            Evidence::GroupStep {
                group: body["group"].as_str()?.to_owned(),
                generation,
                line: json!(line),
            }
        }
        _ => Evidence::deserialize(fact).ok()?,
    })
}

fn of_field(name: &str, text: &str) -> Option<(Field, Meaning)> {
    let peer = nodes(name).first().copied().unwrap_or(0);
    let field = Field::all(peer).into_iter().find(|field| field.to_string() == name)?;

    let replication = |mode| Meaning::Replication {
        mode,
        is_silent: text.contains("silent"),
        has_new_disk: text.contains("new disk"),
    };
    let plain = [
        Meaning::Usual,
        Meaning::Blank,
        Meaning::Voter,
        Meaning::Witness,
        Meaning::Removed,
        Meaning::StorageFull,
    ];
    let meaning = match field {
        _ if let Some(meaning) = plain.into_iter().find(|meaning| meaning.to_string() == text) => {
            meaning
        }
        _ if let Ok(number) = text.parse() => Meaning::Number(number),
        Field::Voters | Field::OutgoingVoters | Field::Learners => Meaning::Nodes(nodes(text)),
        Field::Lifecycle => Meaning::Lifecycle {
            name: text.to_owned(),
            is_halted: text.starts_with("Halted"),
            why: None,
        },
        Field::Replication(_) if text.starts_with("in replicate") => replication(Mode::Replicate),
        Field::Replication(_) if text.starts_with("in snapshot") => replication(Mode::Snapshot),
        _ => Meaning::Other(text.to_owned()),
    };
    Some((field, meaning))
}

/// Returns the facts of a note that describes a step of node `n`.
fn of_note(text: &str, n: u64) -> Vec<Evidence> {
    let text = text.strip_prefix("runtime: ").unwrap_or(text);
    let rewrites = text.contains("a new cluster starts") || text.contains("goes on with");
    fact_of_note(text, n).into_iter().chain(rewrites.then_some(Evidence::Rewritten {})).collect()
}

fn fact_of_note(text: &str, n: u64) -> Option<Evidence> {
    let words: Vec<&str> = text.split(' ').collect();
    let rest = |skipped: usize| words.get(skipped..).unwrap_or_default().join(" ");
    let node = |name: &str| nodes(name).first().copied();
    let step = |op: &str, step| Some(Evidence::Operation { op: op.parse().ok()?, step });

    Some(match words[..] {
        ["send", kind, first, "to", last, "to", to] => Evidence::Send {
            n,
            peer: node(to)?,
            kind: kind.to_owned(),
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        },
        ["persist", ..] => {
            let vote = number_after(text, "vote: Some(NodeId(").unwrap_or(0);
            Evidence::Persist {
                n,
                hard: number_after(text, "term: Term(").map(|term| (term, vote)),
            }
        }
        ["apply", first, "to", last] => {
            Evidence::Apply { n, first: first.parse().ok()?, last: last.parse().ok()? }
        }
        [name, "is", "down;", lost, ..] => {
            Evidence::Down { n: node(name)?, has_lost_writes: lost != "0" }
        }
        [name, "has", "lost", "its", ..] | ["the", "disk", "of", name, "is", "emptied"] => {
            Evidence::Wiped { n: node(name)?, next: number_after(text, "life is ") }
        }
        ["Chaos", "ends;", ..] => Evidence::Healing {},
        [.., "so", "nothing", "happens"] => Evidence::FaultMissed {},
        ["client", client, "begins", "operation", op] => {
            step(op, OperationStep::Begun { client: client.parse().ok()? })?
        }
        ["operation", op, "accepted"] if n > 0 => step(op, OperationStep::Accepted { n })?,
        ["operation", op, "refused:", ..] if n > 0 => {
            step(op, OperationStep::Declined { n, why: rest(3) })?
        }
        ["operation", op, "returns", "at", ..] => step(
            op,
            OperationStep::Returned { index: number_after(text, " at ")?, reply: reply(&rest(5)) },
        )?,
        ["operation", op, "refused", "for", "certain"] => step(op, OperationStep::Rejected)?,
        ["operation", op, "stays", "unknown"] => step(op, OperationStep::Abandoned)?,
        ["call", op, "operation", _, "fails:", ..] => {
            step(op, OperationStep::Failed { error: rest(5), point: None })?
        }
        ["call", op, "operation", _, "succeeds"] => {
            step(op, OperationStep::Succeeded { result: None, index: None })?
        }
        ["call", op, "operation", _, "returns", ..] => {
            step(op, OperationStep::Succeeded { result: Some(rest(5)), index: None })?
        }
        ["call", op, "operation", _, "is", "dropped", ..] => step(op, OperationStep::Dropped)?,
        ["call", op, caller, ref request @ .., "(operation", _] => step(
            op,
            OperationStep::Called { caller: caller.to_owned(), request: request.join(" ") },
        )?,
        ["in", "group", group, ..] => Evidence::InGroup {
            group: group.trim_end_matches(':').to_owned(),
            fact: Box::new(fact_of_note(&rest(3), n)?),
        },
        ["log:", ..] => {
            let mut about = subject(text);
            about.topics.insert(evidence::Topic::Lifecycle);
            Evidence::Remark { text: rest(1), about }
        }
        ["operation" | "compact" | "State", ..] | [_, "ends;", "goal", ..] => return None,
        _ => Evidence::Remark { text: text.to_owned(), about: subject(text) },
    })
}

fn reply(text: &str) -> Reply {
    let value = text.strip_prefix("Value { value: Some(").and_then(|rest| rest.strip_suffix(") }"));
    match text {
        _ if let Some(value) = value => Reply::Value { value: raft_json::from_str(value).ok() },
        "Value { value: None }" => Reply::Value { value: None },
        "Swapped { ok: true }" => Reply::Swapped { ok: true },
        "Swapped { ok: false }" => Reply::Swapped { ok: false },
        _ => Reply::Done,
    }
}

/// Returns the nodes, entries and operations that `text` names.
fn subject(text: &str) -> Box<Subject> {
    let after = |words: &[&str]| words.iter().filter_map(|word| number_after(text, word)).collect();
    Box::new(Subject {
        nodes: nodes(text),
        terms: after(&["term "]),
        entries: after(&["index ", "entry ", "entries ", "up to "]),
        operations: after(&["operation ", "read "]),
        sessions: after(&["session "]),
        ..Subject::default()
    })
}

fn nodes(text: &str) -> Vec<u64> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    words.filter_map(|word| word.strip_prefix('n')?.parse().ok()).collect()
}

fn number_after(text: &str, prefix: &str) -> Option<u64> {
    let (_, rest) = text.split_once(prefix)?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_keep_their_node_and_their_time() {
        let old = [
            json!({"status": {"n": 1, "fields": {"voters": "n1 and n2", "match index for n2": "4"}}}),
            json!({"actor": {"n": 2, "notes": 1}}),
            json!({"time": {"t": 9, "notes": 2}}),
        ];
        let out = [
            "persist #1 0 to 0 Some(HardRecord { term: Term(3), vote: Some(NodeId(2)) })",
            "apply 3 to 4",
            "operation 4 returns at 9: Swapped { ok: true }",
        ];
        let rest = json!({"out": out, "evidence": old.map(|fact| fact.to_string()).join("\n")});
        let rest = rest.as_object().unwrap().clone();
        let mut line = Line { i: 0, t: 5, n: 1, ev: "timer".to_owned(), rest, d: String::new() };
        convert_line(&mut line);

        let fields = vec![
            (Field::Voters, Meaning::Nodes(vec![1, 2])),
            (Field::MatchIndex(2), Meaning::Number(4)),
        ];
        let step = OperationStep::Returned { index: 9, reply: Reply::Swapped { ok: true } };
        let expected = [
            Evidence::Status { n: 1, fields },
            Evidence::Persist { n: 1, hard: Some((3, 2)) },
            Evidence::Apply { n: 2, first: 3, last: 4 },
            Evidence::Time { t: 9 },
            Evidence::Operation { op: 4, step },
        ];
        assert_eq!(evidence::of(&line.rest).collect::<Vec<_>>(), expected);
        assert!(!line.rest.contains_key("out"));
    }
}
