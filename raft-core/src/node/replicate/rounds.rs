//! Heartbeat rounds and detection of unresponsive peers (thesis §3.4, §6.2, §6.4).
//!
//! Every append carries the latest round number. When a quorum has acknowledged round `r`, this
//! node was still the leader when `r` started. That confirms linearizable reads, and a leader that
//! lacks such confirmation for too long steps down. A peer that stops responding is only probed.

use crate::{
    error::Rejected,
    input::Changed,
    node::Node,
    note::Note,
    peer::{Peer, progress::ProgressState},
    role::state::RoleState,
    types::{NodeId, Role},
};

impl Node {
    /// Runs the leader's timers: check-quorum, commit notification and heartbeat.
    pub(crate) fn on_leader_tick(&mut self) {
        if self.check_quorum() {
            return;
        }

        let interval_ns = self.heartbeat_interval_ns();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.notice.on_tick(self.now);

        if self.now >= leader.heartbeat_at {
            leader.heartbeat_at = self.now.plus(interval_ns);
            self.detect_silent_peers();
            self.watch_for_stalls();
            self.throttle_for_catch_up();
            self.offer_leadership();
            self.settle_promise();

            // Allow a new probe with each heartbeat, in case the previous one was lost.
            for peer in &mut self.peers {
                peer.progress.probing = false;
            }
            self.note_peer_progress();
            self.schedule_removal_notices();
            self.offer_disks();
            self.begin_round();
        }
    }

    /// Starts a heartbeat round and returns its number, or `None` if this node is not the leader.
    pub(crate) fn begin_round(&mut self) -> Option<u64> {
        let RoleState::Leader(leader) = &mut self.role else { return None };
        for peer in &mut self.peers {
            // A peer that has acknowledged all earlier rounds gets a fresh response timeout.
            if peer.progress.acked_round >= leader.rounds.latest() {
                peer.silence.restart_timeout(self.now);
            }
        }

        let round = leader.rounds.begin(self.now, self.clock_back);

        if self.peers.iter().any(Peer::needs_snapshot) {
            self.snapshots.recheck_peers();
            self.leave_fast_path();
        }
        self.update_quorum_round();
        Some(round)
    }

    /// Records that peer `from` acknowledged `round`. The caller must have checked that the round
    /// exists.
    pub(crate) fn on_round_ack(&mut self, from: NodeId, round: u64) {
        let Some(peer) = self.peer_mut(from) else { return };
        if round > peer.progress.acked_round {
            peer.progress.acked_round = round;
            if let Some(departure) = peer.removal.departure
                && departure.is_confirmed_by(round, peer.progress.matched)
            {
                // The removed peer has its removal entry and knows that it is committed, so stop
                // sending to it.
                peer.removal.clear();
            }
            self.update_quorum_round();
        }
    }

    /// Updates the latest round acknowledged by a quorum of the active configuration, and the time
    /// of last quorum contact.
    pub(crate) fn update_quorum_round(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let newest = leader.rounds.latest();
        let acked_round = |peer: &Peer| peer.progress.acked_round;
        let Some(reached) = self.reached_above(leader.rounds.confirmed(), newest, acked_round)
        else {
            return;
        };

        let period = self.options.quorum_period();
        let now = self.now;
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.rounds.confirm(reached, &mut leader.clock, now, period);

        // No other leader had committed anything when that round began, and everything that earlier
        // leaders committed precedes this leader's first entry.
        let contact = leader.rounds.contact();
        let committed = self.commit.max(leader.opening);
        self.heard.record_sample(contact, committed, self.machine.applied());
    }

    /// Steps down if check-quorum is enabled and no quorum has responded within its period. Returns
    /// whether it did.
    pub(crate) fn check_quorum(&mut self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let quorum_deadline = leader.rounds.quorum_deadline(self.options.quorum_period());
        if !self.options.check_quorum || self.now < quorum_deadline {
            return false;
        }

        self.note(Note::QuorumLost { term: self.hard.term });
        self.become_follower(self.hard.term, None);
        true
    }

    /// Handles the transport's report that `peer` is unreachable.
    pub(crate) fn on_unreachable(&mut self, peer: NodeId) -> Result<(), Rejected> {
        let is_leader = self.role() == Role::Leader;
        let Some(peer) = self.peer_mut(peer) else { return Err(Rejected::UnknownSender) };
        if is_leader {
            mark_unreachable(peer);
            self.changed(Changed::PROGRESS);
        }
        Ok(())
    }

    /// At a heartbeat, marks each member that has not responded within `request_timeout_ns` as
    /// unresponsive, so that it is only probed.
    pub(crate) fn detect_silent_peers(&mut self) {
        let now = self.now;
        let timeout_ns = self.options.request_timeout();

        // A peer that receives messages but whose replies are lost must not time out. Probes are
        // therefore at most one heartbeat less than the minimum election timeout apart.
        let heartbeats = self.followers_election_min_ns().checked_div(self.heartbeat_interval_ns());
        let interval_max = heartbeats.unwrap_or(1).saturating_sub(1).max(1);
        let interval_max = u16::try_from(interval_max).unwrap_or(u16::MAX);

        let RoleState::Leader(leader) = &self.role else { return };
        for peer in self.peers.iter_mut().filter(|peer| peer.seat.is_member()) {
            let awaits_reply = peer.progress.acked_round < leader.rounds.latest();
            if awaits_reply && peer.silence.has_lasted(now, timeout_ns) {
                // Appends in flight may still arrive over a slow link, so resend nothing until the
                // peer reports a gap.
                peer.silence.mark_silent();
            }
            if peer.silence.is_silent() {
                peer.silence.on_heartbeat(interval_max);
            }
        }
    }

    /// Schedules an immediate probe of an unresponsive peer from which a message has arrived.
    pub(crate) fn probe_if_silent(&mut self, from: NodeId) {
        if self.role() == Role::Leader
            && let Some(peer) = self.peer_mut(from)
            && peer.silence.is_silent()
        {
            peer.silence.probe_now();
            peer.progress.probing = false;
        }
    }
}

/// Marks `peer` as unreachable, treating all appends in flight as lost.
fn mark_unreachable(peer: &mut Peer) {
    peer.silence.mark_silent();
    if peer.progress.state == ProgressState::Replicate {
        let next = peer.progress.matched.next();
        peer.progress.become_probe(next);
    }
}
