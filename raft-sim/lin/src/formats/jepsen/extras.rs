//! Decides whether the unknown fields of a file can be ignored.
//!
//! An unknown field of a call may be a key or an argument. An unknown field of a reply may be the
//! outcome if it is false or an error, and the result if only reads of nil have it. The file is
//! rejected in these cases, unless the field is a well-known remark or only labels the operations.

use core::hash::BuildHasher;
use std::collections::BTreeMap;

use rustc_hash::FxBuildHasher;

use super::{CLIENT, OUTCOME, TIME};
use crate::{
    formats::{
        classify::{is_error, is_query, is_zero},
        codec::start_of,
        datum::Datum,
        events::Event,
        fields::{Fields, field, is_among},
        unused::Unused,
    },
    hash::FixedSet,
    history::HistoryError,
};

/// The fields that describe how a request was served. A name may also end in one of [`SUFFIXES`].
const REMARKS: &[&str] = &[
    "node",
    "host",
    "server",
    "replica",
    "leader",
    "endpoint",
    "worker",
    "term",
    "attempt",
    "retry",
    "retries",
    "phase",
    "final",
    "latency",
    "duration",
    "elapsed",
    "debug",
    "message",
    "msg",
    "note",
    "metadata",
    "seq",
    "seqnum",
    "requestid",
    "reqid",
    "opid",
    "i",
];
const SUFFIXES: [&str; 5] = ["", "id", "ms", "us", "ns"];

/// The maximum number of fields that are named in a report.
const REPORTED_MAX: usize = 10;

/// The occurrences of one unknown field. A line is that of the first such occurrence.
#[derive(Debug, Default)]
struct Field {
    is_remark: bool,
    /// The number of calls that have the field.
    calls: usize,
    /// The hashes of its values in calls and successful replies.
    values: FixedSet<u64>,
    /// A call in which the field is not zero.
    in_call: Option<usize>,
    /// A successful reply in which the field is false or an error.
    denial: Option<usize>,
    /// A read of nil that has the field.
    in_empty_read: Option<usize>,
    /// Whether a read has both the field and a result.
    is_beside_result: bool,
}

impl Field {
    /// Returns a line on which the field may matter, and what it may hold there. `calls` is the
    /// number of calls in the file.
    fn doubt(&self, calls: usize) -> Option<(usize, &'static str)> {
        // A key varies and repeats. Two values are too few to show that they never repeat.
        let is_constant = self.values.len() == 1;
        let is_request_id = self.values.len() == calls && calls > 2;
        if self.is_remark || (self.calls == calls && (is_constant || is_request_id)) {
            return None;
        }

        if let Some(line) = self.in_call {
            return Some((line, "a key or a value"));
        }
        if let Some(line) = self.denial {
            return Some((line, "the outcome, which belongs in `type`"));
        }
        let line = self.in_empty_read.filter(|_| !self.is_beside_result)?;
        Some((line, "the result, which belongs in `value`"))
    }
}

/// The unknown fields of a file, by name.
#[derive(Debug, Default)]
pub(super) struct Extras {
    fields: BTreeMap<String, Field>,
    calls: usize,
    new_bytes: usize,
}

impl Extras {
    /// Returns the memory that has been allocated since the last call.
    pub(super) fn take_new_bytes(&mut self) -> usize {
        core::mem::take(&mut self.new_bytes)
    }

    fn field_mut(&mut self, name: &str) -> &mut Field {
        if !self.fields.contains_key(name) {
            self.new_bytes += 2 * size_of::<Field>() + name.len();
            self.fields
                .insert(name.to_owned(), Field { is_remark: is_remark(name), ..Field::default() });
        }
        self.fields.get_mut(name).expect("the field has just been inserted")
    }

    /// Records that the field `name` holds `value`, and returns the field's record.
    fn record_value(&mut self, name: &str, value: &Datum) -> &mut Field {
        let field = self.field_mut(name);
        if !field.is_remark && field.values.insert(FxBuildHasher.hash_one(value)) {
            self.new_bytes += 2 * size_of::<u64>();
        }
        self.field_mut(name)
    }

    /// Records fields that cannot matter, so that the report lists them.
    pub(super) fn record_harmless(&mut self, fields: Fields<'_>) {
        for (name, _) in fields.into_iter().filter(|(_, value)| *value != Datum::Nil) {
            self.field_mut(&name);
        }
    }

    /// Records the unused `fields` of an invocation or of a whole operation.
    pub(super) fn record_call(&mut self, line: usize, fields: Fields<'_>) {
        self.calls += 1;
        for (name, value) in fields.into_iter().filter(|(_, value)| *value != Datum::Nil) {
            let field = self.record_value(&name, &value);
            field.calls += 1;
            if !is_zero(&value) {
                field.in_call.get_or_insert(line);
            }
        }
    }

    /// Records the unused `fields` of the successful completion `event`.
    pub(super) fn record_reply(&mut self, event: &Event, fields: Fields<'_>) {
        // Some tools omit the operation name in a completion.
        let may_be_read = is_query(&event.f) || event.f.is_empty();
        let has_result = may_be_read && event.ret != Datum::Nil;
        let is_rejection = !is_query(&event.f) && event.ret == Datum::Bool(false);

        for (name, value) in fields.into_iter().filter(|(_, value)| *value != Datum::Nil) {
            let is_outcome = is_among(&name, OUTCOME);
            // A read that has a result has succeeded, whatever error came with it.
            let has_error = is_error(&value) && !(is_query(&event.f) && has_result);
            let denies = if is_outcome { has_error } else { value == Datum::Bool(false) };
            let field = self.record_value(&name, &value);

            if denies && !is_rejection {
                field.denial.get_or_insert(event.line);
            }
            if has_result {
                field.is_beside_result = true;
            } else if may_be_read && !is_outcome {
                field.in_empty_read.get_or_insert(event.line);
            }
        }
    }

    /// Adds the fields to `unused`, or returns an error if ignoring one could change the verdict.
    pub(super) fn report(&self, unused: &mut Unused) -> Result<(), HistoryError> {
        let doubts =
            self.fields.iter().filter_map(|(name, it)| Some((it.doubt(self.calls)?, name)));
        if let Some(((line, content), name)) = doubts.min() {
            let reason = format!(
                "{} is unknown, and may hold {content}; rename it, or pass --ignore-field {} if it \
                 does not matter",
                field(name),
                start_of(&name.escape_debug())
            );
            return Err(HistoryError::Line { line, reason });
        }

        unused.ignored.extend(self.fields.keys().take(REPORTED_MAX).map(|name| field(name)));
        unused.count(self.fields.len().saturating_sub(REPORTED_MAX), "more unknown field");
        Ok(())
    }
}

/// Returns whether `name` is a remark, or a second name for the client or the time.
fn is_remark(name: &str) -> bool {
    let mut stems = REMARKS.iter().chain(CLIENT).chain(TIME);
    stems.any(|stem| is_among(name, &SUFFIXES.map(|suffix| format!("{stem}{suffix}"))))
}
