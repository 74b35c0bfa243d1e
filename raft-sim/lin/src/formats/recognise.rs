//! Detects the format and model of a history file from its content.
//!
//! The start of the file determines the format. The operation names and the shapes of their values
//! determine the model. If the result is ambiguous, detection fails with an error that lists the
//! choices.

use std::collections::BTreeSet;

use super::{
    Format, ModelName,
    codec::start_of,
    datum::Datum,
    edn::{Maps, Syntax},
    events::{Event, Kind},
    fields::Fields,
    jepsen, jepsen_log,
};
use crate::history::HistoryError;

/// The maximum number of elements in a first event from which a history is recognised.
const ELEMENTS_MAX: usize = 10_000;
/// The maximum number of distinct operation names to collect. Every model has fewer.
const NAMES_MAX: usize = 12;

/// Returns whether `start`, the beginning of a text, begins with an event or an operation, or is a
/// Jepsen log that contains one.
pub(super) fn is_history(start: &str) -> bool {
    let map = match format(start, ELEMENTS_MAX) {
        Ok(Format::HistoryTxt | Format::JepsenLog) => return true,
        Ok(Format::Edn) => first_map(start, Syntax::Edn, ELEMENTS_MAX),
        Ok(_) => first_map(start, Syntax::Json, ELEMENTS_MAX),
        Err(_) => None,
    };
    map.is_some_and(|map| jepsen::is_of_history(&map))
}

fn first_map(text: &str, syntax: Syntax, elements_max: usize) -> Option<Fields<'_>> {
    let (_, map) = Maps::new(text, syntax, elements_max).next()?.ok()?;
    Some(map)
}

/// Detects the format of `text`, mainly from its first event of at most `elements_max` elements.
pub(super) fn format(text: &str, elements_max: usize) -> Result<Format, HistoryError> {
    let start = skip_blanks(text);
    let inside = start.strip_prefix(['[', '(']).map_or(start, skip_blanks);
    if let Some(map) = inside.strip_prefix('{').map(skip_blanks) {
        if map.starts_with(['"', '\'', '}']) {
            return Ok(kind_of_json(text, elements_max));
        }
        if map.starts_with([':', '#']) {
            return Ok(Format::Edn);
        }
    }

    let is_tag = |rest: &str| {
        rest.strip_prefix('#').is_some_and(|tag| {
            tag.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | ':' | '{'))
        })
    };
    let is_empty = inside.len() < start.len() && inside.starts_with([']', ')']);
    if is_empty || is_tag(inside) || inside.starts_with('^') {
        return Ok(Format::Edn);
    }

    let first = start.lines().next().unwrap_or_default();
    if jepsen_log::is_event(first) && jepsen_log::event_text(first).is_none() {
        return Ok(Format::HistoryTxt);
    }
    if text.lines().any(|line| jepsen_log::event_text(line).is_some()) {
        return Ok(Format::JepsenLog);
    }

    Err(HistoryError::Format {
        reason: format!(
            "cannot detect the format of a file that starts with {:?}; pass --format with one \
             of: {}",
            first.chars().take(40).collect::<String>(),
            list(Format::ALL.iter().map(|format| format.name()))
        ),
    })
}

/// Returns `text` without leading whitespace and EDN comments.
fn skip_blanks(text: &str) -> &str {
    let mut rest = text.trim_start();
    while rest.starts_with(';') {
        rest = rest.split_once('\n').map_or("", |(_, rest)| rest).trim_start();
    }
    rest
}

/// Distinguishes the two JSON formats: only native events have `i` and `client`.
fn kind_of_json(text: &str, elements_max: usize) -> Format {
    let is_native = first_map(text, Syntax::Json, elements_max).is_some_and(|map| {
        map.has(&["i"]) && map.has(&["client"]) && !map.has(&["process", "value"])
    });
    if is_native { Format::Jsonl } else { Format::Json }
}

/// Refines a generic EDN or JSON format to Elle or Porcupine if all events have that shape.
pub(super) fn kind_of(format: Format, events: &[Event]) -> Format {
    let all =
        |predicate: &dyn Fn(&Event) -> bool| !events.is_empty() && events.iter().all(predicate);
    let txn = |event: &Event| event.f == "txn" || event.f.is_empty();
    match format {
        Format::Edn if all(&txn) => Format::Elle,
        Format::Json if all(&txn) => Format::ElleJson,
        Format::Edn if all(&|event| matches!(event.key, Datum::Text(_))) => Format::Porcupine,
        other => other,
    }
}

