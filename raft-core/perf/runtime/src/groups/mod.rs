//! A key space that is partitioned over many groups, and a benchmark of idle and busy groups.
//!
//! `table.rs` is the example. [`example`] runs it on three hosts in one process: it writes keys,
//! restarts the hosts, reads the keys back, and spreads the leaders evenly again.

pub(crate) mod bench;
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

use perf_common::{Result, listen};
use raft_runtime::{ClientConfig, Config, Role, Runtime};
use tokio::task::JoinSet;

use self::table::{Layout, Table};

const LAYOUT: Layout = Layout { partitions: 1_000, hosts: 3 };
const KEYS: u64 = 10_000;
/// The number of calls that are pending at the same time.
const CALLERS: usize = 256;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs one of three hosts until it receives a signal. It serves one table for each of `tables`,
/// which are numbers of partitions.
pub(crate) fn host(config: Config, tables: &[u64]) -> Result<()> {
    let host = Runtime::start(config)?;
    for &partitions in tables {
        Layout { partitions, ..LAYOUT }.serve(&host)?;
    }
    Ok(host.run_until_signal().wait()?)
}

pub(crate) async fn example(directory: &Path) -> Result<()> {
    let (listeners, addresses) = listen(LAYOUT.hosts as usize)?;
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
