//! Runs `noraft` 0.7 in `raft-sim`, in three variants.
//!
//! - `noraft` follows the library's documentation. It also saves the truncations that the library
//!   makes only in memory, so it cannot show what a crash right after one would cause.
//! - `noraft-careful` serves reads only after the leader has committed an entry of its own term.
//! - `noraft-merged` reads like `noraft-careful`, and also processes all pending inputs before it
//!   collects the actions.

use std::collections::BTreeMap;

use noraft::{Action, ClusterConfig, LogEntries, LogEntry, Message as NoraftMessage};
use raft_sim::host::*;

/// Variant numbers follow the order of the system names in `main`. Variant 0 is `noraft`.
const CAREFUL: u8 = 1;
const MERGED: u8 = 2;

/// A message with the contents of its entries. Its `Debug` text is part of a run's digest.
type Envelope = (NoraftMessage, Vec<Entry>);

struct Noraft {
    variant: u8,
    node: noraft::Node,
    /// The contents of the entries, which the library identifies only by position.
    contents: BTreeMap<LogPosition, Entry>,
    /// The end of the log when the actions were last collected.
    last_index: noraft::LogIndex,
}

fn sim_position(position: noraft::LogPosition) -> LogPosition {
    LogPosition::new(Term(position.term.get()), LogIndex(position.index.get()))
}

fn noraft_position(position: LogPosition) -> noraft::LogPosition {
    noraft::LogPosition { term: position.term.0.into(), index: position.index.0.into() }
}

fn noraft_entry(entry: &Entry) -> LogEntry {
    match entry.kind {
        Entry::COMMAND => LogEntry::Command,
        _ => LogEntry::Term(entry.position.term.0.into()),
    }
}

fn cluster_config(voters: &[NodeId]) -> ClusterConfig {
    let voters = voters.iter().map(|voter| voter.0.into()).collect();
    ClusterConfig { voters, ..ClusterConfig::new() }
}

/// Returns the label that the oracles check for `message`.
fn label(to: NodeId, message: &NoraftMessage) -> MessageLabel {
    let term = Term(message.term().get());
    match message {
        NoraftMessage::RequestVoteCall { last_position, .. } => {
            MessageLabel::request_vote(term, sim_position(*last_position))
        }
        NoraftMessage::RequestVoteReply { vote_granted, .. } => {
            MessageLabel::vote_reply(term, vote_granted.then_some(to))
        }
        NoraftMessage::AppendEntriesCall { entries, .. } => {
            let previous = sim_position(entries.prev_position());
            let last = sim_position(entries.last_position());
            MessageLabel::append(term, previous.index, last.index)
        }
        // The reply contains only the follower's last position. If that entry is from the
        // leader's term, the logs match up to it.
        NoraftMessage::AppendEntriesReply { last_position, .. } => {
            let last = sim_position(*last_position);
            MessageLabel::append_reply(term, (last.term == term).then_some(last.index))
        }
    }
}

impl Noraft {
    /// Looks up the contents of `entries`. An entry that the library created itself is a no-op.
    fn sim_entries(&self, entries: &LogEntries) -> Vec<Entry> {
        entries
            .iter_with_positions()
            .map(|(position, _)| {
                let position = sim_position(position);
                self.contents.get(&position).cloned().unwrap_or_else(|| Entry::noop(position))
            })
            .collect()
    }

    fn send(&self, to: noraft::NodeId, message: NoraftMessage) -> Work {
        let to = NodeId(to.get());
        let label = label(to, &message);
        let entries = match &message {
            NoraftMessage::AppendEntriesCall { entries, .. } => self.sim_entries(entries),
            _ => Vec::new(),
        };

        let envelope: Envelope = (message, entries);
        Work::Send { to, message: Message::new(label, envelope) }
    }

    /// Returns a write for a truncation that no action covers. The library drops conflicting entries from
    /// its memory alone, but the simulator knows a log only from its writes.
    fn take_truncation(&mut self) -> Option<Save> {
        let last = self.node.log().last_position().index;
        let before = std::mem::replace(&mut self.last_index, last);
        let is_unreported = last < before && self.node.actions().append_log_entries.is_none();
        is_unreported.then(|| Save::log(LogIndex(last.get()), Vec::new()))
    }

