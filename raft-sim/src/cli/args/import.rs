//! Flags of `import`.

use std::path::PathBuf;

use clap::Args;

use super::OutputArgs;

/// Arguments of `raft-sim import`.
#[derive(Clone, Debug, Args)]
#[non_exhaustive]
pub struct ImportArgs {
    /// Recordings from the servers of one cluster, or directories that contain them.
    #[arg(required = true, value_name = "DIR")]
    pub recordings: Vec<PathBuf>,
    /// Write the combined trace to this file.
    #[arg(long, env = "RAFT_SIM_OUT", value_name = "FILE", default_value = "trace.jsonl")]
    pub out: PathBuf,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
}
