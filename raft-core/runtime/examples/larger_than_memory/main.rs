//! Measures a cluster whose state is larger than the memory of its processes.
//!
//! ```sh
//! cargo run --release -p raft-runtime --features redb --example larger_than_memory -- [MEGABYTES]
//! ```
//!
//! The program fills three servers on this host, kills and restarts them, adds a fourth, and adds a
//! fifth under load. It compares the fill with plain redb, and the additions with a local copy. It needs
//! Linux, uses the temporary directory (`TMPDIR`), and removes its data at the end.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this is a measurement")]

mod baseline;
mod load;
mod measurement;
mod process;
mod server;

use std::{env, time::Duration};

use raft_runtime::{DiskKv, DiskResult as Result, Handle, OnDisk};

type Kv = Handle<OnDisk<DiskKv>>;

const MEGABYTE: u64 = 1_000_000;
const DEFAULT_MEGABYTES: u64 = 1_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match &arguments[..] {
        [mode, database, flags @ ..] if mode == "serve" => server::run(database, flags),
        [] => measurement::run(DEFAULT_MEGABYTES),
        [megabytes] => measurement::run(megabytes.parse().or(Err("MEGABYTES must be a number"))?),
        _ => Err("usage: larger_than_memory [MEGABYTES]".into()),
    }
}
