//! Formats JSON documents so that they diff cleanly.

use raft_json::{Map, Value};

/// The depth from which a value is written on a single line.
const INLINE_DEPTH: usize = 2;

/// Formats JSON with one field per line for the top two levels, and one line per item of a list of
/// objects at those levels.
pub(super) fn format(value: &Value) -> String {
    let mut text = String::new();
    write_value(&mut text, value, 0);
    text.push('\n');
    text
}

fn write_value(text: &mut String, value: &Value, depth: usize) {
    let may_expand = depth < INLINE_DEPTH;
    match value {
        Value::Object(fields) if may_expand && !fields.is_empty() => {
            write_object(text, fields, depth);
        }
        Value::Array(items) if may_expand && items.iter().any(Value::is_object) => {
            write_array(text, items, depth);
        }
        _ => text.push_str(&value.to_string()),
    }
}

fn write_object(text: &mut String, fields: &Map<String, Value>, depth: usize) {
    text.push('{');
    for (i, (name, value)) in fields.iter().enumerate() {
        if i > 0 {
            text.push(',');
        }
        start_line(text, depth + 1);
        text.push_str(&Value::from(name.as_str()).to_string());
        text.push_str(": ");
        write_value(text, value, depth + 1);
    }

    start_line(text, depth);
    text.push('}');
}

fn write_array(text: &mut String, items: &[Value], depth: usize) {
    text.push('[');
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            text.push(',');
        }
        start_line(text, depth + 1);
        text.push_str(&item.to_string());
    }

    start_line(text, depth);
    text.push(']');
}

fn start_line(text: &mut String, depth: usize) {
    text.push('\n');
    text.extend(core::iter::repeat_n("  ", depth));
}
