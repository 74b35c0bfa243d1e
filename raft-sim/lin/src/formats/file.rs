//! Turns the bytes of a file into normalized events: decodes the text, detects the format, and
//! separates keys from values.

use std::collections::BTreeMap;

use super::{
    FileOptions, Format, ModelName, ReadOptions,
    datum::Datum,
    edn::{Maps, Syntax},
    events::{Event, Kind},
    fields::{Clients, is_steps, name_steps},
    jepsen::{self, Parsed},
    jepsen_log, jsonl, keyed,
    limits::Meter,
    order::{self, Order},
    recognise,
    text::{self, Text},
    unused::{Unused, examine_values},
};
use crate::{Level, history::HistoryError};

/// The events of a file, before a codec interprets them.
#[derive(Debug)]
pub(super) struct File {
    pub(super) format: Format,
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    pub(super) unused: Unused,
    /// The first line at which the events may not be in the order of real time. In the order of the
    /// lines, that is where the times decrease, and in the order of the times a [tie](order::sort).
    pub(super) doubtful_line: Option<usize>,
}

impl File {
    pub(super) fn read(
        content: &[u8],
        options: &FileOptions,
        read: &ReadOptions,
        order: Order,
        stop: &mut dyn FnMut() -> bool,
    ) -> Result<Self, HistoryError> {
        if let Some((one, other)) = read.contradiction() {
            let reason = format!("--assume {one} contradicts --assume {other}; pass only one");
            return Err(HistoryError::Format { reason });
        }

        let (format, parsed) = decode_and_parse(content, options, read, stop)?;
        let Parsed { mut events, clients, mut unused, is_keyed } = parsed;
        fill_names(&mut events);
        let format = options.format.unwrap_or_else(|| recognise::kind_of(format, &events));

        let doubtful_line = match order {
            // The native format rejects times that decrease.
            Order::Lines if format == Format::Jsonl => None,
            Order::Lines => order::first_decrease(&events),
            Order::Times => order::sort(&mut events),
        };
        if order == Order::Lines
            && let Some(line) = doubtful_line
        {
            let warning = "the times decrease, so the lines may not be in the order of real time";
            unused.warnings.push(format!("line {line}: {warning}"));
        }

        if format.shares_value_field() {
            let is_keyed = match read.keyed {
                Some(is_keyed) => is_keyed,
                None => is_keyed || keyed::detect(&events)?,
            };
            if is_keyed {
                keyed::split(&mut events)?;
            }
            rename_transactions(&mut events);
        }

        examine_values(&mut events, format.shares_value_field(), read, &mut unused)?;
        for event in events.iter_mut().filter(|event| matches!(&event.f[..], "txn" | "")) {
            name_steps(&mut event.arg);
            name_steps(&mut event.ret);
        }
        Ok(Self { format, events, clients, unused, doubtful_line })
    }

    /// Returns the requested model, or the one inferred from the operations. For `kv-string`, also
    /// applies [`missing_is_empty`] to the events.
    pub(super) fn select_model(
        &mut self,
        options: &FileOptions,
    ) -> Result<ModelName, HistoryError> {
        let model = match options.model {
            Some(model) => model,
            None => recognise::model(self.format, &self.events)?,
        };
        if model == ModelName::KvString {
            missing_is_empty(&mut self.events);
        }
        Ok(model)
    }
}

/// Decodes `content`, and parses it in the requested or the detected format.
fn decode_and_parse(
    content: &[u8],
    options: &FileOptions,
    read: &ReadOptions,
    stop: &mut dyn FnMut() -> bool,
) -> Result<(Format, Parsed), HistoryError> {
    let mut meter = Meter::new(&options.budget, content.len(), stop);
    let Text { text, encoding_error } = text::decode(content, &mut meter)?;
    if text.trim().is_empty() {
        return Err(HistoryError::Empty);
    }

    let format = options.format.map_or_else(|| recognise::format(&text, meter.elements_max), Ok);
    let result =
        format.and_then(|format| Ok((format, parse(format, &text, meter, read, options.level)?)));

    // Invalid UTF-8 is harmless unless it may have broken the syntax or changed a value.
    match (result, encoding_error) {
        (Err(_), Some(error)) => Err(error),
        (Ok((_, parsed)), Some(error)) if parsed.events.iter().any(has_lost_characters) => {
            Err(error)
        }
        (result, _) => result,
    }
}

