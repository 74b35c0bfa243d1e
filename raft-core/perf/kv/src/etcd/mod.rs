//! Compares this server with etcd or with another build of itself, and prints the tables of
//! `docs/reference/benchmarks.md`. Each system runs as three processes on this host and syncs every write.
//!
//! Sixteen callers share a connection to the leader, except over HTTP/1.1. Each has one request in
//! flight: a put of 256 bytes, or a linearizable read. The puts to this server are exactly-once writes in a session.

mod cluster;
mod grpc;
mod http;
mod load;
mod members;
mod tables;
mod usage;

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::Duration,
};

use raft_kv::commands::Trouble;
use tokio::task::LocalSet;

use self::{cluster::System, tables::Column};

/// The size of each cluster.
const SERVERS: usize = 3;
/// The longest wait for a leader.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Another program `kv` to measure in the same run, for example an earlier release
    #[arg(long)]
    other_kv: Option<PathBuf>,
    /// The program `etcd`, for example from Debian's package etcd-server
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Leave etcd out
    #[arg(long, conflicts_with = "etcd")]
    no_etcd: bool,
    /// The number of times that the systems take turns. The round with the median rate is printed
    #[arg(long, default_value = "1")]
    rounds: NonZeroUsize,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Skip the measurement of failovers
    #[arg(long)]
    no_failovers: bool,
}

pub(crate) fn run(kv: &Path, flags: &Flags) -> Result<(), Trouble> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, compare(kv, flags))
}

async fn compare(kv: &Path, flags: &Flags) -> Result<(), Trouble> {
    let mut columns = vec![
        Column { title: "raft-kv", system: System::Kv(kv) },
        Column { title: "raft-kv over HTTP", system: System::KvOverHttp(kv) },
    ];
    if let Some(other_kv) = &flags.other_kv {
        columns.push(Column { title: "the other kv", system: System::Kv(other_kv) });
    }
    if !flags.no_etcd {
        columns.push(Column { title: "etcd", system: System::Etcd(&flags.etcd) });
    }

    let duration = Duration::from_secs(flags.seconds);
    let rows = tables::compare_rates(&columns, flags.rounds, duration).await?;
    tables::print_costs(&columns, &rows)?;
    if !flags.no_failovers {
        tables::compare_failovers(&columns).await?;
    }
    Ok(())
}
