//! Turns a base schedule, the values of the parameters and a seed into the schedule of one run.

use std::sync::Arc;

use raft_json::{Value, json};

use crate::{
    error::CliError,
    fuzz::{
        recipe::{RecipeError, Setting, nanoseconds},
        scripted::{self, ScriptedRun},
        setting,
    },
    random::stream::{Purpose, Stream},
    schedule::{Fault, Schedule, TimedFault, plan::Plan, quiet, swarm},
    system::System,
    trace::{document::read_edited_schedule, error::ReadError},
    units::Ns,
};

/// The random stream for the time at which `kill_leader` strikes.
const KILL_LEADER: Purpose = Purpose(200);
/// The parameters that are not fields of the plan.
const SHORTHANDS: [&str; 5] = ["election", "head_start", "heartbeat", "kill_leader", "system"];

/// The schedule on which all runs are based.
#[derive(Debug)]
pub(crate) struct Base {
    schedule: Schedule,
    /// The fields of the file. Each seed generates the lists that the file omits.
    written: Value,
    /// The text of the script that every run plays instead, if any.
    pub(crate) script: Option<String>,
}

impl Base {
    /// Reads a schedule, and makes it heal at `heal_at_ns`.
    pub(crate) fn read(text: &[u8], heal_at_ns: Ns) -> Result<Self, ReadError> {
        let mut written = Value::Null;
        let mut schedule = read_edited_schedule(text, |fields| {
            fields.insert("heal_at_ns".to_owned(), heal_at_ns.into());
            written = json!(fields);
        })?;
        schedule.plan.chaos_ns = heal_at_ns;
        Ok(Self { schedule, written, script: None })
    }

    /// Returns the name of the system, if the file has one.
    pub(crate) fn system(&self) -> Option<&str> {
        self.written["system"].as_str()
    }

    fn lists(&self, field: &str) -> bool {
        self.written.get(field).is_some()
    }
}

/// The assignment of one kind of host, nodes or clients, to regions.
#[derive(Clone, Copy)]
pub(super) struct Placement<'a> {
    /// The listed region of each host.
    pub(super) regions: &'a [String],
    /// The number of hosts that exist, which may differ from the number of listed regions.
    pub(super) hosts: usize,
}

/// Everything that determines a run except its seed.
#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) system: System,
    base: Arc<Base>,
    plan: Plan,
    kill_leader_at: Option<Ns>,
    /// The time at which all voters except node 1 start.
    head_start: Option<Ns>,
    /// The script with the settings, if there is one.
    script: Option<String>,
}

impl Setup {
    /// Applies `settings` to `base`. `systems` are those that a setting may name, and `system` is
    /// the one to use otherwise.
    pub(super) fn new(
        base: &Arc<Base>,
        systems: &[System],
        mut system: System,
        settings: &[Setting],
    ) -> Result<Self, CliError> {
        if let Some(text) = &base.script {
            return Self::of_script(base, text, systems, system, settings);
        }

        let plan = Plan { until_heal: true, reads_at_leader: true, ..base.schedule.plan.clone() };

        let mut fields = Vec::new();
        let mut heartbeat = None;
        let mut kill_leader_at = None;
        let mut head_start = None;
        for given in settings {
            match given.path.as_str() {
                "system" => system = system_named(systems, &given.value)?,
                "election" => fields.extend(election_range(given)?),
                "heartbeat" => heartbeat = Some(given),
                "kill_leader" => kill_leader_at = Some(time_in_run(given, &plan)?),
                "head_start" => head_start = Some(time_in_run(given, &plan)?),
                "chaos_ns" | "until_heal" => return Err(bad_value(given, "--duration instead")),
                "profile" | "stratum" => {
                    let why = "only labels a plan, and selects no faults; set those instead, for \
                               example net.loss=5% or kill_leader=3s";
                    let name = given.path.clone();
                    return Err(CliError::BadParameter { name, why: why.to_owned() });
                }
                _ => fields.push(given.clone()),
            }
        }

        if let Some(given) = heartbeat {
            let election = fields.iter().rfind(|field| field.path == "knobs.election_ns");
            let election = election.and_then(|field| nanoseconds(&field.value));
            let election_ns = election.unwrap_or(plan.knobs.election_ns);
            fields.push(heartbeat_interval(given, election_ns)?);
        }

        let mut plan = setting::set_all(&plan, &fields).map_err(|error| explain(&error, &plan))?;
        setting::enable_axes(&mut plan, &fields);
        let counts_ops = base.written.pointer("/plan/work/ops").is_some()
            || fields.iter().any(|field| field.path == "work.ops");
        if !counts_ops && !base.lists("ops") {
            plan.work.ops = quiet::lasting_ops(&plan);
        }

        let setup =
            Self { system, base: Arc::clone(base), plan, kill_leader_at, head_start, script: None };
        setup.check(settings)?;
        Ok(setup)
    }

