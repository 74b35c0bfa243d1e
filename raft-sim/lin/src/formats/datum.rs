//! Values as files write them, before a model gives them meaning.
//!
//! JSON and EDN say the same few things in two spellings. One plain type in
//! between means each format is read once and each model understood once.

use core::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// Whole numbers up to here are the same in a float and in an integer.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Datum {
    /// `null`, `nil`, or nothing.
    Nil,
    /// A truth value.
    Bool(bool),
    /// An integer.
    Int(i128),
    /// A string.
    Text(String),
    /// An EDN keyword, without its colon.
    Keyword(String),
    /// A list or vector.
    List(Vec<Self>),
    /// A map. Files are read with its entries sorted, as their order means nothing.
    Map(Vec<(Self, Self)>),
}

impl Datum {
    /// The entry of a map under a keyword or string.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find_map(|(key, value)| match key {
            Self::Keyword(word) | Self::Text(word) if word == name => Some(value),
            _ => None,
        })
    }

    /// A value that is compared and shown, and means nothing else: a float, a character, a date.
    #[must_use]
    pub fn atom(text: impl Into<String>) -> Self {
        // No map of a history has nil as its one key.
        Self::Map(vec![(Self::Nil, Self::Text(text.into()))])
    }

    /// What [`Datum::atom`] was given.
    #[must_use]
    pub fn as_atom(&self) -> Option<&str> {
        match self {
            Self::Map(entries) => match &entries[..] {
                [(Self::Nil, Self::Text(text))] => Some(text),
                _ => None,
            },
            _ => None,
        }
    }

    /// A number that may be written with a fraction.
    pub(super) fn float(number: f64) -> Result<Self, String> {
        if number.abs() >= EXACT_MAX {
            return Err(format!("{number} is not a 64-bit integer; write it as a string"));
        }
        Ok(Self::atom(format!("{number:?}")))
    }

    /// As an unsigned number.
    #[must_use]
    pub fn unsigned(&self) -> Option<u64> {
        match self {
            Self::Int(number) => u64::try_from(*number).ok(),
            _ => None,
        }
    }

    /// The same where a number is sure to be meant, so that it may be spelled as text.
    pub(super) fn as_count(&self) -> Option<u64> {
        match self {
            Self::Text(digits) => digits.trim().parse().ok(),
            _ => self.unsigned(),
        }
    }

    /// From JSON.
    ///
    /// # Errors
    /// A number that is no integer.
    pub fn from_json(value: serde_json::Value) -> Result<Self, String> {
        Self::deserialize(value).map_err(|error| error.to_string())
    }

    /// The word of a keyword, a string or a symbol.
    pub(super) fn word(&self) -> Option<&str> {
        match self {
            Self::Keyword(word) | Self::Text(word) => Some(word),
            _ => None,
        }
    }
}

/// JSON straight into a [`Datum`].
impl<'de> Deserialize<'de> for Datum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Datum;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Datum, E> {
        Ok(Datum::Nil)
    }

    fn visit_bool<E: Error>(self, truth: bool) -> Result<Datum, E> {
        Ok(Datum::Bool(truth))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Datum, E> {
        Ok(Datum::Int(number.into()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Datum, E> {
        Ok(Datum::Int(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Datum, E> {
        // JSON has one kind of number: 3.0 is 3.
        if number.fract() == 0.0 && number.abs() < EXACT_MAX {
            return Ok(Datum::Int(number as i128));
        }
        Datum::float(number).map_err(E::custom)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Datum, E> {
        Ok(Datum::Text(text.to_owned()))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Datum, E> {
        Ok(Datum::Text(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Datum, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Datum::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Datum, A::Error> {
        let mut map = Vec::new();
        while let Some((key, value)) = entries.next_entry::<String, Datum>()? {
            map.push((Datum::Text(key), value));
        }
        map.sort();
        Ok(Datum::Map(map))
    }
}

impl fmt::Display for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = self.as_atom() {
            return write_escaped(text, f);
        }
        match self {
            Self::Nil => f.write_str("nil"),
            Self::Bool(truth) => write!(f, "{truth}"),
            Self::Int(number) => write!(f, "{number}"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Keyword(word) => {
                f.write_str(":")?;
                write_escaped(word, f)
            }
            Self::List(items) => {
                f.write_str("[")?;
                for (position, item) in items.iter().enumerate() {
                    let space = if position == 0 { "" } else { " " };
                    write!(f, "{space}{item}")?;
                }
                f.write_str("]")
            }
            Self::Map(entries) => {
                f.write_str("{")?;
                for (position, (key, value)) in entries.iter().enumerate() {
                    let space = if position == 0 { "" } else { ", " };
                    write!(f, "{space}{key} {value}")?;
                }
                f.write_str("}")
            }
        }
    }
}

/// Text that is shown without quotes; what would steer a terminal is spelled out.
fn write_escaped(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    for c in text.chars() {
        if c.is_control() {
            write!(f, "{}", c.escape_default())?
        } else {
            fmt::Write::write_char(f, c)?
        }
    }
    Ok(())
}
