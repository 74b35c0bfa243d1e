//! Flags of `export`.

use std::path::PathBuf;

use clap::Args;

use super::{PlanArgs, SubjectArgs};

/// Arguments of `raft-sim export`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ExportArgs {
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub subject: SubjectArgs,
    /// Output format: perfetto (trace viewer), shiviz (log with vector clocks), edn (Jepsen
    /// history), rust-test (regression test), script (raft-proptest scenario) or itf (steps of the
    /// Quint model).
    #[arg(long, env = "RAFT_SIM_TO", value_name = "FORMAT")]
    pub to: String,
    /// Write to this file instead of stdout. If the path is a directory, a file is created in it.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub plan: PlanArgs,
}
