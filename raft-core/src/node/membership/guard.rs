//! The leader's checks that members are responsive and caught up before a membership change (thesis
//! §4.2.1).
//!
//! Removing a healthy voter or adding a dead one can leave the group without a majority, and
//! therefore unable to undo the change. Before appending a configuration, the leader checks that
//! the recently responsive voters form a quorum of it.

use crate::{
    membership::{
        change::ChangeError,
        configuration::{Configuration, has},
        guard::{Readiness, data_copies_needed, drops_data},
        plan::leave,
    },
    node::Node,
    peer::Peer,
    role::state::RoleState,
    types::{LogIndex, NUMBER_MAX, NodeId, Role},
};

impl Node {
    /// Returns whether `peer` has responded to this leader within `check_quorum_ns`.
    pub(crate) fn replied_recently(&self, peer: &Peer) -> bool {
        peer.heard_at.get().is_some_and(|at| self.now.since(at) < self.options.quorum_period())
    }

    /// Returns whether `peer` would be able to vote immediately if it were promoted.
    ///
    /// A node that joined by snapshot reports an applied index of 0 until it has caught up, which
    /// it learns from an entry of the current term. Nodes at protocol level 0 always report 0, so
    /// they qualify once they store such an entry beyond any snapshot that they were sent.
    fn can_peer_vote(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let (matched, supply) = (peer.progress.matched, &peer.progress.supply);
        self.configuration.is_voter(peer.id)
            || peer.most_applied() > LogIndex::ZERO
            || matched > supply.brought && matched >= self.commit.max(leader.opening)
    }

    /// Whether a voter may have been promoted before it caught up, and so cannot vote yet. Such a
    /// voter reports no applied index. A voter at protocol level 0 never reports one either, so a
    /// voter is also trusted once it has acknowledged everything that is committed.
    fn may_lack_vote(&self, peer: &Peer) -> bool {
        let (seated, _) = self.markers.history.newest();
        let needed = if peer.caught_up.0 { seated } else { self.commit.max(seated) };
        let behind = peer.progress.matched < needed;
        peer.most_applied() == LogIndex::ZERO && behind
    }

    /// Records which peers have acknowledged everything that is committed. They stay able to vote when
    /// they fall behind again.
    pub(crate) fn note_caught_up(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let needed = self.commit.max(leader.opening);
        for peer in &mut self.peers {
            peer.caught_up.0 |= peer.progress.matched >= needed;
        }
    }

    /// Returns whether the leader should append a no-op so that `peer` can show that it is able to
    /// vote. In an idle group no entry follows the snapshot that the peer received, and at protocol
    /// level 0 acknowledging such an entry is the only evidence.
    pub(crate) fn needs_an_entry(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let last = self.log.last_index();
        // Wait first, because a peer that uses a newer protocol version will soon report an applied
        // index.
        let long = self.now.since(leader.in_force_since) > self.default_stall_timeout();
        let idle = self.commit == last && peer.progress.matched == last && last.0 < NUMBER_MAX;
        long && idle && !self.can_peer_vote(peer) && self.replied_recently(peer)
    }

    /// Returns whether `peer` is responsive and caught up enough to be promoted or to take over
    /// leadership.
    pub(crate) fn readiness(&self, peer: &Peer) -> Readiness {
        let supply = &peer.progress.supply;
        if supply.emptied && supply.held == peer.incarnation {
            return Readiness::Emptied;
        }
        if !self.replied_recently(peer) || peer.silence.is_silent() {
            return Readiness::Unheard;
        }
        // Measure the lag against the voters' progress instead of the leader's last index. On
        // high-latency links, a busy group has more than `ready_lag_max` entries in flight to every
        // peer.
        let short_of = |done: u64| LogIndex(done.saturating_sub(self.options.ready_lag_max));
        let needed = short_of(self.commit.0);
        let (matched, applied) = (peer.progress.matched, peer.applied);
        // Protocol version 0 does not report applied indexes.
        let needs_applied = match self.options.level {
            0 => LogIndex::ZERO,
            _ => short_of(self.reached(self.machine.applied.0, |voter| voter.most_applied().0)),
        };
        // The peer must have the newest configuration, because only that tells it whether it needs
        // real data in place of stubs from its time as a witness.
        let (seated, _) = self.markers.history.newest();
        if matched >= needed.max(seated) && applied >= needs_applied && self.can_peer_vote(peer) {
            Readiness::Ready
        } else {
            Readiness::Lagging { matched, applied, needed: needed.max(seated) }
        }
    }

    /// Returns whether the member `peer` is ready to be promoted or to take over leadership.
    /// Returns `None` if this node is not the leader or `peer` is not another member.
    #[must_use]
    pub fn peer_readiness(&self, peer: NodeId) -> Option<Readiness> {
        let peer = self.peer(peer).filter(|peer| peer.seat.is_member())?;
        (self.role() == Role::Leader).then(|| self.readiness(peer))
    }

