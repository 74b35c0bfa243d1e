//! The command line of the torture.

use std::process::ExitCode;

use clap::Parser;
use raft_torture::{Plan, torture};

/// The exit code if the torture could not run. A violation gives the code 1.
const EXIT_ERROR: u8 = 2;

fn main() -> ExitCode {
    torture(&Plan::parse()).unwrap_or_else(|error| {
        eprintln!("raft-torture: {error}");
        ExitCode::from(EXIT_ERROR)
    })
}
