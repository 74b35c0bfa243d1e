//! The state of pending `ReadIndex` requests, on both the follower and the leader.

use alloc::{collections::VecDeque, vec::Vec};

use crate::{
    error::ReadFailure,
    message::{ReadIndexReply, RoundId},
    types::{Instant, LogIndex, NodeId, ReadTicket},
};

/// A read on this follower that is waiting for the leader's read index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedRead {
    pub(crate) ticket: ReadTicket,
    pub(crate) min_index: LogIndex,
    /// The number of the `ReadIndex` request that covers this read, or 0 if none has been sent for
    /// it.
    pub(crate) context: u64,
    pub(crate) deadline: Instant,
}

/// A follower's `ReadIndex` request that this leader has yet to confirm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteRead {
    pub(crate) from: NodeId,
    pub(crate) context: RoundId,
    pub(crate) index: LogIndex,
    /// The heartbeat round that confirms the request, or 0 if none has started since it arrived.
    pub(crate) round: u64,
}

/// The follower's and the leader's state for follower reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FollowerReads {
    /// On a follower, its own reads that wait for the leader's read index.
    pub(crate) forwarded: VecDeque<ForwardedRead>,
    /// The number of `ReadIndex` requests made in this boot.
    pub(crate) contexts: u64,
    /// Whether the latest request still awaits its reply.
    pub(crate) in_flight: bool,
    /// Whether the latest request must be sent or resent.
    pub(crate) due: bool,
    /// When to resend the request in flight.
    pub(crate) again_at: Instant,
    /// On a leader, the requests waiting for confirmation, at most one per peer.
    pub(crate) remote: Vec<RemoteRead>,
    /// The replies waiting to be sent, at most one per peer.
    pub(crate) replies: Vec<(NodeId, ReadIndexReply)>,
}

impl FollowerReads {
    /// Returns the number of this follower's own reads that wait for a read index.
    pub(super) fn forwarded_len(&self) -> usize {
        self.forwarded.len()
    }

    /// Returns whether no request or reply is pending in either role.
    pub(super) fn is_idle(&self) -> bool {
        self.forwarded.is_empty()
            && !self.in_flight
            && !self.due
            && self.remote.is_empty()
            && self.replies.is_empty()
    }

    /// Moves this follower's own reads to `failed`, and abandons the request in flight.
    pub(crate) fn fail(
        &mut self,
        reason: ReadFailure,
        failed: &mut Vec<(ReadTicket, ReadFailure)>,
    ) {
        failed.extend(self.forwarded.drain(..).map(|read| (read.ticket, reason)));
        self.in_flight = false;
        self.due = false;
    }

    /// Drops this follower's own reads for which `keep` returns `false`.
    pub(super) fn retain_forwarded(
        &mut self,
        mut keep: impl FnMut(ReadTicket, Option<Instant>) -> bool,
    ) {
        self.forwarded.retain(|read| keep(read.ticket, Some(read.deadline)));
        self.in_flight &= !self.forwarded.is_empty();
    }

    /// Returns whether a follower's request waits for this leader to start a heartbeat round.
    pub(super) fn wants_round(&self) -> bool {
        self.remote.iter().any(|read| read.round == 0)
    }

    /// Lets the new heartbeat `round` confirm the requests that have no round yet.
    pub(super) fn assign_round(&mut self, round: u64) {
        for read in self.remote.iter_mut().filter(|read| read.round == 0) {
            read.round = round;
        }
    }

    /// Drops the followers' requests and pending replies after this node has lost leadership.
    pub(crate) fn drop_remote(&mut self) {
        self.remote.clear();
        self.replies.clear();
    }

    /// Schedules a negative reply to every unconfirmed request from a follower.
    pub(crate) fn reject_remote(&mut self) {
        for read in core::mem::take(&mut self.remote) {
            self.queue_reply(read.from, read.context, None);
        }
    }

    pub(crate) fn queue_reply(&mut self, to: NodeId, context: RoundId, index: Option<LogIndex>) {
        self.replies.retain(|(peer, _)| *peer != to);
        self.replies.push((to, ReadIndexReply { context, index }));
    }

    /// Returns when to resend the pending request, if there is one.
    pub(crate) fn again_at(&self) -> Option<Instant> {
        self.in_flight.then_some(self.again_at)
    }

    pub(crate) fn on_tick(&mut self, now: Instant, period_ns: u64) {
        if self.in_flight && now >= self.again_at {
            self.due = true;
            self.again_at = now.plus(period_ns);
        }
    }
}
