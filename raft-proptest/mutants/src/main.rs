//! Plants bugs in a copy of the workspace, and checks that they are found.
//!
//! The tests of `raft-core` must find the [`mutation`]s, and the simulator must find the bugs of the
//! [`zoo`]. Both use [`plant`] to compile all their bugs into one program.

mod mutation;
mod plant;
mod zoo;

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, Subcommand};

/// The exit code if the bugs could not be tried. A bug that survives gives the code 1.
const EXIT_ERROR: u8 = 2;

/// Builds one copy of raft-core that contains all mutants, and runs the scenario scripts and unit
/// tests with one mutant active at a time.
///
/// Results are recorded as they arrive, so an interrupted run continues where it stopped.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(flatten)]
    mutation: mutation::Flags,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Builds one raft-sim that contains all bugs of the zoo, and fuzzes until each is found
    Zoo(zoo::Flags),
}

/// Returns the root of the workspace.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap_or(Path::new("."))
}

fn target() -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match &arguments.command {
        None => mutation::run(&arguments.mutation),
        Some(Command::Zoo(flags)) => zoo::run(flags),
    };

    result.unwrap_or_else(|error| {
        eprintln!("raft-mutants: {error:#}");
        ExitCode::from(EXIT_ERROR)
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        super::Arguments::command().debug_assert();
    }
}
