//! `cargo zoo`: plants known bugs in a copy of the core and fuzzes until each is found.
//!
//! The naive system shows that each oracle can fire. The zoo shows that the simulator finds
//! realistic bugs in the code that we ship.

mod list;
mod program;
mod search;

use std::{ffi::OsString, num::NonZeroUsize, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use self::{list::Bug, program::Programs, search::Search};
use crate::{
    plant::{self, Patch},
    root, target,
};

/// The directory of the patch files, relative to the workspace root.
const DIRECTORY: &str = "raft-sim/zoo";

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The ids of patches, parts of ids, or `unseen` [default: all patches but the unseen ones]
    #[arg(value_name = "PATCH")]
    names: Vec<String>,
    /// Only check that every patch applies
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// Only build the program in which RAFT_PATCH selects a patch, and print its path
    #[arg(long, group = "mode", conflicts_with = "names")]
    build: bool,
    /// Print the results as JSON
    #[arg(long, group = "mode")]
    json: bool,
    /// The directory for the copy, its build and the findings; later runs reuse the build
    #[arg(long, value_name = "DIR", default_value_os_t = target().join("zoo"))]
    work: PathBuf,
    /// The number of threads for fuzzing [default: one per processor]
    #[arg(long, short, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Instead of fuzzing, run raft-sim with these arguments, and with one PATCH or none active
    #[arg(last = true, group = "mode")]
    arguments: Vec<OsString>,
}

pub(crate) fn run(flags: &Flags) -> Result<ExitCode> {
    let bugs = list::read(&root().join(DIRECTORY))?;
    let patches: Vec<Patch> = bugs.iter().map(Bug::patch).collect();
    let named = plant::select(&patches, &flags.names)?;
    ensure!(
        flags.arguments.is_empty() || named.len() <= 1,
        "only one patch can be active; choose one of {named:?}"
    );

    // All anchors are checked first, so that an outdated patch is reported before the long build.
    plant::check(&patches, root())?;
    if flags.dry_run {
        println!("{} patches apply", patches.len());
        return Ok(ExitCode::SUCCESS);
    }

    let programs = Programs::build(&flags.work, &patches)?;
    if flags.build {
        println!("{}", programs.without_bug().path.display());
        return Ok(ExitCode::SUCCESS);
    }
    if !flags.arguments.is_empty() {
        let patch = patches.iter().find(|patch| named.contains(&patch.id));
        return run_program(&programs, patch, &flags.arguments);
    }

    let is_selected =
        |bug: &&Bug| if named.is_empty() { bug.area.is_empty() } else { named.contains(&bug.id) };
    find_bugs(flags, &programs, bugs.iter().filter(is_selected).collect())
}

/// Runs `raft-sim` with `patch` active, and returns its exit code.
fn run_program(
    programs: &Programs,
    patch: Option<&Patch>,
    arguments: &[OsString],
) -> Result<ExitCode> {
    let program = match patch {
        Some(patch) => programs.with_bug(patch)?,
        None => programs.without_bug(),
    };

    let status = program.command().args(arguments).status().context("cannot start raft-sim")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    code.map(ExitCode::from).with_context(|| format!("raft-sim has ended with {status}"))
}

/// Searches for each of `bugs`, and succeeds if all are found.
fn find_bugs(flags: &Flags, programs: &Programs, mut bugs: Vec<&Bug>) -> Result<ExitCode> {
    // A further build is slow and may fail, so those bugs are last.
    bugs.sort_by_key(|bug| programs.needs_own_build(&bug.id));

    let mut outcomes = Vec::new();
    for bug in bugs {
        eprintln!("{} ({}): {}", bug.id, bug.origin, bug.about);
        let program = &programs.with_bug(&bug.patch())?;
        let out = &flags.work.join("out").join(&bug.id);
        let search = Search { bug, program, out, jobs: flags.jobs };
        let outcome = search.run().with_context(|| format!("fuzzing with `{}`", bug.id))?;

        if !flags.json {
            println!("{outcome}");
        }
        outcomes.push(outcome);
    }

    let survived = outcomes.iter().filter(|outcome| outcome.killed.is_none()).count();
    if flags.json {
        println!("{:#}", json!({ "patches": outcomes, "survived": survived }));
    } else {
        println!("{} patches, {survived} survived", outcomes.len());
    }
    Ok(if survived == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
