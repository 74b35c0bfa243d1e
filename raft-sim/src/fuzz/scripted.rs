//! Turns a script into a schedule, with the fields of the plan that it sets and with overrides.

use raft_cluster::script::{Action, Scenario, Step};

use super::{
    recipe::{RecipeError, Setting},
    setting,
};
use crate::{
    schedule::{Schedule, TimedFault, plan::Plan, quiet, script::Script, swarm},
    script,
    system::System,
    trace::hand_written::fault_mistake,
    units::Ns,
};

/// The field of a schedule that a script can set although it is not in the plan.
const DRIFT: &str = "drift_ppb";
/// The fields of a plan for which a script has options or commands.
const REPLACED: [&str; 6] =
    ["knobs.", "admission.", "policy.", "conditions.", "founding.", "operate.spares"];
/// The further fields that are options of `raft-core`.
const REPLACED_IN_CORE: [&str; 2] = ["snapshots.every_entries", "snapshots.keep_entries"];
/// The number of events after which a script with a plan is stopped.
const EVENTS_MAX: u64 = 2_000_000;

/// A script that a system is able to run.
#[derive(Debug)]
pub(crate) struct ScriptedRun {
    pub(crate) scenario: Scenario,
    pub(crate) schedule: Schedule,
}

impl ScriptedRun {
    /// Parses the script `text` for `system`. An error names the line.
    pub(crate) fn new(text: &str, system: &System) -> Result<Self, String> {
        let scenario = script::parse(text, system)?;
        let schedule = if scenario.setup.plan.is_empty() {
            script::alone(text, &scenario, system)
        } else {
            planned(text, &scenario, system).map_err(|why| scenario.commands[0].blame(&why))?
        };

        check_faults(&scenario, &schedule)?;
        Ok(Self { scenario, schedule })
    }
}

/// Returns the script `text` with `settings` at the end of its `cluster` command, where they override
/// earlier arguments. A stored run then needs nothing but its script.
pub(crate) fn with_settings(text: &str, settings: &[Setting]) -> Result<String, String> {
    if settings.is_empty() {
        return Ok(text.to_owned());
    }

    let scenario = Scenario::parse_simulated(text)?;
    let cluster = &scenario.commands[0];
    let mut words: Vec<_> = cluster.text.split_whitespace().map(str::to_owned).collect();
    for setting in settings {
        let argument = argument_of(setting);
        if argument.contains(|c: char| c == ';' || c.is_whitespace()) {
            return Err(format!("the setting {argument:?} has a space or a semicolon; remove it"));
        }

        // Only `check-quorum` can be given twice, as a switch and as a duration.
        if setting.path != "check-quorum" {
            words.retain(|word| word.split_once('=').is_none_or(|(name, _)| name != setting.path));
        }
        words.push(argument);
    }

    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    let line = &mut lines[cluster.line - 1];
    *line = line.replacen(&cluster.text, &words.join(" "), 1);
    Ok(lines.join("\n"))
}

/// Returns the setting that gives a script the seed `number`.
pub(crate) fn seed(number: u64) -> Setting {
    Setting { path: "seed".to_owned(), value: number.to_string() }
}

/// Writes `setting` as an argument of `cluster`, in which `knobs.pre_vote=false` is `pre_vote=off`.
fn argument_of(Setting { path, value }: &Setting) -> String {
    let name = path.strip_prefix("knobs.").unwrap_or(path);
    match value.as_str() {
        "true" if !name.contains('.') => format!("{name}=on"),
        "false" if !name.contains('.') => format!("{name}=off"),
        _ => format!("{name}={value}"),
    }
}

/// Returns the longest time for which the commands `run` and `probe` of `scenario` run the cluster.
pub(crate) fn running_time(scenario: &Scenario) -> Ns {
    let times = scenario.commands.iter().map(|command| match command.step {
        Step::Run { nanos, .. } | Step::Act(Action::Probe(nanos)) => nanos,
        _ => 0,
    });
    times.fold(0, Ns::saturating_add)
}

fn planned(text: &str, scenario: &Scenario, system: &System) -> Result<Schedule, String> {
    let mut settings = Vec::new();
    let mut drift = None;
    for (path, value) in scenario.setup.plan.iter().cloned() {
        let is_option = system.is_core() && REPLACED_IN_CORE.contains(&path.as_str());
        if is_option || REPLACED.iter().any(|start| path.starts_with(start)) {
            return Err(format!("a script has no `{path}`; set an option, such as pre-vote=on"));
        } else if path == DRIFT {
            drift = Some(value);
        } else {
            settings.push(Setting { path, value });
        }
    }

    let seed = scenario.setup.seed.unwrap_or(0);
    let plan = plan_of(scenario, &settings).map_err(|error| error.to_string())?;
    let mut schedule = swarm::schedule(plan, seed, system.name);
    schedule.ops = quiet::workload(&schedule.plan, seed);
    if let Some(rates) = drift {
        let rates: Result<_, _> = rates.split([',', '+']).map(str::parse).collect();
        schedule.drift_ppb = rates.map_err(|_| format!("write {DRIFT} like 0,1000,-1000"))?;
    }

    schedule.check().map_err(|error| error.to_string())?;
    script::prepend(&mut schedule, &Script::new(text, false));
    Ok(schedule)
}

/// Applies `settings` to the defaults of a hand-written schedule. Only a setting of the workload adds
/// clients.
fn plan_of(scenario: &Scenario, settings: &[Setting]) -> Result<Plan, RecipeError> {
    let defaults = quiet::plan(scenario.setup.options.election_min_ns);
    let mut plan = Plan { reads_at_leader: true, ..defaults.clone() };
    script::fit(&mut plan, &scenario.setup);
    plan.net = defaults.net;
    plan.disk = defaults.disk;
    plan.chaos_ns = running_time(scenario).max(1);
    plan.events_max = EVENTS_MAX;

    let mut plan = setting::set_all(&plan, settings)?;
    setting::enable_axes(&mut plan, settings);

    let sets = |start: &str| settings.iter().any(|setting| setting.path.starts_with(start));
    if sets("work.") && !sets("work.ops") {
        plan.work.ops = quiet::lasting_ops(&plan);
    }
    Ok(plan)
}

/// Checks each fault of `scenario` as if it were listed in `schedule`.
fn check_faults(scenario: &Scenario, schedule: &Schedule) -> Result<(), String> {
    let mut listing = Schedule { ops: Vec::new(), script: None, ..schedule.clone() };
    for command in &scenario.commands {
        if let Some(fault) = command.action().and_then(script::fault_of) {
            if let Some(mistake) = fault_mistake(&fault, scenario.setup.nodes) {
                return Err(command.blame(&format!("the fault {mistake}")));
            }
            listing.faults = vec![TimedFault { id: 0, at_ns: 0, fault }];
            listing.check().map_err(|error| command.blame(&error.message))?;
        }
    }
    Ok(())
}
