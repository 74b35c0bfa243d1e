//! A cluster of either system, in one process or in several.

use std::{io::stdin, sync::Arc, time::Duration};

use clap::ValueEnum;
use rustix::time::{ClockId, clock_gettime};

use crate::{
    followers::{Followers, Report},
    openraft_nodes,
    runtime_nodes::{self, Threads},
    setup::{Add, Deployment, Placement, Result},
};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum System {
    /// openraft on the shared tokio runtime.
    Openraft,
    /// raft-runtime with its default settings.
    Runtime,
    /// raft-runtime on the shared tokio runtime.
    SharedExecutor,
}

impl System {
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Openraft => "openraft",
            Self::Runtime => "default settings",
            Self::SharedExecutor => "shared executor",
        }
    }
}

/// The nodes in this process.
pub(crate) enum Nodes {
    Runtime(runtime_nodes::Nodes),
    Openraft(openraft_nodes::Nodes),
}

/// Evaluates `$call` for whichever kind of nodes `$all` has.
macro_rules! dispatch {
    ($all:expr, $nodes:ident => $call:expr) => {
        match $all {
            Nodes::Runtime($nodes) => $call,
            Nodes::Openraft($nodes) => $call,
        }
    };
}

impl Nodes {
    async fn start(system: System, placement: Placement<'_>) -> Result<Self> {
        Ok(match system {
            System::Openraft => Self::Openraft(openraft_nodes::Nodes::start(placement).await?),
            System::Runtime => Self::Runtime(runtime_nodes::Nodes::start(placement, Threads::Own)?),
            System::SharedExecutor => {
                Self::Runtime(runtime_nodes::Nodes::start(placement, Threads::Shared)?)
            }
        })
    }

    pub(crate) async fn write(&self, command: Add) -> Result<u64> {
        dispatch!(self, nodes => nodes.write(command).await)
    }

    async fn counters(&self) -> Result<Vec<u64>> {
        dispatch!(self, nodes => nodes.counters().await)
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: Arc<Nodes>,
    followers: Option<Followers>,
}

impl Cluster {
    pub(crate) async fn start(system: System, count: u64, is_deployed: bool) -> Result<Self> {
        let name = system.to_possible_value().ok_or("the system has no name")?;
        let followers =
            is_deployed.then(|| Followers::start(name.get_name(), count)).transpose()?;
        let placement = match &followers {
            Some(followers) => Placement::Deployed(&followers.leader),
            None => Placement::InMemory { nodes: count },
        };

        let mut nodes = Nodes::start(system, placement).await?;
        dispatch!(&mut nodes, nodes => nodes.elect_first().await)?;
        Ok(Self { nodes: Arc::new(nodes), followers })
    }

    /// Returns the counter of each node.
    pub(crate) async fn counters(&mut self) -> Result<Vec<u64>> {
        let mut counters = self.nodes.counters().await?;
        counters.extend(self.reports()?.iter().map(|report| report.counter));
        Ok(counters)
    }

    /// Returns the processor time that all nodes and callers have used.
    pub(crate) fn processor_time(&mut self) -> Result<Duration> {
        let followers: Duration = self.reports()?.iter().map(|report| report.processor_time).sum();
        Ok(followers + own_processor_time())
    }

    pub(crate) async fn stop(self) -> Result<()> {
        dispatch!(&*self.nodes, nodes => nodes.stop().await)
    }

    fn reports(&mut self) -> Result<Vec<Report>> {
        self.followers.as_mut().map_or(Ok(Vec::new()), Followers::reports)
    }
}

/// Runs a follower, which prints a report for each line of its input until that is closed.
pub(crate) async fn follow(system: System, deployment: &Deployment) -> Result<()> {
    let nodes = Nodes::start(system, Placement::Deployed(deployment)).await?;
    for request in stdin().lines() {
        request?;
        let counter = nodes.counters().await?[0];
        Report { counter, processor_time: own_processor_time() }.print();
    }
    Ok(())
}

fn own_processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
