//! Scenario scripts as runs of the simulator.
//!
//! `raft-cluster` defines the language, and `world::script` plays a script. This module turns a
//! script into a schedule, and compares the run with the script's expected output.

pub mod output;

use raft_cluster::script::{Action, Scenario, Setup};

use crate::{
    schedule::{
        Fault, Schedule, TimedFault,
        axes::AxisFilter,
        check::ELECTION_MIN_NS,
        plan::{AxisId, Knobs, Plan},
        script::Script,
        script_fields,
        swarm::{self, ProfileId},
    },
    system::System,
};

/// The kinds of fault that change how nodes start or which options they have. They would change the
/// course of a script, so they are off in a run that begins with one.
pub const EXCLUDED_AXES: [AxisId; 7] = [
    AxisId::Drift,
    AxisId::Snapshots,
    AxisId::SnapshotPolicy,
    AxisId::MixedVersions,
    AxisId::Admission,
    AxisId::ConditionalChanges,
    AxisId::Founding,
];

/// The number of events after which a script is stopped.
const EVENTS_MAX: u64 = 200_000;

/// Parses the script `text`, and checks that `system` can perform all of its steps.
pub fn parse(text: &str, system: &System) -> Result<Scenario, String> {
    let scenario = Scenario::parse_simulated(text)?;
    system.check_script(&scenario)?;

    let plan = calm_plan(&scenario.setup);
    let cluster = scenario.commands.first();
    match (plan.check(), cluster) {
        (Err(why), Some(cluster)) => Err(cluster.blame(&why.to_string())),
        _ => Ok(scenario),
    }
}

/// Returns the schedule that runs only the script `text`, which was parsed into `scenario`.
pub fn alone(text: &str, scenario: &Scenario, system: &System) -> Schedule {
    let mut schedule =
        swarm::schedule(calm_plan(&scenario.setup), scenario.setup.seed.unwrap_or(0), system.name);
    schedule.faults.clear();
    schedule.drawn = false;
    prepend(&mut schedule, &Script::new(text, false));
    schedule
}

fn calm_plan(setup: &Setup) -> Plan {
    let mut plan = ProfileId::Calm.plan(0, &AxisFilter::default());
    plan.keep_only(&[]);
    fit(&mut plan, setup);
    plan.work.ops = 0;
    plan.events_max = EVENTS_MAX;
    plan
}

/// Gives `plan` the servers and options of a script.
pub fn fit(plan: &mut Plan, setup: &Setup) {
    let stays = |axis: &AxisId| plan.has(*axis) && !EXCLUDED_AXES.contains(axis);
    let on: Vec<AxisId> = AxisId::ALL.iter().copied().filter(stays).collect();
    plan.keep_only(&on);

    let options = &setup.options;
    let narrow = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    plan.voters = narrow(setup.voters);
    plan.operate.spares = narrow(setup.nodes - setup.voters);
    plan.disk.slow_node = plan.disk.slow_node.min(setup.voters);
    // The script may have changed the members, so a quorum cannot be chosen in advance.
    plan.heal_quorum_only = false;
    plan.chaos_from_start = true;

    plan.knobs = Knobs {
        // `raft-core` gets the script's own value, which may be shorter than a plan allows.
        election_ns: options.election_min_ns.max(ELECTION_MIN_NS),
        election_jitter_ns: options.election_max_ns.saturating_sub(options.election_min_ns),
        heartbeat_ns: options.heartbeat_ns,
        pre_vote: options.pre_vote,
        check_quorum: options.check_quorum,
        inflight_messages: options.inflight_messages_max,
        inflight_bytes: options.inflight_bytes_max,
        append_entries: narrow(options.append_entries_max),
        append_bytes: options.append_bytes_max,
        persist_inflight: options.persist_inflight_max,
        apply_inflight: narrow(options.apply_inflight_entries_max),
        tail_bytes: options.tail_bytes_max,
        lease: options.lease,
        clock_error_ppm: options.clock_error_ppm,
    };
}

/// Makes `schedule`, whose plan [fits](fit) the script, begin with `script`.
pub fn prepend(schedule: &mut Schedule, script: &Script) {
    // The other faults configure nodes or checks for the whole run, including the script.
    schedule.faults.retain(|timed| timed.fault.is_timed());
    schedule.token = None;
    schedule.script = Some(script.clone());

    // The script's own faults of that sort apply from its start.
    if let Ok(Some((scenario, _))) = schedule.script() {
        let lasting = scenario.actions().filter_map(fault_of).filter(|fault| !fault.is_timed());
        let first_id = schedule.faults.iter().map(|timed| timed.id + 1).max().unwrap_or(0);
        let timed = lasting.zip(first_id..).map(|(fault, id)| TimedFault { id, at_ns: 0, fault });
        schedule.faults.extend(timed);
    }
}

/// Returns the fault that a valid `fault` command injects.
pub fn fault_of(action: &Action) -> Option<Fault> {
    let Action::Fault { kind, fields } = action else { return None };
    script_fields::fault(kind, fields).ok()
}
