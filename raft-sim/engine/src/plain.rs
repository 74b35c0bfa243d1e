//! Puts values of the system under test into words, by the names that serde gives their parts.

use raft_json::Value;
use serde::Serialize;

/// The maximum number of characters shown of a value that differs.
const SHOWN_MAX: usize = 80;

/// Describes `value` in words, for example `add voter (node 3, witness false)`.
pub fn words(value: &impl Serialize) -> String {
    match raft_json::to_value(value) {
        Ok(Value::String(variant)) => lower_case(&variant),
        Ok(value) => of_value(&value),
        Err(_) => "a value that cannot be shown".to_owned(),
    }
}

/// Describes a JSON `value` in words.
pub fn of_value(value: &Value) -> String {
    let field = |(name, value): (&String, &Value)| {
        let name = lower_case(name);
        let words = of_value(value);
        if value.is_object() { format!("{name} ({words})") } else { format!("{name} {words}") }
    };

    match value {
        Value::Null => "none".to_owned(),
        Value::Object(fields) => fields.iter().map(field).collect::<Vec<_>>().join(", "),
        Value::Array(all) => {
            format!("[{}]", all.iter().map(of_value).collect::<Vec<_>>().join(", "))
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

/// Describes the fields in which `found` differs from `expected`.
pub(crate) fn difference(expected: &impl Serialize, found: &impl Serialize) -> String {
    let mut clauses = Vec::new();
    let expected = raft_json::to_value(expected).unwrap_or_default();
    compare("it", &expected, &raft_json::to_value(found).unwrap_or_default(), &mut clauses);
    clauses.join(", and ")
}

fn compare(name: &str, expected: &Value, found: &Value, clauses: &mut Vec<String>) {
    match (expected, found) {
        _ if expected == found => {}
        (Value::Object(left), Value::Object(right)) if left.keys().eq(right.keys()) => {
            for ((name, left), right) in left.iter().zip(right.values()) {
                compare(&format!("`{name}`"), left, right, clauses);
            }
        }
        _ => {
            let [found, expected] = [found, expected].map(|value| {
                let text = of_value(value);
                match text.char_indices().nth(SHOWN_MAX) {
                    Some((end, _)) => format!("{}…", &text[..end]),
                    None => text,
                }
            });
            clauses.push(format!("{name} is {found} instead of {expected}"));
        }
    }
}

/// Converts the name of a variant or field to words, for example `PowerLoss` to `power loss`.
fn lower_case(name: &str) -> String {
    let mut text = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && text.ends_with(|before: char| before.is_ascii_lowercase()) {
            text.push(' ');
        }
        text.push(if c == '_' || c == '-' { ' ' } else { c.to_ascii_lowercase() });
    }
    text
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
    use raft_json::json;

    use super::{difference, words};

    #[test]
    fn variants_and_fields_become_words() {
        assert_eq!(words(&json!({"Lock": {"TryAcquire": [98]}})), "lock (try acquire [98])");
        assert_eq!(words(&json!("PowerLoss")), "power loss");
    }

    #[test]
    fn only_the_fields_that_differ_are_named() {
        let parts = |old: &[u64]| json!({"Parts": {"voters": [1], "old": old}});
        assert_eq!(difference(&parts(&[]), &parts(&[2])), "`old` is [2] instead of []");
    }
}