/// Renames to `txn` the transactions that a tool has named `read` or `write` after their steps.
fn rename_transactions(events: &mut [Event]) {
    for event in events {
        if matches!(&event.f[..], "read" | "write")
            && (is_steps(&event.arg) || is_steps(&event.ret))
        {
            event.f.replace_range(.., "txn");
        }
    }
}

/// Returns whether a value in the event contains a replacement character from lossy decoding.
fn has_lost_characters(event: &Event) -> bool {
    fn lost(value: &Datum) -> bool {
        match value {
            Datum::Text(text) | Datum::Keyword(text) => text.contains(char::REPLACEMENT_CHARACTER),
            Datum::List(items) => items.iter().any(lost),
            Datum::Map(entries) => entries.iter().any(|(key, value)| lost(key) || lost(value)),
            Datum::Nil | Datum::Bool(_) | Datum::Int(_) => false,
        }
    }

    [&event.key, &event.arg, &event.ret].into_iter().any(lost)
}

/// Parses `text` in `format` for a check at `level`.
fn parse(
    format: Format,
    text: &str,
    mut meter: Meter<'_>,
    read: &ReadOptions,
    level: Level,
) -> Result<Parsed, HistoryError> {
    let parsed = match format {
        Format::Jsonl => {
            let mut parsed = Parsed::default();
            for event in jsonl::events(text, meter.elements_max, &read.ignored_fields) {
                let event = event?;
                meter.charge_event(&event)?;
                parsed.events.push(event);
            }
            parsed
        }
        Format::JepsenLog => jepsen_log::log(text, meter)?,
        Format::HistoryTxt => jepsen_log::history(text, meter)?,
        Format::Edn | Format::Porcupine | Format::Elle | Format::ElleJson | Format::Json => {
            let is_json = matches!(format, Format::ElleJson | Format::Json);
            let syntax = if is_json { Syntax::Json } else { Syntax::Edn };
            jepsen::parse(Maps::new(text, syntax, meter.elements_max), meter, read, level)?
        }
    };

    for event in &parsed.events {
        let reason = match format {
            Format::Porcupine if !matches!(event.key, Datum::Text(_)) => {
                "the event has no :key of type string; add one"
            }
            Format::Elle | Format::ElleJson if !matches!(&event.f[..], "txn" | "") => {
                "the value is not a transaction; expected a list of steps such as [[:append 1 \
                 2] [:r 1 nil]]"
            }
            _ => continue,
        };
        return Err(HistoryError::Line { line: event.line, reason: reason.into() });
    }
    Ok(parsed)
}

/// Copies the operation name from each invocation to its completion, for tools that omit it there.
fn fill_names(events: &mut [Event]) {
    if events.iter().all(|event| !event.f.is_empty()) {
        return;
    }

    let mut pending: BTreeMap<u64, String> = BTreeMap::new();
    for event in events {
        if event.kind == Kind::Invoke {
            pending.insert(event.client, event.f.clone());
        } else if event.f.is_empty() {
            event.f = pending.get(&event.client).cloned().unwrap_or_default();
        }
    }
}

/// Converts nil results of `get` to the empty string, which is the value of a key that was never
/// written.
fn missing_is_empty(events: &mut [Event]) {
    for event in events {
        if event.kind == Kind::Ok && event.f == "get" && event.ret == Datum::Nil {
            event.ret = Datum::Text(String::new());
        }
    }
}
