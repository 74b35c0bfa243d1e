//! Roles as data, and the only functions that change them.
//!
//! What a leader needs exists only while it leads: it lives inside the role. The four `become_*`
//! functions are the arrows of the thesis's role diagram; nothing else assigns the role. Thesis
//! Fig. 3.3, §9.6 (pre-candidate).

use alloc::{boxed::Box, collections::VecDeque};

use crate::{
    role::{
        clock::LeaderClock,
        transfer::{AbortedTransfers, Transfer},
    },
    types::{Instant, LogIndex, Term},
};

/// The role with its data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) enum RoleState {
    Follower,
    /// Asking in this round whether an election is worth it.
    PreCandidate {
        round: u64,
        /// The campaign that follows is held in a term of at least this.
        min_term: Term,
    },
    Candidate,
    Leader(Box<Leader>),
}

/// What a leader knows beyond its peers' progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Leader {
    /// Index of the no-op that opened the leadership.
    pub(crate) opening: LogIndex,
    /// Newest round begun.
    pub(crate) round: u64,
    /// Rounds not yet answered by a quorum, with the time each began.
    pub(crate) open_rounds: VecDeque<(u64, Instant)>,
    /// Newest round answered by a quorum.
    pub(crate) quorum_round: u64,
    /// When that round began: the newest time a quorum was surely with us.
    pub(crate) contact: Instant,
    pub(crate) heartbeat_at: Instant,
    /// When a commit index that nothing carried is told by itself.
    pub(crate) notice_at: Option<Instant>,
    /// The notice is due at the next settle.
    pub(crate) notice_due: bool,
    pub(crate) transfer: Option<Box<Transfer>>,
    /// Transfers begun in this leadership.
    pub(crate) transfers: u64,
    /// Transfers that are over and whose `TimeoutNow` may still be under way.
    #[cfg_attr(feature = "serde", serde(rename = "alive_transfers"))]
    pub(crate) aborted_transfers: AbortedTransfers,
    /// Rounds up to this one earn no lease: the clock went back after they began.
    pub(crate) lease_from: u64,
    pub(crate) clock: LeaderClock,
    /// Before this moment other timeouts were in force: silence counts from here at the earliest.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) judged_from: Instant,
    /// Since when this leader goes by the configuration in force.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) in_force_since: Instant,
    /// Leadership is not offered to others before this moment, because that was tried.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) offer_at: Instant,
    /// How long it took to be elected, from the own vote on: whoever takes over needs as long.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) elected_in_ns: u64,
}

impl Leader {
    /// When this leadership is over if no quorum answers within `period_ns`.
    #[inline(always)]
    pub(crate) fn silent_at(&self, period_ns: u64) -> Instant {
        self.contact.max(self.judged_from).plus(period_ns)
    }

    /// A moment not after `round` began and as late as is remembered; `None` for rounds that a
    /// quorum overtook.
    pub(crate) fn began(&self, round: u64) -> Option<Instant> {
        if round < self.quorum_round {
            return None;
        }
        let known = self.open_rounds.iter().rev().find(|(number, _)| *number <= round);
        Some(known.map_or(self.contact, |(_, began)| *began))
    }
}
