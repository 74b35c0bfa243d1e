//! Completion of multi-step membership changes (thesis §4.2.1, §4.3).
//!
//! The leader promotes a learner once it has caught up, leaves a joint configuration once that is
//! committed, and reports a change as finished when its last entry is committed. The need to leave
//! a joint configuration is derived from the log, so a new leader continues one that it inherits.

use crate::{
    error::{HaltReason, OperationFailure, UnknownReason},
    membership::{
        change::{ChangeError, ConfigAction},
        configuration::Configuration,
        guard::{Readiness, reverts_to_witness},
        pending::{OpenChange, Stage},
        plan::{NextStep, leave, plan},
    },
    node::Node,
    role::state::RoleState,
    types::{Instant, LogIndex, Role, earliest},
};

impl Node {
    /// Performs the next step of any membership change: leaving a joint configuration, or promoting
    /// a learner that has caught up.
    pub(crate) fn settle_changes(&mut self) {
        self.settle_data_gate();
        if self.changes.open.is_empty() && !self.configuration.is_joint() {
            return;
        }

        let RoleState::Leader(leader) = &self.role else { return };
        // Append nothing during a leadership transfer, because the target needs the log to stay
        // unchanged.
        if leader.transfer.is_some() || self.commit < leader.opening || self.leads_as_witness() {
            return;
        }
        if self.markers.history.newest().index > self.commit || !self.markers.settings.is_empty() {
            return;
        }

        if self.configuration.is_joint() {
            self.leave_joint();
        } else {
            self.promote_ready();
        }
    }

    /// Leaves a committed joint configuration, unless it waits for an explicit `LeaveJoint`.
    ///
    /// The appended configuration is not joint, so this happens only once (etcd #12582). The leader
    /// waits until the new voters can commit on their own. Until then both halves commit, and a new
    /// voter that lacks data can be sent what they have committed.
    fn leave_joint(&mut self) {
        if self.configuration.parts().explicit_leave {
            return;
        }

        if let Some(after) = leave(&self.configuration)
            && self.check_quorum_after(&self.configuration, &after).is_ok()
        {
            // If the log has no room now, a later pass retries.
            let _no_room = self.append_configuration(&after);
        }
    }

    /// Promotes the first learner that is waiting for promotion and has caught up. Only one is
    /// promoted, because its configuration must be committed before the next change (Redpanda
    /// #17675).
    fn promote_ready(&mut self) {
        let mut at = 0_usize;
        while let Some(change) = self.changes.open.get(at) {
            let Stage::Learner(node, _) = change.stage else {
                at = at.saturating_add(1);
                continue;
            };

            let action = ConfigAction::Promote { node, if_ready: true };
            let incarnation_of = |node| self.known_incarnation(node);
            let after = match plan(&self.configuration, &action, self.hard.node, &incarnation_of) {
                Ok(NextStep::Once(after)) => after,
                // Another change has already promoted this node.
                Ok(_) => {
                    self.end_change(at, Ok(self.markers.history.newest().index));
                    continue;
                }
                // The learner has not responded yet, so its incarnation is unknown.
                Err(ChangeError::LifeUnknown(_)) => {
                    at = at.saturating_add(1);
                    continue;
                }
                Err(_) => {
                    self.end_change(at, Err(OperationFailure::Overruled));
                    continue;
                }
            };

            if self.peer(node).is_some_and(|peer| self.readiness(peer) == Readiness::Emptied) {
                self.end_change(at, Err(OperationFailure::Emptied));
                continue;
            }

            let ready =
                self.peer(node).is_some_and(|peer| self.readiness(peer) == Readiness::Ready)
                    && self.check_quorum_after(&self.configuration, &after).is_ok();
            if ready && let Ok(position) = self.append_configuration(&after) {
                if let Some(change) = self.changes.open.get_mut(at) {
                    change.stage = Stage::Last(position);
                }
                return;
            }
            if !ready && self.peer(node).is_some_and(|peer| self.needs_an_entry(peer)) {
                self.append_noop();
                return;
            }
            at = at.saturating_add(1);
        }
    }

    /// Ends the pending changes whose outcome the new commit index decides.
    pub(crate) fn changes_committed(&mut self) {
        let mut at = 0_usize;
        while let Some(change) = self.changes.open.get(at) {
            match self.change_outcome(change) {
                Some(result) => self.end_change(at, result),
                None => at = at.saturating_add(1),
            }
        }
    }