/// Returns the first [`NAMES_MAX`] distinct operation names in `events`.
fn operation_names(events: &[Event]) -> Vec<&str> {
    let mut names: Vec<&str> = Vec::new();
    for event in events {
        if names.len() < NAMES_MAX && !event.f.is_empty() && !names.contains(&event.f.as_str()) {
            names.push(&event.f);
        }
    }
    names
}

/// Infers the model from the operation names and values. Fails if no model fits or the choice is
/// ambiguous.
pub(super) fn model(format: Format, events: &[Event]) -> Result<ModelName, HistoryError> {
    let names = operation_names(events);
    let only = |known: &[&str]| names.iter().all(|name| known.contains(name));
    let uses = |name: &str| names.contains(&name);
    if events.is_empty() {
        return Err(HistoryError::Empty);
    }

    // A history that only reads maps is a bank without transfers.
    let is_map = |ret: &Datum| matches!(ret, Datum::Map(_)) && ret.as_atom().is_none();
    if only(&["read"]) && results(events, "read").next().is_some_and(is_map) {
        return Ok(ModelName::Bank);
    }

    if only(&["read", "write", "cas"]) {
        return register(events);
    }
    if only(&["get", "put", "delete", "cas", "append"]) {
        return key_value(format, events, &names);
    }
    if only(&["enqueue", "dequeue"]) {
        return Ok(ModelName::Queue);
    }
    if only(&["acquire", "release"]) {
        return Ok(ModelName::Lock);
    }
    if only(&["txn"]) {
        return transactions(events);
    }
    if only(&["transfer", "read"]) {
        return Ok(ModelName::Bank);
    }

    if only(&["add", "remove", "contains", "read"]) {
        let may_be_counter = only(&["add", "read"]) && adds_numbers(events);
        return match results(events, "read").find(|result| **result != Datum::Nil) {
            Some(Datum::List(_)) => Ok(ModelName::Set),
            _ if uses("remove") || uses("contains") || !may_be_counter => Ok(ModelName::Set),
            Some(Datum::Int(_)) => Ok(ModelName::Counter),
            _ => Err(HistoryError::Format {
                reason: format!(
                    "{} fits both a counter and a set, and no read shows which is meant; pass \
                     --model counter if a read returns the sum, or --model set if it returns all \
                     elements",
                    list(names.iter().map(|name| start_of(&name.escape_debug())))
                ),
            }),
        };
    }

    Err(unknown(&names))
}

/// Chooses the register model. Fails if a read returns a list of values that were written
/// individually, which no register can do.
fn register(events: &[Event]) -> Result<ModelName, HistoryError> {
    let mut reads = events.iter().filter(|event| event.kind == Kind::Ok && event.f == "read");
    let Some((line, all)) = reads.find_map(|event| match &event.ret {
        Datum::List(all) if all.len() > 1 => Some((event.line, all)),
        _ => None,
    }) else {
        return Ok(ModelName::CasRegister);
    };

    let writes = || events.iter().filter(|event| event.kind == Kind::Invoke && event.f == "write");
    let written: BTreeSet<&Datum> = writes().map(|event| &event.arg).collect();
    let is_written = |value: &Datum| written.contains(value);
    if writes().any(|event| matches!(event.arg, Datum::List(_))) || !all.iter().any(is_written) {
        return Ok(ModelName::CasRegister);
    }

    Err(HistoryError::Line {
        line,
        reason: "this read returns several values that were written separately, so the object is \
             not a register. If it is a set, name its operations add and read. To check that \
             newer values never appear without older ones, use elle-cli with its model \
             `comments` or `sequential`"
            .into(),
    })
}

/// Chooses a transaction model from the kind of writes or, if there are only reads, from the values
/// read.
fn transactions(events: &[Event]) -> Result<ModelName, HistoryError> {
    let steps = events.iter().flat_map(|event| match (&event.arg, &event.ret) {
        (Datum::List(steps), _) | (_, Datum::List(steps)) => &steps[..],
        _ => &[],
    });

    let mut reads_lists = None;
    for step in steps {
        let Datum::List(parts) = step else { continue };
        match (parts.first().and_then(Datum::word), parts.get(2)) {
            (Some("append"), _) => return Ok(ModelName::ListAppend),
            (Some("w"), _) => return Ok(ModelName::RwRegister),
            (Some("r"), Some(seen)) if *seen != Datum::Nil => {
                reads_lists.get_or_insert(matches!(seen, Datum::List(_)));
            }
            _ => {}
        }
    }
    Ok(if reads_lists == Some(false) { ModelName::RwRegister } else { ModelName::ListAppend })
}

