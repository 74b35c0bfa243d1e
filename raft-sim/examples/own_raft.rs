//! Runs a custom Raft implementation in the simulator. The example contains a small Raft core in a
//! correct variant and in a variant with a bug.
//!
//! ```sh
//! cargo run --release --example own_raft -- fuzz --system small --runs 1000
//! cargo run --release --example own_raft -- fuzz --system small-careless --runs 1000
//! ```

use raft_sim::{host::*, system::System};

/// The variant of the core that has no bug.
const CORRECT: u8 = 0;
/// The variant of the core that has the voting bug.
const CARELESS: u8 = 1;

/// The body of a message between nodes. The sender's term is in the message label.
#[derive(Debug)]
enum Rpc {
    RequestVote { last: LogPosition },
    VoteReply { granted: bool },
    Append { previous: LogPosition, entries: Vec<Entry>, commit: LogIndex },
    AppendReply { matched: Option<LogIndex> },
}

/// A node's view of another voter: its vote and its replication progress.
struct Peer {
    id: NodeId,
    voted: bool,
    matched: LogIndex,
    next: LogIndex,
}

/// A minimal Raft core with leader election, log replication and reads.
pub struct Small {
    /// Enables the bug: the node grants votes without checking that the candidate's log is up to
    /// date.
    careless: bool,
    id: NodeId,
    term: Term,
    vote: Option<NodeId>,
    role: Role,
    leader: Option<NodeId>,
    log: Vec<Entry>,
    commit: LogIndex,
    peers: Vec<Peer>,
    work: Vec<Work>,
}

impl Small {
    /// Returns the position of the entry at `index`, or the zero position if there is none.
    fn position_at(&self, index: LogIndex) -> LogPosition {
        let entry = index.0.checked_sub(1).and_then(|at| self.log.get(at as usize));
        entry.map_or(LogPosition::ZERO, |entry| entry.position)
    }

    fn last(&self) -> LogPosition {
        self.log.last().map_or(LogPosition::ZERO, |entry| entry.position)
    }

    /// Returns whether this node and the peers that pass `test` form a majority.
    fn is_majority(&self, test: impl Fn(&Peer) -> bool) -> bool {
        let agreeing = 1 + self.peers.iter().filter(|peer| test(peer)).count();
        let voters = 1 + self.peers.len();
        2 * agreeing > voters
    }

    fn save_vote(&mut self) {
        self.work.push(Work::Save(Save::hard(self.term, self.vote)));
    }

    fn send(&mut self, to: NodeId, label: MessageLabel, rpc: Rpc) {
        self.work.push(Work::Send { to, message: Message::new(label, rpc) });
    }

    fn become_follower(&mut self, term: Term) {
        self.role = Role::Follower;
        if term > self.term {
            self.term = term;
            self.vote = None;
            self.leader = None;
            self.save_vote();
            self.work.push(Work::Wait(Wait::Election));
        }
    }

    fn campaign(&mut self) {
        self.role = Role::Candidate;
        self.leader = None;
        self.term = Term(self.term.0 + 1);
        self.vote = Some(self.id);
        self.save_vote();
        self.work.push(Work::Wait(Wait::Election));

        let last = self.last();
        for at in 0..self.peers.len() {
            self.peers[at].voted = false;
            let label = MessageLabel::request_vote(self.term, last);
            self.send(self.peers[at].id, label, Rpc::RequestVote { last });
        }

        self.count_votes();
    }

    fn count_votes(&mut self) {
        if self.role != Role::Candidate || !self.is_majority(|peer| peer.voted) {
            return;
        }

        self.role = Role::Leader;
        self.leader = Some(self.id);
        let next = self.last().index.next();
        for peer in &mut self.peers {
            peer.matched = LogIndex::ZERO;
            peer.next = next;
        }

        self.append(Entry::noop);
        self.append_to_all();
    }

    fn append(&mut self, entry: impl FnOnce(LogPosition) -> Entry) -> LogPosition {
        let last = self.last().index;
        let position = LogPosition::new(self.term, last.next());
        self.log.push(entry(position));
        self.work.push(Work::Save(Save::log(last, self.log[last.0 as usize..].to_vec())));
        self.advance_commit();
        position
    }

    fn append_to_all(&mut self) {
        for at in 0..self.peers.len() {
            self.append_to(at);
        }
        self.work.push(Work::Wait(Wait::Heartbeat));
    }

    fn append_to(&mut self, at: usize) {
        let to = self.peers[at].id;
        let previous = self.position_at(self.peers[at].next.prev());
        let entries = self.log[previous.index.0 as usize..].to_vec();
        let label = MessageLabel::append(self.term, previous.index, self.last().index);
        self.send(to, label, Rpc::Append { previous, entries, commit: self.commit });
    }

    /// Commits the newest entry of the current term that a majority has stored.
    fn advance_commit(&mut self) {
        for index in (self.commit.0 + 1..=self.last().index.0).rev().map(LogIndex) {
            let is_of_this_term = self.position_at(index).term == self.term;
            if is_of_this_term && self.is_majority(|peer| peer.matched >= index) {
                self.commit = index;
                return;
            }
        }
    }

