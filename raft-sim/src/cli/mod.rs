//! The `raft-sim` command line.
//!
//! To get every command for your own Raft implementation, pass its systems to [`main`] or call
//! [`main_of`]. Results go to stdout, and progress and diagnostics go to stderr. `docs/reference/cli.md`
//! describes the commands and exit codes.
//!
//! | module | purpose |
//! | --- | --- |
//! | `args` | the arguments as typed |
//! | `environment`, `resolve` | validation of arguments and conversion to settings |
//! | `print`, `progress`, `interrupt` | output, progress display and signal handling |
//! | `subject` | selection of a run from a file or a seed |
//! | all others | one module per command or mode of a command, such as `fuzz` and `branch` |

#[doc(hidden)]
pub mod args;
mod branch;
#[cfg(feature = "check")]
mod check;
mod diff;
mod doctor;
mod environment;
mod explain;
#[cfg(feature = "lab")]
mod explore;
#[cfg(feature = "lab")]
mod export;
mod fuzz;
mod import;
mod inspect;
#[doc(hidden)]
pub mod interrupt;
#[cfg(feature = "lab")]
mod measure;
mod merge;
#[doc(hidden)]
pub mod print;
#[doc(hidden)]
pub mod progress;
mod replay;
#[doc(hidden)]
pub mod resolve;
mod run;
mod scenarios;
mod script;
mod selftest;
mod shrink;
mod subject;
mod view;

use std::process::ExitCode;

use args::Command;
use clap::FromArgMatches;

use crate::{
    error::{self, CliError},
    exit::{self, Exit},
    fuzz::finding,
    host::Raft,
    pipe,
    system::System,
};

/// Runs the command line for the Raft core `R`, and returns the exit code.
///
/// Each of `names` becomes one system. The first runs `R` as variant 0, the second as variant 1,
/// and so on.
pub fn main_of<R: Raft>(names: &[&'static str]) -> ExitCode {
    let systems = names.iter().zip(0..).map(|(name, variant)| System::hosted::<R>(name, variant));
    main(&systems.collect::<Vec<_>>())
}

/// Parses the process's arguments, runs the selected command, and returns the exit code. The first
/// of `systems` is the default for `--system`.
///
/// # Examples
///
/// ```no_run
/// fn main() -> std::process::ExitCode {
///     raft_sim::cli::main(&raft_sim::systems())
/// }
/// ```
pub fn main(systems: &[System]) -> ExitCode {
    let result = parse_and_run(systems.to_vec());
    pipe::end_all();

    let exit = result.unwrap_or_else(|error| {
        // clap returns `--help` and `--version` as errors, but prints them to stdout. Those exit
        // successfully.
        if !error.use_stderr() {
            drop(print::page(error.to_string().trim_end()));
            return Exit::Clean;
        }
        print::note(error.to_string().trim_end());
        Exit::Usage
    });
    exit.into()
}

/// Runs the command that the process's arguments select. Only clap's errors are returned, and all
/// others are printed.
fn parse_and_run(mut systems: Vec<System>) -> Result<Exit, clap::Error> {
    let mut matches = args::command().try_get_matches()?;
    args::check_built(&matches)?;
    if let Err(error) = environment::check_spelling(&matches) {
        return Ok(report_error(error));
    }

    if let Some(command) = args::command_line(&matches) {
        match pipe::system(&command) {
            Ok(system) => systems.insert(0, system),
            Err(why) => return Ok(report_error(CliError::Malformed { path: command.into(), why })),
        }
        finding::set_command_flag(&systems[0]);
        matches = args::command_with_default_system(systems[0].name).try_get_matches()?;
    }

    let handles_signals = matches!(matches.subcommand_name(), Some("fuzz" | "replay" | "shrink"));
    if args::command_line(&matches).is_some() && !handles_signals {
        interrupt::exit_on_first_signal();
    }
    Ok(dispatch(&systems, &Command::from_arg_matches(&matches)?).unwrap_or_else(report_error))
}

fn report_error(error: CliError) -> Exit {
    print::note(&format!("raft-sim: {error}"));
    error.exit()
}

fn dispatch(systems: &[System], command: &Command) -> Result<Exit, CliError> {
    match command {
        Command::Run(args) => match &args.script {
            Some(path) => script::run(systems, args, path, args.bless),
            None => run::run(systems, args),
        },
        Command::Fuzz(args) => fuzz::run(systems, args),
        Command::Replay(args) => match args.branch {
            Some(event) => branch::run(systems, args, event),
            None if args.looks() => inspect::run(systems, args),
            None => replay::run(systems, args),
        },
        Command::Scenarios(args) => scenarios::run(systems, args),
        Command::Shrink(args) => shrink::run(systems, args),
        Command::Explain(args) => explain::run(systems, args),
        Command::Diff(args) => diff::run(systems, args),
        Command::View(args) => view::run(systems, args),
        #[cfg(feature = "lab")]
        Command::Explore(args) => explore::run(systems, args),
        #[cfg(feature = "lab")]
        Command::Export(args) => export::run(systems, args),
        Command::Import(args) => import::run(args),
        #[cfg(feature = "lab")]
        Command::Measure(args) => measure::run(systems, args),
        Command::Merge(args) => merge::run(args),
        #[cfg(feature = "check")]
        Command::Check(args) => check::run(args),
        Command::Doctor(args) => doctor::run(systems, args),
        Command::Selftest(args) => selftest::run(args),
        Command::Digest(args) => doctor::digests(systems, args),
    }
}

/// Returns the name by which this program was invoked, for use in suggested commands.
fn program() -> String {
    std::env::args().next().unwrap_or_else(|| "raft-sim".to_owned())
}
