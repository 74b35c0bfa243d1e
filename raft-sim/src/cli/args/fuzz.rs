//! Flags of `fuzz`.

use std::path::PathBuf;

use clap::{Args, builder::FalseyValueParser};

use super::{OutputArgs, PlanArgs, SeedArgs};

/// Arguments of `raft-sim fuzz`.
#[derive(Clone, Debug, Args)]
pub struct FuzzArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub seeds: SeedArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
    /// Number of worker threads (default: one per CPU core). The results do not depend on this
    /// number.
    #[arg(long, short, env = "RAFT_SIM_JOBS", value_name = "N")]
    pub jobs: Option<usize>,
    /// Stop after N findings. Failures with the same cause count as one finding.
    #[arg(long, env = "RAFT_SIM_MAX_FINDINGS", value_name = "N", default_value_t = 20)]
    pub max_findings: u64,
    /// Stop at the first failure.
    #[arg(long, env = "RAFT_SIM_FAIL_FAST", value_parser = FalseyValueParser::new())]
    pub fail_fast: bool,
    /// Write report.json and the findings/ directory to this directory.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Do not fail with exit code 4 when coverage is insufficient, for example when no run commits
    /// a command. Coverage is only enforced for 200 runs or more.
    #[arg(long, env = "RAFT_SIM_NO_VACUITY_GATE", value_parser = FalseyValueParser::new())]
    pub no_vacuity_gate: bool,
    /// Skip the determinism check, which repeats some runs and compares the results.
    #[arg(long, env = "RAFT_SIM_NO_DETERMINISM_CHECK", value_parser = FalseyValueParser::new())]
    pub no_determinism_check: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
    /// Print full statistics: injected faults, per-run percentiles, coverage and rule checks.
    #[arg(long, env = "RAFT_SIM_DETAILS", value_parser = FalseyValueParser::new())]
    pub details: bool,
    /// TOML file that lists the IDs of known findings. They are counted but do not fail the command
    /// (default: known.toml in the current directory, if it exists).
    #[arg(long, env = "RAFT_SIM_KNOWN", value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// Maximum number of simulated events to spend on shrinking each finding. 0 disables shrinking.
    #[arg(long, env = "RAFT_SIM_SHRINK_EVENTS", value_name = "N", default_value_t = 5_000_000)]
    pub shrink_events: u64,
    /// Split the seeds into N shards and run only shard K, counting from 1. `auto` reads K and N
    /// from the environment variables of the CI or batch system, and `auto/N` reads only K. Combine
    /// the reports with `merge`.
    #[arg(long, env = "RAFT_SIM_SHARD", value_name = "K/N")]
    pub shard: Option<String>,
    /// Replay the schedules in this directory first, then save to it the schedule of every run that
    /// adds coverage.
    #[arg(long, env = "RAFT_SIM_CORPUS", value_name = "DIR")]
    pub corpus: Option<PathBuf>,
    /// Begin every run with this scenario script, and inject the seed's faults after its end. This
    /// is short for --set script=SCRIPT.
    #[arg(long, env = "RAFT_SIM_FROM", value_name = "SCRIPT")]
    pub from: Option<String>,
    /// Write a JUnit XML report to this file.
    #[arg(long, env = "RAFT_SIM_JUNIT", value_name = "FILE")]
    pub junit: Option<PathBuf>,
}
