//! The native history format: one JSON object per event, usually one per line.
//!
//! For example, this invocation is completed by the second line:
//!
//! ```json
//! {"i":0,"t":12,"client":1,"op":7,"type":"invoke","f":"put","key":3,"arg":9}
//! {"i":1,"t":30,"client":1,"op":7,"type":"ok","f":"put","key":3,"ret":null,"idx":2}
//! ```
//!
//! The order of the lines defines the order of the events. `t` is the recorder's clock, which only
//! has to be consistent with that order. See docs/reference/files.md.

use std::collections::BTreeMap;

use raft_json::{Value, json};
use serde::{Deserialize, Serialize};

use super::{
    codec::start_of,
    datum::Datum,
    events::{Event, Kind},
    fields::{Fields, Name, operation_named, plain_name},
    json::Values,
};
use crate::{
    history::{HistoryError, Operation, validate},
    models::kv::{Call, Reply},
};

/// An event in exactly the form that this crate writes. Most input has this form, so it is the fast
/// path for parsing.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    i: u64,
    t: u64,
    client: u64,
    op: u64,
    #[serde(rename = "type")]
    kind: Kind,
    f: String,
    #[serde(default = "nil")]
    key: Datum,
    #[serde(default = "nil")]
    arg: Datum,
    #[serde(default = "nil")]
    ret: Datum,
    idx: Option<u64>,
}

impl Line {
    fn is_plain(&self) -> bool {
        self.kind == Kind::Ok || self.ret == Datum::Nil
    }
}

const fn nil() -> Datum {
    Datum::Nil
}

/// Parses `text` into events. The iterator ends after the first error.
pub fn events(text: &str) -> impl Iterator<Item = Result<Event, HistoryError>> {
    events_within(text, usize::MAX, &[])
}

/// Parses `text` like [`events`], with at most about `elements_max` elements per event, and
/// without the unknown fields that `ignored` names.
pub(super) fn events_within(
    text: &str,
    elements_max: usize,
    ignored: &[String],
) -> impl Iterator<Item = Result<Event, HistoryError>> {
    let mut values = Values::new(text, elements_max);
    let mut next = 0;
    let mut has_failed = false;

    core::iter::from_fn(move || {
        if has_failed {
            return None;
        }

        let before = values.clone();
        let event = match values.next::<Line>()? {
            Ok((line, map)) if map.i == next && map.is_plain() => {
                let Line { t, client, op, kind, f, key, arg, ret, idx, .. } = map;
                let time = Some(t);
                let f = operation_named(f);
                Ok(Event { line, time, client, kind, f, key, arg, ret, op: Some(op), index: idx })
            }
            // Parse the object again on the slow path, which either accepts an alternative spelling
            // or produces a precise error.
            _ => {
                values = before;
                values.next::<Fields>()?.and_then(|(line, mut map)| {
                    map.other.retain(|(name, _)| {
                        ignored.iter().all(|other| plain_name(other) != plain_name(name))
                    });
                    parse_event(line, map, next)
                        .map_err(|reason| HistoryError::Line { line, reason })
                })
            }
        };

        next += 1;
        has_failed = event.is_err();
        Some(event)
    })
}

/// Converts one JSON object into an event, whose sequence number must be `next`. Unknown fields are
/// rejected, so that a misspelled field is not silently ignored.
fn parse_event(line: usize, mut map: Fields, next: u64) -> Result<Event, String> {
    map.check()?;
    map.validate(&[Name::Key, Name::Arg, Name::Ret])?;

    for (foreign, name) in [
        (Name::Process, "process"),
        (Name::Value, "value"),
        (Name::Time, "time"),
        (Name::Index, "index"),
    ] {
        if map.has(foreign) {
            return Err(format!(
                "unknown field `{name}`; it belongs to Jepsen's format, which --format json reads"
            ));
        }
    }
    if let Some((unknown, _)) = map.other.first() {
        return Err(format!(
            "unknown field `{}`; the valid fields are i, t, client, op, type, f, key, arg, ret, \
             idx",
            start_of(&unknown.escape_debug())
        ));
    }

    let mut number = |name, spelled| match map.take(name) {
        Datum::Nil => Err(format!("missing field `{spelled}`; every event needs it")),
        value => value.as_count().ok_or_else(|| {
            format!("`{spelled}` must be a non-negative integer, found {}", start_of(&value))
        }),
    };
    let i = number(Name::I, "i")?;
    let time = number(Name::T, "t")?;
    let client = number(Name::Client, "client")?;
    let op = number(Name::Op, "op")?;
    let index = match map.take(Name::Idx) {
        Datum::Nil => None,
        value => Some(value.as_count().ok_or_else(|| {
            format!("`idx` must be a non-negative integer, found {}", start_of(&value))
        })?),
    };
    if i != next {
        return Err(format!("`i` is {i}, expected {next}; number the events consecutively from 0"));
    }

    let event = Event {
        line,
        time: Some(time),
        client,
        kind: map.take_kind()?,
        f: map.take_operation()?.ok_or("missing field `f`; add the name of the operation")?,
        key: map.take(Name::Key),
        arg: map.take(Name::Arg),
        ret: map.take(Name::Ret),
        op: Some(op),
        index,
    };
    if event.kind != Kind::Ok && event.ret != Datum::Nil {
        return Err("this event has a `ret` but its type is not ok; remove `ret`".into());
    }
    Ok(event)
}

