//! Writes histories in each of the supported formats.
//!
//! Events are written as they were read, only in different syntax. Not every format can express
//! every history, so the output is parsed again and compared with the input. A conversion that
//! would change the meaning is rejected.

use core::fmt::Write;
use std::collections::BTreeMap;

use raft_json::{Value, json};

use super::{
    Format, ModelName,
    datum::Datum,
    edn::PAIR_TAG,
    events::{Event, Kind},
    jepsen_log::MARKER,
};
use crate::erased::Op;

/// The id, key, argument and outcome of the operation that an event belongs to. Formats differ in
/// how they write failures.
#[derive(Debug)]
struct Invocation<'a> {
    op: u64,
    key: &'a Datum,
    arg: &'a Datum,
    /// The operation failed, and the failure counts as a reply (see `Codec::refusal`).
    refused: bool,
    /// The operation failed and had no effect.
    dropped: bool,
}

/// Serializes `events`, which must have been parsed without error, in `format`.
///
/// `refusal` returns whether a failure of the named operation counts as a reply in the source
/// format. `repeats` says whether a completion in the source format may echo the argument, which
/// the native format omits.
pub(super) fn write(
    format: Format,
    model: ModelName,
    events: &[Event],
    repeats: bool,
    refusal: &dyn Fn(&str) -> bool,
) -> String {
    let invocations = pair_up(events, refusal);
    // The native format requires times that never decrease.
    let timed = events.iter().all(|event| event.time.is_some())
        && events.is_sorted_by_key(|event| event.time);
    let is_keyed = events.iter().any(|event| event.key != Datum::Nil);

    let mut text = String::new();
    let mut i = 0;
    for (event, invocation) in events.iter().zip(&invocations) {
        let line = match format {
            Format::Jsonl => Some(jsonl(i, event, invocation, repeats, timed)),
            Format::JepsenLog => Some(format!("INFO  {MARKER}{}", jepsen_line(event, invocation))),
            Format::HistoryTxt => Some(jepsen_line(event, invocation)),
            Format::Edn => Some(jepsen_edn(event, invocation, i, model, is_keyed)),
            Format::Porcupine if invocation.dropped || event.kind == Kind::Info => None,
            Format::Porcupine | Format::Elle => Some(edn(event, invocation)),
            Format::ElleJson | Format::Json => Some(elle_json(event, invocation, i)),
        };
        if let Some(line) = line {
            text.push_str(&line);
            text.push('\n');
            i += 1;
        }
    }
    text
}

/// Gives a client a new number after each unknown outcome, because Knossos rejects a process that
/// invokes an operation after an `info` event.
pub(super) fn retire_after_info(events: &mut [Event]) {
    let mut last = events.iter().map(|event| event.client).max().unwrap_or(0);
    let mut successors = BTreeMap::new();
    for event in events {
        let original = event.client;
        event.client = successors.get(&original).copied().unwrap_or(original);
        if event.kind == Kind::Info {
            last = last.wrapping_add(1);
            successors.insert(original, last);
        }
    }
}

/// Returns, for each event, the details of the operation that it belongs to.
fn pair_up<'a>(events: &'a [Event], refusal: &dyn Fn(&str) -> bool) -> Vec<Invocation<'a>> {
    let mut pending: BTreeMap<u64, usize> = BTreeMap::new();
    let mut invoked: Vec<usize> = Vec::with_capacity(events.len());
    for (at, event) in events.iter().enumerate() {
        if event.kind == Kind::Invoke {
            pending.insert(event.client, at);
        }
        invoked.push(pending.get(&event.client).copied().unwrap_or(at));
    }

    let mut completions: BTreeMap<usize, &Event> = BTreeMap::new();
    for (at, event) in events.iter().enumerate().filter(|(_, e)| e.kind != Kind::Invoke) {
        completions.insert(invoked[at], event);
    }

    let mut numbers: BTreeMap<usize, u64> = BTreeMap::new();
    for &at in &invoked {
        let fresh = numbers.len() as u64;
        numbers.entry(at).or_insert(fresh);
    }

    let has_ids = events.iter().all(|event| event.op.is_some());
    invoked
        .iter()
        .map(|&at| {
            let end = completions.get(&at).filter(|end| end.kind == Kind::Fail);
            let failed = end.is_some();
            // A failure that carries an error does not count as a reply.
            let refused = end.is_some_and(|end| end.ret == Datum::Nil) && refusal(&events[at].f);
            let op = match events[at].op {
                Some(op) if has_ids => op,
                _ => numbers[&at],
            };
            Invocation {
                op,
                key: &events[at].key,
                arg: &events[at].arg,
                refused,
                dropped: failed && !refused,
            }
        })
        .collect()
}

