//! Carrying a change on: a learner is promoted when it is ready, a joint configuration is left, and
//! the change ends when its last entry is committed.
//!
//! What a change still needs is read off the log at each settle, so a new leader goes on with a
//! joint configuration that it finds there, and nobody has to tell it. Thesis §4.2.1, §4.3.

use crate::{
    error::{HaltReason, OperationFailure, UnknownReason},
    log::{Entry, EntryKind},
    membership::{
        change::{ChangeError, ConfigAction},
        configuration::Configuration,
        guard::{Readiness, takes_back},
        pending::Stage,
        plan::{NextStep, leave, plan},
    },
    node::Node,
    role::state::RoleState,
    types::{Instant, LogIndex, Role},
};

impl Node {
    /// Goes on with what is due: leaving a joint configuration, promoting who is caught up.
    pub(crate) fn settle_changes(&mut self) {
        self.settle_data_gate();
        if self.changes.open.is_empty() && !self.configuration.is_joint() {
            return;
        }
        let RoleState::Leader(leader) = &self.role else { return };
        // An election may be about to begin by our own wish: it gets a log that stands still.
        if leader.transfer.is_some() || self.commit < leader.opening || self.leads_as_witness() {
            return;
        }
        if self.markers.history.newest().0 > self.commit || !self.markers.settings.is_empty() {
            return;
        }
        if self.configuration.is_joint() {
            self.leave_joint();
        } else {
            self.promote_ready();
        }
    }

    /// Leaves a committed joint configuration, unless that waits for a request. What is appended is
    /// not joint, so this happens once (etcd #12582). Not before those that stay can commit it:
    /// until then both halves do, and a voter that lacks data can be given what they commit.
    fn leave_joint(&mut self) {
        if self.configuration.parts().explicit_leave {
            return;
        }
        if let Some(left) = leave(&self.configuration)
            && self.check_quorum_after(&self.configuration, &left).is_ok()
        {
            // Without room now there will be some at a later settle.
            let _no_room = self.append_configuration(&left);
        }
    }

    /// Promotes the first learner that is to be promoted and is ready. One at a time: its
    /// configuration must be committed before the next (Redpanda #17675).
    fn promote_ready(&mut self) {
        let mut at = 0_usize;
        while let Some(open) = self.changes.open.get(at) {
            let Stage::Learner(node, _) = open.stage else {
                at = at.saturating_add(1);
                continue;
            };
            let action = ConfigAction::Promote { node, if_ready: true };
            let after = match plan(&self.configuration, &action, self.hard.node, &|node| {
                self.known_incarnation(node)
            }) {
                Ok(NextStep::Once(after)) => after,
                // Somebody else has promoted it already.
                Ok(_) => {
                    self.end_change(at, Ok(self.markers.history.newest().0));
                    continue;
                }
                // It has not answered yet.
                Err(ChangeError::LifeUnknown(_)) => {
                    at = at.saturating_add(1);
                    continue;
                }
                Err(_) => {
                    self.end_change(at, Err(OperationFailure::Overruled));
                    continue;
                }
            };
            if self.peer(node).is_some_and(|p| self.readiness(p) == Readiness::Emptied) {
                self.end_change(at, Err(OperationFailure::Emptied));
                continue;
            }
            let ready = self.peer(node).is_some_and(|p| self.readiness(p) == Readiness::Ready)
                && self.check_quorum_after(&self.configuration, &after).is_ok();
            if ready && let Ok(position) = self.append_configuration(&after) {
                if let Some(open) = self.changes.open.get_mut(at) {
                    open.stage = Stage::Last(position);
                }
                return;
            }
            if !ready && self.peer(node).is_some_and(|peer| self.needs_an_entry(peer)) {
                self.append_for_core(Entry { kind: EntryKind::NOOP, ..Entry::default() });
                return;
            }
            at = at.saturating_add(1);
        }
    }

    /// Commit rose: ends what it decided.
    pub(crate) fn changes_committed(&mut self) {
        let mut at = 0_usize;
        while let Some(open) = self.changes.open.get(at) {
            let entry = open.stage.entry();
            if entry.index > self.commit {
                if self.is_superseded(entry) {
                    self.end_change(at, Err(OperationFailure::Superseded));
                } else {
                    at = at.saturating_add(1);
                }
                continue;
            }
            let held = self.log.term_at(entry.index);
            // What this leadership began and has compacted since was its own.
            let kept = held == Some(entry.term) || held.is_none() && open.expires.is_none();
            let ended = match open.stage {
                _ if !kept && held.is_none() => {
                    // A snapshot took the place of the entry: whose it was is no longer known.
                    Some(Err(OperationFailure::Unknown(UnknownReason::LeadershipLost)))
                }
                _ if !kept => Some(Err(OperationFailure::Superseded)),
                Stage::Last(_) if self.was_reverted(entry.index) => {
                    Some(Err(OperationFailure::Overruled))
                }
                Stage::Last(_) => Some(Ok(entry.index)),
                Stage::Joint(_) => {
                    let next = self.markers.history.first_above(entry.index);
                    next.filter(|index| *index <= self.commit).map(|index| {
                        let taken = self.joint_change_completed(entry.index, index);
                        if taken { Ok(index) } else { Err(OperationFailure::Overruled) }
                    })
                }
                Stage::Learner(..) => None,
            };
            match ended {
                Some(result) => self.end_change(at, result),
                None => at = at.saturating_add(1),
            }
        }
    }

