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
    base::lazy::Empty,
    message::{TransferRefusal, TransferRefused},
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket, Term},
};

/// A leadership transfer in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    /// The handle of the request for this leadership transfer, or `None` if the leader started the
    /// transfer itself.
    pub(crate) ticket: Option<OperationTicket>,
    pub(crate) to: NodeId,
    /// The number of the transfer within this term, starting at 1.
    pub(crate) number: u64,
    pub(crate) deadline: Instant,
    /// The log position in the latest `TimeoutNow`, or `None` if none has been sent.
    pub(crate) told: Option<LogPosition>,
    /// Whether to send or repeat `TimeoutNow` as soon as the target has caught up.
    pub(crate) due: bool,
}

/// The transfer state that is not tied to the leader role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Handover {
    /// The term of the leader that requested this node's current candidacy, if it resulted from a
    /// transfer.
    pub(crate) authorised: Option<Term>,
    /// The highest transfer number of the current term that this node must ignore.
    pub(crate) void: u64,
    /// The latest transfer that this node refused in the current term.
    pub(crate) refused: Option<Box<Refusal>>,
    /// A transfer that this node started as leader and whose result it is still waiting for.
    pub(crate) watched: Option<Box<WatchedTransfer>>,
}

/// This node's refusal of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) answer: TransferRefused,
    /// The node to send the refusal to, or `None` once it has been sent.
    pub(crate) to: Option<NodeId>,
}

/// A transfer whose result a former leader is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WatchedTransfer {
    pub(crate) ticket: OperationTicket,
    pub(crate) to: NodeId,
    pub(crate) deadline: Instant,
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
}

/// The maximum number of targets of aborted transfers that are tracked individually. Further ones
/// block the lease until a later entry is committed.
const TARGETS_MAX: usize = 16;

/// An aborted transfer whose `TimeoutNow` may still reach its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbortedTransfer {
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
    pub(crate) open: Vec<AbortedTransfer>,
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
