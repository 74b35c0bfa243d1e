//! Unsafe recovery, by which an operator restarts a group that has permanently lost its majority.
//!
//! The recovery starts a new *epoch*. The survivor with the most up-to-date log, called the
//! *keeper*, appends a forced configuration of the survivors in a term above all of theirs. Each
//! other survivor, by accepting the plan, votes for the keeper in that term. Messages from other
//! epochs are rejected permanently, so the old majority cannot interfere if it returns.

use alloc::vec::Vec;

use crate::{
    error::Rejected,
    input::{Changed, Input},
    log::{Entry, EntryKind},
    membership::configuration::{Configuration, ConfigurationParts},
    node::{Node, lifecycle::operation},
    requests::group::{RecoveryError, RecoveryPlan},
    storage::HardState,
    types::{
        Instant, Lifecycle, LogIndex, LogPosition, Membership, NUMBER_MAX, NodeId, OperationTicket,
        RecoveryEpoch, Term,
    },
};

impl Node {
    /// Carries out a recovery plan on the survivor that `plan.keep` names. **Entries that only the
    /// lost nodes stored are lost, even if they were committed.**
    ///
    /// Call [`Node::accept_recovery`] on the other survivors first. `Output::OperationEnded`
    /// reports the returned ticket when the configuration of the survivors is committed. See
    /// `docs/embed/procedures.md` for the full procedure.
    ///
    /// If you use labels, [`Node::last_label`] must be known. Otherwise labels restart at 0.
    ///
    /// # Errors
    /// Returns a [`RecoveryError`] if `plan.data_may_be_lost` is not set or the plan does not match
    /// this node's state. The node is unchanged.
    pub fn unsafe_recover(
        &mut self,
        now: Instant,
        plan: RecoveryPlan,
    ) -> Result<OperationTicket, RecoveryError> {
        self.check_recover(&plan)?;
        let result = self.step(now, Input::UnsafeRecover(alloc::boxed::Box::new(plan)));
        operation(result).ok_or(RecoveryError::Busy)
    }

    /// Accepts a recovery plan on a survivor other than `plan.keep`. From then on, the node accepts
    /// only messages of the plan's epoch. `Output::OperationEnded` reports the returned ticket when
    /// that is durable.
    ///
    /// # Errors
    /// Returns a [`RecoveryError`] if `plan.data_may_be_lost` is not set or the plan does not match
    /// this node's state. The node is unchanged.
    pub fn accept_recovery(
        &mut self,
        now: Instant,
        plan: RecoveryPlan,
    ) -> Result<OperationTicket, RecoveryError> {
        self.check_accept(&plan)?;
        let result = self.step(now, Input::AcceptRecovery(alloc::boxed::Box::new(plan)));
        operation(result).ok_or(RecoveryError::Busy)
    }

    /// Returns the node's recovery epoch, which identifies the group's latest forced recovery from
    /// a lost majority.
    #[must_use]
    pub const fn epoch(&self) -> RecoveryEpoch {
        self.hard.get().epoch
    }

    /// Returns whether the log contains the configuration imposed by the latest forced recovery
    /// from a lost majority, or no recovery has happened. A node may not campaign without it.
    pub(crate) fn holds_recovery_entry(&self) -> bool {
        let logged_epoch = self.configuration.parts().recoveries.last().map(|(epoch, _)| *epoch);
        self.hard.epoch == logged_epoch.unwrap_or_default()
    }

    /// Performs the checks of a recovery plan that apply to every survivor.
    fn check_plan(&self, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
        if self.halted.is_some() {
            return Err(RecoveryError::WrongLifecycle(Lifecycle::Halted));
        }
        if !plan.data_may_be_lost {
            return Err(RecoveryError::NotAcknowledged);
        }

        if self.membership() == Membership::Blank {
            return Err(RecoveryError::NotInGroup);
        }
        for node in [plan.keep, self.hard.node] {
            if !plan.survivors.contains(&node) {
                return Err(RecoveryError::NotSurvivor(node));
            }
        }

        if plan.epoch.number <= self.hard.epoch.number {
            return Err(RecoveryError::OldEpoch { have: self.hard.epoch });
        }
        if self.hard.term > plan.term {
            return Err(RecoveryError::TermMoved { term: self.hard.term });
        }
        if plan.term.0 >= NUMBER_MAX || plan.last.index.0 >= NUMBER_MAX {
            return Err(RecoveryError::NumberRange);
        }
        if self.requests.operations.is_full() { Err(RecoveryError::Busy) } else { Ok(()) }
    }

    /// Validates the plan on the keeper, and returns the configuration to force.
    fn check_recover(&self, plan: &RecoveryPlan) -> Result<Configuration, RecoveryError> {
        self.check_plan(plan)?;

        let lifecycle = self.lifecycle();
        if lifecycle == Lifecycle::Disabled {
            return Err(RecoveryError::WrongLifecycle(lifecycle));
        }

        if plan.keep != self.hard.node {
            return Err(RecoveryError::NotKeeper { keep: plan.keep });
        }
        if self.configuration.is_witness(plan.keep) || self.lacks_data() {
            return Err(RecoveryError::KeeperIsWitness);
        }

        if plan.last != self.log.last() {
            return Err(RecoveryError::LogMoved { last: self.log.last() });
        }
        if self.writes.durable() < plan.last.index {
            return Err(RecoveryError::NotDurable);
        }
        // Reserve two more terms: one for the forced configuration and one for the next leader.
        if self.log.term_runs().saturating_add(2) > self.options.room_for_terms() {
            return Err(RecoveryError::NumberRange);
        }

        survivors(&self.configuration, plan, self.hard.get())
    }

