//! Servers of `raft-runtime`.

use raft_runtime::{
    Applying, Config, Handle, Machine, ReadLevel, Role, Term, transport::InProcess,
};
use serde::{Deserialize, Serialize};

use crate::setup::{Add, ELECTION_TIMEOUT, Placement, Result, TIMEOUT};

#[derive(Serialize, Deserialize)]
struct Counter(u64);

impl Machine for Counter {
    type Command = Add;
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, _: &Applying, command: Add) -> u64 {
        self.0 += command.amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Threads {
    Own,
    Shared,
}

pub(crate) struct Nodes {
    handles: Vec<Handle<Counter>>,
    /// The term in which the first of these nodes leads, if it does.
    term: Option<Term>,
}

impl Nodes {
    pub(crate) fn start(placement: Placement<'_>, threads: Threads) -> Result<Self> {
        let mut handles = Vec::new();
        for mut config in configs(placement) {
            config = config.election_timeout(ELECTION_TIMEOUT);
            if threads == Threads::Shared {
                config = config.executor(tokio::runtime::Handle::current());
            }
            handles.push(raft_runtime::start(config, Counter(0))?);
        }
        Ok(Self { handles, term: None })
    }

    pub(crate) async fn elect_first(&mut self) -> Result<()> {
        let first = &self.handles[0];
        first.read(()).timeout(TIMEOUT).await?;
        first.admin().transfer_to(1).timeout(TIMEOUT).await?;
        first.read(()).timeout(TIMEOUT).await?;

        self.term = Some(self.leader_term().await?);
        Ok(())
    }

    pub(crate) async fn write(&self, command: Add) -> Result<u64> {
        Ok(self.handles[0].write(command).await?)
    }

    pub(crate) async fn counters(&self) -> Result<Vec<u64>> {
        // A handle follows a new leader silently, which would measure something else.
        if let Some(term) = self.term
            && self.leader_term().await? != term
        {
            return Err("the leader of raft-runtime has changed; use a less busy host".into());
        }

        let mut counters = Vec::new();
        for handle in &self.handles {
            counters.push(handle.read(()).level(ReadLevel::Local).await?);
        }
        Ok(counters)
    }

    pub(crate) async fn stop(&self) -> Result<()> {
        for handle in &self.handles {
            handle.shutdown().await?;
        }
        Ok(())
    }

    async fn leader_term(&self) -> Result<Term> {
        let servers = self.handles[0].admin().status().await?;
        let mut statuses = servers.into_iter().filter_map(|server| server.status.ok());
        let leader = statuses.find(|status| status.role == Role::Leader);
        Ok(leader.ok_or("raft-runtime has no leader")?.term)
    }
}

fn configs(placement: Placement<'_>) -> Vec<Config> {
    match placement {
        Placement::InMemory { nodes } => {
            let network = InProcess::new();
            let peers = || (1..=nodes).map(|id| (id, format!("n{id}")));
            let config = |id| Config::new().id(id).peers(peers()).transport(network.clone());
            (1..=nodes).map(|id| config(id).in_memory()).collect()
        }
        Placement::Deployed(node) => {
            let peers = (1..).zip(&node.addresses);
            vec![Config::new().id(node.id).peers(peers).data(node.data_path())]
        }
    }
}
