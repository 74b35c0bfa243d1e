//! Confirms leadership for reads on behalf of cores that leave this step to their driver (thesis
//! §6.4).
//!
//! Each read starts a new round. The host attaches the leader's newest round to every append and
//! heartbeat, and followers echo it in their replies. If a majority echoes the round in the
//! leader's term, no other leader had been elected when the read started. Rounds from other terms
//! are ignored, because they may date from before a restart.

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
    /// The term and round of the last append or heartbeat received from each leader.
    asked: Vec<(NodeId, Term, u64)>,
}

impl ReadRounds {
    pub(super) fn begin(&mut self, ticket: u64, index: LogIndex, term: Term) {
        self.round += 1;
        self.open.push(PendingRead { ticket, index, term, round: self.round, heard: Vec::new() });
    }

    /// Returns the round to attach to an outgoing message for `to`.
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

    /// Records the round of a message received from `from`.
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

    /// Removes and returns the reads of leader `own` that a majority of each non-empty voter set in
    /// `halves` has confirmed.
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

    /// Drops all pending reads. Called when this node is no longer the leader.
    pub(super) fn abort(&mut self) {
        self.open.clear();
    }
}
