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

/// Moves the deadline `at` to `other` if that is earlier.
fn lower_to(at: &mut Instant, other: Option<Instant>) {
    if let Some(other) = other {
        *at = (*at).min(other);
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
                lower_to(&mut at, leader.notice.deadline());
                if self.options.check_quorum {
                    at = at.min(leader.rounds.quorum_deadline(self.options.quorum_period()));
                }
                for peer in &self.peers {
                    lower_to(&mut at, peer.progress.fetch.deadline());
                }
                at
            }
            RoleState::Follower => self.election.deadline(),
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => {
                self.election.deadline().min(self.election.retry_at())
            }
        };

        lower_to(&mut at, self.machine.fetch.deadline());
        lower_to(&mut at, self.requests.tickets.deadline());
        lower_to(&mut at, self.snapshots.deadline());
        if self.fast {
            return Some(at);
        }

        lower_to(&mut at, self.transfer_deadline());
        lower_to(&mut at, self.change_deadline());
        lower_to(&mut at, self.requests.deadline());
        Some(at)
    }

    /// Returns whether the election timer is the only running timer of a follower on the fast path.
    #[inline(always)]
    pub(crate) fn is_only_timer(&self) -> bool {
        self.machine.fetch.deadline().is_none()
            && self.requests.tickets.is_empty()
            && self.snapshots.deadline().is_none()
    }

    /// Restarts the election timer with a newly randomized timeout (hashicorp/raft #50), scaled by
    /// the node's priority.
    #[inline(always)]
    pub(crate) fn restart_election_timer(&mut self) {
        self.election.restart(self.now, self.election_range(), self.options.priority);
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

        if self.snapshots.on_tick(now) {
            self.leave_fast_path();
        }
        if !self.fast {
            self.on_transfer_tick();
            self.on_change_tick();
            self.requests.on_tick(now, self.options.heartbeat_ns);
        }

        if self.role() == Role::Follower && now >= self.election.deadline() && self.leader.is_some()
        {
            // The leader has been silent for an election timeout. A follower that does not campaign
            // must also stop naming it. The vote promise to that leader is kept.
            self.become_follower(self.hard.term, None);
        }

        match self.role() {
            Role::Leader => self.on_leader_tick(),
            _ if now >= self.election.deadline() && self.is_vote_unpersisted() => {
                // Do not start a new term while the vote is being persisted. Each term needs
                // another write, so with a disk slower than the election timeout no election would
                // ever finish.
                self.restart_election_timer();
            }
            _ if now >= self.election.deadline() => self.on_election_timeout(),
            Role::Follower => {}
            Role::PreCandidate | Role::Candidate => {
                if now >= self.election.retry_at() {
                    self.repeat_vote_requests();
                }
            }
        }
    }
}
