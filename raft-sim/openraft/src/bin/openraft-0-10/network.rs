//! The requests between the nodes of openraft 0.10.

use openraft10::{
    EmptyNode, Raft, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest,
        VoteResponse,
    },
};
use raft_sim_openraft::Store;
use raft_sim_tokio::{self as sim, LogIndex, MessageKind, MessageLabel, Network, NodeId, Term};
use tokio::time::timeout;

use crate::storage::Disk;
use crate::types::{self, LogId, Snapshot, Types, Vote, term};

type Result<T, E = RPCError<Types>> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub enum Request {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(Vote, sim::Snapshot),
}

#[derive(Clone, Debug)]
pub enum Reply {
    Append(AppendResult<Types>),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
}

impl Request {
    fn label(&self) -> MessageLabel {
        match self {
            Self::Append(append) => MessageLabel::append(
                term(append.vote),
                index(append.prev_log_id),
                last_index(append),
            ),
            Self::Vote(request) => {
                let last = request.last_log_id.map(types::position).unwrap_or_default();
                MessageLabel::request_vote(term(request.vote), last)
            }
            // The label has term 0, because the proposed term of a pre-vote is not persisted.
            Self::PreVote(_) => MessageLabel::plain(MessageKind::PRE_VOTE, Term::ZERO),
            Self::Snapshot(vote, data) => MessageLabel::snapshot(term(*vote), data.last().index),
        }
    }

    pub async fn serve(
        self,
        raft: &Raft<Types, Disk>,
        from: NodeId,
    ) -> Option<(MessageLabel, Reply)> {
        Some(match self {
            Self::Append(append) => {
                let theirs = term(append.vote);
                let reply = raft.append_entries(append).await.ok()?;
                let label = match reply {
                    Ok(matched) => MessageLabel::append_reply(theirs, Some(index(matched))),
                    Err(AppendError::Conflict { .. }) => MessageLabel::append_reply(theirs, None),
                    Err(AppendError::HigherVote(own)) => {
                        MessageLabel::append_reply(term(own), None)
                    }
                };
                (label, Reply::Append(reply))
            }
            Self::PreVote(request) => {
                let reply = raft.pre_vote(request).await.ok()?;
                (MessageLabel::plain(MessageKind::PRE_VOTE_REPLY, Term::ZERO), Reply::Vote(reply))
            }
            Self::Vote(request) => {
                let reply = raft.vote(request).await.ok()?;
                let candidate = reply.vote_granted.then_some(from);
                (MessageLabel::vote_reply(term(reply.vote), candidate), Reply::Vote(reply))
            }
            Self::Snapshot(leader_vote, data) => {
                let last = data.last().index;
                let snapshot = types::snapshot(data);
                let vote = raft.install_full_snapshot(leader_vote, snapshot).await.ok()?.vote;

                let matched = (vote == leader_vote).then_some(last);
                (MessageLabel::append_reply(term(vote), matched), Reply::Snapshot(vote))
            }
        })
    }
}

fn index(id: Option<LogId>) -> LogIndex {
    LogIndex(id.map_or(0, |id| id.index))
}

fn last_index(append: &AppendEntriesRequest<Types>) -> LogIndex {
    index(append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id))
}

#[derive(Clone)]
pub struct Dialer {
    pub network: Network<Request, Reply>,
    pub store: Store,
}

impl RaftNetworkFactory<Types> for Dialer {
    type Network = Connection;

    async fn new_client(&mut self, peer: u64, _: &EmptyNode) -> Connection {
        Connection { dialer: self.clone(), peer: NodeId(peer) }
    }
}

pub struct Connection {
    dialer: Dialer,
    peer: NodeId,
}

impl Connection {
    async fn call(
        &self,
        request: Request,
        option: RPCOption,
    ) -> Result<Reply, NetworkError<Types>> {
        let call = self.dialer.network.call(self.peer, request.label(), request);
        timeout(option.soft_ttl(), call).await.map_err(|error| NetworkError::new(&error))
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = sim::Snapshot;

    async fn append_entries(
        &mut self,
        append: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>> {
        self.dialer.store.observe_commit(append.leader_commit.map(|id| id.index));
        match self.call(Request::Append(append), option).await? {
            Reply::Append(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no append"),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::Vote(request), option).await? {
            Reply::Vote(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no vote request"),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::PreVote(request), option).await? {
            Reply::Vote(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no pre-vote request"),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed>,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        match self.call(Request::Snapshot(vote, snapshot.snapshot), option).await? {
            Reply::Snapshot(vote) => Ok(SnapshotResponse::new(vote)),
            other => unreachable!("{other:?} answers no snapshot"),
        }
    }
}
