//! Detects and unpacks histories whose values are `[key value]` pairs.
//!
//! `jepsen.independent` runs one test on many keys at once and wraps every value in such a pair.
//! The file does not declare this, and a register can also hold ordinary lists. The invocation of a
//! read cannot contain its result, so `[key nil]` there is proof of pairs. So is a compare-and-set
//! with a third element. Any other value disproves them, except nil, which may only be an omission.
//! Without such proof, the user must choose.

use std::collections::BTreeMap;

use super::{
    classify::{is_query, is_zero},
    codec::start_of,
    datum::Datum,
    events::{Event, Kind},
    fields::is_steps,
};
use crate::history::HistoryError;

/// Returns whether the values in `events` are `[key value]` pairs. The events must come from a
/// format that uses one field for both argument and result.
///
/// # Errors
/// Returns an error if all values may be pairs but none proves it, or if one event proves that the
/// values are pairs and another that they are not.
pub(super) fn detect(events: &[Event]) -> Result<bool, HistoryError> {
    let invocations = || events.iter().filter(|event| event.kind == Kind::Invoke);
    let has_pair = |event: &Event| event.key == Datum::Nil && is_pair(&event.f, &event.arg);
    let proof = invocations().find(|event| has_pair(event) && proves_pairs(&event.f, &event.arg));

    let mut pending: BTreeMap<u64, &Event> = BTreeMap::new();
    let counterexample = events.iter().find(|event| match event.kind {
        Kind::Invoke => {
            pending.insert(event.client, event);
            !has_pair(event) && !is_bare(event)
        }
        // A reply must repeat the key of its invocation, or omit the value.
        Kind::Ok if has_key(event) => match pending.get(&event.client) {
            Some(invocation) if is_bare(invocation) => !is_pair(&event.f, &event.ret),
            Some(invocation) => !same_key(&event.ret, &invocation.arg),
            None => true,
        },
        Kind::Ok | Kind::Fail | Kind::Info => false,
    });
    let has_value = |event: &Event| match event.kind {
        Kind::Invoke => !is_bare(event),
        Kind::Ok => has_key(event),
        Kind::Fail | Kind::Info => false,
    };

    match (proof, counterexample) {
        (Some(_), None) => Ok(true),
        (None, Some(_)) => Ok(false),
        (None, None) if !events.iter().any(has_value) => Ok(false),
        (None, None) => Err(HistoryError::Format {
            reason: "the values could be [key value] pairs or plain lists; pass --keyed if they \
                     have keys, or --whole if they do not"
                .into(),
        }),
        (Some(proof), Some(counterexample)) => Err(HistoryError::Line {
            line: counterexample.line,
            reason: format!(
                "this value is not a [key value] pair, but {} on line {} is; pass --whole if \
                 such pairs are plain values",
                start_of(&proof.arg),
                proof.line
            ),
        }),
    }
}

/// Splits every `[key value]` pair in `events` into the event's key and value. In a transaction, the
/// key becomes a part of each step's key instead.
///
/// # Errors
/// Returns an error for a value that is not such a pair, and for an operation whose key is missing
/// or is given in two ways.
pub(super) fn split(events: &mut [Event]) -> Result<(), HistoryError> {
    take_keys_from_results(events)?;

    for event in events {
        let value = match event.kind {
            Kind::Invoke if !has_no_argument(event) => &mut event.arg,
            Kind::Ok if has_key(event) => &mut event.ret,
            // This value may also be an error, so it does not name the key.
            Kind::Info => {
                if let Some((_, rest)) = pair(&event.f, &event.ret) {
                    event.ret = rest;
                }
                continue;
            }
            Kind::Invoke | Kind::Ok | Kind::Fail => continue,
        };
        let pair = pair(&event.f, value);
        let Some((key, rest)) = pair.filter(|(key, _)| [key, &Datum::Nil].contains(&&event.key))
        else {
            let reason = format!(
                "{} is not a [key value] pair{}; pass --whole if the values contain no keys",
                start_of(value),
                if event.key == Datum::Nil { "" } else { " for the field `key`" }
            );
            return Err(HistoryError::Line { line: event.line, reason });
        };

        if event.f == "txn" || is_steps(&rest) {
            // A transaction has its own keys. Qualify them with the outer key, because equal names
            // under different outer keys refer to different objects.
            *value = qualify_keys(&key, rest);
        } else {
            event.key = key;
            *value = rest;
        }
    }
    Ok(())
}

