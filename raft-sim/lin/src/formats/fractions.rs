//! Finds different decimal numbers that the parsers have rounded to the same 64-bit float.
//!
//! `0.1` and `0.10000000000000001` may be two decimals, or one float that two libraries print
//! differently. Either guess could give a wrong verdict, so a file that needs the guess is rejected.
//! The text is searched because `serde_json` does not keep the digits of a number.

use std::collections::BTreeMap;

use super::{codec::start_of, datum::Datum, events::Event};
use crate::history::HistoryError;

/// The number of significant digits up to which different numbers have different normal floats.
const EXACT_DIGITS: usize = 15;

/// A number in a key, an argument or a result.
struct UsedNumber {
    /// The line of the first event that contains the number.
    line: usize,
    /// The first spelling of the number, once it is known.
    spelling: Option<Spelling>,
}

/// A literal with its [`significant_digits`], which are stored because a literal may be very long.
struct Spelling {
    literal: String,
    digits: String,
}

impl Spelling {
    fn new(literal: &str) -> Self {
        Self { literal: literal.to_owned(), digits: significant_digits(literal) }
    }
}

/// Fails if a number in `events` is the rounded form of two different numbers in `text`.
pub(super) fn check_distinct(text: &str, events: &[Event]) -> Result<(), HistoryError> {
    let may_collide = |literal: &str| literal.len() > EXACT_DIGITS || literal.contains(['e', 'E']);
    if !fractions(text).any(may_collide) {
        return Ok(());
    }

    let mut used = BTreeMap::new();
    for event in events {
        for value in [&event.key, &event.arg, &event.ret] {
            collect_numbers(value, event.line, &mut used);
        }
    }

    for literal in fractions(text) {
        let number = literal.parse().ok();
        let Some(known) = number.and_then(|number| used.get_mut(&bits(number))) else { continue };

        let first = known.spelling.get_or_insert_with(|| Spelling::new(literal));
        if first.digits != significant_digits(literal) {
            let reason = format!(
                "the numbers {} and {} differ, but are the same 64-bit float; write them the same \
                 way if they are equal, or as strings if they are not",
                start_of(&first.literal),
                start_of(&literal)
            );
            return Err(HistoryError::Line { line: known.line, reason });
        }
    }
    Ok(())
}

/// Adds the numbers in `value` to `used`, by their [`bits`].
fn collect_numbers(value: &Datum, line: usize, used: &mut BTreeMap<u64, UsedNumber>) {
    let number = match value {
        Datum::Int(whole) => Some(*whole as f64),
        _ => value.as_atom().and_then(|text| text.parse::<f64>().ok()),
    };

    match (number, value) {
        (Some(number), _) => {
            // A fraction that was rounded to an integer is wrong even if it has only one spelling.
            let spelling = || (number.fract() == 0.0).then(|| Spelling::new(&number.to_string()));
            used.entry(bits(number)).or_insert_with(|| UsedNumber { line, spelling: spelling() });
        }
        (None, Datum::List(items)) => {
            for item in items {
                collect_numbers(item, line, used);
            }
        }
        (None, Datum::Map(entries)) => {
            for (key, value) in entries {
                collect_numbers(key, line, used);
                collect_numbers(value, line, used);
            }
        }
        (None, _) => {}
    }
}

/// Returns the bits of `number`, which are the same for 0 and -0.
fn bits(number: f64) -> u64 {
    if number == 0.0 { 0 } else { number.to_bits() }
}

/// Returns the digits of `literal` without its exponent and without leading and trailing zeros.
fn significant_digits(literal: &str) -> String {
    let mantissa = literal.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['+', '-', '.', '0']).replace('.', "")
}

/// Returns the words of `text` that start like a number and have a point or a negative exponent.
pub(super) fn fractions(text: &str) -> impl Iterator<Item = &str> {
    // A quote is part of a word, so that a number that is written as a string is skipped.
    let ends_word = |byte: &u8| !byte.is_ascii_alphanumeric() && !b"+-.\"".contains(byte);
    let bytes = text.as_bytes();
    let mut end = 0;

    memchr::memchr2_iter(b'.', b'-', bytes).filter_map(move |at| {
        if at < end {
            return None;
        }
        let start = bytes[..at].iter().rposition(ends_word).map_or(0, |before| before + 1);
        end = bytes[at..].iter().position(ends_word).map_or(bytes.len(), |length| at + length);

        // Clojure adds the suffix `M` to big decimals.
        let word = text[start..end].trim_end_matches('M');
        let unsigned = word.trim_start_matches(['+', '-']);
        let is_number = unsigned.starts_with(|c: char| c.is_ascii_digit());
        (is_number && unsigned.contains(['.', '-'])).then_some(word)
    })
}
