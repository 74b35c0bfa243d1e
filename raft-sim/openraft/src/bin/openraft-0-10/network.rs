//! The requests between the nodes of openraft 0.10.

use std::time::Duration;

use futures_util::Stream;
use openraft10::{
    EmptyNode, Raft, RaftNetworkFactory, RaftNetworkV2, ReadPolicy,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use raft_sim_openraft::Store;
use raft_sim_tokio::{self as sim, LogIndex, MessageKind, MessageLabel, Network, NodeId, Term};
use tokio::time::timeout;

use crate::{
    habits::Habits,
    pipeline::{self, Link},
    storage::Disk,
    types::{self, Linearizer, LogId, Snapshot, Types, Vote, term},
};

pub type Result<T, E = RPCError<Types>> = std::result::Result<T, E>;

/// A number that the simulator has not assigned, because it has no kind for this message.
const TRANSFER_REPLY: MessageKind = MessageKind(100);

#[derive(Clone, Debug)]
pub enum Request {
    Append(AppendEntriesRequest<Types>, Option<Link>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(Vote, sim::Snapshot),
    Transfer(TransferLeaderRequest<Types>),
    /// A follower asks for the entry that it must apply before a read.
    ReadIndex,
}

#[derive(Clone, Debug)]
pub enum Reply {
    Append(AppendResult<Types>),
    Vote(VoteResponse<Types>),
    Snapshot(Vote),
    Transfer(TransferLeaderResponse<Types>),
    ReadIndex(Option<Linearizer>),
}

impl Request {
    fn label(&self) -> MessageLabel {
        match self {
            Self::Append(append, _) => MessageLabel::append(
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
            Self::Transfer(request) => {
                MessageLabel::plain(MessageKind::TIMEOUT_NOW, term(*request.from_leader()))
            }
            Self::ReadIndex => MessageLabel::plain(MessageKind::READ_INDEX, Term::ZERO),
        }
    }

    pub async fn serve(
        self,
        raft: &Raft<Types, Disk>,
        from: NodeId,
    ) -> Option<(MessageLabel, Reply)> {
        Some(match self {
            Self::Append(append, _) => {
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
            Self::Transfer(request) => {
                let reply = raft.handle_transfer_leader(request).await.ok()?;
                (MessageLabel::plain(TRANSFER_REPLY, Term::ZERO), Reply::Transfer(reply))
            }
            Self::ReadIndex => {
                let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await.ok();
                let label = MessageLabel::plain(MessageKind::READ_INDEX_REPLY, Term::ZERO);
                (label, Reply::ReadIndex(linearizer))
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
    pub habits: Habits,
}

impl Dialer {
    /// Asks `leader` for the entry that this node must apply before a read.
    pub async fn read_index(&self, leader: NodeId) -> Option<Linearizer> {
        match self.network.call(leader, Request::ReadIndex.label(), Request::ReadIndex).await {
            Reply::ReadIndex(linearizer) => linearizer,
            other => unreachable!("{other:?} answers no read"),
        }
    }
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
    async fn call(&self, request: Request, ttl: Duration) -> Result<Reply> {
        let call = self.dialer.network.call(self.peer, request.label(), request);
        timeout(ttl, call).await.map_err(|error| {
            if self.dialer.habits.reports_unreachable {
                Unreachable::new(&error).into()
            } else {
                NetworkError::new(&error).into()
            }
        })
    }

    pub async fn append(
        &self,
        append: AppendEntriesRequest<Types>,
        link: Option<Link>,
        ttl: Duration,
    ) -> Result<AppendResult<Types>> {
        self.dialer.store.observe_commit(append.leader_commit.map(|id| id.index));
        match self.call(Request::Append(append, link), ttl).await? {
            Reply::Append(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no append"),
        }
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = sim::Snapshot;

    async fn append_entries(
        &mut self,
        mut append: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>> {
        if self.dialer.habits.halves_appends {
            append.entries.truncate(append.entries.len().div_ceil(2));
        }
        self.append(append, None, option.soft_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.dialer.habits.pipelines {
            Box::pin(async move { Ok(pipeline::send(self, appends, option.soft_ttl())) })
        } else {
            stream_append_sequential(self, appends, option)
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::Vote(request), option.soft_ttl()).await? {
            Reply::Vote(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no vote request"),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>> {
        match self.call(Request::PreVote(request), option.soft_ttl()).await? {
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
        match self.call(Request::Snapshot(vote, snapshot.snapshot), option.soft_ttl()).await? {
            Reply::Snapshot(vote) => Ok(SnapshotResponse::new(vote)),
            other => unreachable!("{other:?} answers no snapshot"),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>> {
        match self.call(Request::Transfer(request), option.soft_ttl()).await? {
            Reply::Transfer(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no transfer"),
        }
    }
}
