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
    confirmed_by: Vec<NodeId>,
}

/// The round of the last append or heartbeat that was received from a leader.
#[derive(Debug)]
struct ReceivedRound {
    leader: NodeId,
    term: Term,
    round: u64,
}

#[derive(Debug, Default)]
pub(super) struct ReadRounds {
    round: u64,
    pending: Vec<PendingRead>,
    received: Vec<ReceivedRound>,
}

impl ReadRounds {
    pub(super) fn begin(&mut self, ticket: u64, index: LogIndex, term: Term) {
        self.round += 1;
        self.pending.push(PendingRead {
            ticket,
            index,
            term,
            round: self.round,
            confirmed_by: Vec::new(),
        });
    }

    /// Returns the round to attach to an outgoing message for `to`.
    pub(super) fn round_for(&self, to: NodeId, label: &MessageLabel) -> u64 {
        match label.kind {
            MessageKind::APPEND | MessageKind::HEARTBEAT => self.round,
            MessageKind::APPEND_REPLY => self
                .received
                .iter()
                .find(|last| last.leader == to && last.term == label.term)
                .map_or(0, |last| last.round),
            _ => 0,
        }
    }

    /// Records the round of a message received from `from`.
    pub(super) fn on_receive(&mut self, from: NodeId, label: &MessageLabel, round: u64) {
        match label.kind {
            MessageKind::APPEND | MessageKind::HEARTBEAT => {
                self.received.retain(|last| last.leader != from);
                self.received.push(ReceivedRound { leader: from, term: label.term, round });
            }
            MessageKind::APPEND_REPLY => {
                let is_confirmed =
                    |read: &&mut PendingRead| read.term == label.term && read.round <= round;
                for read in self.pending.iter_mut().filter(is_confirmed) {
                    if !read.confirmed_by.contains(&from) {
                        read.confirmed_by.push(from);
                    }
                }
            }
            _ => {}
        }
    }

    /// Removes and returns the reads of `leader` that a majority of each non-empty voter set in
    /// `halves` has confirmed.
    pub(super) fn take_confirmed(
        &mut self,
        leader: NodeId,
        halves: [&[NodeId]; 2],
    ) -> Vec<(u64, LogIndex)> {
        let has_quorum = |read: &mut PendingRead| {
            let has_confirmed =
                |node: &&NodeId| **node == leader || read.confirmed_by.contains(node);
            halves.iter().all(|half| {
                half.is_empty() || 2 * half.iter().filter(has_confirmed).count() > half.len()
            })
        };
        self.pending.extract_if(.., has_quorum).map(|read| (read.ticket, read.index)).collect()
    }

    /// Drops all pending reads. Called when this node is no longer the leader.
    pub(super) fn abort(&mut self) {
        self.pending.clear();
    }
}
