//! A reader for a sequence of JSON values in any layout: one per line, in an array, pretty-printed,
//! or separated by commas.
//!
//! Tools such as `json.dump`, `jq`, editors and loggers lay out the same events differently, so the
//! layout is ignored.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Deserializer;

use super::{
    datum::{EXACT_FLOAT, NOT_FINITE},
    fractions::fractions,
    limits::TOO_MANY_ELEMENTS,
};
use crate::history::HistoryError;

/// The number of bytes in which a value is expected to end. A longer value is parsed again from a
/// longer prefix of the text, so that its size is known before it is allocated.
const PREFIX_MIN: usize = 64 << 10;
/// The factor by which the prefix grows between two attempts.
const PREFIX_GROWTH: usize = 8;
/// The size in bytes up to which an object is searched for numbers that are not finite.
const REWRITE_MAX: usize = 64 << 10;

/// A reader that yields each JSON value in a text with its starting line number.
#[derive(Clone, Debug)]
pub(super) struct Values<'a> {
    text: &'a str,
    /// The byte offset of the unread text.
    offset: usize,
    /// The line number at the byte offset `counted_until`.
    line: usize,
    counted_until: usize,
    in_array: bool,
    /// The byte offset of the value that was returned last.
    last_start: usize,
    /// The text from which the last value was parsed, if some of its numbers had to be quoted.
    last_rewritten: Option<String>,
    elements_max: usize,
}

impl<'a> Values<'a> {
    /// Creates a reader that rejects a long value with more than about `elements_max` elements.
    pub(super) const fn new(text: &'a str, elements_max: usize) -> Self {
        Self {
            text,
            offset: 0,
            line: 1,
            counted_until: 0,
            in_array: false,
            last_start: 0,
            last_rewritten: None,
            elements_max,
        }
    }

    /// Returns the text of the value that was returned last.
    pub(super) fn last_text(&self) -> &str {
        self.last_rewritten.as_deref().unwrap_or(&self.text[self.last_start..self.offset])
    }

    /// Returns the next value with its line number, or `None` at the end of the text. The caller
    /// must stop after an error.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Option<Result<(usize, T), HistoryError>> {
        loop {
            self.skip_blanks();
            match self.text.as_bytes().get(self.offset) {
                None if self.in_array => {
                    return Some(Err(self.error(
                        "the array is not closed; add `]`, or check whether the file is truncated",
                    )));
                }
                None => return None,
                Some(b'[') if !self.in_array => self.in_array = true,
                Some(b']') if self.in_array => self.in_array = false,
                Some(_) => return Some(self.read_value()),
            }
            self.offset += 1;
        }
    }

    fn read_value<T: DeserializeOwned>(&mut self) -> Result<(usize, T), HistoryError> {
        let line = self.current_line();
        let rest = &self.text[self.offset..];
        self.last_start = self.offset;
        self.last_rewritten = None;

        let value = match parse_bounded::<T>(rest, self.elements_max) {
            Ok((value, length)) => {
                self.offset += length;
                with_exact_floats(value, &rest[..length])
            }
            Err(ParseError::Invalid(error)) => {
                self.read_non_finite::<T>().ok_or_else(|| self.syntax_error(&error))?
            }
            Err(ParseError::TooManyElements) => return Err(self.error(TOO_MANY_ELEMENTS)),
            Err(ParseError::Empty) => {
                return Err(self.error("expected a JSON value, found the end of the file"));
            }
        };
        Ok((line, value))
    }

    /// Reads a value that is valid JSON except for numbers that are not finite.
    fn read_non_finite<T: DeserializeOwned>(&mut self) -> Option<T> {
        let (rewritten, length) = quote_non_finite(&self.text[self.offset..])?;
        let value = with_exact_floats(serde_json::from_str(&rewritten).ok()?, &rewritten);

        self.offset += length;
        self.last_rewritten = Some(rewritten);
        Some(value)
    }

    /// Converts `error`, whose position is relative to the current value, and ends the reading.
    fn syntax_error(&mut self, error: &serde_json::Error) -> HistoryError {
        let line_offset = error.line().saturating_sub(1);
        let column = if line_offset == 0 { self.column() + error.column() } else { error.column() };

        let with_position = error.to_string();
        let message = with_position.split(" at line ").next().unwrap_or_default();
        let advice = advice_for(message, &self.text[self.offset..], line_offset);

        self.line += line_offset;
        self.offset = self.text.len();
        self.counted_until = self.offset;
        self.error(&format!("{message} (column {column}){advice}"))
    }

    fn error(&mut self, reason: &str) -> HistoryError {
        HistoryError::Line { line: self.current_line(), reason: reason.to_owned() }
    }

    fn skip_blanks(&mut self) {
        self.offset = self.text.len() - skip_comments(&self.text[self.offset..]).len();
    }

    fn current_line(&mut self) -> usize {
        self.line += newlines(&self.text[self.counted_until..self.offset]);
        self.counted_until = self.offset;
        self.line
    }

    /// Returns the number of bytes between the start of the line and the current position.
    fn column(&self) -> usize {
        self.offset - self.text[..self.offset].rfind('\n').map_or(0, |end| end + 1)
    }
}