fn kind_name(event: &Event, invocation: &Invocation<'_>) -> &'static str {
    match event.kind {
        Kind::Invoke => "invoke",
        Kind::Fail if invocation.refused => "ok",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}

/// Returns the result in a completion event. A failure that counts as a reply gives `false`.
fn result_of(event: &Event, invocation: &Invocation<'_>) -> Datum {
    match event.kind {
        Kind::Fail if invocation.refused => Datum::Bool(false),
        Kind::Ok => event.ret.clone(),
        _ => Datum::Nil,
    }
}

fn jsonl(i: u64, event: &Event, invocation: &Invocation<'_>, repeats: bool, timed: bool) -> String {
    let time = match event.time {
        Some(time) if timed => time,
        _ => i,
    };
    let mut line = json!({
        "i": i,
        "t": time,
        "client": event.client,
        "op": invocation.op,
        "type": kind_name(event, invocation),
        "f": event.f,
    });

    if event.key != Datum::Nil {
        line["key"] = to_json(&event.key);
    }
    if event.kind == Kind::Invoke {
        if event.arg != Datum::Nil {
            line["arg"] = to_json(&event.arg);
        }
    } else if kind_name(event, invocation) == "ok" {
        let is_echo = repeats && event.f != "txn" && event.ret == *invocation.arg;
        line["ret"] = if is_echo { Value::Null } else { to_json(&result_of(event, invocation)) };
    }
    if let Some(index) = event.index {
        line["idx"] = json!(index);
    }
    line.to_string()
}

/// Returns the content of the `value` field, in formats that use it for both argument and result.
fn value(event: &Event, invocation: &Invocation<'_>) -> Datum {
    match (event.kind, result_of(event, invocation)) {
        (Kind::Invoke, _) => event.arg.clone(),
        // A success without a result echoes the argument.
        (_, Datum::Nil) if kind_name(event, invocation) == "ok" => event.arg.clone(),
        (_, result) => result,
    }
}

/// Formats an event as Jepsen's own checkers expect it.
///
/// Every event of a keyed history holds a pair, because `jepsen.independent` would otherwise add
/// the event to the history of every key.
fn jepsen_edn(
    event: &Event,
    invocation: &Invocation<'_>,
    i: u64,
    model: ModelName,
    is_keyed: bool,
) -> String {
    let is_register = matches!(model, ModelName::Register | ModelName::CasRegister);
    let (f, arg) = match (&event.f[..], invocation.arg.get("old"), invocation.arg.get("new")) {
        ("cas", Some(old), Some(new)) => ("cas", Datum::List(vec![old.clone(), new.clone()])),
        ("get", ..) if is_register => ("read", Datum::Nil),
        ("put", ..) if is_register => ("write", invocation.arg.clone()),
        ("delete", ..) if is_register => ("write", Datum::Nil),
        (f, ..) => (f, invocation.arg.clone()),
    };
    let (kind, value, mark) = match (f, result_of(event, invocation)) {
        ("cas", Datum::Bool(false)) => ("fail", arg, ", :swapped false"),
        ("cas" | "write", _) | (_, Datum::Nil) => (kind_name(event, invocation), arg, ""),
        (_, result) => (kind_name(event, invocation), result, ""),
    };

    let value = if is_keyed {
        format!("{PAIR_TAG}[{} {}]", Edn(invocation.key), Edn(&value))
    } else {
        Edn(&value).to_string()
    };
    let time = event.time.map_or_else(String::new, |time| format!(", :time {time}"));
    format!(
        "{{:process {}, :type :{kind}, :f :{f}, :value {value}{mark}{time}, :index {i}}}",
        event.client
    )
}

fn edn(event: &Event, invocation: &Invocation<'_>) -> String {
    let mut line = format!(
        "{{:process {}, :type :{}, :f :{}",
        event.client,
        kind_name(event, invocation),
        event.f
    );
    if event.key != Datum::Nil {
        let _ = write!(line, ", :key {}", Edn(&event.key));
    }
    let _ = write!(line, ", :value {}", Edn(&value(event, invocation)));
    line.push('}');
    line
}

fn elle_json(event: &Event, invocation: &Invocation<'_>, i: u64) -> String {
    let mut line = json!({
        "process": event.client,
        "type": kind_name(event, invocation),
        "f": event.f,
        "value": to_json(&value(event, invocation)),
        "index": i,
    });

    if event.key != Datum::Nil {
        line["key"] = to_json(&event.key);
    }
    if let Some(time) = event.time {
        line["time"] = json!(time);
    }
    line.to_string()
}

fn jepsen_line(event: &Event, invocation: &Invocation<'_>) -> String {
    let refused = result_of(event, invocation) == Datum::Bool(false);
    let (kind, value) = match event.kind {
        Kind::Invoke => ("invoke", event.arg.clone()),
        Kind::Ok if refused => ("fail", invocation.arg.clone()),
        Kind::Ok => ("ok", value(event, invocation)),
        Kind::Fail if invocation.refused => ("fail", invocation.arg.clone()),
        Kind::Fail => ("fail", Datum::Keyword("failed".into())),
        Kind::Info => ("info", Datum::Keyword("timed-out".into())),
    };
    format!("{}\t:{kind}\t:{}\t{}", event.client, event.f, Edn(&value))
}

/// A wrapper that displays a value as EDN.
struct Edn<'a>(&'a Datum);

impl core::fmt::Display for Edn<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        if let Some(text) = self.0.as_atom() {
            return f.write_str(text);
        }

        match self.0 {
            Datum::Text(text) => {
                f.write_str("\"")?;
                for c in text.chars() {
                    match c {
                        '"' => f.write_str("\\\"")?,
                        '\\' => f.write_str("\\\\")?,
                        '\n' => f.write_str("\\n")?,
                        '\t' => f.write_str("\\t")?,
                        '\r' => f.write_str("\\r")?,
                        _ => f.write_char(c)?,
                    }
                }
                f.write_str("\"")
            }
            Datum::List(items) => {
                f.write_str("[")?;
                for (at, item) in items.iter().enumerate() {
                    write!(f, "{}{}", if at == 0 { "" } else { " " }, Edn(item))?;
                }
                f.write_str("]")
            }
            Datum::Map(entries) => {
                f.write_str("{")?;
                for (at, (key, value)) in entries.iter().enumerate() {
                    write!(f, "{}{} {}", if at == 0 { "" } else { ", " }, Edn(key), Edn(value))?;
                }
                f.write_str("}")
            }
            // EDN parsers assume signed 64-bit integers unless the number has the `N` suffix.
            Datum::Int(number) if i64::try_from(*number).is_err() => write!(f, "{number}N"),
            plain => write!(f, "{plain}"),
        }
    }
}

