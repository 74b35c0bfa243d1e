//! The target's side of a leadership transfer (thesis §3.10, §4.2.3).
//!
//! The target campaigns immediately and skips Pre-Vote, which would fail because the voters still
//! have contact with the old leader. That leader requested the election and has given up its lease,
//! so voters in its term may disregard their vote promises for this one election. If the target's
//! log does not end at the announced position, the message is outdated or the transfer was aborted,
//! and the target refuses.

use crate::{
    error::Rejected,
    message::{Message, TimeoutNow, TransferRefusal},
    node::Node,
    requests::leadership::TransferStatus,
    types::{NodeId, Role, Term},
};

impl Node {
    /// Handles a `TimeoutNow` message of the current term.
    pub(crate) fn on_timeout_now(
        &mut self,
        from: NodeId,
        request: TimeoutNow,
    ) -> Result<(), Rejected> {
        if self.role() == Role::Leader || self.leader.is_some_and(|leader| leader != from) {
            // A term has at most one leader, so this message is invalid.
            return Err(Rejected::Malformed);
        }

        let transfer = request.transfer;
        // An earlier refusal may have been lost. Repeat it, because a refusal is final.
        if self.handover.allocated().is_some_and(|handover| handover.repeat_refusal(from, transfer))
        {
            return Ok(());
        }
        if self.handover.is_void(transfer) {
            return Err(Rejected::Stale);
        }

        if let Some(reason) = self.transfer_refusal(request) {
            self.handover.refuse(from, transfer, reason);
            return Ok(());
        }

        let leader_term = self.hard.term;
        self.become_candidate(Term::ZERO);
        self.handover.on_authorised(leader_term);
        self.settle_candidacy();
        Ok(())
    }

    fn transfer_refusal(&self, request: TimeoutNow) -> Option<TransferRefusal> {
        // A node with priority 0 declines, because it would try to hand leadership back.
        let is_eligible =
            self.may_campaign() && self.options.priority > 0 && !self.has_given_way_when_full();
        if !is_eligible || self.campaign_term().is_none() {
            Some(TransferRefusal::Ineligible)
        } else if self.log.last() != request.last {
            Some(TransferRefusal::LogDiffers)
        } else {
            None
        }
    }

    /// Records that the current leader has aborted its transfers up to number `upto`.
    pub(crate) fn on_void_transfer(&mut self, upto: u64) {
        if !self.handover.is_void(upto) {
            self.handover.mark_void_upto(upto);
        }
    }

    /// Returns whether `message`, of term `term`, is a vote request caused by a transfer from the
    /// leader of this node's current term.
    pub(crate) fn is_authorised(&self, from: NodeId, message: &Message, term: Term) -> bool {
        let Message::RequestVote(request) = message else { return false };
        let is_requested =
            request.authorised_by == Some(self.hard.term) || self.has_told_to_campaign(from);

        is_requested && self.hard.term.next() == Some(term)
    }

    /// Returns whether this node leads and has sent `TimeoutNow` to `candidate`. In protocol version
    /// 0, a vote request cannot name its cause, so only the leader can recognise it.
    fn has_told_to_campaign(&self, candidate: NodeId) -> bool {
        let is_told = |transfer: TransferStatus| transfer.to == candidate && transfer.told;
        self.transfer_status().is_some_and(is_told)
    }
}