    /// Checks that enough voters of `after` are responsive to form a quorum and to keep the data.
    /// Removing one unresponsive voter without losing a data copy is allowed even if others are
    /// unresponsive too, provided that the remaining voters can elect a leader when they return.
    pub(crate) fn check_quorum_after(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        // A node that becomes a data voter counts as responsive only if it is already a member and
        // has acknowledged the newest configuration. A disk with stubs never acknowledges it: it
        // first needs a snapshot, possibly of entries that cannot be committed without it.
        let held = |node| {
            // A voter that is only in the new half of a joint configuration has not proved itself
            // yet.
            let voted = match before.outgoing() {
                [] => before.is_voter(node),
                old => has(old, node),
            };
            voted && !before.is_witness(node)
        };
        let (seated, _) = self.markers.history.newest();
        let answers = |node: &NodeId| {
            let gains = after.is_voter(*node) && !after.is_witness(*node) && !held(*node);
            let fit = |peer: &Peer| {
                let knows = before.is_member(*node) && !before.is_witness(*node);
                // A voter that became a data member under this leader may still lack the data.
                let counts = after.is_witness(*node) || peer.progress.matched >= peer.counts_from;
                counts
                    && self.can_peer_vote(peer)
                    && (!gains || knows && peer.progress.matched >= seated)
            };
            let heard = |peer: &Peer| self.replied_recently(peer) && fit(peer);
            *node == self.hard.node || self.peer(*node).is_some_and(heard)
        };
        // With `witness_after_data_copy`, witnesses receive no entries while no second data voter
        // is available, so they do not help to form a quorum.
        let halves = [after.voters(), after.outgoing()];
        let copies = |node: &&NodeId| !after.is_witness(**node) && **node != self.hard.node;
        let mut others = halves.into_iter().flatten().filter(copies).peekable();
        let starved =
            self.options.witness_after_data_copy && others.peek().is_some() && !others.any(answers);
        let doubtful = |peer: &Peer| self.may_lack_vote(peer) || peer.silence.is_silent();
        let mute = |node: &NodeId| self.peer(*node).is_some_and(doubtful);
        let helps =
            |node: &NodeId| answers(node) && !mute(node) && !(starved && after.is_witness(*node));
        // A joint configuration keeps all data copies, so check the configuration that follows it.
        let last = leave(after);
        let drops = drops_data(before, last.as_ref().unwrap_or(after));
        if !after.is_joint() && !drops {
            let mut gone = before.voters().iter().filter(|node| !has(after.voters(), **node));
            let come = after.voters().iter().any(|node| !has(before.voters(), *node));
            match gone.next() {
                None if !come => return Ok(()),
                Some(node) if !come && !answers(node) && self.can_elect(after) => return Ok(()),
                _ => {}
            }
        }
        for half in halves {
            let responsive = half.iter().filter(|node| helps(node)).count();
            let needed = (half.len() / 2).saturating_add(1);
            if !half.is_empty() && responsive < needed {
                return Err(ChangeError::WouldBreakQuorum { responsive, needed });
            }
        }
        if drops {
            // The change can commit only when enough of the remaining data voters store the log.
            let holds = |node: &&NodeId| !after.is_witness(**node);
            let data = after.voters().iter().filter(holds).count();
            // A voter that has not acknowledged the newest configuration may lack data, and the
            // snapshot that it needs could cover entries that cannot be committed without it.
            let sits = |node: &&NodeId| {
                let peer = self.peer(**node);
                answers(node) && peer.is_none_or(|peer| peer.progress.matched >= seated)
            };
            let responsive = after.voters().iter().filter(holds).filter(sits).count();
            let needed = data_copies_needed(after.voters().len(), data);
            if responsive < needed {
                return Err(ChangeError::WouldBreakQuorum { responsive, needed });
            }
        }
        Ok(())
    }

    /// Returns whether a majority of the voters of `configuration` are known to be able to vote. A
    /// voter that was promoted early cannot vote until a leader has caught it up, so a group that
    /// depends on its vote may never elect that leader.
    fn can_elect(&self, configuration: &Configuration) -> bool {
        let voters = configuration.voters();
        let votes =
            |node: &&NodeId| !self.peer(**node).is_some_and(|peer| self.may_lack_vote(peer));
        voters.iter().filter(votes).count() > voters.len() / 2
    }

    /// Returns whether every quorum of the active configuration includes a data voter that has
    /// durably stored `index`. Valid only on a leader.
    pub(crate) fn data_quorums_hold(&self, index: LogIndex) -> bool {
        let configuration = &self.configuration;
        let holds = |node: &NodeId| {
            if *node == self.hard.node {
                return self.writes.durable() >= index;
            }
            self.peer(*node).is_some_and(|peer| peer.counted_match() >= index)
        };
        [configuration.voters(), configuration.outgoing()].into_iter().all(|half| {
            let data = half.iter().filter(|node| !configuration.is_witness(**node));
            let needed = data_copies_needed(half.len(), data.clone().count());
            half.is_empty() || data.filter(|node| holds(node)).count() >= needed
        })
    }
}