fn to_json(value: &Datum) -> Value {
    if let Some(text) = value.as_atom() {
        return text.parse::<f64>().map_or_else(|_| json!(text), |number| json!(number));
    }

    match value {
        Datum::Nil => Value::Null,
        Datum::Bool(flag) => json!(flag),
        Datum::Int(number) => match (u64::try_from(*number), i64::try_from(*number)) {
            (Ok(number), _) => json!(number),
            (_, Ok(number)) => json!(number),
            _ => json!(number.to_string()),
        },
        Datum::Text(text) | Datum::Keyword(text) => json!(text),
        Datum::List(items) => Value::Array(items.iter().map(to_json).collect()),
        Datum::Map(entries) => Value::Object(
            entries
                .iter()
                .map(|(key, value)| {
                    let key = match key {
                        Datum::Text(text) | Datum::Keyword(text) => text.clone(),
                        other => other.to_string(),
                    };
                    (key, to_json(value))
                })
                .collect(),
        ),
    }
}

/// A format-independent description of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OperationSummary {
    client: u64,
    text: String,
    /// The rank of the invocation among all event times. Formats need not preserve the times.
    invocation_rank: usize,
    /// The rank of the return among all event times, or `None` if the outcome is unknown.
    return_rank: Option<usize>,
}

/// Describes every operation of `history`. `text` formats the operation at a given index.
pub(super) fn summarize(history: &[Op], text: &dyn Fn(usize) -> String) -> Vec<OperationSummary> {
    let mut times: Vec<u64> =
        history.iter().flat_map(|op| [Some(op.invoked), op.returned]).flatten().collect();
    times.sort();
    let rank = |time: u64| times.partition_point(|&other| other < time);

    let mut summaries = Vec::with_capacity(history.len());
    for (at, operation) in history.iter().enumerate() {
        summaries.push(OperationSummary {
            client: operation.client,
            text: text(at),
            invocation_rank: rank(operation.invoked),
            return_rank: operation.returned.map(rank),
        });
    }
    summaries
}

/// Describes the first difference between the `original` and the `converted` history.
pub(super) fn difference(
    original: &[OperationSummary],
    converted: &[OperationSummary],
) -> Option<String> {
    for (at, summary) in original.iter().enumerate() {
        let OperationSummary { client, text, .. } = summary;
        match converted.get(at) {
            Some(other) if other == summary => {}
            Some(other) => {
                return Some(format!(
                    "{text} of client {client} would be read back as {} of client {}",
                    other.text, other.client
                ));
            }
            None => return Some(format!("{text} of client {client} would be lost")),
        }
    }

    (converted.len() > original.len())
        .then(|| "failed operations would be read back as if they had taken effect".to_owned())
}
