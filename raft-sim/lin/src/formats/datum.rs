//! A format-independent representation of the values in a history file.
//!
//! JSON and EDN values are both parsed into [`Datum`]. Each format then needs only one parser, and
//! each model only one codec.

use core::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::codec::start_of;

/// 2^53, the limit below which a float represents every integer exactly.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// The start of a JSON string that replaces a number which `serde_json` rejects, such as `NaN`.
pub(super) const NOT_FINITE: &str = "\0not finite:";
/// The start of a JSON string that replaces a number which `serde_json` would round wrongly.
pub(super) const EXACT_FLOAT: &str = "\0float:";

/// A JSON or EDN value from a history file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Datum {
    /// JSON `null`, EDN `nil`, or a missing field.
    Nil,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i128),
    /// A string.
    Text(String),
    /// An EDN keyword, without its colon.
    Keyword(String),
    /// A list, vector or set. The elements of a set are sorted.
    List(Vec<Self>),
    /// A map. The parsers sort its entries, so that equal maps compare equal.
    Map(Vec<(Self, Self)>),
}

impl Datum {
    /// Returns the value of the map entry whose key is the keyword or string `name`. Returns `None`
    /// if there is none or this is not a map.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find_map(|(key, value)| match key {
            Self::Keyword(word) | Self::Text(word) if word == name => Some(value),
            _ => None,
        })
    }

    /// Creates an opaque value that can only be compared and displayed, such as a float, a
    /// character or a date.
    #[must_use]
    pub fn atom(text: impl Into<String>) -> Self {
        // Encode it as a map whose only key is nil, which does not occur in real histories.
        Self::Map(vec![(Self::Nil, Self::Text(text.into()))])
    }

    /// Returns the text of an opaque value, such as one from [`Datum::atom`], or else `None`.
    #[must_use]
    pub fn as_atom(&self) -> Option<&str> {
        match self {
            Self::Map(entries) => match &entries[..] {
                [(Self::Nil, Self::Text(text))]
                | [(Self::Nil, Self::Text(text)), (Self::Nil, _)] => Some(text),
                _ => None,
            },
            _ => None,
        }
    }

    /// Creates an opaque value for `text`, which cannot be compared reliably for `reason`. Parsing
    /// continues, because the value is an error only if the check uses it.
    pub(super) fn invalid(text: impl Into<String>, reason: String) -> Self {
        // No parsed map has the same key twice.
        Self::Map(vec![(Self::Nil, Self::Text(text.into())), (Self::Nil, Self::Text(reason))])
    }

    /// Fails with the reason if this value is or contains a [`Datum::invalid`].
    pub(super) fn validate(&self) -> Result<(), String> {
        match self {
            Self::List(items) => items.iter().try_for_each(Self::validate),
            Self::Map(entries) => match &entries[..] {
                [(Self::Nil, _), (Self::Nil, Self::Text(reason))] => Err(reason.clone()),
                _ => {
                    entries.iter().try_for_each(|(key, value)| key.validate().and(value.validate()))
                }
            },
            _ => Ok(()),
        }
    }

    /// Converts a float to an opaque value. The value is invalid from a magnitude of 2^53, where the
    /// float may be an integer that has lost precision.
    pub(super) fn float(number: f64) -> Self {
        let text = format!("{number:?}");
        if number.abs() >= EXACT_MAX {
            let reason = format!("{number} is not a 64-bit integer; write it as a string");
            return Self::invalid(text, reason);
        }
        Self::atom(text)
    }

    /// Creates a map. The map is invalid if a key occurs twice, because one value would be ignored.
    pub(super) fn map(mut entries: Vec<(Self, Self)>) -> Self {
        entries.sort();
        let Some([(key, _), _]) = entries.array_windows().find(|[(a, _), (b, _)]| a == b) else {
            return Self::Map(entries);
        };
        let key = start_of(key);
        Self::invalid("{…}", format!("a map contains the key {key} twice; remove one of them"))
    }

    /// Returns the value as a `u64`, if it is an integer in that range.
    #[must_use]
    pub fn unsigned(&self) -> Option<u64> {
        match self {
            Self::Int(number) => u64::try_from(*number).ok(),
            _ => None,
        }
    }

    /// Returns the value as a `u64`, also accepting a string of digits. Use this only for fields
    /// that must be numeric.
    pub(super) fn as_count(&self) -> Option<u64> {
        match self {
            Self::Text(digits) => digits.trim().parse().ok(),
            _ => self.unsigned(),
        }
    }

    /// Converts a JSON value.
    ///
    /// # Errors
    /// Fails on a floating-point number with a magnitude of 2^53 or more.
    pub fn from_json(value: serde_json::Value) -> Result<Self, String> {
        Self::deserialize(value).map_err(|error| error.to_string())
    }

    /// Returns the text of a keyword or string.
    pub(super) fn word(&self) -> Option<&str> {
        match self {
            Self::Keyword(word) | Self::Text(word) => Some(word),
            _ => None,
        }
    }
}

/// Deserializes JSON directly into a [`Datum`], without an intermediate `Value`.
impl<'de> Deserialize<'de> for Datum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = deserializer.deserialize_any(AnyValue::default())?;
        value.validate().map_err(D::Error::custom)?;
        Ok(value)
    }
}

/// The visitor that builds a [`Datum`], which may be invalid.
#[derive(Default)]
pub(super) struct AnyValue<'a> {
    /// A flag to set if the value is a decimal number. With such a flag, the number may be of any
    /// size, because it may be a timestamp whose digits the caller reads again.
    pub(super) is_decimal: Option<&'a mut bool>,
}

impl<'de> DeserializeSeed<'de> for AnyValue<'_> {
    type Value = Datum;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Datum, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for AnyValue<'_> {
    type Value = Datum;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Datum, E> {
        Ok(Datum::Nil)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Datum, E> {
        Ok(Datum::Bool(value))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Datum, E> {
        Ok(Datum::Int(number.into()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Datum, E> {
        Ok(Datum::Int(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Datum, E> {
        if let Some(is_decimal) = self.is_decimal {
            *is_decimal = true;
            if number.abs() >= EXACT_MAX {
                return Ok(Datum::atom(format!("{number:?}")));
            }
        }

        // JSON has only one number type, so treat 3.0 as the integer 3.
        if number.fract() == 0.0 && number.abs() < EXACT_MAX {
            return Ok(Datum::Int(number as i128));
        }
        Ok(Datum::float(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Datum, E> {
        if let Some(Ok(number)) = text.strip_prefix(EXACT_FLOAT).map(str::parse) {
            return self.visit_f64(number);
        }

        let Some(number) = text.strip_prefix(NOT_FINITE) else {
            return Ok(Datum::Text(text.to_owned()));
        };
        let reason = format!("{} is not a finite number; write it as a string", start_of(&number));
        Ok(Datum::invalid(number, reason))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Datum, E> {
        Ok(Datum::Text(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Datum, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(AnyValue::default())? {
            list.push(item);
        }
        Ok(Datum::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Datum, A::Error> {
        let mut map = Vec::new();
        while let Some(key) = entries.next_key()? {
            let value = entries.next_value_seed(AnyValue::default())?;
            map.push((Datum::Text(key), value));
        }
        Ok(Datum::map(map))
    }
}

impl fmt::Display for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = self.as_atom() {
            return write_escaped(text, f);
        }

        match self {
            Self::Nil => f.write_str("nil"),
            Self::Bool(value) => write!(f, "{value}"),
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

/// Writes `text` without quotes, escaping control characters so that they cannot affect a terminal.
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
