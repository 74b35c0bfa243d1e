//! A file as events: decoded, recognised, and with keys and questions where they belong.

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

/// Which of several possible readings is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Interpretation {
    /// Values are `[key value]`; `None`: if the file proves it.
    pub(super) keyed: Option<bool>,
    /// Events in order of their times instead of their lines.
    pub(super) by_time: bool,
}

/// What a file says, before it is given a meaning.
#[derive(Debug)]
pub(super) struct File {
    pub(super) format: Format,
    pub(super) events: Vec<Event>,
    pub(super) clients: Clients,
    /// Values may be `[key value]`, and were not read so.
    pub(super) maybe_keyed: bool,
    /// It seems to be several files, joined one behind the other.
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
                // Some name a transaction after what its steps do.
                if matches!(&event.f[..], "read" | "write")
                    && (is_steps(&event.arg) || is_steps(&event.ret))
                {
                    event.f.replace_range(.., "txn");
                }
                // Knossos writes what a read will see into the question already.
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

    /// The model asked for, or the one that the operations name.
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

/// Whether a value of the event lost characters in decoding.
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

/// Some leave the name of the operation out of an answer, as its question has it.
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

/// Whether logs of several clients stand one behind the other: all events of a client together, and
/// the next client begins when the one before was half-way at most. Times that cross otherwise are
/// those of threads that take the time before they write.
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

/// A key that was never written reads as the empty text; some say nil, which is the same as long as
/// nobody writes or reads an empty text besides.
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