fn unknown(names: &[&str]) -> HistoryError {
    HistoryError::Format {
        reason: format!(
            "no model supports all of the operations {}; correct their names, or pass --model \
             with one of: {}",
            list(names.iter().map(|name| start_of(&name.escape_debug()))),
            list(ModelName::ALL.iter().map(|model| model.name()))
        ),
    }
}

/// Chooses the model for a get/put history, depending on whether its values are lists, appendable
/// strings or opaque values.
fn key_value(format: Format, events: &[Event], names: &[&str]) -> Result<ModelName, HistoryError> {
    let mut reads_lists = false;
    let mut reads_scalars = false;
    let mut reads_nil = false;
    for ret in results(events, "get") {
        match ret {
            Datum::List(_) => reads_lists = true,
            Datum::Nil => reads_nil = true,
            _ => reads_scalars = true,
        }
    }

    let is_all_text = events.iter().all(|event| {
        let is_text = |value: &Datum| matches!(value, Datum::Text(_) | Datum::Nil);
        is_text(&event.key) && is_text(&event.arg) && is_text(&event.ret)
    });
    let has_append = names.contains(&"append");
    let has_only_string_calls = !names.iter().any(|name| matches!(*name, "delete" | "cas"));
    let puts_lists =
        events.iter().any(|event| event.f == "put" && matches!(event.arg, Datum::List(_)));

    // Only a register distinguishes an absent key from one that holds "".
    let empty = Datum::Text(String::new());
    let needs_absence =
        reads_nil && events.iter().any(|event| event.arg == empty && event.f == "put");

    if (puts_lists || (needs_absence && !reads_lists)) && !has_append {
        return Ok(ModelName::CasRegister);
    }
    if reads_lists && reads_scalars {
        return Err(HistoryError::Format {
            reason:
                "some gets return a list and others a single value; pass --model kv for lists, \
                 or --model cas-register for single values"
                    .into(),
        });
    }

    // A key of the string model starts as "", so a read of nil suggests a register instead, unless
    // the history also appends.
    let looks_like_strings = is_all_text && (has_append || !reads_nil);

    if reads_lists || (format == Format::Jsonl && !reads_scalars && numbered(events)) {
        Ok(ModelName::Kv)
    } else if has_only_string_calls && (format == Format::Porcupine || looks_like_strings) {
        Ok(ModelName::KvString)
    } else if !has_append {
        Ok(ModelName::CasRegister)
    } else if reads_scalars {
        Err(HistoryError::Format {
            reason:
                "the history uses append, but its gets return neither lists nor strings; return \
                 lists for --model kv, or strings for --model kv-string"
                    .into(),
        })
    } else {
        Ok(ModelName::Kv)
    }
}

/// Returns whether all keys and arguments are numbers, as in histories that the simulator records.
pub(super) fn numbered(events: &[Event]) -> bool {
    let is_number = |value: &Datum| matches!(value, Datum::Int(_) | Datum::Nil);
    events.iter().all(|event| {
        is_number(&event.key)
            && match &event.arg {
                Datum::Map(entries) => entries.iter().all(|(_, value)| is_number(value)),
                arg => is_number(arg),
            }
    })
}

/// Returns the results of the successful operations named `f`.
fn results<'a>(events: &'a [Event], f: &'a str) -> impl Iterator<Item = &'a Datum> {
    events
        .iter()
        .filter(move |event| event.kind == Kind::Ok && event.f == f)
        .map(|event| &event.ret)
}

fn adds_numbers(events: &[Event]) -> bool {
    let mut adds = events.iter().filter(|event| event.kind == Kind::Invoke && event.f == "add");
    adds.all(|event| matches!(event.arg, Datum::Int(_)))
}

fn list(names: impl Iterator<Item = impl ToString>) -> String {
    names.map(|name| name.to_string()).collect::<Vec<_>>().join(", ")
}