/// Gives each invocation without a value the key in its result.
fn take_keys_from_results(events: &mut [Event]) -> Result<(), HistoryError> {
    let mut completions: BTreeMap<u64, &Event> = BTreeMap::new();
    let mut line_without_key = None;

    for event in events.iter_mut().rev() {
        if event.kind != Kind::Invoke {
            completions.insert(event.client, event);
            continue;
        }
        let completion = completions.remove(&event.client);
        if !is_bare(event) {
            continue;
        }

        let needs_key = match completion.map(|completion| completion.kind) {
            Some(Kind::Ok) => true,
            Some(Kind::Fail) => false,
            _ => !matches!(&event.f[..], "read" | "get"),
        };
        let reply = completion.filter(|completion| completion.kind == Kind::Ok);
        match reply.and_then(|reply| pair(&event.f, &reply.ret)) {
            Some((key, _)) => event.key = key,
            None if needs_key => line_without_key = Some(event.line),
            None => {}
        }
    }

    let Some(line) = line_without_key else { return Ok(()) };
    let reason = "neither this invocation nor its result has a key; write the value as [key nil], \
                  or pass --whole if the values contain no keys";
    Err(HistoryError::Line { line, reason: reason.into() })
}

/// Returns whether `invocation` has neither a key nor an argument.
fn is_bare(invocation: &Event) -> bool {
    invocation.key == Datum::Nil && has_no_argument(invocation)
}

fn has_no_argument(invocation: &Event) -> bool {
    invocation.arg == Datum::Nil || (is_query(&invocation.f) && is_zero(&invocation.arg))
}

/// Returns whether the result of `event` must be a pair. A result may also be omitted, or only say
/// whether a compare-and-set succeeded.
fn has_key(event: &Event) -> bool {
    event.ret != Datum::Nil && !(event.f == "cas" && matches!(event.ret, Datum::Bool(_)))
}

/// Returns `txn` with the key `name` of each step replaced by `[key name]`.
fn qualify_keys(key: &Datum, mut txn: Datum) -> Datum {
    if let Datum::List(steps) = &mut txn {
        for step in steps {
            if let Datum::List(parts) = step
                && let Some(name) = parts.get_mut(1)
            {
                *name = Datum::List(vec![key.clone(), name.clone()]);
            }
        }
    }
    txn
}

/// Returns whether `value` has the shape of a `[key value]` pair for the operation named `f`.
fn is_pair(f: &str, value: &Datum) -> bool {
    let Datum::List(parts) = value else { return false };
    match &parts[..] {
        [_, Datum::List(pair)] if f == "cas" => pair.len() == 2,
        [_, _] => f != "cas" && !is_steps(value),
        [_, _, _] => f == "cas",
        _ => false,
    }
}

/// Splits `value` into key and value, or returns `None` if it is not a pair.
fn pair(f: &str, value: &Datum) -> Option<(Datum, Datum)> {
    match value {
        Datum::List(parts) if is_pair(f, value) => {
            let rest = match &parts[1..] {
                [rest] => rest.clone(),
                from_to => Datum::List(from_to.to_vec()),
            };
            Some((parts[0].clone(), rest))
        }
        _ => None,
    }
}

fn same_key(result: &Datum, argument: &Datum) -> bool {
    match (result, argument) {
        (Datum::List(result), Datum::List(argument)) => {
            result.len() >= 2 && result.first() == argument.first()
        }
        _ => false,
    }
}

/// Returns whether an invocation with the pair-shaped `value` shows that the history uses pairs.
fn proves_pairs(f: &str, value: &Datum) -> bool {
    let Datum::List(parts) = value else { return false };
    match (f, &parts[..]) {
        // This could also be an ordinary compare-and-set of list values.
        ("cas", [Datum::List(_), _]) => false,
        ("cas", _) => true,
        ("read" | "get" | "dequeue" | "delete" | "acquire" | "release", [_, Datum::Nil]) => true,
        ("txn", [_, steps]) => is_steps(steps),
        _ => false,
    }
}
