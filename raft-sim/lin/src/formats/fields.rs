//! The fields of a map, and the names of operations, event types and clients.
//!
//! The same maps occur in EDN and JSON. Names are matched without regard to case and separators,
//! because programs that serialize their own structs write `ClientId` or `client_id`.

use std::{borrow::Cow, collections::BTreeMap};

use super::{
    codec::{quoted, start_of},
    datum::Datum,
    events::{Event, Kind},
};

/// The maximum number of fields in an event. The search for a repeated name takes quadratic time.
const FIELDS_MAX: usize = 1_000;

/// The fields of a map that have not been used yet.
#[derive(Debug, Default)]
pub(super) struct Fields<'a> {
    entries: Vec<(Cow<'a, str>, Datum)>,
    /// Whether the field `value` is marked as a `[key value]` pair.
    has_pair: bool,
}

impl<'a> Fields<'a> {
    /// Returns the fields of `value`, or none if it is not a map.
    pub(super) fn of(value: Datum) -> Self {
        let Datum::Map(entries) = value else { return Self::default() };
        let name = |key: &Datum| key.word().map_or_else(|| key.to_string(), str::to_owned);
        let entries = entries.into_iter().map(|(key, value)| (name(&key).into(), value));
        Self { entries: entries.collect(), has_pair: false }
    }

    /// Adds a field. Fails if its name is already present, because one value would be ignored.
    pub(super) fn insert(&mut self, name: Cow<'a, str>, value: Datum) -> Result<(), String> {
        if self.entries.len() == FIELDS_MAX {
            return Err(format!("the event has more than {FIELDS_MAX} fields; remove some"));
        }
        if self.entries.iter().any(|(other, _)| other.eq_ignore_ascii_case(&name)) {
            return Err(format!("the event contains {} twice; remove one of them", field(&name)));
        }

        self.entries.push((name, value));
        Ok(())
    }

    pub(super) const fn mark_pair(&mut self) {
        self.has_pair = true;
    }

    pub(super) const fn has_pair(&self) -> bool {
        self.has_pair
    }

    /// Returns the position of the first of `names` that occurs.
    fn position(&self, names: &[&str]) -> Option<usize> {
        let position = |name| self.entries.iter().position(|(other, _)| is_same_name(other, name));
        names.iter().copied().find_map(position)
    }

    /// Returns the value of the first of `names` that occurs.
    pub(super) fn get(&self, names: &[&str]) -> Option<&Datum> {
        self.position(names).map(|at| &self.entries[at].1)
    }

    pub(super) fn has(&self, names: &[&str]) -> bool {
        self.position(names).is_some()
    }

    /// Removes and returns the value of the first of `names` that occurs.
    pub(super) fn take(&mut self, names: &[&str]) -> Option<Datum> {
        self.position(names).map(|at| self.entries.remove(at).1)
    }

    /// Removes and returns the value of the field `name`, or nil if it is absent.
    pub(super) fn take_or_nil(&mut self, name: &str) -> Datum {
        self.take(&[name]).unwrap_or_default()
    }

    /// Removes the fields that are called one of `names`, and returns them.
    pub(super) fn split_off(&mut self, names: &[impl AsRef<str>]) -> Self {
        let entries = self.entries.extract_if(.., |(name, _)| is_among(name, names)).collect();
        Self { entries, has_pair: false }
    }

    pub(super) fn append(&mut self, other: Self) {
        self.entries.extend(other.entries);
    }

    /// Returns the event type that the field `name` holds, if it holds one.
    pub(super) fn kind_in(&self, name: &str) -> Option<Kind> {
        kind_named(self.get(&[name])?.word()?).ok()
    }

    /// Removes and returns the event type, or returns an error if it is missing or unknown.
    pub(super) fn take_kind(&mut self) -> Result<Kind, String> {
        match self.take_or_nil("type") {
            Datum::Keyword(word) | Datum::Text(word) => kind_named(&word),
            Datum::Nil => Err("the event has no `type`; add one of invoke, ok, fail or info, or \
                               give one map per operation with the times `Call` and `Return`"
                .into()),
            other => Err(format!(
                "the type must be invoke, ok, fail or info, found {}",
                start_of(&other)
            )),
        }
    }

    /// Removes and returns the normalized operation name, or `None` if it is absent.
    pub(super) fn take_operation(&mut self) -> Result<Option<String>, String> {
        match self.take_or_nil("f") {
            Datum::Nil => Ok(None),
            Datum::Keyword(word) | Datum::Text(word) => Ok(Some(operation_named(word))),
            other => Err(format!(
                "the operation name `f` must be a keyword or a string, found {}",
                start_of(&other)
            )),
        }
    }
}

impl<'a> IntoIterator for Fields<'a> {
    type Item = (Cow<'a, str>, Datum);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

/// Returns the letters and digits of `name` in lowercase, such as `clientid` for `Client_ID`.
pub(super) fn plain_name(name: &str) -> impl Iterator<Item = u8> {
    let bytes = name.bytes().filter(|byte| byte.is_ascii_alphanumeric() || !byte.is_ascii());
    bytes.map(|byte| byte.to_ascii_lowercase())
}

fn is_same_name(name: &str, other: &str) -> bool {
    plain_name(name).eq(plain_name(other))
}

/// Returns whether `name` is one of `names`, without regard to case and separators.
pub(super) fn is_among(name: &str, names: &[impl AsRef<str>]) -> bool {
    names.iter().any(|other| is_same_name(name, other.as_ref()))
}

/// Formats the name of a field for a message.
pub(super) fn field(name: &str) -> String {
    format!("the field `{}`", start_of(&name.escape_debug()))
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
