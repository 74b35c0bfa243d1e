//! Parses the fields of an event map, and interprets Jepsen's field names.
//!
//! The same maps occur in EDN and JSON. Names are matched case-insensitively, because programs that
//! serialize their own structs often capitalize them.

use core::fmt;
use std::collections::BTreeMap;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};

use super::{
    datum::Datum,
    events::{Event, Kind},
};

/// The recognized field names: first those of the simulator's format, then Jepsen's. Both use
/// `type`, `f` and `key`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Name {
    I,
    T,
    Client,
    Op,
    Arg,
    Ret,
    Idx,
    Type,
    F,
    Key,
    Process,
    Value,
    Time,
    Index,
}

const NAMES: [&str; 14] = [
    "i", "t", "client", "op", "arg", "ret", "idx", "type", "f", "key", "process", "value", "time",
    "index",
];

/// The fields of one event map.
#[derive(Debug, Default)]
pub(super) struct Fields {
    known: [Option<Datum>; NAMES.len()],
    /// The event type, if it was already recognized during parsing.
    kind: Option<Kind>,
    /// The name of the first unrecognized field.
    pub(super) unknown: Option<String>,
    /// The name of a field that occurs twice.
    twice: Option<&'static str>,
}

impl Fields {
    pub(super) fn set(&mut self, name: FieldName, value: Datum) {
        match name {
            FieldName::Known(at) if self.known[at].is_none() => self.known[at] = Some(value),
            FieldName::Known(at) => self.twice = Some(NAMES[at]),
            FieldName::Other(name) => drop(self.unknown.get_or_insert(name)),
        }
    }

    pub(super) fn has(&self, name: Name) -> bool {
        self.known[name as usize].is_some()
    }

    /// Removes and returns the value of field `name`, or nil if it is absent.
    pub(super) fn take(&mut self, name: Name) -> Datum {
        self.known[name as usize].take().unwrap_or(Datum::Nil)
    }

    /// Returns the event type, or an error if it is missing or unknown.
    pub(super) fn kind(&mut self) -> Result<Kind, String> {
        if let Some(kind) = self.kind {
            return Ok(kind);
        }
        let given = self.take(Name::Type);
        let Some(word) = given.word() else {
            return Err(match given {
                Datum::Nil => {
                    "the event has no :type; add one of invoke, ok, fail or info".to_owned()
                }
                other => format!("the type must be invoke, ok, fail or info, found {other}"),
            });
        };
        kind_named(word)
    }

    /// Returns the normalized operation name, or `None` if it is absent.
    pub(super) fn operation(&mut self) -> Result<Option<String>, String> {
        match self.take(Name::F) {
            Datum::Nil => Ok(None),
            Datum::Keyword(word) | Datum::Text(word) => Ok(Some(operation_named(word))),
            other => {
                Err(format!("the operation name :f must be a keyword or a string, found {other}"))
            }
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.twice.map_or(Ok(()), |name| {
            Err(format!("the event contains :{name} twice; remove one of them"))
        })
    }
}

/// Normalizes an operation name by lowercasing it and mapping synonyms, such as `lock` to
/// `acquire`.
pub(super) fn operation_named(word: String) -> String {
    let plain = |byte: u8| byte.is_ascii_lowercase();
    let word = if word.bytes().all(plain) { word } else { word.trim().to_ascii_lowercase() };
    let known = match &word[..] {
        "lock" => "acquire",
        "unlock" => "release",
        "compare-and-set" | "compare_and_set" | "compareandset" | "compare-and-swap"
        | "compare_and_swap" | "compareandswap" => "cas",
        _ => return word,
    };
    known.to_owned()
}

/// Parses an event type, ignoring case.
pub(super) fn kind_named(word: &str) -> Result<Kind, String> {
    let kinds =
        [("invoke", Kind::Invoke), ("ok", Kind::Ok), ("fail", Kind::Fail), ("info", Kind::Info)];
    let found = kinds.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(word.trim()));
    found
        .map(|(_, kind)| kind)
        .ok_or_else(|| format!("unknown type {word:?}; use invoke, ok, fail or info"))
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Map;

        impl<'de> Visitor<'de> for Map {
            type Value = Fields;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map that describes one event")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
                let mut fields = Fields::default();
                while let Some(name) = map.next_key::<FieldName>()? {
                    if matches!(name, FieldName::Known(TYPE)) && fields.kind.is_none() {
                        // Parse the type without allocating, because every event has one.
                        match map.next_value()? {
                            Type::Known(kind) => fields.kind = Some(kind),
                            Type::Other(word) => fields.set(name, Datum::Text(word)),
                        }
                        continue;
                    }
                    match map.next_value() {
                        Ok(value) => fields.set(name, value),
                        Err(error) => {
                            return Err(A::Error::custom(format!("{}: {error}", name.text())));
                        }
                    }
                }
                Ok(fields)
            }
        }

        deserializer.deserialize_map(Map)
    }
}

/// The index of `type` among the recognized field names.
const TYPE: usize = Name::Type as usize;

/// The value of a `type` field: a recognized event type or other text.
enum Type {
    Known(Kind),
    Other(String),
}

impl<'de> Deserialize<'de> for Type {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = Type;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the type: invoke, ok, fail or info")
            }

            fn visit_str<E: Error>(self, word: &str) -> Result<Type, E> {
                Ok(kind_named(word).map_or_else(|_| Type::Other(word.to_owned()), Type::Known))
            }
        }

        deserializer.deserialize_str(Text)
    }
}

/// The name of a field, either recognized or not.
#[derive(Debug)]
pub(super) enum FieldName {
    /// A recognized name, by its index in the list of names.
    Known(usize),
    Other(String),
}

