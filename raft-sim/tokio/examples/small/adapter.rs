//! Connects the library in `raft.rs` to the simulator.

use std::{sync::Arc, time::Duration};

use raft_sim_tokio::*;

use crate::raft::{Environment, Metrics, Raft, Record, Reply, Request, Stored};

pub(crate) struct Small(Arc<Raft<Node<Request, Reply>>>);

impl AsyncRaft for Small {
    type Request = Request;
    type Reply = Reply;

    async fn start(node: Node<Request, Reply>) -> Result<Self, String> {
        let voters = node.voters.iter().map(|voter| voter.0).collect();
        let election_timeout = Duration::from_nanos(node.plan.knobs.election_ns);
        Ok(Self(Raft::start(node.id.0, voters, election_timeout, random, node)))
    }

    async fn serve(&self, from: NodeId, request: Request) -> Option<(MessageLabel, Reply)> {
        let reply = self.0.handle(from.0, request).await;
        let label = match reply {
            Reply::Vote { term, is_granted } => {
                MessageLabel::vote_reply(Term(term), is_granted.then_some(from))
            }
            Reply::Append { term, matched } => {
                MessageLabel::append_reply(Term(term), matched.map(LogIndex))
            }
        };
        Some((label, reply))
    }

    async fn write(&self, command: Bytes) -> Outcome {
        let is_applied = self.0.propose(Some(command.into())).await;
        if is_applied { Outcome::Applied } else { Outcome::Rejected }
    }

    async fn read(&self) -> bool {
        self.0.propose(None).await
    }

    fn status(&self) -> Status {
        let Metrics { term, is_leader, commit, .. } = self.0.metrics();
        let role = if is_leader { Role::Leader } else { Role::Follower };
        Status { role, term: Term(term), commit: LogIndex(commit), ..Status::default() }
    }
}

impl Environment for Node<Request, Reply> {
    fn load(&self) -> Stored {
        let HardState { term, vote, .. } = self.storage.hard_state();
        let log = self.storage.entries(..).into_iter().map(|entry| Record {
            term: entry.position.term.0,
            index: entry.position.index.0,
            command: (entry.kind == Entry::COMMAND).then(|| entry.payload.into()),
        });
        Stored { term: term.0, vote: vote.map(|it| it.0), log: log.collect() }
    }

    async fn save_vote(&self, term: u64, vote: Option<u64>) {
        self.storage.save(Save::hard(Term(term), vote.map(NodeId))).await;
    }

    async fn save_log(&self, after: u64, records: &[Record]) {
        self.storage.save(Save::log(LogIndex(after), records.iter().map(entry).collect())).await;
    }

    async fn apply(&self, records: &[Record]) {
        self.storage.apply(records.iter().map(entry).collect()).await;
    }

    async fn call(&self, to: u64, request: Request) -> Reply {
        let label = match request {
            Request::Vote { term, last_term, last } => {
                let last = LogPosition::new(Term(last_term), LogIndex(last));
                MessageLabel::request_vote(Term(term), last)
            }
            Request::Append { term, previous, ref records, .. } => {
                let last = previous + records.len() as u64;
                MessageLabel::append(Term(term), LogIndex(previous), LogIndex(last))
            }
        };
        self.network.call(NodeId(to), label, request).await
    }
}

fn entry(record: &Record) -> Entry {
    let position = LogPosition::new(Term(record.term), LogIndex(record.index));
    match record.command.clone() {
        Some(command) => Entry::command(position, command.into()),
        None => Entry::noop(position),
    }
}
