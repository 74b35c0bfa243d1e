//! A cluster of `openraft` nodes, set up like openraft's own benchmark: a message is a direct call
//! of the other node, and nothing is serialized.

mod store;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use openraft::{
    Config, Entry, EntryPayload, RaftNetworkFactory, RaftNetworkV2, RaftTypeConfig, ServerState,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    impls::{self, leader_id_adv::LeaderId},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::VoteOf,
    vote::RaftLeaderId,
};

use self::store::{Counter, Log, Snapshot};
use crate::{ELECTION_TIMEOUT, TIMEOUT};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Types;

/// The defaults, except for the cheaper responder that openraft's benchmark uses.
impl RaftTypeConfig for Types {
    type D = u64;
    type R = u64;
    type NodeId = u64;
    type Node = ();
    type Term = u64;
    type LeaderId = LeaderId<u64, u64>;
    type Vote = impls::Vote<Self::LeaderId>;
    type Payload = EntryPayload<u64, u64, ()>;
    type Entry = Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type Responder<T: Send + 'static> = impls::OneshotResponder<Self, T>;
    type Batch<T: Send + 'static> = impls::InlineBatch<T>;
    type AsyncRuntime = impls::TokioRuntime;
    type ErrorSource = impls::BoxedErrorSource;
}

type Raft = openraft::Raft<Types, Counter>;

pub(crate) struct Cluster {
    /// The leader comes first.
    nodes: Vec<Raft>,
    counters: Vec<Counter>,
}

impl Cluster {
    pub(crate) async fn start(count: u64) -> crate::Result<Self> {
        let election_ms = ELECTION_TIMEOUT.as_millis() as u64;
        let config = Config {
            election_timeout_min: election_ms,
            election_timeout_max: 2 * election_ms,
            heartbeat_interval: election_ms / 5,
            max_payload_entries: 1_024,
            purge_batch_size: 1_024,
            ..Config::default()
        };
        let (config, network) = (Arc::new(config.validate()?), Network::default());
        let counters: Vec<_> = (0..count).map(|_| Counter::default()).collect();
        let mut nodes = Vec::new();
        for (id, counter) in (0..).zip(counters.clone()) {
            let config = Arc::clone(&config);
            nodes.push(Raft::new(id, config, network.clone(), Log::default(), counter).await?);
        }
        network.0.get_or_init(|| nodes.clone());
        nodes[0].initialize((0..count).collect::<BTreeSet<_>>()).await?;
        nodes[0].wait(Some(TIMEOUT)).state(ServerState::Leader, "the election").await?;
        nodes[0].wait(Some(TIMEOUT)).applied_index_at_least(Some(1), "the first entry").await?;
        Ok(Self { nodes, counters })
    }

    pub(crate) async fn write(&self) -> crate::Result<u64> {
        Ok(self.nodes[0].client_write(1).await?.data)
    }

    pub(crate) fn counters(&self) -> Vec<u64> {
        self.counters.iter().map(Counter::value).collect()
    }

    pub(crate) async fn stop(&self) -> crate::Result<()> {
        for node in &self.nodes {
            node.shutdown().await?;
        }
        Ok(())
    }
}

/// All nodes in the order of their ids.
#[derive(Clone, Default)]
struct Network(Arc<OnceLock<Vec<Raft>>>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, (): &()) -> Peer {
        Peer(self.0.wait()[target as usize].clone())
    }
}

struct Peer(Raft);

fn stopped(error: impl std::error::Error + 'static) -> Unreachable<Types> {
    Unreachable::new(&error)
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(self.0.append_entries(request).await.map_err(stopped)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.0.vote(request).await.map_err(stopped)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.0.install_full_snapshot(vote, snapshot).await.map_err(stopped)?)
    }
}
