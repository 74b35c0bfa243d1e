//! Parsers for Jepsen's `jepsen.log` and `history.txt` files.
//!
//! An event is a tab-separated line such as `0 :invoke :cas [1 2]`, optionally followed by an
//! error. In a log it comes after a prefix that depends on the Jepsen version:
//! `INFO jepsen.util - `, `INFO [date] jepsen worker 0 - jepsen.util `,
//! `… [jepsen worker 0] jepsen.util: ` or `… [jepsen worker 0] jepsen.print: `. Other log lines,
//! such as nemesis events, setup messages and stack traces, are ignored and counted. A line that
//! looks like a client's event is never ignored: it must be complete and have one of these prefixes.

use super::{
    classify::is_write,
    codec::quoted,
    datum::Datum,
    edn,
    events::{Event, Kind},
    fields::{Clients, kind_named, operation_named},
    jepsen::{Parsed, check_nemesis, is_nemesis},
    limits::Meter,
};
use crate::history::HistoryError;

/// The prefix of an event line in Jepsen logs up to 2017.
pub(super) const MARKER: &str = "jepsen.util - ";
/// The names of the logger that writes events, before and since Jepsen 0.3.12.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// Parses the text of a `jepsen.log`.
pub(super) fn log(text: &str, mut meter: Meter<'_>) -> Result<Parsed, HistoryError> {
    let mut parsed = Parsed::default();
    let mut others = 0;

    for (line, content) in (1..).zip(text.lines()) {
        match at_line(line, log_line(content, &mut parsed.clients, meter.elements_max))? {
            Some(event) => {
                meter.charge_event(&event)?;
                parsed.events.push(event);
            }
            None if content.trim().is_empty() => {}
            None => others += 1,
        }
    }

    parsed.unused.count(others, "other log line");
    Ok(parsed)
}

fn log_line(
    content: &str,
    clients: &mut Clients,
    elements_max: usize,
) -> Result<Option<Event>, String> {
    let Some(rest) = event_text(content) else {
        return if has_stray_event(content) {
            Err("this line looks like an operation, but jepsen.print or jepsen.util did not log \
                 it; restore the start of the line, or remove the line"
                .into())
        } else {
            Ok(None)
        };
    };

    // In the old format, which has a dash after the logger name, a failed compare-and-set means
    // that the value differed. Newer logs report errors in the same form.
    let before = &content[..content.len() - rest.len()];
    let failure_is_reply =
        before.trim_end_matches(is_separator).ends_with('-') && before.contains(LOGGERS[0]);
    parse_event(rest, failure_is_reply, clients, elements_max)
}

/// Parses the text of a `history.txt`.
pub(super) fn history(text: &str, mut meter: Meter<'_>) -> Result<Parsed, HistoryError> {
    let mut parsed = Parsed::default();
    let mut nemesis_events = 0;
    let mut others = 0;
    // An error message may continue over several lines.
    let mut in_error = false;

    for (line, content) in (1..).zip(text.lines()) {
        let content = content.trim_start_matches('\u{feff}').trim_start();
        let is_text = in_error && !is_event(content) && !is_malformed_event(content);
        if content.is_empty() {
            continue;
        }
        if is_text {
            others += 1;
            continue;
        }

        // Only the old log format reports a compare-and-set that found another value as a failure.
        let failure_is_reply = false;
        let event = parse_event(content, failure_is_reply, &mut parsed.clients, meter.elements_max);
        let event = at_line(line, event)?;
        in_error = !matches!(&event, Some(Event { kind: Kind::Invoke | Kind::Ok, .. }));
        if let Some(event) = event {
            meter.charge_event(&event)?;
            parsed.events.push(event);
        } else {
            nemesis_events += 1;
        }
    }

    parsed.unused.count(nemesis_events, "nemesis event");
    parsed.unused.count(others, "other line");
    Ok(parsed)
}

fn at_line(
    line: usize,
    event: Result<Option<Event>, String>,
) -> Result<Option<Event>, HistoryError> {
    match event {
        Ok(event) => Ok(event.map(|event| Event { line, ..event })),
        Err(reason) => Err(HistoryError::Line { line, reason }),
    }
}

/// Returns the part of a log line after the logger prefix, if the line is an event.
pub(super) fn event_text(content: &str) -> Option<&str> {
    let (_, rest) = LOGGERS.iter().find_map(|logger| content.split_once(logger))?;
    let rest = rest.strip_prefix(':').unwrap_or(rest);
    let rest = rest.trim_start_matches(|c| is_separator(c) || c == '-');
    (is_event(rest) || is_malformed_event(rest) || is_number(rest.trim_end())).then_some(rest)
}

