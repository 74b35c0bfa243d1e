//! Parsers for Jepsen's `jepsen.log` and `history.txt` files.
//!
//! An event is a tab-separated line such as `0 :invoke :cas [1 2]`, optionally followed by an
//! error. In a log it comes after a prefix that depends on the Jepsen version:
//! `INFO jepsen.util - `, `INFO [date] jepsen worker 0 - jepsen.util ` or
//! `… [jepsen worker 0] jepsen.util: `. Other log lines, such as nemesis events, setup messages and
//! stack traces, are ignored. A client's event line must be complete.

use super::{
    datum::Datum,
    edn,
    events::{Event, Kind},
    fields::{Clients, kind_named, operation_named},
};
use crate::history::HistoryError;

/// The prefix of an event line in Jepsen logs up to 2017.
pub const MARKER: &str = "jepsen.util - ";
/// The name of the logger that writes events in every Jepsen version.
const LOGGER: &str = "jepsen.util";

/// Parses the client events in the text of a `jepsen.log`, ignoring all other lines.
pub fn events(text: &str) -> impl Iterator<Item = Result<Event, HistoryError>> {
    text.lines().enumerate().filter_map(|(line, content)| {
        let rest = event_text(content)?;
        // In the old format, which has a dash after the logger name, a failed compare-and-set means
        // that the value differed. Newer logs report errors in the same form.
        let before = &content[..content.len() - rest.len()];
        let answers = before.trim_end_matches(is_gap).ends_with(DASHES);
        let event = event(rest, answers, &mut Clients::default());
        at(line, event.transpose()?)
    })
}

/// Parses the events in the text of a `history.txt`.
pub(super) fn history(text: &str, clients: &mut Clients) -> Vec<Result<Event, HistoryError>> {
    // An error message may continue over several lines.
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

/// Returns the part of a log line after the logger prefix, if the line is a client event.
pub(super) fn event_text(content: &str) -> Option<&str> {
    let (_, rest) = content.split_once(LOGGER)?;
    let rest = rest.trim_start_matches(|c| is_gap(c) || c == ':' || DASHES.contains(&c));
    // A client's process is a number. Anything else, such as `:nemesis`, is not a client.
    let (process, after) = rest.split_once(is_gap)?;
    let is_client = !process.is_empty() && process.bytes().all(|byte| byte.is_ascii_digit());
    (is_client && after.trim_start_matches(is_gap).starts_with(':')).then_some(rest)
}

/// A hyphen, and the dashes that word processors and chat tools substitute for it.
const DASHES: [char; 3] = ['-', '\u{2013}', '\u{2014}'];

/// Returns whether `c` separates fields: a tab, or the whitespace, comma or semicolon that an
/// editor or spreadsheet may substitute.
fn is_gap(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';')
}

/// Returns whether `line` looks like an event in `history.txt`.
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

/// Parses one event line, or returns `None` for the nemesis. If `answers` is set, a failure without
/// an error message counts as a reply about the state.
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
            // A plain failure repeats the argument and has nothing after it.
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

/// Parses the value field, ignoring an error message that follows it after a separator.
fn parse_value(rest: &str) -> Result<Datum, String> {
    let (value, behind) = edn::read_first(rest)?;
    if behind.starts_with(['\t', ',', ';']) || behind.trim().is_empty() {
        return Ok(value);
    }
    let behind: String = behind.trim_start().chars().take(20).collect();
    Err(format!("unexpected {behind:?} after the value; remove it, or separate it with a tab"))
}
