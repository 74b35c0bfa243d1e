//! Writes a history of the key-value model in the native format, which has one JSON object per
//! event. See docs/reference/files.md.

use core::fmt::Write;
use std::collections::BTreeMap;

use crate::{
    history::{HistoryError, Operation, validate},
    models::kv::{Call, Reply},
};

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
        let Operation { op, client, call, reply, index, .. } = &history[position];
        let (f, arg) = name_and_argument(call);
        let key = call.key();
        let _ = write!(
            text,
            r#"{{"i":{i},"t":{time},"client":{client},"op":{op},"type":"{}","f":"{f}","key":{key}"#,
            kind.name()
        );

        if kind == Kind::Invoke
            && let Some(arg) = arg
        {
            let _ = write!(text, r#","arg":{arg}"#);
        }
        if kind == Kind::Ok {
            let _ = write!(text, r#","ret":{}"#, result(reply.as_ref()));
        }
        // The log index is normally written with the return event. An operation that never returns
        // has it in its invocation instead.
        if let Some(index) = index
            && (kind != Kind::Invoke || reply.is_none())
        {
            let _ = write!(text, r#","idx":{index}"#);
        }
        text.push_str("}\n");
    }
    Ok(text)
}

/// Returns the name of `call`, and its argument as JSON.
fn name_and_argument(call: &Call) -> (&'static str, Option<String>) {
    match *call {
        Call::Get { .. } => ("get", None),
        Call::Put { value, .. } => ("put", Some(value.to_string())),
        Call::Delete { .. } => ("delete", None),
        Call::Cas { old, new, .. } => {
            let old = old.map_or_else(|| "null".to_owned(), |old| old.to_string());
            ("cas", Some(format!(r#"{{"old":{old},"new":{new}}}"#)))
        }
        Call::Append { value, .. } => ("append", Some(value.to_string())),
    }
}

/// Returns `reply` as JSON.
fn result(reply: Option<&Reply>) -> String {
    match reply {
        Some(Reply::Value { value: Some(list) }) => {
            format!("[{}]", Vec::from_iter(list.iter().map(u64::to_string)).join(","))
        }
        Some(Reply::Swapped { ok }) => ok.to_string(),
        Some(Reply::Value { value: None } | Reply::Done) | None => "null".to_owned(),
    }
}

/// The type of an event. A history has no failed operations.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Invoke,
    Ok,
    Info,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Invoke => "invoke",
            Self::Ok => "ok",
            Self::Info => "info",
        }
    }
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
