//! A parser for the subset of EDN that histories use, and for JSON.
//!
//! A file has one map per event, such as `{:process 0, :type :invoke, :f :write, :value 3}`. The
//! maps follow each other in any layout, or are enclosed in one vector or list. Other values that
//! Clojure prints, such as dates, objects and floats, are kept as opaque text that can only be
//! compared.
//!
//! JSON differs from EDN only in its keys and scalars. `serde_json` cannot take its place, because
//! it rounds the digits of a timestamp, and its features that keep them would also change how the
//! application parses JSON.

use core::str::Chars;
use std::borrow::Cow;

use super::{codec::quoted, datum::Datum, fields::Fields, limits::TOO_MANY_ELEMENTS};
use crate::history::HistoryError;

/// The tag that marks a `[key value]` pair. Clojure's reader constructs a `MapEntry` from it, which
/// is the only kind of value in which `jepsen.independent` finds a key.
pub const PAIR_TAG: &str = "#clojure.lang.MapEntry";

/// The maximum nesting depth. Deeper values are rejected.
const DEPTH_MAX: usize = 64;

/// The notation of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Edn,
    Json,
}

/// Parses `text` as exactly one value.
pub(super) fn read_one(text: &str, syntax: Syntax) -> Result<Datum, String> {
    let mut reader = Reader { text, syntax, at: 0, elements_left: usize::MAX };
    let value = reader.value(0)?;
    value.validate()?;
    match reader.peek(0)? {
        None => Ok(value),
        Some(_) => Err(format!("unexpected {:?} after the value; remove it", reader.rest_start())),
    }
}

/// Parses one EDN value of at most `elements_left` elements at the start of `text`, and returns it
/// with the remaining text.
pub(super) fn read_first(text: &str, elements_left: usize) -> Result<(Datum, &str), String> {
    let mut reader = Reader { text, syntax: Syntax::Edn, at: 0, elements_left };
    let value = reader.value(0)?;
    value.validate()?;
    Ok((value, reader.rest()))
}

/// The maps of a file, each with the line on which it starts. The caller must stop at an error.
pub(super) struct Maps<'a> {
    reader: Reader<'a>,
    elements_max: usize,
    /// The line number at the byte offset `counted_to`.
    line: usize,
    counted_to: usize,
    closing_bracket: Option<char>,
}

impl<'a> Maps<'a> {
    /// Creates an iterator that rejects a map with more than `elements_max` elements.
    pub(super) const fn new(text: &'a str, syntax: Syntax, elements_max: usize) -> Self {
        let reader = Reader { text, syntax, at: 0, elements_left: 0 };
        Self { reader, elements_max, line: 1, counted_to: 0, closing_bracket: None }
    }

    fn next_map(&mut self) -> Result<Option<Fields<'a>>, String> {
        loop {
            self.reader.elements_left = self.elements_max;
            let next = self.reader.peek(0);
            let skipped = &self.reader.text.as_bytes()[self.counted_to..self.reader.at];
            self.line += memchr::memchr_iter(b'\n', skipped).count();
            self.counted_to = self.reader.at;

            self.closing_bracket = match (next?, self.closing_bracket) {
                (None, None) => return Ok(None),
                (None, Some(end)) => return Err(not_closed("the list of events", end)),
                (Some('['), None) => Some(']'),
                (Some('('), None) => Some(')'),
                (Some(next), Some(end)) if next == end => None,
                (Some(_), _) => return self.reader.event().map(Some),
            };
            self.reader.at += 1;
        }
    }
}

impl<'a> Iterator for Maps<'a> {
    type Item = Result<(usize, Fields<'a>), HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        let map = self.next_map().transpose()?;
        let line = self.line;
        Some(map.map(|map| (line, map)).map_err(|reason| HistoryError::Line { line, reason }))
    }
}

fn not_closed(subject: &str, end: char) -> String {
    format!("{subject} is not closed; add `{end}`, or check whether the file is truncated")
}

