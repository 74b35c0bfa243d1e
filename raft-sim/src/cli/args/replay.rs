//! Flags of `replay`.

use std::path::PathBuf;

use clap::{Args, builder::FalseyValueParser};

use super::OutputArgs;

/// Arguments of `raft-sim replay`.
#[derive(Clone, Debug, Args)]
pub struct ReplayArgs {
    /// Schedule files, trace files, server recordings, or directories that contain them.
    #[arg(required = true, value_name = "FILE or DIR")]
    pub files: Vec<PathBuf>,
    /// Raft implementation to replay on (default: the system named in the file).
    #[arg(long, env = "RAFT_SIM_SYSTEM", value_name = "NAME")]
    pub system: Option<String>,
    /// Fail if the replay differs from the recorded trace, or if the schedule has an unknown name
    /// or lists a message or disk fault that cannot be applied.
    #[arg(long, env = "RAFT_SIM_STRICT", value_parser = FalseyValueParser::new())]
    pub strict: bool,
    /// Do not check these rules (comma-separated rule IDs, such as election-safety).
    #[arg(long, env = "RAFT_SIM_WITHOUT_ORACLE", value_name = "ID", value_delimiter = ',')]
    pub without_oracle: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a flattened struct's text would become help text")]
    pub output: OutputArgs,
    /// Print every event at this node, followed by the node's debug output.
    #[arg(long, env = "RAFT_SIM_NODE", value_name = "N", value_parser = node)]
    pub node: Option<u64>,
    /// Print every event from this simulated time on, such as 300ms or 13.3s.
    #[arg(long, env = "RAFT_SIM_FROM", value_name = "TIME")]
    pub from: Option<String>,
    /// Stop after the event with this number, and print the state of the cluster at that point.
    #[arg(long, env = "RAFT_SIM_UNTIL", value_name = "EVENT")]
    pub until: Option<u64>,
    /// Keep the run up to this event, try 40 random continuations, and count how many still fail.
    /// Then search for the first event after which all continuations fail.
    #[arg(long, env = "RAFT_SIM_BRANCH", value_name = "EVENT", conflicts_with_all = ["node", "from", "until"])]
    pub branch: Option<u64>,
}

impl ReplayArgs {
    /// Returns whether `--node`, `--from` or `--until` was given.
    #[must_use]
    pub const fn looks(&self) -> bool {
        self.node.is_some() || self.from.is_some() || self.until.is_some()
    }
}

/// Parses a node number, written as `2` or `n2`.
fn node(text: &str) -> Result<u64, String> {
    let number = text.strip_prefix('n').unwrap_or(text).parse();
    number.map_err(|_| "expected a node number, such as 2 or n2".to_owned())
}
