//! Measures the latency of writes that arrive at a steady rate, however long earlier ones take.
//!
//! The servers run in this process with the default settings, and the writes use the leader's handle. A
//! latency counts from the time at which its write was due, so a stall delays every write that it affects.

use std::{
    path::Path,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use clap::{Args, value_parser};
use perf_common::{Latencies, Result, listen};
use raft_runtime::{Applying, Config, Handle, Machine, transport::InProcess};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Runtime, task::JoinSet};

/// The number of callers with which the peak is measured.
const PEAK_CALLERS: usize = 256;
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args)]
pub(crate) struct Options {
    /// Writes per second. May be repeated. The default is a tenth and half of the peak of 256 callers
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    rate: Vec<u32>,
    /// The size of a command
    #[arg(long, default_value_t = 100)]
    bytes: usize,
    /// The number of servers
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// The duration of each measurement
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
    /// Use neither files nor sockets
    #[arg(long)]
    in_memory: bool,
}

/// Counts the bytes of its commands.
#[derive(Serialize, Deserialize)]
struct Bytes(u64);

impl Machine for Bytes {
    type Command = String;
    type Reply = u64;
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, command: String) -> u64 {
        self.0 += command.len() as u64;
        self.0
    }

    fn query(&self, (): ()) {}
}

pub(crate) fn run(options: Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let servers = start(&options, directory.path())?;
    let leader = &servers[0];
    let command = "x".repeat(options.bytes);
    leader.write(command.clone()).timeout(TIMEOUT).wait()?;
    leader.admin().transfer_to(1).timeout(TIMEOUT).wait()?;

    let callers = Runtime::new()?;
    let duration = Duration::from_secs(options.seconds.into());
    let mut rates = options.rate;
    if rates.is_empty() {
        let peak = callers.block_on(peak(leader, &command, duration))?;
        println!("peak: {peak} writes/s");
        rates = vec![(peak / 10).max(1), (peak / 2).max(1)];
    }

    for rate in rates {
        let latencies = measure(&callers, leader, &command, rate, duration)?;
        let [p50, p99] = [50, 99].map(|percent| latencies.percentile(percent));
        println!("{rate} writes/s: p50 {p50:.2?}, p99 {p99:.2?}");
    }
    for server in &servers {
        server.shutdown().timeout(TIMEOUT).wait()?;
    }
    Ok(())
}

fn start(options: &Options, directory: &Path) -> Result<Vec<Handle<Bytes>>> {
    let network = InProcess::new();
    let (listeners, addresses) = listen(options.nodes.into())?;

    let mut servers = Vec::new();
    for (id, listener) in (1_u64..).zip(listeners) {
        let config = Config::new().id(id).peers((1_u64..).zip(&addresses));
        let config = if options.in_memory {
            config.transport(network.clone()).in_memory()
        } else {
            config.listener(listener).data(directory.join(id.to_string()))
        };
        servers.push(raft_runtime::start(config, Bytes(0))?);
    }
    Ok(servers)
}

/// Returns the writes per second of callers that write in a loop.
async fn peak(leader: &Handle<Bytes>, command: &str, duration: Duration) -> Result<u32> {
    let began = Instant::now();
    let write = |leader: Handle<Bytes>, command: String| async move {
        let mut count = 0_u64;
        while began.elapsed() < duration {
            leader.write(command.clone()).timeout(TIMEOUT).await?;
            count += 1;
        }
        raft_runtime::Result::Ok(count)
    };

    let tasks: JoinSet<_> =
        (0..PEAK_CALLERS).map(|_| write(leader.clone(), command.into())).collect();
    let count = tasks.join_all().await.into_iter().sum::<raft_runtime::Result<u64>>()?;
    Ok((count as f64 / began.elapsed().as_secs_f64()) as u32)
}

fn measure(
    callers: &Runtime,
    leader: &Handle<Bytes>,
    command: &str,
    rate: u32,
    duration: Duration,
) -> Result<Latencies> {
    let (sender, latencies) = mpsc::channel();
    let began = Instant::now();

    let offsets = (0..).map(|number| Duration::from_secs(number) / rate);
    for due in offsets.take_while(|offset| *offset < duration).map(|offset| began + offset) {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let (write, sender) = (leader.write(command.into()).timeout(TIMEOUT), sender.clone());
        callers.spawn(async move {
            let _has_failed = sender.send(write.await.map(|_| due.elapsed()));
        });
    }

    drop(sender);
    Ok(Latencies::new(latencies.into_iter().collect::<raft_runtime::Result<_>>()?))
}
