//! The `measure` command, which sweeps parameters over many seeds and writes tables and plots.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum, builder::FalseyValueParser};
use raft_cluster::script::Scenario;

use crate::{
    cli::{error::CliError, exit::Exit, print, progress::Progress, resolve, run::exit_of, subject},
    files,
    fuzz::{finding::quoted, recipe::Setting, scripted},
    measure::{
        Measurement,
        metric::{Metric, Window},
        setup::Base,
        sweep::{Parameter, Sweep},
    },
    outcome::RunOptions,
    story,
    system::System,
    trace::document::write_schedule,
    units::{Ns, time},
};

/// The schedule that has only default values.
const DEFAULT_SCHEDULE: &str = r#"{"plan": {}}"#;
/// The latest default start of the measured window, by which a first leader has usually been elected.
const WARMUP_NS: Ns = 2_000_000_000;

/// Arguments of `raft-sim measure`.
#[derive(Clone, Debug, Args)]
pub struct MeasureArgs {
    /// A schedule or a scenario script with the settings and faults of every run (default: three
    /// nodes and three clients without faults).
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Vary a parameter, such as voters=3,5,7. May be given twice. The parameters are those of
    /// --set.
    #[arg(long, env = "RAFT_SIM_SWEEP", value_name = "NAME=A,B,C", value_parser = Parameter::parse)]
    sweep: Vec<Parameter>,
    /// Fix a parameter: election=150-300ms, heartbeat=50ms or 50%, kill_leader=3s, head_start=75ms,
    /// system=NAME, or any field of a plan, such as voters=5, net.loss=1% or
    /// regions.nodes=us+us+eu. May be repeated.
    #[arg(long = "set", env = "RAFT_SIM_SET", value_name = "NAME=VALUE", value_delimiter = ',')]
    settings: Vec<String>,
    /// Report only these metrics (comma-separated).
    #[arg(long, env = "RAFT_SIM_METRIC", value_name = "NAME", value_delimiter = ',')]
    metric: Vec<Metric>,
    /// Raft implementation to measure (default: the system named in the file, or else the first
    /// system built into this program).
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    system: Option<String>,
    /// Number of seeds to run for each combination of values.
    #[arg(long, env = "RAFT_SIM_RUNS", value_name = "N", default_value_t = 100,
          value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// First seed to run (default: 0).
    #[arg(long, env = "RAFT_SIM_SEED", value_name = "SEED")]
    seed: Option<String>,
    /// Simulated time at which measuring starts (default: 2s, or the time of the first listed
    /// fault if that is earlier; 0 for a script).
    #[arg(long, env = "RAFT_SIM_WARMUP", value_name = "TIME")]
    warmup: Option<String>,
    /// Simulated time at which measuring ends (default: 10s, the time at which a schedule heals, or
    /// the end of a script).
    #[arg(long, env = "RAFT_SIM_DURATION", value_name = "TIME")]
    duration: Option<String>,
    /// Longest wait of a client that counts as available.
    #[arg(long, env = "RAFT_SIM_DEADLINE", value_name = "TIME", default_value = "250ms")]
    deadline: String,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    without_oracle: Vec<String>,
    /// Number of worker threads (default: one per CPU core). The results do not depend on this
    /// number.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    jobs: Option<usize>,
    /// Write the CSV files and the plots to this directory.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR", default_value = "measurements")]
    out: PathBuf,
    /// Print failures only, without progress or a summary.
    #[arg(long, short, env = "RAFT_SIM_QUIET", value_parser = FalseyValueParser::new())]
    quiet: bool,
}

/// Executes the `measure` command.
///
/// # Errors
/// Fails if an argument is invalid or the output cannot be written.
pub(super) fn run(systems: &[System], args: &MeasureArgs) -> Result<Exit, CliError> {
    let jobs = resolve::jobs(args.jobs)?;
    let seed = resolve::seed(args.seed.as_deref())?;
    if seed.random {
        print::note(&format!("seed: {}", seed.number));
    }
    let Some(end_seed) = seed.number.checked_add(args.runs.into()) else {
        return Err(bad_value(
            "--seed",
            seed.number.to_string(),
            "a seed whose sum with --runs fits in 64 bits".into(),
        ));
    };
    let seeds = seed.number..end_seed;

    let (sweep, window) = prepare(systems, args)?;
    files::can_be_folder(&args.out)?;
    sweep.check_effects(&seeds)?;
    files::prepare(&args.out)?;

    let is_wanted = |metric: &Metric| args.metric.is_empty() || args.metric.contains(metric);
    let metrics = Metric::value_variants().iter().copied().filter(is_wanted).collect();
    let total = u64::from(args.runs) * sweep.points.len() as u64;
    let mut progress = Progress::new(args.quiet, total);
    let mut tick = |done| progress.tick(done, |_| format!("{done} of {total} runs"));
    let measurement = Measurement::take(sweep, metrics, window, seeds, jobs, &mut tick);
    progress.finish();
    let measurement = measurement?;

    if !args.quiet {
        let starts_late = window.start == 0 && measurement.sweep.has_script();
        let start =
            if starts_late { "the first `run` or `probe`".into() } else { time(window.start) };
        let end =
            if window.end == Ns::MAX { "the end of the script".into() } else { time(window.end) };
        let runs = args.runs;
        print::result(&format!("Measured from {start} to {end}. Runs per row: {runs}.\n"))?;
        print::result(&measurement.text())?;
    }

    let exit = report_failures(&measurement, window, &args.out)?;
    write(&measurement, &args.out)?;
    if !args.quiet {
        print::note(&format!("Wrote tables and plots to {}", args.out.display()));
    }
    Ok(exit)
}

