//! The state of pending `ReadIndex` requests, on both the follower and the leader.

use alloc::{collections::VecDeque, vec::Vec};

use crate::{
    base::digest::digest_fields,
    error::ReadFailure,
    message::{ReadIndexReply, RoundId},
    requests::{read::ReadLevel, read_queue::ConfirmedRead},
    types::{Instant, LogIndex, NodeId, ReadTicket},
};

/// A read on this follower that is waiting for the leader's read index.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ForwardedRead {
    ticket: ReadTicket,
    min_index: LogIndex,
    /// The number of the `ReadIndex` request that covers this read, or 0 if none has been sent for
    /// it.
    context: u64,
    deadline: Instant,
}

/// A follower's `ReadIndex` request that this leader has yet to confirm.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RemoteRead {
    from: NodeId,
    context: RoundId,
    index: LogIndex,
    /// The heartbeat round that confirms the request, or 0 if none has started since it arrived.
    round: u64,
}

/// The follower's and the leader's state for follower reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FollowerReads {
    /// On a follower, its own reads that wait for the leader's read index.
    forwarded: VecDeque<ForwardedRead>,
    /// The number of `ReadIndex` requests made in this boot.
    contexts: u64,
    /// Whether the latest request still awaits its reply.
    in_flight: bool,
    /// Whether the latest request must be sent or resent.
    due: bool,
    /// When to resend the request in flight.
    again_at: Instant,
    /// On a leader, the requests waiting for confirmation, at most one per peer.
    remote: Vec<RemoteRead>,
    /// The replies waiting to be sent, at most one per peer.
    replies: Vec<(NodeId, ReadIndexReply)>,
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

    /// Queues a read of this follower until the leader returns a read index.
    pub(super) fn forward(&mut self, ticket: ReadTicket, min_index: LogIndex, deadline: Instant) {
        self.forwarded.push_back(ForwardedRead { ticket, min_index, context: 0, deadline });
    }

    /// Returns the number of the request to send now, if one is due. A new request covers all reads
    /// that have arrived so far, and is repeated at `again_at`.
    pub(super) fn take_request(&mut self, again_at: Instant) -> Option<u64> {
        if !self.in_flight && !self.forwarded.is_empty() {
            self.contexts = self.contexts.saturating_add(1);
            for read in &mut self.forwarded {
                read.context = self.contexts;
            }
            self.in_flight = true;
            self.due = true;
            self.again_at = again_at;
        }

        if !self.due {
            return None;
        }
        self.due = false;
        Some(self.contexts)
    }

    /// Ends the request in flight if it has this `number`, and returns whether it did.
    pub(super) const fn end_request(&mut self, number: u64) -> bool {
        if !self.in_flight || number != self.contexts {
            return false;
        }
        self.in_flight = false;
        true
    }

    /// Removes the next read that the latest request covers, and returns it with its minimum index.
    pub(super) fn pop_covered(&mut self) -> Option<ConfirmedRead> {
        let read = self.forwarded.pop_front_if(|read| read.context == self.contexts)?;
        // The leader's index is committed, so the read stays valid even if the leader changes before
        // the index is applied.
        Some(ConfirmedRead::without_leadership(
            read.ticket,
            read.min_index,
            ReadLevel::Linearizable,
            Some(read.deadline),
        ))
    }

    /// Records the request of the follower `from`, which `index` answers once a round confirms it.
    /// Without an index, the request is rejected.
    pub(super) fn on_request(&mut self, from: NodeId, context: RoundId, index: Option<LogIndex>) {
        let Some(index) = index else {
            self.queue_reply(from, context, None);
            return;
        };

        match self.remote.iter_mut().find(|read| read.from == from) {
            // A retransmission must not restart the wait, because a round may take longer than the
            // follower's retry interval.
            Some(read) if read.context == context => {}
            Some(read) => *read = RemoteRead { from, context, index, round: 0 },
            None => self.remote.push(RemoteRead { from, context, index, round: 0 }),
        }
    }

    /// Removes and returns the pending replies, including those to the requests whose round is at
    /// most `quorum_round`.
    pub(super) fn take_replies(&mut self, quorum_round: u64) -> Vec<(NodeId, ReadIndexReply)> {
        let is_confirmed = |read: &RemoteRead| read.round > 0 && read.round <= quorum_round;
        for read in core::mem::take(&mut self.remote) {
            if is_confirmed(&read) {
                self.queue_reply(read.from, read.context, Some(read.index));
            } else {
                self.remote.push(read);
            }
        }
        core::mem::take(&mut self.replies)
    }

    /// Moves this follower's own reads to `failed`, and abandons the request in flight.
    pub(super) fn fail(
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
    pub(super) fn drop_remote(&mut self) {
        self.remote.clear();
        self.replies.clear();
    }

    /// Schedules a negative reply to every unconfirmed request from a follower.
    pub(super) fn reject_remote(&mut self) {
        for read in core::mem::take(&mut self.remote) {
            self.queue_reply(read.from, read.context, None);
        }
    }

    fn queue_reply(&mut self, to: NodeId, context: RoundId, index: Option<LogIndex>) {
        self.replies.retain(|(peer, _)| *peer != to);
        self.replies.push((to, ReadIndexReply { context, index }));
    }

    /// Returns when to resend the pending request, if there is one.
    pub(super) fn again_at(&self) -> Option<Instant> {
        self.in_flight.then_some(self.again_at)
    }

    pub(super) fn on_tick(&mut self, now: Instant, period_ns: u64) {
        if self.in_flight && now >= self.again_at {
            self.due = true;
            self.again_at = now.plus(period_ns);
        }
    }
}

digest_fields!(ForwardedRead { ticket: whole, min_index, context, deadline });
digest_fields!(FollowerReads {
    forwarded,
    contexts,
    in_flight,
    due,
    again_at: deadline,
    remote: whole,
    replies: whole
});