/// Returns whether `c` separates fields: a tab, or the whitespace, comma or semicolon that an
/// editor or spreadsheet may substitute.
fn is_separator(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';')
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(is_separator).filter(|word| !word.is_empty())
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `word` is an event type such as `:ok`.
fn is_kind(word: &str) -> bool {
    word.strip_prefix(':').is_some_and(|word| kind_named(word).is_ok())
}

/// Returns whether `line` starts like an event: with a process and an event type.
pub(super) fn is_event(line: &str) -> bool {
    let mut words = words(line);
    words.next().is_some_and(|process| !process.starts_with(['{', '[', '(']) && process != ":type")
        && words.next().is_some_and(is_kind)
}

/// Returns whether `line` starts like an event of a numbered process, even with a misspelt type.
fn is_malformed_event(line: &str) -> bool {
    let mut words = words(line);
    words.next().is_some_and(is_number)
        && words.next().is_some_and(|kind| kind.starts_with(':') || kind_named(kind).is_ok())
}

/// Returns whether `line` has a number, an event type and a keyword in a row, before any map.
pub(super) fn has_stray_event(line: &str) -> bool {
    let mut before = ["", ""];
    words(line).take_while(|word| !word.starts_with("{:")).any(|word| {
        let is_event = is_number(before[0]) && is_kind(before[1]) && word.starts_with(':');
        before = [before[1], word];
        is_event
    })
}

/// Parses one event line, or returns `None` for the nemesis. If `failure_is_reply` is set, a
/// failure without an error message counts as a reply about the state.
fn parse_event(
    mut rest: &str,
    failure_is_reply: bool,
    clients: &mut Clients,
    elements_max: usize,
) -> Result<Option<Event>, String> {
    let mut word = |field: &str| {
        let (word, tail) = rest.split_once(is_separator).unwrap_or((rest, ""));
        rest = tail.trim_start_matches(is_separator);
        if word.is_empty() {
            Err(format!("the {field} is missing; expected a line such as `0 :invoke :write 3`"))
        } else {
            Ok(word.trim_end())
        }
    };

    let (process, _) = edn::read_first(word("process")?, elements_max)?;
    let kind = word("type")?;
    let kind = kind_named(kind.strip_prefix(':').unwrap_or(kind))
        .map_err(|_| format!("unknown type {}; use invoke, ok, fail or info", quoted(kind)))?;
    if is_nemesis(&process) {
        let f = word("operation").unwrap_or_default().trim_start_matches(':');
        return check_nemesis(kind, f).map(|()| None);
    }

    let f = word("operation")?;
    let f = f.strip_prefix(':').ok_or_else(|| {
        format!("{} is not an operation name; expected a keyword such as :read", quoted(f))
    })?;
    let f = operation_named(f.to_owned());
    let client = clients.number(process);

    let mut arg = Datum::Nil;
    let mut ret = Datum::Nil;
    match kind {
        Kind::Invoke => arg = parse_value(rest, elements_max)?,
        Kind::Ok => ret = parse_value(rest, elements_max)?,
        Kind::Fail => {
            // A plain failure repeats the argument and has nothing after it.
            let is_plain = |(value, tail): (Datum, &str)| {
                !matches!(value, Datum::Keyword(_)) && tail.trim().is_empty()
            };
            if !failure_is_reply || !edn::read_first(rest, elements_max).is_ok_and(is_plain) {
                ret = Datum::atom("error");
            }
        }
        // An error may take the place of the value, and need not be valid EDN.
        Kind::Info if is_write(&f) => ret = parse_value(rest, elements_max).unwrap_or_default(),
        Kind::Info => {}
    }

    Ok(Some(Event {
        line: 0,
        time: None,
        client,
        kind,
        f,
        key: Datum::Nil,
        arg,
        ret,
        op: None,
        index: None,
    }))
}

/// Parses the value field, ignoring an error message that follows it after a separator.
fn parse_value(rest: &str, elements_max: usize) -> Result<Datum, String> {
    let (value, tail) = edn::read_first(rest, elements_max)?;
    // Digits after a comma would be the rest of a number such as 1,5 or 1,000.
    let splits_number =
        tail.strip_prefix(',').is_some_and(|tail| tail.starts_with(|c: char| c.is_ascii_digit()));
    let has_separator = tail.starts_with(['\t', ',', ';']) && !splits_number;
    if has_separator || tail.trim().is_empty() {
        return Ok(value);
    }

    let tail: String = tail.trim_start().chars().take(20).collect();
    Err(format!("unexpected {tail:?} after the value; remove it, or separate it with a tab"))
}
