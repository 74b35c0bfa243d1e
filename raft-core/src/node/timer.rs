//! Deadlines and tick handling (thesis §3.4, §6.2).
//!
//! The node has no clock. Instead it reports the earliest time at which a timer expires, so a host
//! with thousands of groups needs to tick only those that are due.

use crate::{
    base::lazy::Lazy,
    node::Node,
    role::state::RoleState,
    types::{Instant, Role},
};

/// A range of election timeouts that is narrower than the shortest timeout divided by this does not
/// separate candidates.
const NARROW_RANGE_DIVISOR: u64 = 16;

/// Moves the deadline `at` to `other` if that is earlier.
fn lower_to(at: &mut Instant, other: Option<Instant>) {
    if let Some(other) = other {
        *at = (*at).min(other);
    }
}

/// Scales an election timeout by `10 / priority`. Priority 0 is not scaled.
pub(crate) fn stretch(wait_ns: u64, priority: u8) -> u64 {
    match u64::from(priority) {
        0 | 10.. => wait_ns,
        tenths => wait_ns.checked_div(tenths).unwrap_or(wait_ns).saturating_mul(10),
    }
}

impl Node {
    /// Returns the time at which the driver should next send [`crate::Input::Tick`], or `None` if
    /// the node has halted. The deadline may change with every step and poll.
    #[must_use]
    #[inline]
    pub fn deadline(&self) -> Option<Instant> {
        let known = self.due.known();
        if known.is_none() {
            return self.next_deadline();
        }

        debug_assert_eq!(known, self.next_deadline(), "the cached deadline is up to date");
        known
    }

    /// Computes [`Node::deadline`] without using the cache.
    #[inline(never)]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        if self.halted.is_some() {
            return None;
        }

        let mut at = match &self.role {
            RoleState::Leader(leader) => {
                let mut at = leader.heartbeat_at;
                lower_to(&mut at, leader.notice_at);
                if self.options.check_quorum {
                    at = at.min(leader.quorum_deadline(self.options.quorum_period()));
                }
                for peer in &self.peers {
                    lower_to(&mut at, peer.progress.fetch.deadline());
                }
                at
            }
            RoleState::Follower => self.election.at,
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => {
                self.election.at.min(self.election.retry_at)
            }
        };

        lower_to(&mut at, self.machine.fetch.deadline());
        lower_to(&mut at, self.requests.tickets.deadline());
        lower_to(&mut at, self.snapshot_deadline());
        if self.fast {
            return Some(at);
        }

        lower_to(&mut at, self.transfer_deadline());
        lower_to(&mut at, self.change_deadline());
        lower_to(&mut at, self.deferred_deadline());
        lower_to(&mut at, self.reads_deadline());
        lower_to(&mut at, self.operations_deadline());
        Some(at)
    }

    /// Returns whether the election timer is the only running timer of a follower on the fast path.
    #[inline(always)]
    pub(crate) fn is_only_timer(&self) -> bool {
        self.machine.fetch.deadline().is_none()
            && self.requests.tickets.is_empty()
            && self.snapshot_deadline().is_none()
    }

    /// Restarts the election timer with a newly randomized timeout (hashicorp/raft #50), scaled by
    /// the node's priority.
    #[inline(always)]
    pub(crate) fn restart_election_timer(&mut self) {
        let range = self.election_range();
        let timeout_ns = self.election.jitter.between(range.min_ns, range.max_ns);
        self.election.at = self.now.plus(stretch(timeout_ns, self.options.priority));
    }

    /// Shortens the running election timer if the current priority has stretched it beyond any timeout
    /// of the `new_priority`.
    pub(crate) fn adapt_election_timer(&mut self, new_priority: u8) {
        let max_ns = self.election_range().max_ns;
        let longest_ns = stretch(max_ns, new_priority);
        if longest_ns < stretch(max_ns, self.options.priority) {
            self.election.at = self.election.at.min(self.now.plus(longest_ns));
        }
    }

    /// Adds a random delay to a repeated candidacy if the election timeouts leave almost no range.
    /// With `election_min_ns == election_max_ns`, candidates would otherwise split the vote forever.
    pub(crate) fn spread_candidates(&mut self) {
        let min = self.options.election_min_ns;
        let max = self.options.election_max_ns;
        if max.saturating_sub(min) < min / NARROW_RANGE_DIVISOR {
            self.election.at = self.election.at.plus(self.election.jitter.between(0, min));
        }
    }

    /// Restarts a follower's election timer after the settings changed. The running timer was
    /// sampled from the old timeouts, and may end before the leader's next heartbeat under the new
    /// ones.
    pub(crate) fn retime_election(&mut self) {
        if self.role() == Role::Follower && self.leader.is_some() {
            self.restart_election_timer();
        }
    }

    /// Returns whether this node's vote, for itself or for another node, is not yet durable.
    fn is_vote_unpersisted(&self) -> bool {
        let durable = self.writes.durable_hard(&self.hard);
        self.hard.vote.is_some() && (durable.term, durable.vote) != (self.hard.term, self.hard.vote)
    }

    /// Runs every timer that has expired.
    pub(crate) fn on_tick(&mut self) {
        let now = self.now;
        self.expire_proposals();

        let fetches = self.peers.iter_mut().map(|peer| &mut peer.progress.fetch);
        for fetch in fetches.chain([&mut self.machine.fetch]).filter_map(Lazy::allocated) {
            fetch.on_time(now);
        }

        self.on_snapshot_tick();
        if !self.fast {
            self.on_transfer_tick();
            self.on_change_tick();
            self.on_deferred_tick();
            self.on_reads_tick();
            self.on_operations_tick();
        }

        if self.role() == Role::Follower && now >= self.election.at && self.leader.is_some() {
            // The leader has been silent for an election timeout. A follower that does not campaign
            // must also stop naming it. The vote promise to that leader is kept.
            self.become_follower(self.hard.term, None);
        }

        match self.role() {
            Role::Leader => self.on_leader_tick(),
            _ if now >= self.election.at && self.is_vote_unpersisted() => {
                // Do not start a new term while the vote is being persisted. Each term needs
                // another write, so with a disk slower than the election timeout no election would
                // ever finish.
                self.restart_election_timer();
            }
            _ if now >= self.election.at => self.on_election_timeout(),
            Role::Follower => {}
            Role::PreCandidate | Role::Candidate => {
                if now >= self.election.retry_at {
                    self.repeat_vote_requests();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_priority_stretches_the_wait() {
        let waits = [10, 5, 4, 2, 1].map(|priority| stretch(1_000, priority));
        assert_eq!(waits, [1_000, 2_000, 2_500, 5_000, 10_000]);
        assert_eq!(stretch(1_000, 0), 1_000, "priority 0 is not scaled");
        assert_eq!(stretch(u64::MAX, 1), u64::MAX);
    }
}