    /// Checks that the system can be measured, and that `settings` have led to a valid schedule.
    fn check(&self, settings: &[Setting]) -> Result<(), CliError> {
        if self.system.unit() != crate::oracle::coverage::Unit::Node {
            return Err(CliError::BadValue {
                what: "the system to measure".to_owned(),
                given: self.system.name.to_owned(),
                expected: "a system of bare Raft nodes, such as core, because the clients of the \
                           runtime and of drivers do not report their latencies"
                    .to_owned(),
            });
        }

        self.schedule(0).check().map_err(|error| CliError::BadValue {
            what: "the parameters".to_owned(),
            given: settings.iter().map(written).collect::<Vec<_>>().join(","),
            expected: format!("values that fit the schedule ({error})"),
        })
    }

    fn of_script(
        base: &Arc<Base>,
        text: &str,
        systems: &[System],
        mut system: System,
        settings: &[Setting],
    ) -> Result<Self, CliError> {
        let mut arguments = Vec::new();
        for given in settings {
            match given.path.as_str() {
                "system" => system = system_named(systems, &given.value)?,
                "election" => arguments = [election_options(given)?, arguments].concat(),
                "seed" => return Err(bad_value(given, "--seed instead")),
                _ => arguments.push(given.clone()),
            }
        }

        let unfit = |why| CliError::BadValue {
            what: "the parameters".to_owned(),
            given: settings.iter().map(written).collect::<Vec<_>>().join(","),
            expected: format!("values that fit the script ({why})"),
        };
        let text = scripted::with_settings(text, &arguments).map_err(unfit)?;
        let schedule = ScriptedRun::new(&text, &system).map_err(unfit)?.schedule;

        Ok(Self {
            system,
            base: Arc::clone(base),
            plan: schedule.plan,
            kill_leader_at: None,
            head_start: None,
            script: Some(text),
        })
    }

    /// Returns the times of the listed faults, and the earliest time of `kill_leader`.
    pub(crate) fn fault_times(&self) -> impl Iterator<Item = Ns> {
        let listed: &[TimedFault] =
            if self.base.lists("faults") { &self.base.schedule.faults } else { &[] };
        let times = listed.iter().filter(|timed| timed.fault.is_timed()).map(|timed| timed.at_ns);
        times.chain(self.kill_leader_at)
    }

    pub(super) fn generates_operations(&self) -> bool {
        !self.base.lists("ops")
    }

    pub(super) fn node_placement(&self) -> Placement<'_> {
        let hosts = self.plan.nodes() as usize;
        Placement { regions: &self.plan.regions.nodes, hosts }
    }

    pub(super) fn client_placement(&self) -> Placement<'_> {
        let hosts = self.plan.work.clients as usize;
        Placement { regions: &self.plan.regions.clients, hosts }
    }

    /// Returns the schedule of the run with `seed`.
    pub(crate) fn schedule(&self, seed: u64) -> Schedule {
        if let Some(text) = &self.script {
            let seeded = scripted::with_settings(text, &[scripted::seed(seed)]);
            let run = seeded.and_then(|text| ScriptedRun::new(&text, &self.system));
            return run.expect("a seed does not make a checked script invalid").schedule;
        }

        let base = &self.base;
        let given = &base.schedule;
        let mut schedule = swarm::schedule(self.plan.clone(), seed, self.system.name);
        schedule.token = None;
        schedule.drawn = given.drawn;
        schedule.exceptions.clone_from(&given.exceptions);

        schedule.ops = if base.lists("ops") {
            given.ops.clone()
        } else {
            quiet::workload(&schedule.plan, seed)
        };
        if base.lists("faults") {
            schedule.faults.clone_from(&given.faults);
        }
        if base.lists("core") {
            schedule.core.clone_from(&given.core);
        }
        if base.lists("drift_ppb") {
            schedule.drift_ppb.clone_from(&given.drift_ppb);
        }

        self.add_kills(&mut schedule, seed);
        schedule
    }

    /// Adds the faults that implement the parameters `head_start` and `kill_leader`.
    fn add_kills(&self, schedule: &mut Schedule, seed: u64) {
        let mut id = schedule.faults.iter().map(|timed| timed.id).max().unwrap_or(0);
        let mut kill = |node, at_ns, down_ns| {
            id = id.wrapping_add(1);
            let fault = Fault::Kill { node, down_ns, again_after_ns: 0 };
            schedule.faults.push(TimedFault { id, at_ns, fault });
        };

        if let Some(down_ns) = self.head_start {
            for node in 2..=u64::from(schedule.plan.voters) {
                kill(node, 1, down_ns);
            }
        }
        if let Some(from) = self.kill_leader_at {
            let at_ns =
                from + Stream::new(seed, KILL_LEADER).below(schedule.plan.knobs.heartbeat_ns);
            kill(Fault::LEADER, at_ns, schedule.heal_at_ns.saturating_sub(at_ns));
        }
    }
}

/// Formats a setting as it is typed.
pub(super) fn written(setting: &Setting) -> String {
    format!("{}={}", setting.path, setting.value)
}

