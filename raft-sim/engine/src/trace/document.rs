//! Reads and writes `plan.json` and `schedule.json`, which are JSON files that may be edited by
//! hand.
//!
//! The readers preserve unknown fields and reject invalid values. The writers emit fields in their
//! documented order, with one operation, fault or exception per line, so that two schedules diff
//! cleanly.

use raft_json::{Map, Value};
use serde::de::DeserializeOwned;

use crate::{
    digest::Digest,
    files,
    schedule::{Schedule, check::Impossible, keep::Kept, migrate::migrate, plan::Plan, sparse},
    trace::{
        error::{Problem, ReadError, beginning, format_name, offset},
        layout,
    },
};

/// The contents of a `plan.json` file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanFile {
    /// The parsed plan.
    pub plan: Plan,
    /// The unknown fields and notes, which are preserved when the file is written again.
    pub kept: Kept,
}

/// The format version of `plan.json`.
pub const PLAN_VERSION: u32 = 1;

/// Parses and validates the contents of a `plan.json` file.
///
/// # Errors
/// Returns a [`ReadError`] with the problem and its location if the file is malformed, has another
/// format or version, or contains an invalid value.
pub fn read_plan(text: &[u8]) -> Result<PlanFile, ReadError> {
    let text = decode("plan", text)?;
    let text = text.as_bytes();
    let raw = parse_json("plan", text)?;
    check_header(&raw, "plan", PLAN_VERSION, text)
        .map_err(|problem| error_at_start("plan", problem))?;

    let plan: Plan =
        raft_json::from_slice(text).map_err(|error| syntax_error("plan", text, &error))?;
    plan.check().map_err(|error| validation_error("plan", text, error))?;

    let kept = Kept::between(&raw, &plan_value(&plan));
    Ok(PlanFile { plan, kept })
}

/// Serializes a plan as the contents of a `plan.json` file.
#[must_use]
pub fn write_plan(file: &PlanFile) -> String {
    let mut value = plan_value(&file.plan);
    file.kept.restore(&mut value);
    layout::format(&value)
}

/// Parses and validates the contents of a `schedule.json` file. Missing fields get their defaults.
///
/// # Errors
/// Returns a [`ReadError`] with the problem and its location if the file is malformed, has another
/// format or version, or contains an invalid value.
pub fn read_schedule(text: &[u8]) -> Result<Schedule, ReadError> {
    read_edited_schedule(text, |_| ())
}

/// Reads a schedule like [`read_schedule`], and lets `edit` change its fields before the missing
/// ones get their defaults.
#[doc(hidden)]
pub fn read_edited_schedule(
    text: &[u8],
    edit: impl FnOnce(&mut Map<String, Value>),
) -> Result<Schedule, ReadError> {
    let text = decode("schedule", text)?;
    let text = text.as_bytes();
    let mut original = parse_json("schedule", text)?;
    let dropped = migrate(&mut original);

    let mut raw = original.clone();
    add_missing_header(&mut raw);
    check_header(&raw, "schedule", Schedule::VERSION, text)
        .map_err(|problem| error_at_start("schedule", problem))?;
    if let Value::Object(fields) = &mut raw {
        edit(fields);
    }

    // Read the text itself first, because only its errors have an exact position.
    match raft_json::from_slice::<Schedule>(text) {
        Ok(_) if raw == original => {}
        Err(error) if !is_missing_field(&error) => {
            return Err(syntax_error("schedule", text, &error));
        }
        _ => sparse::complete(&mut raw),
    }
    checked_schedule(&raw, dropped).map_err(|error| validation_error("schedule", text, error))
}

/// Adds the `format` and `version` fields, which a hand-written schedule may omit.
fn add_missing_header(raw: &mut Value) {
    let is_schedule = sparse::is_schedule(raw);
    let Value::Object(fields) = raw else { return };

    if is_schedule {
        fields.entry("format".into()).or_insert_with(|| format_name("schedule").into());
    }
    fields.entry("version".into()).or_insert(Schedule::VERSION.into());
}

/// Returns whether `error` reports a missing field, which serde reveals only in its message.
fn is_missing_field(error: &raft_json::Error) -> bool {
    error.to_string().contains("missing field")
}

/// Converts and validates the complete schedule `raw`, whose migration has `dropped` some parts.
fn checked_schedule(raw: &Value, dropped: Vec<String>) -> Result<Schedule, Impossible> {
    let mut schedule: Schedule = serde_path_to_error::deserialize(raw).map_err(|error| {
        Impossible { field: error.path().to_string(), message: error.into_inner().to_string() }
    })?;

    schedule.dropped = dropped;
    schedule.unknown.shift_remove("format");
    schedule.check()?;
    schedule.kept = Kept::between(raw, &bare_schedule_value(&schedule));
    Ok(schedule)
}

