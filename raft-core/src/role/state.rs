//! The node's role, with the data that exists only in that role (thesis Fig. 3.3, §9.6).
//!
//! Role transitions are implemented in `node/role.rs`.

use alloc::{boxed::Box, collections::VecDeque};

use crate::{
    role::{
        clock::LeaderClock,
        transfer::{AbortedTransfers, Transfer},
    },
    types::{Instant, LogIndex, Term},
};

/// A role together with its role-specific state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RoleState {
    Follower,
    /// The node is running a pre-vote with this round number.
    PreCandidate {
        round: u64,
        /// The lowest term for the election that follows.
        min_term: Term,
    },
    Candidate(Rivalry),
    Leader(Box<Leader>),
}

/// The state from which a candidate computes its delay after a split vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rivalry {
    /// Whether a rival has a more up-to-date log, or an equal one and a lower id.
    pub(crate) is_outranked: bool,
    /// The time from the start of the election to its first rejection, or 0. Two nodes that start an
    /// election within this time split the vote.
    pub(crate) window_ns: u64,
}

/// The state of a leader, apart from the progress of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    /// The index of the first entry that this leader appended in its term.
    pub(crate) opening: LogIndex,
    /// The latest heartbeat round started.
    pub(crate) round: u64,
    /// The rounds that no quorum has acknowledged yet, each with its start time.
    pub(crate) open_rounds: VecDeque<(u64, Instant)>,
    /// The latest round acknowledged by a quorum.
    pub(crate) quorum_round: u64,
    /// The start time of the latest round acknowledged by a quorum, or a lower bound on it, at
    /// which this node is known to have been leader. Initially the time of its election.
    pub(crate) contact: Instant,
    pub(crate) heartbeat_at: Instant,
    /// When to send a new commit index in an empty append, if no other append has carried it by
    /// then.
    pub(crate) notice_at: Option<Instant>,
    /// Whether the commit index must be sent when outputs are next built.
    pub(crate) notice_due: bool,
    pub(crate) transfer: Option<Box<Transfer>>,
    /// The number of leadership transfers started in this term.
    pub(crate) transfers: u64,
    /// The aborted transfers whose `TimeoutNow` message may still be in flight.
    pub(crate) aborted_transfers: AbortedTransfers,
    /// The last round that cannot support a lease, because the clock went backwards after it
    /// started.
    pub(crate) lease_from: u64,
    pub(crate) clock: LeaderClock,
    /// The earliest start of the check-quorum period. New settings and `Input::Resume` advance it.
    pub(crate) quorum_period_from: Instant,
    /// When the active configuration took effect on this leader.
    pub(crate) configuration_since: Instant,
    /// The earliest time at which this leader may again start a transfer on its own initiative.
    pub(crate) offer_at: Instant,
    /// How long this leader's election took, in nanoseconds from its own vote. A successor is
    /// expected to need as long.
    pub(crate) elected_in_ns: u64,
}

impl Leader {
    /// Returns when check-quorum expires, given a period of `period_ns` nanoseconds.
    #[inline(always)]
    pub(crate) fn quorum_deadline(&self, period_ns: u64) -> Instant {
        self.contact.max(self.quorum_period_from).plus(period_ns)
    }

    /// Returns the latest stored time that is not after the start of `round`, or `None` if a quorum
    /// has already acknowledged a later round.
    pub(crate) fn began(&self, round: u64) -> Option<Instant> {
        if round < self.quorum_round {
            return None;
        }
        let known = self.open_rounds.iter().rev().find(|(number, _)| *number <= round);
        Some(known.map_or(self.contact, |(_, began)| *began))
    }
}
