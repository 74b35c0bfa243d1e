//! Extracts the run of one named group from a trace of the system `runtime`.
//!
//! The events of such a trace are the steps of the main group, and the steps of the named groups are
//! evidence. The extracted lines look like a run with a single group, so that everything that
//! explains or draws the main group also works for a named one.

use std::collections::BTreeMap;

use raft_json::Map;
use serde::Deserialize;

use super::{
    Failure,
    actions::{NO_NODE, timed},
};
use crate::{
    explain::evidence::{self, Evidence, NodeOutput},
    outcome::Line,
    units::Ns,
};

/// The kind of a line that only carries evidence.
pub(super) const REMARK: &str = "remark";

/// Returns the named groups whose steps are in `lines`, each with its latest generation.
pub(super) fn traced(lines: &[Line]) -> BTreeMap<String, usize> {
    let mut groups: BTreeMap<String, usize> = BTreeMap::new();
    for fact in lines.iter().flat_map(|line| evidence::of_kind(&line.rest, "group-step")) {
        if let Evidence::GroupStep { group, generation, .. } = fact {
            let latest = groups.entry(group).or_default();
            *latest = generation.max(*latest);
        }
    }
    groups
}

/// Returns the lines of one `generation` of the group `name`. Each has the event number of the
/// line of `lines` from which it was taken.
pub(super) fn extract(lines: &[Line], name: &str, generation: usize) -> Vec<Line> {
    let mut extracted: Vec<Line> = Vec::new();
    let mut final_facts = Vec::new();

    for line in lines {
        let mut parts = Vec::from_iter(fault_part(line, name));
        for (at, fact) in timed(line) {
            match fact {
                Evidence::GroupStep { group, generation: step_generation, line: step }
                    if group == name && step_generation == generation =>
                {
                    let Ok(step) = Line::deserialize(&step) else { continue };
                    add_step(&mut parts, Line { i: line.i, ..step });
                }
                Evidence::InGroup { group, fact } if group == name => {
                    add_fact(&mut parts, line, at, &fact)
                }
                _ if is_shared(&fact, name) => match fault_at(&mut parts, at) {
                    Some(fault) => evidence::append(&mut fault.rest, &fact),
                    None => add_fact(&mut parts, line, at, &fact),
                },
                Evidence::Obstacles { t, .. } => match fault_at(&mut parts, t) {
                    Some(fault) => evidence::append(&mut fault.rest, &fact),
                    None => add_fact(&mut parts, line, t, &fact),
                },
                Evidence::End { .. } | Evidence::Violation(_) | Evidence::Overdue(_) => {
                    final_facts.push(fact)
                }
                _ => {}
            }
        }

        parts.sort_by_key(|part| part.t);
        extracted.extend(parts);
    }

    if let Some(last) = extracted.last_mut() {
        for fact in &final_facts {
            evidence::append(&mut last.rest, fact);
        }
    }
    extracted
}

/// Returns the lines of the generation of the group `name` that existed at the `failure`, if
/// `lines` has its steps.
pub(super) fn at_failure(lines: &[Line], name: &str, failure: &Failure) -> Option<Vec<Line>> {
    let generation = *traced(failure.past(lines)).get(name)?;
    Some(extract(lines, name, generation))
}

fn remark(line: &Line, at: Ns) -> Line {
    Line { i: line.i, t: at, n: NO_NODE, ev: REMARK.to_owned(), rest: Map::new(), d: String::new() }
}

fn fault_at(parts: &mut [Line], at: Ns) -> Option<&mut Line> {
    parts.first_mut().filter(|first| first.ev == "fault" && first.t == at)
}

fn add_fact(parts: &mut Vec<Line>, line: &Line, at: Ns, fact: &Evidence) {
    let mut part = remark(line, at);
    evidence::append(&mut part.rest, fact);
    parts.push(part);
}

/// Adds a step of a replica. A crash becomes a part of the line that reports its cause.
fn add_step(parts: &mut Vec<Line>, step: Line) {
    let is_crash = step.ev == "stopped";
    if is_crash
        && let Some(cause) = parts.first_mut()
        && cause.n == NO_NODE
        && cause.t == step.t
    {
        merge_into(cause, &step);
    } else {
        parts.push(step);
    }
}

/// Appends the evidence of `step` to `line`.
fn merge_into(line: &mut Line, step: &Line) {
    for fact in evidence::of(&step.rest) {
        evidence::append(&mut line.rest, &fact);
    }
}

/// Returns the fault of `line`, if it has one, as a line of the group `name`.
fn fault_part(line: &Line, name: &str) -> Option<Line> {
    let mut part = Line { ev: line.ev.clone(), ..remark(line, line.t) };
    part.rest.insert("fault".to_owned(), line.rest.get("fault")?.clone());
    part.rest.insert("group".to_owned(), name.into());
    Some(part)
}

/// Returns whether `fact` is about the group `name` or about whole servers.
fn is_shared(fact: &Evidence, name: &str) -> bool {
    match fact {
        // A session that is mentioned without a group belongs to the main group.
        Evidence::Remark { about, .. } | Evidence::Decided { about, .. } => {
            about.group.as_ref().map_or(about.topics.is_empty(), |group| group == name)
        }
        Evidence::Output { output, .. } => {
            matches!(output, NodeOutput::Files(_) | NodeOutput::Unsynced { .. })
        }
        Evidence::Healing {}
        | Evidence::Strike { .. }
        | Evidence::Wiped { .. }
        | Evidence::FaultMissed {}
        | Evidence::Rewritten {} => true,
        _ => false,
    }
}
