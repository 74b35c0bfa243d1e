//! Parses user-supplied initial values and converts them to model states.

use std::collections::BTreeMap;

use super::{
    ModelName,
    datum::Datum,
    decoded::DecodedHistory,
    edn::{Syntax, read_one},
};
use crate::{
    erased::{Erased, Op, State},
    history::HistoryError,
    initial::Starting,
    model::Model,
};

/// The state of the objects before the first operation, as given with `--initial`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Initial {
    /// Every object starts in the model's default state, such as empty, or 0 for a counter. A bank
    /// infers its balances from the history.
    #[default]
    Empty,
    /// Every key starts with this value.
    Everywhere(Datum),
    /// The listed keys start with these values, and all others in the model's default state.
    Keys(Vec<(Datum, Datum)>),
}

impl Initial {
    /// Parses either a single `VALUE` or any number of `KEY=VALUE` items. Keys and values are JSON
    /// or EDN, and a bare word is a string.
    ///
    /// # Errors
    /// Fails if there are several items and one of them has no key.
    pub fn parse<S: AsRef<str>>(given: &[S]) -> Result<Self, String> {
        let entry = |text: &S| {
            let text = text.as_ref();
            // An `=` inside quotes or brackets is part of the key or of the value.
            let mut splits = text.match_indices('=').map(|(at, _)| (&text[..at], &text[at + 1..]));
            let (key, value) = splits.find(|(key, _)| {
                !key.contains(['"', '{', '[']) || read_one(key, Syntax::Edn).is_ok()
            })?;
            Some((literal(key), literal(value)))
        };

        if let [item] = given
            && entry(item).is_none()
        {
            return Ok(Self::Everywhere(literal(item.as_ref())));
        }

        let keys: Option<Vec<(Datum, Datum)>> = given.iter().map(entry).collect();
        match keys {
            None => Err("one value for all keys, or KEY=VALUE for each key".to_owned()),
            Some(keys) if keys.is_empty() => Ok(Self::Empty),
            Some(keys) => Ok(Self::Keys(keys)),
        }
    }

    /// Returns these values in the form that `model` needs. The keys of transactions are all
    /// part of one object, whose state is a map.
    pub(super) fn for_model(&self, model: ModelName) -> Self {
        match self {
            Self::Keys(keys) if model.has_transactions() => {
                Self::Everywhere(Datum::Map(keys.clone()))
            }
            other => other.clone(),
        }
    }

    /// Converts the initial values to states of the model. Fails if a value is invalid or a key is
    /// not used by any operation.
    pub(super) fn states(
        &self,
        decoded: &mut dyn DecodedHistory,
    ) -> Result<InitialStates, HistoryError> {
        let invalid =
            |reason: String| HistoryError::Format { reason: format!("--initial: {reason}") };

        match self {
            Self::Empty => Ok(InitialStates::Keys(Vec::new())),
            Self::Everywhere(value) => {
                decoded.begin(value).map(InitialStates::Everywhere).map_err(invalid)
            }
            Self::Keys(keys) => {
                let used = used_keys(decoded);
                let mut states = Vec::with_capacity(keys.len());
                for (key, value) in keys {
                    let state = decoded.begin(value).map_err(invalid)?;
                    let similar = || used.iter().find(|(name, _)| names_key(key, name));
                    let Some((_, positions)) = used.get_key_value(key).or_else(similar) else {
                        return Err(invalid(format!(
                            "no operation uses the key {key}; check its spelling"
                        )));
                    };
                    states.extend(positions.iter().map(|&at| (at, state.clone())));
                }
                Ok(InitialStates::Keys(states))
            }
        }
    }
}

/// Returns each key of the file with the index of one operation for each part of the key that is
/// checked separately, such as an element of a set.
fn used_keys(decoded: &dyn DecodedHistory) -> BTreeMap<Datum, Vec<usize>> {
    let mut parts = BTreeMap::new();
    for (at, operation) in decoded.operations().iter().enumerate() {
        parts.entry(decoded.model().key(&operation.call)).or_insert(at);
    }

    let mut keys: BTreeMap<Datum, Vec<usize>> = BTreeMap::new();
    for at in parts.into_values() {
        keys.entry(decoded.key_of(at)).or_default().push(at);
    }
    keys
}

/// Returns whether `given` on the command line can mean `key`. For example, `x` can mean `:x`, and
/// `1` can mean `"1"`.
pub(super) fn names_key(given: &Datum, key: &Datum) -> bool {
    given == key
        || given.word().is_some_and(|word| key.word() == Some(word))
        || given.as_count().is_some_and(|number| key.as_count() == Some(number))
}

/// The initial states of the keys.
pub(super) enum InitialStates {
    Everywhere(State),
    /// A state per key. Each key is identified by the index of an operation on it.
    Keys(Vec<(usize, State)>),
}

impl InitialStates {
    /// Wraps `model` so that it starts from these states.
    pub(super) fn of<'a>(self, model: Erased<'a>, history: &[Op]) -> Starting<Erased<'a>> {
        match self {
            Self::Everywhere(state) => Starting::every(model, state),
            Self::Keys(states) => {
                let key = |(at, state): (usize, _)| (model.key(&history[at].call), state);
                Starting::keys(model, states.into_iter().map(key).collect())
            }
        }
    }
}

/// Parses a command-line value as JSON or EDN, falling back to a plain string.
fn literal(text: &str) -> Datum {
    if let Ok(value) = read_one(text, Syntax::Json) {
        return value;
    }
    match read_one(text, Syntax::Edn) {
        Ok(value) if value.as_atom().is_none() => value,
        _ => Datum::Text(text.to_owned()),
    }
}

/// Formats `value`, with its `key` if given, as a shell-quoted argument for `--initial`.
pub(super) fn initial_flag_value(key: Option<&Datum>, value: &Datum) -> String {
    let text = key.map_or_else(|| value.to_string(), |key| format!("{}={value}", unquoted(key)));
    let plain = |c: char| c.is_ascii_alphanumeric() || "=_-:.".contains(c);
    if text.chars().all(plain) { text } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

/// Formats a key, omitting the quotes around a string if it parses the same without them.
fn unquoted(key: &Datum) -> String {
    match key {
        Datum::Text(text) if literal(text) == *key && !text.contains('=') => text.clone(),
        _ => key.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_typed_as_json_edn_or_words() {
        let parse = |text: &str| Initial::parse(&[text]);
        let text = |text: &str| Datum::Text(text.into());

        assert_eq!(parse("0"), Ok(Initial::Everywhere(Datum::Int(0))));
        assert_eq!(parse("\"0\""), Ok(Initial::Everywhere(text("0"))));
        assert_eq!(parse("plum"), Ok(Initial::Everywhere(text("plum"))));
        assert_eq!(parse(""), Ok(Initial::Everywhere(text(""))));
        assert_eq!(parse("\"a=b\""), Ok(Initial::Everywhere(text("a=b"))));
        assert_eq!(parse("x=3"), Ok(Initial::Keys(vec![(text("x"), Datum::Int(3))])));
        assert!(Initial::parse(&["x=3", "4"]).is_err());
        assert_eq!(Initial::parse::<&str>(&[]), Ok(Initial::Empty));

        for value in [Datum::Int(-3), text("0"), text("it's"), Datum::Keyword("a".into())] {
            let typed = initial_flag_value(None, &value);
            let unquoted = typed.trim_matches('\'').replace("'\\''", "'");
            assert_eq!(parse(&unquoted), Ok(Initial::Everywhere(value)), "{typed}");
        }
        assert_eq!(initial_flag_value(Some(&text("x")), &Datum::Int(3)), "x=3");
    }
}
