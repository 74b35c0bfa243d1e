//! The requests between the nodes of openraft 0.9.

use openraft9::{
    EmptyNode, Raft, RaftNetwork, RaftNetworkFactory,
    error::{Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use raft_sim_openraft::Store;
use raft_sim_tokio::{self as sim, LogIndex, MessageLabel, Network, NodeId};
use tokio::time::timeout;

use crate::types::{self, LogId, Snapshot, Types, Vote, term};

type Result<T, E = RPCError<u64, EmptyNode, RaftError<u64>>> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Snapshot(Vote, sim::Snapshot),
}

#[derive(Clone, Debug)]
pub enum Reply {
    Appended,
    Conflict,
    HigherVote(Vote),
    Vote(VoteResponse<u64>),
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
                let last = types::position(request.last_log_id.unwrap_or_default());
                MessageLabel::request_vote(term(request.vote), last)
            }
            Self::Snapshot(vote, data) => MessageLabel::snapshot(term(*vote), data.last().index),
        }
    }

    pub async fn serve(self, raft: &Raft<Types>, from: NodeId) -> Option<(MessageLabel, Reply)> {
        Some(match self {
            Self::Append(append) => {
                let leader_term = term(append.vote);
                let last = last_index(&append);
                match raft.append_entries(append).await.ok()? {
                    AppendEntriesResponse::Success => {
                        (MessageLabel::append_reply(leader_term, Some(last)), Reply::Appended)
                    }
                    AppendEntriesResponse::Conflict => {
                        (MessageLabel::append_reply(leader_term, None), Reply::Conflict)
                    }
                    AppendEntriesResponse::HigherVote(vote) => {
                        (MessageLabel::append_reply(term(vote), None), Reply::HigherVote(vote))
                    }
                    AppendEntriesResponse::PartialSuccess(_) => {
                        unreachable!("only a transport splits appends")
                    }
                }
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
    async fn call(&self, request: Request, option: RPCOption) -> Result<Reply, NetworkError> {
        let call = self.dialer.network.call(self.peer, request.label(), request);
        timeout(option.hard_ttl(), call).await.map_err(|error| NetworkError::new(&error))
    }
}

impl RaftNetwork<Types> for Connection {
    async fn append_entries(
        &mut self,
        append: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>> {
        self.dialer.store.observe_commit(append.leader_commit.map(|id| id.index));
        match self.call(Request::Append(append), option).await? {
            Reply::Appended => Ok(AppendEntriesResponse::Success),
            Reply::Conflict => Ok(AppendEntriesResponse::Conflict),
            Reply::HigherVote(vote) => Ok(AppendEntriesResponse::HigherVote(vote)),
            other => unreachable!("{other:?} answers no append"),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>> {
        match self.call(Request::Vote(request), option).await? {
            Reply::Vote(reply) => Ok(reply),
            other => unreachable!("{other:?} answers no vote request"),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed>,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        match self.call(Request::Snapshot(vote, *snapshot.snapshot), option).await? {
            Reply::Snapshot(vote) => Ok(SnapshotResponse::new(vote)),
            other => unreachable!("{other:?} answers no snapshot"),
        }
    }
}
