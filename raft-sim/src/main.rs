//! The `raft-sim` binary, which runs the systems that ship with this package.

use std::process::ExitCode;

fn main() -> ExitCode {
    raft_sim::cli::main(&raft_sim::systems())
}