/// Serializes a history of the key-value model in the native JSONL format.
///
/// Reading the result back gives the same operations, with invocation and return times renumbered
/// from 0. The original times are written to the `t` field.
///
/// # Errors
/// Returns an error if `history` is malformed.
pub fn write(history: &[Operation]) -> Result<String, HistoryError> {
    validate(history)?;

    let mut text = String::new();
    for (i, TimedEvent { time, position, kind }) in timeline(history).into_iter().enumerate() {
        let is_invocation = kind == Kind::Invoke;
        let Operation { op, client, call, reply, index, .. } = &history[position];
        let (f, key, arg) = match *call {
            Call::Get { key } => ("get", key, Value::Null),
            Call::Put { key, value } => ("put", key, json!(value)),
            Call::Delete { key } => ("delete", key, Value::Null),
            Call::Cas { key, old, new } => ("cas", key, json!({"old": old, "new": new})),
            Call::Append { key, value } => ("append", key, json!(value)),
        };
        let ret = (kind == Kind::Ok).then(|| match reply {
            Some(Reply::Value { value }) => json!(value),
            Some(Reply::Swapped { ok }) => json!(ok),
            Some(Reply::Done) | None => Value::Null,
        });

        let line = OutputLine {
            i,
            t: time,
            client: *client,
            op: *op,
            r#type: kind,
            f,
            key,
            arg: if is_invocation { arg } else { Value::Null },
            ret,
            // The log index is normally written with the return event. An operation that never
            // returns has it in its invocation instead.
            idx: if is_invocation && reply.is_some() { None } else { *index },
        };
        text += &raft_json::to_string(&line).expect("numbers and strings always serialize");
        text.push('\n');
    }
    Ok(text)
}

/// An event of the operation at `position` in a history.
struct TimedEvent {
    time: u64,
    position: usize,
    kind: Kind,
}

/// Returns the events of `history` in time order.
fn timeline(history: &[Operation]) -> Vec<TimedEvent> {
    let mut invocations: Vec<_> = history.iter().enumerate().collect();
    invocations.sort_by_key(|(_, operation)| operation.invoked);

    let mut events = Vec::with_capacity(history.len() * 2);
    let mut unknown_by_client = BTreeMap::new();
    for (position, operation) in invocations {
        // The reader rejects an invocation while the client's previous operation is pending.
        if let Some(previous) = unknown_by_client.remove(&operation.client) {
            events.push(TimedEvent {
                time: operation.invoked,
                position: previous,
                kind: Kind::Info,
            });
        }

        events.push(TimedEvent { time: operation.invoked, position, kind: Kind::Invoke });
        if let Some(returned) = operation.returned {
            events.push(TimedEvent { time: returned, position, kind: Kind::Ok });
        } else {
            unknown_by_client.insert(operation.client, position);
        }
    }

    // The sort must be stable, because an `info` has the time of the invocation after it.
    events.sort_by_key(|event| event.time);
    events
}

/// One line that [`write()`] produces.
#[derive(Serialize)]
struct OutputLine {
    i: usize,
    t: u64,
    client: u64,
    op: u64,
    r#type: Kind,
    f: &'static str,
    key: u32,
    #[serde(skip_serializing_if = "Value::is_null")]
    arg: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    ret: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    idx: Option<u64>,
}