    /// Returns the result of `change`, or `None` if the committed log does not decide it yet.
    fn change_outcome(&self, change: &OpenChange) -> Option<Result<LogIndex, OperationFailure>> {
        let entry = change.stage.entry();
        if entry.index > self.commit {
            return self.is_superseded(entry).then_some(Err(OperationFailure::Superseded));
        }

        match self.log.term_at(entry.index) {
            Some(term) if term == entry.term => {}
            Some(_) => return Some(Err(OperationFailure::Superseded)),
            // The entry was compacted while this node has led without interruption, so it must
            // have been this node's entry.
            None if change.expires.is_none() => {}
            // A snapshot replaced the entry, so the node cannot tell which entry was committed.
            None => return Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost))),
        }

        match change.stage {
            Stage::Last(_) if self.was_reverted(entry.index) => {
                Some(Err(OperationFailure::Overruled))
            }
            Stage::Last(_) => Some(Ok(entry.index)),
            Stage::Joint(_) => {
                let next = self.markers.history.first_above(entry.index);
                let index = next.filter(|index| *index <= self.commit)?;
                let completed = self.joint_change_completed(entry.index, index);
                Some(if completed { Ok(index) } else { Err(OperationFailure::Overruled) })
            }
            Stage::Learner(..) => None,
        }
    }

    /// Returns whether the configuration at `next` completed the joint configuration at `joint`, as
    /// opposed to reverting it.
    fn joint_change_completed(&self, joint: LogIndex, next: LogIndex) -> bool {
        let history = &self.markers.history;
        let entry = history.at(joint);
        // If the joint configuration has already been dropped from the history, treat it as
        // completed.
        entry.index != joint
            || history.at(next).configuration.voters() == entry.configuration.voters()
    }

    /// Returns whether the configuration at `index` was reverted by the next one, which is also
    /// committed.
    fn was_reverted(&self, index: LogIndex) -> bool {
        let history = &self.markers.history;
        let entry = history.at(index);
        let next = history.first_above(index).filter(|next| *next <= self.commit);
        let is_revert = |next: LogIndex| {
            reverts_to_witness(&entry.configuration, &history.at(next).configuration)
        };
        entry.index == index && next.is_some_and(is_revert)
    }

    /// Ends the pending promotions that the accepted `action` contradicts, because the later request
    /// wins. `before` is the configuration that preceded the action.
    pub(crate) fn overrule_promotions(&mut self, before: &Configuration, action: &ConfigAction) {
        let mut at = 0_usize;
        while let Some(change) = self.changes.open.get(at) {
            match change.stage {
                Stage::Learner(node, _) if action.denies_vote_to(node) => {
                    self.end_change(at, Err(OperationFailure::Overruled));
                }
                // The learner was asked for with data and is now a witness, or the reverse.
                Stage::Learner(node, _)
                    if before.is_member(node)
                        && !before.is_voter(node)
                        && before.is_witness(node) != self.configuration.is_witness(node) =>
                {
                    self.end_change(at, Err(OperationFailure::Overruled));
                }
                _ => at = at.saturating_add(1),
            }
        }
    }

    fn end_change(&mut self, at: usize, result: Result<LogIndex, OperationFailure>) {
        if at < self.changes.open.len() {
            let change = self.changes.open.remove(at);
            self.end_operation(change.ticket, result);
        }
    }

    /// Returns the earliest time at which a change from a lost leadership expires, or at which the
    /// leader stops sending to a removed peer.
    pub(crate) fn change_deadline(&self) -> Option<Instant> {
        let changes = self.changes.open.iter().filter_map(|change| change.expires).min();
        if self.role() != Role::Leader {
            return changes;
        }

        let departures =
            self.peers.iter().filter_map(|peer| Some(peer.removal.departure?.until)).min();
        earliest(changes, departures)
    }

    pub(crate) fn on_change_tick(&mut self) {
        let now = self.now;
        let lost = OperationFailure::Unknown(UnknownReason::LeadershipLost);
        while let Some(at) =
            self.changes.open.iter().position(|change| change.expires.is_some_and(|at| now >= at))
        {
            self.end_change(at, Err(lost));
        }

        self.expire_departures();
    }

    /// Updates the pending changes when this node loses leadership or halts.
    ///
    /// A change whose entry is in the log may still be committed by another leader, so it stays
    /// pending until then or until a timeout. A pending promotion ends immediately, because no
    /// other leader knows about it. On a halt, all changes end.
    pub(crate) fn change_leadership_ends(&mut self) {
        for peer in &mut self.peers {
            peer.end_departure();
        }

        let reason = match *self.halted {
            Some(HaltReason::Shutdown) => Some(UnknownReason::Shutdown),
            Some(_) => Some(UnknownReason::Halted),
            None => None,
        };

        let expires = self.now.plus(self.options.pending_after_loss());
        let mut at = 0_usize;
        while let Some(change) = self.changes.open.get_mut(at) {
            let reason = match change.stage {
                Stage::Learner(..) => Some(reason.unwrap_or(UnknownReason::LeadershipLost)),
                Stage::Last(_) | Stage::Joint(_) => reason,
            };
            match reason {
                Some(reason) => self.end_change(at, Err(OperationFailure::Unknown(reason))),
                None => {
                    change.expires = Some(change.expires.unwrap_or(expires));
                    at = at.saturating_add(1);
                }
            }
        }
    }

    /// Re-evaluates this node's membership, the commit index and any election after the active
    /// configuration changed. The peer list must already be updated. `appended` is the index of the
    /// new entry, or `None` after a truncation or a snapshot.
    pub(crate) fn on_configuration_activated(
        &mut self,
        before: &Configuration,
        appended: Option<LogIndex>,
    ) {
        self.update_own_membership(before, appended);
        if appended.is_none() {
            // The entry that added this node may have been truncated.
            self.record_removal();
        }
        self.update_contents();

        match self.role {
            RoleState::Leader(_) => {
                self.advance_commit();
                self.update_quorum_round();
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) if !self.may_campaign() => {
                self.become_follower(self.hard.term, None);
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate(_) => {
                for peer in &mut self.peers {
                    peer.request_due |= peer.granted.is_none() && peer.seat.is_voter();
                }
                self.settle_candidacy();
            }
            RoleState::Follower => {}
        }
    }

    /// Handles the commit of the configuration at `index`.
    pub(crate) fn on_configuration_committed(&mut self, index: LogIndex) {
        if self.changes.data_gate.is_some_and(|gate| gate <= index) {
            self.changes.data_gate = None;
        }
        self.update_contents();
        let commit = self.commit;
        self.record_removal();

        let must_leave = self.must_leave();
        let RoleState::Leader(leader) = &mut self.role else { return };
        // A leader that removed itself must send the new commit index before stepping down (CCF
        // #5973, qdrant #10691, openraft #598).
        leader.notice_due |= must_leave;

        let round = leader.round;
        for peer in &mut self.peers {
            let departure = peer.departure_mut();
            if let Some(departure) = departure.filter(|departure| departure.index <= commit) {
                departure.decided_round = departure.decided_round.min(round);
            }
        }
    }
}