/// Serializes a schedule as the contents of a `schedule.json` file.
#[must_use]
pub fn write_schedule(schedule: &Schedule) -> String {
    layout::format(&schedule_value(schedule))
}

/// Returns the digest of the schedule's compact JSON text.
#[must_use]
pub fn schedule_hash(schedule: &Schedule) -> u64 {
    value_hash(&schedule_value(schedule))
}

/// Returns the digest of a JSON value's compact text.
pub(crate) fn value_hash(value: &Value) -> u64 {
    let mut digest = Digest::new();
    digest.bytes(value.to_string().as_bytes());
    digest.value()
}

/// Converts `value` to a `T`, or returns serde's error message.
pub(super) fn typed<T: DeserializeOwned>(value: &Value) -> Result<T, String> {
    T::deserialize(value).map_err(|error| error.to_string())
}

/// Converts a schedule to a JSON value, including its preserved unknown fields.
#[must_use]
pub fn schedule_value(schedule: &Schedule) -> Value {
    let mut value = bare_schedule_value(schedule);
    schedule.kept.restore(&mut value);
    value
}

/// Parses and validates a schedule that is embedded in another JSON document.
pub(crate) fn schedule_of_value(raw: &Value) -> Result<Schedule, String> {
    if let Some(version) = raw["version"].as_u64()
        && version != u64::from(Schedule::VERSION)
    {
        return Err(format!(
            "the schedule has version {version}, but this release reads version {}",
            Schedule::VERSION
        ));
    }

    let mut raw = raw.clone();
    let dropped = migrate(&mut raw);
    checked_schedule(&raw, dropped).map_err(|error| error.to_string())
}

/// Converts a schedule to a JSON value without the fields in [`Schedule::kept`].
fn bare_schedule_value(schedule: &Schedule) -> Value {
    with_header("schedule", None, raft_json::to_value(schedule).unwrap_or_default())
}

fn plan_value(plan: &Plan) -> Value {
    with_header("plan", Some(PLAN_VERSION), raft_json::to_value(plan).unwrap_or_default())
}

/// Returns `body` with the `format` and optional `version` fields in front.
fn with_header(artefact: &str, version: Option<u32>, body: Value) -> Value {
    let mut fields = Map::new();
    fields.insert("format".to_owned(), format_name(artefact).into());
    if let Some(version) = version {
        fields.insert("version".to_owned(), version.into());
    }
    if let Value::Object(body) = body {
        fields.extend(body);
    }
    Value::Object(fields)
}

fn decode(artefact: &'static str, bytes: &[u8]) -> Result<String, ReadError> {
    files::decode(bytes).map_err(|message| error_at_start(artefact, Problem::Syntax { message }))
}

fn parse_json(artefact: &'static str, text: &[u8]) -> Result<Value, ReadError> {
    if text.trim_ascii().is_empty() {
        return Err(error_at_start(artefact, Problem::Empty));
    }

    raft_json::from_slice(text).map_err(|error| {
        let problem = if text.trim_ascii_start().first() != Some(&b'{') {
            Problem::Foreign { found: beginning(text) }
        } else if error.is_eof() {
            Problem::Truncated { missing: error.to_string() }
        } else {
            Problem::Syntax { message: error.to_string() }
        };
        ReadError { problem, ..syntax_error(artefact, text, &error) }
    })
}

const fn error_at_start(artefact: &'static str, problem: Problem) -> ReadError {
    ReadError { artefact, line: 1, byte: 0, problem }
}

fn syntax_error(artefact: &'static str, text: &[u8], error: &raft_json::Error) -> ReadError {
    ReadError {
        artefact,
        line: error.line().max(1) as u64,
        byte: offset(text, error.line(), error.column()),
        problem: Problem::Syntax { message: error.to_string() },
    }
}

/// Checks that the `format` field names `artefact` and that `version` equals `known`.
pub(crate) fn check_header(
    raw: &Value,
    artefact: &'static str,
    known: u32,
    text: &[u8],
) -> Result<(), Problem> {
    match raw.get("format").map(Value::as_str) {
        Some(Some(format)) if format == format_name(artefact) => {}
        Some(Some(format)) if format.starts_with("raft-sim-") => {
            return Err(Problem::OtherArtefact { format: format.to_owned() });
        }
        _ => return Err(Problem::Foreign { found: beginning(text) }),
    }

    match raw.get("version") {
        Some(version)
            if version.as_u64().is_some_and(|found| (1..=known.into()).contains(&found)) =>
        {
            Ok(())
        }
        Some(version) => Err(Problem::Version { found: version.to_string(), known }),
        None => Err(Problem::Version { found: "missing".to_owned(), known }),
    }
}

