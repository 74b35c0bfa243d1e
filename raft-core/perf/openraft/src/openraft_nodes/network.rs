//! The network of an `openraft` node.

use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt, TryStreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
    type_config::alias::VoteOf,
};

use super::{
    Raft, Types,
    store::Snapshot,
    tcp::{self, Request},
};

type RpcResult<T> = Result<T, RPCError<Types>>;

/// All nodes in the order of their ids.
pub(super) enum Network {
    /// As in openraft's own benchmark, a message is a call of the other node, and is not serialized.
    Direct(Arc<OnceLock<Vec<Raft>>>),
    Tcp(Vec<String>),
}

pub(super) enum Peer {
    Direct(Raft),
    Tcp(String),
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, (): &()) -> Peer {
        let position = target as usize - 1;
        match self {
            Self::Direct(nodes) => Peer::Direct(nodes.wait()[position].clone()),
            Self::Tcp(addresses) => Peer::Tcp(addresses[position].clone()),
        }
    }
}

fn unreachable(error: impl std::error::Error + 'static) -> Unreachable<Types> {
    Unreachable::new(&error)
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = u64;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        Ok(match self {
            Self::Direct(raft) => raft.append_entries(request).await.map_err(unreachable)?,
            Self::Tcp(address) => {
                let response = tcp::call(address, Request::Append(request)).await;
                tcp::from_wire(response.map_err(unreachable)?)
            }
        })
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        match self {
            Self::Direct(_) => stream_append_sequential(self, requests, option),
            Self::Tcp(address) => Box::pin(async {
                let responses = tcp::pipeline(address, requests).await.map_err(unreachable)?;
                Ok(responses
                    .map_ok(tcp::from_wire)
                    .map_err(|error| unreachable(error).into())
                    .boxed())
            }),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        Ok(match self {
            Self::Direct(raft) => raft.vote(request).await.map_err(unreachable)?,
            Self::Tcp(address) => {
                tcp::call(address, Request::Vote(request)).await.map_err(unreachable)?
            }
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(match self {
            Self::Direct(raft) => {
                raft.install_full_snapshot(vote, snapshot).await.map_err(unreachable)?
            }
            Self::Tcp(address) => {
                let request =
                    Request::Snapshot { vote, meta: snapshot.meta, value: snapshot.snapshot };
                tcp::call(address, request).await.map_err(unreachable)?
            }
        })
    }
}
