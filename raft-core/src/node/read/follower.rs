//! Reads at a follower: ask the leader which index to wait for.
//!
//! The leader does what it does for reads of its own (an index, then a round) and tells the index; the
//! follower waits until its own machine is there. One question is under way at a time and stands for
//! all reads that arrived before it was sent. The answer says nothing about the follower's log and
//! commits nothing there. Thesis §6.4.

use crate::{
    error::{ReadFailure, Rejected},
    message::{Message, ReadIndex, ReadIndexReply, RoundId},
    node::Node,
    requests::{follower_reads::RemoteRead, read::ReadLevel, read_queue::Waiting},
    role::state::RoleState,
    types::{NodeId, Role},
};

impl Node {
    /// Whether a linearizable read can be confirmed by us or by our leader.
    pub(super) fn check_can_confirm_read(&self) -> Result<(), Rejected> {
        match self.role() {
            Role::Leader => Ok(()),
            Role::Follower if self.leader.is_some() => Ok(()),
            _ => Err(self.not_leader()),
        }
    }

    /// A follower asks which index its reads must wait for.
    pub(crate) fn on_read_index(&mut self, from: NodeId, ask: ReadIndex) -> Result<(), Rejected> {
        let RoleState::Leader(leader) = &self.role else { return Err(Rejected::NotLeader) };
        if !self.peer(from).is_some_and(|peer| peer.seat.is_member()) {
            return Err(Rejected::UnknownSender);
        }
        let (context, index) = (ask.context, self.commit.max(leader.opening));
        let transferring = leader.transfer.is_some();
        let reads = self.requests.reads.follower.get_or_insert_default();
        if transferring {
            reads.queue_reply(from, context, None);
            return Ok(());
        }
        match reads.asked.iter_mut().find(|asked| asked.from == from) {
            // A repetition must not start the wait anew: a round may take longer than its sender's
            // patience.
            Some(asked) if asked.context == context => {}
            Some(asked) => *asked = RemoteRead { from, context, index, round: 0 },
            None => reads.asked.push(RemoteRead { from, context, index, round: 0 }),
        }
        Ok(())
    }

    /// The leader answers.
    pub(crate) fn on_read_index_reply(
        &mut self,
        from: NodeId,
        reply: ReadIndexReply,
    ) -> Result<(), Rejected> {
        let reads = &mut self.requests.reads;
        let Some(mut follower) = reads.follower.take() else { return Err(Rejected::Stale) };
        let number = follower.contexts;
        let open = RoundId { boot: self.boot_id, number };
        let ours = follower.unanswered && reply.context == open;
        if self.leader != Some(from) || !ours {
            reads.follower = Some(follower);
            return Err(Rejected::Stale);
        }
        follower.unanswered = false;
        while follower.asking.front().is_some_and(|read| read.context == number) {
            let Some(read) = follower.asking.pop_front() else { break };
            let Some(index) = reply.index else {
                reads.failed.push((read.ticket, ReadFailure::NotConfirmed));
                continue;
            };
            // Confirmed for good: whoever leads when the machine gets there, it holds the index.
            reads.confirmed(Waiting {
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

    /// Sends questions and answers; the caller has checked that our term is durable.
    pub(crate) fn send_read_index(&mut self) {
        if self.requests.reads.follower.is_none() {
            return;
        }
        self.reply_to_follower_reads();
        let boot = self.boot_id;
        let Some(leader) = self.leader.filter(|_| self.role() == Role::Follower) else { return };
        let again_at = self.now.plus(self.options.heartbeat_ns);
        let Some(reads) = &mut self.requests.reads.follower else { return };
        if !reads.unanswered && !reads.asking.is_empty() {
            reads.contexts = reads.contexts.saturating_add(1);
            for read in &mut reads.asking {
                read.context = reads.contexts;
            }
            (reads.unanswered, reads.due, reads.again_at) = (true, true, again_at);
        }
        if !core::mem::take(&mut reads.due) {
            return;
        }
        let context = RoundId { boot, number: reads.contexts };
        self.with_peers(|node, peer| {
            if peer.id == leader {
                node.send(peer, Message::ReadIndex(ReadIndex { context }));
            }
        });
    }

    /// Answers the questions whose round was answered, and those that cannot be confirmed.
    fn reply_to_follower_reads(&mut self) {
        let Some(reads) = &mut self.requests.reads.follower else { return };
        if reads.asked.is_empty() && reads.replies.is_empty() {
            return;
        }
        if let RoleState::Leader(leader) = &self.role {
            let answered = leader.quorum_round;
            let done = |asked: &RemoteRead| asked.round > 0 && asked.round <= answered;
            for asked in core::mem::take(&mut reads.asked) {
                if done(&asked) {
                    reads.queue_reply(asked.from, asked.context, Some(asked.index));
                } else {
                    reads.asked.push(asked);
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

    /// Our leader is not ours any more: it will not answer.
    pub(crate) fn leave_leader(&mut self) {
        let Some(reads) = self.requests.reads.made() else { return };
        if let Some(follower) = &mut reads.follower {
            follower.fail(ReadFailure::LeadershipLost, &mut reads.failed);
        }
    }
}
