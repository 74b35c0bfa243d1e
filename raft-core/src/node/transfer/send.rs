//! Carrying a transfer out at the old leader: telling the target, and learning what came of it.
//!
//! The target is told once its log is level with ours, and told again with every heartbeat, because
//! messages get lost and a copy does no harm. Only an append of the target in a higher term is
//! success. Thesis §3.10.

use alloc::boxed::Box;

use crate::{
    error::{HaltReason, OperationFailure, Rejected, UnknownReason},
    message::{AppendReply, Message, TimeoutNow, TransferRefusal, TransferRefused},
    node::Node,
    peer::Peer,
    role::{state::RoleState, transfer::WatchedTransfer},
    types::{Instant, LogIndex, NodeId, Term},
};

impl Node {
    /// Sends `TimeoutNow`, or the refusal of one, when due; the caller has checked that our term
    /// is durable.
    pub(crate) fn send_transfer(&mut self) {
        if let Some(refusal) = self.handover.made().and_then(|made| made.refused.as_mut())
            && let Some(to) = refusal.to.take()
        {
            let answer = refusal.answer;
            self.with_peers(|node, peer| {
                if peer.id == to {
                    node.send(peer, Message::TransferRefused(answer));
                }
            });
        }
        let RoleState::Leader(leader) = &self.role else { return };
        let Some(transfer) = leader.transfer.as_ref().filter(|transfer| transfer.due) else {
            return;
        };
        let (to, number, last) = (transfer.to, transfer.number, self.log.last());
        let level = |peer: &Peer| {
            peer.id == to && peer.seat.may_lead() && peer.progress.matched == last.index
        };
        if !self.peers.iter().any(level) {
            return;
        }
        if let RoleState::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.told = Some(last);
            transfer.due = false;
        }
        self.with_peers(|node, peer| {
            if peer.id == to {
                node.send(peer, Message::TimeoutNow(TimeoutNow { transfer: number, last }));
            }
        });
    }

    /// The target will not campaign.
    pub(crate) fn on_transfer_refused(
        &mut self,
        from: NodeId,
        answer: TransferRefused,
    ) -> Result<(), Rejected> {
        let RoleState::Leader(leader) = &self.role else { return Err(Rejected::Stale) };
        let open = leader.transfer.as_ref().is_some_and(|transfer| {
            transfer.to == from && transfer.number == answer.transfer && transfer.told.is_some()
        });
        if !open {
            return Err(Rejected::Stale);
        }
        let offered = leader.transfer.as_ref().is_some_and(|transfer| transfer.ticket.is_none());
        let told = self.abort_transfer(OperationFailure::Refused(answer.reason));
        if answer.reason == TransferRefusal::Ineligible {
            self.note_declined_transfer(from, offered);
        }
        self.lead_on(told);
        Ok(())
    }

    /// `from` does not want to lead. Once nobody who could is left to ask, the others get another turn:
    /// they may want to by now.
    fn note_declined_transfer(&mut self, from: NodeId, offered: bool) {
        if let Some(peer) = self.peer_mut(from) {
            peer.declined_transfer = true;
        }
        if offered {
            self.on_offer_declined();
        }
        let untried = |peer: &Peer| !peer.declined_transfer && self.check_target(peer).is_ok();
        let again = !self.peers.iter().any(untried);
        for peer in &mut self.peers {
            peer.declined_transfer = peer.id == from || peer.declined_transfer && !again;
        }
    }

    /// When a transfer is given up, or its outcome ends as unknown.
    pub(crate) fn transfer_deadline(&self) -> Option<Instant> {
        let watched = self.handover.watched.as_ref().map(|watched| watched.deadline);
        let RoleState::Leader(leader) = &self.role else { return watched };
        let open = leader.transfer.as_ref().map(|transfer| transfer.deadline);
        open.into_iter().chain(watched).min()
    }

    /// Called before the leader's own tick moves its heartbeat on.
    pub(crate) fn on_transfer_tick(&mut self) {
        let now = self.now;
        if self.handover.watched.as_ref().is_some_and(|watched| now >= watched.deadline) {
            self.end_watched(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)));
        }
        let RoleState::Leader(leader) = &mut self.role else { return };
        let heartbeat = now >= leader.heartbeat_at;
        let Some(transfer) = &mut leader.transfer else { return };
        transfer.due |= heartbeat;
        if now >= transfer.deadline {
            // The oldest protocol level has no word for a refusal.
            let (to, offered) = (transfer.to, transfer.ticket.is_none());
            let told = self.abort_transfer(OperationFailure::TimedOut);
            if told.is_some() {
                self.note_declined_transfer(to, offered);
            }
            self.lead_on(told);
        }
    }

    /// Leadership is over, or the node halts.
    pub(crate) fn transfer_leadership_ends(&mut self) {
        let deadline = self.now.plus(self.effective_transfer_timeout());
        let open = match &mut self.role {
            RoleState::Leader(leader) => leader.transfer.take(),
            _ => None,
        };
        let open = open.and_then(|transfer| transfer.ticket.map(|ticket| (ticket, transfer.to)));
        let unknown = match *self.halted {
            Some(HaltReason::Shutdown) => UnknownReason::Shutdown,
            Some(_) => UnknownReason::Halted,
            None => UnknownReason::LeadershipLost,
        };
        let unknown = Err(OperationFailure::Unknown(unknown));
        if self.halted.is_some() || open.is_some() {
            self.end_watched(unknown);
        }
        let Some((ticket, to)) = open else { return };
        if self.halted.is_some() {
            self.end_operation(ticket, unknown);
            return;
        }
        self.handover.watched = Some(Box::new(WatchedTransfer { ticket, to, deadline }));
    }

    /// An append of the current term's leader was taken. After a lost leadership its term is
    /// higher.
    pub(crate) fn on_new_leader_seen(&mut self, leader: NodeId) {
        let Some(watched) = &self.handover.watched else { return };
        let result = if watched.to == leader {
            let (last, term) = (self.log.last(), self.hard.term);
            let before = self.log.last_at_or_below(last.index, Term(term.0.saturating_sub(1)));
            Ok(if last.term == term { before.index.next() } else { LogIndex::ZERO })
        } else {
            Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))
        };
        self.end_watched(result);
    }

    fn end_watched(&mut self, result: Result<LogIndex, OperationFailure>) {
        if let Some(watched) = self.handover.made().and_then(|made| made.watched.take()) {
            self.end_operation(watched.ticket, result);
        }
    }

    /// A peer answered; perhaps it is the target of a transfer that is over.
    pub(crate) fn settle_alive_transfers(&mut self, from: NodeId, reply: &AppendReply) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.aborted_transfers.open.is_empty() {
            return;
        }
        let peer = self.peers.iter().find(|peer| peer.id == from);
        let matched = peer.map_or(LogIndex::ZERO, |peer| peer.progress.matched);
        leader.aborted_transfers.settle(from, matched, reply.round);
    }

    /// Transfers of this leadership up to this number are void; said in every append.
    pub(crate) fn void_transfers(&self) -> u64 {
        match &self.role {
            RoleState::Leader(leader) => match &leader.transfer {
                Some(open) => open.number.saturating_sub(1),
                None => leader.transfers,
            },
            _ => 0,
        }
    }
}
