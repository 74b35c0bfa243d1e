//! Transfers of leadership: the one under way, and those that are over and may still come to life.
//!
//! A `TimeoutNow` under way cannot be called back. When it arrives, voters that promised this
//! leader not to elect anybody else will elect its target all the same. So there is no lease until
//! the target has shown that it never will campaign for it: it answered a round that names the
//! transfer void, *and* its log, on disk, goes on past where the `TimeoutNow` says it must end. The
//! first alone is memory, and a restart forgets it. Thesis §6.4.1.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    base::lazy::Empty,
    message::TransferRefused,
    types::{Instant, LogIndex, LogPosition, NodeId, OperationTicket, Term},
};

/// A transfer under way.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Transfer {
    /// Of the caller; none if this node hands over because it may no longer lead.
    pub(crate) ticket: Option<OperationTicket>,
    pub(crate) to: NodeId,
    /// Counts the transfers of the leadership from 1.
    pub(crate) number: u64,
    pub(crate) deadline: Instant,
    /// The end of our log as the newest `TimeoutNow` names it; `None` while none was sent.
    pub(crate) told: Option<LogPosition>,
    /// A `TimeoutNow` is to be sent as soon as the target is level: the first, or one more because
    /// a heartbeat period has passed.
    pub(crate) due: bool,
}

/// What a node knows of transfers that outlives its role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Handover {
    /// This term is the one campaign that the leader of the term named here asked for.
    pub(crate) authorised: Option<Term>,
    /// Transfers to this node in the current term up to this number are void.
    pub(crate) void: u64,
    /// The newest refusal given in the current term.
    pub(crate) refused: Option<Box<Refusal>>,
    /// A transfer of a leadership of ours that is over, until it shows what came of it.
    pub(crate) watched: Option<Box<WatchedTransfer>>,
}

/// A refusal of ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Refusal {
    pub(crate) answer: TransferRefused,
    /// To whom it is owed; `None` once it was sent.
    pub(crate) to: Option<NodeId>,
}

/// A transfer whose leader does not lead any more.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct WatchedTransfer {
    pub(crate) ticket: OperationTicket,
    pub(crate) to: NodeId,
    pub(crate) deadline: Instant,
}

impl Empty for Handover {
    const EMPTY: &'static Self = &Self { authorised: None, void: 0, refused: None, watched: None };
}

impl Handover {
    /// Whether no refusal is owed and no transfer is watched.
    pub(crate) fn is_idle(&self) -> bool {
        self.watched.is_none() && self.refused.as_ref().is_none_or(|refusal| refusal.to.is_none())
    }

    /// Another term began: nothing of the old one holds.
    pub(crate) fn enter_term(&mut self) {
        self.authorised = None;
        self.void = 0;
        self.refused = None;
    }
}

impl Handover {
    /// Everything that decides what transfers do next.
    pub(crate) fn fold(&self, now: Instant, mut word: impl FnMut(u64)) {
        word(self.authorised.map_or(0, |term| term.0));
        word(self.void);
        word(self.refused.as_ref().map_or(0, |refusal| refusal.answer.transfer));
        word(self.refused.as_ref().and_then(|refusal| refusal.to).map_or(0, |to| to.0));
        if let Some(watched) = &self.watched {
            word(watched.to.0);
            word(watched.deadline.since(now));
        }
    }
}

/// Targets remembered one by one. A leadership that left more of them in doubt gets no lease any
/// more.
const TARGETS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct AbortedTransfer {
    to: NodeId,
    /// Where the target's log would have to end.
    told: LogIndex,
    /// The first round that names the transfer void.
    from_round: u64,
}

/// The transfers of this leadership that may still come to life, one for each target: the newest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct AbortedTransfers {
    pub(crate) open: Vec<AbortedTransfer>,
    /// One that there was no room for, and the highest end that any of these was told.
    beyond: Option<(NodeId, LogIndex)>,
}

impl AbortedTransfers {
    /// A transfer to `to` is over whose target was told that the log ends at `told`.
    pub(crate) fn add(&mut self, to: NodeId, told: LogIndex, from_round: u64) {
        let alive = AbortedTransfer { to, told, from_round };
        if let Some(known) = self.open.iter_mut().find(|known| known.to == to) {
            *known = alive;
        } else if self.open.len() < TARGETS_MAX {
            self.open.push(alive);
        } else {
            let highest = self.beyond.map_or(told, |(_, known)| known.max(told));
            self.beyond = Some((to, highest));
        }
    }

    pub(crate) const fn are_none(&self) -> bool {
        self.open.is_empty()
    }

    /// Somebody who may still campaign.
    pub(crate) fn first_target(&self) -> Option<NodeId> {
        self.open.first().map(|alive| alive.to).or(self.beyond.map(|(to, _)| to))
    }

    /// `from` holds our log up to `matched`, durably, and has seen `round`.
    pub(crate) fn settle(&mut self, from: NodeId, matched: LogIndex, round: u64) {
        self.open.retain(|alive| {
            let over = matched > alive.told && round >= alive.from_round;
            alive.to != from || !over
        });
    }

    /// An entry at `commit` is committed: whoever campaigns with a log that ends below it gets no
    /// majority, so a transfer that named such an end is over, whatever its target knows.
    pub(crate) fn overtaken(&mut self, commit: LogIndex) {
        self.open.retain(|alive| alive.told >= commit);
        if self.beyond.is_some_and(|(_, told)| told < commit) {
            self.beyond = None;
        }
    }

    /// Everything that decides when a lease may come back.
    pub(crate) fn fold(&self, round: u64, mut word: impl FnMut(u64)) {
        for alive in &self.open {
            word(alive.to.0);
            word(alive.told.0);
            word(alive.from_round.saturating_sub(round));
        }
        word(u64::from(self.beyond.is_some()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_target_itself_with_a_longer_log_settles_its_transfer() {
        let mut sut = AbortedTransfers::default();
        sut.add(NodeId(2), LogIndex(7), 30);
        sut.add(NodeId(3), LogIndex(7), 31);
        sut.settle(NodeId(2), LogIndex(7), 30);
        assert_eq!(sut.first_target(), Some(NodeId(2)), "a restart would bring it back");
        sut.settle(NodeId(2), LogIndex(8), 29);
        assert_eq!(sut.first_target(), Some(NodeId(2)), "not told that it is void");
        sut.settle(NodeId(2), LogIndex(8), 30);
        assert_eq!(sut.first_target(), Some(NodeId(3)));
        sut.add(NodeId(3), LogIndex(9), 40);
        sut.settle(NodeId(3), LogIndex(9), 40);
        assert_eq!(sut.first_target(), Some(NodeId(3)), "the newest of a target counts");
        sut.settle(NodeId(3), LogIndex(10), 40);
        assert_eq!(sut.first_target(), None);
    }

    #[test]
    fn more_targets_than_are_remembered_leave_no_lease() {
        let mut sut = AbortedTransfers::default();
        for node in 1..=17 {
            sut.add(NodeId(node), LogIndex(1), 1);
        }
        for node in 1..=17 {
            sut.settle(NodeId(node), LogIndex(2), 1);
        }
        assert_eq!(sut.first_target(), Some(NodeId(17)));
    }
}
