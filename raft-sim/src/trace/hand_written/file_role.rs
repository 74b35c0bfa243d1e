//! Decides which files in a directory are schedules, allowing for typing mistakes.

use std::path::Path;

use serde_json::Value;

use crate::{
    files,
    schedule::{
        plan::{ExtendedPlan, PlanExtension},
        quiet,
    },
    trace::error::format_name,
};

/// The top-level fields of a schedule, including those for comments.
const FIELDS: &str = "version system token key plan plan_extension drawn heal_at_ns core \
                      drift_ppb ops faults exceptions script note comment description title";

/// The role of a file in a directory of schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileRole {
    Schedule,
    /// The file is skipped, but the user may have meant it as a schedule.
    Doubtful,
    Unrelated,
}

impl FileRole {
    /// Classifies `path` by its name and its content, so that a misspelt name skips no test.
    pub(crate) fn of(path: &Path) -> Self {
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
        let Ok(fields) = serde_json::from_str::<Value>(&text) else {
            // A schedule with a syntax error must be read, so that the error is reported.
            let is_schedule = text.split('"').any(is_part_of_schedule);
            return if is_schedule { Self::Schedule } else { Self::Doubtful };
        };

        match fields["format"].as_str() {
            Some(format) if resembles(format, &format_name("schedule")) => Self::Schedule,
            Some(format) if format.starts_with("raft-sim-") => Self::Unrelated,
            None if has_part_of_schedule(&fields) => Self::Schedule,
            _ => Self::Doubtful,
        }
    }
}

fn has_part_of_schedule(fields: &Value) -> bool {
    // Other tools also use the names `plan` and `ops`. Next to a field that no schedule has, they
    // count only if their content fits, or if the file has a field that only schedules have.
    let is_known = |name: &str| FIELDS.split(' ').any(|known| resembles(name, known));
    let has_only_known = names_in(fields).all(is_known);
    let has_distinctive = names_in(fields).any(|name| matches!(name, "heal_at_ns" | "drift_ppb"));

    let mut parts = fields.as_object().into_iter().flatten();
    parts.any(|(name, value)| {
        is_part_of_schedule(name)
            && (value.is_array() || value.is_object())
            && (has_only_known || has_distinctive || content_fits(name, value))
    })
}

/// Returns whether `value` is plausible as the content of the schedule's field `part`.
fn content_fits(part: &str, value: &Value) -> bool {
    let has_field =
        |object: &Value, known: &str| names_in(object).any(|name| resembles(name, known));
    match (part, value) {
        ("plan", Value::Object(fields)) => {
            let base = quiet::plan(quiet::ELECTION_NS);
            let plan = ExtendedPlan { base, extension: PlanExtension::default() }.with_all_fields();
            fields.is_empty() || names_in(&plan).any(|known| has_field(value, known))
        }
        ("ops", Value::Array(ops)) => ops.is_empty() || ops.iter().any(|op| has_field(op, "call")),
        ("plan" | "ops", _) => false,
        _ => true,
    }
}

fn names_in(object: &Value) -> impl Iterator<Item = &str> {
    object.as_object().into_iter().flatten().map(|(name, _)| name.as_str())
}

fn is_part_of_schedule(name: &str) -> bool {
    // Too many ordinary words resemble the short names.
    matches!(name, "plan" | "ops")
        || ["faults", "plan_extension"].iter().any(|part| resembles(name, part))
}

/// Returns whether `given` is `known` with at most one typing mistake.
fn resembles(given: &str, known: &str) -> bool {
    given.len() <= known.len() + 1 && strsim::osa_distance(&given.to_lowercase(), known) <= 1
}
