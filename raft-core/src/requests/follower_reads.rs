//! Reads that a follower asks its leader about: the open questions on both sides.

use alloc::{collections::VecDeque, vec::Vec};

use crate::{
    error::ReadFailure,
    message::{ReadIndexReply, RoundId},
    types::{Instant, LogIndex, NodeId, ReadTicket},
};

/// A read of ours that waits for the leader's word.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct ForwardedRead {
    pub(crate) ticket: ReadTicket,
    pub(crate) min_index: LogIndex,
    /// The question it is part of; 0 while it is part of none.
    pub(crate) context: u64,
    pub(crate) deadline: Instant,
}

/// A follower's question at its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct RemoteRead {
    pub(crate) from: NodeId,
    pub(crate) context: RoundId,
    pub(crate) index: LogIndex,
    /// As of a read of the leader's own.
    pub(crate) round: u64,
}

/// Both sides of follower reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct FollowerReads {
    pub(crate) asking: VecDeque<ForwardedRead>,
    /// Questions asked in this boot, and whether the last is not answered.
    pub(crate) contexts: u64,
    pub(crate) unanswered: bool,
    /// The question is to be sent, for the first time or again.
    pub(crate) due: bool,
    pub(crate) again_at: Instant,
    /// While leading: at most one for each peer.
    pub(crate) asked: Vec<RemoteRead>,
    /// Answers owed: at most one for each peer.
    pub(crate) replies: Vec<(NodeId, ReadIndexReply)>,
}

impl FollowerReads {
    pub(super) fn len(&self) -> usize {
        self.asking.len()
    }

    /// Whether nothing is asked and nothing owed, on either side.
    pub(super) fn is_idle(&self) -> bool {
        self.asking.is_empty()
            && !self.unanswered
            && !self.due
            && self.asked.is_empty()
            && self.replies.is_empty()
    }

    pub(crate) fn fail(
        &mut self,
        reason: ReadFailure,
        failed: &mut Vec<(ReadTicket, ReadFailure)>,
    ) {
        failed.extend(self.asking.drain(..).map(|read| (read.ticket, reason)));
        (self.unanswered, self.due) = (false, false);
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(ReadTicket, Option<Instant>) -> bool) {
        self.asking.retain(|read| keep(read.ticket, Some(read.deadline)));
        self.unanswered &= !self.asking.is_empty();
    }

    pub(super) fn wants_round(&self) -> bool {
        self.asked.iter().any(|asked| asked.round == 0)
    }

    pub(super) fn assign(&mut self, round: u64) {
        for asked in self.asked.iter_mut().filter(|asked| asked.round == 0) {
            asked.round = round;
        }
    }

    pub(super) fn fold(&self, mut read: impl FnMut(LogIndex, u64)) {
        for asking in &self.asking {
            read(asking.min_index, u64::from(asking.context == self.contexts));
        }
        for asked in &self.asked {
            read(asked.index, asked.round);
        }
        for (to, reply) in &self.replies {
            read(reply.index.unwrap_or_default(), to.0);
        }
    }

    /// What peers asked is no longer ours to answer.
    pub(crate) fn forget_asked(&mut self) {
        self.asked.clear();
        self.replies.clear();
    }

    /// What peers asked cannot be confirmed.
    pub(crate) fn refuse_asked(&mut self) {
        for asked in core::mem::take(&mut self.asked) {
            self.queue_reply(asked.from, asked.context, None);
        }
    }

    pub(crate) fn queue_reply(&mut self, to: NodeId, context: RoundId, index: Option<LogIndex>) {
        self.replies.retain(|(peer, _)| *peer != to);
        self.replies.push((to, ReadIndexReply { context, index }));
    }

    /// When an unanswered question is repeated.
    pub(crate) fn again_at(&self) -> Option<Instant> {
        self.unanswered.then_some(self.again_at)
    }

    pub(crate) fn on_tick(&mut self, now: Instant, period_ns: u64) {
        if self.unanswered && now >= self.again_at {
            self.due = true;
            self.again_at = now.plus(period_ns);
        }
    }
}
