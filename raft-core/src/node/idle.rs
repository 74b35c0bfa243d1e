//! Support for a driver that stops the timers of groups with nothing to do.
//!
//! The node has no idle state. A driver that knows by other means that the members' hosts are
//! running withholds [`crate::Input::Tick`] from a quiescent node, and passes
//! [`crate::Input::Resume`] before the next tick. Safety never depends on the driver's judgement,
//! because the node's clock keeps running: leases and vote promises expire as usual.

use crate::{
    base::optional_instant::OptionalInstant,
    node::Node,
    peer::{Peer, progress::ProgressState},
    role::state::RoleState,
    types::{Instant, Lifecycle, Role},
};

impl Node {
    /// Returns whether only heartbeats are left to do: the node knows a leader, has stored and
    /// applied its whole log, and has no request, snapshot or membership change in progress.
    ///
    /// The result says nothing about the other members. Call this after [`Node::poll`] has returned
    /// `None`. See [`crate::Input::Resume`] for how a driver uses it.
    #[must_use]
    pub fn is_quiescent(&self) -> bool {
        let last = self.log.last();
        // A leader that should not lead looks for a successor at each heartbeat.
        let keeps_role = match self.role() {
            Role::Leader => self.is_preferred_leader(),
            _ => self.leader.is_some(),
        };

        keeps_role
            && self.lifecycle() == Lifecycle::Running
            && last.term == self.hard.term
            && [self.commit, self.machine.applied(), self.writes.durable()] == [last.index; 3]
            && self.writes.open() == 0
            && self.requests.tickets.pending_count() == 0
            && self.snapshots.taking().is_none()
            && self.snapshots.deadline().is_none()
            && !self.has_disks_to_offer()
            && self.is_settled()
    }

    /// Returns [`Node::deadline`] without the heartbeats and commit notifications of a leader in
    /// steady-state replication. For any other node, the two deadlines are equal.
    ///
    /// A driver with many groups may delay ticks up to this time in order to send fewer heartbeats,
    /// as long as the followers' election timers allow that.
    #[must_use]
    pub fn deadline_without_heartbeats(&self) -> Option<Instant> {
        let needs_only_heartbeats = |peer: &Peer| {
            peer.progress.state == ProgressState::Replicate
                || peer.silence.is_silent()
                || !peer.is_replicated_to()
        };

        match &self.role {
            RoleState::Leader(leader)
                if self.fast && self.peers.iter().all(needs_only_heartbeats) =>
            {
                let quorum_deadline = leader.rounds.quorum_deadline(self.options.quorum_period());
                let own_timers = [
                    self.options.check_quorum.then_some(quorum_deadline),
                    self.machine.fetch.deadline(),
                    self.requests.tickets.deadline(),
                    self.snapshots.deadline(),
                ];
                let fetches = self.peers.iter().map(|peer| peer.progress.fetch.deadline());
                own_timers.into_iter().chain(fetches).flatten().min()
            }
            _ => self.deadline(),
        }
    }

    /// Moves the timers as if the other members had last been in contact at `alive_at`.
    pub(crate) fn on_resume(&mut self, alive_at: Instant) {
        let alive_at = alive_at.min(self.now);
        match &mut self.role {
            // The time of quorum contact and the peers' promises stay as they are, so no lease is renewed.
            RoleState::Leader(leader) => {
                leader.clock.advance(self.now, alive_at, 0);
                leader.rounds.restart_quorum_period(alive_at);
                for peer in self.peers.iter_mut().filter(|peer| !peer.silence.is_silent()) {
                    if peer.replied_at.get().is_some_and(|at| at < alive_at) {
                        peer.replied_at = OptionalInstant::some(alive_at);
                    }
                }
            }
            RoleState::Follower => {
                self.election.resume(
                    self.now,
                    alive_at,
                    self.election_range(),
                    self.options.priority,
                );
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => {}
        }
    }
}
