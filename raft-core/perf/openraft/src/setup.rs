//! The parts of the setup that both systems share.

use std::{fmt, path::PathBuf, time::Duration};

pub(crate) use perf_common::Result;
use serde::{Deserialize, Serialize};

/// The minimum election timeout of both systems. It is long enough for a busy host.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a cluster has to elect a leader, and a follower to catch up.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The command of the counter, which ignores `note`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Add {
    pub(crate) amount: u64,
    pub(crate) note: String,
}

impl fmt::Display for Add {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "add {}", self.amount)
    }
}

/// The nodes that a process runs. Ids start at 1, and node 1 leads.
#[derive(Clone, Copy)]
pub(crate) enum Placement<'a> {
    InMemory { nodes: u64 },
    Deployed(&'a Deployment),
}

/// One node that has a process, TCP and a synced log.
#[derive(clap::Args)]
pub(crate) struct Deployment {
    pub(crate) id: u64,
    /// The directory that contains the data of all nodes.
    pub(crate) directory: PathBuf,
    /// The addresses of all nodes, in the order of their ids.
    pub(crate) addresses: Vec<String>,
}

impl Deployment {
    pub(crate) fn data_path(&self) -> PathBuf {
        self.directory.join(format!("n{}", self.id))
    }
}
