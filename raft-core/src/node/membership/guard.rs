//! Who answers, who is caught up, and whether enough would be left.
//!
//! A group that votes a living member out, or a dead one in, may find itself without a majority and
//! unable even to undo it. So before a configuration is appended, the voters that answered lately
//! are counted against it. Thesis §4.2.1.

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
    /// Whether the peer answered this leader within `check_quorum_ns`.
    pub(crate) fn replied_recently(&self, peer: &Peer) -> bool {
        peer.heard_at.get().is_some_and(|at| self.now.since(at) < self.options.quorum_period())
    }

    /// Whether a peer may vote as soon as it is asked. One that was brought a snapshot says that it
    /// has run nothing until it is level, and knows so from an entry of this term. So does each that
    /// speaks level 0: it is believed when it holds such an entry above any snapshot.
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

    /// Whether a peer holds all there is and cannot show that it may vote: an idle group has no entry above
    /// the snapshot that it was brought, and level 0 has no other word for it.
    pub(crate) fn needs_an_entry(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let last = self.log.last_index();
        // Others say it as soon as their machines have done anything.
        let long = self.now.since(leader.in_force_since) > self.default_stall_timeout();
        let idle = self.commit == last && peer.progress.matched == last && last.0 < NUMBER_MAX;
        long && idle && !self.can_peer_vote(peer) && self.replied_recently(peer)
    }

    /// How close to this leader a peer is.
    pub(crate) fn readiness(&self, peer: &Peer) -> Readiness {
        let supply = &peer.progress.supply;
        if supply.emptied && supply.held == peer.incarnation {
            return Readiness::Emptied;
        }
        if !self.replied_recently(peer) || peer.silence.is_silent() {
            return Readiness::Unheard;
        }
        // Measured by what those that vote already have done: over a long way a busy group has more
        // than the limit on its way to all of them.
        let short_of = |done: u64| LogIndex(done.saturating_sub(self.options.ready_lag_max));
        let needed = short_of(self.commit.0);
        let (matched, applied) = (peer.progress.matched, peer.applied);
        // Level 0 has no word for how far a machine is.
        let needs_applied = match self.options.level {
            0 => LogIndex::ZERO,
            _ => short_of(self.reached(self.machine.applied.0, |voter| voter.most_applied().0)),
        };
        // Only by the configuration that made it a member does it know whether what it holds is
        // data, or stubs of a time as a witness.
        let (seated, _) = self.markers.history.newest();
        if matched >= needed.max(seated) && applied >= needs_applied && self.can_peer_vote(peer) {
            Readiness::Ready
        } else {
            Readiness::Lagging { matched, applied, needed: needed.max(seated) }
        }
    }

    /// How close to this leader the member `peer` is; `None` if this node does not lead or knows no
    /// such member.
    #[must_use]
    pub fn peer_readiness(&self, peer: NodeId) -> Option<Readiness> {
        let peer = self.peer(peer).filter(|peer| peer.seat.is_member())?;
        (self.role() == Role::Leader).then(|| self.readiness(peer))
    }

    /// Whether enough voters of `after` answer. Taking away the vote of one that does not is always
    /// right: it makes a quorum easier to find.
    pub(crate) fn check_quorum_after(
        &self,
        before: &Configuration,
        after: &Configuration,
    ) -> Result<(), ChangeError> {
        // Who is to vote with data, and did not, counts as answering only if it is a member that
        // has acknowledged its seat. A disk with stubs never does: it needs a snapshot first,
        // perhaps of what could not be committed without it.
        let held = |node| {
            // Who only came with the new half of a joint configuration is still to show it.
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
                // Who has the vote already, but got it in this leadership, may still be without
                // data.
                let counts = after.is_witness(*node) || peer.progress.matched >= peer.counts_from;
                counts
                    && self.can_peer_vote(peer)
                    && (!gains || knows && peer.progress.matched >= seated)
            };
            let heard = |peer: &Peer| self.replied_recently(peer) && fit(peer);
            *node == self.hard.node || self.peer(*node).is_some_and(heard)
        };
        // Witnesses that wait for another copy of the data get nothing, and so are no help, while
        // nobody can hold one.
        let halves = [after.voters(), after.outgoing()];
        let copies = |node: &&NodeId| !after.is_witness(**node) && **node != self.hard.node;
        let mut others = halves.into_iter().flatten().filter(copies).peekable();
        let starved =
            self.options.witness_after_data_copy && others.peek().is_some() && !others.any(answers);
        let doubtful = |peer: &Peer| self.may_lack_vote(peer) || peer.silence.is_silent();
        let mute = |node: &NodeId| self.peer(*node).is_some_and(doubtful);
        let helps =
            |node: &NodeId| answers(node) && !mute(node) && !(starved && after.is_witness(*node));
        // A joint configuration keeps all data; what it is left for may not.
        let last = leave(after);
        let drops = drops_data(before, last.as_ref().unwrap_or(after));
        if !after.is_joint() && !drops {
            let mut gone = before.voters().iter().filter(|node| !has(after.voters(), **node));
            let come = after.voters().iter().any(|node| !has(before.voters(), *node));
            match gone.next() {
                None if !come => return Ok(()),
                Some(node) if !come && !answers(node) => return Ok(()),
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
            // Who is to drop its data does so when enough of the others hold it.
            let holds = |node: &&NodeId| !after.is_witness(**node);
            let data = after.voters().iter().filter(holds).count();
            // One that has not acknowledged its seat may lack data, and the snapshot it needs could
            // be of what is not committed without it.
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

    /// Whether each quorum of the configuration in force has a data voter that holds `index`
    /// durably. Leaders only.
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
