//! The processes of a deployed cluster's followers.

use std::{env, process::Command, time::Duration};

use perf_common::{Process, free_addresses};
use tempfile::TempDir;

use crate::setup::{Deployment, Result};

/// The state of one node.
pub(crate) struct Report {
    pub(crate) counter: u64,
    pub(crate) processor_time: Duration,
}

impl Report {
    pub(crate) fn print(&self) {
        println!("{} {}", self.counter, self.processor_time.as_nanos());
    }

    fn request(follower: &mut Process) -> Result<Self> {
        let line = follower.request("report")?;
        let (counter, nanos) = line.split_once(' ').ok_or("a follower has sent no report")?;
        Ok(Self { counter: counter.parse()?, processor_time: Duration::from_nanos(nanos.parse()?) })
    }
}

pub(crate) struct Followers {
    children: Vec<Process>,
    pub(crate) leader: Deployment,
    /// Declared last, so that the followers stop before their data is removed.
    _directory: TempDir,
}

impl Followers {
    /// Starts all nodes of `system` except the first.
    pub(crate) fn start(system: &str, nodes: u64) -> Result<Self> {
        let directory = TempDir::new()?;
        let addresses = free_addresses(nodes as usize)?;

        let mut children = Vec::new();
        for id in 2..=nodes {
            let mut command = Command::new(env::current_exe()?);
            command.args(["follower", system, &id.to_string()]);
            command.arg(directory.path()).args(&addresses);
            children.push(Process::spawn_piped(&mut command)?);
        }

        let leader = Deployment { id: 1, directory: directory.path().into(), addresses };
        Ok(Self { children, leader, _directory: directory })
    }

    pub(crate) fn reports(&mut self) -> Result<Vec<Report>> {
        self.children.iter_mut().map(Report::request).collect()
    }
}
