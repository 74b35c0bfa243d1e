//! Checks that a hand-written schedule tests what its author meant.
//!
//! The simulator writes a `format` header into every file, so a schedule without that header was
//! written by hand. An unknown name in such a file is a typing mistake, whereas in other files it
//! may be a feature of a newer release.

mod file_role;
mod unique_keys;

use raft_json::Value;
use serde::Deserialize;

pub use self::file_role::FileRole;
use super::spelling;
use crate::{
    evidence::{self, Evidence},
    files,
    outcome::{Line, RunOutcome, Verdict},
    schedule::{Fault, Schedule, TimedFault, plan::AxisId},
    system::System,
    units,
};

/// The maximum number of missed faults that a message names.
const NAMED_MAX: usize = 10;

/// The marker of a schedule that was written by hand.
#[derive(Clone, Copy, Debug)]
pub struct HandWritten {
    /// Whether the file lists its faults. Otherwise they are generated, and need not all apply.
    lists_faults: bool,
}

impl HandWritten {
    /// Checks `schedule`, which was read from `bytes`, for typing mistakes. Returns `None` if the
    /// file has a header.
    ///
    /// # Errors
    /// Returns a message that lists the mistakes.
    pub fn check(bytes: &[u8], schedule: &Schedule) -> Result<Option<Self>, String> {
        let text = files::decode(bytes).unwrap_or_default();
        let fields: Value = raft_json::from_str(&text).unwrap_or_default();
        if fields.get("format").is_some() {
            return Ok(None);
        }

        let lists_faults = fields.get("faults").is_some();
        let unknown = spelling::unknown_names(schedule);
        let mut mistakes =
            Vec::from_iter(unknown.iter().map(|name| format!("{name} is not allowed")));
        if let Err(error) = raft_json::from_str::<unique_keys::UniqueKeys>(&text) {
            mistakes.push(error.to_string());
        }
        mistakes.extend(plan_mistakes(schedule));
        if lists_faults {
            mistakes.extend(fault_mistakes(schedule));
        }

        if mistakes.is_empty() {
            return Ok(Some(Self { lists_faults }));
        }
        Err(format!("invalid schedule:\n  {}", mistakes.join("\n  ")))
    }

    /// Describes the listed faults and exceptions that had no effect in a run that passed, if there
    /// are any. `outcome` must be that of `schedule` on `system`, and have a trace.
    pub fn missed_faults(
        self,
        system: &System,
        schedule: &Schedule,
        outcome: &RunOutcome,
    ) -> Option<String> {
        if outcome.verdict != Verdict::Clean {
            return None;
        }

        let mut missed = Vec::new();
        if self.lists_faults {
            missed.extend(late_faults(schedule, &outcome.trace));
            missed.extend(leaderless_faults(&outcome.trace));
            missed.extend(idle_triggers(schedule, &outcome.trace));
            missed.extend(unsubmitted_requests(system, schedule));
            if missed.is_empty() {
                missed.extend(impossible_faults(schedule, outcome));
            }
        }
        let unmatched = outcome.fates.listed.saturating_sub(outcome.fates.applied);
        if unmatched > 0 {
            missed.push(format!("{unmatched} of the `exceptions` matched nothing"));
        }

        missed.truncate(NAMED_MAX);
        (!missed.is_empty()).then(|| format!("NOT INJECTED: {}", missed.join("; ")))
    }
}

fn plan_mistakes(schedule: &Schedule) -> Vec<String> {
    let plan = &schedule.plan;
    let mut mistakes = Vec::new();

    if let Some(error) = plan.axes.iter().find_map(|name| name.parse::<AxisId>().err()) {
        mistakes.push(format!("`plan.axes` has the {error}"));
    }
    if let Some(missing) = missing_node(&plan.versions.old, plan.nodes().into()) {
        mistakes.push(format!("`plan.versions.old` {missing}"));
    }
    mistakes
}

fn fault_mistakes(schedule: &Schedule) -> Vec<String> {
    let mut mistakes = Vec::new();
    for (at, timed) in schedule.faults.iter().enumerate() {
        if let Some(mistake) = fault_mistake(&timed.fault, schedule.plan.nodes().into()) {
            mistakes.push(format!("`faults[{at}].fault` {mistake}"));
        }
    }
    mistakes
}

/// Describes what is wrong with the nodes that `fault` names, in a cluster of `nodes` nodes.
pub fn fault_mistake(fault: &Fault, nodes: u64) -> Option<String> {
    let has_loop = match fault {
        Fault::Cut { links, .. } => links.iter().any(|(from, to)| from == to),
        Fault::Clog { from, to, .. } => from == to,
        _ => false,
    };
    if has_loop {
        return Some("names a link from a node to itself; name two different nodes".to_owned());
    }
    missing_node(&fault.nodes(), nodes)
}

