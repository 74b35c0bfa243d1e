//! Runs `noraft` 0.7 in `raft-sim`, in three variants.
//!
//! - `noraft` follows the library's documentation exactly.
//! - `noraft-careful` serves reads only after the leader has committed an entry of its own term.
//! - `noraft-merged` reads like `noraft-careful`, and also processes all pending inputs before it
//!   collects the actions.

use noraft::{self as n, Action, LogEntries, LogEntry, Message as NoraftMessage};
use raft_sim::host::*;

struct Noraft {
    careful: bool,
    node: n::Node,
    /// The contents of the entries, which the library identifies only by position.
    known: std::collections::BTreeMap<LogPosition, Entry>,
}

fn ours(at: n::LogPosition) -> LogPosition {
    LogPosition::new(Term(at.term.get()), LogIndex(at.index.get()))
}

fn theirs(at: LogPosition) -> n::LogPosition {
    n::LogPosition { term: at.term.0.into(), index: at.index.0.into() }
}

fn config(voters: &[NodeId]) -> n::ClusterConfig {
    let voters = voters.iter().map(|voter| voter.0.into()).collect();
    n::ClusterConfig { voters, ..n::ClusterConfig::new() }
}

impl Noraft {
    fn entries(&self, of: &LogEntries) -> Vec<Entry> {
        let entry = |at| self.known.get(&at).cloned().unwrap_or_else(|| Entry::noop(at));
        of.iter_with_positions().map(|(at, _)| entry(ours(at))).collect()
    }

    fn send(&self, to: n::NodeId, message_body: NoraftMessage) -> Work {
        let (term, to) = (Term(message_body.term().get()), NodeId(to.get()));
        let mut carried = Vec::new();
        let label = match &message_body {
            NoraftMessage::RequestVoteCall { last_position, .. } => {
                MessageLabel::request_vote(term, ours(*last_position))
            }
            NoraftMessage::RequestVoteReply { vote_granted, .. } => {
                MessageLabel::vote_reply(term, vote_granted.then_some(to))
            }
            NoraftMessage::AppendEntriesCall { entries, .. } => {
                carried = self.entries(entries);
                let (previous, last) = (entries.prev_position(), entries.last_position());
                MessageLabel::append(term, ours(previous).index, ours(last).index)
            }
            // The reply contains only the follower's last position. If that entry is from the
            // leader's term, the logs match up to it.
            NoraftMessage::AppendEntriesReply { last_position, .. } => {
                let last = ours(*last_position);
                MessageLabel::append_reply(term, (last.term == term).then_some(last.index))
            }
        };
        Work::Send { to, message: Message::new(label, (message_body, carried)) }
    }
}

impl Raft for Noraft {
    fn start(from: &Restart<'_>) -> Result<Self, String> {
        let entry = |entry: &Entry| match entry.kind {
            Entry::COMMAND => LogEntry::Command,
            _ => LogEntry::Term(entry.position.term.0.into()),
        };
        let entries = LogEntries::from_iter(theirs(from.base), from.log.iter().map(entry));
        let log = n::Log::new(config(from.voters), entries);
        let vote = from.vote.map(|node| node.0.into());
        Ok(Self {
            careful: from.variant > 0,
            node: n::Node::restart(from.node.0.into(), from.term.0.into(), vote, log),
            known: from.log.iter().map(|entry| (entry.position, entry.clone())).collect(),
        })
    }

    fn liberties(_: u8) -> Liberties {
        let mut liberties = liberties();
        liberties.votes_for_leader = true;
        liberties.two_hard_writes = true;
        liberties.hides_progress = true;
        liberties
    }

    fn receive(&mut self, _: NodeId, message: &Message) {
        let (message_body, carried) = message
            .body::<(NoraftMessage, Vec<Entry>)>()
            .expect("all nodes use the same message type");
        self.known.extend(carried.iter().map(|entry| (entry.position, entry.clone())));
        self.node.handle_message(message_body).expect("nothing was lost");
    }

    fn timeout(&mut self) {
        self.node.handle_election_timeout();
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let at = Some(self.node.propose_command()).filter(|at| !at.is_invalid()).map(ours)?;
        self.known.insert(at, Entry::command(at, command));
        Some(at)
    }

    fn read(&mut self, _: u64) -> Read {
        let commit = self.node.commit_index();
        let own = self.node.log().entries().get_term(commit) == Some(self.node.current_term());
        let taken = (own || !self.careful) && self.node.heartbeat();
        if taken { Read::Confirm(LogIndex(commit.get())) } else { Read::Refused }
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        self.node.handle_snapshot_installed(theirs(snapshot.last), config(&snapshot.voters))
    }

    fn batch(variant: u8) -> usize {
        if variant == 2 { usize::MAX } else { 1 }
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        while let Some(action) = self.node.actions_mut().next() {
            let Status { term, leader: vote, .. } = self.status();
            match action {
                Action::SetElectionTimeout => work.push(Work::Wait(Wait::ByRole)),
                Action::SaveCurrentTerm => work.push(Work::Save(Save::term(term))),
                Action::SaveVotedFor => work.push(Work::Save(Save::hard(term, vote))),
                Action::AppendLogEntries(entries) => {
                    let after = ours(entries.prev_position()).index;
                    work.push(Work::Save(Save::log(after, self.entries(&entries))));
                }
                Action::BroadcastMessage(message_body) => {
                    work.extend(
                        self.node.peers().map(|peer| self.send(peer, message_body.clone())),
                    );
                }
                Action::SendMessage(to, message_body) => work.push(self.send(to, message_body)),
                Action::InstallSnapshot(to) => work.push(Work::SendSnapshot(NodeId(to.get()))),
            }
        }
    }

    fn status(&self) -> Status {
        let role = match self.node.role() {
            n::Role::Follower => Role::Follower,
            n::Role::Candidate => Role::Candidate,
            n::Role::Leader => Role::Leader,
        };
        let (term, commit) = (self.node.current_term().get(), self.node.commit_index().get());
        let leader = self.node.voted_for().map(|node| NodeId(node.get()));
        Status { role, term: Term(term), leader, commit: LogIndex(commit), ..Status::default() }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Noraft>(&["noraft", "noraft-careful", "noraft-merged"])
}
