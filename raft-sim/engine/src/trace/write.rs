//! The trace writer, which produces JSON lines with one checksum each.
//!
//! The rolling digest ties the lines to the run that produced them. The checksum `c` at the end of
//! each line lets a reader detect and locate changes to the text.

use core::ops::Range;

use raft_json::{Map, Value, json};
use serde::Serialize;

use crate::{
    digest::{Digest, hex},
    oracle::{Defect, OracleLevel, Rule, coverage::Point},
    outcome::{LinHow, Line, RunOptions, RunOutcome, RunStats, Verdict, WINDOW_START},
    schedule::{Schedule, plan::AxisId},
    system::System,
    trace::{
        document::{schedule_value, value_hash},
        error::format_name,
        record::{Footer, Header, Scope, SystemName, TRACE_VERSION, Trace},
    },
};

impl From<&System> for SystemName {
    fn from(system: &System) -> Self {
        Self { name: system.name.to_owned(), version: system.version.to_owned() }
    }
}

/// The flag in the header of a trace whose run was checked with [`Rule::OF_STEPS`].
const STEP_RULES: &str = "step_rules";

impl Header {
    /// Returns the rules that the writer of this trace did not know. A replay must not check them,
    /// because it would otherwise end before the recorded run did.
    #[doc(hidden)]
    pub fn later_rules(&self) -> &'static [Rule] {
        if self.flags.contains_key(STEP_RULES) { &[] } else { &Rule::OF_STEPS }
    }
}

impl Trace {
    /// Returns the numbers of the events that a replay must record to be compared with this trace.
    #[must_use]
    pub fn events(&self) -> Range<u64> {
        let omitted = self.lines.first().filter(|line| line.ev == WINDOW_START);
        omitted.map_or(0, |line| line.i.saturating_add(1))..u64::MAX
    }

    /// Builds the trace of a finished run. `outcome` must have been recorded with
    /// [`RunOptions::trace`] set.
    #[must_use]
    pub fn of_run(
        system: &System,
        schedule: &Schedule,
        options: &RunOptions,
        outcome: &RunOutcome,
    ) -> Self {
        let mut trace = Self::of(SystemName::from(system), schedule, options, outcome);
        trace.header.flags.insert("without".to_owned(), system.disabled_ids(options).into());
        trace
    }

    /// Builds a trace like [`Trace::of_run`], for a system that is known only by name and version,
    /// such as a real server.
    #[must_use]
    pub fn of(
        system: SystemName,
        schedule: &Schedule,
        options: &RunOptions,
        outcome: &RunOutcome,
    ) -> Self {
        let without: Vec<&str> = options.without.iter().map(|rule| rule.id()).collect();
        let oracles = match options.oracles {
            OracleLevel::None => "none",
            OracleLevel::Safety => "safety",
            OracleLevel::All => "all",
        };
        let flags = object(json!({
            "level": "full",
            "oracles": oracles,
            "without": without,
            STEP_RULES: true,
            "shadow_one_in": options.shadow_one_in,
        }));

        let (verdict, why) = verdict(&outcome.verdict);
        Self {
            header: Header {
                scope: Scope::Cluster,
                system,
                token: schedule.token.clone(),
                flags,
                schedule: Some(schedule.clone()),
                start: None,
                unknown: Map::new(),
            },
            lines: outcome.trace.clone(),
            footer: Footer {
                end: "trace".to_owned(),
                verdict: verdict.to_owned(),
                why,
                events: outcome.stats.events,
                lines: outcome.trace.len() as u64,
                counts: counts(&outcome.stats),
                checkpoints: outcome.checkpoints.iter().copied().map(hex).collect(),
                digest: hex(outcome.digest),
                unknown: Map::new(),
            },
        }
    }
}

/// Serializes a trace as the contents of a `trace.jsonl` file.
#[must_use]
pub fn write_trace(trace: &Trace) -> String {
    let mut text = String::new();
    push(&mut text, &header_value(&trace.header));
    for line in &trace.lines {
        push_line(&mut text, line);
    }
    push(&mut text, &raft_json::to_value(&trace.footer).unwrap_or_default());
    text
}

