//! Flags of `import`.

use std::path::PathBuf;

use clap::Args;

use super::OutputArgs;

/// Arguments of `raft-sim import`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ImportArgs {
    /// Recordings from the servers of one cluster, or directories that contain them. Or one trace
    /// of the Quint model, whose name ends in .itf.json.
    #[arg(required = true, value_name = "PATH")]
    pub recordings: Vec<PathBuf>,
    /// Write to this file [default: trace.jsonl for recordings, script.txt for a trace of the model].
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}
