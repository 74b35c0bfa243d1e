//! A cluster of `raft-runtime` servers.

use raft_runtime::{
    Applying, Config, Handle, Machine, ReadLevel, Role, Term, transport::InProcess,
};
use serde::{Deserialize, Serialize};

use crate::{ELECTION_TIMEOUT, Result, TIMEOUT};

#[derive(Serialize, Deserialize)]
struct Counter(u64);

impl Machine for Counter {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

pub(crate) struct Cluster {
    /// The leader comes first.
    nodes: Vec<Handle<Counter>>,
    term: Term,
}

impl Cluster {
    pub(crate) async fn start(count: u64, shares_threads: bool) -> Result<Self> {
        let network = InProcess::new();
        let mut nodes = Vec::new();
        for id in 1..=count {
            let mut config = Config::new()
                .id(id)
                .peers((1..=count).map(|id| (id, format!("n{id}"))))
                .transport(network.clone())
                .election_timeout(ELECTION_TIMEOUT)
                .in_memory();
            if shares_threads {
                config = config.executor(tokio::runtime::Handle::current()).apply_inline(true);
            }
            nodes.push(raft_runtime::start(config, Counter(0))?);
        }
        nodes[0].read(()).timeout(TIMEOUT).await?;
        let (position, term) = find_leader(&nodes[0]).await?;
        nodes.swap(0, position);
        Ok(Self { nodes, term })
    }

    pub(crate) async fn write(&self) -> Result<u64> {
        Ok(self.nodes[0].write(1).await?)
    }

    pub(crate) async fn counters(&self) -> Result<Vec<u64>> {
        // A handle follows a new leader silently, which would measure something else.
        if find_leader(&self.nodes[0]).await?.1 != self.term {
            return Err("the leader of raft-runtime has changed; use a less busy host".into());
        }
        let mut counters = Vec::new();
        for node in &self.nodes {
            counters.push(node.read(()).level(ReadLevel::Local).await?);
        }
        Ok(counters)
    }

    pub(crate) async fn stop(&self) -> Result<()> {
        for node in &self.nodes {
            node.shutdown().await?;
        }
        Ok(())
    }
}

/// Returns the leader's position in the order of ids, and its term.
async fn find_leader(node: &Handle<Counter>) -> Result<(usize, Term)> {
    let leader = node.admin().status().await?.into_iter().find_map(|server| {
        let status = server.status.ok().filter(|status| status.role == Role::Leader)?;
        Some((server.id.0 as usize - 1, status.term))
    });
    Ok(leader.ok_or("raft-runtime has no leader")?)
}
