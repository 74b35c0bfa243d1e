//! Keeps openraft's vote and log in the simulator's storage.

use std::{
    io,
    ops::RangeBounds,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use raft_sim_tokio::{
    Bytes, Completion, Entry, LogIndex, LogPosition, Members, Node, NodeId, Role, Save, Status,
    Storage, Term,
};

use crate::Ballot;

/// The values that are saved with the term and the vote.
#[derive(Default)]
struct ExtraState {
    is_vote_committed: bool,
    commit: LogPosition,
}

impl ExtraState {
    fn encode(self) -> Bytes {
        let words = [self.is_vote_committed.into(), self.commit.term.0, self.commit.index.0];
        words.map(u64::to_le_bytes).concat().into()
    }

    fn decode(bytes: &[u8]) -> Self {
        let (&[flag, term, index], []) = bytes.as_chunks() else { return Self::default() };
        let [flag, term, index] = [flag, term, index].map(u64::from_le_bytes);
        Self { is_vote_committed: flag == 1, commit: LogPosition::new(Term(term), LogIndex(index)) }
    }
}

/// A node's vote, in a form that both versions of openraft share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct VoteState {
    pub ballot: Ballot,
    /// Whether a quorum has granted the vote.
    pub is_committed: bool,
}

/// The values that openraft reports about itself.
pub struct Metrics {
    pub vote: VoteState,
    pub last_index: Option<u64>,
    /// Whether the node is a follower or a learner.
    pub is_passive: bool,
    pub members: Members,
}

/// The storage of one node. Clones share it.
///
/// openraft's log starts with the initial voters at index 0, and the simulator's at index 1. Every node
/// therefore has that entry from the start, as if `Raft::initialize` or a leader had written it.
#[derive(Clone)]
pub struct Store {
    pub storage: Storage,
    id: NodeId,
    first_entry: Entry,
    commit: Arc<AtomicU64>,
    has_failed: Arc<AtomicBool>,
}

impl Store {
    pub fn new<Request, Reply>(node: &Node<Request, Reply>) -> Self {
        let members = Members { voters: node.voters.clone(), ..Members::default() };
        Self {
            storage: node.storage.clone(),
            id: node.id,
            first_entry: members.into_entry(LogPosition::ZERO),
            commit: Arc::default(),
            has_failed: Arc::default(),
        }
    }

    /// Waits for `write`, and returns the result that openraft gets.
    pub async fn result_of(&self, write: Completion<()>) -> io::Result<()> {
        write.checked().await.inspect_err(|_| self.has_failed.store(true, Relaxed))
    }

    /// Takes the time of a storage call, and returns the result that openraft gets.
    pub async fn access(&self) -> io::Result<()> {
        self.storage.access().await.inspect_err(|_| self.has_failed.store(true, Relaxed))
    }

    /// Returns whether openraft has received an error, which is a reason to stop.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    pub fn vote(&self) -> VoteState {
        let hard_state = self.storage.hard_state();
        let is_committed = ExtraState::decode(&hard_state.words).is_vote_committed;
        VoteState { ballot: hard_state.term.into(), is_committed }
    }

    pub fn save_vote(&self, vote: VoteState) -> Completion<()> {
        let VoteState { ballot, is_committed } = vote;
        let extra_state = ExtraState { is_vote_committed: is_committed, ..self.extra_state() };
        let words = Some(extra_state.encode());
        self.storage.save(Save { words, ..Save::hard(ballot.into(), Some(NodeId(ballot.node))) })
    }

    pub fn saved_commit(&self) -> Option<LogPosition> {
        unless_zero(self.extra_state().commit)
    }

    pub fn save_commit(&self, commit: LogPosition) -> Completion<()> {
        let words = Some(ExtraState { commit, ..self.extra_state() }.encode());
        self.storage.save(Save { words, ..Save::default() })
    }

    fn extra_state(&self) -> ExtraState {
        ExtraState::decode(&self.storage.hard_state().words)
    }

    pub fn purged(&self) -> Option<LogPosition> {
        unless_zero(self.storage.base())
    }

    /// Returns the position of the state machine, unless it is empty.
    pub fn applied(&self) -> Option<LogPosition> {
        unless_zero(self.storage.applied())
    }

    pub fn entries(&self, indexes: impl RangeBounds<u64>) -> impl Iterator<Item = Entry> {
        let has_first = indexes.contains(&0) && self.purged().is_none();
        has_first.then(|| self.first_entry.clone()).into_iter().chain(self.storage.entries(indexes))
    }

    pub fn append(&self, entries: impl Iterator<Item = Entry>) -> Completion<()> {
        self.storage.save(Save::log(self.storage.last().index, without_first(entries)))
    }

    pub fn truncate_after(&self, index: u64) -> Completion<()> {
        self.storage.save(Save::log(LogIndex(index), Vec::new()))
    }

    pub fn apply(&self, entries: impl Iterator<Item = Entry>) -> Completion<()> {
        self.storage.apply(without_first(entries))
    }

    /// Notes a commit index that openraft has shown to its store or to a peer.
    pub fn observe_commit(&self, index: Option<u64>) {
        self.commit.fetch_max(index.unwrap_or(0), Relaxed);
    }

    /// Returns the status of the node. Most of it follows from the saved vote, because openraft does not
    /// update its `metrics` while its main task waits.
    pub fn status(&self, metrics: Metrics) -> Status {
        let has_same_vote = metrics.vote == self.vote();
        let has_same_log = has_same_vote && metrics.last_index == Some(self.storage.last().index.0);
        let has_resigned = has_same_vote && metrics.is_passive;
        let members = if has_same_log { metrics.members } else { Members::default() };

        let VoteState { ballot, is_committed } = self.vote();
        let voted_for_self = ballot.node == self.id.0;
        let role = if !voted_for_self || has_resigned {
            Role::Follower
        } else if is_committed {
            Role::Leader
        } else {
            Role::Candidate
        };
        let has_leader = (is_committed && !voted_for_self) || role == Role::Leader;

        Status {
            role,
            term: ballot.into(),
            leader: has_leader.then_some(NodeId(ballot.node)),
            commit: LogIndex(self.commit.load(Relaxed)),
            voters: members.voters,
            outgoing: members.outgoing,
            peers: Vec::new(),
        }
    }
}

fn unless_zero(position: LogPosition) -> Option<LogPosition> {
    (position != LogPosition::ZERO).then_some(position)
}

fn without_first(entries: impl Iterator<Item = Entry>) -> Vec<Entry> {
    entries.filter(|entry| entry.position.index > LogIndex::ZERO).collect()
}
