//! Leader leases, which allow linearizable reads without a heartbeat round (thesis §6.4.1).
//!
//! A voter that responds to a leader promises not to help elect another node for a fixed time after
//! it *received* the leader's message. The leader counts that time from when it *sent* the message,
//! which is earlier, and shortens it to allow for clock drift. While a quorum of these vote
//! promises is valid, no other leader can exist, so no other node can have committed a write.

use crate::{
    error::NoLease,
    message::AppendReply,
    node::Node,
    role::state::RoleState,
    types::{Instant, NodeId},
};

impl Node {
    /// Returns the time, on this node's clock, until which this leader may serve reads without
    /// contacting a quorum. The lease is evaluated at the time of the latest step, using the active
    /// configuration.
    ///
    /// # Errors
    /// Returns [`NoLease`] with the reason if the node holds no valid lease.
    pub fn lease(&self) -> Result<Instant, NoLease> {
        let RoleState::Leader(leader) = &self.role else { return Err(NoLease::NotLeader) };
        if self.halted.is_some() {
            return Err(NoLease::NotLeader);
        }
        if !self.options.lease || !self.options.check_quorum {
            return Err(NoLease::SwitchedOff);
        }
        if self.commit < leader.opening {
            return Err(NoLease::NothingCommitted);
        }
        if let Some(to) = leader.transfers.target() {
            return Err(NoLease::Transferring { to });
        }
        if let Some(to) = leader.aborted_transfers.first_target() {
            return Err(NoLease::TransferAlive { to });
        }
        if self.clock_back {
            return Err(NoLease::ClockWentBack);
        }

        // The leader supports its own lease without a time limit, because it votes for no other
        // node while it leads.
        let until = Instant(self.reached(u64::MAX, |peer| {
            peer.promise.lease_end(self.options.clock_error_ppm).map_or(0, |end| end.0)
        }));
        match until {
            Instant(0) => Err(NoLease::NotEarned),
            until if self.now >= until => Err(NoLease::Expired { at: until }),
            until => Ok(until),
        }
    }

    /// Records the promise not to elect another leader that a peer's append reply carries. The
    /// promise counts from the start of the acknowledged heartbeat round.
    pub(crate) fn on_promise(&mut self, from: NodeId, reply: &AppendReply) {
        if !self.options.lease || reply.promise_ns == 0 {
            return;
        }
        let RoleState::Leader(leader) = &self.role else { return };
        if !leader.rounds.supports_lease(reply.round) {
            return;
        }

        let Some(began) = leader.rounds.began(reply.round) else { return };
        let Some(peer) = self.peer_mut(from) else { return };
        peer.promise.renew(began, reply.promise_ns);
    }

    /// Invalidates the lease after the clock went backwards, by discarding the peers' promises not
    /// to elect another leader. Their start times are no longer reliable.
    pub(crate) fn void_lease(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.rounds.void_lease();
        for peer in &mut self.peers {
            peer.promise.forget();
        }
    }

    /// Returns whether the hard state already records the right duration for this node's promise
    /// not to elect another leader, so that a leader's message requires no update to it.
    pub(crate) fn has_promised(&self) -> bool {
        !self.options.check_quorum
            || self.hard.promise_ns == self.options.election_min_ns
            || (self.hard.promise_ns > self.options.election_min_ns && !self.is_promise_over())
    }

    /// Returns whether this node's earlier promises not to elect another leader all expire no later
    /// than one made now.
    fn is_promise_over(&self) -> bool {
        let promise = self.options.election_min_ns;
        !self.promise.outlasts(self.now.plus(promise)) && !self.boot_promise_holds()
    }

    /// Lowers the promise duration in the hard state to the current setting once no earlier promise
    /// outlasts a new one. Otherwise every restart would wait for the old, longer duration.
    pub(crate) fn settle_promise(&mut self) {
        let promise = self.options.election_min_ns;
        let recorded = self.hard.promise_ns;
        if recorded > promise && self.is_promise_over() {
            self.hard.change(&mut self.writes).promise_ns = promise;
            self.leave_fast_path();
        }
    }

    /// Makes a vote promise on receiving a leader's message: this node will not help elect another
    /// node for `election_min_ns`, even across a restart. With leases enabled, the promise is
    /// included in the reply and cannot be shortened. Does nothing without `check_quorum`.
    #[inline(always)]
    pub(crate) fn give_promise(&mut self) {
        if !self.options.check_quorum {
            return;
        }

        let promise = self.options.election_min_ns;
        self.promise.extend(self.now, promise);
        if self.hard.promise_ns != promise {
            self.settle_promise();
            if self.hard.promise_ns < promise {
                self.hard.change(&mut self.writes).promise_ns = promise;
                self.leave_fast_path();
            }
        }

        self.promise.state(promise, self.options.lease);
    }
}