struct Reader<'a> {
    text: &'a str,
    syntax: Syntax,
    at: usize,
    /// The number of values that may still be parsed for the current event.
    elements_left: usize,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn rest_start(&self) -> String {
        self.rest().chars().take(20).collect()
    }

    /// Returns the next significant character. Skips whitespace and commas, and in EDN also
    /// comments, discarded values and metadata.
    fn peek(&mut self, depth: usize) -> Result<Option<char>, String> {
        loop {
            let rest = self.rest();
            let Some(next) = rest.chars().next() else { return Ok(None) };

            // A byte-order mark in the middle comes from concatenated files.
            if next.is_whitespace() || next == ',' || next == '\u{feff}' {
                self.at += next.len_utf8();
            } else if self.syntax == Syntax::Json {
                return Ok(Some(next));
            } else if next == ';' || rest.starts_with("#!") {
                self.at += rest.find('\n').unwrap_or(rest.len());
            } else if rest.starts_with("#_") {
                self.at += 2;
                self.value(depth + 1)?;
            } else if next == '^' {
                self.at += 1;
                self.value(depth + 1)?;
            } else {
                return Ok(Some(next));
            }
        }
    }

    /// Parses the map of one event, which may be tagged as a record.
    fn event(&mut self) -> Result<Fields<'a>, String> {
        if self.syntax == Syntax::Edn && self.rest().starts_with('#') {
            let tag = self.word();
            if tag == "#" {
                return Err("expected a map, found a set".into());
            }
        }
        if self.peek(0)? != Some('{') {
            return Err(format!("expected a map, found {:?}", self.rest_start()));
        }
        self.at += 1;

        let mut fields = Fields::default();
        while !self.skip_end('}', 0)? {
            let name = self.field_name()?;
            self.peek(0)?;
            if name == "value" && self.rest().starts_with(PAIR_TAG) {
                fields.mark_pair();
            }
            fields.insert(name, self.value(1)?)?;
        }
        Ok(fields)
    }

    /// Parses a key of an event, which usually needs no allocation.
    fn field_name(&mut self) -> Result<Cow<'a, str>, String> {
        if self.syntax == Syntax::Json {
            return self.json_key();
        }
        if self.rest().starts_with(':') {
            return Ok(Cow::Borrowed(&self.word()[1..]));
        }

        let name = self.value(1)?;
        Ok(name.word().map_or_else(|| name.to_string(), str::to_owned).into())
    }

    /// Parses a key of a JSON object, and the colon after it.
    fn json_key(&mut self) -> Result<Cow<'a, str>, String> {
        if !self.rest().starts_with('"') {
            return Err(format!(
                "expected a key in double quotes, found {:?}; write the file with a JSON encoder, \
                 such as Python's json.dumps",
                self.rest_start()
            ));
        }

        let key = unescape(self.string_literal()?, Syntax::Json)?;
        if self.peek(0)? != Some(':') {
            return Err(format!("expected `:` after a key, found {:?}", self.rest_start()));
        }
        self.at += 1;
        Ok(key)
    }

    /// Skips the bracket `end` if it is next, and returns whether it was.
    fn skip_end(&mut self, end: char, depth: usize) -> Result<bool, String> {
        let subject = if end == '}' { "the map" } else { "the list" };
        let is_end = self.peek(depth)?.ok_or_else(|| not_closed(subject, end))? == end;
        self.at += usize::from(is_end);
        Ok(is_end)
    }

    fn value(&mut self, depth: usize) -> Result<Datum, String> {
        if depth > DEPTH_MAX {
            return Err(format!(
                "the value is nested more than {DEPTH_MAX} levels deep; flatten it"
            ));
        }
        self.elements_left = self.elements_left.checked_sub(1).ok_or(TOO_MANY_ELEMENTS)?;

        match self.peek(depth)?.ok_or("the value is missing; write nil or null if there is none")? {
            '[' => Ok(Datum::List(self.items(']', depth)?)),
            '{' => self.map(depth),
            '"' => {
                let literal = self.string_literal()?;
                Ok(match unescape(literal, self.syntax) {
                    Ok(text) => Datum::Text(text.into_owned()),
                    Err(reason) => Datum::invalid(literal, reason),
                })
            }
            _ if self.syntax == Syntax::Json => self.json_scalar(),
            '(' => Ok(Datum::List(self.items(')', depth)?)),
            '#' => self.tagged(depth),
            '\\' => {
                let start = self.at;
                self.at += 1;
                // Consume one character unconditionally, because it may be a delimiter, as in `\(`.
                self.at += self.rest().chars().next().map_or(0, char::len_utf8);
                self.word();
                Ok(Datum::atom(&self.text[start..self.at]))
            }
            _ => self.scalar(),
        }
    }

    /// Parses nil, a boolean, a keyword, a number or a symbol.
    fn scalar(&mut self) -> Result<Datum, String> {
        match self.word() {
            "" => Err(format!("expected an EDN value, found {:?}", self.rest_start())),
            "nil" => Ok(Datum::Nil),
            "true" => Ok(Datum::Bool(true)),
            "false" => Ok(Datum::Bool(false)),
            ":" => Err("a keyword has no name; write the name directly after the colon".into()),
            word => match word.strip_prefix(':') {
                Some(name) => Ok(Datum::Keyword(name.to_owned())),
                None => Ok(number_or_symbol(word)),
            },
        }
    }

    /// Parses null, a boolean or a number, which may be the `NaN` that Python writes.
    fn json_scalar(&mut self) -> Result<Datum, String> {
        let word = self.word();
        match word {
            "null" => return Ok(Datum::Nil),
            "true" => return Ok(Datum::Bool(true)),
            "false" => return Ok(Datum::Bool(false)),
            _ => {}
        }
        if let Ok(whole) = word.parse() {
            return Ok(Datum::Int(whole));
        }

        let Ok(number) = word.parse::<f64>() else {
            self.at -= word.len();
            return Err(format!("expected a JSON value, found {:?}", self.rest_start()));
        };
        let float = Datum::float(number, word);

        // JSON has only one number type, so 3.0 is the integer 3.
        let is_whole = number.fract() == 0.0 && float.validate().is_ok();
        Ok(if is_whole { Datum::Int(number as i128) } else { float })
    }

    fn map(&mut self, depth: usize) -> Result<Datum, String> {
        self.at += 1;
        let mut entries = Vec::new();
        while !self.skip_end('}', depth)? {
            let key = match self.syntax {
                Syntax::Edn => self.value(depth + 1)?,
                Syntax::Json => Datum::Text(self.json_key()?.into_owned()),
            };
            entries.push((key, self.value(depth + 1)?));
        }
        Ok(Datum::map(entries))
    }

    /// Parses a value that starts with `#`. A set becomes a sorted list, a record such as
    /// `#jepsen.history.Op{…}` a map, and a tagged pair a list. Anything else is kept as an opaque
    /// value.
    fn tagged(&mut self, depth: usize) -> Result<Datum, String> {
        let start = self.at;
        self.at += 1;
        let rest = self.rest();

        if rest.starts_with('{') {
            let mut items = self.items('}', depth)?;
            items.sort();
            return Ok(Datum::List(items));
        }
        if rest.starts_with('<') {
            let end = rest.find('>').ok_or("the value is not closed; add '>'")?;
            self.at += end + 1;
            return Ok(Datum::atom(&self.text[start..self.at]));
        }
        if rest.starts_with('"') {
            self.string_literal()?;
            return Ok(Datum::atom(&self.text[start..self.at]));
        }
        if rest.starts_with('#') {
            // A symbolic value, such as `##Inf`.
            self.at += 1;
            return Ok(Datum::atom(format!("##{}", self.word())));
        }

        let tag = self.word();
        let value = self.value(depth + 1)?;
        let is_record = matches!(value, Datum::Map(_)) && value.as_atom().is_none();
        let is_pair = tag == &PAIR_TAG[1..];
        let is_invalid = value.validate().is_err();
        Ok(if is_record || is_pair || is_invalid {
            value
        } else {
            Datum::atom(format!("#{tag} {value}"))
        })
    }

    fn items(&mut self, end: char, depth: usize) -> Result<Vec<Datum>, String> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.skip_end(end, depth)? {
            items.push(self.value(depth + 1)?);
        }
        Ok(items)
    }

    /// Returns the string at the current position as it is written, with its quotes.
    fn string_literal(&mut self) -> Result<&'a str, String> {
        let rest = self.rest();
        let mut bytes = rest.bytes().enumerate().skip(1);
        while let Some((at, byte)) = bytes.next() {
            if byte == b'"' {
                self.at += at + 1;
                return Ok(&rest[..=at]);
            }
            if byte == b'\\' {
                bytes.next();
            }
        }
        Err(not_closed("a string", '"'))
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let end = rest
            .find(|c: char| c.is_whitespace() || "()[]{}\",;".contains(c))
            .unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }
}

