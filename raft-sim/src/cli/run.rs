//! The `run` command, which runs one seed and describes what happened.
//!
//! It is the quickest way to see what the simulator does to a cluster, or to inspect one seed of a
//! fuzz campaign.

use std::io::{IsTerminal, stdout};

use raft_json::{Value, json};

use crate::{
    cli::{
        args::RunArgs, error::CliError, exit::Exit, fuzz::publish::OutputErrors, print, resolve,
    },
    files,
    fuzz::{
        finding,
        guard::Crash,
        watched::{self, WatchedRun},
        window,
    },
    outcome::{Line, RunOptions, RunOutcome, Verdict},
    random::token::SeedToken,
    schedule::Schedule,
    story,
    system::System,
};

/// Executes the `run` command for a seed.
///
/// # Errors
/// Fails if an argument is invalid or the output cannot be written.
pub(super) fn run(systems: &[System], args: &RunArgs) -> Result<Exit, CliError> {
    let seed = resolve::seed(args.seed.as_deref())?;
    let recipe = resolve::recipe(systems, &args.plan, seed.profile.as_deref(), seed.number)?;
    if seed.random {
        print::note(&format!("seed: {}", seed.number));
    }

    let schedule = recipe.schedule(seed.number).map_err(|error| resolve::refused(&error))?;
    let run = simulate(&recipe.system, &schedule, args, &format!("seed {}", seed.number))?;

    let token = recipe
        .is_plain()
        .then(|| SeedToken { profile: recipe.profile.clone(), seed: seed.number }.to_string());
    let identity = json!({ "seed": seed.number, "token": token });
    let verdict = &run.outcome.verdict;
    publish(&recipe.system, &run, args, identity, &story::verdict(verdict), exit_of(verdict))
}

/// A finished run, with the options and the schedule that repeat it.
pub(super) struct FinishedRun {
    pub(super) outcome: Box<RunOutcome>,
    pub(super) options: RunOptions,
    schedule: Schedule,
}

/// Runs `schedule` and prints what happened. Messages call the run `name`.
pub(super) fn simulate(
    system: &System,
    schedule: &Schedule,
    args: &RunArgs,
    name: &str,
) -> Result<FinishedRun, CliError> {
    if let Some(out) = &args.out {
        files::can_be_folder(out)?;
    }

    let is_shown = !args.output.quiet || args.out.is_some();
    let options = RunOptions {
        without: resolve::rules(&args.plan.without_oracle)?,
        materialise: is_shown,
        ..RunOptions::default()
    };
    let execute = if is_shown || schedule.has_script() { window::last } else { watched::execute };
    let WatchedRun { outcome, crash } = execute(system, schedule, &options);
    if let Some(crash) = &crash {
        report_crash(crash, name)?;
    }

    let exit = exit_of(&outcome.verdict);
    let saved = outcome.materialised.as_ref().unwrap_or(schedule);
    if args.output.quiet {
        // A panic or hang has already been reported above.
        if exit != Exit::Clean && crash.is_none() && !args.output.json {
            let text = format!("{name}: {}", story::verdict(&outcome.verdict));
            print::result(&story::words::printable(&text))?;
        }
    } else {
        if args.verbose {
            let print = |line: &Line| {
                print::human(&story::words::printable(&story::event(line)), args.output.json)
            };
            if window::fits(&outcome) {
                outcome.trace.iter().try_for_each(print)?;
            } else {
                window::stream(system, schedule, &options).try_for_each(|line| print(&line))?;
            }
        }

        let width = print::width(stdout().is_terminal());
        let text = story::lines::wrapped(&story::tell(saved, &outcome), width);
        let text = story::words::printable(text.trim_end());
        print::human(&text, args.output.json)?;
    }
    Ok(FinishedRun { schedule: saved.clone(), outcome, options })
}

/// Prints the panic or hang of the run `name`. Fails if the simulator itself has panicked.
fn report_crash(crash: &Crash, name: &str) -> Result<(), CliError> {
    let Crash { file, line, message, node, .. } = crash;
    let location = format!("{}:{line}", file.display());
    if crash.is_ours() {
        return Err(CliError::Internal(format!("{message} ({location})")));
    }

    let failure =
        if crash.hangs() { "hangs".to_owned() } else { format!("panicked at {location}") };
    print::note(&format!("VIOLATION: the system {failure} ({name}, n{node}): {message}"));
    Ok(())
}

/// With `--json`, prints a report that starts with the fields of `identity`. With `--out`, writes
/// the files of the run. Returns `exit` unless writing fails.
pub(super) fn publish(
    system: &System,
    run: &FinishedRun,
    args: &RunArgs,
    identity: Value,
    verdict: &str,
    exit: Exit,
) -> Result<Exit, CliError> {
    let FinishedRun { outcome, options, schedule } = run;
    if args.output.json {
        let mut report = identity;
        report["system"] = json!(system.name);
        report["exit"] = exit.to_json();
        report["verdict"] = json!(verdict);
        report["digest"] = json!(format!("{:016x}", outcome.digest));
        report["stats"] = stats(outcome);
        print::result(&format!("{report:#}"))?;
    }

    // Write the files last, so that the result is printed even if writing fails.
    let mut output_errors = OutputErrors::default();
    if let Some(out) = &args.out {
        output_errors.record(finding::write_run(out, system, options, schedule, Some(outcome)));
    }
    Ok(output_errors.exit(exit))
}

/// Returns the exit code for the verdict of one run.
pub(super) const fn exit_of(verdict: &Verdict) -> Exit {
    match verdict {
        Verdict::Clean | Verdict::Excused(_) => Exit::Clean,
        Verdict::Violation(_) | Verdict::Panic { .. } => Exit::Violation,
        Verdict::Inconclusive(_) => Exit::Inconclusive,
        Verdict::Internal(_) => Exit::Internal,
    }
}

fn stats(outcome: &RunOutcome) -> Value {
    let named = outcome.stats.named();
    named.into_iter().map(|(name, count)| (name, Value::from(count))).collect()
}
