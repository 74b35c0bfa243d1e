//! The state of the leadership transfer in progress, and of aborted transfers that may still take
//! effect (thesis §6.4.1).
//!
//! A `TimeoutNow` message cannot be recalled. If it arrives late, voters elect its target despite
//! their vote promises. After an abort, the leader therefore has no lease until the target has
//! acknowledged a round that declares the transfer aborted *and* has durably stored an entry beyond
//! the position in `TimeoutNow`. The first condition alone is not enough, because the target
//! forgets it on a restart.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    base::{digest::digest_fields, lazy::Empty},
    message::{TimeoutNow, TransferRefusal, TransferRefused},
    requests::leadership::{TransferError, TransferStatus},
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket, Term},
};

/// A leadership transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Transfer {
    /// The handle of the request for this leadership transfer, or `None` if the leader started the
    /// transfer itself.
    ticket: Option<OperationTicket>,
    to: NodeId,
    /// The number of the transfer within this term, starting at 1.
    number: u64,
    deadline: Instant,
    /// The log position in the latest `TimeoutNow`, or `None` if none has been sent.
    told: Option<LogPosition>,
    /// Whether to send or repeat `TimeoutNow` as soon as the target has caught up.
    due: bool,
}

/// A transfer that is no longer in progress, and whose result the caller must report.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndedTransfer {
    /// The ticket of the request, or `None` if the leader started the transfer itself.
    pub(crate) ticket: Option<OperationTicket>,
    pub(crate) to: NodeId,
    /// The log position in the latest `TimeoutNow`, or `None` if none was sent.
    pub(crate) announced: Option<LogPosition>,
}

/// The transfers that a leader starts during its term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transfers {
    current: Option<Box<Transfer>>,
    /// The number of leadership transfers started in this term.
    started: u64,
    /// The earliest time at which this leader may again start a transfer on its own initiative.
    offer_at: Instant,
}

impl Transfers {
    /// Creates the state of a new leader that may offer leadership from `offer_at` onwards.
    pub(crate) const fn new(offer_at: Instant) -> Self {
        Self { current: None, started: 0, offer_at }
    }

    /// Returns whether a transfer is in progress.
    #[inline(always)]
    pub(crate) const fn is_active(&self) -> bool {
        self.current.is_some()
    }

    /// Returns the number of transfers started in this term, which is the number of the latest one.
    #[inline(always)]
    pub(crate) const fn started(&self) -> u64 {
        self.started
    }

    /// Returns the number of the latest aborted transfer, which every append carries.
    pub(crate) fn void_upto(&self) -> u64 {
        match &self.current {
            Some(pending) => pending.number.saturating_sub(1),
            None => self.started,
        }
    }

    /// Returns the target of the leadership transfer in progress, if any.
    pub(crate) fn target(&self) -> Option<NodeId> {
        self.current.as_ref().map(|transfer| transfer.to)
    }

    /// Returns the state of the leadership transfer in progress, or `None` if there is none.
    pub(crate) fn status(&self) -> Option<TransferStatus> {
        let Transfer { to, told, deadline, .. } = **self.current.as_ref()?;
        Some(TransferStatus { to, told: told.is_some(), deadline })
    }

    /// Checks that a transfer is in progress and that its target has not been told to campaign.
    pub(crate) fn check_cancel(&self) -> Result<(), TransferError> {
        match &self.current {
            None => Err(TransferError::NoTransfer),
            Some(transfer) if transfer.told.is_some() => Err(TransferError::TooLate),
            Some(_) => Ok(()),
        }
    }

    /// Starts a transfer to `to`, which times out at `deadline`.
    pub(crate) fn begin(&mut self, to: NodeId, ticket: Option<OperationTicket>, deadline: Instant) {
        assert!(self.current.is_none(), "the previous transfer has ended");
        self.started = self.started.saturating_add(1);
        let number = self.started;
        self.current =
            Some(Box::new(Transfer { ticket, to, number, deadline, told: None, due: true }));
    }

    /// Removes the transfer in progress, if any.
    pub(crate) fn end(&mut self) -> Option<EndedTransfer> {
        let Transfer { ticket, to, told, .. } = *self.current.take()?;
        Some(EndedTransfer { ticket, to, announced: told })
    }

    /// Returns the target and the `TimeoutNow` for a log that ends at `last`, if that message is due
    /// and the target `is_caught_up`. The caller must send the message.
    pub(crate) fn take_timeout_now(
        &mut self,
        last: LogPosition,
        is_caught_up: impl FnOnce(NodeId) -> bool,
    ) -> Option<(NodeId, TimeoutNow)> {
        let transfer = self.current.as_mut()?;
        if !transfer.due || !is_caught_up(transfer.to) {
            return None;
        }

        transfer.told = Some(last);
        transfer.due = false;
        Some((transfer.to, TimeoutNow { transfer: transfer.number, last }))
    }

    /// Returns whether the transfer in progress has this `number`, and has sent `TimeoutNow` to `node`.
    pub(crate) fn awaits_answer(&self, node: NodeId, number: u64) -> bool {
        self.current.as_ref().is_some_and(|transfer| {
            transfer.to == node && transfer.number == number && transfer.told.is_some()
        })
    }

