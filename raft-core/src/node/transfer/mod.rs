//! Leadership transfer: validation, start and abort at the leader (thesis §3.10).
//!
//! The leader stops accepting requests, catches up the target, and tells it to campaign
//! immediately. The target must win a normal vote, and the old leader remains leader until it sees
//! the higher term. If the transfer fails, the old leader accepts requests again.

mod full;
pub(crate) mod offer;
pub(crate) mod send;
pub(crate) mod target;

use core::cmp::Reverse;

use crate::{
    error::{OperationFailure, Rejected},
    input::{Accepted, Input, Issued},
    membership::guard::Readiness,
    node::Node,
    peer::Peer,
    requests::leadership::{TransferError, TransferRequest, TransferStatus},
    role::{state::RoleState, transfer::EndedTransfer},
    types::{Instant, NUMBER_MAX, NodeId, OperationTicket},
};

impl Node {
    /// Starts transferring leadership to the voter named in `request`, or to the most up-to-date
    /// voter if none is named. The leader rejects new requests during the transfer.
    ///
    /// `Output::OperationEnded` reports the returned ticket. The transfer succeeds when this node
    /// sees the target leading a higher term.
    ///
    /// # Errors
    /// Returns a [`TransferError`] if this node is not the leader, a change or another transfer is
    /// in progress, or the target is not ready. The node is unchanged.
    pub fn transfer(
        &mut self,
        now: Instant,
        request: TransferRequest,
    ) -> Result<OperationTicket, TransferError> {
        match self.step(now, Input::TransferLeader(request)) {
            Ok(Accepted { issued: Issued::Operation(ticket), .. }) => Ok(ticket),
            // A rejected step changes nothing, so repeating the check yields the reason.
            _ => Err(self.check_transfer(request).err().unwrap_or(TransferError::Halted)),
        }
    }

    /// Cancels the leadership transfer in progress. This is possible only until `TimeoutNow` has
    /// been sent to the target.
    ///
    /// # Errors
    /// Returns [`TransferError::NotLeader`], [`TransferError::NoTransfer`],
    /// [`TransferError::TooLate`] or [`TransferError::Halted`]. The node is unchanged.
    pub fn cancel_transfer(&mut self, now: Instant) -> Result<(), TransferError> {
        match self.step(now, Input::CancelTransfer) {
            Ok(_) => Ok(()),
            Err(_) => Err(self.check_cancel().err().unwrap_or(TransferError::Halted)),
        }
    }

    /// Returns the target of the leadership transfer in progress, if any.
    pub(crate) fn transferring(&self) -> Option<NodeId> {
        self.role.leader()?.transfers.target()
    }

