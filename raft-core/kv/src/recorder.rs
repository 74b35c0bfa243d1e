//! The flags of the flight recorder.

use std::path::PathBuf;

use raft_runtime::{Error, Recorder};

use crate::settings::parse_size;

const LIMIT_MEGABYTES: u64 = 256;

/// The directory and the size limit of a recording.
#[derive(Clone, Debug, clap::Args)]
pub struct Record {
    /// Record the node's inputs and outputs in this directory, for `raft-sim replay` and `raft-sim import`
    #[arg(long = "record", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The size of the recordings to keep, in megabytes or with a unit [default: 256]
    #[arg(long, value_name = "MB", value_parser = parse_megabytes)]
    record_limit: Option<u64>,
}

fn parse_megabytes(text: &str) -> Result<u64, &'static str> {
    match text.parse().or_else(|_| parse_size(text).map(|bytes| bytes.div_ceil(1 << 20)))? {
        megabytes @ 8..=0x10_0000 => Ok(megabytes),
        _ => Err("use a size from 8MiB to 1TiB"),
    }
}

impl Record {
    /// Returns a recorder if the flags ask for one.
    pub(crate) fn recorder(&self) -> raft_runtime::Result<Option<Recorder>> {
        // clap's `requires` ignores the settings of the file, because they are defaults.
        match (&self.dir, self.record_limit) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Error::Config("--record-limit needs --record DIR".into())),
            (Some(dir), limit) => {
                Recorder::new(dir, limit.unwrap_or(LIMIT_MEGABYTES) << 20).map(Some)
            }
        }
    }
}