fn bad_value(flag: &str, given: String, expected: String) -> CliError {
    CliError::BadValue { what: flag.to_owned(), given, expected }
}

/// Reads the base schedule, and resolves the parameters and the measured window.
fn prepare(systems: &[System], args: &MeasureArgs) -> Result<(Sweep, Window), CliError> {
    let text = args.file.as_deref().map_or_else(|| Ok(DEFAULT_SCHEDULE.to_owned()), files::read)?;
    let path = args.file.clone().unwrap_or_default();
    let is_script = text.lines().any(|line| line.split_whitespace().next() == Some("cluster"));
    let script = if is_script {
        let malformed = |why| CliError::Malformed { path: path.clone(), why };
        Some(measurable_script(&text).map_err(malformed)?)
    } else {
        None
    };

    let text = if is_script { DEFAULT_SCHEDULE } else { &text };
    let schedule = subject::parse_schedule(&path, text.as_bytes())?;
    if schedule.has_script() {
        let why = "this run begins with a script; measure the script itself".to_owned();
        return Err(CliError::Malformed { path, why });
    }
    subject::warn_of_misspellings(&path, &schedule);

    let time_of = |flag, text: &Option<String>| {
        text.as_deref().map(|text| resolve::duration_of(flag, text)).transpose()
    };
    let heals_at = schedule.heal_at_ns.min(schedule.plan.chaos_ns);
    let end = time_of("--duration", &args.duration)?.unwrap_or(heals_at);
    let deadline = resolve::duration_of("--deadline", &args.deadline)?;
    let mut base = Base::read(text.as_bytes(), end.saturating_add(deadline)).map_err(|_| {
        bad_value("--duration", time(end), "a shorter duration and deadline".into())
    })?;
    base.script = script;

    let system = resolve::system(systems, args.system.as_deref().or(base.system()))?;
    let fixed: Vec<_> =
        args.settings.iter().map(|text| resolve::setting(text)).collect::<Result<_, _>>()?;
    let without = resolve::rules(&args.without_oracle)?;
    let options = RunOptions { without, ..RunOptions::default() };
    let sweep = Sweep::new(base, systems, system, &fixed, args.sweep.clone(), options)?;

    let faults = sweep.points.iter().flat_map(|point| point.setup.fault_times());
    let warmup = faults.fold(if is_script { 0 } else { WARMUP_NS }, Ns::min);
    let start = time_of("--warmup", &args.warmup)?.unwrap_or(warmup);
    let end = if is_script && args.duration.is_none() { Ns::MAX } else { end };
    if start >= end {
        let expected = format!("a time after the end of --warmup, which is {}", time(start));
        return Err(bad_value("--duration", time(end), expected));
    }
    Ok((sweep, Window { start, end, deadline }))
}

/// Returns the script `text` with the default clients, unless it sets their number.
fn measurable_script(text: &str) -> Result<String, String> {
    const CLIENTS: &str = "work.clients";

    let scenario = Scenario::parse_simulated(text)?;
    if scripted::running_time(&scenario) == 0 {
        return Err("the script never lets the cluster run; add a command such as `run 10s`".into());
    }
    if scenario.setup.plan.iter().any(|(name, _)| name == CLIENTS) {
        return Ok(text.to_owned());
    }
    scripted::with_settings(text, &[Setting { path: CLIENTS.into(), value: "3".into() }])
}

/// Prints the warnings and the failed runs of each point, and saves the schedule of its first
/// failed run. Returns the exit code.
fn report_failures(
    measurement: &Measurement,
    window: Window,
    out: &Path,
) -> Result<Exit, CliError> {
    let sweep = &measurement.sweep;
    let mut exit = Exit::Clean;
    for (point, runs) in measurement.runs.iter().enumerate() {
        let mut name = sweep.describe(point);
        if !name.is_empty() {
            name.push_str(": ");
        }
        for warning in measurement.warnings(point, window) {
            print::note(&format!("raft-sim: warning: {name}{warning}"));
        }

        let failed: Vec<_> = runs.iter().filter(|run| run.has_failed()).collect();
        exit = failed.iter().map(|run| exit_of(&run.verdict)).fold(exit, Exit::worse);
        let Some(first) = failed.first() else { continue };

        let setup = &sweep.points[point].setup;
        let file = out.join(format!("failures/point-{}-seed-{}.json", point + 1, first.seed));
        files::write(&file, write_schedule(&setup.schedule(first.seed)).as_bytes())?;

        let (flag, system) = setup.system.flag();
        print::result(&format!(
            "\n{name}{} of {} runs failed. Seed {}: {}\n  {} explain {} {flag} {}{}",
            failed.len(),
            runs.len(),
            first.seed,
            story::verdict(&first.verdict),
            super::program(),
            quoted(&file.to_string_lossy()),
            quoted(system),
            setup.system.disabling_flags(&sweep.options),
        ))?;
    }
    Ok(exit)
}

fn write(measurement: &Measurement, out: &Path) -> Result<(), CliError> {
    let table = |name: &str, csv: csv::Result<Vec<u8>>| {
        files::write(&out.join(name), &csv.map_err(|error| CliError::Internal(error.to_string()))?)
    };
    table("summary.csv", measurement.summary_csv())?;
    table("runs.csv", measurement.runs_csv())?;
    table("samples.csv", measurement.samples_csv())?;

    for (at, metric) in measurement.metrics.iter().enumerate() {
        let plots = measurement.plots(at).map_err(CliError::Internal)?;
        for (ending, svg) in [".svg", "-cdf.svg"].into_iter().zip(plots) {
            files::write(&out.join(format!("{}{ending}", metric.name())), svg.as_bytes())?;
        }
    }
    Ok(())
}
