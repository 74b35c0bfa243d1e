//! Collects the values that the page shows next to a node's log at the selected event.

use std::collections::BTreeMap;

use raft_json::{Value, json};

use crate::{
    explain::evidence::{self, Evidence, Field},
    outcome::Line,
};

/// Returns the changes of each value as pairs of an event and the new value, which is null if the
/// value is gone. The names are those that `logs.js` asks for, such as `match 1 2` and `timer 3`.
pub(super) fn of(lines: &[Line]) -> Value {
    let mut gauges: BTreeMap<String, Vec<(usize, Option<u64>)>> = BTreeMap::new();
    for (place, line) in lines.iter().enumerate() {
        let mut note = |name: String, value| gauges.entry(name).or_default().push((place, value));
        for fact in evidence::of_kinds(&line.rest, |kind| matches!(kind, "status" | "timer")) {
            match fact {
                Evidence::Timer { n, at } => note(format!("timer {n}"), at),
                Evidence::Status { n, fields } => {
                    for (field, value) in fields {
                        let name = match field {
                            Field::MatchIndex(peer) => format!("match {n} {peer}"),
                            Field::NextIndex(peer) => format!("next {n} {peer}"),
                            _ => continue,
                        };
                        note(name, value.number());
                    }
                }
                _ => {}
            }
        }
    }
    json!(gauges)
}