    /// Repeats `TimeoutNow` if a heartbeat is due. Returns whether the transfer has timed out at `now`.
    pub(crate) fn on_tick(&mut self, now: Instant, heartbeat_due: bool) -> bool {
        let Some(transfer) = &mut self.current else { return false };
        transfer.due |= heartbeat_due;
        now >= transfer.deadline
    }

    /// Returns whether the leader may start a transfer on its own initiative at `now`.
    pub(crate) fn may_offer(&self, now: Instant) -> bool {
        now >= self.offer_at && self.current.is_none()
    }

    /// Allows the next offer of leadership from `at` onwards.
    pub(crate) const fn allow_offer_at(&mut self, at: Instant) {
        self.offer_at = at;
    }

    /// Ends the pause between offers at `latest` or earlier. The limit counts from the end of a
    /// transfer, which blocks reads and membership changes, so this does nothing during one.
    pub(crate) fn limit_offer_pause(&mut self, latest: Instant) {
        if self.current.is_none() {
            self.offer_at = self.offer_at.min(latest);
        }
    }
}

/// The transfer state that is not tied to the leader role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Handover {
    /// The term of the leader that requested this node's current candidacy, if it resulted from a
    /// transfer.
    authorised: Option<Term>,
    /// The highest transfer number of the current term that this node must ignore.
    void: u64,
    /// The latest transfer that this node refused in the current term.
    refused: Option<Box<Refusal>>,
    /// A transfer that this node started as leader and whose result it is still waiting for.
    watched: Option<Box<WatchedTransfer>>,
}

/// This node's refusal of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Refusal {
    answer: TransferRefused,
    /// The node to send the refusal to, or `None` once it has been sent.
    to: Option<NodeId>,
}

/// A transfer whose result a former leader is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
struct WatchedTransfer {
    ticket: OperationTicket,
    to: NodeId,
    deadline: Instant,
}

impl Empty for Handover {
    const EMPTY: &'static Self = &Self { authorised: None, void: 0, refused: None, watched: None };
}

impl Handover {
    /// Returns whether no refusal is waiting to be sent and no transfer result is awaited.
    pub(crate) fn is_idle(&self) -> bool {
        self.watched.is_none() && self.refused.as_ref().is_none_or(|refusal| refusal.to.is_none())
    }

    /// Returns whether this node has refused a transfer in this term because it was ineligible.
    pub(crate) fn has_declined(&self) -> bool {
        let reason = self.refused.as_ref().map(|refusal| refusal.answer.reason);
        reason == Some(TransferRefusal::Ineligible)
    }

    /// Clears the state that applies only to the previous term.
    pub(crate) fn enter_term(&mut self) {
        self.authorised = None;
        self.void = 0;
        self.refused = None;
    }

    /// Returns the term of the leader that requested this node's current candidacy, if one did.
    pub(crate) const fn authorised_by(&self) -> Option<Term> {
        self.authorised
    }

    /// Records that this node campaigns at the request of the leader of `leader_term`.
    pub(crate) const fn on_authorised(&mut self, leader_term: Term) {
        self.authorised = Some(leader_term);
    }

    /// Returns whether this node knows that the transfer `number` of this term is aborted or refused.
    #[inline(always)]
    pub(crate) const fn is_void(&self, number: u64) -> bool {
        number <= self.void
    }

    /// Records that this node must ignore the transfers of this term up to `number`.
    pub(crate) fn mark_void_upto(&mut self, number: u64) {
        assert!(number > self.void, "a void transfer stays void");
        self.void = number;
    }

    /// Refuses the transfer `number`, which the leader `from` has requested, for good.
    pub(crate) fn refuse(&mut self, from: NodeId, number: u64, reason: TransferRefusal) {
        self.mark_void_upto(number);
        let answer = TransferRefused { transfer: number, reason };
        self.refused = Some(Box::new(Refusal { answer, to: Some(from) }));
    }

    /// Schedules the refusal of the transfer `number` for `from` again, if that transfer was the last
    /// one refused. Returns whether it was.
    pub(crate) fn repeat_refusal(&mut self, from: NodeId, number: u64) -> bool {
        match &mut self.refused {
            Some(refusal) if refusal.answer.transfer == number => {
                refusal.to = Some(from);
                true
            }
            _ => false,
        }
    }

    /// Returns the refusal that is waiting to be sent, with its recipient. The caller must send it.
    pub(crate) fn take_refusal(&mut self) -> Option<(NodeId, TransferRefused)> {
        let refusal = self.refused.as_mut()?;
        Some((refusal.to.take()?, refusal.answer))
    }

    /// Makes this former leader wait until `deadline` for `to` to lead, as the request `ticket` asked.
    pub(crate) fn watch(&mut self, ticket: OperationTicket, to: NodeId, deadline: Instant) {
        assert!(self.watched.is_none(), "the result of the previous transfer has been reported");
        self.watched = Some(Box::new(WatchedTransfer { ticket, to, deadline }));
    }

