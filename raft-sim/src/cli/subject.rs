//! Selects the run on which a command operates: a stored schedule, a stored trace, or a seed.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
};

use raft_json::Value;

use crate::{
    cli::{
        args::{PlanArgs, SubjectArgs},
        error::CliError,
        print, resolve,
    },
    files,
    oracle::Rule,
    outcome::RunOptions,
    replay::ReplayError,
    schedule::Schedule,
    story::{self, rules, words},
    system::System,
    trace::{
        document::read_schedule,
        error::Problem,
        hand_written::HandWritten,
        read::{read_first_line, read_trace},
        record::{Header, Trace},
        spelling,
    },
};

/// The name of the schedule file in a run's directory.
const SCHEDULE: &str = "schedule.json";
/// The file that holds a finding's schedule before shrinking. Once the bug is fixed, it is the most
/// demanding of the finding's files.
pub(super) const UNSHRUNK_FILE: &str = "drawn.json";
const TRACE: &str = "trace.jsonl";
/// The maximum number of directory levels searched for the saved files of a failing run.
const DEPTH_MAX: usize = 2;
/// The maximum number of findings listed when a directory contains several.
const LISTED_MAX: usize = 20;

/// The parsed contents of a replayable file.
pub(super) enum RunFile {
    Schedule(Box<Schedule>, Option<HandWritten>),
    Trace(Box<Trace>),
}

/// Reads a schedule or a trace, detecting which of the two the file contains.
///
/// # Errors
/// Fails if the file cannot be read or parsed.
pub(super) fn read(path: &Path) -> Result<RunFile, CliError> {
    let bytes = files::read_bytes(path)?;
    let malformed =
        |why: &dyn ToString| CliError::Malformed { path: path.to_path_buf(), why: why.to_string() };

    // A trace has its header on the first line, whereas a schedule is one multi-line JSON value.
    let names_trace =
        |text: &str| text.lines().next().is_some_and(|line| line.contains("raft-sim-trace"));
    let is_trace = files::decode(&bytes).is_ok_and(|text| names_trace(&text))
        || path.extension().is_some_and(|ending| ending == "jsonl");
    if is_trace {
        let trace = read_trace(&bytes).map_err(|error| malformed(&error))?;
        if let Some(schedule) = &trace.header.schedule {
            warn(path, &schedule.dropped);
        }
        return Ok(RunFile::Trace(Box::new(trace)));
    }

    let (schedule, hand_written) = parse_with_origin(path, &bytes)?;
    Ok(RunFile::Schedule(Box::new(schedule), hand_written))
}

/// Parses the contents of the file at `path` as a schedule.
///
/// # Errors
/// Fails if the schedule is invalid. If the file is no schedule at all, the error names the likely
/// mistake.
pub(super) fn parse_schedule(path: &Path, bytes: &[u8]) -> Result<Schedule, CliError> {
    parse_with_origin(path, bytes).map(|(schedule, _)| schedule)
}

fn parse_with_origin(
    path: &Path,
    bytes: &[u8],
) -> Result<(Schedule, Option<HandWritten>), CliError> {
    let schedule = read_schedule(bytes).map_err(|error| {
        let text = files::decode(bytes).unwrap_or_default();
        let advice = if !matches!(error.problem, Problem::Foreign { .. }) {
            ""
        } else if text.trim_start().starts_with('{') {
            "; a hand-written schedule needs one of the fields `plan`, `faults` and `ops`"
        } else if text.lines().any(|line| line.trim_start().starts_with("cluster ")) {
            "; this is a scenario script, whose trace `run SCRIPT --out DIR` writes"
        } else {
            ""
        };
        CliError::Malformed { path: path.to_owned(), why: format!("{error}{advice}") }
    })?;

    warn(path, &schedule.dropped);
    let hand_written = HandWritten::check(bytes, &schedule)
        .map_err(|why| CliError::Malformed { path: path.to_owned(), why })?;
    Ok((schedule, hand_written))
}

/// Prints a warning for each field of the schedule from `path` that this release ignores.
pub(super) fn warn_of_misspellings(path: &Path, schedule: &Schedule) {
    warn(path, &spelling::warnings(schedule));
}

fn warn(path: &Path, warnings: &[String]) {
    for warning in warnings {
        print::note(&format!("raft-sim: warning: `{}`: {warning}", path.display()));
    }
}

/// Returns the options with which the schedule at `path` was saved, with the rules in `without` disabled
/// as well. The trace in the directory of a run records them.
pub(super) fn options_of_schedule(path: &Path, without: &[Rule]) -> RunOptions {
    let is_of_run = path.ends_with(SCHEDULE) || path.ends_with(UNSHRUNK_FILE);
    let Some(header) = read_header(&path.with_file_name(TRACE)).filter(|_| is_of_run) else {
        return RunOptions { without: without.to_vec(), ..RunOptions::default() };
    };

    let mut inherited = disabled_in(&header);
    inherited.retain(|rule| !without.contains(rule));
    if !inherited.is_empty() {
        let flags = Rule::disabling_flags(&inherited);
        print::note(&format!("raft-sim: `{}` runs with{flags}, as it was saved", path.display()));
    }
    options_of(&header, without)
}

/// Returns the header of the trace at `path`, unless that is missing or unreadable.
fn read_header(path: &Path) -> Option<Header> {
    let line = BufReader::new(File::open(path).ok()?).lines().next()?.ok()?;
    read_first_line(&line).ok()
}

fn disabled_in(header: &Header) -> Vec<Rule> {
    let ids = header.flags.get("without").and_then(Value::as_array).into_iter().flatten();
    ids.filter_map(|id| Rule::from_id(id.as_str()?)).collect()
}

