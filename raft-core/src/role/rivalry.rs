//! Resolution of split votes when an election is slow compared with the range of its timeouts.
//!
//! Random timeouts then separate the candidates too rarely (thesis §9.2). The candidates of a term
//! therefore rank each other by their vote requests, and all but the best one delay their next campaign.

use core::cmp::Reverse;

use crate::{
    options::Options,
    types::{LogPosition, NodeId},
};

/// The delay of an outranked candidate, in windows. It exceeds the initial range of an extended timeout,
/// which is four writes, by more than the rival's late start and its next write.
const DELAY_WINDOWS: u64 = 8;

/// The longest delay, in maximum election timeouts. It is short, because a long window may be an outage.
const DELAY_TIMEOUTS_MAX: u64 = 2;

/// The longest delay after repeated losses with a slow disk, in maximum election timeouts.
const SLOW_DISK_DELAY_TIMEOUTS_MAX: u64 = 16;

/// The state from which a candidate computes its delay after a split vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rivalry {
    /// Whether a rival has a more up-to-date log, or an equal one and a lower id.
    is_outranked: bool,
    /// The time from the start of the election to its first rejection, or 0. Two nodes that start an
    /// election within this time split the vote.
    window_ns: u64,
}

impl Rivalry {
    /// Ranks this candidate against a `rival` in its term. Each is given by its id and the end of its log.
    pub(crate) fn rank(&mut self, own: (NodeId, LogPosition), rival: (NodeId, LogPosition)) {
        let rank = |(node, last)| (last, Reverse(node));
        self.is_outranked |= rank(rival) > rank(own);
    }

    /// Returns whether this candidate knows of no better rival, and so should retry first.
    pub(super) const fn retries_first(&self) -> bool {
        !self.is_outranked
    }

    /// Records that the first rejection arrived `window_ns` nanoseconds after the election started.
    pub(crate) const fn on_first_rejection(&mut self, window_ns: u64) {
        self.window_ns = window_ns;
    }

    /// Returns for how long this node delays its next campaign to let a rival go first.
    pub(super) fn delay_ns(&self, has_slow_disk: bool, options: &Options) -> u64 {
        let range_ns = options.election_max_ns.saturating_sub(options.election_min_ns);
        let is_slow = self.window_ns > range_ns / 2;
        if !self.is_outranked || !is_slow {
            return 0;
        }

        let timeouts =
            if has_slow_disk { SLOW_DISK_DELAY_TIMEOUTS_MAX } else { DELAY_TIMEOUTS_MAX };
        let longest_ns = options.election_max_ns.saturating_mul(timeouts);
        self.window_ns.saturating_mul(DELAY_WINDOWS).min(longest_ns)
    }
}
