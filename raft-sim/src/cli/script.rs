//! `run SCRIPT`, which runs a scenario script, and the check of the script in `fuzz --from`.

mod comparison;

use std::{borrow::Cow, path::Path};

use raft_cluster::script::Scenario;
use raft_json::{Value, json};

pub(super) use self::comparison::Comparison;
use crate::{
    cli::{
        args::RunArgs, error::CliError, exit::Exit, fuzz::publish::OutputErrors, print, resolve,
        run,
    },
    files,
    fuzz::{
        recipe::Setting,
        scripted::{self, ScriptedRun},
        window,
    },
    outcome::{Line, RunOptions, RunOutcome, Verdict},
    script::output,
    story::{self, words::printable},
    system::System,
    units::Ns,
};

/// The shortest election timeout with which a run can continue after its script. The delays of
/// messages and writes are generated for timeouts of 100 ms or more.
const CONTINUED_ELECTION_MIN_NS: Ns = 1_000_000;

/// A script that a system is able to run.
pub(super) struct LoadedScript {
    /// The script without overrides.
    file: Scenario,
    pub(super) run: ScriptedRun,
    /// Whether the expected output has only lines that every system prints.
    has_portable_output: bool,
    /// Whether the test runner of `raft-core` should print the expected output.
    fits_test_runner: bool,
}

impl LoadedScript {
    /// Fails if the script `text` is invalid, or has a step that `system` cannot perform.
    pub(super) fn new(text: &str, overrides: &[Setting], system: &System) -> Result<Self, String> {
        let written = Scenario::parse_simulated(text)?;
        let has_portable_output = written.needs_simulator();

        // A seed tells the simulator that no test runner will print the details of raft-core.
        let mut overrides = overrides.to_vec();
        if !overrides.is_empty() && !has_portable_output {
            overrides.insert(0, scripted::seed(0));
        }

        Ok(Self {
            file: written,
            run: ScriptedRun::new(&scripted::with_settings(text, &overrides)?, system)?,
            has_portable_output,
            fits_test_runner: !has_portable_output && overrides.is_empty(),
        })
    }

    /// Runs the script with all oracles, and prints nothing.
    fn rehearse(&self, system: &System) -> Box<RunOutcome> {
        window::first(system, &self.run.schedule, &RunOptions::default()).outcome
    }

    /// Returns the trace lines that show the commands of the run with `options` and `outcome`.
    fn transcript<'a>(
        &self,
        system: &System,
        options: &RunOptions,
        outcome: &'a RunOutcome,
    ) -> Cow<'a, [Line]> {
        if window::fits(outcome) {
            return Cow::Borrowed(&outcome.trace);
        }
        window::stream(system, &self.run.schedule, options).filter(output::is_of_command).collect()
    }

    /// Describes the first command that turns out to need the test runner.
    fn unsimulated(&self, system: &System) -> Option<String> {
        let outcome = self.rehearse(system);
        let lines = self.transcript(system, &RunOptions::default(), &outcome);
        let performed = output::performed(&self.run.scenario, &lines);
        performed.iter().find(|done| done.is_unsimulated)?.failed.map(str::to_owned)
    }
}

fn read(path: &Path) -> Result<String, CliError> {
    let text = files::read(path)?;
    if text.trim_start().starts_with('{') {
        return Err(malformed(path, "this is JSON, not a script; run a schedule with `replay`"));
    }
    Ok(text)
}

fn malformed(path: &Path, why: &str) -> CliError {
    CliError::Malformed { path: path.to_owned(), why: printable(why).to_string() }
}

/// Returns the arguments of `cluster` that the values of `--seed` and `--set` stand for.
pub(super) fn overrides(seed: Option<&str>, settings: &[String]) -> Result<Vec<Setting>, CliError> {
    let mut all: Vec<_> =
        settings.iter().map(|text| resolve::setting(text)).collect::<Result<_, _>>()?;
    if seed.is_some() {
        let seed = resolve::seed(seed)?;
        if seed.random {
            print::note(&format!("seed: {}", seed.number));
        }
        all.push(scripted::seed(seed.number));
    }
    Ok(all)
}

/// Returns the text of the script at `path`, from whose end runs of `system` are to continue. Warns
/// if its output differs. A violation is no error here, because the runs will report it.
///
/// # Errors
/// Fails if the script is invalid, or `system` does not follow it to its end.
pub(super) fn starting_point(path: &Path, system: &System) -> Result<String, CliError> {
    let text = read(path)?;
    let script = LoadedScript::new(&text, &[], system).map_err(|why| malformed(path, &why))?;
    let scenario = &script.run.scenario;
    if let Some((field, _)) = scenario.setup.plan.first() {
        let why = format!("each seed has its own plan; move `{field}` from the script to --set");
        return Err(malformed(path, &why));
    }

    let outcome = script.rehearse(system);
    let lines = script.transcript(system, &RunOptions::default(), &outcome);
    let performed = output::performed(scenario, &lines);
    if let Some(why) = performed.iter().find_map(|done| done.failed) {
        return Err(malformed(path, why));
    }

    let election_ns = scenario.setup.options.election_min_ns;
    if outcome.verdict == Verdict::Clean && election_ns < CONTINUED_ELECTION_MIN_NS {
        let why = format!(
            "election-min={election_ns}ns is too short for the delays that follow the script; use \
             1ms or more"
        );
        return Err(malformed(path, &why));
    }

    let comparison = Comparison::of_run(system, &script, &outcome.verdict, &performed, None)?;
    if let Some(why) = &comparison.failed {
        return Err(malformed(path, why));
    }
    for difference in comparison.differences {
        print::note(&printable(&format!("OUTPUT DIFFERS: {}, {difference}", path.display())));
    }
    Ok(text)
}

