//! Measures a cluster whose state is larger than the memory of its processes.
//!
//! The benchmark fills three servers on this host, kills and restarts them, adds a fourth, and adds a
//! fifth under load. It compares the fill with plain redb, and the additions with a local copy.

mod baseline;
mod load;
mod measurement;
mod process;
mod server;

use std::time::Duration;

use raft_runtime::{DiskKv, Handle, OnDisk};

pub(crate) use self::{measurement::run, server::serve};

type Kv = Handle<OnDisk<DiskKv>>;

const CALL_TIMEOUT: Duration = Duration::from_secs(120);
