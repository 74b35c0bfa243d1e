//! Turns `Debug` output into words, and finds the fields in which two such outputs differ.
//!
//! The notes of a trace and the messages of some oracles quote values of the system under test,
//! which have no other form than their `Debug` output.

use core::fmt::Debug;

use raft_json::{Deserializer, Value};

use crate::units::time;

/// The wrappers that mean nothing to a reader, so that only their contents are shown.
const WRAPPERS: &[&str] =
    &["Some", "Ok", "Term", "LogIndex", "Incarnation", "BootId", "StageId", "Ticket", "Instant"];
/// The maximum nesting that is parsed. The text may come from a file.
const DEPTH_MAX: usize = 16;
/// The maximum number of characters shown of a string.
const STRING_MAX: usize = 24;
/// The maximum number of elements shown of a JSON array.
const ARRAY_MAX: usize = 8;
/// A number with more digits than this is taken for a random identifier.
const DIGITS_MAX: usize = 15;
/// The number of trailing digits shown of a random identifier.
const IDENTIFIER_DIGITS: usize = 4;

/// A parsed value: a name or literal, followed by its parts. A list and an unnamed part have an
/// empty name.
#[derive(Debug, PartialEq)]
pub(crate) struct Tree<'a> {
    pub(crate) name: &'a str,
    pub(crate) parts: Vec<(&'a str, Self)>,
}

/// Describes `value` in words, for example `add voter (node n3, witness no)`.
pub fn words(value: &impl Debug) -> String {
    text(&format!("{value:?}"))
}

/// Replaces each piece of `Debug` output in `mixed` with words, and keeps the rest.
pub fn text(mixed: &str) -> String {
    let mut shown = String::new();
    let mut rest = mixed;
    while let Some(at) = rest.find(|c: char| c.is_ascii_uppercase()) {
        let (before, start) = rest.split_at(at);
        shown.push_str(before);

        let is_word = !shown.ends_with(|c: char| c.is_ascii_alphanumeric() || "`\"".contains(c));
        rest = match parse(start, 0) {
            Some((tree, after)) if is_word && (!tree.parts.is_empty() || start == mixed) => {
                shown.push_str(&tree.words());
                after
            }
            _ => {
                shown.push_str(&start[..1]);
                &start[1..]
            }
        };
    }
    shown + rest
}

/// Replaces each JSON object in `mixed` with words, and keeps the rest. The system `runtime` prints
/// the commands of a state machine as JSON.
pub fn json(mixed: &str) -> String {
    let mut shown = String::new();
    let mut rest = mixed;
    while let Some(at) = rest.find("{\"") {
        let mut values = Deserializer::from_str(&rest[at..]).into_iter::<Value>();
        let Some(Ok(value)) = values.next() else { break };
        shown = shown + &rest[..at] + &json_words(&value);
        rest = &rest[at + values.byte_offset()..];
    }
    shown + rest
}

