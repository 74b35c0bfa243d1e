//! Measures the writes per second of `raft-runtime` and `openraft` in the same setup.
//!
//! All nodes and callers are tasks of one tokio runtime, and the logs are in memory. The replicated
//! state is a counter. Each caller awaits one write at a time at the leader.

mod ours;
mod theirs;

use std::{
    error::Error,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use clap::{Parser, ValueEnum, value_parser};
use tokio::{runtime, time::sleep};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The minimum election timeout of both systems. It is long enough for a busy host.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a cluster has to elect a leader, and a follower to catch up.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Measures the writes per second of raft-runtime and openraft in the same setup.
#[derive(Parser)]
struct Flags {
    /// The cluster sizes.
    #[arg(long, value_delimiter = ',', default_value = "3,5", value_parser = value_parser!(u64).range(1..=9))]
    nodes: Vec<u64>,
    /// The numbers of concurrent callers.
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,4096", value_parser = value_parser!(u64).range(1..=65_536))]
    callers: Vec<u64>,
    /// The number of measured rounds per system and row. One more round warms up.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    rounds: u64,
    /// The duration of a round.
    #[arg(long, default_value_t = 500)]
    round_ms: u64,
    /// The number of threads of the tokio runtime [default: one per processor]
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    threads: Option<u16>,
    /// Runs only this system, for example to profile it.
    #[arg(long)]
    only: Option<System>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum System {
    /// raft-runtime on the shared tokio runtime.
    Runtime,
    /// openraft on the shared tokio runtime.
    Openraft,
    /// raft-runtime with its default threads.
    DefaultThreads,
}

enum Cluster {
    Ours(ours::Cluster),
    Theirs(theirs::Cluster),
}

impl Cluster {
    async fn start(system: System, nodes: u64) -> Result<Self> {
        Ok(match system {
            System::Runtime => Self::Ours(ours::Cluster::start(nodes, true).await?),
            System::Openraft => Self::Theirs(theirs::Cluster::start(nodes).await?),
            System::DefaultThreads => Self::Ours(ours::Cluster::start(nodes, false).await?),
        })
    }

    /// Adds 1 to the counter at the leader.
    async fn write(&self) -> Result<u64> {
        match self {
            Self::Ours(cluster) => cluster.write().await,
            Self::Theirs(cluster) => cluster.write().await,
        }
    }

    /// Returns the counter of each node.
    async fn counters(&self) -> Result<Vec<u64>> {
        match self {
            Self::Ours(cluster) => cluster.counters().await,
            Self::Theirs(cluster) => Ok(cluster.counters()),
        }
    }

    async fn stop(&self) -> Result<()> {
        match self {
            Self::Ours(cluster) => cluster.stop().await,
            Self::Theirs(cluster) => cluster.stop().await,
        }
    }
}

struct Round {
    writes: u64,
    elapsed: Duration,
    processor_time: Duration,
}

/// One system in one row of the table.
struct Contender {
    system: System,
    cluster: Arc<Cluster>,
    rounds: Vec<Round>,
}

impl Contender {
    async fn run_round(&mut self, callers: u64, duration: Duration) -> Result<()> {
        let is_over = Arc::new(AtomicBool::new(false));
        let (start, processor_start) = (Instant::now(), processor_time());
        let spawn = |_| tokio::spawn(call(Arc::clone(&self.cluster), Arc::clone(&is_over)));
        let tasks: Vec<_> = (0..callers).map(spawn).collect();
        sleep(duration).await;
        is_over.store(true, Ordering::Relaxed);
        let mut writes = 0;
        for task in tasks {
            writes += task.await??;
        }
        let (elapsed, processor_time) = (start.elapsed(), processor_time() - processor_start);
        self.rounds.push(Round { writes, elapsed, processor_time });
        self.verify().await
    }

    /// Checks that every node has applied every acknowledged write exactly once.
    async fn verify(&self) -> Result<()> {
        let (start, writes) = (Instant::now(), self.rounds.iter().map(|it| it.writes).sum::<u64>());
        loop {
            let counters = self.cluster.counters().await?;
            if counters.iter().all(|counter| *counter == writes) {
                return Ok(());
            } else if start.elapsed() > TIMEOUT {
                return Err(format!("after {writes} writes, the counters are {counters:?}").into());
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns the median of a figure over all rounds except the first.
    fn median(&self, figure: impl Fn(&Round) -> f64) -> f64 {
        let mut figures: Vec<f64> = self.rounds[1..].iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures[figures.len() / 2]
    }
}

/// Writes until the round is over, and returns the number of writes.
async fn call(cluster: Arc<Cluster>, is_over: Arc<AtomicBool>) -> Result<u64> {
    let mut writes = 0;
    while writes == 0 || !is_over.load(Ordering::Relaxed) {
        cluster.write().await?;
        writes += 1;
    }
    Ok(writes)
}

/// Returns the processor time that all threads of this process have used.
fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

async fn print_row(flags: &Flags, nodes: u64, callers: u64) -> Result<()> {
    let mut contenders = Vec::new();
    for &system in flags.only.as_ref().map_or(System::value_variants(), std::slice::from_ref) {
        let cluster = Arc::new(Cluster::start(system, nodes).await?);
        contenders.push(Contender { system, cluster, rounds: Vec::new() });
    }
    for _ in 0..=flags.rounds {
        for contender in &mut contenders {
            contender.run_round(callers, Duration::from_millis(flags.round_ms)).await?;
        }
    }
    for contender in &contenders {
        contender.cluster.stop().await?;
    }

    let find = |system| contenders.iter().find(|it| it.system == system);
    let rate =
        |system| Some(find(system)?.median(|it| it.writes as f64 / it.elapsed.as_secs_f64()));
    let cost = |system| {
        Some(find(system)?.median(|it| it.processor_time.as_secs_f64() * 1e6 / it.writes as f64))
    };
    let ratio = rate(System::Runtime).zip(rate(System::Openraft)).map(|(a, b)| a / b);
    let cells = [
        rate(System::Runtime).map(thousands),
        rate(System::Openraft).map(thousands),
        ratio.map(|ratio| format!("{ratio:.1}")),
        cost(System::Runtime).map(|micros| format!("{micros:.2}")),
        cost(System::Openraft).map(|micros| format!("{micros:.2}")),
        rate(System::DefaultThreads).map(thousands),
    ];
    println!("| {nodes} | {callers} | {} |", cells.map(Option::unwrap_or_default).join(" | "));
    Ok(())
}

/// Formats a number with commas, for example as 1,234,567.
fn thousands(number: f64) -> String {
    let mut text = format!("{number:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

fn run(flags: &Flags) -> Result<()> {
    let mut builder = runtime::Builder::new_multi_thread();
    if let Some(threads) = flags.threads {
        builder.worker_threads(threads.into());
    }
    let runtime = builder.enable_all().build()?;
    println!(
        "Threads: {}. Each figure is the median of {} rounds of {} ms.\n",
        runtime.metrics().num_workers(),
        flags.rounds,
        flags.round_ms
    );
    println!(
        "| nodes | callers | raft-runtime, writes/s | openraft, writes/s | ratio \
         | raft-runtime, µs of processor time per write | openraft, µs of processor time per write \
         | raft-runtime with default threads, writes/s |\n{}|",
        "|--:".repeat(8)
    );
    for &nodes in &flags.nodes {
        for &callers in &flags.callers {
            runtime.block_on(print_row(flags, nodes, callers))?;
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    let Err(error) = run(&Flags::parse()) else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
