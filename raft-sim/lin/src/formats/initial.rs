//! Objects that begin with something: what people say of it, and as states of a model.

use super::{datum::Datum, edn, meaning::DecodedHistory};
use crate::{
    erased::{Erased, Op, State},
    history::HistoryError,
    initial::Starting,
    model::Model,
};

/// What was there before the first operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Initial {
    /// Nothing; a counter at 0.
    #[default]
    Empty,
    /// The same under every key.
    Everywhere(Datum),
    /// Something under these keys, nothing under the others.
    Keys(Vec<(Datum, Datum)>),
}

impl Initial {
    /// Reads one `VALUE`, or any number of `KEY=VALUE`. Values are JSON or EDN, and words are text.
    ///
    /// # Errors
    /// Several values without keys.
    pub fn parse<S: AsRef<str>>(given: &[S]) -> Result<Self, String> {
        let entry = |text: &S| {
            let text = text.as_ref();
            // Within quotes or brackets it belongs to the value.
            let (key, value) =
                text.split_once('=').filter(|(key, _)| !key.contains(['"', '{', '[']))?;
            Some((literal(key), literal(value)))
        };
        if let [one] = given
            && entry(one).is_none()
        {
            return Ok(Self::Everywhere(literal(one.as_ref())));
        }
        let keys: Option<Vec<(Datum, Datum)>> = given.iter().map(entry).collect();
        match keys {
            None => Err("one value for all keys, or KEY=VALUE for each key".to_owned()),
            Some(keys) if keys.is_empty() => Ok(Self::Empty),
            Some(keys) => Ok(Self::Keys(keys)),
        }
    }

    /// What that is to a model.
    pub(super) fn states(
        &self,
        meaning: &mut dyn DecodedHistory,
        operations: usize,
    ) -> Result<InitialStates, HistoryError> {
        let refused =
            |reason: String| HistoryError::Format { reason: format!("--initial: {reason}") };
        match self {
            Self::Empty => Ok(InitialStates::Keys(Vec::new())),
            Self::Everywhere(value) => {
                meaning.begin(value).map(InitialStates::Everywhere).map_err(refused)
            }
            Self::Keys(keys) => {
                let mut states = Vec::with_capacity(keys.len());
                for (key, value) in keys {
                    let state = meaning.begin(value).map_err(refused)?;
                    let touches = |&at: &usize| {
                        let named = meaning.key_of(at);
                        named == *key || key.as_count().is_some_and(|n| named.as_count() == Some(n))
                    };
                    let Some(at) = (0..operations).find(touches) else {
                        return Err(refused(format!(
                            "no operation uses the key {key}; check its spelling"
                        )));
                    };
                    states.push((at, state));
                }
                Ok(InitialStates::Keys(states))
            }
        }
    }
}

/// States that keys begin in.
pub(super) enum InitialStates {
    Everywhere(State),
    /// Each for the key of the operation at a place.
    Keys(Vec<(usize, State)>),
}

impl InitialStates {
    /// `model`, begun like this.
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

/// A value as people type it.
fn literal(text: &str) -> Datum {
    if let Ok(value) = serde_json::from_str(text) {
        return value;
    }
    match edn::read_one(text) {
        Ok(value) if value.as_atom().is_none() => value,
        _ => Datum::Text(text.to_owned()),
    }
}

/// How to type `value`, under `key` if it is not the same everywhere.
pub(super) fn initial_flag_value(key: Option<&Datum>, value: &Datum) -> String {
    let text = key.map_or_else(|| value.to_string(), |key| format!("{}={value}", unquoted(key)));
    let plain = |c: char| c.is_ascii_alphanumeric() || "=_-:.".contains(c);
    if text.chars().all(plain) { text } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

/// A key without quotes, where it can do without.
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
        let one = |text: &str| Initial::parse(&[text]);
        let text = |text: &str| Datum::Text(text.into());
        assert_eq!(one("0"), Ok(Initial::Everywhere(Datum::Int(0))));
        assert_eq!(one("\"0\""), Ok(Initial::Everywhere(text("0"))));
        assert_eq!(one("plum"), Ok(Initial::Everywhere(text("plum"))));
        assert_eq!(one(""), Ok(Initial::Everywhere(text(""))));
        assert_eq!(one("\"a=b\""), Ok(Initial::Everywhere(text("a=b"))));
        assert_eq!(one("x=3"), Ok(Initial::Keys(vec![(text("x"), Datum::Int(3))])));
        assert!(Initial::parse(&["x=3", "4"]).is_err());
        assert_eq!(Initial::parse::<&str>(&[]), Ok(Initial::Empty));
        for value in [Datum::Int(-3), text("0"), text("it's"), Datum::Keyword("a".into())] {
            let typed = initial_flag_value(None, &value);
            let unquoted = typed.trim_matches('\'').replace("'\\''", "'");
            assert_eq!(one(&unquoted), Ok(Initial::Everywhere(value)), "{typed}");
        }
        assert_eq!(initial_flag_value(Some(&text("x")), &Datum::Int(3)), "x=3");
    }
}