impl FieldName {
    pub(super) fn new(name: &str) -> Self {
        let name = name.trim();
        let known = NAMES.iter().position(|known| known.eq_ignore_ascii_case(name));
        known.map_or_else(|| Self::Other(name.to_owned()), Self::Known)
    }

    fn text(&self) -> &str {
        match self {
            Self::Known(at) => NAMES[*at],
            Self::Other(name) => name,
        }
    }
}

impl<'de> Deserialize<'de> for FieldName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl Visitor<'_> for Text {
            type Value = FieldName;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a name")
            }

            fn visit_str<E: Error>(self, name: &str) -> Result<FieldName, E> {
                Ok(FieldName::new(name))
            }
        }

        deserializer.deserialize_str(Text)
    }
}

/// A mapping from the client names in a file to numeric ids. Small numbers map to themselves.
#[derive(Clone, Debug, Default)]
pub(super) struct Clients {
    named: BTreeMap<Datum, u64>,
}

impl Clients {
    /// The first id for clients whose names are not small numbers.
    const NAMED: u64 = 1 << 62;

    pub(super) fn number(&mut self, name: Datum) -> u64 {
        if let Some(small) = name.as_count().filter(|&number| number < Self::NAMED) {
            return small;
        }
        let fresh = Self::NAMED + self.named.len() as u64;
        *self.named.entry(name).or_insert(fresh)
    }

    /// Returns the name of `client` for use in messages.
    pub(super) fn name(&self, client: u64) -> String {
        let named = self.named.iter().find(|(_, number)| **number == client);
        match named {
            None => format!("client {client}"),
            // Events without a `process` field all belong to one anonymous client.
            Some((Datum::Nil, _)) => "the client".to_owned(),
            Some((name, _)) => format!("client {name}"),
        }
    }
}

/// Renumbers named clients with small unused ids, for output formats that have only numeric
/// clients.
pub(super) fn number_from_zero(events: &mut [Event]) {
    let is_small = |client: u64| client < Clients::NAMED;
    let taken = events.iter().map(|event| event.client).filter(|&client| is_small(client)).max();
    let free = taken.map_or(0, |last| last + 1);
    for event in events.iter_mut().filter(|event| !is_small(event.client)) {
        event.client = event.client - Clients::NAMED + free;
    }
}

/// A reader for event maps that use Jepsen's field names.
#[derive(Debug, Default)]
pub(super) struct JepsenReader {
    pub(super) clients: Clients,
    index: Option<u64>,
}

impl JepsenReader {
    /// Converts one map to an event. Returns `None` for events of the nemesis, Jepsen's fault
    /// injector.
    pub(super) fn event(&mut self, line: usize, mut map: Fields) -> Result<Option<Event>, String> {
        map.check()?;
        let process = map.take(Name::Process);
        if process.word().is_some_and(|word| word.eq_ignore_ascii_case("nemesis")) {
            return Ok(None);
        }
        let has_value = map.has(Name::Value);
        let (kind, f) = (map.kind()?, map.operation()?);
        // Timestamps do not determine the order here, because threads take them before they write
        // the event.
        let time = map.take(Name::Time).as_count();
        if let Some(index) = map.take(Name::Index).as_count() {
            if let Some(seen) = self.index.filter(|&seen| index <= seen) {
                return Err(format!(
                    "index {index} comes after index {seen}; sort the events by :index"
                ));
            }
            self.index = Some(index);
        }
        let (key, value) = (map.take(Name::Key), map.take(Name::Value));
        let f = match f {
            Some(f) => f,
            // Elle omits the operation name, so recognize transactions by their value.
            None if kind != Kind::Invoke => String::new(),
            None if is_steps(&value) => "txn".to_owned(),
            None => return Err("the event has no :f; add the name of the operation".into()),
        };
        if kind == Kind::Invoke && !has_value && map.has(Name::Arg) {
            return Err(
                "the event has both :process and :arg; Jepsen's format expects the argument in \
                 :value"
                    .into(),
            );
        }
        let client = self.clients.number(process);
        // In these formats, `value` holds the argument in an invocation and the result in a
        // completion.
        let (arg, ret) = match kind {
            Kind::Invoke => (value, Datum::Nil),
            Kind::Ok => (Datum::Nil, value),
            Kind::Fail | Kind::Info => (Datum::Nil, Datum::Nil),
        };
        Ok(Some(Event { line, time, client, kind, f, key, arg, ret, op: None, index: None }))
    }
}

/// The names of the steps in a transaction.
const STEPS: [&str; 3] = ["r", "w", "append"];

/// Converts the step names in `txn` to lowercase.
pub(super) fn name_steps(txn: &mut Datum) {
    let Datum::List(steps) = txn else { return };
    for step in steps {
        if let Datum::List(parts) = step
            && let Some(Datum::Keyword(name) | Datum::Text(name)) = parts.first_mut()
            && STEPS.iter().any(|step| step.eq_ignore_ascii_case(name.trim()))
        {
            *name = operation_named(core::mem::take(name));
        }
    }
}

/// Returns whether `value` is a transaction: a non-empty list of `[name key …]` steps.
pub(super) fn is_steps(value: &Datum) -> bool {
    let is_name = |name: &str| STEPS.iter().any(|step| step.eq_ignore_ascii_case(name.trim()));
    let is_step = |item: &Datum| match item {
        Datum::List(parts) => {
            (2..=3).contains(&parts.len()) && parts[0].word().is_some_and(is_name)
        }
        _ => false,
    };
    matches!(value, Datum::List(items) if !items.is_empty() && items.iter().all(is_step))
}
