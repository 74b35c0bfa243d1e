//! Turns the bytes of a file into normalized events: decodes the text, detects the format, and
//! separates keys from values.

use std::collections::BTreeMap;

use super::{
    FileOptions, Format, ModelName,
    datum::Datum,
    deletes, edn, elle_json,
    events::{Event, Kind},
    fields::{Clients, is_steps, name_steps, plain_name},
    fractions,
    jepsen::{JepsenReader, Parsed},
    jepsen_log, jsonl,
    keyed::{self, Keyed},
    limits::Meter,
    omitted::{self, OmittedResult, OmittedZeros},
    order::{self, Order},
    recognise,
    text::{self, Text},
    unused::{Unused, examine_values},
};
use crate::{Level, history::HistoryError};

/// A choice among the possible interpretations of an ambiguous file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Interpretation<'a> {
    /// Whether values are `[key value]` pairs. With `None`, this is inferred from the file.
    pub(super) keyed: Option<bool>,
    pub(super) order: Order,
    /// The position in [`Ambiguities::key_fields`] of an unknown field to read as part of the key.
    pub(super) key_field: Option<usize>,
    /// The meaning of an omitted result that may be a zero.
    pub(super) omitted_result: OmittedResult,
    /// The fields that the user has declared to be irrelevant.
    pub(super) ignored_fields: &'a [String],
}

/// The other plausible interpretations of a file.
#[derive(Debug, Default)]
pub(super) struct Ambiguities {
    /// Whether the values might be `[key value]` pairs although they were not read that way.
    pub(super) keyed: bool,
    /// The first line whose timestamp is less than an earlier one.
    pub(super) decrease: Option<usize>,
    /// The line of the earliest [tie](order::sort), if the events were sorted by time.
    pub(super) tie: Option<usize>,
    /// The names of the unknown fields that might be keys.
    pub(super) key_fields: Vec<String>,
    /// The reads whose omitted results might be zeros.
    pub(super) omitted_zeros: Option<OmittedZeros>,
    /// The error to return instead of a pass, if a result is not checked and might be wrong.
    pub(super) unchecked: Option<HistoryError>,
    /// The error to return instead of a pass, if an unclear outcome was read as unknown.
    pub(super) unclear_outcome: Option<HistoryError>,
}

/// The events of a file, before a codec interprets them.
#[derive(Debug)]
pub(super) struct File {
    pub(super) format: Format,
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    pub(super) ambiguities: Ambiguities,
    pub(super) unused: Unused,
}

impl File {
    pub(super) fn read(
        content: &[u8],
        options: &FileOptions,
        interpretation: Interpretation<'_>,
        stop: &mut dyn FnMut() -> bool,
    ) -> Result<Self, HistoryError> {
        let (format, parsed) =
            decode_and_parse(content, options, interpretation.ignored_fields, stop)?;
        let Parsed {
            mut events,
            clients,
            mut unused,
            is_keyed,
            possible_keys,
            unclear_outcome,
            omitted_results,
        } = parsed;
        fill_names(&mut events);
        let format = match options.format {
            Some(format) => format,
            None => recognise::kind_of(format, &events),
        };

        let omitted_zeros = omitted::interpret(
            &mut events,
            &omitted_results,
            interpretation.omitted_result,
            options.level,
        );
        if let Some(OmittedZeros { line, .. }) = omitted_zeros {
            let warning = "a read without a result is read as nil, although `omitempty` may have \
                           dropped a zero";
            unused.warnings.push(format!("line {line}: {warning}"));
        }

        let decrease =
            if format.shares_value_field() { order::first_decrease(&events) } else { None };
        let tie = order::sort(&mut events, interpretation.order);
        if interpretation.order == Order::Lines
            && let Some(line) = decrease
        {
            let warning = "the times decrease, so the lines may not be in the order of real time";
            unused.warnings.push(format!("line {line}: {warning}"));
        }

        let mut maybe_keyed = false;
        if format.shares_value_field() {
            let keyed = match interpretation.keyed {
                Some(true) => Keyed::Yes,
                Some(false) => Keyed::No,
                None if is_keyed => Keyed::Yes,
                None => keyed::detect(&events)?,
            };
            maybe_keyed = keyed == Keyed::Maybe;
            if keyed == Keyed::Yes {
                keyed::split(&mut events)?;
            }
            rename_transactions(&mut events);
        }

        examine_values(&mut events, format.shares_value_field(), &mut unused)?;
        for event in events.iter_mut().filter(|event| matches!(&event.f[..], "txn" | "")) {
            name_steps(&mut event.arg);
            name_steps(&mut event.ret);
        }

        let is_ignored = |name: &String| plain_name(name) == plain_name(deletes::RESULT_FIELD);
        let unchecked = if interpretation.ignored_fields.iter().any(is_ignored) {
            None
        } else {
            deletes::first_unverifiable_result(&events)
        };
        let (key_fields, mut values): (Vec<_>, Vec<_>) = possible_keys.into_iter().unzip();
        if let Some(position) = interpretation.key_field {
            extend_keys(&mut events, values.swap_remove(position));
        }

        let ambiguities = Ambiguities {
            keyed: maybe_keyed,
            decrease,
            tie,
            key_fields,
            omitted_zeros,
            unchecked,
            unclear_outcome,
        };
        Ok(Self { format, events, clients, ambiguities, unused })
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
    ignored_fields: &[String],
    stop: &mut dyn FnMut() -> bool,
) -> Result<(Format, Parsed), HistoryError> {
    let mut meter = Meter::new(&options.budget, content.len(), stop);
    let Text { text, encoding_error } = text::decode(content, &mut meter)?;
    if text.trim_start_matches('\u{feff}').trim().is_empty() {
        return Err(HistoryError::Empty);
    }

    let format = options.format.map_or_else(|| recognise::format(&text), Ok);
    let result = format.and_then(|format| {
        Ok((format, parse(format, &text, meter, ignored_fields, options.level)?))
    });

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

/// Makes each of `values` a part of the key of the corresponding invocation.
fn extend_keys(events: &mut [Event], values: Vec<Datum>) {
    let mut values = values.into_iter();
    for event in events {
        let key = core::mem::replace(&mut event.key, Datum::Nil);
        if event.kind == Kind::Invoke {
            // Some models accept only text as a key.
            event.key = Datum::Text(format!("{} {key}", values.next().unwrap_or(Datum::Nil)));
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
    ignored_fields: &[String],
    level: Level,
) -> Result<Parsed, HistoryError> {
    let parsed = match format {
        Format::Jsonl => {
            let mut parsed = Parsed::default();
            for event in jsonl::events_within(text, meter.elements_max, ignored_fields) {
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
            let mut reader = JepsenReader::new(meter, ignored_fields, level != Level::Linearizable);
            if is_json {
                elle_json::read(text, &mut reader)?;
            } else {
                edn::read(text, &mut reader)?;
            }
            reader.finish()?
        }
    };

    fractions::check_distinct(text, &parsed.events)?;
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
/// written. Does nothing if the history also uses the empty string explicitly.
fn missing_is_empty(events: &mut [Event]) {
    let is_missing =
        |event: &Event| event.kind == Kind::Ok && event.f == "get" && event.ret == Datum::Nil;
    let empty = Datum::Text(String::new());
    if events.iter().any(is_missing)
        && events.iter().all(|event| event.arg != empty && event.ret != empty)
    {
        for event in events.iter_mut().filter(|event| is_missing(event)) {
            event.ret = empty.clone();
        }
    }
}