enum ParseError {
    Empty,
    TooManyElements,
    Invalid(serde_json::Error),
}

/// Parses the first value of `text` from ever longer prefixes, until a prefix has about
/// `elements_max` elements. Returns the value and its length in bytes.
fn parse_bounded<T: DeserializeOwned>(
    text: &str,
    elements_max: usize,
) -> Result<(T, usize), ParseError> {
    let mut prefix_len = PREFIX_MIN;
    let mut is_at_limit = false;

    loop {
        let prefix = &text[..text.ceil_char_boundary(prefix_len)];
        let mut values = Deserializer::from_str(prefix).into_iter::<T>();
        let error = match values.next().ok_or(ParseError::Empty)? {
            Ok(value) => return Ok((value, values.byte_offset())),
            Err(error) => error,
        };

        let needs_more = prefix.len() < text.len() && reports_eof(&error.to_string());
        if !needs_more {
            return Err(ParseError::Invalid(error));
        }
        if is_at_limit {
            return Err(ParseError::TooManyElements);
        }

        let longer = &text.as_bytes()[..prefix_len.saturating_mul(PREFIX_GROWTH).min(text.len())];
        let limit = memchr::memchr3_iter(b',', b'[', b'{', longer).nth(elements_max);
        prefix_len = limit.unwrap_or(longer.len());
        is_at_limit = limit.is_some();
    }
}

/// Returns whether serde's `message` reports the end of the input. `Error::is_eof` would miss an
/// error that a `Deserialize` implementation has wrapped.
fn reports_eof(message: &str) -> bool {
    message.contains("EOF while")
}

/// Returns a clause on how to fix the error `message`, which is `line_offset` lines into `text`.
fn advice_for(message: &str, text: &str, line_offset: usize) -> &'static str {
    if reports_eof(message) {
        "; the file ends inside this object, so check whether it is truncated"
    } else if text.starts_with("{'") {
        "; this looks like a printed Python dictionary, so write it with json.dumps instead"
    } else if text.lines().nth(line_offset).is_some_and(|line| line.contains('\u{a0}')) {
        "; the line contains non-breaking spaces, so replace them with ordinary spaces"
    } else {
        ""
    }
}

/// Copies the object at the start of `text` with a marked string in place of each number that is not
/// finite, such as the `NaN` that Python writes. Also returns the original length of the object.
fn quote_non_finite(text: &str) -> Option<(String, usize)> {
    let mut copy = String::new();
    let mut rest = text;
    let mut depth = 0;

    while copy.len() < REWRITE_MAX {
        let token = first_token(rest)?;
        rest = &rest[token.len()..];

        if token.parse::<f64>().is_ok_and(|number| !number.is_finite()) {
            copy.push_str(&serde_json::to_string(&format!("{NOT_FINITE}{token}")).ok()?);
        } else {
            copy.push_str(token);
        }

        match token {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some((copy, text.len() - rest.len()));
        }
    }
    None
}

/// Returns `value`, or parses its `source` again if `serde_json` has not rounded some number to the
/// nearest float. Two spellings of one number would otherwise differ. The feature `float_roundtrip`
/// would do the same, but also for the application that depends on this package.
pub(super) fn with_exact_floats<T: DeserializeOwned>(value: T, source: &str) -> T {
    if !fractions(source).any(is_misrounded) {
        return value;
    }

    // The space ends a number that is the whole value.
    let padded = format!("{source} ");
    let mut rest = padded.as_str();
    let mut copy = String::new();
    while let Some(token) = first_token(rest) {
        rest = &rest[token.len()..];
        if is_misrounded(token) {
            copy += &serde_json::Value::from(format!("{EXACT_FLOAT}{token}")).to_string();
        } else {
            copy += token;
        }
    }
    serde_json::from_str(&copy).unwrap_or(value)
}

fn is_misrounded(token: &str) -> bool {
    let Ok(nearest) = token.parse::<f64>() else { return false };
    serde_json::from_str::<f64>(token).is_ok_and(|parsed| parsed != nearest)
}

/// Returns the string, the unquoted word or the single other character at the start of `text`.
fn first_token(text: &str) -> Option<&str> {
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    let length = match text.chars().next()? {
        '"' => parse_first::<IgnoredAny>(text)?.source.len(),
        first if is_in_word(first) => text.find(|c| !is_in_word(c))?,
        first => first.len_utf8(),
    };
    Some(&text[..length])
}

