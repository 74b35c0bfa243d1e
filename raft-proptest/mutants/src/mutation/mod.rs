//! Mutation testing for `raft-core`.
//!
//! Each mutant breaks one rule of the protocol in one place. The scenario scripts run against it,
//! followed by the unit tests if no script fails. A mutant that survives points to a rule that no
//! test checks.

mod list;
mod report;
mod runner;
mod state;

use std::{num::NonZeroU32, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Result, ensure};

use self::{
    list::Mutant,
    runner::Runner,
    state::{Outcome, Record, State},
};
use crate::{
    plant::{self, Patch, Workspace, make_switchable},
    root, target,
};

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// A file of mutants, or a directory of such files
    #[arg(long, value_name = "PATH", default_value_os_t = root().join("raft-core/testdata/mutants"))]
    list: PathBuf,
    /// Test only the mutants with these areas, ids or parts of ids
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// The file in which results are recorded
    #[arg(long, value_name = "FILE", default_value_os_t = target().join("mutants.jsonl"))]
    state: PathBuf,
    /// The directory for the copy and its build
    #[arg(long, value_name = "DIR", default_value_os_t = target().join("mutants"))]
    work: PathBuf,
    /// The number of processors for the build
    #[arg(long, value_name = "N", default_value = "1")]
    jobs: NonZeroU32,
    /// The time after which a test program is considered to hang
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    limit: NonZeroU32,
    /// Skip the tests whose names contain one of these words
    #[arg(long, value_name = "WORD", value_delimiter = ',')]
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
}

/// Succeeds if every selected mutant is killed or has a documented reason to survive.
pub(crate) fn run(flags: &Flags) -> Result<ExitCode> {
    let mutants = list::read(&flags.list)?;
    list::check(&mutants, root())?;
    let patches: Vec<Patch> = mutants.iter().map(Mutant::patch).collect();
    let named = plant::select(&patches, &flags.only)?;
    let is_selected = |mutant: &&Mutant| flags.only.is_empty() || named.contains(&mutant.id);
    let selected: Vec<&Mutant> = mutants.iter().filter(is_selected).collect();

    let mut state = State::read(&flags.state)?;
    if !flags.report {
        test_mutants(flags, &patches, &selected, &mut state)?;
    }

    let results: Vec<_> =
        selected.iter().map(|mutant| (*mutant, state.record_of(mutant, root()))).collect();
    let scripts = report::scripts(root())?;
    print!("{}", report::render(&results, &scripts, flags.only.is_empty()));

    let has_gap = results.iter().any(|(mutant, record)| report::is_unexplained(mutant, *record));
    Ok(if has_gap { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn test_mutants(
    flags: &Flags,
    patches: &[Patch],
    selected: &[&Mutant],
    state: &mut State,
) -> Result<()> {
    let is_due = |mutant: &&Mutant| {
        let Some(record) = state.record_of(mutant, root()) else { return true };
        flags.again || (flags.retry && record.outcome == Outcome::Survived)
    };
    let due: Vec<&Mutant> = selected.iter().copied().filter(is_due).collect();
    if due.is_empty() {
        return Ok(());
    }

    // The sources are read before the build because they may be edited while the tests run.
    let sources = due.iter().map(|mutant| plant::read(&root().join(&mutant.file)));
    let sources = sources.collect::<Result<Vec<String>>>()?;

    let workspace = Workspace::new(root(), &flags.work)?;
    let left_out = make_switchable(&workspace, patches)?;
    let limit = Duration::from_secs(flags.limit.get().into());
    let runner = Runner::build(&workspace, flags.jobs, limit, &flags.skip)?;

    let (outcome, failed) = runner.test(None)?;
    ensure!(outcome == Outcome::Survived, "these tests fail without any mutant: {failed:?}");

    for (number, (mutant, source)) in (1..).zip(due.iter().zip(sources)) {
        let (outcome, failed) = match left_out.get(&mutant.id) {
            None => runner.test(Some(&mutant.id))?,
            Some(reason) => {
                eprintln!("{reason}");
                (Outcome::DoesNotCompile, Vec::new())
            }
        };

        let Mutant { area, id, .. } = mutant;
        eprintln!("{number}/{} {area} {id}: {outcome} ({} failed)", due.len(), failed.len());
        state.add(Record::new(mutant, &source, outcome, failed))?;
    }
    Ok(())
}