    fn check_accept(&self, plan: &RecoveryPlan) -> Result<(), RecoveryError> {
        self.check_plan(plan)?;

        let lifecycle = self.lifecycle();
        if lifecycle != Lifecycle::Running {
            return Err(RecoveryError::WrongLifecycle(lifecycle));
        }

        if plan.keep == self.hard.node {
            return Err(RecoveryError::IsKeeper);
        }
        if self.log.last() > plan.last {
            // This survivor's log is more up-to-date than the keeper's.
            return Err(RecoveryError::LogMoved { last: self.log.last() });
        }
        Ok(())
    }

    pub(crate) fn on_unsafe_recover(&mut self, plan: &RecoveryPlan) -> Result<(), Rejected> {
        let configuration = self.check_recover(plan).map_err(|_| Rejected::RecoveryRefused)?;
        let own_id = self.hard.node;
        let Some(term) = self.enter_epoch(plan, own_id) else {
            return Err(Rejected::RecoveryRefused);
        };

        // The keeper's log is now authoritative, even if its disk had lost data.
        self.hard.change(&mut self.writes).disabled = None;
        self.quarantined = false;

        let entry = Entry {
            kind: EntryKind::CONFIGURATION,
            stamp: self.last_stamp,
            label: self.last_label.unwrap_or(0),
            payload: configuration.encode(),
        };
        assert_eq!(self.log.last(), plan.last, "the log ends where the recovery plan expects");
        let index = self.log.append(term, entry.clone());
        self.log_changed(index);
        let position = LogPosition::new(term, index);
        self.marker_appended(position, &entry);

        // No other node can lead the recovered group yet, so campaign immediately.
        self.election.expire_at(self.now);
        self.begin_until_committed(position);
        Ok(())
    }

    pub(crate) fn on_accept_recovery(&mut self, plan: &RecoveryPlan) -> Result<(), Rejected> {
        self.check_accept(plan).map_err(|_| Rejected::RecoveryRefused)?;
        if self.enter_epoch(plan, plan.keep).is_none() {
            return Err(Rejected::RecoveryRefused);
        }

        self.restart_election_timer();
        self.begin_until_durable(LogIndex::ZERO);
        Ok(())
    }

    /// Adopts the recovery epoch of `plan`, which identifies this forced recovery, and enters the
    /// term after `plan.term` with a vote for `keep`. Returns that term.
    fn enter_epoch(&mut self, plan: &RecoveryPlan, keep: NodeId) -> Option<Term> {
        let term = plan.term.next()?;
        self.become_follower(self.hard.term, None);

        let hard = self.hard.change(&mut self.writes);
        // Every survivor takes part, even one that had been removed or was still catching up.
        hard.epoch = plan.epoch;
        hard.removed = LogIndex::ZERO;
        hard.newcomer = false;
        self.own_membership.forget_removal();
        self.forget_disks();
        self.enter_term(term);
        self.hard.change(&mut self.writes).vote = Some(keep);

        // Forget the leader from before the forced recovery.
        self.leader = None;
        self.contact = None;
        self.changed(Changed::LIFECYCLE);
        Some(term)
    }
}

/// Builds the forced configuration of the plan's survivors. `keeper` is the keeper's hard state.
///
/// Each survivor keeps its role, except that the keeper becomes a voter under its current
/// incarnation, even if `before` listed another. Other learners stay learners, because promotion
/// requires a known incarnation and the keeper may not know theirs.
pub(crate) fn survivors(
    before: &Configuration,
    plan: &RecoveryPlan,
    keeper: &HardState,
) -> Result<Configuration, RecoveryError> {
    if let Some(outsider) = plan.survivors.iter().find(|node| !before.is_member(**node)) {
        return Err(RecoveryError::NotMember(*outsider));
    }

    let old = before.parts();
    let survives = |node: &NodeId| plan.survivors.binary_search(node).is_ok();
    let votes = |node: &NodeId| *node == plan.keep || before.is_voter(*node);
    let (voters, learners) = plan.survivors.iter().copied().partition(votes);

    let mut incarnations: Vec<_> =
        old.incarnations.iter().copied().filter(|(node, _)| survives(node)).collect();
    if !before.is_voter(plan.keep) || keeper.is_excluded_by(before) {
        incarnations.retain(|(node, _)| *node != plan.keep);
        let at = incarnations.partition_point(|(node, _)| *node < plan.keep);
        incarnations.insert(at, (plan.keep, keeper.incarnation));
    }

    let mut recoveries = old.recoveries.clone();
    recoveries.push((plan.epoch, plan.last.index.next()));
    Configuration::from_parts(ConfigurationParts {
        voters,
        learners,
        witnesses: old.witnesses.iter().copied().filter(survives).collect(),
        incarnations,
        recoveries,
        ..ConfigurationParts::default()
    })
    .map_err(RecoveryError::Configuration)
}