    /// Returns the target of the transfer whose result this former leader is waiting for.
    #[inline]
    pub(crate) fn watched_target(&self) -> Option<NodeId> {
        self.watched.as_ref().map(|watched| watched.to)
    }

    /// Returns when this former leader stops waiting for the result of its transfer.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.watched.as_ref().map(|watched| watched.deadline)
    }

    /// Stops waiting for the result of a transfer, and returns its ticket.
    pub(crate) fn end_watch(&mut self) -> Option<OperationTicket> {
        self.watched.take().map(|watched| watched.ticket)
    }
}

/// The maximum number of targets of aborted transfers that are tracked individually. Further ones
/// block the lease until a later entry is committed.
const TARGETS_MAX: usize = 16;

/// An aborted transfer whose `TimeoutNow` may still reach its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AbortedTransfer {
    to: NodeId,
    /// The index at which the target's log must end for it to obey the `TimeoutNow`.
    told: LogIndex,
    /// The first heartbeat round that declares the transfer aborted.
    from_round: u64,
}

/// The aborted transfers of this term that may still trigger an election, keeping only the newest
/// for each target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedTransfers {
    open: Vec<AbortedTransfer>,
    /// A summary of the transfers beyond the tracking limit: one of their targets, and the highest
    /// index sent to any of them.
    beyond: Option<(NodeId, LogIndex)>,
}

impl AbortedTransfers {
    /// Records an aborted transfer to `to`, whose `TimeoutNow` named the last index `last_index`.
    pub(crate) fn add(&mut self, to: NodeId, last_index: LogIndex, from_round: u64) {
        let aborted = AbortedTransfer { to, told: last_index, from_round };
        if let Some(known) = self.open.iter_mut().find(|known| known.to == to) {
            *known = aborted;
        } else if self.open.len() < TARGETS_MAX {
            self.open.push(aborted);
        } else {
            let highest = self.beyond.map_or(last_index, |(_, known)| known.max(last_index));
            self.beyond = Some((to, highest));
        }
    }

    /// Returns whether no aborted transfer can still take effect.
    pub(crate) const fn is_empty(&self) -> bool {
        self.open.is_empty() && self.beyond.is_none()
    }

    /// Returns a target that may still campaign because of an aborted transfer, if there is one.
    pub(crate) fn first_target(&self) -> Option<NodeId> {
        self.open.first().map(|aborted| aborted.to).or(self.beyond.map(|(to, _)| to))
    }

    /// Stops tracking the transfer to `from` if its durable match index `matched` and acknowledged
    /// `round` show that it can no longer campaign.
    pub(crate) fn settle(&mut self, from: NodeId, matched: LogIndex, round: u64) {
        self.open.retain(|aborted| {
            let is_void = matched > aborted.told && round >= aborted.from_round;
            aborted.to != from || !is_void
        });
    }

    /// Stops tracking the transfers whose `TimeoutNow` named an index below `commit`, because a
    /// candidate whose log ends there cannot win.
    pub(crate) fn overtaken(&mut self, commit: LogIndex) {
        self.open.retain(|aborted| aborted.told >= commit);
        if self.beyond.is_some_and(|(_, last_index)| last_index < commit) {
            self.beyond = None;
        }
    }
}

digest_fields!(Transfers { current, started, offer_at });
digest_fields!(Transfer { ticket: whole, to, number, deadline, told: whole, due });
digest_fields!(Handover { authorised, void, refused: whole, watched });
digest_fields!(WatchedTransfer { ticket: whole, to, deadline });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_target_itself_with_a_longer_log_settles_its_transfer() {
        let mut transfers = AbortedTransfers::default();
        transfers.add(NodeId(2), LogIndex(7), 30);
        transfers.add(NodeId(3), LogIndex(7), 31);

        transfers.settle(NodeId(2), LogIndex(7), 30);
        assert_eq!(transfers.first_target(), Some(NodeId(2)), "the target could still restart");
        transfers.settle(NodeId(2), LogIndex(8), 29);
        assert_eq!(transfers.first_target(), Some(NodeId(2)), "the round predates the abort");
        transfers.settle(NodeId(2), LogIndex(8), 30);
        assert_eq!(transfers.first_target(), Some(NodeId(3)));

        transfers.add(NodeId(3), LogIndex(9), 40);
        transfers.settle(NodeId(3), LogIndex(9), 40);
        assert_eq!(transfers.first_target(), Some(NodeId(3)), "the newest of a target counts");
        transfers.settle(NodeId(3), LogIndex(10), 40);
        assert_eq!(transfers.first_target(), None);
    }

    #[test]
    fn more_targets_than_are_remembered_leave_no_lease() {
        let mut transfers = AbortedTransfers::default();
        for node in 1..=17 {
            transfers.add(NodeId(node), LogIndex(1), 1);
        }

        for node in 1..=17 {
            transfers.settle(NodeId(node), LogIndex(2), 1);
        }
        assert_eq!(transfers.first_target(), Some(NodeId(17)));
        assert!(!transfers.is_empty());
    }
}
