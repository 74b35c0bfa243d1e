//! The benchmarks of `raft-runtime`.

mod groups;
mod larger_than_memory;
mod longest_wait;
mod open_loop;
mod services;

use std::path::PathBuf;

use clap::{Parser, value_parser};
use perf_common::Result;
use raft_runtime::Config;

const MEGABYTE: u64 = 1_000_000;

/// The benchmarks of raft-runtime. They keep their data in the temporary directory (TMPDIR).
#[derive(Parser)]
enum Command {
    /// Run the example of a key space that is partitioned over 1,000 groups
    Table,
    /// Measure idle groups, failover and throughput with one process per host
    Groups(groups::bench::Options),
    /// Measure the latency of writes that arrive at a steady rate
    OpenLoop(open_loop::Options),
    /// Measure how long a write waits while a cluster takes snapshots of a large state
    LongestWait {
        #[arg(value_parser = value_parser!(u8).range(1..=9))]
        servers: u8,
        #[arg(value_parser = value_parser!(u64).range(1..=1_000_000))]
        megabytes: u64,
    },
    /// Measure a cluster whose state is larger than the memory of its processes
    LargerThanMemory {
        #[arg(default_value_t = 1_000, value_parser = value_parser!(u64).range(1..=1_000_000))]
        megabytes: u64,
    },
    /// Measure idempotency keys, shared sessions, the feed, calendar deadlines and `create_group`
    Services,
    /// Run one host of `groups`
    #[command(hide = true)]
    Host {
        /// The number of partitions of a table to serve. May be repeated.
        #[arg(long)]
        partitions: Vec<u64>,
        #[command(flatten)]
        config: Box<Config>,
    },
    /// Run one server of `larger-than-memory`
    #[command(hide = true)]
    Serve {
        database: PathBuf,
        #[command(flatten)]
        config: Box<Config>,
    },
}

fn main() -> Result<()> {
    let executor = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    match Command::parse() {
        Command::Table => executor()?.block_on(groups::example(tempfile::tempdir()?.path())),
        Command::Groups(options) => executor()?.block_on(groups::bench::run(options)),
        Command::OpenLoop(options) => open_loop::run(options),
        Command::LongestWait { servers, megabytes } => {
            longest_wait::run(servers.into(), megabytes * MEGABYTE)
        }
        Command::LargerThanMemory { megabytes } => larger_than_memory::run(megabytes * MEGABYTE),
        Command::Services => executor()?.block_on(services::run()),
        Command::Host { partitions, config } => groups::host(*config, &partitions),
        Command::Serve { database, config } => larger_than_memory::serve(*config, &database),
    }
}
