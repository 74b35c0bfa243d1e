//! The old leader's side of a leadership transfer: sending `TimeoutNow` and determining the result
//! (thesis §3.10).
//!
//! The leader sends `TimeoutNow` once the target has its whole log, and repeats it with every
//! heartbeat in case it is lost. The transfer counts as successful only when an append from the
//! target arrives in a higher term.

use crate::{
    error::{OperationFailure, Rejected, UnknownReason},
    message::{AppendReply, Message, TransferRefusal, TransferRefused},
    node::{Node, settle::unknown_after},
    peer::Peer,
    role::{state::RoleState, transfer::Handover},
    types::{Instant, LogIndex, NodeId, Term, earliest},
};

impl Node {
    /// Sends a due `TimeoutNow` or `TransferRefused` message. The caller must have checked that the
    /// current term is durable.
    pub(crate) fn send_transfer(&mut self) {
        if let Some((to, refusal)) = self.handover.allocated().and_then(Handover::take_refusal) {
            self.send_to_peer(to, Message::TransferRefused(refusal));
        }
        self.send_timeout_now();
    }

    /// Sends a due `TimeoutNow` if the target has the leader's whole log.
    fn send_timeout_now(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if !leader.transfers.is_active() {
            return;
        }

        let last = self.log.last();
        let is_caught_up = |to| {
            self.peers.iter().any(|peer| {
                peer.id == to && peer.seat.may_lead() && peer.progress.matched == last.index
            })
        };
        if let Some((to, request)) = leader.transfers.take_timeout_now(last, is_caught_up) {
            self.send_to_peer(to, Message::TimeoutNow(request));
        }
    }

    /// Handles the target's refusal of the transfer in progress.
    pub(crate) fn on_transfer_refused(
        &mut self,
        from: NodeId,
        refusal: TransferRefused,
    ) -> Result<(), Rejected> {
        let RoleState::Leader(leader) = &self.role else { return Err(Rejected::Stale) };
        if !leader.transfers.awaits_answer(from, refusal.transfer) {
            return Err(Rejected::Stale);
        }

        let Some(transfer) = self.abort_transfer(OperationFailure::Refused(refusal.reason)) else {
            return Err(Rejected::Stale);
        };
        if refusal.reason == TransferRefusal::Ineligible {
            self.note_failed_transfer(from);
            self.note_declined_transfer(from, transfer.ticket.is_none());
        }
        self.resume_leading(transfer);
        Ok(())
    }

    /// Records that the latest transfer, to `to`, failed, so that all other voters are tried first.
    fn note_failed_transfer(&mut self, to: NodeId) {
        let RoleState::Leader(leader) = &self.role else { return };
        let number = leader.transfers.started();
        if let Some(peer) = self.peer_mut(to) {
            peer.progress.supply.failed_transfer = number;
        }
    }

    /// Records that `from` declined to lead. Once every possible target has declined, the earlier
    /// refusals are forgotten, because they may no longer apply.
    fn note_declined_transfer(&mut self, from: NodeId, offered: bool) {
        if let Some(peer) = self.peer_mut(from) {
            peer.declined_transfer = true;
        }
        if offered {
            self.on_offer_declined();
        }

        let untried = |peer: &Peer| !peer.declined_transfer && self.check_target(peer).is_ok();
        let all_declined = !self.peers.iter().any(untried);
        for peer in &mut self.peers {
            peer.declined_transfer = peer.id == from || (peer.declined_transfer && !all_declined);
        }
    }

    /// Returns when the transfer in progress times out, or when a former leader stops waiting for
    /// its result.
    pub(crate) fn transfer_deadline(&self) -> Option<Instant> {
        earliest(self.transfer_status().map(|transfer| transfer.deadline), self.handover.deadline())
    }

    /// Runs the transfer timers. Must be called before the leader's tick reschedules the heartbeat.
    pub(crate) fn on_transfer_tick(&mut self) {
        let now = self.now;
        if self.handover.deadline().is_some_and(|at| now >= at) {
            self.end_watched(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)));
        }

        let RoleState::Leader(leader) = &mut self.role else { return };
        let heartbeat_due = now >= leader.heartbeat_at;
        if !leader.transfers.on_tick(now, heartbeat_due) {
            return;
        }
        let Some(transfer) = self.abort_transfer(OperationFailure::TimedOut) else { return };

        // Treat a timeout after `TimeoutNow` as a refusal, because protocol version 0 has no refusal
        // message.
        let offered = transfer.ticket.is_none();
        self.note_failed_transfer(transfer.to);
        if transfer.announced.is_some() || (offered && self.gives_up_on_lagging_target()) {
            self.note_declined_transfer(transfer.to, offered);
        } else {
            // The target did not catch up and may never do so, for example if its disk hangs.
            // Forget earlier refusals, because this target would otherwise always rank first.
            self.forget_declined_transfers();
        }
        self.resume_leading(transfer);
    }

    /// Updates the transfer in progress when this node loses leadership or halts. After losing
    /// leadership, the node waits to see whether the target becomes leader.
    pub(crate) fn transfer_leadership_ends(&mut self) {
        let deadline = self.now.plus(self.effective_transfer_timeout());
        let transfer = match &mut self.role {
            RoleState::Leader(leader) => leader.transfers.end(),
            _ => None,
        };
        let pending = transfer.and_then(|transfer| Some((transfer.ticket?, transfer.to)));

        let reason = self.halted.map_or(UnknownReason::LeadershipLost, unknown_after);
        let unknown = Err(OperationFailure::Unknown(reason));
        if self.halted.is_some() || pending.is_some() {
            self.end_watched(unknown);
        }

        let Some((ticket, to)) = pending else { return };
        if self.halted.is_some() {
            self.requests.operations.end(ticket, unknown);
            return;
        }
        self.handover.watch(ticket, to, deadline);
    }

    /// Reports the result of this node's earlier transfer, if one is awaited, after it accepted an
    /// append from the new `leader`.
    pub(crate) fn on_new_leader_seen(&mut self, leader: NodeId) {
        let Some(target) = self.handover.watched_target() else { return };
        let result = if target == leader {
            let last = self.log.last();
            let term = self.hard.term;
            let before = self.log.last_at_or_below(last.index, Term(term.0.saturating_sub(1)));
            Ok(if last.term == term { before.index.next() } else { LogIndex::ZERO })
        } else {
            Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))
        };
        self.end_watched(result);
    }

    fn end_watched(&mut self, result: Result<LogIndex, OperationFailure>) {
        if let Some(ticket) = self.handover.allocated().and_then(Handover::end_watch) {
            self.requests.operations.end(ticket, result);
        }
    }

    /// Stops tracking an aborted transfer to `from` if its append reply shows that it can no longer
    /// campaign for that transfer.
    pub(crate) fn settle_aborted_transfers(&mut self, from: NodeId, reply: &AppendReply) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.aborted_transfers.is_empty() {
            return;
        }

        let peer = self.peers.iter().find(|peer| peer.id == from);
        let matched = peer.map_or(LogIndex::ZERO, |peer| peer.progress.matched);
        leader.aborted_transfers.settle(from, matched, reply.round);
    }

    /// Returns the number of the latest aborted transfer of this term, which every append carries.
    pub(crate) fn void_transfers(&self) -> u64 {
        self.role.leader().map_or(0, |leader| leader.transfers.void_upto())
    }
}
