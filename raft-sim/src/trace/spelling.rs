//! Finds the fields of a schedule that the reader ignores, and the names that were probably meant.
//!
//! A field is known if the reader rejects a nonsensical value for it. Asking the reader itself
//! covers optional fields at every depth, without a second description of the format.

use std::collections::BTreeSet;

use raft_json::{Value, json};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::document::schedule_value;
use crate::schedule::{
    ClientOp, Exception, Fault, Schedule, TimedFault,
    plan::{Plan, PlanExtension},
};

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
/// The fields outside the plan that files omit when they have their default value.
const OPTIONAL: &str = "after_outputs age_max_ns ahead alive also anywhere back_after_ns \
    bytes_per_second copies_ns delay_ns for_ns hostile how labelled level life lost low node \
    script skipped token with within_ns";
/// The maximum number of warnings for one schedule.
const WARNINGS_MAX: usize = 20;
/// The maximum number of characters of a name that are quoted and compared.
const NAME_MAX: usize = 60;
const EXTENSION: &str = "plan_extension";

/// Returns up to 20 warnings about the fields and kinds in `schedule` that have no effect because
/// this release does not know them. A mistake that many list items repeat is reported once.
#[must_use]
pub fn warnings(schedule: &Schedule) -> Vec<String> {
    unknown_names(schedule, "ignored")
}

/// Returns the same findings as [`warnings`], worded as errors.
pub(super) fn mistakes(schedule: &Schedule) -> Vec<String> {
    unknown_names(schedule, "not allowed")
}

fn unknown_names(schedule: &Schedule, consequence: &'static str) -> Vec<String> {
    let mut whole = schedule_value(schedule);
    let mut search = Search { consequence, ..Search::default() };
    let extension = schedule.plan_extension().unwrap_or_default();
    search.learn(&Plan { base: schedule.plan.clone(), extension }.with_all_fields());
    search.names.extend(OPTIONAL.split_whitespace().chain([EXTENSION]).map(str::to_owned));

    let mut take = |name: &str| core::mem::replace(&mut whole[name], json!([]));
    let ops = take("ops");
    let faults = take("faults");
    let exceptions = take("exceptions");
    let extension = whole.as_object_mut().and_then(|fields| fields.shift_remove(EXTENSION));

    // The reader keeps unknown top-level fields, so it would write them back like known ones.
    let known = |value: &Value| {
        let mut read = Schedule::deserialize(value).ok()?;
        read.script().ok()?;
        read.unknown.clear();
        Some(json!(read))
    };
    search.part("", &whole, &known);
    if let Some(extension) = extension {
        search.part(EXTENSION, &extension, &rewritten::<PlanExtension>);
    }

    let lists: [(&str, Value, &Reader); 3] = [
        ("faults", faults, &rewritten::<TimedFault>),
        ("ops", ops, &rewritten::<ClientOp>),
        ("exceptions", exceptions, &rewritten::<Exception>),
    ];
    for (name, list, reader) in lists {
        for (at, item) in list.as_array().into_iter().flatten().enumerate() {
            search.part(&format!("{name}[{at}]"), item, reader);
        }
    }

    for (at, timed) in schedule.faults.iter().enumerate() {
        if let Fault::Unknown(fault) = &timed.fault {
            search.kind(&format!("faults[{at}].fault"), fault, Fault::KINDS);
        }
    }
    for (at, exception) in schedule.exceptions.iter().enumerate() {
        if let Exception::Unknown(exception) = exception {
            search.kind(&format!("exceptions[{at}]"), exception, Exception::KINDS);
        }
    }
    search.warnings
}

/// Reads one part of a schedule and writes it again. Returns `None` if the part is invalid.
type Reader = dyn Fn(&Value) -> Option<Value>;

fn rewritten<T: DeserializeOwned + Serialize>(value: &Value) -> Option<Value> {
    T::deserialize(value).ok().map(|read| json!(read))
}

#[derive(Default)]
struct Search {
    /// The words with which a message describes the treatment of an unknown name.
    consequence: &'static str,
    /// The names that are fields somewhere.
    names: BTreeSet<String>,
    /// The mistakes that have been reported, with the list indexes removed from their paths.
    reported: BTreeSet<String>,
    warnings: Vec<String>,
}

impl Search {
    /// Remembers the names of all fields in `value`.
    fn learn(&mut self, value: &Value) {
        for (name, inner) in value.as_object().into_iter().flatten() {
            self.names.insert(name.clone());
            self.learn(inner);
        }
        value.as_array().into_iter().flatten().for_each(|item| self.learn(item));
    }

    /// Reports the unknown fields in `part`, which is at `path` in the schedule.
    fn part(&mut self, path: &str, part: &Value, reader: &Reader) {
        let Some(written) = reader(part).filter(|written| written != part) else { return };
        self.learn(&written);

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

    /// Reports the fields of `given` that `written`, its rewritten form, lacks and that `is_field`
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
            if self.warnings.len() >= WARNINGS_MAX {
                return;
            }

            let dot = if path.is_empty() { "" } else { "." };
            let path = format!("{path}{dot}{}", truncated(name));
            if written.get(name).is_some() || is_field(pointer, name) {
                self.walk(&path, &format!("{pointer}/{name}"), value, &written[name], is_field);
            } else if !REMARKS.contains(&name.as_str()) && self.mark_reported(&path) {
                let names = self.names.iter().map(String::as_str);
                let hint = nearest(name, names.filter(|other| is_field(pointer, other)))
                    .map(|known| format!("; the nearest known field is `{known}`"));
                let hint = hint.unwrap_or_default();
                self.warnings
                    .push(format!("the unknown field `{path}` is {}{hint}", self.consequence));
            }
        }
    }

    fn kind(&mut self, path: &str, item: &Value, kinds: &[&str]) {
        let kind = truncated(item["kind"].as_str().unwrap_or_default());
        if self.warnings.len() < WARNINGS_MAX && self.mark_reported(&format!("{path} {kind}")) {
            let known = nearest(&kind, kinds.iter().copied()).unwrap_or_default();
            self.warnings.push(format!(
                "`{path}` has the unknown kind `{kind}` and is {}; the nearest known kind is \
                 `{known}`",
                self.consequence
            ));
        }
    }

    /// Records the mistake at `path`. Returns `false` if it was already reported for any list item.
    fn mark_reported(&mut self, path: &str) -> bool {
        let (list, rest) = path.split_once('[').unwrap_or(("", path));
        self.reported.insert(format!("{list}{}", rest.trim_start_matches(char::is_numeric)))
    }
}

fn truncated(name: &str) -> String {
    name.chars().take(NAME_MAX).collect()
}

/// Returns the name in `known` that is most similar to `given`.
pub(crate) fn nearest<'a>(given: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let given = truncated(given).to_lowercase();
    let similarity = |name: &str| strsim::jaro_winkler(&given, name);
    known.max_by(|a, b| similarity(a).total_cmp(&similarity(b)))
}
