//! What Jepsen prints while it runs: lines of a `jepsen.log`, and the `history.txt` beside it.
//!
//! `0 :invoke :cas [1 2]`, separated by tabs, behind whatever the logger of the year puts before it:
//! `INFO  jepsen.util - `, `INFO [date] jepsen worker 0 - jepsen.util `, `… [jepsen worker 0]
//! jepsen.util: `. A log has other lines too (the nemesis, set-up, stack traces); only lines of a
//! client are events, and those must be complete. Behind the value may stand an error.

use super::{
    datum::Datum,
    edn,
    events::{Event, Kind},
    fields::{Clients, kind_named, operation_named},
};
use crate::history::HistoryError;

/// What introduced an event until 2017.
pub const MARKER: &str = "jepsen.util - ";
/// Who logs events, in all years.
const LOGGER: &str = "jepsen.util";

/// The events of `text`, line by line.
pub fn events(text: &str) -> impl Iterator<Item = Result<Event, HistoryError>> {
    text.lines().enumerate().filter_map(|(line, content)| {
        let rest = event_text(content)?;
        // Behind a dash a refusal says that the value differed; later logs tell of errors in the same
        // way.
        let before = &content[..content.len() - rest.len()];
        let answers = before.trim_end_matches(is_gap).ends_with(DASHES);
        let event = event(rest, answers, &mut Clients::default());
        at(line, event.transpose()?)
    })
}

/// The events of a `history.txt`.
pub(super) fn history(text: &str, clients: &mut Clients) -> Vec<Result<Event, HistoryError>> {
    // An error may go on over several lines.
    let mut in_error = false;
    let mut events = Vec::new();
    for (line, content) in text.lines().enumerate() {
        let content = content.trim_start_matches('\u{feff}');
        let is_note = || {
            let notes = ["```", "//", "#", ";"];
            events.is_empty() && notes.iter().any(|note| content.trim_start().starts_with(note))
        };
        if !is_event(content) && (in_error || content.trim().is_empty() || is_note()) {
            continue;
        }
        let event = event(content, false, clients);
        in_error = !matches!(&event, Ok(Some(Event { kind: Kind::Invoke | Kind::Ok, .. })));
        let stop = event.is_err();
        events.extend(event.transpose().and_then(|event| at(line, event)));
        if stop {
            break;
        }
    }
    events
}

fn at(line: usize, event: Result<Event, String>) -> Option<Result<Event, HistoryError>> {
    let line = line + 1;
    Some(match event {
        Ok(event) => Ok(Event { line, ..event }),
        Err(reason) => Err(HistoryError::Line { line, reason }),
    })
}

/// What the logger of events said on this line, if it is an event of a client.
pub(super) fn event_text(content: &str) -> Option<&str> {
    let (_, rest) = content.split_once(LOGGER)?;
    let rest = rest.trim_start_matches(|c| is_gap(c) || c == ':' || DASHES.contains(&c));
    // A process is a number; anything else (":nemesis", words) is no client.
    let (process, after) = rest.split_once(is_gap)?;
    let is_client = !process.is_empty() && process.bytes().all(|byte| byte.is_ascii_digit());
    (is_client && after.trim_start_matches(is_gap).starts_with(':')).then_some(rest)
}

/// What a dash becomes in word processors and chats.
const DASHES: [char; 3] = ['-', '\u{2013}', '\u{2014}'];

/// What stands between the words: tabs, and whatever people and spreadsheets make of them.
fn is_gap(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';')
}

/// Whether a line reads like one of `history.txt`.
pub(super) fn is_event(line: &str) -> bool {
    let mut words = line.split(is_gap).filter(|word| !word.is_empty());
    let starts = words.next().is_some_and(|word| {
        word.starts_with(':') || word.bytes().all(|byte| byte.is_ascii_digit())
    });
    starts && words.next().and_then(|word| word.strip_prefix(':')).is_some_and(is_kind)
}

fn is_kind(word: &str) -> bool {
    kind_named(word).is_ok()
}

/// The event that `rest` tells of; `None` for the nemesis. `answers`: whether a failure without an
/// error is an answer.
fn event(rest: &str, answers: bool, clients: &mut Clients) -> Result<Option<Event>, String> {
    let mut rest = rest;
    let mut word = |what: &str| {
        let (word, tail) = rest.split_once(is_gap).unwrap_or((rest, ""));
        rest = tail.trim_start_matches(is_gap);
        if word.is_empty() {
            Err(format!("the {what} is missing; expected a line such as `0 :invoke :write 3`"))
        } else {
            Ok(word.trim_end())
        }
    };
    let process = edn::read_one(word("process")?)?;
    if process.word().is_some_and(|word| word.eq_ignore_ascii_case("nemesis")) {
        return Ok(None);
    }
    let kind = word("type")?;
    let kind = kind_named(kind.strip_prefix(':').unwrap_or(kind))
        .map_err(|_| format!("unknown type {kind:?}; use invoke, ok, fail or info"))?;
    let f = word("operation")?;
    let f = f.strip_prefix(':').ok_or_else(|| {
        format!("{f:?} is not an operation name; expected a keyword such as :read")
    })?;
    let f = operation_named(f.to_owned());
    let client = clients.number(process);
    let (mut arg, mut ret) = (Datum::Nil, Datum::Nil);
    match kind {
        Kind::Invoke => arg = parse_value(rest)?,
        Kind::Ok => ret = parse_value(rest)?,
        Kind::Fail => {
            // The argument again, and nothing else.
            let alone = |(value, behind): (Datum, &str)| {
                !matches!(value, Datum::Keyword(_)) && behind.trim().is_empty()
            };
            if !answers || !edn::read_first(rest).is_ok_and(alone) {
                ret = Datum::atom("error");
            }
        }
        Kind::Info => {}
    }
    let (line, key, op, index, time) = (0, Datum::Nil, None, None, None);
    Ok(Some(Event { line, time, client, kind, f, key, arg, ret, op, index }))
}

/// The value; an error may stand behind it, after a tab.
fn parse_value(rest: &str) -> Result<Datum, String> {
    let (value, behind) = edn::read_first(rest)?;
    if behind.starts_with(['\t', ',', ';']) || behind.trim().is_empty() {
        return Ok(value);
    }
    let behind: String = behind.trim_start().chars().take(20).collect();
    Err(format!("unexpected {behind:?} after the value; remove it, or separate it with a tab"))
}
