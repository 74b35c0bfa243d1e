//! Linearizable reads at a follower, using `ReadIndex` requests (thesis §6.4).
//!
//! The leader notes its commit index, confirms its leadership with a heartbeat round, and returns
//! the index. The follower then waits until it has applied that index. One request is in flight at
//! a time, and it covers all reads that arrived before it was sent. The reply does not advance the
//! follower's commit index, because it does not show that the follower's log matches.

use crate::{
    error::Rejected,
    message::{Message, ReadIndex, ReadIndexReply, RoundId},
    node::Node,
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

        let index = self.commit.max(leader.opening);
        let index = if leader.transfers.is_active() { None } else { Some(index) };
        self.requests.reads.on_request(from, request.context, index);
        Ok(())
    }

    /// Handles the leader's reply to this follower's `ReadIndex` request.
    pub(crate) fn on_read_index_reply(
        &mut self,
        from: NodeId,
        reply: ReadIndexReply,
    ) -> Result<(), Rejected> {
        if self.leader != Some(from) || reply.context.boot != self.boot_id {
            return Err(Rejected::Stale);
        }

        let Some(reads) = self.requests.reads.allocated() else { return Err(Rejected::Stale) };
        if reads.on_reply(reply.context.number, reply.index) {
            Ok(())
        } else {
            Err(Rejected::Stale)
        }
    }

    /// Sends pending `ReadIndex` requests and replies. The caller must have checked that the
    /// current term is durable.
    pub(crate) fn send_read_index(&mut self) {
        let Some(reads) = self.requests.reads.allocated() else { return };
        let quorum_round = self.role.leader().map_or(0, |leader| leader.rounds.confirmed());
        let replies = reads.take_replies(quorum_round);
        if !replies.is_empty() {
            self.with_peers(|node, peer| {
                for (_, reply) in replies.iter().filter(|(to, _)| *to == peer.id) {
                    node.send(peer, Message::ReadIndexReply(*reply));
                }
            });
        }

        if self.role() == Role::Follower
            && let Some(leader) = self.leader
            && let Some(number) =
                self.requests.reads.take_request(self.now.plus(self.options.heartbeat_ns))
        {
            let context = RoundId { boot: self.boot_id, number };
            self.send_to_peer(leader, Message::ReadIndex(ReadIndex { context }));
        }
    }
}
