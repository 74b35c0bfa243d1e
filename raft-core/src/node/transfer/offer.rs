//! Transfers that a leader starts on its own, because it is unhealthy or should not lead.

use crate::{
    node::Node,
    peer::Peer,
    requests::leadership::TransferRequest,
    role::state::RoleState,
    types::{LogIndex, NodeId},
    watchdog::Stalls,
};

impl Node {
    /// Transfers leadership to a better leader if this one is stalled, replays its log for too
    /// long, blocks a skip, has priority 0 or may no longer lead. While no voter is ready this node
    /// keeps leading, because a lagging voter can neither win an election nor catch up without a leader.
    pub(crate) fn offer_leadership(&mut self) {
        let can_serve = self.can_serve();
        if !can_serve {
            self.limit_offer_pause();
        }

        let RoleState::Leader(leader) = &self.role else { return };
        let should_lead = self.options.priority > 0 && self.options.can_lead;
        let wants_successor = !should_lead
            || !can_serve
            || self.overdue_replay().is_some()
            || self.overdue_skip().is_some();
        if !wants_successor || !leader.transfers.may_offer(self.now) {
            return;
        }

        let Some(to) = self.offer_target() else {
            // Peers that declined earlier may accept by now.
            self.forget_declined_transfers();
            return;
        };

        let again_at = self.now.plus(self.stall_timeout());
        if let RoleState::Leader(leader) = &mut self.role {
            leader.transfers.allow_offer_at(again_at);
        }
        if self.stalls().store {
            self.watchdog.note_offer();
        }
        self.begin_transfer(to, None);
    }

    /// Limits the pause between the offers of a leader that cannot serve to the base stall timeout. A slow
    /// disk extends the pause so that proposals get through, but such a leader rejects them anyway.
    fn limit_offer_pause(&mut self) {
        let latest = self.now.plus(self.default_stall_timeout());
        if let RoleState::Leader(leader) = &mut self.role {
            leader.transfers.limit_offer_pause(latest);
        }
    }

    /// Returns the last entry of earlier terms, if this leader has not applied it within a stall
    /// timeout. Such a leader answers no request, although its state machine is not stalled.
    fn overdue_replay(&self) -> Option<LogIndex> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let end = leader.opening.prev();

