//! Linearizable reads at a follower, using `ReadIndex` requests (thesis §6.4).
//!
//! The leader notes its commit index, confirms its leadership with a heartbeat round, and returns
//! the index. The follower then waits until it has applied that index. One request is in flight at
//! a time, and it covers all reads that arrived before it was sent. The reply does not advance the
//! follower's commit index, because it does not show that the follower's log matches.

use crate::{
    error::{ReadFailure, Rejected},
    message::{Message, ReadIndex, ReadIndexReply, RoundId},
    node::Node,
    requests::{follower_reads::RemoteRead, read::ReadLevel, read_queue::ConfirmedRead},
    role::state::RoleState,
    types::{NodeId, Role},
};

impl Node {
    /// Checks that a linearizable read can be confirmed, which requires this node to be the leader
    /// or to know the leader.
    pub(super) fn check_can_confirm_read(&self) -> Result<(), Rejected> {
        match self.role() {
            Role::Leader => Ok(()),
            Role::Follower if self.leader.is_some() => Ok(()),
            _ => Err(self.not_leader()),
        }
    }

    /// Handles a follower's `ReadIndex` request at the leader.
    pub(crate) fn on_read_index(
        &mut self,
        from: NodeId,
        request: ReadIndex,
    ) -> Result<(), Rejected> {
        let RoleState::Leader(leader) = &self.role else { return Err(Rejected::NotLeader) };
        if !self.peer(from).is_some_and(|peer| peer.seat.is_member()) {
            return Err(Rejected::UnknownSender);
        }

        let context = request.context;
        let index = self.commit.max(leader.opening);
        let transferring = leader.transfer.is_some();
        let reads = self.requests.reads.follower.get_or_insert_default();
        if transferring {
            reads.queue_reply(from, context, None);
            return Ok(());
        }

        match reads.remote.iter_mut().find(|read| read.from == from) {
            // A retransmission must not restart the wait, because a round may take longer than the
            // follower's retry interval.
            Some(read) if read.context == context => {}
            Some(read) => *read = RemoteRead { from, context, index, round: 0 },
            None => reads.remote.push(RemoteRead { from, context, index, round: 0 }),
        }
        Ok(())
    }

    /// Handles the leader's reply to this follower's `ReadIndex` request.
    pub(crate) fn on_read_index_reply(
        &mut self,
        from: NodeId,
        reply: ReadIndexReply,
    ) -> Result<(), Rejected> {
        let reads = &mut self.requests.reads;
        let Some(mut follower) = reads.follower.take() else { return Err(Rejected::Stale) };
        let number = follower.contexts;
        let context = RoundId { boot: self.boot_id, number };
        let is_awaited = follower.in_flight && reply.context == context;
        if self.leader != Some(from) || !is_awaited {
            reads.follower = Some(follower);
            return Err(Rejected::Stale);
        }

        follower.in_flight = false;
        while let Some(read) = follower.forwarded.pop_front_if(|read| read.context == number) {
            let Some(index) = reply.index else {
                reads.failed.push((read.ticket, ReadFailure::NotConfirmed));
                continue;
            };
            // The index is committed, so the read stays valid even if the leader changes before the
            // index is applied.
            reads.confirmed(ConfirmedRead {
                index: index.max(read.min_index),
                ticket: read.ticket,
                level: ReadLevel::Linearizable,
                deadline: Some(read.deadline),
                led: false,
            });
        }
        reads.follower = Some(follower);
        Ok(())
    }

    /// Sends pending `ReadIndex` requests and replies. The caller must have checked that the
    /// current term is durable.
    pub(crate) fn send_read_index(&mut self) {
        if self.requests.reads.follower.is_none() {
            return;
        }
        self.reply_to_follower_reads();

        if self.role() != Role::Follower {
            return;
        }
        let Some(leader) = self.leader else { return };

        let boot = self.boot_id;
        let again_at = self.now.plus(self.options.heartbeat_ns);
        let Some(reads) = &mut self.requests.reads.follower else { return };
        if !reads.in_flight && !reads.forwarded.is_empty() {
            reads.contexts = reads.contexts.saturating_add(1);
            for read in &mut reads.forwarded {
                read.context = reads.contexts;
            }
            reads.in_flight = true;
            reads.due = true;
            reads.again_at = again_at;
        }

        if !reads.due {
            return;
        }
        reads.due = false;
        let context = RoundId { boot, number: reads.contexts };
        self.with_peers(|node, peer| {
            if peer.id == leader {
                node.send(peer, Message::ReadIndex(ReadIndex { context }));
            }
        });
    }

    /// Replies to the `ReadIndex` requests whose heartbeat round a quorum has acknowledged, and to
    /// those that cannot be confirmed.
    fn reply_to_follower_reads(&mut self) {
        let Some(reads) = &mut self.requests.reads.follower else { return };
        if reads.remote.is_empty() && reads.replies.is_empty() {
            return;
        }

        if let RoleState::Leader(leader) = &self.role {
            let quorum_round = leader.quorum_round;
            let is_confirmed = |read: &RemoteRead| read.round > 0 && read.round <= quorum_round;
            for read in core::mem::take(&mut reads.remote) {
                if is_confirmed(&read) {
                    reads.queue_reply(read.from, read.context, Some(read.index));
                } else {
                    reads.remote.push(read);
                }
            }
        }

        let replies = core::mem::take(&mut reads.replies);
        self.with_peers(|node, peer| {
            for (_, reply) in replies.iter().filter(|(to, _)| *to == peer.id) {
                node.send(peer, Message::ReadIndexReply(*reply));
            }
        });
    }

    /// Fails the reads that wait for a `ReadIndex` reply, because this follower has lost its
    /// leader.
    pub(crate) fn fail_forwarded_reads(&mut self) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        if let Some(follower) = &mut reads.follower {
            follower.fail(ReadFailure::LeadershipLost, &mut reads.failed);
        }
    }
}
