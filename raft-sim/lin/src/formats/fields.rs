//! Parses the fields of an event map.
//!
//! The same maps occur in EDN and JSON. Names are matched case-insensitively, because programs that
//! serialize their own structs often capitalize them.

use core::fmt;
use std::collections::BTreeMap;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};

use super::{
    codec::{quoted, start_of},
    datum::{AnyValue, Datum},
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
    /// The unrecognized fields.
    pub(super) other: Vec<(String, Datum)>,
    /// Whether a JSON field that may be a timestamp holds a decimal number.
    pub(super) has_decimals: bool,
    /// The digits of such fields as written, by their names in lowercase.
    decimals: BTreeMap<String, String>,
    /// Whether the value is marked as a `[key value]` pair.
    pub(super) has_pair: bool,
    /// The name of a field that occurs twice.
    duplicate: Option<&'static str>,
}

impl Fields {
    pub(super) fn set(&mut self, name: FieldName, value: Datum) {
        match name {
            FieldName::Known(at) if self.known[at].is_none() => self.known[at] = Some(value),
            FieldName::Known(at) => self.duplicate = Some(NAMES[at]),
            FieldName::Other(name) => self.other.push((name, value)),
        }
    }

    pub(super) fn get(&self, name: Name) -> Option<&Datum> {
        self.known[name as usize].as_ref()
    }

    /// Returns the decimal number in the field `name` with all of its digits, if there is one.
    pub(super) fn exact(&self, name: &str) -> Option<Datum> {
        self.decimals.get(&name.to_ascii_lowercase()).map(Datum::atom)
    }

    /// Records that the field `name` holds a decimal number that is written as `digits`.
    pub(super) fn set_exact(&mut self, name: &str, digits: String) {
        self.decimals.entry(name.trim().to_ascii_lowercase()).or_insert(digits);
    }

    /// Removes the unrecognized field `name` if it holds `value`, and returns whether it did.
    pub(super) fn take_other(&mut self, name: &str, value: &Datum) -> bool {
        let found =
            self.other.iter().position(|(other, content)| other == name && content == value);
        let Some(at) = found else { return false };
        self.other.remove(at);
        true
    }

    /// Removes and returns all fields that have not been taken, except those that hold nil.
    pub(super) fn take_rest(&mut self) -> Vec<(String, Datum)> {
        let mut rest = core::mem::take(&mut self.other);
        let kind = self.kind.take().map(|kind| Datum::Text(format!("{kind:?}")));
        self.known[TYPE] = self.known[TYPE].take().or(kind);
        for (name, value) in NAMES.iter().zip(&mut self.known) {
            if let Some(value) = value.take() {
                rest.push(((*name).to_owned(), value));
            }
        }

        rest.retain(|(_, value)| *value != Datum::Nil);
        rest
    }

    pub(super) fn is_invocation(&self) -> bool {
        let named = || kind_named(self.get(Name::Type)?.word()?).ok();
        self.kind.or_else(named) == Some(Kind::Invoke)
    }

    /// Appends advice to `problem`, which reports that the field `name` is missing. The advice is
    /// to correct a misspelling if there is one, and otherwise `advice`.
    pub(super) fn missing_field_error(&self, problem: &str, name: &str, advice: &str) -> String {
        let is_misspelling = |other: &&str| match name {
            "f" => ["op", "fn", "func", "function", "operation"].contains(&&plain_name(other)[..]),
            _ => misspelling_of(&plain_name(other)) == Some(name),
        };
        let names = self.other.iter().map(|(other, _)| other.as_str());
        match names.chain(self.has(Name::Op).then_some("op")).find(is_misspelling) {
            Some(other) => format!("{problem}; rename the field `{other}` to `{name}`"),
            None => format!("{problem}; {advice}"),
        }
    }

    pub(super) fn has(&self, name: Name) -> bool {
        self.known[name as usize].is_some()
    }

    /// Removes and returns the value of field `name`, or nil if it is absent.
    pub(super) fn take(&mut self, name: Name) -> Datum {
        self.known[name as usize].take().unwrap_or(Datum::Nil)
    }

    /// Removes and returns the event type, or returns an error if it is missing or unknown.
    pub(super) fn take_kind(&mut self) -> Result<Kind, String> {
        if let Some(kind) = self.kind.take() {
            return Ok(kind);
        }

        let given = self.take(Name::Type);
        let Some(word) = given.word() else {
            return Err(match given {
                Datum::Nil => self.missing_field_error(
                    "the event has no :type",
                    "type",
                    "add one of invoke, ok, fail or info, or give one map per \
                      operation with the times `Call` and `Return`",
                ),
                other => {
                    format!("the type must be invoke, ok, fail or info, found {}", start_of(&other))
                }
            });
        };
        kind_named(word)
    }

