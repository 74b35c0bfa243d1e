//! The flags of the flight recorder.

use std::path::PathBuf;

use crate::settings::parse_size;

/// The directory and the size limit of a recording.
#[derive(Clone, Debug, clap::Args)]
pub struct Record {
    /// Record the node's inputs and outputs in this directory, for `raft-sim replay` and `raft-sim import`
    #[arg(long = "record", env = "KV_RECORD", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The size of the recordings to keep, in megabytes or with a unit
    #[arg(long, env = "KV_RECORD_LIMIT", value_name = "MB", default_value_t = 256, requires = "dir",
          value_parser = parse_megabytes)]
    record_limit: u64,
}

fn parse_megabytes(text: &str) -> Result<u64, &'static str> {
    match text.parse().or_else(|_| parse_size(text).map(|bytes| bytes.div_ceil(1 << 20)))? {
        megabytes @ 8..=0x10_0000 => Ok(megabytes),
        _ => Err("use a size from 8MiB to 1TiB"),
    }
}

impl Record {
    /// Returns a recorder if the flags ask for one.
    pub(crate) fn recorder(&self) -> raft_runtime::Result<Option<raft_runtime::Recorder>> {
        let create = |dir| raft_runtime::Recorder::new(dir, self.record_limit << 20);
        self.dir.as_ref().map(create).transpose()
    }
}