/// A value at the start of a text.
struct Parsed<'a, T> {
    value: T,
    /// The value as it is written.
    source: &'a str,
    /// The text after the value.
    rest: &'a str,
}

fn parse_first<T: DeserializeOwned>(text: &str) -> Option<Parsed<'_, T>> {
    let mut values = Deserializer::from_str(text).into_iter::<T>();
    let value = values.next()?.ok()?;
    let (source, rest) = text.split_at(values.byte_offset());
    Some(Parsed { value, source, rest })
}

/// Parses the value after the brace, colon or comma at the start of `text`.
fn parse_after_delimiter<T: DeserializeOwned>(text: &str) -> Option<Parsed<'_, T>> {
    parse_first(text.trim_start().get(1..)?.trim_start())
}

/// Returns the names of the fields of the valid JSON `object` that hold a number, and the digits as
/// written. A parsed float would have lost some of them.
pub(super) fn decimals(object: &str) -> Vec<(String, String)> {
    let mut numbers = Vec::new();
    let mut rest = object;

    while let Some(name) = parse_after_delimiter::<String>(rest)
        && let Some(content) = parse_after_delimiter::<IgnoredAny>(name.rest)
    {
        if content.source.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
            numbers.push((name.value, content.source.to_owned()));
        }
        rest = content.rest;
    }
    numbers
}

/// Returns the number of newlines in `text`.
pub(super) fn newlines(text: &str) -> usize {
    memchr::memchr_iter(b'\n', text.as_bytes()).count()
}

/// Skips leading whitespace, commas, comments and Markdown code fences. JSON has no comments, but
/// hand-edited or pasted files often contain them.
pub(super) fn skip_comments(text: &str) -> &str {
    // A byte order mark in the middle comes from concatenated files.
    let is_blank = |c: char| c.is_whitespace() || matches!(c, ',' | '\u{feff}' | '\u{1e}');
    let mut rest = text.trim_start_matches(is_blank);
    while ["//", "```", "# "].iter().any(|marker| rest.starts_with(marker)) {
        rest = rest.split_once('\n').map_or("", |(_, rest)| rest).trim_start_matches(is_blank);
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::datum::Datum;

    fn all(text: &str) -> Vec<Result<(usize, Datum), String>> {
        let mut values = Values::new(text, usize::MAX);
        let mut all = Vec::new();
        while let Some(value) = values.next::<Datum>() {
            let value = value.map_err(|error| error.to_string());
            let stop = value.is_err();
            all.push(value);
            if stop {
                break;
            }
        }
        all
    }

    #[test]
    fn the_layout_is_ignored() {
        let map = |line| Ok((line, Datum::Map(vec![(Datum::Text("a".into()), Datum::Int(1))])));
        assert_eq!(all("{\"a\":1}\n\n{\"a\":1}\r\n"), [map(1), map(3)]);
        assert_eq!(all("[{\"a\":1},{\"a\":1}]"), [map(1), map(1)]);
        assert_eq!(all("\u{feff}[ {\n \"a\" : 1.0\n}, {\n \"a\" : 1\n} ]\n"), [map(1), map(3)]);
        assert_eq!(all("[{\"a\":1},\n{\"a\":1},\n]\n"), [map(1), map(2)]);
        assert_eq!(all("// of Monday\n```json\n{\"a\":1}\n```\n"), [map(3)]);
        assert_eq!(all(" \n"), []);
    }

    #[test]
    fn a_number_is_rounded_to_the_nearest_float() {
        for divisor in 3..200 {
            let number = format!("1.{:017}e-7", 10_u64.pow(17) / divisor).parse::<f64>().unwrap();
            let expected = Datum::Map(vec![(Datum::Text("a".into()), Datum::float(number))]);

            let text = format!("{{\"a\":{number}}} {{\"a\":{number:.20e}}}");
            assert_eq!(all(&text), [Ok((1, expected.clone())), Ok((1, expected))]);
        }
    }

    #[test]
    fn a_bad_value_is_named_by_line_and_column() {
        let last = |text: &str| all(text).pop().unwrap().unwrap_err();
        assert_eq!(last("{}\n{} x"), "line 2: expected value (column 4)");
        assert_eq!(last("{}\n {\n\"a\": }"), "line 3: expected value (column 6)");
        assert!(
            last("{}\n{\"a\":").starts_with("line 2: EOF while parsing a value (column 5); the")
        );
        assert_eq!(
            last("[{}"),
            "line 1: the array is not closed; add `]`, or check whether the file is truncated"
        );
        assert!(last("{'a': 1}").ends_with("write it with json.dumps instead"));
    }
}
