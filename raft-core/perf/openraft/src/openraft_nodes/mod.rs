//! Nodes of `openraft`, with the settings of its own benchmark.

mod network;
mod store;
mod tcp;
mod wal;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use openraft::{Config, ServerState, impls::OneshotResponder};

use self::{
    network::Network,
    store::{Counter, Log},
    wal::Wal,
};
use crate::setup::{Add, ELECTION_TIMEOUT, Placement, Result, TIMEOUT};

openraft::declare_raft_types!(
    /// The defaults, except for the cheaper responder that openraft's benchmark uses.
    Types: D = Add, R = u64, Node = (), Responder<T> = OneshotResponder<Self, T>,
);

type Raft = openraft::Raft<Types, Counter>;

#[derive(Default)]
pub(crate) struct Nodes {
    rafts: Vec<Raft>,
    counters: Vec<Counter>,
    members: BTreeSet<u64>,
}

impl Nodes {
    pub(crate) async fn start(placement: Placement<'_>) -> Result<Self> {
        let mut local = Self::default();
        match placement {
            Placement::InMemory { nodes } => {
                local.members.extend(1..=nodes);
                let all = Arc::new(OnceLock::new());
                for id in 1..=nodes {
                    local.add(id, Network::Direct(Arc::clone(&all)), Log::new(None)).await?;
                }
                all.get_or_init(|| local.rafts.clone());
            }
            Placement::Deployed(node) => {
                local.members.extend(1..=node.addresses.len() as u64);
                let log = Log::new(Some(Wal::create(&node.data_path())?));
                local.add(node.id, Network::Tcp(node.addresses.clone()), log).await?;
                tcp::listen(&node.addresses[node.id as usize - 1], local.rafts[0].clone()).await?;
            }
        }
        Ok(local)
    }

    async fn add(&mut self, id: u64, network: Network, log: Log) -> Result<()> {
        let election_ms = ELECTION_TIMEOUT.as_millis() as u64;
        let config = Config {
            election_timeout_min: election_ms,
            election_timeout_max: 2 * election_ms,
            heartbeat_interval: election_ms / 5,
            max_payload_entries: 1_024,
            purge_batch_size: 1_024,
            ..Config::default()
        };
        let config = Arc::new(config.validate()?);

        let counter = Counter::default();
        self.rafts.push(Raft::new(id, config, network, log, counter.clone()).await?);
        self.counters.push(counter);
        Ok(())
    }

    pub(crate) async fn elect_first(&mut self) -> Result<()> {
        let first = &self.rafts[0];
        first.initialize(self.members.clone()).await?;
        first.wait(Some(TIMEOUT)).state(ServerState::Leader, "the election").await?;
        first.wait(Some(TIMEOUT)).applied_index_at_least(Some(1), "the first entry").await?;
        Ok(())
    }

    pub(crate) async fn write(&self, command: Add) -> Result<u64> {
        Ok(self.rafts[0].client_write(command).await?.data)
    }

    pub(crate) async fn counters(&self) -> Result<Vec<u64>> {
        Ok(self.counters.iter().map(Counter::value).collect())
    }

    pub(crate) async fn stop(&self) -> Result<()> {
        for raft in &self.rafts {
            raft.shutdown().await?;
        }
        Ok(())
    }
}
