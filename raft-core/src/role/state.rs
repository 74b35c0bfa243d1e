//! The node's role, with the data that exists only in that role (thesis Fig. 3.3, §9.6).
//!
//! Role transitions are implemented in `node/role.rs`.

use alloc::boxed::Box;

use crate::{
    base::digest::digest_fields,
    role::{
        clock::LeaderClock,
        notice::CommitNotice,
        rivalry::Rivalry,
        rounds::Rounds,
        transfer::{AbortedTransfers, EndedTransfer, Transfers},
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

impl RoleState {
    /// Returns the leader's state, or `None` in any other role.
    #[inline(always)]
    pub(crate) fn leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            _ => None,
        }
    }
}

/// The state of a leader, apart from the progress of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    /// The index of the first entry that this leader appended in its term.
    pub(crate) opening: LogIndex,
    pub(crate) rounds: Rounds,
    pub(crate) heartbeat_at: Instant,
    pub(crate) notice: CommitNotice,
    pub(crate) transfers: Transfers,
    /// The aborted transfers whose `TimeoutNow` message may still be in flight.
    pub(crate) aborted_transfers: AbortedTransfers,
    pub(crate) clock: LeaderClock,
    /// When the active configuration took effect on this leader.
    pub(crate) configuration_since: Instant,
    /// How long this leader's election took, in nanoseconds from its own vote. A successor is
    /// expected to need as long.
    pub(crate) elected_in_ns: u64,
}

impl Leader {
    /// Aborts the transfer in progress, if any, and returns it. If `TimeoutNow` was already sent, it
    /// may still arrive at any time, so the leader keeps tracking it.
    pub(crate) fn abort_transfer(&mut self) -> Option<EndedTransfer> {
        let transfer = self.transfers.end()?;
        if let Some(announced) = transfer.announced {
            let from_round = self.rounds.latest().saturating_add(1);
            self.aborted_transfers.add(transfer.to, announced.index, from_round);
        }
        Some(transfer)
    }
}

digest_fields!(Leader {
    opening,
    rounds,
    heartbeat_at,
    notice,
    transfers,
    aborted_transfers: whole,
    clock,
    configuration_since,
    elected_in_ns
});
