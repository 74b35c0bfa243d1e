//! Finds the fields and kinds in a schedule that the reader ignores.
//!
//! Serde's `deny_unknown_fields` cannot do this, because a schedule may carry notes, and the fields
//! of a newer release. A field that is not written back is either unknown or has its default value,
//! and it is known if the reader rejects a nonsensical value for it.

use std::collections::BTreeSet;

use raft_json::{Value, json};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::document::schedule_value;
use crate::schedule::{ClientOp, Exception, Fault, Schedule, TimedFault};

/// The fields that carry no meaning on purpose: notes, the header, and the coverage that a corpus
/// records.
const REMARKS: &[&str] = &[
    "note",
    "notes",
    "comment",
    "_comment",
    "description",
    "title",
    "$schema",
    "format",
    "reached",
];
/// The maximum number of warnings for one schedule.
const WARNINGS_MAX: usize = 20;

/// Returns up to 20 warnings about the fields and kinds in `schedule` that have no effect because
/// this release does not know them. A mistake that many list items repeat is reported once.
#[must_use]
pub fn warnings(schedule: &Schedule) -> Vec<String> {
    unknown_names(schedule).iter().map(|name| format!("{name} is ignored")).collect()
}

/// Describes the unknown fields and kinds in `schedule`, each as the subject of a sentence.
pub(super) fn unknown_names(schedule: &Schedule) -> Vec<String> {
    let mut whole = schedule_value(schedule);
    let mut take = |name: &str| core::mem::replace(&mut whole[name], json!([]));
    let lists: [(&str, Value, Reader); 3] = [
        ("faults", take("faults"), rewritten::<TimedFault>),
        ("ops", take("ops"), rewritten::<ClientOp>),
        ("exceptions", take("exceptions"), rewritten::<Exception>),
    ];

    let mut found = Found::default();
    found.add_fields("", &whole, rewritten_schedule);
    for (name, list, reader) in lists {
        for (at, item) in list.as_array().into_iter().flatten().enumerate() {
            found.add_fields(&format!("{name}[{at}]"), item, reader);
        }
    }

    for (at, timed) in schedule.faults.iter().enumerate() {
        if let Fault::Unknown(fault) = &timed.fault {
            found.add_kind(&format!("faults[{at}].fault"), fault, Fault::KINDS);
        }
    }
    for (at, exception) in schedule.exceptions.iter().enumerate() {
        if let Exception::Unknown(exception) = exception {
            found.add_kind(&format!("exceptions[{at}]"), exception, Exception::KINDS);
        }
    }
    found.names
}

/// Reads one part of a schedule and writes it again. Returns `None` if the part is invalid.
type Reader = fn(&Value) -> Option<Value>;

fn rewritten<T: DeserializeOwned + Serialize>(value: &Value) -> Option<Value> {
    T::deserialize(value).ok().map(|read| json!(read))
}

fn rewritten_schedule(value: &Value) -> Option<Value> {
    let mut read = Schedule::deserialize(value).ok()?;
    // The reader keeps unknown top-level fields, so it would write them back like known ones.
    read.unknown.clear();
    Some(json!(read))
}

#[derive(Default)]
struct Found {
    names: Vec<String>,
    /// The same descriptions without their list indexes.
    distinct: BTreeSet<String>,
}

impl Found {
    /// Adds the unknown fields in `part`, which is at `path` in the schedule.
    fn add_fields(&mut self, path: &str, part: &Value, reader: Reader) {
        let Some(written) = reader(part).filter(|written| written != part) else { return };
        let is_field = |object: &str, name: &str| {
            let mut probe = part.clone();
            // No field of a schedule accepts a fraction.
            if let Some(fields) = probe.pointer_mut(object) {
                fields[name] = json!(0.5);
            }
            reader(&probe).is_none()
        };
        self.walk(path, "", part, &written, &is_field);
    }

    /// Adds the fields of `given` that `written`, its rewritten form, lacks and that `is_field`
    /// rejects. `pointer` is the JSON pointer of `given` within its part.
    fn walk(
        &mut self,
        path: &str,
        pointer: &str,
        given: &Value,
        written: &Value,
        is_field: &dyn Fn(&str, &str) -> bool,
    ) {
        for (at, item) in given.as_array().into_iter().flatten().enumerate() {
            let path = format!("{path}[{at}]");
            self.walk(&path, &format!("{pointer}/{at}"), item, &written[at], is_field);
        }

        for (name, value) in given.as_object().into_iter().flatten() {
            if self.names.len() >= WARNINGS_MAX {
                return;
            }

            let dot = if path.is_empty() { "" } else { "." };
            let path = format!("{path}{dot}{name:.60}");
            if written.get(name).is_some() || is_field(pointer, name) {
                self.walk(&path, &format!("{pointer}/{name}"), value, &written[name], is_field);
            } else if !REMARKS.contains(&name.as_str()) {
                self.add(format!("the unknown field `{path}`"));
            }
        }
    }

    fn add_kind(&mut self, path: &str, item: &Value, kinds: &[&str]) {
        let kind = item["kind"].as_str().unwrap_or_default();
        let kinds = kinds.join(", ");
        self.add(format!("`{path}` with the unknown kind `{kind:.60}` (expected one of {kinds})"));
    }

    /// Adds `name`, unless another item of the same list has had the same mistake.
    fn add(&mut self, name: String) {
        let (list, rest) = name.split_once('[').unwrap_or(("", &name));
        let without_index = format!("{list}{}", rest.trim_start_matches(char::is_numeric));
        if self.names.len() < WARNINGS_MAX && self.distinct.insert(without_index) {
            self.names.push(name);
        }
    }
}