/// Returns the text of the string `literal`, which includes its quotes.
fn unescape(literal: &str, syntax: Syntax) -> Result<Cow<'_, str>, String> {
    let inside = &literal[1..literal.len() - 1];
    if !inside.contains('\\') {
        return Ok(Cow::Borrowed(inside));
    }
    if syntax == Syntax::Json {
        return raft_json::from_str(literal)
            .map_err(|_| format!("the string {} has an invalid escape", quoted(inside)));
    }

    let mut text = String::new();
    let mut characters = inside.chars();
    while let Some(next) = characters.next() {
        text.push(if next == '\\' { escape(&mut characters)? } else { next });
    }
    Ok(Cow::Owned(text))
}

/// Parses the part of an escape sequence that follows the backslash.
fn escape(characters: &mut Chars<'_>) -> Result<char, String> {
    match characters.next() {
        Some('n') => Ok('\n'),
        Some('t') => Ok('\t'),
        Some('r') => Ok('\r'),
        Some('b') => Ok('\u{8}'),
        Some('f') => Ok('\u{c}'),
        Some('u') => {
            let digits: String = characters.clone().take(4).collect();
            let Some(escaped) = u32::from_str_radix(&digits, 16).ok().and_then(char::from_u32)
            else {
                return Err(format!(
                    "invalid escape \\u{digits} in a string; expected four hex digits of a Unicode \
                     character"
                ));
            };
            characters.nth(3);
            Ok(escaped)
        }
        Some(escaped @ ('"' | '\\' | '/' | '\'')) => Ok(escaped),
        other => {
            Err(format!("unknown escape {other:?} in a string; write a literal backslash as \\\\"))
        }
    }
}

fn number_or_symbol(word: &str) -> Datum {
    let unsigned = word.trim_start_matches(['+', '-']);
    if !unsigned.starts_with(|c: char| c.is_ascii_digit()) {
        return Datum::atom(word);
    }

    // Clojure adds the suffix `N` to big integers and `M` to big decimals.
    let digits = word.strip_suffix('N').unwrap_or(word);
    if let Ok(number) = digits.parse::<i128>() {
        return Datum::Int(number);
    }
    if let Some(Ok(number)) = word.strip_prefix("0x").map(|digits| i128::from_str_radix(digits, 16))
    {
        return Datum::Int(number);
    }

    let digits = word.strip_suffix('M').unwrap_or(word);
    match digits.parse() {
        Ok(number) => Datum::float(number, digits),
        Err(_) if unsigned.contains('/') => Datum::atom(word),
        Err(_) => Datum::invalid(
            word,
            format!("{} is not a number; put it in quotes if it is text", quoted(word)),
        ),
    }
}