    /// Returns whether this leader is about to hand over. It should append nothing, because its
    /// successor campaigns only with a log that ends at the announced position.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.transferring().is_some() || self.leads_as_witness()
    }

    /// Returns the state of the leadership transfer in progress, or `None` if there is none.
    #[must_use]
    pub fn transfer_status(&self) -> Option<TransferStatus> {
        self.role.leader()?.transfers.status()
    }

    /// Validates a transfer request and returns its target.
    pub(crate) fn check_transfer(&self, request: TransferRequest) -> Result<NodeId, TransferError> {
        if self.halted.is_some() {
            return Err(TransferError::Halted);
        }
        let RoleState::Leader(leader) = &self.role else {
            return Err(TransferError::NotLeader { hint: self.leader_hint() });
        };

        if request.to == Some(self.hard.node) {
            return match leader.transfers.status() {
                Some(transfer) if !request.replace || !self.options.can_lead => {
                    Err(TransferError::TransferInProgress { to: transfer.to })
                }
                Some(transfer) if transfer.told => Err(TransferError::TooLate),
                _ => Ok(self.hard.node),
            };
        }

        if self.markers.history.newest().index > self.commit {
            return Err(TransferError::ChangeInProgress);
        }

        if let Some(to) = request.to {
            let peer = self.peer(to).filter(|peer| peer.seat.is_member());
            self.check_target(peer.ok_or(TransferError::NotMember)?)?;
        }
        if let Some(to) = leader.transfers.target()
            && !request.replace
        {
            return Err(TransferError::TransferInProgress { to });
        }
        request.to.or_else(|| self.best_target()).ok_or(TransferError::NoCandidate)
    }

    /// Checks that `peer` is a responsive data voter that is caught up enough to take over.
    pub(crate) fn check_target(&self, peer: &Peer) -> Result<(), TransferError> {
        if peer.seat.is_witness() {
            return Err(TransferError::TargetIsWitness);
        }
        if !peer.seat.is_voter() {
            return Err(TransferError::TargetIsLearner);
        }
        if !peer.seat.is_incoming() {
            // The peer is only in the old half of a joint configuration.
            return Err(TransferError::NotMember);
        }

        match self.readiness(peer) {
            Readiness::Ready => Ok(()),
            Readiness::Unheard | Readiness::Emptied => Err(TransferError::TargetUnresponsive),
            Readiness::Lagging { matched, applied, .. } => {
                let behind = self.log.last_index().since(matched.min(applied));
                Err(TransferError::TargetLagging { behind })
            }
        }
    }

    /// Returns the most up-to-date ready voter, breaking ties by the lowest id. Voters that have
    /// refused a transfer or let one time out rank last, the most recent of them at the very end.
    fn best_target(&self) -> Option<NodeId> {
        let ready = self.peers.iter().rev().filter(|peer| self.check_target(peer).is_ok());
        let preference =
            |peer: &Peer| (!peer.declined_transfer, Reverse(peer.progress.supply.failed_transfer));
        let rank = |peer: &&Peer| (preference(peer), peer.progress.matched, peer.applied);
        ready.max_by_key(rank).map(|peer| peer.id)
    }

    fn check_cancel(&self) -> Result<(), TransferError> {
        if self.halted.is_some() {
            return Err(TransferError::Halted);
        }
        let RoleState::Leader(leader) = &self.role else {
            return Err(TransferError::NotLeader { hint: self.leader_hint() });
        };

        leader.transfers.check_cancel()
    }

    pub(crate) fn on_transfer(&mut self, request: TransferRequest) -> Result<(), Rejected> {
        let to = match self.check_transfer(request) {
            Ok(to) => to,
            Err(TransferError::NotLeader { .. }) => return Err(self.not_leader()),
            Err(_) => return Err(Rejected::TransferRefused),
        };

        let ticket = self.mint_operation();
        if to != self.hard.node {
            self.begin_transfer(to, Some(ticket));
        } else if let RoleState::Leader(leader) = &self.role {
            let opening = leader.opening;
            self.end_transfer(OperationFailure::Cancelled);
            self.requests.operations.end(ticket, Ok(opening));
        }
        Ok(())
    }

    pub(crate) fn on_cancel_transfer(&mut self) -> Result<(), Rejected> {
        match self.check_cancel() {
            Ok(()) => self.end_transfer(OperationFailure::Cancelled),
            Err(TransferError::NotLeader { .. }) => return Err(self.not_leader()),
            Err(_) => return Err(Rejected::TransferRefused),
        }
        Ok(())
    }

    /// Starts a leadership transfer to `to`, cancelling any transfer in progress. `ticket` is the
    /// handle of the caller's request, or `None` if the leader initiated the transfer itself.
    pub(crate) fn begin_transfer(&mut self, to: NodeId, ticket: Option<OperationTicket>) {
        assert_ne!(to, self.hard.node, "a leader does not transfer leadership to itself");
        debug_assert!(
            self.peer(to).is_some_and(|peer| peer.seat.may_lead()),
            "the target of a transfer is a data voter"
        );

        self.end_transfer(OperationFailure::Cancelled);
        self.leave_fast_path();

        let deadline = self.now.plus(self.effective_transfer_timeout());
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.transfers.begin(to, ticket, deadline);

        // Fail the pending reads. They would need heartbeat rounds, which renew the followers'
        // promises not to elect another leader and would keep them from electing the target.
        if let Some(reads) = self.requests.reads.allocated() {
            reads.begin_transfer(to);
        }
    }

    /// Returns the transfer timeout in nanoseconds: `transfer_timeout_ns`, or twice the duration of
    /// this leader's election if slow disks made that longer.
    pub(crate) fn effective_transfer_timeout(&self) -> u64 {
        let RoleState::Leader(leader) = &self.role else { return self.options.transfer_timeout() };
        self.options.transfer_timeout().max(leader.elected_in_ns.saturating_mul(2))
    }

    /// Ends the transfer in progress, if any. If `TimeoutNow` was already sent, it may still arrive
    /// at any time, so the leader keeps tracking it.
    pub(crate) fn end_transfer(&mut self, failure: OperationFailure) {
        if let Some(transfer) = self.abort_transfer(failure) {
            self.resume_leading(transfer);
        }
    }

    /// Reports the transfer in progress as failed, and returns it. A node that keeps leading must pass
    /// it to [`Node::resume_leading`].
    fn abort_transfer(&mut self, failure: OperationFailure) -> Option<EndedTransfer> {
        let RoleState::Leader(leader) = &mut self.role else { return None };
        let transfer = leader.abort_transfer()?;
        if let Some(ticket) = transfer.ticket {
            self.requests.operations.end(ticket, Err(failure));
        }
        Some(transfer)
    }

    /// Makes the `TimeoutNow` of an aborted transfer void. A node that has stepped down meanwhile
    /// appends nothing, because with the longest log it would refuse its vote to every successor.
    fn resume_leading(&mut self, aborted: EndedTransfer) {
        let Some(announced) = aborted.announced else { return };
        let RoleState::Leader(_) = self.role else { return };

        // Extend the log past the position in `TimeoutNow`. The target then ignores that message
        // even after a restart, in which it forgets that the transfer was aborted.
        let has_grown = self.log.last_index() > announced.index;
        if self.options.lease && !has_grown && announced.index.0 < NUMBER_MAX {
            self.append_noop();
        }
        self.begin_round();
    }
}