fn json_words(value: &Value) -> String {
    let field = |(name, value): (&String, &Value)| {
        let name = split_camel_case(name);
        let words = json_words(value);
        if value.is_object() { format!("{name} ({words})") } else { format!("{name} {words}") }
    };

    match value {
        Value::Null => "none".to_owned(),
        Value::Object(fields) => fields.iter().map(field).collect::<Vec<_>>().join(", "),
        Value::Array(all) => {
            let shown: Vec<String> = all.iter().take(ARRAY_MAX).map(json_words).collect();
            format!("[{}{}]", shown.join(", "), if all.len() > ARRAY_MAX { ", …" } else { "" })
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

/// A field in which two `Debug` outputs differ, in words.
#[derive(Debug, PartialEq)]
pub(crate) struct Difference {
    pub(crate) field: String,
    pub(crate) left: String,
    pub(crate) right: String,
}

/// Returns the named fields in which two `Debug` outputs differ.
pub(crate) fn differences(left: &str, right: &str) -> Vec<Difference> {
    let Some(left) = Tree::parse(left) else { return Vec::new() };
    let Some(right) = Tree::parse(right) else { return Vec::new() };

    let mut found = Vec::new();
    for ((name, left), (right_name, right)) in left.parts.iter().zip(&right.parts) {
        if !name.is_empty() && name == right_name && left != right {
            found.push(Difference {
                field: field_name(name),
                left: left.value_of(name),
                right: right.value_of(name),
            });
        }
    }
    found
}

/// Converts camel case to lowercase words, for example `PowerLoss` to `power loss`.
pub fn split_camel_case(name: &str) -> String {
    let mut text = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && text.ends_with(|before: char| before.is_ascii_lowercase()) {
            text.push(' ');
        }
        text.push(c.to_ascii_lowercase());
    }
    text
}

fn field_name(name: &str) -> String {
    name.trim_end_matches("_ns").replace('_', " ")
}

/// Parses one value at the start of `text`, and returns it with the text after it.
fn parse(text: &str, depth: usize) -> Option<(Tree<'_>, &str)> {
    if depth >= DEPTH_MAX {
        return None;
    }

    let (name, rest) = text.split_at(literal_length(text)?);
    let (close, mut rest) = match rest.as_bytes() {
        [b'(', ..] => (')', &rest[1..]),
        [b'[', ..] if name.is_empty() => (']', &rest[1..]),
        [b'{', ..] if name.is_empty() => ('}', &rest[1..]),
        [b' ', b'{', b' ', ..] => ('}', &rest[3..]),
        _ if name.is_empty() => return None,
        _ => return Some((Tree { name, parts: Vec::new() }, rest)),
    };

    let mut parts = Vec::new();
    loop {
        rest = rest.trim_start_matches([',', ' ']);
        if let Some(after) = rest.strip_prefix(close) {
            return Some((Tree { name, parts }, after));
        }

        let (first, after) = parse(rest, depth + 1)?;
        if let Some(after_colon) = after.strip_prefix(": ") {
            let (value, after) = parse(after_colon, depth + 1)?;
            parts.push((first.name, value));
            rest = after;
        } else {
            parts.push(("", first));
            rest = after;
        }
    }
}

/// Returns the length of the name, number or string at the start of `text`.
fn literal_length(text: &str) -> Option<usize> {
    let Some(inside) = text.strip_prefix("b\"").or_else(|| text.strip_prefix('"')) else {
        let is_part = |c: char| c.is_ascii_alphanumeric() || "_-/.".contains(c);
        return Some(text.find(|c| !is_part(c)).unwrap_or(text.len()));
    };

    let mut is_escaped = false;
    for (at, c) in inside.char_indices() {
        if c == '"' && !is_escaped {
            return Some(text.len() - inside.len() + at + 1);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

impl<'a> Tree<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        parse(text, 0).map(|(tree, _)| tree)
    }

    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        self.parts.iter().find(|(field, _)| *field == name).map(|(_, value)| value)
    }

    fn value_of(&self, field: &str) -> String {
        let words = self.words();
        match words.parse() {
            Ok(nanos) if field.ends_with("_ns") => time(nanos),
            _ => words,
        }
    }

    pub(crate) fn words(&self) -> String {
        let part = |(field, value): &(&str, Self)| match *field {
            "" => value.words(),
            field => match (field_name(field), value.value_of(field)) {
                (name, value) if value.starts_with(&format!("{name} ")) => value,
                (name, value) => format!("{name} {value}"),
            },
        };
        let parts = self.parts.iter().map(part).collect::<Vec<_>>().join(", ");

        match (self.name, self.parts.as_slice()) {
            ("true", _) => "yes".to_owned(),
            ("false", _) => "no".to_owned(),
            ("", []) => "none".to_owned(),
            ("", [_]) => parts,
            ("", _) => format!("[{parts}]"),
            ("NodeId", _) => format!("n{parts}"),
            ("SessionId", _) => format!("session {parts}"),
            ("LogPosition", [(_, term), (_, index)]) => {
                format!("{}/{}", term.words(), index.words())
            }
            (name, _) if WRAPPERS.contains(&name) => parts,
            (name, _) if name.ends_with('"') => {
                let inside = name.trim_start_matches('b').trim_matches('"');
                match inside.char_indices().nth(STRING_MAX) {
                    Some((end, _)) => format!("\"{}…\"", &inside[..end]),
                    None => format!("\"{inside}\""),
                }
            }
            (name, []) if name.len() > DIGITS_MAX && name.parse::<u64>().is_ok() => {
                format!("…{}", &name[name.len() - IDENTIFIER_DIGITS..])
            }
            (name, []) => split_camel_case(name),
            (name, [("", _)]) => format!("{} {parts}", split_camel_case(name)),
            (name, _) => format!("{} ({parts})", split_camel_case(name)),
        }
    }
}

/// Formats node ids as a list, for example `n1, n2 and n3`.
pub(crate) fn nodes(list: &[raft_core::NodeId]) -> String {
    match list {
        [] => String::new(),
        [only] => only.to_string(),
        [first @ .., last] => {
            let first: Vec<String> = first.iter().map(ToString::to_string).collect();
            format!("{} and {last}", first.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Difference, differences, text};

    #[test]
    fn debug_output_becomes_words_and_prose_stays() {
        for (given, shown) in [
            ("AddVoter { node: NodeId(3), witness: false }", "add voter (node n3, witness no)"),
            ("had Open { ttl_ns: 2000000, key: b\"a)\" }", "had open (ttl 2.0 ms, key \"a)\")"),
            ("n1 is a Follower (in term 2)", "n1 is a Follower (in term 2)"),
            ("votes Some(NodeId(2)) Broken { a: ", "votes n2 Broken { a: "),
        ] {
            assert_eq!(text(given), shown);
        }
    }

    #[test]
    fn only_the_fields_that_differ_are_named() {
        let found = differences(
            "Parts { voters: [NodeId(1)], lease: true, old: [] } of 3",
            "Parts { voters: [NodeId(1)], lease: true, old: [NodeId(2)] } of 3",
        );
        let expected =
            Difference { field: "old".to_owned(), left: "none".to_owned(), right: "n2".to_owned() };
        assert_eq!(found, [expected]);
    }
}
