//! Flags of `merge`.

use std::path::PathBuf;

use clap::{Args, builder::FalseyValueParser};

use super::OutputArgs;

/// Arguments of `raft-sim merge`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct MergeArgs {
    /// The report.json files of the shards, or directories that contain them, in any order.
    #[arg(required = true, value_name = "REPORT or DIR")]
    pub reports: Vec<PathBuf>,
    /// Write the merged report.json and findings/ to this directory.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write a JUnit XML report to this file.
    #[arg(long, env = "RAFT_SIM_JUNIT", value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Print full statistics: injected faults, per-run percentiles, coverage and rule checks.
    #[arg(long, env = "RAFT_SIM_DETAILS", value_parser = FalseyValueParser::new())]
    pub details: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}
