//! The command line: parse, resolve, run, exit code.
//!
//! A user's own binary is three lines: list the systems, call [`main`], and every
//! command is there. stdout carries results, stderr everything for people.
//!
//! | file | job |
//! | --- | --- |
//! | `args` | as typed |
//! | `resolve` | to settings |
//! | `print`, `progress`, `interrupt` | stdout, stderr, signals |
//! | `subject` | which run is meant: a file or a seed |
//! | one file a command | `run`, `fuzz`, `replay`, `look`, `branch`, `shrink`, `explain`, `diff`, `view`, `check`, `doctor`, `selftest`, `bench`, `zoo` |

#[doc(hidden)]
pub mod args;
mod bench;
mod branch;
mod check;
mod diff;
mod doctor;
mod explain;
mod export;
mod fuzz;
mod import;
#[doc(hidden)]
pub mod interrupt;
mod look;
mod merge;
#[doc(hidden)]
pub mod print;
#[doc(hidden)]
pub mod progress;
mod replay;
#[doc(hidden)]
pub mod resolve;
mod run;
mod selftest;
mod shrink;
mod subject;
mod view;
mod zoo;

#[doc(hidden)]
pub use crate::{error, exit};

use std::process::ExitCode;

use args::{Arguments, Command};
use clap::{ArgMatches, FromArgMatches};
use error::CliError;
use exit::Exit;

use crate::{fuzz::finding, host::Raft, pipe, system::System};

/// The `main` of a program for `R`. The systems have these names; the first is `R` as variant 0, the
/// next as 1, and so on.
#[must_use]
pub fn main_of<R: Raft>(names: &[&'static str]) -> ExitCode {
    let systems = names.iter().zip(0..).map(|(name, variant)| System::hosted::<R>(name, variant));
    main(&systems.collect::<Vec<_>>())
}

/// Runs the command in the process's arguments on `systems`, of which the first is the default.
#[must_use]
pub fn main(systems: &[System]) -> ExitCode {
    let report_error = |error: CliError| {
        print::note(&format!("raft-sim: {error}"));
        error.exit()
    };
    let ended = args::command().try_get_matches().and_then(|mut matches| {
        let mut systems = systems.to_vec();
        if let Some(command) = args::command_line(&matches) {
            match pipe::system(&command) {
                Ok(system) => systems.insert(0, system),
                Err(why) => {
                    return Ok(report_error(CliError::Malformed { path: command.into(), why }));
                }
            }
            finding::set_command_flag(&systems[0]);
            matches = args::command_with_default_system(systems[0].name).try_get_matches()?;
        }
        let arguments = Arguments::from_arg_matches(&matches)?;
        disable_rules(&mut systems, &matches);
        let listens = matches!(arguments.command, Command::Fuzz(_) | Command::Replay(_));
        if args::command_line(&matches).is_some() && !listens {
            interrupt::exit_on_first_signal();
        }
        Ok(dispatch(&systems, &arguments.command, &matches)?.unwrap_or_else(report_error))
    });
    pipe::end_all();
    let exit = ended.unwrap_or_else(|error| {
        // Help and version are no errors and go to stdout; clap knows.
        drop(error.print());
        if error.use_stderr() { Exit::Usage } else { Exit::Clean }
    });
    exit.into()
}

/// Runs `command`; the outer error is clap's, of a flag that stands beside the command's struct.
fn dispatch(
    systems: &[System],
    command: &Command,
    matches: &ArgMatches,
) -> Result<Result<Exit, CliError>, clap::Error> {
    Ok(match command {
        Command::Run(args) => run::run(systems, args),
        Command::Fuzz(args) => fuzz::run(systems, args, &args::more(matches)?),
        Command::Replay(args) => {
            let more: args::ReplayMore = args::more(matches)?;
            match more.branch {
                Some(event) => branch::run(systems, args, event),
                None if more.looks() => look::run(systems, args, &more),
                None => replay::run(systems, args),
            }
        }
        Command::Shrink(args) => shrink::run(systems, args),
        Command::Explain(args) => explain::run(systems, args),
        Command::Diff(args) => diff::run(systems, args),
        Command::View(args) => view::run(systems, args),
        Command::Export(args) => export::run(systems, args),
        Command::Import(args) => import::run(args),
        Command::Merge(args) => merge::run(args),
        Command::Check(args) => check::run(args),
        Command::Doctor(args) => doctor::run(systems, args),
        Command::Selftest(args) => selftest::run(args),
        Command::Bench(args) => bench::run(systems, args),
        Command::Zoo(args) => zoo::run(args),
        Command::Digest(args) => doctor::digests(systems, args),
    })
}

/// Disables the rules that `--without-oracle` names individually, in every system.
fn disable_rules(systems: &mut [System], matches: &ArgMatches) {
    let flag = matches
        .subcommand()
        .and_then(|(_, it)| it.try_get_many::<String>("without_oracle").ok()?);
    let rules = resolve::single_rules(flag.into_iter().flatten().map(String::as_str));
    systems.iter_mut().for_each(|system| *system = system.without_rules(&rules));
}

/// How this program was called, for commands to paste.
fn program() -> String {
    std::env::args().next().unwrap_or_else(|| "raft-sim".to_owned())
}
