//! The benchmarks of the key-value server.

mod etcd;
mod footprint;
mod soak;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use raft_kv::commands::Trouble;

/// The place where `cargo build --release -p raft-kv` puts the server in this workspace.
const DEFAULT_KV: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/release/kv");

/// The benchmarks of the key-value server.
#[derive(Parser)]
struct Arguments {
    /// The program `kv`
    #[arg(long, global = true, default_value = DEFAULT_KV)]
    kv: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Compare the server with etcd, or with another build of itself
    Etcd(etcd::Flags),
    /// Measure the memory, bytes written and restart time of a server with a large state
    Footprint(footprint::Plan),
    /// Follow the memory of three servers under many writes and watchers
    Soak(soak::Plan),
}

fn main() -> Result<ExitCode, Trouble> {
    let Arguments { kv, command } = Arguments::parse();
    if !kv.is_file() {
        let advice =
            "run `cargo build --release -p raft-kv` at the top of the repository, or use --kv";
        return Err(format!("there is no program {}; {advice}", kv.display()).into());
    }

    match command {
        Command::Etcd(flags) => etcd::run(&kv, &flags)?,
        Command::Footprint(plan) => footprint::run(&kv, &plan)?,
        Command::Soak(plan) => return soak::run(&kv, &plan),
    }
    Ok(ExitCode::SUCCESS)
}
