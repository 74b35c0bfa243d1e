//! Measures events per second with no oracles, the safety oracles, and all oracles.
//!
//! The same seeds run three times on one thread, so the differences show the cost of the oracles.
//! Each measurement covers a whole run, from generating the plan to the final check.

use std::time::Instant;

use perf_common::{Latencies, Result};
use raft_sim::{
    oracle::OracleLevel,
    outcome::{RunOptions, Verdict},
    schedule::swarm,
    system::System,
};

/// The number of untimed runs that warm up the caches and the allocator.
const WARM_UP: u64 = 5;

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The system under test
    #[arg(long, default_value = "core")]
    system: String,
    /// The fault profile [default: the usual one of the system]
    #[arg(long)]
    profile: Option<String>,
    /// The number of seeds, starting at 0
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
}

pub(crate) fn run(flags: &Flags) -> Result<()> {
    let Flags { system: name, profile, runs } = flags;
    let system = raft_sim::systems().into_iter().find(|system| system.name == name);
    let system = system.ok_or(format!("raft-sim has no system `{name}`"))?;
    let profile = profile.as_deref().unwrap_or(system.profile);

    println!("{name}, profile {profile}, seeds 0..{runs}, one thread\n");
    println!("| oracles | events/s | runs/s | p50 | p90 | failed |\n|---|--:|--:|--:|--:|--:|");
    for oracles in [OracleLevel::None, OracleLevel::Safety, OracleLevel::All] {
        measure(&system, profile, oracles, WARM_UP.min(*runs))?;
        println!("{}", measure(&system, profile, oracles, *runs)?);
    }
    Ok(())
}

/// Returns one row of the table.
fn measure(system: &System, profile: &str, oracles: OracleLevel, runs: u64) -> Result<String> {
    let options = RunOptions { oracles, ..RunOptions::default() };
    let mut events = 0;
    let mut failed = 0;
    let mut times = Vec::new();

    let began = Instant::now();
    for seed in 0..runs {
        let run_began = Instant::now();
        let schedule = swarm::schedule(swarm::plan(profile, seed)?, seed, system.name);
        let outcome = system.run(&schedule, &options);
        times.push(run_began.elapsed());

        events += outcome.stats.events;
        if !matches!(outcome.verdict, Verdict::Clean | Verdict::Excused(_)) {
            failed += 1;
        }
    }
    let seconds = began.elapsed().as_secs_f64();

    let times = Latencies::new(times);
    Ok(format!(
        "| {oracles:?} | {:.0} | {:.0} | {:.1?} | {:.1?} | {failed} |",
        events as f64 / seconds,
        runs as f64 / seconds,
        times.percentile(50),
        times.percentile(90),
    ))
}
