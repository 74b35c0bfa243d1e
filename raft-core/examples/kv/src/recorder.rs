//! The flags of the flight recorder.

use std::path::PathBuf;

#[expect(deprecated, reason = "keeps the old path")]
pub use crate::legacy::recorder::Recorder;

/// The directory and the size limit of a recording.
#[derive(Clone, Debug, clap::Args)]
pub struct Record {
    /// Record the node's inputs in this directory, for `raft-sim replay` and `raft-sim import`
    #[arg(long = "record", env = "KV_RECORD", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The megabytes of recordings to keep
    #[arg(long, env = "KV_RECORD_LIMIT", value_name = "MB", default_value_t = 256, requires = "dir",
          value_parser = clap::value_parser!(u64).range(8..=1 << 20))]
    record_limit: u64,
}

impl Record {
    /// Returns a recorder if the flags ask for one.
    pub(crate) fn recorder(&self) -> raft_runtime::Result<Option<raft_runtime::Recorder>> {
        let create = |dir| raft_runtime::Recorder::new(dir, self.record_limit << 20);
        self.dir.as_ref().map(create).transpose()
    }
}