/// Executes `run SCRIPT`.
///
/// # Errors
/// Fails if an argument or the script is invalid, or the output cannot be written.
pub(super) fn run(
    systems: &[System],
    args: &RunArgs,
    path: &Path,
    bless: bool,
) -> Result<Exit, CliError> {
    let system = resolve::system(systems, args.plan.system.as_deref())?;
    if bless && !system.is_core() {
        return Err(CliError::BadValue {
            what: "--system".to_owned(),
            given: system.name.to_owned(),
            expected: "`core` with --bless, because the expected output describes raft-core".into(),
        });
    }

    let text = read(path)?;
    let overrides = overrides(args.seed.as_deref(), &args.plan.settings)?;
    let file = Scenario::parse(&text).map_err(|why| malformed(path, &why))?;
    let job = Job { system, args, path, bless: bless.then_some(path) };

    let has_test_runner = system.is_core() && overrides.is_empty();
    if has_test_runner && let Some(why) = file.unsimulated() {
        return job.on_test_runner(&file, &why);
    }

    let script =
        LoadedScript::new(&text, &overrides, &system).map_err(|why| malformed(path, &why))?;
    if has_test_runner
        && script.fits_test_runner
        && let Some(why) =
            script.unsimulated(&system.without_rules(&resolve::rules(&args.plan.without_oracle)?))
    {
        return job.on_test_runner(&file, &why);
    }
    job.in_simulator(&script)
}

/// One call of `run SCRIPT`.
struct Job<'a> {
    system: System,
    args: &'a RunArgs,
    path: &'a Path,
    bless: Option<&'a Path>,
}

impl Job<'_> {
    fn in_simulator(&self, script: &LoadedScript) -> Result<Exit, CliError> {
        let ScriptedRun { scenario, schedule } = &script.run;
        let finished =
            run::simulate(&self.system, schedule, self.args, &self.path.to_string_lossy())?;

        let verdict = &finished.outcome.verdict;
        let lines = script.transcript(&self.system, &finished.options, &finished.outcome);
        let performed = output::performed(scenario, &lines);
        let comparison = Comparison::of_run(&self.system, script, verdict, &performed, self.bless)?;

        let failed = performed.iter().filter_map(|done| done.failed).collect();
        let extent = format!("ran {} of {} commands", performed.len(), scenario.commands.len());
        let identity = self.report(&comparison, failed, &extent)?;

        let exit = comparison.exit(run::exit_of(verdict));
        let sentence = match comparison.failure() {
            Some(failure) if exit != run::exit_of(verdict) => failure,
            _ => story::verdict(verdict),
        };
        let exit = run::publish(&self.system, &finished, self.args, identity, &sentence, exit)?;

        let mut output_errors = OutputErrors::default();
        if let Some(out) = &self.args.out {
            output_errors.record(comparison.add_to_story(out));
        }
        Ok(output_errors.exit(exit))
    }

    /// Runs a script that the simulator cannot perform for the reason `why`.
    fn on_test_runner(&self, file: &Scenario, why: &str) -> Result<Exit, CliError> {
        if self.args.out.is_some() || !self.args.plan.without_oracle.is_empty() {
            let why = format!("{why}, and it has neither --out nor --without-oracle");
            return Err(malformed(self.path, &why));
        }

        let mut comparison =
            Comparison::of_test_runner(file, self.bless, |failure| failure.error.rule.is_none())?;
        comparison.uncompared.push(why.to_owned());
        let extent = "ran on the test runner, which checks fewer rules and writes no trace";
        let mut report = self.report(&comparison, Vec::new(), extent)?;

        let exit = comparison.exit(Exit::Clean);
        if self.args.output.json {
            let passed = || format!("{extent}; {}", comparison.summary);
            report["system"] = json!(self.system.name);
            report["exit"] = exit.to_json();
            report["verdict"] = json!(comparison.failure().unwrap_or_else(passed));
            print::result(&format!("{report:#}"))?;
        }
        Ok(exit)
    }

    /// Prints the result of the comparison, and returns it as the start of a JSON report.
    fn report<'a>(
        &self,
        comparison: &'a Comparison,
        mut failed: Vec<&'a str>,
        extent: &str,
    ) -> Result<Value, CliError> {
        let name = self.path.to_string_lossy();
        let output = &self.args.output;
        if let Some(why) = &comparison.failed {
            failed.push(why.as_str());
        }

        let mut lines = Vec::new();
        if !output.quiet {
            lines.push(String::new());
            lines.extend(comparison.uncompared.clone());
        }
        lines.extend(failed.iter().map(|why| format!("NOT PERFORMED: {name}, {why}")));
        lines.extend(
            comparison
                .differences
                .iter()
                .map(|difference| format!("OUTPUT DIFFERS: {name}, {difference}")),
        );
        if !output.quiet {
            lines.push(format!("{name}: {extent}; {}.", comparison.summary));
        }

        if !lines.is_empty() {
            print::human(&printable(&lines.join("\n")), output.json)?;
        }
        Ok(
            json!({ "script": name, "not_performed": failed, "differences": comparison.differences }),
        )
    }
}
