//! The `run` command, which runs one seed and describes what happened.
//!
//! It is the quickest way to see what the simulator does to a cluster, or to inspect one seed of a
//! fuzz campaign.

use std::io::{IsTerminal, stdout};

use serde_json::json;

use crate::{
    cli::{
        args::RunArgs, error::CliError, exit::Exit, fuzz::publish::OutputErrors, print, resolve,
    },
    files,
    fuzz::{
        finding,
        watched::{self, WatchedRun},
    },
    outcome::{RunOptions, RunOutcome, Verdict},
    random::token::SeedToken,
    story,
    system::System,
};

/// Executes the `run` command.
///
/// # Errors
/// Fails if an argument is invalid or the output cannot be written.
pub(super) fn run(systems: &[System], args: &RunArgs) -> Result<Exit, CliError> {
    let seed = resolve::seed(args.seed.as_deref())?;
    let recipe = resolve::recipe(systems, &args.plan, seed.profile.as_deref(), seed.number)?;
    if let Some(out) = &args.out {
        files::can_be_folder(out)?;
    }
    if seed.random {
        print::note(&format!("seed: {}", seed.number));
    }
    let options = RunOptions {
        without: resolve::whole_oracles(&args.plan.without_oracle)?,
        trace: true,
        materialise: true,
        ..RunOptions::default()
    };
    let schedule = recipe.schedule(seed.number).map_err(|error| resolve::refused(&error))?;
    let WatchedRun { outcome, crash } = watched::ran(&recipe.system, &schedule, &options);
    if let Some(crash) = &crash {
        let place = format!("{}:{}", crash.file.display(), crash.line);
        if crash.is_ours() {
            return Err(CliError::Internal(format!("{} ({place})", crash.message)));
        }
        let what = if crash.hangs() { "hangs" } else { "panicked" };
        let place = if crash.hangs() { String::new() } else { format!(" at {place}") };
        let (seed, node, message) = (seed.number, crash.node, &crash.message);
        print::note(&format!(
            "VIOLATION: the system {what}{place} (seed {seed}, n{node}): {message}"
        ));
    }
    let exit = exit_of(&outcome.verdict);
    let kept = outcome.materialised.as_ref().unwrap_or(&schedule);
    if args.output.quiet {
        // A panic or hang has already been reported above.
        if exit != Exit::Clean && crash.is_none() && !args.output.json {
            let text = format!("seed {}: {}", seed.number, story::verdict(&outcome.verdict));
            print::result(&story::words::printable(&text))?;
        }
    } else {
        let mut text = String::new();
        if args.verbose {
            for line in &outcome.trace {
                text.push_str(&story::event(line));
                text.push('\n');
            }
        }
        let width = print::width(stdout().is_terminal());
        text.push_str(&story::lines::wrapped(&story::tell(kept, &outcome), width));
        let text = story::words::printable(text.trim_end());
        if args.output.json { print::note(&text) } else { print::result(&text)? }
    }
    if args.output.json {
        let token = recipe
            .is_plain()
            .then(|| SeedToken { profile: recipe.profile.clone(), seed: seed.number }.to_string());
        let value = json!({
            "seed": seed.number,
            "token": token,
            "system": recipe.system.name,
            "exit": { "code": exit.code(), "name": exit.name() },
            "verdict": story::verdict(&outcome.verdict),
            "digest": format!("{:016x}", outcome.digest),
            "stats": stats(&outcome),
        });
        print::result(&format!("{value:#}"))?;
    }
    // Write the files last, so that the result is printed even if writing fails.
    let mut output_errors = OutputErrors::default();
    if let Some(out) = &args.out {
        let (system, outcome) = (&recipe.system, Some(&*outcome));
        output_errors.record(finding::write_run(out, system, &options, kept, outcome));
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

fn stats(outcome: &RunOutcome) -> serde_json::Value {
    let named = outcome.stats.named();
    named.into_iter().map(|(name, count)| (name, serde_json::Value::from(count))).collect()
}