    /// Whether the configuration at `next` has the voters that the joint one at `joint` was to
    /// bring, and not those that it was taken back to.
    fn joint_change_completed(&self, joint: LogIndex, next: LogIndex) -> bool {
        let history = &self.markers.history;
        let (found, wanted) = history.at(joint);
        // One that is no longer known was settled with what followed it.
        found != joint || history.at(next).1.voters() == wanted.voters()
    }

    /// Whether the configuration at `index` was taken back by the next, decided together with it.
    fn was_reverted(&self, index: LogIndex) -> bool {
        let history = &self.markers.history;
        let (found, changed) = history.at(index);
        let next = history.first_above(index).filter(|next| *next <= self.commit);
        found == index && next.is_some_and(|next| takes_back(changed, history.at(next).1))
    }

    /// Ends the pending promotions that the accepted `action` contradicts, because the later request
    /// wins. `before` is the configuration that preceded the action.
    pub(crate) fn overrule_promotions(&mut self, before: &Configuration, action: &ConfigAction) {
        let mut at = 0_usize;
        while let Some(open) = self.changes.open.get(at) {
            match open.stage {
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
            let open = self.changes.open.remove(at);
            self.end_operation(open.ticket, result);
        }
    }

    /// When a change of a lost leadership is given up, or a peer that left is.
    pub(crate) fn change_deadline(&self) -> Option<Instant> {
        let changes = self.changes.open.iter().filter_map(|open| open.expires).min();
        if self.role() != Role::Leader {
            return changes;
        }
        let departures = self.peers.iter().filter_map(|peer| Some((*peer.departing)?.until)).min();
        match (changes, departures) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    pub(crate) fn on_change_tick(&mut self) {
        let now = self.now;
        let lost = OperationFailure::Unknown(UnknownReason::LeadershipLost);
        while let Some(at) =
            self.changes.open.iter().position(|open| open.expires.is_some_and(|at| now >= at))
        {
            self.end_change(at, Err(lost));
        }
        for peer in &mut self.peers {
            if peer.departing.is_some_and(|left| now >= left.until) {
                peer.departing.clear();
            }
        }
    }

    /// Leadership is over, or the node has halted. What is in the log may still be committed by
    /// others, so only time or commit ends it; a learner that waits to be promoted has nobody left
    /// who would do it.
    pub(crate) fn change_leadership_ends(&mut self) {
        for peer in &mut self.peers {
            peer.departing.clear();
        }
        let why = match *self.halted {
            Some(HaltReason::Shutdown) => Some(UnknownReason::Shutdown),
            Some(_) => Some(UnknownReason::Halted),
            None => None,
        };
        let expires = self.now.plus(self.options.pending_after_loss());
        let mut at = 0_usize;
        while let Some(open) = self.changes.open.get_mut(at) {
            let why = match open.stage {
                Stage::Learner(..) => Some(why.unwrap_or(UnknownReason::LeadershipLost)),
                Stage::Last(_) | Stage::Joint(_) => why,
            };
            match why {
                Some(why) => self.end_change(at, Err(OperationFailure::Unknown(why))),
                None => {
                    open.expires = Some(open.expires.unwrap_or(expires));
                    at = at.saturating_add(1);
                }
            }
        }
    }

    /// Another configuration is in force, because the entry at `appended` was appended, or because
    /// newer ones were cut off; the peers follow already. Everything that counts members counts
    /// anew.
    pub(crate) fn on_configuration_activated(
        &mut self,
        before: &Configuration,
        appended: Option<LogIndex>,
    ) {
        self.update_own_membership(before, appended);
        self.update_contents();
        match self.role {
            RoleState::Leader(_) => {
                self.advance_commit();
                self.update_quorum_round();
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate if !self.may_campaign() => {
                self.become_follower(self.hard.term, None);
            }
            RoleState::PreCandidate { .. } | RoleState::Candidate => {
                for peer in &mut self.peers {
                    peer.request_due |= peer.granted.is_none() && peer.seat.is_voter();
                }
                self.settle_candidacy();
            }
            RoleState::Follower => {}
        }
    }

    /// The configuration of `index` became committed.
    pub(crate) fn on_configuration_committed(&mut self, index: LogIndex) {
        if self.changes.data_gate.is_some_and(|gate| gate <= index) {
            self.changes.data_gate = None;
        }
        self.update_contents();
        let commit = self.commit;
        let out = self.was_member && !self.own_seat.is_member() && !self.configuration.is_blank();
        if out && !self.hard.newcomer && self.markers.history.newest().0 == index {
            self.hard.change(&mut self.writes).removed = index;
        }
        let leaves = self.must_leave();
        let RoleState::Leader(leader) = &mut self.role else { return };
        // Who leaves must still say that it is decided (CCF #5973, qdrant #10691, openraft #598).
        leader.notice_due |= leaves;
        let round = leader.round;
        for peer in &mut self.peers {
            let left = peer.departing.made().and_then(|left| left.as_mut());
            if let Some(left) = left.filter(|left| left.index <= commit) {
                left.decided_round = left.decided_round.min(round);
            }
        }
    }
}
