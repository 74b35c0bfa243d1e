//! Resolution of split votes when an election is slow compared with the range of its timeouts.
//!
//! Random timeouts then separate the candidates too rarely (thesis §9.2). The candidates of a term
//! therefore rank each other by their vote requests, and all but the best one delay their next campaign.

use core::cmp::Reverse;

use crate::{
    node::Node,
    role::state::RoleState,
    types::{LogPosition, NodeId},
};

/// The delay of an outranked candidate, in windows. It exceeds the initial range of an extended timeout,
/// which is four writes, by more than the rival's late start and its next write.
const DELAY_WINDOWS: u64 = 8;

/// The longest delay, in maximum election timeouts. It is short, because a long window may be an outage.
const DELAY_TIMEOUTS_MAX: u64 = 2;

/// The longest delay after repeated losses with a slow disk, in maximum election timeouts.
const SLOW_DISK_DELAY_TIMEOUTS_MAX: u64 = 16;

impl Node {
    /// Ranks this node, if it is a candidate, against a `rival` in its term whose log ends at `last`.
    pub(super) fn note_rival(&mut self, rival: NodeId, last: LogPosition) {
        if !self.configuration.seat(rival).may_lead() {
            return;
        }

        let own_rank = (self.log.last(), Reverse(self.hard.node));
        if let RoleState::Candidate(rivalry) = &mut self.role {
            rivalry.is_outranked |= (last, Reverse(rival)) > own_rank;
        }
    }

    /// Returns whether this node is a candidate that knows of no better rival, and so should retry first.
    pub(super) fn retries_first(&self) -> bool {
        let RoleState::Candidate(rivalry) = self.role else { return false };
        !rivalry.is_outranked
    }

    /// Records how long this candidate's first rejection took.
    pub(super) fn note_split_window(&mut self) {
        if let RoleState::Candidate(rivalry) = &mut self.role {
            rivalry.window_ns = self.now.since(self.role_since);
        }
    }

    /// Returns for how long this node delays its next campaign to let a rival go first.
    pub(super) fn wait_after_split(&self) -> u64 {
        let RoleState::Candidate(rivalry) = self.role else { return 0 };
        let options = &self.options;
        let range_ns = options.election_max_ns.saturating_sub(options.election_min_ns);
        let is_slow = rivalry.window_ns > range_ns / 2;
        if !rivalry.is_outranked || !is_slow {
            return 0;
        }

        let has_slow_disk = self.election.slow_losses > 1;
        let timeouts =
            if has_slow_disk { SLOW_DISK_DELAY_TIMEOUTS_MAX } else { DELAY_TIMEOUTS_MAX };
        let longest_ns = options.election_max_ns.saturating_mul(timeouts);
        rivalry.window_ns.saturating_mul(DELAY_WINDOWS).min(longest_ns)
    }
}
