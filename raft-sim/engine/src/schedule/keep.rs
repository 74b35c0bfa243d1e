//! Preserves unknown JSON fields, such as those written by a newer version or notes added by hand.
//!
//! A file is parsed into typed values and later written from them. Fields that the types do not
//! capture are remembered by path and restored on writing, so an older tool can edit a newer file
//! without losing data. A list item's path uses its identifying fields rather than its position, so
//! removing another item does not affect it.

use std::collections::BTreeMap;

use raft_json::{Map, Value};

/// The JSON fields that were read but not recognized, each stored under its path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept(BTreeMap<Vec<String>, Map<String, Value>>);

impl Kept {
    /// Collects the fields of `raw` that are missing from `typed`, the result of deserializing
    /// `raw` and serializing it again.
    #[must_use]
    pub fn between(raw: &Value, typed: &Value) -> Self {
        let mut kept = Self::default();
        kept.collect(&mut Vec::new(), raw, typed);
        kept
    }

    /// Returns whether no unknown fields were found.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Inserts the preserved fields into `typed`. A field is skipped if its parent no longer exists
    /// or already has a field of that name.
    pub fn restore(&self, typed: &mut Value) {
        if !self.is_empty() {
            self.restore_at(&mut Vec::new(), typed);
        }
    }

    fn collect(&mut self, path: &mut Vec<String>, raw: &Value, typed: &Value) {
        match (raw, typed) {
            (Value::Object(raw), Value::Object(typed)) => {
                for (name, value) in raw {
                    match typed.get(name) {
                        None => {
                            let unknown = self.0.entry(path.clone()).or_default();
                            unknown.insert(name.clone(), value.clone());
                        }
                        Some(known) => {
                            path.push(name.clone());
                            self.collect(path, value, known);
                            path.pop();
                        }
                    }
                }
            }
            // `typed` was derived from `raw`, so both lists have the same items in the same order.
            (Value::Array(raw), Value::Array(typed)) => {
                for (index, (raw, typed)) in raw.iter().zip(typed).enumerate() {
                    path.push(identity(index, typed));
                    self.collect(path, raw, typed);
                    path.pop();
                }
            }
            _ => {}
        }
    }

    fn restore_at(&self, path: &mut Vec<String>, typed: &mut Value) {
        match typed {
            Value::Object(fields) => {
                for (name, value) in fields.iter_mut() {
                    path.push(name.clone());
                    self.restore_at(path, value);
                    path.pop();
                }
                for (name, value) in self.0.get(path).into_iter().flatten() {
                    fields.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    path.push(identity(index, item));
                    self.restore_at(path, item);
                    path.pop();
                }
            }
            _ => {}
        }
    }
}

/// Returns the path segment of a list item: its identifying fields if it has any, and otherwise its
/// position.
fn identity(index: usize, item: &Value) -> String {
    const NAMES: [&str; 6] = ["kind", "id", "client", "number", "node", "boot"];
    // `kind` alone does not identify an item.
    let has_identity = NAMES.iter().skip(1).any(|name| item.get(name).is_some());
    if !has_identity {
        return format!("#{index}");
    }

    let mut identity = String::new();
    for name in NAMES {
        if let Some(value) = item.get(name) {
            identity.push_str(&format!("{name}={value} "));
        }
    }
    identity
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use super::*;

    #[test]
    fn unknown_fields_survive_edits_beside_them() {
        let raw = json!({
            "note": "mine",
            "faults": [
                {"id": 1, "at": 5, "why": "first"},
                {"id": 2, "at": 6, "fault": {"kind": "kill", "note": "second"}},
            ],
            "list": [{"x": 1}, {"x": 2, "y": 3}],
        });
        let typed = json!({
            "faults": [{"id": 1, "at": 5}, {"id": 2, "at": 6, "fault": {"kind": "kill"}}],
            "list": [{"x": 1}, {"x": 2}],
        });

        let kept = Kept::between(&raw, &typed);
        let mut restored = typed.clone();
        kept.restore(&mut restored);
        assert_eq!(restored, raw);

        // Remove the first fault, change the second, and make a previously unknown field known.
        let mut edited =
            json!({"note": "new", "faults": [{"id": 2, "at": 9, "fault": {"kind": "kill"}}]});
        kept.restore(&mut edited);
        assert_eq!(
            edited,
            json!({"note": "new", "faults": [{"id": 2, "at": 9, "fault": {"kind": "kill", "note": "second"}}]})
        );
    }
}