fn bad_value(given: &Setting, expected: &str) -> CliError {
    CliError::BadValue {
        what: format!("the parameter `{}`", given.path),
        given: given.value.clone(),
        expected: expected.to_owned(),
    }
}

fn system_named(systems: &[System], name: &str) -> Result<System, CliError> {
    systems.iter().copied().find(|system| system.name == name).ok_or_else(|| {
        let known = systems.iter().map(|system| system.name.to_owned()).collect();
        CliError::UnknownName { what: "system", given: name.to_owned(), known }
    })
}

/// Parses a duration that has a unit.
fn duration(text: &str) -> Option<Ns> {
    if text.ends_with(char::is_alphabetic) { nanoseconds(text) } else { None }
}

fn field(path: &str, ns: Ns) -> Setting {
    Setting { path: path.to_owned(), value: ns.to_string() }
}

/// Converts a range such as `150-300ms` or `500ms-1s` to fields of the plan.
fn election_range(given: &Setting) -> Result<[Setting; 2], CliError> {
    let TimeoutRange { min, max } = parse_range(given)?;
    Ok([field("knobs.election_ns", min), field("knobs.election_jitter_ns", max - min)])
}

/// Converts a range of timeouts to the options of a script, with those that depend on it.
fn election_options(given: &Setting) -> Result<Vec<Setting>, CliError> {
    const DEFAULT_HEARTBEAT_NS: Ns = quiet::ELECTION_NS / 3;

    let TimeoutRange { min, max } = parse_range(given)?;
    let mut options = vec![("election-min", min), ("election-max", max), ("check-quorum", max)];
    // Keep the default heartbeat interval only while it is at most 60 % of the minimum timeout.
    if DEFAULT_HEARTBEAT_NS > min / 5 * 3 {
        options.push(("heartbeat", min / 2));
    }

    let setting = |(path, ns): (&str, Ns)| Setting { path: path.into(), value: format!("{ns}ns") };
    Ok(options.into_iter().map(setting).collect())
}

/// The limits of an election timeout, with `min <= max`.
struct TimeoutRange {
    min: Ns,
    max: Ns,
}

/// Parses a range of timeouts. A minimum without a unit, as in `150-300ms`, has that of the maximum.
fn parse_range(given: &Setting) -> Result<TimeoutRange, CliError> {
    let range = given.value.split_once('-').and_then(|(min, max)| {
        let unit = max.trim_start_matches(|c: char| !c.is_alphabetic());
        let min = duration(min).or_else(|| duration(&format!("{min}{unit}")))?;
        let max = duration(max)?;
        (min <= max).then_some(TimeoutRange { min, max })
    });
    range.ok_or_else(|| bad_value(given, "a range of timeouts such as 150-300ms"))
}

/// Converts an interval such as `50ms`, or a share of the election timeout such as `50%`, to a
/// field of the plan.
fn heartbeat_interval(given: &Setting, election_ns: Ns) -> Result<Setting, CliError> {
    let interval = match given.value.strip_suffix('%') {
        Some(percent) => {
            percent.parse().ok().map(|percent| election_ns.saturating_mul(percent) / 100)
        }
        None => duration(&given.value),
    };

    match interval {
        Some(ns) if (1..election_ns).contains(&ns) => Ok(field("knobs.heartbeat_ns", ns)),
        _ => Err(bad_value(given, "less than the minimum election timeout, such as 50ms or 50%")),
    }
}

fn time_in_run(given: &Setting, plan: &Plan) -> Result<Ns, CliError> {
    let at = duration(&given.value).filter(|at| *at < plan.chaos_ns);
    at.ok_or_else(|| bad_value(given, "a time within --duration, such as 3s"))
}

/// Converts the error for a field of `plan`, and suggests a name if the field is unknown.
fn explain(error: &RecipeError, plan: &Plan) -> CliError {
    match error {
        RecipeError::Value { path, value, .. } | RecipeError::Range { path, value, .. } => {
            bad_value(&Setting { path: path.clone(), value: value.clone() }, &error.expected())
        }
        RecipeError::Field { path, .. } | RecipeError::Profile(path) => {
            let mut known = SHORTHANDS.map(str::to_owned).to_vec();
            for (name, value) in plan.with_all_fields().as_object().into_iter().flatten() {
                match value.as_object() {
                    Some(section) => {
                        known.extend(section.keys().map(|field| format!("{name}.{field}")))
                    }
                    None => known.push(name.clone()),
                }
            }

            // People often omit the section, as in `pre_vote`.
            let in_section = known.iter().find(|name| name.ends_with(&format!(".{path}")));
            let given = format!("{path:.60}").to_lowercase();
            let similarity = |name: &str| strsim::jaro_winkler(&given, name);
            let nearest = known.iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
            let meant = in_section.or(nearest).map(String::as_str);
            let why = format!("is unknown; the nearest is `{}`", meant.unwrap_or_default());
            CliError::BadParameter { name: path.clone(), why }
        }
    }
}
