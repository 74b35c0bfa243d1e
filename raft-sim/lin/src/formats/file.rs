//! Turns the bytes of a file into normalized events: decodes the text, detects the format, and
//! separates keys from values.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    FileOptions, Format, ModelName,
    datum::Datum,
    edn, elle_json,
    events::{Event, Kind},
    fields::{Clients, JepsenReader, is_steps, name_steps},
    jepsen_log, jsonl,
    keyed::{self, Keyed},
    recognise,
    text::{self, Text},
};
use crate::history::HistoryError;

/// A choice among the possible interpretations of an ambiguous file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Interpretation {
    /// Whether values are `[key value]` pairs. With `None`, this is inferred from the file.
    pub(super) keyed: Option<bool>,
    /// Whether to order the events by timestamp instead of by line.
    pub(super) by_time: bool,
}

/// The events of a file, before a codec interprets them.
#[derive(Debug)]
pub(super) struct File {
    pub(super) format: Format,
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    /// Whether the values might be `[key value]` pairs although they were not read that way.
    pub(super) maybe_keyed: bool,
    /// Whether the file appears to be a concatenation of per-client logs.
    pub(super) joined: bool,
}

impl File {
    pub(super) fn read(
        content: &[u8],
        options: &FileOptions,
        reading: Interpretation,
    ) -> Result<Self, HistoryError> {
        let Text { text, broken } = text::decode(content)?;
        if text.trim_start_matches('\u{feff}').trim().is_empty() {
            return Err(HistoryError::Empty);
        }
        let read = |text: &str| {
            let format = options.format.map_or_else(|| recognise::format(text), Ok)?;
            events_of(format, text).map(|(events, clients)| (format, events, clients))
        };
        let (format, mut events, clients) = match (read(&text), broken) {
            (Err(_), Some(broken)) => return Err(broken),
            (Ok((_, events, _)), Some(broken)) if events.iter().any(has_lost_characters) => {
                return Err(broken);
            }
            (read, _) => read?,
        };
        drop(text);
        fill_names(&mut events);
        let format = match options.format {
            Some(format) => format,
            None => recognise::kind_of(format, &events),
        };
        let joined = format.has_one_value() && !reading.by_time && is_concatenated(&events);
        if reading.by_time {
            events.sort_by_key(|event| event.time);
        }
        let mut maybe_keyed = false;
        if format.has_one_value() {
            let keyed = match reading.keyed {
                Some(keyed) => keyed,
                None => {
                    let judged = keyed::judge(&events)?;
                    maybe_keyed = judged == Keyed::Maybe;
                    judged == Keyed::Yes
                }
            };
            if keyed {
                keyed::split(&mut events)?;
            }
            for event in &mut events {
                // Some tools name a transaction `read` or `write` after its steps.
                if matches!(&event.f[..], "read" | "write")
                    && (is_steps(&event.arg) || is_steps(&event.ret))
                {
                    event.f.replace_range(.., "txn");
                }
                // Knossos copies the result of a read into its invocation, so discard it there.
                if event.kind == Kind::Invoke && matches!(&event.f[..], "read" | "get" | "dequeue")
                {
                    event.arg = Datum::Nil;
                }
            }
        }
        for event in events.iter_mut().filter(|event| matches!(&event.f[..], "txn" | "")) {
            name_steps(&mut event.arg);
            name_steps(&mut event.ret);
        }
        Ok(Self { format, events, clients, maybe_keyed, joined })
    }

    /// Returns the requested model, or the one inferred from the operations.
    pub(super) fn model(&mut self, options: &FileOptions) -> Result<ModelName, HistoryError> {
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

fn events_of(format: Format, text: &str) -> Result<(Vec<Event>, Clients), HistoryError> {
    let mut jepsen = JepsenReader::default();
    let events: Result<Vec<Event>, _> = match format {
        Format::Jsonl => jsonl::events(text).collect(),
        Format::JepsenLog => jepsen_log::events(text).collect(),
        Format::HistoryTxt => jepsen_log::history(text, &mut jepsen.clients).into_iter().collect(),
        Format::Edn | Format::Porcupine | Format::Elle => {
            edn::read(text, &mut jepsen).into_iter().collect()
        }
        Format::ElleJson | Format::Json => elle_json::read(text, &mut jepsen).into_iter().collect(),
    };
    let events = events?;
    for event in &events {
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
    Ok((events, jepsen.clients))
}

/// Copies the operation name from each invocation to its completion, for tools that omit it there.
fn fill_names(events: &mut [Event]) {
    if events.iter().all(|event| !event.f.is_empty()) {
        return;
    }
    let mut open: BTreeMap<u64, String> = BTreeMap::new();
    for event in events {
        if event.kind == Kind::Invoke {
            open.insert(event.client, event.f.clone());
        } else if event.f.is_empty() {
            event.f = open.get(&event.client).cloned().unwrap_or_default();
        }
    }
}

/// Returns whether the events look like concatenated per-client logs.
///
/// That is the case if each client's events are contiguous, and some client starts before the
/// previous one's middle event. Smaller inversions are normal, because threads take a timestamp
/// before they write.
fn is_concatenated(events: &[Event]) -> bool {
    let mut clients = BTreeSet::new();
    let (mut middle, mut joined) = (None, false);
    for block in events.chunk_by(|one, next| one.client == next.client) {
        if !clients.insert(block[0].client) {
            return false;
        }
        joined |= block[0].time.zip(middle).is_some_and(|(begin, middle)| begin < middle);
        middle = block[block.len() / 2].time;
    }
    joined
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
