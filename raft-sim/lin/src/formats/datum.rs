//! A format-independent representation of the values in a history file.
//!
//! JSON and EDN values are both parsed into [`Datum`]. Each format then needs only one parser, and
//! each model only one codec.

use core::fmt;

use super::codec::start_of;

/// 2^53, the limit below which a float represents every integer exactly.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A JSON or EDN value from a history file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Datum {
    /// JSON `null`, EDN `nil`, or a missing field.
    #[default]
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

    /// Converts `literal`, which parses as `number`, to an opaque value.
    ///
    /// The value is valid only if `literal` has the digits with which programs print that float.
    /// Otherwise two literals, such as `0.1` and `0.10000000000000001`, could be two decimals or one
    /// float. From a magnitude of 2^53, a float may also be an integer that has lost precision.
    pub(super) fn float(number: f64, literal: &str) -> Self {
        let shortest = format!("{number:?}");
        if number.abs() < EXACT_MAX && significant_digits(literal) == significant_digits(&shortest)
        {
            return Self::atom(shortest);
        }

        let reason = format!(
            "{} cannot be compared exactly as a 64-bit float; write it as a string",
            start_of(&literal)
        );
        Self::invalid(literal, reason)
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

    /// Returns the text of a keyword or string.
    pub(super) fn word(&self) -> Option<&str> {
        match self {
            Self::Keyword(word) | Self::Text(word) => Some(word),
            _ => None,
        }
    }
}

/// Returns the digits of `literal` without its exponent and without leading and trailing zeros.
fn significant_digits(literal: &str) -> String {
    let mantissa = literal.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['+', '-', '.', '0']).replace('.', "")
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