        (self.machine.applied() < end && self.is_overdue()).then_some(end)
    }

    /// Returns the target of a skip that this leader has not committed within a stall timeout, if its
    /// snapshot contains that entry. It cannot catch up a follower that needs a snapshot.
    fn overdue_skip(&self) -> Option<LogIndex> {
        let target = self.skips.uncommitted_across(self.snapshots.newest_index(), self.commit)?;
        self.is_overdue().then_some(target)
    }

    /// Returns whether this leader has had enough time to finish the work of earlier terms.
    pub(crate) fn is_overdue(&self) -> bool {
        self.now.since(self.role_since) >= self.stall_timeout()
    }

    /// Returns a better leader, if there is one and a transfer to it can start now.
    fn offer_target(&self) -> Option<NodeId> {
        let to = self.better_leader()?;
        self.check_transfer(TransferRequest { to: Some(to), replace: false }).ok()
    }

    /// Makes the peers that have declined a transfer eligible as targets again.
    pub(super) fn forget_declined_transfers(&mut self) {
        for peer in &mut self.peers {
            peer.declined_transfer = false;
        }
    }

    /// Handles the refusal of a transfer that this leader started itself.
    ///
    /// If the leader cannot serve or may no longer lead, it tries the next candidate immediately.
    /// If there is none, an unhealthy or barred leader may step down and stay out of elections for a
    /// long time, because nodes with priority 0 campaign only after a period without a leader.
    pub(crate) fn on_offer_declined(&mut self) {
        let gives_way = self.should_give_way_when_full();
        let broken = self.is_broken();
        if !broken && !gives_way && self.options.can_lead {
            if self.overdue_replay().is_some() && self.better_leader().is_some() {
                self.end_offer_pause();
            }
            return;
        }

        let declined = |peer: &Peer| self.is_ready_but_declined(peer);
        let all_declined = self.peers.iter().filter(|peer| peer.seat.may_lead()).all(declined);
        // A node that never campaigns again must leave a voter behind that can win.
        let recoverable = self.options.can_lead || self.peers.iter().any(declined);

        // Voters with full storage could otherwise pass leadership among themselves forever.
        let was_elected_full = self.watchdog.was_full_before(self.role_since);

        if self.better_leader().is_some() && !(gives_way && was_elected_full) {
            self.end_offer_pause();
        } else if (broken && recoverable) || gives_way || all_declined {
            if gives_way {
                self.watchdog.note_step_down();
            }
            self.step_down();
            self.election
                .stay_out_until(self.now.plus(self.default_stall_timeout().saturating_mul(2)));
        }
    }

    /// Returns whether this leader should give up on a target that did not catch up in time. Waiting
    /// for that target would keep a broken leader from stepping down for a voter that has declined.
    pub(super) fn gives_up_on_lagging_target(&self) -> bool {
        let has_fallback = self.peers.iter().any(|peer| self.is_ready_but_declined(peer));
        // That voter may never campaign, so this node must be able to win again.
        let can_return = self.options.can_lead && !self.stalls().disk;

        has_fallback && can_return && self.is_broken()
    }

    /// Returns whether `peer` has declined a transfer and could be elected later. A target that timed
    /// out counts as having declined, but may have crashed.
    pub(super) fn is_ready_but_declined(&self, peer: &Peer) -> bool {
        peer.declined_transfer && self.check_target(peer).is_ok()
    }

    /// Returns whether this node's disk or state machine is stalled, or its state machine has failed.
    pub(super) fn is_broken(&self) -> bool {
        let Stalls { disk, machine, .. } = self.stalls();
        disk || machine || self.machine.has_failed()
    }

    /// Allows the next offer of leadership immediately.
    pub(crate) const fn end_offer_pause(&mut self) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.transfers.allow_offer_at(self.now);
        }
    }

    /// Returns whether `peer` has applied an entry of this leader's term, or has never reported an
    /// applied index, as at protocol level 0. Any other peer may have a failed state machine.
    fn may_be_applying(&self, peer: &Peer) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };

        peer.applied >= leader.opening || peer.highest_applied() == LogIndex::ZERO
    }

    /// Returns the most up-to-date member that is ready to lead and does not share this leader's
    /// problem.
    fn better_leader(&self) -> Option<NodeId> {
        // The target may be as unfit as this node. Ties go to the next higher id, so that two such
        // nodes do not pass leadership back and forth.
        let rotates = !self.can_serve();
        let rank = |peer: &&Peer| {
            let is_next = rotates && peer.id > self.hard.node;
            (peer.progress.matched, peer.applied, is_next)
        };

        let is_ready = |peer: &&Peer| {
            !peer.declined_transfer && self.is_healthier(peer) && self.check_target(peer).is_ok()
        };
        self.peers.iter().rev().filter(is_ready).max_by_key(rank).map(|peer| peer.id)
    }

    /// Returns whether `peer` is free of the problem for which this leader seeks a successor.
    fn is_healthier(&self, peer: &Peer) -> bool {
        if !self.options.can_lead {
            return true;
        }

        if let Some(failure) = self.machine.failure() {
            // A peer that has applied the entry would stop as soon as it had committed the skip.
            if self.skips.is_pending_for(failure.index, self.commit) {
                return false;
            }
            return peer.applied >= failure.index || self.is_worth_trying(peer);
        }

        let stalls = self.stalls();
        let overtaken = self.watchdog.overtaken(self.now, self.default_stall_timeout());
        if stalls.disk {
            return overtaken.disk && peer.progress.matched > self.writes.durable();
        }
        if stalls.machine {
            let has_applied_more = overtaken.machine && peer.applied > self.machine.applied();
            return has_applied_more || self.is_worth_trying(peer);
        }

        let is_preferred = self.options.priority == 0 && self.may_be_applying(peer);
        let has_replayed = self.overdue_replay().is_some_and(|end| peer.applied >= end);
        let can_skip = self.overdue_skip().is_some_and(|target| peer.highest_applied() < target);
        stalls.store || is_preferred || has_replayed || can_skip
    }

    /// Returns whether to offer leadership to `peer` without knowing that its state machine works.
    ///
    /// At protocol level 0, peers report no applied index, so any of them is worth trying. Each
    /// leader first serves for a full stall timeout, or an entry that no state machine can apply
    /// would make leadership rotate constantly.
    fn is_worth_trying(&self, peer: &Peer) -> bool {
        self.is_overdue() && peer.highest_applied() == LogIndex::ZERO
    }
}
