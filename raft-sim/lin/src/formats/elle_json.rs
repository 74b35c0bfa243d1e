//! A parser for Jepsen-style events in JSON, in any layout.
//!
//! This is the input format of elle-cli, for example
//! `{"process":0,"type":"ok","f":"txn","value":[["append",1,2],["r",1,[2]]]}`. The fields have the
//! same meaning as in EDN.

use super::{events::Event, fields::JepsenReader, json::Values};
use crate::history::HistoryError;

/// Parses the events in `text`. Parsing stops at the first error, which is then the last element.
pub fn events(text: &str) -> Vec<Result<Event, HistoryError>> {
    read(text, &mut JepsenReader::default())
}

pub(super) fn read(text: &str, jepsen: &mut JepsenReader) -> Vec<Result<Event, HistoryError>> {
    let mut values = Values::new(text);
    let mut events = Vec::new();
    while let Some(value) = values.next() {
        let event = value.and_then(|(line, map)| {
            jepsen.event(line, map).map_err(|reason| HistoryError::Line { line, reason })
        });
        let stop = event.is_err();
        events.extend(event.transpose());
        if stop {
            break;
        }
    }
    events
}