/// Returns the options that repeat the run of a trace, with the rules in `without` disabled as well.
pub(super) fn options_of(header: &Header, without: &[Rule]) -> RunOptions {
    let default = RunOptions::default();
    RunOptions {
        without: [&disabled_in(header), header.later_rules(), without].concat(),
        shadow_one_in: header
            .flags
            .get("shadow_one_in")
            .and_then(Value::as_u64)
            .unwrap_or(default.shadow_one_in),
        ..default
    }
}

/// The system, schedule and options needed to execute a run.
pub(super) struct Subject {
    pub(super) system: System,
    pub(super) schedule: Schedule,
    pub(super) options: RunOptions,
    /// The name of the run in messages: its path or its seed.
    pub(super) name: String,
}

/// Resolves the arguments to a run. A directory selects the schedule in it, or that of its only
/// finding.
///
/// # Errors
/// Fails if an argument is invalid or the file cannot be read or parsed.
pub(super) fn find(
    systems: &[System],
    args: &SubjectArgs,
    plan: &PlanArgs,
) -> Result<Subject, CliError> {
    let without = resolve::rules(&plan.without_oracle)?;
    let Some(path) = &args.file else {
        let seed = resolve::seed(args.seed.as_deref())?;
        let recipe = resolve::recipe(systems, plan, seed.profile.as_deref(), seed.number)?;
        let schedule = recipe.schedule(seed.number).map_err(|error| resolve::refused(&error))?;
        let options = RunOptions { without, ..RunOptions::default() };
        let name = format!("seed {}", seed.number);
        return Ok(Subject { system: recipe.system, schedule, options, name });
    };

    let changes_plan = plan.profile.is_some()
        || !plan.settings.is_empty()
        || !plan.only.is_empty()
        || !plan.without.is_empty();
    if changes_plan {
        return Err(CliError::BadValue {
            what: "FILE".to_owned(),
            given: path.display().to_string(),
            expected:
                "--seed instead of a file, because --profile, --set, --only and --without cannot \
                 change a saved schedule"
                    .to_owned(),
        });
    }
    stored(systems, path, plan.system.as_deref(), &without)
}

/// Loads the run stored at `path`. It uses `system` if given, and otherwise the system named in the
/// file.
///
/// # Errors
/// Fails if `path` does not lead to exactly one readable, valid schedule, or the system is unknown.
pub(super) fn stored(
    systems: &[System],
    path: &Path,
    system: Option<&str>,
    without: &[Rule],
) -> Result<Subject, CliError> {
    let path = if path.is_dir() { only_run_in(path)? } else { path.to_path_buf() };
    let (schedule, options) = load(&path, without)?;
    let system = resolve::system(systems, Some(system.unwrap_or(&schedule.system)))?;
    Ok(Subject { system, schedule, options, name: path.display().to_string() })
}

/// Returns the schedule in `directory`, or that of the only finding at most [`DEPTH_MAX`] levels
/// below it. Fails if there is none or there are several.
fn only_run_in(directory: &Path) -> Result<PathBuf, CliError> {
    let mut found = Vec::new();
    find_runs(directory, DEPTH_MAX, &mut found);
    found.sort();

    let why = match &found[..] {
        [] => "no schedule.json found in this directory; pass a schedule, a trace or the \
            directory of a finding"
            .to_owned(),
        [run] => return Ok(run.join(SCHEDULE)),
        several => {
            let more = several.len().saturating_sub(LISTED_MAX);
            let more = if more > 0 { format!("\n  and {more} more") } else { String::new() };
            let lines: String =
                several.iter().take(LISTED_MAX).map(|run| describe_finding(run)).collect();
            format!(
                "this directory contains {} findings; pass one of them:{lines}{more}",
                several.len()
            )
        }
    };
    Err(CliError::Malformed { path: directory.to_path_buf(), why })
}

/// Adds each directory that contains a schedule to `found`, without descending into it.
fn find_runs(directory: &Path, depth: usize, found: &mut Vec<PathBuf>) {
    if directory.join(SCHEDULE).is_file() {
        found.push(directory.to_path_buf());
    } else if depth > 0 {
        // Skip directories that cannot be read.
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let subdirectories = entries.map(|entry| entry.path()).filter(|path| path.is_dir());
        for path in subdirectories {
            find_runs(&path, depth - 1, found);
        }
    }
}

/// Formats a list item with a finding's directory and the rule that its trace has broken.
fn describe_finding(run: &Path) -> String {
    let trace = fs::read(run.join(TRACE)).ok().and_then(|bytes| read_trace(&bytes).ok());
    let rule = trace.as_ref().and_then(story::broken_rule);
    let broken = rule.map_or_default(|rule| format!("  {}.", rules::describe(rule).broken));
    words::printable(&format!("\n  {}{broken}", run.display()))
}

/// Returns the schedule in the file at `path`, with the options that repeat its run.
fn load(path: &Path, without: &[Rule]) -> Result<(Schedule, RunOptions), CliError> {
    match read(path)? {
        RunFile::Schedule(schedule, _) => {
            warn_of_misspellings(path, &schedule);
            Ok((*schedule, options_of_schedule(path, without)))
        }
        RunFile::Trace(trace) => {
            let options = options_of(&trace.header, without);
            let schedule = trace.header.schedule.ok_or_else(|| CliError::Malformed {
                path: path.to_path_buf(),
                why: ReplayError::NoSchedule.to_string(),
            })?;
            Ok((schedule, options))
        }
    }
}