    /// Removes and returns the normalized operation name, or `None` if it is absent.
    pub(super) fn take_operation(&mut self) -> Result<Option<String>, String> {
        match self.take(Name::F) {
            Datum::Nil => Ok(None),
            Datum::Keyword(word) | Datum::Text(word) => Ok(Some(operation_named(word))),
            other => Err(format!(
                "the operation name :f must be a keyword or a string, found {}",
                start_of(&other)
            )),
        }
    }

    /// Fails if one of the fields `names` holds an invalid value.
    pub(super) fn validate(&self, names: &[Name]) -> Result<(), String> {
        names.iter().filter_map(|&name| self.get(name)).try_for_each(Datum::validate)
    }

    /// Fails if a recognized field occurs twice.
    pub(super) fn check(&self) -> Result<(), String> {
        match self.duplicate {
            Some(name) => Err(format!("the event contains :{name} twice; remove one of them")),
            None => Ok(()),
        }
    }
}

/// Returns a field name in lowercase and without separators, such as `clientid` for `Client_ID`.
pub(super) fn plain_name(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Returns the field of Jepsen's format of which the plain name `name` is probably a misspelling.
pub(super) fn misspelling_of(name: &str) -> Option<&'static str> {
    ["value", "key", "process", "time", "type", "index"].into_iter().find(|known| {
        let edits = 1 + known.len() / 7;
        name.len().abs_diff(known.len()) <= edits
            && (1..=edits).contains(&strsim::osa_distance(name, known))
    })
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
        .ok_or_else(|| format!("unknown type {}; use invoke, ok, fail or info", quoted(word)))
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

                    let is_decimal = name.may_be_time().then_some(&mut fields.has_decimals);
                    match map.next_value_seed(AnyValue { is_decimal }) {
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

    pub(super) const fn may_be_time(&self) -> bool {
        match *self {
            Self::Known(at) => at == Name::Time as usize || at == Name::T as usize,
            Self::Other(_) => true,
        }
    }

    pub(super) fn text(&self) -> &str {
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

    /// Returns the id for the `nth` concurrent caller, from 0, that has the name `name`.
    pub(super) fn caller(&mut self, name: &Datum, nth: usize) -> u64 {
        self.number(match (name, nth) {
            (_, 0) if *name != Datum::Nil => name.clone(),
            (Datum::Nil, _) => Datum::Int(nth as i128),
            _ => Datum::atom(format!("{} (caller {})", start_of(name), nth + 1)),
        })
    }

    /// Returns the name of `client` for use in messages.
    pub(super) fn name(&self, client: u64) -> String {
        let named = self.named.iter().find(|(_, number)| **number == client);
        match named {
            None => format!("client {client}"),
            // Events without a `process` field all belong to one anonymous client.
            Some((Datum::Nil, _)) => "the client".to_owned(),
            Some((name, _)) => format!("client {}", start_of(name)),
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

/// The names of the steps in a transaction, each with its normal form. Elle uses the short names,
/// and Knossos the long ones.
const STEPS: [(&str, &str); 5] =
    [("r", "r"), ("w", "w"), ("append", "append"), ("read", "r"), ("write", "w")];

fn step_named(name: &str) -> Option<&'static str> {
    STEPS.iter().find(|(step, _)| step.eq_ignore_ascii_case(name.trim())).map(|&(_, normal)| normal)
}

/// Converts the step names in `txn` to their normal form.
pub(super) fn name_steps(txn: &mut Datum) {
    let Datum::List(steps) = txn else { return };
    for step in steps {
        if let Datum::List(parts) = step
            && let Some(Datum::Keyword(name) | Datum::Text(name)) = parts.first_mut()
            && let Some(normal) = step_named(name)
        {
            name.replace_range(.., normal);
        }
    }
}

/// Returns whether `value` is a transaction: a non-empty list of `[name key …]` steps.
pub(super) fn is_steps(value: &Datum) -> bool {
    let is_step = |item: &Datum| match item {
        Datum::List(parts) => {
            (2..=3).contains(&parts.len()) && parts[0].word().and_then(step_named).is_some()
        }
        _ => false,
    };
    matches!(value, Datum::List(items) if !items.is_empty() && items.iter().all(is_step))
}
