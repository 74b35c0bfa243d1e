//! Measures many groups on three hosts, each in a process of its own, with fsync on.

use std::{
    fmt,
    process::{Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use perf_common::{Latencies, Process, Result, fetch_metric, free_addresses, usage};
use raft_runtime::{ClientConfig, Runtime};
use tempfile::TempDir;
use tokio::{task::JoinSet, time::sleep};

use super::{
    LAYOUT, TIMEOUT, for_each,
    table::{Layout, Table},
};

/// The time to live of the client's sessions in the two measurements. A session is closed after a
/// quarter of it without a write, and its group can then go idle.
const IDLING_TTL: Duration = Duration::from_secs(4);
const THROUGHPUT_TTL: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const VALUE_BYTES: usize = 64;

#[derive(clap::Args)]
pub struct Options {
    /// The numbers of groups for which to measure idling, start-up and failover.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "1000,10000")]
    groups: Vec<u64>,
    /// The numbers of concurrent writers with which to compare 1 group and 1,000 groups.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = "16,256,4096")]
    writers: Vec<u64>,
    /// The duration of each measurement of idling or throughput, in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// Three hosts that serve tables with the given numbers of partitions.
struct Hosts {
    addresses: Vec<String>,
    children: Vec<Option<Process>>,
    tables: Vec<u64>,
    /// Declared last, so that the hosts stop before their data is removed.
    directory: TempDir,
}

/// The state of the groups on the running hosts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Activity {
    AllIdle,
    SomeAwake,
}

/// The wall time of a step, and the processor time of the busiest host.
struct Cost {
    wall: Duration,
    processor: Duration,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.2} s (processor: {:.2} s)",
            self.wall.as_secs_f64(),
            self.processor.as_secs_f64()
        )
    }
}

impl Hosts {
    fn new(tables: &[u64]) -> Result<Self> {
        let addresses = free_addresses(LAYOUT.hosts as usize)?;
        let children = addresses.iter().map(|_| None).collect();
        Ok(Self { addresses, children, tables: tables.into(), directory: TempDir::new()? })
    }

