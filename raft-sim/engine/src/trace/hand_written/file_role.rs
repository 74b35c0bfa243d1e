//! Decides which files in a directory are schedules, allowing for typing mistakes.

use core::mem::discriminant;
use std::path::Path;

use raft_json::Value;

use crate::{files, schedule::quiet, trace::error::format_name};

/// The top-level fields that no other tool is likely to use.
const DISTINCTIVE_FIELDS: [&str; 3] = ["heal_at_ns", "drift_ppb", "plan_extension"];
/// The top-level fields that describe what happens in a run.
const PARTS: [&str; 3] = ["plan", "ops", "faults"];
/// The remaining fields of a hand-written schedule, including those for comments, and the parts.
const FIELDS: &str =
    "system token key plan drawn core ops faults exceptions script note comment description title";

/// The role of a file in a directory of schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRole {
    Schedule,
    /// The file is skipped, but the user may have meant it as a schedule.
    Doubtful,
    Unrelated,
}

impl FileRole {
    /// Classifies `path` by its name and its content, so that a misspelt name skips no test.
    pub fn of(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        // Editors and macOS keep metadata in hidden files with the same suffix.
        if name.starts_with('.') {
            return Self::Unrelated;
        }
        if name.ends_with("schedule.json") {
            return Self::Schedule;
        }
        if !name.ends_with(".json") || !path.is_file() {
            let extension = name.rsplit('.').next().unwrap_or_default();
            let is_misspelt = extension != "jsonl" && resembles(extension, "json");
            let is_doubtful = is_misspelt || name.contains("schedule");
            return if is_doubtful { Self::Doubtful } else { Self::Unrelated };
        }

        let text = files::read(path).unwrap_or_default();
        let Ok(fields) = raft_json::from_str::<Value>(&text) else {
            // A schedule with a syntax error must be read, so that the error is reported.
            return if mentions_part(&text) { Self::Schedule } else { Self::Doubtful };
        };

        match fields["format"].as_str() {
            Some(format) if resembles(format, &format_name("schedule")) => Self::Schedule,
            Some(format) if format.starts_with("raft-sim-") => Self::Unrelated,
            _ if looks_like_schedule(&fields) => Self::Schedule,
            _ => Self::Doubtful,
        }
    }
}

/// Returns whether `text`, which is invalid JSON, uses the name of a schedule's part as a key.
fn mentions_part(text: &str) -> bool {
    let quoted = text.split('"');
    let before_colons = text.split(':').rev().skip(1).filter_map(last_word);

    // Too many ordinary words resemble the short names.
    let is_part = |name: &str| {
        matches!(name, "plan" | "ops") || resembles(name, "faults") || is_distinctive(name)
    };
    quoted.chain(before_colons).any(is_part)
}

fn last_word(text: &str) -> Option<&str> {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    text.rsplit(is_separator).find(|word| !word.is_empty())
}

fn looks_like_schedule(fields: &Value) -> bool {
    if names_in(fields).any(is_distinctive) {
        return true;
    }

    // Other tools also use the names of the parts, so next to a foreign field the content decides.
    let is_known = |name: &str| FIELDS.split(' ').any(|known| resembles(name, known));
    let has_only_known = names_in(fields).all(is_known);
    fields.as_object().into_iter().flatten().any(|(name, value)| {
        let Some(part) = PARTS.into_iter().find(|part| resembles(name, part)) else { return false };
        let has_content = value.is_array() || value.is_object();
        has_content && (has_only_known || content_fits(part, value))
    })
}

/// Returns whether `value` is plausible as the content of the schedule's field `part`.
fn content_fits(part: &str, value: &Value) -> bool {
    let has_item_with = |fields: &[&str]| {
        let mut names = value.as_array().into_iter().flatten().flat_map(names_in);
        names.any(|name| fields.iter().any(|known| resembles(name, known)))
    };
    match part {
        "plan" => has_field_of_plan(value),
        "ops" => has_item_with(&["call"]),
        _ => has_item_with(&["fault", "at_ns", "kind"]),
    }
}

/// Returns whether `value` has a field whose name and JSON type are those of a plan's field.
fn has_field_of_plan(value: &Value) -> bool {
    let mut plan = quiet::plan(quiet::ELECTION_NS).with_all_fields();
    // Scripts call the voters `nodes`, so this is a common mistake.
    plan["nodes"] = plan["voters"].clone();

    let is_in_plan = |name: &str, given: &Value| {
        let mut fields = plan.as_object().into_iter().flatten();
        fields.any(|(known, usual)| {
            resembles(name, known) && discriminant(given) == discriminant(usual)
        })
    };
    value.as_object().into_iter().flatten().any(|(name, given)| is_in_plan(name, given))
}

fn names_in(object: &Value) -> impl Iterator<Item = &str> {
    object.as_object().into_iter().flatten().map(|(name, _)| name.as_str())
}

fn is_distinctive(name: &str) -> bool {
    DISTINCTIVE_FIELDS.iter().any(|known| resembles(name, known))
}

/// Returns whether `given` is `known` with at most one typing mistake.
fn resembles(given: &str, known: &str) -> bool {
    given.len() <= known.len() + 1 && strsim::osa_distance(&given.to_lowercase(), known) <= 1
}
