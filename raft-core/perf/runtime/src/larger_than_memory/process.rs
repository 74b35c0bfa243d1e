//! Starts and observes the child process of a server.

use std::{env, path::Path, process::Command, time::Duration};

use perf_common::{Process, Result, usage};

use crate::MEGABYTE;

/// The number of servers that bootstrap the cluster. Servers with higher ids join it.
pub(crate) const INITIAL_MEMBERS: usize = 3;

/// A child process that runs [`super::serve`], and is killed on drop.
pub(crate) struct ServerProcess {
    child: Process,
}

impl ServerProcess {
    /// Starts or restarts the server `id`, which listens on `addresses[id - 1]`.
    pub(crate) fn start(directory: &Path, id: usize, addresses: &[String]) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.current_dir(directory);
        command.arg("serve").arg(database_name(id));
        command.args(["--id", &id.to_string(), "--data", &format!("n{id}")]);

        if id <= INITIAL_MEMBERS {
            let peers: Vec<_> =
                (1..=INITIAL_MEMBERS).map(|id| format!("{id}={}", addresses[id - 1])).collect();
            command.args(["--peers", &peers.join(",")]);
        } else {
            command.args(["--listen", &addresses[id - 1], "--join", &addresses[0]]);
        }
        Ok(Self { child: Process::spawn_piped(&mut command)? })
    }

    pub(crate) fn wait_until_ready(&mut self) -> Result<()> {
        Ok(self.child.request("ready").map(drop)?)
    }

    pub(crate) fn digest(&mut self) -> Result<String> {
        Ok(self.child.request("digest")?)
    }

    pub(crate) fn peak_resident_megabytes(&self) -> Option<u64> {
        Some(usage::peak_resident_bytes(self.child.id()).ok()? / MEGABYTE)
    }

    pub(crate) fn processor_time(&self) -> Result<Duration> {
        Ok(usage::processor_time(self.child.id())?)
    }
}

pub(crate) fn database_name(id: usize) -> String {
    format!("state{id}")
}
