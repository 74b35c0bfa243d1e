//! Compares this server with etcd or with another build of itself, and prints the tables of
//! `docs/reference/benchmarks.md`. Each system runs as three processes on this host and syncs every write.
//!
//! Sixteen callers share a connection to the leader. Each has one request in flight: a put of 256
//! bytes, or a linearizable read. The puts to this server are exactly-once writes in a session.

mod cluster;
mod etcd;
mod grpc;
mod load;
mod tables;
mod usage;

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use clap::Parser;
use raft_kv::commands::Trouble;
use tokio::task::LocalSet;

use self::{cluster::System, tables::Column};

/// The size of each cluster.
const SERVERS: usize = 3;
/// The longest wait for a leader, or for a server's metrics.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Compares this server with etcd, or with another build of itself.
#[derive(Parser)]
struct Arguments {
    /// The program `kv`, built with the same settings as this one
    #[arg(long)]
    kv: Option<PathBuf>,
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

fn main() -> Result<(), Trouble> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, compare(&arguments))
}

async fn compare(arguments: &Arguments) -> Result<(), Trouble> {
    let kv = arguments.kv.clone().unwrap_or(std::env::current_exe()?.with_file_name("kv"));
    let mut columns = vec![Column { title: "raft-kv", system: System::Kv(&kv) }];
    if let Some(other_kv) = &arguments.other_kv {
        columns.push(Column { title: "the other kv", system: System::Kv(other_kv) });
    }
    if !arguments.no_etcd {
        columns.push(Column { title: "etcd", system: System::Etcd(&arguments.etcd) });
    }

    let duration = Duration::from_secs(arguments.seconds);
    let rows = tables::compare_rates(&columns, arguments.rounds, duration).await?;
    tables::print_costs(&columns, &rows)?;
    if !arguments.no_failovers {
        tables::compare_failovers(&columns).await?;
    }
    Ok(())
}
