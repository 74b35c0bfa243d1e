//! Rounds of heartbeats: who still answers, and what that proves.
//!
//! Every append carries the newest round number. A quorum of answers to round r proves that this
//! node still led when round r began: that confirms reads, and without it a leader steps down. A
//! peer that does not answer is only probed. Thesis §3.4 (heartbeats), §6.2 (check-quorum), §6.4
//! (reads).

use crate::{
    error::Rejected,
    input::Changed,
    node::Node,
    note::Note,
    peer::{Peer, progress::ProgressState},
    role::state::RoleState,
    types::{NodeId, Role},
};

/// Rounds begun and not yet answered by a quorum whose time is remembered. Of more, the newest
/// takes the place of the one before it: an answer to that one counts from an older time, which is
/// safe. Every round has its own number, so a read is never kept waiting for room.
const OPEN_ROUNDS_MAX: usize = 64;

impl Node {
    /// What time alone makes a leader do.
    pub(crate) fn on_leader_tick(&mut self) {
        if self.check_quorum() {
            return;
        }
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.notice_at.is_some_and(|at| self.now >= at) {
            leader.notice_at = None;
            leader.notice_due = true;
        }
        if self.now >= leader.heartbeat_at {
            leader.heartbeat_at = self.now.plus(self.options.heartbeat_ns);
            self.detect_silent_peers();
            self.watch_for_stalls();
            self.throttle_for_catch_up();
            self.offer_leadership();
            self.settle_promise();
            // What was lost is sent again with the heartbeat: a probe may repeat.
            for peer in &mut self.peers {
                peer.progress.probing = false;
            }
            self.note_caught_up();
            self.begin_round();
        }
    }

    /// Begins a round. `None` if this node does not lead.
    pub(crate) fn begin_round(&mut self) -> Option<u64> {
        let RoleState::Leader(leader) = &mut self.role else { return None };
        for peer in &mut self.peers {
            // Who has answered everything is asked anew, and has its time from now on.
            if peer.progress.acked_round >= leader.round {
                peer.silence.since = self.now;
            }
        }
        if leader.open_rounds.len() >= OPEN_ROUNDS_MAX {
            leader.open_rounds.pop_back();
        }
        leader.round = leader.round.saturating_add(1);
        if self.clock_back {
            leader.lease_from = leader.round;
        }
        leader.open_rounds.push_back((leader.round, self.now));
        let round = leader.round;
        if self.peers.iter().any(|peer| peer.progress.state == ProgressState::Snapshot) {
            self.snapshots.supply_due = true;
            self.leave_fast_path();
        }
        self.update_quorum_round();
        Some(round)
    }

    /// A peer answered `round`; the caller has checked that it was begun.
    pub(crate) fn on_round_ack(&mut self, from: NodeId, round: u64) {
        let Some(peer) = self.peer_mut(from) else { return };
        if round > peer.progress.acked_round {
            peer.progress.acked_round = round;
            let left = *peer.departing;
            if left.is_some_and(|l| round > l.decided_round && peer.progress.matched >= l.index) {
                // It holds the removal and knows that it is decided.
                peer.departing.clear();
            }
            self.update_quorum_round();
        }
    }

    /// Takes over what a quorum of the configuration in force has answered by now.
    pub(crate) fn update_quorum_round(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let newest = leader.round;
        let answered = |peer: &Peer| peer.progress.acked_round;
        let Some(reached) = self.reached_above(leader.quorum_round, newest, answered) else {
            return;
        };
        let period = self.options.quorum_period();
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        debug_assert!(reached <= leader.round, "a quorum acknowledges only rounds that have begun");
        leader.quorum_round = reached;
        while let Some((round, began)) = leader.open_rounds.front().copied() {
            if round > reached {
                break;
            }
            leader.clock.advance(now, leader.contact, period);
            leader.contact = leader.contact.max(began);
            leader.clock.on_contact(leader.contact);
            leader.open_rounds.pop_front();
        }
        // Nobody else has committed anything since; what earlier leaders had stands below our opening.
        let (contact, committed) = (leader.contact, self.commit.max(leader.opening));
        self.heard.knows(contact, committed, self.machine.applied);
    }

    /// Steps down if no quorum answered for too long. Returns whether it did.
    pub(crate) fn check_quorum(&mut self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let silent_at = leader.silent_at(self.options.quorum_period());
        if !self.options.check_quorum || self.now < silent_at {
            return false;
        }
        self.note(Note::QuorumLost { term: self.hard.term });
        self.become_follower(self.hard.term, None);
        true
    }

    /// The transport knows that a peer cannot be reached.
    pub(crate) fn on_unreachable(&mut self, peer: NodeId) -> Result<(), Rejected> {
        let leads = self.role() == Role::Leader;
        let Some(peer) = self.peer_mut(peer) else { return Err(Rejected::UnknownSender) };
        if leads {
            give_up(peer);
            self.changed(Changed::PROGRESS);
        }
        Ok(())
    }

    /// A heartbeat is due: who has not answered for too long is only probed from now on.
    pub(crate) fn detect_silent_peers(&mut self) {
        let (now, patience) = (self.now, self.options.request_timeout());
        // Who hears us and cannot be heard must not time out: one heartbeat less than the shortest
        // election timeout is the longest distance.
        let beats = self.options.election_min_ns.checked_div(self.options.heartbeat_ns);
        let furthest = beats.unwrap_or(1).saturating_sub(1).max(1);
        let furthest = u16::try_from(furthest).unwrap_or(u16::MAX);
        let RoleState::Leader(leader) = &self.role else { return };
        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            let asked = peer.progress.acked_round < leader.round;
            if asked && now.since(peer.silence.since) >= patience {
                // What is on its way may still arrive, over a thin line: nothing is sent again before
                // the peer says that it lacks something.
                peer.silence.fall_silent();
            }
            if peer.silence.is_silent() {
                peer.silence.on_heartbeat(furthest);
            }
        }
    }

    /// A peer has said something: if it was silent it is probed at once.
    pub(crate) fn on_sign_of_life(&mut self, from: NodeId) {
        if self.role() == Role::Leader
            && let Some(peer) = self.peer_mut(from)
            && peer.silence.is_silent()
        {
            peer.silence.due = true;
            peer.progress.probing = false;
        }
    }
}

/// The line to the peer is broken: what was on its way is lost.
fn give_up(peer: &mut Peer) {
    peer.silence.fall_silent();
    if peer.progress.state == ProgressState::Replicate {
        let next = peer.progress.matched.next();
        peer.progress.become_probe(next);
    }
}