    /// Starts the hosts that are down.
    fn start(&mut self) -> Result<()> {
        let peers: Vec<_> =
            (1..).zip(&self.addresses).map(|(id, at)| format!("{id}={at}")).collect();
        for (id, child) in (1..).zip(&mut self.children).filter(|(_, child)| child.is_none()) {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["host", "--id", &id.to_string(), "--peers", &peers.join(",")]);
            command.arg("--data").arg(self.directory.path().join(format!("n{id}")));
            command.args(self.tables.iter().map(|partitions| format!("--partitions={partitions}")));
            *child = Some(Process::spawn(command.stderr(Stdio::null()))?);
        }
        Ok(())
    }

    fn kill(&mut self, host: usize) {
        self.children[host] = None;
    }

    fn kill_all(&mut self) {
        self.children.fill_with(|| None);
    }

    fn table(&self, partitions: u64, session_ttl: Duration) -> Result<Arc<Table>> {
        let config = ClientConfig::new(&self.addresses).call_timeout(TIMEOUT);
        let client = Runtime::connect_with(config.session_ttl(session_ttl))?;
        Ok(Arc::new(Table::new(&client, Layout { partitions, ..LAYOUT })?))
    }

    /// Returns the processor time of each host, which is 0 while the host is down.
    fn processor_times(&self) -> Vec<Duration> {
        let of_host =
            |host: &Option<Process>| usage::time_of_live_threads(host.as_ref()?.id()).ok();
        self.children.iter().map(|host| of_host(host).unwrap_or_default()).collect()
    }

    /// Returns the resident memory of the largest host, in KiB.
    fn memory(&self) -> Result<u64> {
        let mut largest = 0;
        for host in self.children.iter().flatten() {
            largest = usage::resident_bytes(host.id())?.max(largest);
        }
        Ok(largest / 1_024)
    }

    async fn measure(&self, step: impl Future<Output = Result<()>>) -> Result<Cost> {
        let began = Instant::now();
        let before = self.processor_times();
        step.await?;

        let used = self.processor_times().into_iter().zip(before).map(|(a, b)| a.saturating_sub(b));
        Ok(Cost { wall: began.elapsed(), processor: used.max().unwrap_or_default() })
    }

    async fn until_idle(&self) -> Result<()> {
        self.until(Activity::AllIdle).await
    }

    async fn until(&self, expected: Activity) -> Result<()> {
        let began = Instant::now();
        let total = self.tables.iter().sum();
        let running =
            || self.addresses.iter().zip(&self.children).filter(|(_, child)| child.is_some());

        let activity = || {
            let are_all_idle = running().all(|(address, _)| idle_groups(address) == Some(total));
            if are_all_idle { Activity::AllIdle } else { Activity::SomeAwake }
        };

        while activity() != expected {
            if began.elapsed() > TIMEOUT {
                let counts: Vec<_> = running().map(|(address, _)| idle_groups(address)).collect();
                return Err(
                    format!("after {TIMEOUT:?}, {counts:?} of {total} groups are idle").into()
                );
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

fn idle_groups(address: &str) -> Option<u64> {
    fetch_metric(address, "raft_idle_groups").ok().map(|count| count as u64)
}

async fn write_to_all(table: &Arc<Table>) -> Result<()> {
    for_each(table, table.partitions.len() as u64, |table, partition| {
        table.partitions[partition as usize].write(("key".into(), "value".into()))
    })
    .await
}

pub async fn run(options: Options) -> Result<()> {
    let period = Duration::from_secs(options.seconds);
    for groups in options.groups.into_iter().filter(|groups| *groups > 0) {
        measure_idling(groups, period).await?;
    }
    if !options.writers.is_empty() {
        measure_throughput(&options.writers, period).await?;
    }
    Ok(())
}

async fn measure_idling(groups: u64, period: Duration) -> Result<()> {
    let mut empty = Hosts::new(&[])?;
    empty.start()?;
    empty.until_idle().await?;
    let base_memory = empty.memory()?;
    drop(empty);

    println!("{groups} groups on each of three hosts");
    let mut hosts = Hosts::new(&[groups])?;
    hosts.start()?;
    println!("  created and idle:                {}", hosts.measure(hosts.until_idle()).await?);
    let table = hosts.table(groups, IDLING_TTL)?;
    println!("  one write to each idle group:    {}", hosts.measure(write_to_all(&table)).await?);

    hosts.until_idle().await?;
    let Cost { wall, processor } = hosts
        .measure(async {
            sleep(period).await;
            Ok(())
        })
        .await?;
    println!(
        "  idle, per host:                  {:.2} % of a core",
        100.0 * processor.div_duration_f64(wall)
    );
    let memory = hosts.memory()?.saturating_sub(base_memory) as f64 / groups as f64;
    println!("  memory per group and host:       {memory:.1} KiB");

    hosts.kill_all();
    hosts.start()?;
    println!("  all restarted, elected and idle: {}", hosts.measure(hosts.until_idle()).await?);

    hosts.kill(0);
    let elections = async { hosts.until(Activity::SomeAwake).await.and(hosts.until_idle().await) };
    println!("  one killed, elected and idle:    {}", hosts.measure(elections).await?);

    hosts.start()?;
    hosts.until_idle().await?;
    for_each(&table, groups, Table::rebalance).await?;
    hosts.until_idle().await?;
    hosts.kill(0);
    println!("  one killed, a write to each:     {}", hosts.measure(write_to_all(&table)).await?);
    Ok(())
}

async fn measure_throughput(writers: &[u64], period: Duration) -> Result<()> {
    let mut hosts = Hosts::new(&[1, LAYOUT.partitions])?;
    hosts.start()?;

    for &writers in writers {
        println!("{writers} writers of {VALUE_BYTES} bytes");
        let one = measure_rate(&hosts, 1, writers, period).await?;
        let many = measure_rate(&hosts, LAYOUT.partitions, writers, period).await?;
        println!("  ratio {:.2}", many / one);
    }
    Ok(())
}

/// Prints the figures of one load, and returns its writes per second.
async fn measure_rate(hosts: &Hosts, groups: u64, writers: u64, period: Duration) -> Result<f64> {
    hosts.until_idle().await?;
    let table = hosts.table(groups, THROUGHPUT_TTL)?;
    write_to_all(&table).await?;
    write_for(&table, writers, period / 5).await?;

    let mut latencies = Vec::new();
    let load = async {
        latencies = write_for(&table, writers, period).await?;
        Ok(())
    };
    let Cost { wall, processor } = hosts.measure(load).await?;
    if latencies.is_empty() {
        return Err("no write was made; raise --seconds or --writers".into());
    }

    let latencies = Latencies::new(latencies);
    let writes = latencies.count();
    let [p50, p99] = [50, 99].map(|percent| latencies.percentile(percent));
    let rate = writes as f64 / wall.as_secs_f64();
    let cost = processor / writes as u32;
    println!(
        "  {groups} groups: {rate:.0} writes/s, p50 {p50:.1?}, p99 {p99:.1?}, and {cost:.1?} of \
         processor time on the busiest host"
    );
    Ok(rate)
}

/// Lets each of `writers` tasks make one write after another. Returns the latency of each write.
async fn write_for(table: &Arc<Table>, writers: u64, period: Duration) -> Result<Vec<Duration>> {
    let until = Instant::now() + period;
    let mut tasks = JoinSet::new();
    for writer in 0..writers {
        tasks.spawn(write_until(Arc::clone(table), writer, until));
    }

    let latencies: Result<Vec<_>> = tasks.join_all().await.into_iter().collect();
    Ok(latencies?.concat())
}

async fn write_until(table: Arc<Table>, writer: u64, until: Instant) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    loop {
        let began = Instant::now();
        if began >= until {
            return Ok(latencies);
        }

        // The prime factor makes the writers start at scattered keys.
        let key = (writer * 7_919 + latencies.len() as u64) % 100_000;
        table.put(format!("key {key}"), "v".repeat(VALUE_BYTES)).await?;
        latencies.push(began.elapsed());
    }
}
