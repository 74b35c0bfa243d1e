//! Rejects a file in which a missing value may be something other than nil.
//!
//! Some encoders omit null. Go's `omitempty` also drops 0, `false` and empty values, and a program
//! may have written the value under another name.

use std::collections::BTreeSet;

use crate::{
    formats::{
        Assumption, ReadOptions,
        classify::{is_query, is_write, is_zero},
        datum::Datum,
        events::{Event, Kind},
    },
    history::HistoryError,
};

/// The lines of the first write and of the first read that have no field for their value.
#[derive(Debug, Default)]
pub(super) struct MissingValues {
    write: Option<usize>,
    read: Option<usize>,
}

impl MissingValues {
    /// Records an invocation of `f` without an argument.
    pub(super) fn record_call(&mut self, line: usize, f: &str) {
        if is_write(f) {
            self.write.get_or_insert(line);
        }
    }

    /// Records a read that has no result, and does not report an absent key either.
    pub(super) fn record_read(&mut self, line: usize) {
        self.read.get_or_insert(line);
    }

    /// Fails if a write has no value, or if a read has none and may have returned a zero.
    pub(super) fn check(&self, events: &[Event], read: &ReadOptions) -> Result<(), HistoryError> {
        let assumption = Assumption::MissingValueIsNil;
        if read.assumes(assumption) {
            return Ok(());
        }

        if let Some(line) = self.write {
            let reason = format!(
                "this write has no field `value`; add it, or pass --assume {assumption} if the \
                 file omits only null"
            );
            return Err(HistoryError::Line { line, reason });
        }
        if let Some(line) = self.read
            && let Some(zero) = unread_zero(events)
        {
            let reason = format!(
                "this read has no result, so it may have returned nil or {zero}; record every \
                 result, or pass --assume {assumption} if the file omits only null"
            );
            return Err(HistoryError::Line { line, reason });
        }
        Ok(())
    }
}

/// Returns a zero that an operation writes and no read shows, so that the file may omit it.
fn unread_zero(events: &[Event]) -> Option<&Datum> {
    // Some tools omit the operation name in a completion.
    let replies = events.iter().filter(|event| is_query(&event.f) || event.f.is_empty());
    let shown: BTreeSet<&Datum> =
        replies.map(|event| &event.ret).filter(|result| is_zero(result)).collect();

    let mut written = events.iter().filter_map(written_value);
    written.find(|value| **value != Datum::Nil && is_zero(value) && !shown.contains(value))
}

/// Returns the value that `event` may store, if it is such an invocation.
pub(super) fn written_value(event: &Event) -> Option<&Datum> {
    match (&event.f[..], &event.arg) {
        _ if event.kind != Kind::Invoke => None,
        ("write" | "put" | "append" | "enqueue", value) => Some(value),
        ("cas", Datum::List(pair)) => pair.last(),
        ("cas", arg) => arg.get("new"),
        _ => None,
    }
}
