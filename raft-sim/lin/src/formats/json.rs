//! A reader for a sequence of JSON values in any layout: one per line, in an array, pretty-printed,
//! or separated by commas.
//!
//! Tools such as `json.dump`, `jq`, editors and loggers lay out the same events differently, so the
//! layout is ignored.

use serde::de::DeserializeOwned;
use serde_json::Deserializer;

use crate::history::HistoryError;

/// A reader that yields each JSON value in a text with its starting line number.
#[derive(Clone, Debug)]
pub(super) struct Values<'a> {
    text: &'a str,
    at: usize,
    /// The line number at byte offset `counted`.
    line: usize,
    counted: usize,
    in_array: bool,
}

impl<'a> Values<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { text, at: 0, line: 1, counted: 0, in_array: false }
    }

    /// Returns the next value with its line number, or `None` at the end of the text. The caller
    /// must stop after an error.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Option<Result<(usize, T), HistoryError>> {
        loop {
            self.skip_blanks();
            match self.text.as_bytes().get(self.at) {
                None if self.in_array => {
                    return Some(self.wrong(
                        "the array is not closed; add `]`, or check whether the file is truncated",
                    ));
                }
                None => return None,
                Some(b'[') if !self.in_array => self.in_array = true,
                Some(b']') if self.in_array => self.in_array = false,
                Some(_) => return Some(self.value()),
            }
            self.at += 1;
        }
    }

    fn value<T: DeserializeOwned>(&mut self) -> Result<(usize, T), HistoryError> {
        let line = self.line();
        let rest = &self.text[self.at..];
        let mut values = Deserializer::from_str(rest).into_iter::<T>();
        match values.next() {
            Some(Ok(value)) => {
                self.at += values.byte_offset();
                Ok((line, value))
            }
            Some(Err(error)) => {
                let column = match error.line() {
                    0 | 1 => self.column() + error.column(),
                    _ => error.column(),
                };
                self.line += error.line().saturating_sub(1);
                self.at = self.text.len();
                self.counted = self.at;
                let words = error.to_string();
                let words = words.split(" at line ").next().unwrap_or_default();
                let advice = if words.contains("EOF while") {
                    "; the file ends inside this object, so check whether it is truncated"
                } else if rest.starts_with("{'") {
                    "; this looks like a printed Python dictionary, so write it with json.dumps \
                     instead"
                } else if rest
                    .lines()
                    .nth(error.line().saturating_sub(1))
                    .is_some_and(|line| line.contains('\u{a0}'))
                {
                    "; the line contains non-breaking spaces, so replace them with ordinary spaces"
                } else {
                    ""
                };
                self.wrong(&format!("{words} (column {column}){advice}"))
            }
            None => self.wrong("expected a JSON value, found the end of the file"),
        }
    }

    fn wrong<T>(&mut self, reason: &str) -> Result<T, HistoryError> {
        Err(HistoryError::Line { line: self.line(), reason: reason.to_owned() })
    }

    fn skip_blanks(&mut self) {
        self.at = self.text.len() - skip_notes(&self.text[self.at..]).len();
    }

    fn line(&mut self) -> usize {
        self.line += newlines(&self.text[self.counted..self.at]);
        self.counted = self.at;
        self.line
    }

    /// Returns the number of bytes between the start of the line and the current position.
    fn column(&self) -> usize {
        self.at - self.text[..self.at].rfind('\n').map_or(0, |end| end + 1)
    }
}

/// Returns the number of newlines in `text`.
pub(super) fn newlines(text: &str) -> usize {
    memchr::memchr_iter(b'\n', text.as_bytes()).count()
}

/// Skips leading whitespace, commas, comments and Markdown code fences. JSON has no comments, but
/// hand-edited or pasted files often contain them.
pub(super) fn skip_notes(text: &str) -> &str {
    // A byte order mark in the middle comes from concatenated files.
    let blank = |c: char| c.is_whitespace() || matches!(c, ',' | '\u{feff}' | '\u{1e}');
    let mut rest = text.trim_start_matches(blank);
    while ["//", "```", "# "].iter().any(|note| rest.starts_with(note)) {
        rest = rest.split_once('\n').map_or("", |(_, rest)| rest).trim_start_matches(blank);
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::datum::Datum;

    fn all(text: &str) -> Vec<Result<(usize, Datum), String>> {
        let mut values = Values::new(text);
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
    fn the_layout_means_nothing() {
        let map = |line| Ok((line, Datum::Map(vec![(Datum::Text("a".into()), Datum::Int(1))])));
        assert_eq!(all("{\"a\":1}\n\n{\"a\":1}\r\n"), [map(1), map(3)]);
        assert_eq!(all("[{\"a\":1},{\"a\":1}]"), [map(1), map(1)]);
        assert_eq!(all("\u{feff}[ {\n \"a\" : 1.0\n}, {\n \"a\" : 1\n} ]\n"), [map(1), map(3)]);
        assert_eq!(all("[{\"a\":1},\n{\"a\":1},\n]\n"), [map(1), map(2)]);
        assert_eq!(all("// of Monday\n```json\n{\"a\":1}\n```\n"), [map(3)]);
        assert_eq!(all(" \n"), []);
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
