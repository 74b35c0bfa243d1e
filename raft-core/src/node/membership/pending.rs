//! Completion of multi-step membership changes (thesis §4.2.1, §4.3).
//!
//! The leader promotes a learner once it has caught up, leaves a joint configuration once that is
//! committed, and reports a change as finished when its last entry is committed. The need to leave
//! a joint configuration is derived from the log, so a new leader continues one that it inherits.

use crate::{
    error::OperationFailure,
    log::committed::CommittedLog,
    membership::{
        change::{ChangeError, ConfigAction},
        configuration::Configuration,
        guard::Readiness,
        plan::{NextStep, leave, plan},
    },
    node::{Node, settle::unknown_after},
    requests::operations::OperationResult,
    role::state::RoleState,
    types::{Instant, LogIndex, NodeId, Role, earliest},
};

/// The next step of a change that waits for the promotion of a learner.
enum Promotion {
    /// This configuration promotes the learner.
    Possible(Configuration),
    Later,
    Ended(OperationResult),
}

impl Node {
    /// Performs the next step of any membership change: leaving a joint configuration, or promoting
    /// a learner that has caught up.
    pub(crate) fn settle_changes(&mut self) {
        self.settle_data_gate();
        if !self.changes.has_open() && !self.configuration.is_joint() {
            return;
        }

        let RoleState::Leader(leader) = &self.role else { return };
        // Append nothing during a leadership transfer, because the target needs the log to stay
        // unchanged.
        if leader.transfers.is_active() || self.commit < leader.opening || self.leads_as_witness() {
            return;
        }
        if self.markers.history.newest().index > self.commit || self.markers.has_pending_settings()
        {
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
        for (ticket, node) in self.changes.promotions() {
            let after = match self.plan_promotion(node) {
                Promotion::Possible(after) => after,
                Promotion::Later => continue,
                Promotion::Ended(result) => {
                    self.changes.remove(ticket);
                    self.requests.operations.end(ticket, result);
                    continue;
                }
            };

            let ready =
                self.peer(node).is_some_and(|peer| self.readiness(peer) == Readiness::Ready)
                    && self.check_quorum_after(&self.configuration, &after).is_ok();
            if ready && let Ok(position) = self.append_configuration(&after) {
                self.changes.on_promoted(ticket, position);
                return;
            }
            if !ready && self.peer(node).is_some_and(|peer| self.needs_an_entry(peer)) {
                self.append_noop();
                return;
            }
        }
    }

    /// Decides whether the learner `node` can still be promoted, however far it has caught up.
    fn plan_promotion(&self, node: NodeId) -> Promotion {
        let action = ConfigAction::Promote { node, if_ready: true };
        let incarnation_of = |node| self.known_incarnation(node);
        let after = match plan(&self.configuration, &action, self.hard.node, &incarnation_of) {
            Ok(NextStep::Once(after)) => after,
            // Another change has already promoted this node.
            Ok(_) => return Promotion::Ended(Ok(self.markers.history.newest().index)),
            // The learner has not responded yet, so its incarnation is unknown.
            Err(ChangeError::LifeUnknown(_)) => return Promotion::Later,
            Err(_) => return Promotion::Ended(Err(OperationFailure::Overruled)),
        };

        if self.peer(node).is_some_and(|peer| self.readiness(peer) == Readiness::Emptied) {
            return Promotion::Ended(Err(OperationFailure::Emptied));
        }
        Promotion::Possible(after)
    }

    /// Ends the pending changes whose outcome the new commit index decides.
    pub(crate) fn changes_committed(&mut self) {
        let Some(changes) = self.changes.allocated() else { return };
        let log = CommittedLog::new(&self.log, self.commit);
        self.requests.operations.end_each(changes.take_decided(&log, &self.markers.history));
        self.changes.free_if_empty();
    }

    /// Ends the pending promotions that the accepted `action` contradicts, because the later request
    /// wins. `before` is the configuration that preceded the action.
    pub(crate) fn overrule_promotions(&mut self, before: &Configuration, action: &ConfigAction) {
        let Some(changes) = self.changes.allocated() else { return };
        self.requests.operations.end_each(changes.take_overruled(
            action,
            before,
            &self.configuration,
        ));
    }

    /// Returns the earliest time at which a change from a lost leadership expires, or at which the
    /// leader stops sending to a removed peer.
    pub(crate) fn change_deadline(&self) -> Option<Instant> {
        let changes = self.changes.deadline();
        if self.role() != Role::Leader {
            return changes;
        }

        let departures =
            self.peers.iter().filter_map(|peer| Some(peer.removal.departure?.deadline())).min();
        earliest(changes, departures)
    }

    pub(crate) fn on_change_tick(&mut self) {
        if let Some(changes) = self.changes.allocated() {
            self.requests.operations.end_each(changes.take_expired(self.now));
        }
        self.expire_departures();
    }

    /// Updates the pending changes when this node loses leadership or halts. On a halt, all
    /// changes end.
    pub(crate) fn change_leadership_ends(&mut self) {
        for peer in &mut self.peers {
            peer.end_departure();
        }

        let Some(changes) = self.changes.allocated() else { return };
        let ended = match *self.halted {
            Some(reason) => changes.take_all(unknown_after(reason)),
            None => changes.lose_leadership(self.now.plus(self.options.pending_after_loss())),
        };
        self.requests.operations.end_each(ended);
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
        if let Some(changes) = self.changes.allocated() {
            changes.on_configuration_committed(index);
        }
        self.update_contents();
        let commit = self.commit;
        self.record_removal();

        let must_leave = self.must_leave();
        let RoleState::Leader(leader) = &mut self.role else { return };
        // A leader that removed itself must send the new commit index before stepping down (CCF
        // #5973, qdrant #10691, openraft #598).
        if must_leave {
            leader.notice.send_now();
        }

        let round = leader.rounds.latest();
        for peer in &mut self.peers {
            if let Some(departure) = peer.departure_mut() {
                departure.on_commit(commit, round);
            }
        }
    }
}