    fn term(&self) -> Term {
        Term(self.node.current_term().get())
    }

    fn vote(&self) -> Option<NodeId> {
        self.node.voted_for().map(|node| NodeId(node.get()))
    }
}

impl Raft for Noraft {
    fn start(restart: &Restart<'_>) -> Result<Self, String> {
        let base = noraft_position(restart.base);
        let entries = LogEntries::from_iter(base, restart.log.iter().map(noraft_entry));
        let log = noraft::Log::new(cluster_config(restart.voters), entries);
        let vote = restart.vote.map(|node| node.0.into());

        Ok(Self {
            variant: restart.variant,
            last_index: log.last_position().index,
            node: noraft::Node::restart(restart.node.0.into(), restart.term.0.into(), vote, log),
            contents: restart.log.iter().map(|entry| (entry.position, entry.clone())).collect(),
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
        let (message, entries) =
            message.body::<Envelope>().expect("all nodes use the same message type");
        self.contents.extend(entries.iter().map(|entry| (entry.position, entry.clone())));
        self.node.handle_message(message).expect("nothing was lost");
    }

    fn timeout(&mut self) {
        self.node.handle_election_timeout();
    }

    fn propose(&mut self, command: Bytes) -> Option<LogPosition> {
        let position = self.node.propose_command();
        if position.is_invalid() {
            return None;
        }

        let position = sim_position(position);
        self.contents.insert(position, Entry::command(position, command));
        Some(position)
    }

    fn read(&mut self, _: u64) -> Read {
        let commit = self.node.commit_index();
        let commit_term = self.node.log().entries().get_term(commit);
        if self.variant >= CAREFUL && commit_term != Some(self.node.current_term()) {
            return Read::Refused;
        }

        if self.node.heartbeat() { Read::Confirm(LogIndex(commit.get())) } else { Read::Refused }
    }

    fn compact(&mut self, snapshot: &Snapshot) -> bool {
        let last = noraft_position(snapshot.last);
        self.node.handle_snapshot_installed(last, cluster_config(&snapshot.voters))
    }

    fn batch(variant: u8) -> usize {
        if variant == MERGED { usize::MAX } else { 1 }
    }

    fn work(&mut self, work: &mut Vec<Work>) {
        work.extend(self.take_truncation().map(Work::Save));
        while let Some(action) = self.node.actions_mut().next() {
            match action {
                Action::SetElectionTimeout => work.push(Work::Wait(Wait::ByRole)),
                Action::SaveCurrentTerm => work.push(Work::Save(Save::term(self.term()))),
                Action::SaveVotedFor => work.push(Work::Save(Save::hard(self.term(), self.vote()))),
                Action::AppendLogEntries(entries) => {
                    let after = sim_position(entries.prev_position()).index;
                    work.push(Work::Save(Save::log(after, self.sim_entries(&entries))));
                }
                Action::BroadcastMessage(message) => {
                    work.extend(self.node.peers().map(|peer| self.send(peer, message.clone())));
                }
                Action::SendMessage(to, message) => work.push(self.send(to, message)),
                Action::InstallSnapshot(to) => work.push(Work::SendSnapshot(NodeId(to.get()))),
            }
        }
    }

    fn status(&self) -> Status {
        let role = match self.node.role() {
            noraft::Role::Follower => Role::Follower,
            noraft::Role::Candidate => Role::Candidate,
            noraft::Role::Leader => Role::Leader,
        };
        let commit = LogIndex(self.node.commit_index().get());

        // The library records the leader as the node's vote.
        Status { role, term: self.term(), leader: self.vote(), commit, ..Status::default() }
    }
}

fn main() -> std::process::ExitCode {
    raft_sim::cli::main_of::<Noraft>(&["noraft", "noraft-careful", "noraft-merged"])
}
