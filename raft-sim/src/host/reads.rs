//! Reads whose core leaves it to its user to find out whether a leader still leads.
//!
//! Each read begins a round. Appends carry the newest round of their leader, answers
//! carry it back, and a majority that has answered in the leader's own term had elected nobody else
//! when the read began. Rounds of another term say nothing: they may be of an earlier life. Thesis §6.4.

use raft_core::{LogIndex, NodeId, Term};

use crate::process::{MessageKind, MessageLabel};

#[derive(Debug)]
struct PendingRead {
    ticket: u64,
    index: LogIndex,
    term: Term,
    round: u64,
    heard: Vec<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct ReadRounds {
    round: u64,
    open: Vec<PendingRead>,
    /// The term and round of each leader's last append.
    asked: Vec<(NodeId, Term, u64)>,
}

impl ReadRounds {
    pub(super) fn begin(&mut self, ticket: u64, index: LogIndex, term: Term) {
        self.round += 1;
        self.open.push(PendingRead { ticket, index, term, round: self.round, heard: Vec::new() });
    }

    /// The round that goes with a message to `to`.
    pub(super) fn stamp(&self, to: NodeId, label: &MessageLabel) -> u64 {
        match label.kind {
            MessageKind::APPEND | MessageKind::HEARTBEAT => self.round,
            MessageKind::APPEND_REPLY => {
                let asked =
                    self.asked.iter().find(|(who, term, _)| (*who, *term) == (to, label.term));
                asked.map_or(0, |(.., round)| *round)
            }
            _ => 0,
        }
    }

    /// A message of `from` was taken in.
    pub(super) fn hear(&mut self, from: NodeId, label: &MessageLabel, round: u64) {
        match label.kind {
            MessageKind::APPEND | MessageKind::HEARTBEAT => {
                self.asked.retain(|(who, ..)| *who != from);
                self.asked.push((from, label.term, round));
            }
            MessageKind::APPEND_REPLY => {
                let asked =
                    |read: &&mut PendingRead| read.term == label.term && read.round <= round;
                for read in self.open.iter_mut().filter(asked) {
                    if !read.heard.contains(&from) {
                        read.heard.push(from);
                    }
                }
            }
            _ => {}
        }
    }

    /// Takes out the reads of leader `own` that a majority of each half of the voters has confirmed.
    pub(super) fn confirmed(
        &mut self,
        own: NodeId,
        halves: [&[NodeId]; 2],
    ) -> Vec<(u64, LogIndex)> {
        let enough = |read: &mut PendingRead| {
            let says = |node: &&NodeId| **node == own || read.heard.contains(node);
            halves
                .iter()
                .all(|half| half.is_empty() || 2 * half.iter().filter(says).count() > half.len())
        };
        self.open.extract_if(.., enough).map(|read| (read.ticket, read.index)).collect()
    }

    /// This node leads no more.
    pub(super) fn abort(&mut self) {
        self.open.clear();
    }
}
