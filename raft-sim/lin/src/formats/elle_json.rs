//! A parser for Jepsen-style events, or for whole operations, in JSON of any layout.
//!
//! This is the input format of elle-cli, for example
//! `{"process":0,"type":"ok","f":"txn","value":[["append",1,2],["r",1,[2]]]}`. The fields have the
//! same meaning as in EDN.

use super::{
    events::Event,
    fields::Fields,
    jepsen::{JepsenReader, events_of},
    json::{Values, decimals},
};
use crate::history::HistoryError;

/// Parses the events in `text`. Parsing stops at the first error, which is then the last element.
pub fn events(text: &str) -> Vec<Result<Event, HistoryError>> {
    events_of(|jepsen| read(text, jepsen))
}

pub(super) fn read(text: &str, jepsen: &mut JepsenReader<'_>) -> Result<(), HistoryError> {
    let mut values = Values::new(text, jepsen.meter.elements_max);
    while let Some((line, mut map)) = values.next::<Fields>().transpose()? {
        if map.has_decimals {
            for (name, digits) in decimals(values.last_text()) {
                map.set_exact(&name, digits);
            }
        }
        jepsen.add(line, map)?;
    }
    Ok(())
}
