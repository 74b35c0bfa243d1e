//! Mutation testing for `raft-core`. Run `cargo run -p raft-mutants -- --help` for the options.
//!
//! Each mutant breaks one rule of the protocol in one place. The scenario scripts run against it,
//! followed by the unit tests if no script fails. A mutant that survives points to a rule that no
//! test checks.

mod list;
mod report;
mod runner;
mod state;

use std::{
    env, fs,
    num::NonZeroU32,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use clap::Parser;
use list::{List, Mutant};
use raft_patch::{Workspace, make_switchable};
use runner::Runner;
use state::{Outcome, Record, State};

/// Builds one copy of raft-core that contains all mutants, and runs the scenario scripts and unit
/// tests with one mutant active at a time.
///
/// Results are recorded as they arrive, so an interrupted run continues where it stopped.
#[derive(Parser)]
struct Args {
    /// A file of mutants, or a directory of such files
    #[arg(long, value_name = "PATH", default_value_os_t = root().join("raft-core/testdata/mutants"))]
    list: PathBuf,
    /// Test only the mutants with these areas or ids
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// The file in which results are recorded
    #[arg(long, value_name = "FILE", default_value_os_t = target().join("mutants.jsonl"))]
    state: PathBuf,
    /// The directory for the copy and its build
    #[arg(long, value_name = "DIR", default_value_os_t = target().join("mutants"))]
    scratch: PathBuf,
    /// The number of processors for the build
    #[arg(long, value_name = "N", default_value = "1")]
    jobs: NonZeroU32,
    /// The time after which a test program is considered to hang
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    limit: NonZeroU32,
    /// Skip the tests whose names contain one of these words
    #[arg(long, value_name = "WORD", value_delimiter = ',', conflicts_with = "markdown")]
    skip: Vec<String>,
    /// Also test the mutants that already have a result
    #[arg(long)]
    again: bool,
    /// Also test the mutants that survived an earlier run
    #[arg(long)]
    retry: bool,
    /// Print the recorded results without running any test
    #[arg(long)]
    report: bool,
    /// Also write the report to this Markdown file
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

/// Returns the root of the workspace.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap_or(Path::new("."))
}

fn target() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Returns whether every selected mutant was killed or has a documented reason to survive.
fn run(args: &Args) -> Result<bool, String> {
    let list = List::read(&args.list)?;
    list.check(root())?;
    let selected = select(args, &list)?;

    let mut state = State::read(&args.state)?;
    if !args.report {
        test_mutants(args, &list, &selected, &mut state)?;
    }

    let results: Vec<_> =
        selected.iter().map(|mutant| (*mutant, state.record_of(mutant, root()))).collect();
    let scripts = report::scripts(root())?;
    print!("{}", report::plain(&results, &scripts, args.only.is_empty()));
    if let Some(path) = &args.markdown {
        let page = report::markdown(&results, &scripts);
        fs::write(path, page).map_err(|error| format!("{}: {error}", path.display()))?;
    }

    Ok(!results.iter().any(|(mutant, record)| report::is_unexplained(mutant, *record)))
}

/// Returns the mutants that `--only` names, or all mutants without that option.
fn select<'a>(args: &Args, list: &'a List) -> Result<Vec<&'a Mutant>, String> {
    let is_named = |mutant: &Mutant, name: &String| *name == mutant.area || *name == mutant.id;
    for name in &args.only {
        if !list.mutants.iter().any(|mutant| is_named(mutant, name)) {
            let path = args.list.display();
            return Err(format!("`{name}` is neither an area nor a mutant in {path}"));
        }
    }

    let is_selected = |mutant: &&Mutant| {
        args.only.is_empty() || args.only.iter().any(|name| is_named(mutant, name))
    };
    Ok(list.mutants.iter().filter(is_selected).collect())
}

fn test_mutants(
    args: &Args,
    list: &List,
    selected: &[&Mutant],
    state: &mut State,
) -> Result<(), String> {
    let is_due = |mutant: &&Mutant| {
        let Some(record) = state.record_of(mutant, root()) else { return true };
        args.again || (args.retry && record.outcome == Outcome::Survived)
    };
    let due: Vec<&Mutant> = selected.iter().copied().filter(is_due).collect();
    if due.is_empty() {
        return Ok(());
    }

    // The sources are read before the build because they may be edited while the tests run.
    let sources = due.iter().map(|mutant| list::read(&root().join(&mutant.file)));
    let sources = sources.collect::<Result<Vec<String>, String>>()?;

    eprintln!("building one copy with {} mutants", list.mutants.len());
    let scratch = std::path::absolute(&args.scratch).map_err(|error| error.to_string())?;
    let workspace = Workspace::new(root(), &scratch);
    let patches: Vec<_> = list.mutants.iter().map(Mutant::patch).collect();
    let compiled = make_switchable(&workspace, &patches).map_err(|error| error.to_string())?;
    let limit = Duration::from_secs(args.limit.get().into());
    let runner = Runner::build(&workspace, args.jobs, limit, &args.skip)?;

    let (outcome, failed) = runner.test(None)?;
    if outcome != Outcome::Survived {
        return Err(format!("these tests fail without any mutant: {}", failed.join(", ")));
    }

    for (number, (mutant, source)) in (1..).zip(due.iter().zip(sources)) {
        let (outcome, failed) = if compiled.contains(&mutant.id) {
            runner.test(Some(&mutant.id))?
        } else {
            (Outcome::DoesNotCompile, Vec::new())
        };

        let Mutant { area, id, .. } = mutant;
        eprintln!("{number}/{} {area} {id}: {outcome} ({} failed)", due.len(), failed.len());
        state.add(Record::new(mutant, &source, outcome, failed))?;
    }
    Ok(())
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("raft-mutants: {error}");
            ExitCode::from(2)
        }
    }
}