fn missing_node(named: &[u64], nodes: u64) -> Option<String> {
    let node = named.iter().find(|&&node| node > nodes && node != Fault::LEADER)?;
    Some(format!(
        "names node {node}, but the nodes are 1 to {nodes}; correct the id, or raise \
         plan.operate.spares"
    ))
}

/// Returns the timed fault that starts in the event `line`, if there is one.
fn started_fault(line: &Line) -> Option<Fault> {
    if line.ev != "fault" {
        return None;
    }

    let fault = line.rest.get("fault")?;
    <Fault as Deserialize>::deserialize(fault).ok().filter(Fault::is_timed)
}

/// Describes the faults that were due only after healing.
fn late_faults(schedule: &Schedule, trace: &[Line]) -> Vec<String> {
    let mut timed: Vec<&TimedFault> =
        schedule.faults.iter().filter(|timed| timed.fault.is_timed()).collect();
    timed.sort_by_key(|timed| timed.at_ns);

    let late = timed.iter().skip(trace.iter().filter_map(started_fault).count());
    late.map(|timed| format!("the fault at {} is due after healing", units::time(timed.at_ns)))
        .collect()
}

/// Describes the faults that needed a leader at a time without a leader.
fn leaderless_faults(trace: &[Line]) -> Vec<String> {
    let mut missed = Vec::new();
    let mut has_had_leader = false;
    for line in trace {
        has_had_leader |= line.rest.get("view").is_some_and(|view| view["role"] == "Leader");
        let Some(fault) = started_fault(line) else { continue };

        // A trace replaces `Fault::LEADER` with the leader's id, unless no node was the leader.
        let is_unresolved = fault.nodes().contains(&Fault::LEADER);
        let asks_leader = matches!(fault, Fault::Operate { node: Fault::TO_LEADER, .. });
        if is_unresolved || (asks_leader && !has_had_leader) {
            missed.push(format!("the fault at {} found no leader", units::time(line.t)));
        }
    }
    missed
}

/// Describes the triggered faults whose moment never occurred.
fn idle_triggers(schedule: &Schedule, trace: &[Line]) -> Vec<String> {
    let mut struck_moments = Vec::new();
    for fact in trace.iter().flat_map(|line| evidence::of_kind(&line.rest, "strike")) {
        if let Evidence::Strike { moment, .. } = fact {
            struck_moments.push(moment);
        }
    }

    let mut idle = Vec::new();
    for (at, timed) in schedule.faults.iter().enumerate() {
        let Fault::AtMoment { moment, .. } = &timed.fault else { continue };

        if let Some(position) = struck_moments.iter().position(|struck| struck == moment) {
            // One strike accounts for only one fault.
            struck_moments.remove(position);
        } else {
            idle.push(format!("the moment of `faults[{at}]` never occurred"));
        }
    }
    idle
}

/// Describes the `upkeep` requests of a run that lacks the phase in which they are submitted.
fn unsubmitted_requests(system: &System, schedule: &Schedule) -> Vec<String> {
    let is_strict = schedule.faults.iter().any(|timed| matches!(timed.fault, Fault::Strict { .. }));
    if is_strict || system.is_runtime() {
        return Vec::new();
    }

    let mut unsubmitted = Vec::new();
    for (at, timed) in schedule.faults.iter().enumerate() {
        if matches!(timed.fault, Fault::Upkeep { .. }) {
            unsubmitted.push(format!("the `upkeep` of `faults[{at}]` needs a fault `strict`"));
        }
    }
    unsubmitted
}

/// Describes the faults that the state of the cluster did not allow, such as a kill of a node that
/// was down. Requests are left out, because rejecting a request may be the behaviour under test.
fn impossible_faults(schedule: &Schedule, outcome: &RunOutcome) -> Vec<String> {
    let is_of_request = |axis: AxisId| {
        schedule.faults.iter().any(|timed| {
            matches!(timed.fault, Fault::Operate { .. } | Fault::Upkeep { .. })
                && timed.fault.axis_if_missed() == axis
        })
    };

    let mut impossible = Vec::new();
    for (&axis, count) in AxisId::ALL.iter().zip(&outcome.stats.axes) {
        if count.refused > 0 && !is_of_request(axis) {
            let kind = axis.name();
            impossible
                .push(format!("{} of the `{kind}` faults could not be applied", count.refused));
        }
    }
    impossible
}