/// Appends the serialized `line` with its checksum to `text`.
pub fn push_line(text: &mut String, line: &Line) {
    push(text, line);
}

/// Returns the checksum of a line: the low 32 bits of the digest of its text without the `c` field.
pub(crate) fn checksum(line: &str) -> String {
    let mut digest = Digest::new();
    digest.bytes(line.as_bytes());
    format!("{:08x}", digest.value() as u32)
}

fn push(text: &mut String, value: &impl Serialize) {
    // Serializing plain data to a string cannot fail.
    let line = raft_json::to_string(value).unwrap_or_default();
    let sum = checksum(&line);
    text.push_str(line.strip_suffix('}').unwrap_or(&line));
    text.push_str(",\"c\":\"");
    text.push_str(&sum);
    text.push_str("\"}\n");
}

fn header_value(header: &Header) -> Value {
    let mut fields = Map::new();
    fields.insert("format".to_owned(), format_name("trace").into());
    fields.insert("version".to_owned(), TRACE_VERSION.into());
    fields.insert("scope".to_owned(), raft_json::to_value(header.scope).unwrap_or_default());
    fields.insert("system".to_owned(), raft_json::to_value(&header.system).unwrap_or_default());
    if let Some(token) = &header.token {
        fields.insert("token".to_owned(), token.as_str().into());
    }
    fields.insert("flags".to_owned(), Value::Object(header.flags.clone()));
    if let Some(start) = &header.start {
        fields.insert("start".to_owned(), start.clone());
    }
    if let Some(schedule) = &header.schedule {
        let value = schedule_value(schedule);
        fields.insert("schedule_hash".to_owned(), hex(value_hash(&value)).into());
        fields.insert("schedule".to_owned(), value);
    }
    fields.extend(header.unknown.clone());
    Value::Object(fields)
}

fn verdict(verdict: &Verdict) -> (&'static str, Option<Value>) {
    match verdict {
        Verdict::Clean => ("clean", None),
        Verdict::Excused(why) => ("excused", Some(why.as_str().into())),
        Verdict::Violation(violation) => (
            "violation",
            Some(json!({
                "oracle": violation.rule.group().id(),
                "rule": violation.rule.id(),
                "event": violation.event,
                "at": violation.at,
                "node": violation.node.map(|node| node.0),
                "reason": violation.reason,
                "defect": violation.defect.map(Defect::name),
            })),
        ),
        Verdict::Panic { message, is_hang, node, event, at } => (
            "panic",
            Some(
                json!({ "message": message, "hang": is_hang, "node": node, "event": event, "at": at }),
            ),
        ),
        Verdict::Inconclusive(why) => ("inconclusive", Some(why.as_str().into())),
        Verdict::Internal(why) => ("internal", Some(why.as_str().into())),
    }
}

fn counts(stats: &RunStats) -> Map<String, Value> {
    let lin = match stats.lin {
        LinHow::Skipped => "skipped",
        LinHow::Witness => "witness",
        LinHow::Search => "search",
        LinHow::Unknown => "unknown",
    };

    let axes: Map<String, Value> = AxisId::ALL
        .iter()
        .zip(&stats.axes)
        .filter(|(axis, count)| axis.is_listed(count.on || count.injected + count.refused > 0))
        .map(|(axis, count)| {
            let value =
                json!({"on": count.on, "injected": count.injected, "refused": count.refused});
            (axis.name().to_owned(), value)
        })
        .collect();

    let numbers = |names: &mut dyn Iterator<Item = &'static str>, counts: &[u64]| {
        names
            .zip(counts)
            .map(|(name, count)| (name.to_owned(), Value::from(*count)))
            .collect::<Map<String, Value>>()
    };
    let checks = numbers(&mut Rule::GROUPS.iter().map(|rule| rule.id()), &stats.checks);
    let marks = numbers(&mut Point::ALL.iter().map(|point| point.name()), &stats.marks);

    let plain = stats.named().map(|(name, count)| (name, Value::from(count)));
    let tables = [
        ("axes", Value::Object(axes)),
        ("checks", checks.into()),
        ("marks", marks.into()),
        ("lin", lin.into()),
    ];
    plain.into_iter().chain(tables).map(|(name, value)| (name.to_owned(), value)).collect()
}

fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}