    /// Appends the leader's entries, truncating any conflicting suffix. Returns the index up to
    /// which both logs now match, or `None` if the log does not contain `previous`.
    fn store_entries(&mut self, previous: LogPosition, entries: &[Entry]) -> Option<LogIndex> {
        if self.position_at(previous.index) != previous {
            return None;
        }

        let new = entries
            .iter()
            .position(|entry| self.position_at(entry.position.index) != entry.position);
        if let Some(new) = new {
            let after = entries[new].position.index.prev();
            self.log.truncate(after.0 as usize);
            self.log.extend_from_slice(&entries[new..]);
            self.work.push(Work::Save(Save::log(after, entries[new..].to_vec())));
        }
        Some(entries.last().map_or(previous.index, |entry| entry.position.index))
    }
}

impl Raft for Small {
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let others = from.voters.iter().filter(|voter| **voter != from.node);
        let peer = |id: &NodeId| Peer {
            id: *id,
            voted: false,
            matched: LogIndex::ZERO,
            next: LogIndex(1),
        };

        Ok(Self {
            careless: from.variant == CARELESS,
            id: from.node,
            term: from.term,
            vote: from.vote,
            role: Role::Follower,
            leader: None,
            log: from.log.to_vec(),
            commit: LogIndex::ZERO,
            peers: others.map(peer).collect(),
            work: vec![Work::Wait(Wait::Election)],
        })
    }

    fn liberties(_: u8) -> Liberties {
        let mut declared = liberties();
        declared.whole_appends = true;
        declared
    }

    fn receive(&mut self, from: NodeId, message: &Message) {
        let Some(rpc) = message.body::<Rpc>() else { return };
        let term = message.label.term;
        if term > self.term {
            self.become_follower(term);
        }

        let is_current = term == self.term;
        let Some(at) = self.peers.iter().position(|peer| peer.id == from) else { return };

        match rpc {
            Rpc::RequestVote { last } => {
                let can_vote = self.vote.is_none_or(|vote| vote == from);
                let up_to_date = *last >= self.last() || self.careless;
                let granted = is_current && can_vote && up_to_date;
                if granted {
                    self.vote = Some(from);
                    self.save_vote();
                    self.work.push(Work::Wait(Wait::Election));
                }

                let label = MessageLabel::vote_reply(self.term, granted.then_some(from));
                self.send(from, label, Rpc::VoteReply { granted });
            }
            Rpc::VoteReply { granted } if is_current => {
                self.peers[at].voted |= granted;
                self.count_votes();
            }
            Rpc::Append { previous, entries, commit } => {
                let mut matched = None;
                if is_current {
                    self.become_follower(term);
                    self.leader = Some(from);
                    self.work.push(Work::Wait(Wait::Election));
                    matched = self.store_entries(*previous, entries);
                    self.commit = self.commit.max(matched.unwrap_or_default().min(*commit));
                }

                let label = MessageLabel::append_reply(self.term, matched);
                self.send(from, label, Rpc::AppendReply { matched });
            }
            Rpc::AppendReply { matched } if is_current && self.role == Role::Leader => {
                let peer = &mut self.peers[at];
                if let Some(matched) = matched {
                    peer.matched = peer.matched.max(*matched);
                    peer.next = peer.matched.next();
                    self.advance_commit();
                } else {
                    peer.next = peer.next.prev().max(peer.matched.next());
                    self.append_to(at);
                }
            }
            Rpc::VoteReply { .. } | Rpc::AppendReply { .. } => {}
        }
    }

    fn timeout(&mut self) {
        if self.role == Role::Leader { self.append_to_all() } else { self.campaign() }
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        if self.role != Role::Leader {
            return None;
        }

        let position = self.append(|at| Entry::command(at, command));
        self.append_to_all();
        Some(position)
    }

    fn read(&mut self, _: u64) -> Read {
        // A leader does not know the latest commit index until it has committed an entry of its own
        // term.
        if self.role != Role::Leader || self.position_at(self.commit).term != self.term {
            return Read::Refused;
        }

        self.append_to_all();
        Read::Confirm(self.commit)
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.append(&mut self.work);
    }

    fn status(&self) -> Status {
        let Self { role, term, leader, commit, .. } = *self;
        let view = |peer: &Peer| PeerView::new(peer.id, peer.matched, peer.next);
        let peers =
            if role == Role::Leader { self.peers.iter().map(view).collect() } else { Vec::new() };
        Status { role, term, leader, commit, peers, ..Status::default() }
    }
}

/// Returns the two systems of this example: the correct core and the one with the voting bug.
#[must_use]
pub fn systems() -> [System; 2] {
    [System::hosted::<Small>("small", CORRECT), System::hosted::<Small>("small-careless", CARELESS)]
}

#[allow(dead_code, reason = "the tests that include this file only call `systems`")]
fn main() -> std::process::ExitCode {
    raft_sim::cli::main(&systems())
}