/// Converts a validation error into a read error.
fn validation_error(artefact: &'static str, text: &[u8], error: Impossible) -> ReadError {
    let text = String::from_utf8_lossy(text);
    let byte = guess_offset(&text, &error.field);
    let line = 1 + text[..byte].matches('\n').count();

    ReadError {
        artefact,
        line: line as u64,
        byte: byte as u64,
        problem: Problem::Value { field: error.field, message: error.message },
    }
}

/// Guesses the byte offset of the field at `path`. For example, `ops[2].client` is taken to be the
/// third `"client"` after `"ops"`.
fn guess_offset(text: &str, path: &str) -> usize {
    let last_component = path.rsplit('.').next().unwrap_or_default();
    let name = last_component.split('[').next().unwrap_or_default();
    let key = format!("\"{name}\"");
    let Some((list, subscript)) = path.split_once('[') else {
        return text.find(&key).unwrap_or(0);
    };

    let list_start = text.find(&format!("\"{list}\"")).unwrap_or(0);
    let index = subscript.split_once(']').and_then(|(digits, _)| digits.parse::<usize>().ok());
    let occurrence = text[list_start..].match_indices(&key).nth(index.unwrap_or(0));
    list_start + occurrence.map_or(0, |(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Exception, Fault, swarm};

    /// A hand-written schedule with one item of each kind and notes at every level.
    const EXAMPLE: &str = include_str!("../../../testdata/schedules/example.json");

    fn generated() -> Schedule {
        swarm::schedule(swarm::plan("smoke", 9).unwrap(), 9, "raft-core")
    }

    #[test]
    fn schedules_survive_a_round_trip() {
        for seed in 0..40 {
            let schedule = swarm::schedule(swarm::plan("smoke", seed).unwrap(), seed, "raft-core");
            let text = write_schedule(&schedule);
            let back = read_schedule(text.as_bytes()).unwrap();
            assert_eq!(back, schedule);
            assert_eq!(write_schedule(&back), text);
            assert_eq!(schedule_hash(&back), schedule_hash(&schedule));
        }
    }

    #[test]
    fn the_example_is_read_and_rewritten_with_all_its_notes() {
        let schedule = read_schedule(EXAMPLE.as_bytes()).unwrap();
        assert_eq!(write_schedule(&schedule), EXAMPLE, "kept byte for byte");
        assert!(schedule.faults.iter().any(|f| matches!(f.fault, Fault::Unknown(_))));
        assert!(schedule.exceptions.iter().any(|e| matches!(e, Exception::Unknown(_))));
        let notes = EXAMPLE.matches("\"note\"").count();
        assert!(notes >= 4, "the example shows notes in all places");
    }

    #[test]
    fn removing_a_fault_preserves_the_other_notes() {
        let notes = EXAMPLE.matches("\"note\"").count();
        let mut edited = read_schedule(EXAMPLE.as_bytes()).unwrap();
        edited.faults.remove(0);
        let text = write_schedule(&edited);
        assert_eq!(text.matches("\"note\"").count(), notes - 1);
        assert_eq!(read_schedule(text.as_bytes()).unwrap().faults, edited.faults);
    }

    #[test]
    fn unknown_kinds_of_a_newer_writer_are_preserved() {
        let mut schedule = generated();
        let fault = raft_json::json!({"kind": "solar-flare", "strength": 7});
        schedule.faults.push(crate::schedule::TimedFault {
            id: 4242,
            at_ns: 5,
            fault: Fault::Unknown(fault.clone()),
        });
        let exception = raft_json::json!({"kind": "bit-rot", "block": 3});
        schedule.exceptions.push(Exception::Unknown(exception));
        schedule.unknown.insert("seasons".to_owned(), raft_json::json!([1, 2]));

        let back = read_schedule(write_schedule(&schedule).as_bytes()).unwrap();
        assert_eq!(back, schedule);
        assert_eq!(back.faults.last().unwrap().fault, Fault::Unknown(fault));
    }

    #[test]
    fn plans_keep_unknown_fields() {
        let plan = swarm::plan("default", 3).unwrap();
        let file = PlanFile { plan, kept: Kept::default() };
        let text = write_plan(&file);
        assert_eq!(read_plan(text.as_bytes()).unwrap(), file);

        let text = text.replacen("\"net\": {", "\"net\": {\n    \"gravity\": 3,", 1);
        let noted = text.replacen("\"voters\"", "\"note\": \"mine\",\n  \"voters\"", 1);
        let mut read = read_plan(noted.as_bytes()).unwrap();
        read.plan.voters = 7;

        let again = read_plan(write_plan(&read).as_bytes()).unwrap();
        assert_eq!(again, read);
        assert!(write_plan(&again).contains("\"gravity\": 3"));
        assert!(write_plan(&again).contains("\"note\": \"mine\""));
    }

    fn read_error(text: &str) -> String {
        read_schedule(text.as_bytes()).unwrap_err().to_string()
    }

    #[track_caller]
    fn assert_rejected(text: &str, expected: &str) {
        let error = read_error(text);
        assert!(error.contains(expected), "expected {expected:?} in {error:?}");
    }

    /// Returns the text of a valid schedule with the first `from` replaced by `to`.
    fn replaced(from: &str, to: &str) -> String {
        write_schedule(&generated()).replacen(from, to, 1)
    }

    #[test]
    fn a_file_that_is_no_schedule_is_rejected() {
        assert_eq!(read_error(""), "invalid schedule: line 1, byte 0: the file is empty");
        assert_rejected(
            "hello",
            "line 1, byte 0: no raft-sim header; the file begins with \"hello\"",
        );
        assert_rejected("{}", "no raft-sim header");

        let plan =
            write_plan(&PlanFile { plan: swarm::plan("smoke", 1).unwrap(), kept: Kept::default() });
        assert_rejected(&plan, "this is a \"raft-sim-plan\", not a \"raft-sim-schedule\"");
    }

    #[test]
    fn a_newer_format_version_is_rejected() {
        let newer = replaced("\"version\": 1", "\"version\": 2");
        assert_rejected(&newer, "format version 2, but this release reads version 1");
    }

    #[test]
    fn truncation_is_reported_at_the_last_line() {
        let good = write_schedule(&generated());
        let truncated = &good[..good.len() / 2];

        assert_rejected(truncated, &format!("line {}, byte", truncated.lines().count()));
        assert_rejected(truncated, "the file is truncated");
    }

    #[test]
    fn a_syntax_error_is_reported_at_its_line() {
        let comment = replaced("\"system\"", "// no comments\n  \"system\"");
        assert_rejected(&comment, "line 4, byte");
    }

    #[test]
    fn a_duplicate_field_is_rejected() {
        let twice = replaced("\"system\"", "\"heal_at_ns\": 5,\n  \"system\"");
        assert_rejected(&twice, "duplicate field `heal_at_ns`");
    }

    #[test]
    fn a_value_that_does_not_fit_its_type_is_rejected() {
        let negative = replaced("\"voters\": ", "\"voters\": -");
        assert_rejected(&negative, "invalid value");

        let float = replaced("\"heal_at_ns\": ", "\"heal_at_ns\": 0.5");
        assert_rejected(&float, "floating point");

        let key = replaced("\"key\": \"", "\"key\": \"x");
        assert_rejected(&key, "is not 32 lower-case hex digits");
    }

    #[test]
    fn an_unknown_client_is_reported_at_the_line_of_its_operation() {
        let good = write_schedule(&generated());
        let line = 1 + good.lines().position(|line| line.contains("{\"client\":0,")).unwrap();
        let bad = good.replacen("{\"client\":0,", "{\"client\":99,", 1);

        assert_rejected(&bad, &format!("line {line}, byte"));
        assert_rejected(&bad, "ops[0].client: client 99");
    }

    #[test]
    fn known_kinds_with_wrong_fields_are_mistakes() {
        let bad = EXAMPLE.replacen(
            "\"kind\":\"pause\",\"node\":2",
            "\"kind\":\"pause\",\"node\":\"two\"",
            1,
        );
        assert_ne!(bad, EXAMPLE);
        let error = read_schedule(bad.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("pause: invalid type: string \"two\""), "{error}");

        let bad = EXAMPLE.replacen("\"kind\":\"pause\",", "", 1);
        let error = read_schedule(bad.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("a fault without a `kind`"), "{error}");
    }

    #[test]
    fn no_corrupt_file_makes_the_reader_panic() {
        let good = EXAMPLE.as_bytes();
        for at in (0..good.len()).step_by(7) {
            for byte in [0, b'"', b'}', b'9', 0xff] {
                let mut bad = good.to_vec();
                bad[at] = byte;
                let _ = read_schedule(&bad);
            }
            let _ = read_schedule(&good[..at]);
        }
    }
}
