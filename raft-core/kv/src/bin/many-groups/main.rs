//! A key space that is partitioned over many groups, and a benchmark of idle and busy groups.
//!
//! `table.rs` is the example. Without arguments, this program runs it on three hosts in one
//! process: it writes keys, restarts the hosts, reads the keys back, and spreads the leaders evenly
//! again.

mod bench;
mod table;

use std::{
    net::TcpListener,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use clap::{Parser, Subcommand};
use raft_runtime::{ClientConfig, Config, Role, Runtime};
use tokio::task::JoinSet;

use self::table::{Layout, Table};

const LAYOUT: Layout = Layout { partitions: 1_000, hosts: 3 };
const KEYS: u64 = 10_000;
/// The number of calls that are pending at the same time.
const CALLERS: usize = 256;
const TIMEOUT: Duration = Duration::from_secs(120);

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Runs a key space that is partitioned over 1,000 groups on three hosts.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Measures idle groups, failover and throughput with one process per host. Needs Linux.
    Bench(bench::Options),
    /// Runs one of three hosts until it receives a signal.
    Host {
        /// The number of partitions of a table to serve. May be repeated.
        #[arg(long)]
        partitions: Vec<u64>,
        #[command(flatten)]
        config: Box<Config>,
    },
}

fn main() -> Result<()> {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match Arguments::parse().command {
        None => executor.block_on(example(tempfile::tempdir()?.path())),
        Some(Command::Bench(options)) => executor.block_on(bench::run(options)),
        Some(Command::Host { partitions, config }) => {
            let host = Runtime::start(config.apply_inline(true))?;
            for partitions in partitions {
                Layout { partitions, ..LAYOUT }.serve(&host)?;
            }
            Ok(host.run_until_signal().wait()?)
        }
    }
}

async fn example(directory: &Path) -> Result<()> {
    let listeners = (0..LAYOUT.hosts).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<std::io::Result<Vec<_>>>()?;
    let addresses = listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>>>()?;
    let client = Runtime::connect_with(ClientConfig::new(&addresses).call_timeout(TIMEOUT))?;
    let table = Arc::new(Table::new(&client, LAYOUT)?);

    let began = Instant::now();
    let hosts = start_hosts(directory, &listeners, &addresses)?;
    for_each(&table, KEYS, |table, key| table.put(format!("key {key}"), key.to_string())).await?;
    report(&format!("wrote {KEYS} keys"), began, hosts).await?;

    let began = Instant::now();
    let hosts = start_hosts(directory, &listeners, &addresses)?;
    for_each(&table, KEYS, |table, key| {
        let read = table.get(format!("key {key}"));
        async move {
            let is_kept = read.await? == Some(key.to_string());
            if is_kept { Result::Ok(()) } else { Err(format!("key {key} is lost").into()) }
        }
    })
    .await?;
    for_each(&table, LAYOUT.partitions, Table::rebalance).await?;
    report("restarted, read all keys and rebalanced", began, hosts).await
}

fn start_hosts(
    directory: &Path,
    listeners: &[TcpListener],
    addresses: &[String],
) -> Result<Vec<Runtime>> {
    let mut hosts = Vec::new();
    for (id, listener) in (1_u64..).zip(listeners) {
        let config = Config::new()
            .id(id)
            .peers((1..).zip(addresses))
            .data(directory.join(format!("n{id}")))
            .listener(listener.try_clone()?);
        let host = Runtime::start(config)?;
        LAYOUT.serve(&host)?;
        hosts.push(host);
    }
    Ok(hosts)
}

/// Prints the number of partitions that each host leads, and shuts the hosts down.
async fn report(step: &str, began: Instant, hosts: Vec<Runtime>) -> Result<()> {
    let mut leaders = Vec::new();
    for host in &hosts {
        let groups = host.groups().await?;
        leaders.push(groups.iter().filter(|group| group.role == Some(Role::Leader)).count());
    }

    let Layout { partitions, hosts: count } = LAYOUT;
    let time = began.elapsed();
    println!("{partitions} groups on {count} hosts: {step} in {time:.1?}; leaders: {leaders:?}");

    for host in hosts {
        host.shutdown().await?;
    }
    Ok(())
}

/// Makes `call` for each number below `count`, with up to [`CALLERS`] calls pending.
async fn for_each<F, E>(table: &Arc<Table>, count: u64, call: fn(&Table, u64) -> F) -> Result<()>
where
    F: Future<Output = std::result::Result<(), E>> + Send + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let next = Arc::new(AtomicU64::new(0));
    let mut callers = JoinSet::new();

    for _ in 0..CALLERS {
        let table = Arc::clone(table);
        let next = Arc::clone(&next);
        callers.spawn(async move {
            let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            for number in numbers.take_while(|number| *number < count) {
                call(&table, number).await.map_err(Into::into)?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}
