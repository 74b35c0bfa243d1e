//! Leader leases in the naive Raft (thesis §6.4.1).
//!
//! A follower that responds to the leader promises not to vote for another candidate for a fixed
//! time. The response echoes the leader's send time, which precedes the start of the promise. The
//! leader counts its lease from that time and shortens it by the maximum clock drift. While a
//! majority of promises is valid, it serves reads without a round of heartbeats.

use raft_core::{NodeId, Role};

use super::{Bug, Naive};
use crate::units::Ns;

const MILLION: u128 = 1_000_000;

impl Naive {
    /// Returns how long this node promises not to elect another leader after a message from the
    /// current one, or 0 if leases are disabled.
    pub(super) fn promise(&self) -> Ns {
        if self.knobs.lease && self.knobs.check_quorum { self.knobs.election_ns } else { 0 }
    }

    /// Records that `from` will not elect another leader for `promise` nanoseconds. It promised
    /// this in response to a message that was sent at local time `sent_at`.
    pub(super) fn on_promise(&mut self, from: NodeId, sent_at: Ns, promise: Ns) {
        if self.role != Role::Leader {
            return;
        }

        let error = u128::from(self.knobs.clock_error());
        let lease = u128::from(promise) * (MILLION - error) / (MILLION + error);
        let lease = Ns::try_from(lease).unwrap_or(0);
        let lease_start = if self.has(Bug::LeaseFromArrival) { self.now } else { sent_at };

        let Some(peer) = self.peers.iter_mut().find(|peer| peer.peer == from) else { return };
        peer.answered = peer.answered.max(sent_at);
        if lease > 0 {
            peer.promised_until = peer.promised_until.max(lease_start.saturating_add(lease));
        }
    }

    /// Returns whether this node is the leader and holds a valid lease.
    pub(super) fn has_lease(&self) -> bool {
        let promises = self.peers.iter().filter(|peer| peer.promised_until > self.now).count();
        let has_committed_in_term = self.commit >= self.term_start;
        self.role == Role::Leader
            && has_committed_in_term
            && self.promise() > 0
            && promises + 1 >= self.quorum()
    }

    /// Returns the time since this node was last known to be in contact with a working leader, or
    /// with a quorum if it is the leader.
    pub(super) fn staleness(&self) -> Option<Ns> {
        if self.role != Role::Leader {
            return self.leader_contact_at.map(|at| self.now.saturating_sub(at));
        }

        let mut answered: Vec<Ns> = self.peers.iter().map(|peer| peer.answered).collect();
        answered.push(self.now);
        answered.sort_unstable_by(|a, b| b.cmp(a));
        let at = *answered.get(self.quorum() - 1)?;
        (at > 0).then(|| self.now.saturating_sub(at))
    }
}
