//! Measures the writes per second of `raft-runtime` and `openraft` in the same setup.
//!
//! The replicated state is a counter. The callers are tasks in the leader's process, and each awaits
//! one write at a time.

mod cluster;
mod followers;
mod openraft_nodes;
mod rounds;
mod runtime_nodes;
mod setup;

use std::{process::ExitCode, time::Duration};

use clap::{Parser, Subcommand, ValueEnum, value_parser};
use tokio::runtime;

use self::{
    cluster::{Cluster, System},
    rounds::{Contender, Round},
    setup::{Add, Deployment, Result},
};

/// Measures the writes per second of raft-runtime and openraft in the same setup.
#[derive(Parser)]
struct Flags {
    /// Gives each node a process, TCP and a synced log. Otherwise all share one process's memory.
    #[arg(long)]
    deployed: bool,
    /// The cluster sizes.
    #[arg(long, value_delimiter = ',', default_value = "3", value_parser = value_parser!(u64).range(1..=9))]
    nodes: Vec<u64>,
    /// The numbers of concurrent callers.
    #[arg(long, value_delimiter = ',', default_value = "1,64,256,4096", value_parser = value_parser!(u64).range(1..=65_536))]
    callers: Vec<u64>,
    /// The length of a text that each command carries.
    #[arg(long, default_value_t = 0)]
    bytes: u16,
    /// The number of measured rounds per system and row. One more round warms up.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..))]
    rounds: u64,
    /// The duration of a round.
    #[arg(long, default_value_t = 500)]
    round_ms: u64,
    /// The number of threads of the tokio runtime [default: one per processor]
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    threads: Option<u16>,
    /// Runs only these systems, for example to profile one.
    #[arg(long, value_delimiter = ',')]
    only: Vec<System>,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    #[command(hide = true)]
    Follower {
        system: System,
        #[command(flatten)]
        deployment: Deployment,
    },
}

/// The round in which a system had its median rate.
struct Median {
    system: System,
    round: Round,
}

/// Measures the systems in turns, so that a change in the host's load affects them alike.
async fn measure(flags: &Flags, nodes: u64, callers: u64) -> Result<Vec<Median>> {
    let systems = if flags.only.is_empty() { System::value_variants() } else { &flags.only };
    let mut contenders = Vec::new();
    for &system in systems {
        contenders.push(Contender::new(Cluster::start(system, nodes, flags.deployed).await?));
    }

    let command = Add { amount: 1, note: "x".repeat(flags.bytes.into()) };
    let duration = Duration::from_millis(flags.round_ms);
    for _ in 0..=flags.rounds {
        for contender in &mut contenders {
            contender.run_round(&command, callers, duration).await?;
        }
    }

    let mut medians = Vec::new();
    for (&system, contender) in systems.iter().zip(contenders) {
        medians.push(Median { system, round: contender.finish().await? });
    }
    Ok(medians)
}

fn print_rows(nodes: u64, callers: u64, medians: &[Median]) {
    let openraft = medians.iter().find(|median| median.system == System::Openraft);
    let micros = |time: Duration| time.as_secs_f64() * 1e6;

    for Median { system, round } in medians {
        let ratio = openraft.map(|baseline| format!("{:.2}", round.rate() / baseline.round.rate()));
        println!(
            "| {nodes} | {callers} | {} | {} | {} | {} | {} | {:.2} |",
            system.title(),
            thousands(round.rate()),
            ratio.unwrap_or_default(),
            thousands(micros(round.p50)),
            thousands(micros(round.p99)),
            micros(round.processor_time) / round.writes as f64,
        );
    }
}

/// Formats a number with commas, for example as 1,234,567.
fn thousands(number: f64) -> String {
    const GROUP_DIGITS: usize = 3;

    let mut text = format!("{number:.0}");
    let mut ungrouped = text.len();
    while ungrouped > GROUP_DIGITS {
        ungrouped -= GROUP_DIGITS;
        text.insert(ungrouped, ',');
    }
    text
}

fn run(flags: &Flags) -> Result<()> {
    let mut builder = runtime::Builder::new_multi_thread();
    if let Some(threads) = flags.threads {
        builder.worker_threads(threads.into());
    }
    let runtime = builder.enable_all().build()?;

    if let Some(Role::Follower { system, deployment }) = &flags.role {
        return runtime.block_on(cluster::follow(*system, deployment));
    }

    println!(
        "Threads: {}. Each row is the median of {} rounds of {} ms.\n",
        runtime.metrics().num_workers(),
        flags.rounds,
        flags.round_ms
    );
    println!(
        "| nodes | callers | system | writes/s | ratio | p50, µs | p99, µs \
         | processor time per write, µs |"
    );
    println!("|--:|--:|---|--:|--:|--:|--:|--:|");
    for &nodes in &flags.nodes {
        for &callers in &flags.callers {
            print_rows(nodes, callers, &runtime.block_on(measure(flags, nodes, callers))?);
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    let Err(error) = run(&Flags::parse()) else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
